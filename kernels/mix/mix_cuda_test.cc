// Compares every CUDA version with the reference bit for bit: lengths near 16 bytes and the block size,
// input counts near the unroll factor and the launch limit, strides, unaligned vectors, and in-place sums.
#include "kernels/mix/mix.h"

#include "kernels/testing/device_arrays.h"

namespace skewbench::mix::mix_cuda_test {

using namespace test_arrays;

template <class T>
::testing::AssertionResult same_bytes(const std::vector<T>& got, std::span<const T> want) {
  for (std::size_t i = 0; i < want.size(); ++i)
    if (std::memcmp(&got[i], &want[i], sizeof(T)) != 0)
      return ::testing::AssertionFailure() << "element " << i << ": " << got[i] << " instead of " << want[i];
  return ::testing::AssertionSuccess();
}

struct Case {
  int64_t inputs, count;
  std::vector<int64_t> strides = {1};  // input k uses strides[k % size]
  int64_t out_stride = 1, shift = 0;
  int64_t in_place = -1;  // index of the input that aliases out
};

template <class T>
class MixCuda {
 public:
  explicit MixCuda(const Case& at) : at_(at) {
    const auto weights = normals<T>(at.inputs, 99);
    for (int64_t k = 0; k < at.inputs; ++k) {
      const int64_t stride = at.strides[static_cast<std::size_t>(k) % at.strides.size()];
      values_.push_back(normals<T>(at.count * stride, static_cast<uint32_t>(k)));
      for (std::size_t i = 2; i < values_.back().size(); i += 5) values_.back()[i] = 0;  // also produces products of -0
      on_device_.emplace_back(values_.back(), at.shift);
      of_reference_.push_back({values_.back().data(), stride, weights[static_cast<std::size_t>(k)]});
      of_device_.push_back({on_device_.back().data(), stride, weights[static_cast<std::size_t>(k)]});
    }
  }

  // Returns false if the version rejects the problem.
  bool run(const device::Version<Mix<T>>& version) {
    DeviceArray<T> fresh(at_.count * at_.out_stride, at_.shift);
    DeviceArray<T>* const out = at_.in_place < 0 ? &fresh : &on_device_[static_cast<std::size_t>(at_.in_place)];
    const Mix<T> arguments{of_device_, at_.count, out->data(), at_.out_stride};
    if (!version.why_not(arguments).empty()) return false;
    auto want = out->download();  // elements between the strides must not change
    run_ref(Mix<T>{of_reference_, at_.count, want.data(), at_.out_stride});
    run_version(version, "mix", arguments);
    EXPECT_TRUE(same_bytes<T>(out->download(), want));
    EXPECT_TRUE(fresh.intact());
    for (int64_t k = 0; k < at_.inputs; ++k) {
      if (k == at_.in_place) continue;
      EXPECT_TRUE(on_device_[static_cast<std::size_t>(k)].intact()) << "input " << k;
    }
    return true;
  }

 private:
  Case at_;
  std::vector<AlignedVector<T>> values_;
  std::vector<DeviceArray<T>> on_device_;
  std::vector<Input<T>> of_reference_, of_device_;
};

std::vector<Case> cases() {
  std::vector<Case> list;
  for (const int64_t count : {1, 2, 3, 4, 5, 255, 256, 257, 511, 512, 513, 1023, 1024, 1025, 2055})
    list.push_back({3, count});
  for (const int64_t inputs : {1, 2, 4, 5, 6, 7, 8, 9, 10, 63, 64, 65, 66, 67, 68, 69, 70, 128, 129, 135})
    list.push_back({inputs, 7});
  list.push_back({4, 37, {1}, 1, 1});  // not aligned
  list.push_back({5, 37, {2, 1, 3}});
  list.push_back({5, 300, {1}, 3});
  list.push_back({4, 37, {2}, 2, 1, 2});
  list.push_back({3, 1030, {1}, 1, 0, 0});
  list.push_back({5, 21, {1}, 1, 0, 4});
  list.push_back({130, 21, {1}, 1, 0, 3});       // out aliases an input of the first launch,
  list.push_back({130, 21, {1}, 1, 0, 100});     // of the second,
  list.push_back({130, 21, {2, 1}, 1, 0, 129});  // and of the last
  for (int64_t i = 0; i < random_case_count(4, 200); ++i) {
    Draw draw(i);
    list.push_back(
        {draw.from(1, 20), draw.from(1, 600), {draw.from(1, 2), draw.from(1, 3)}, draw.from(1, 2), draw.from(0, 1)});
  }
  return list;
}

template <class T>
void expect_reference(const device::Version<Mix<T>>& version) {
  int taken = 0;
  for (const Case& at : cases()) {
    SCOPED_TRACE(fmt::format("{} inputs of {} elements, out stride {}, in place {}", at.inputs, at.count, at.out_stride,
                             at.in_place));
    taken += MixCuda<T>(at).run(version);
  }
  EXPECT_GT(taken, 30);
}

VERSION_SUITE(MixCudaFloat, mix_versions<float>());
VERSION_SUITE(MixCudaDouble, mix_versions<double>());

TEST_P(MixCudaFloat, EqualsTheReferenceToTheBit) { expect_reference(GetParam()); }

TEST_P(MixCudaDouble, EqualsTheReferenceToTheBit) { expect_reference(GetParam()); }

TEST(MixCudaCalls, AcceptsEmptyVectors) {
  NEEDS_DEVICE();
  const Input<float> input{nullptr, 1, 1};
  for (const auto& version : mix_versions<float>()) run_version(version, "mix", Mix<float>{{&input, 1}, 0, nullptr, 1});
}

TEST(MixCudaCalls, RejectsInvalidArguments) {
  NEEDS_DEVICE();
  DeviceArray<float> a(64);
  const auto rejection_message = [&](std::size_t version, std::vector<Input<float>> inputs, int64_t count, float* out,
                                     int64_t out_stride) {
    return refusal([&] {
      device::launch(mix_versions<float>()[version], "mix", Mix<float>{inputs, count, out, out_stride}, nullptr,
                     nullptr);
    });
  };
  const Input<float> good{a.data(), 1, 1};
  EXPECT_EQ(rejection_message(0, {}, 4, a.data(), 1), "mix v1 strided: mix needs at least one input");
  EXPECT_EQ(rejection_message(0, {good}, -1, a.data(), 1),
            "mix v1 strided: mix of -1 elements: the count must not be negative");
  EXPECT_EQ(rejection_message(0, {{a.data(), 0, 1}}, 4, a.data(), 1),
            "mix v1 strided: mix with an input stride of 0: it must be at least 1");
  EXPECT_EQ(rejection_message(0, {good}, int64_t{1} << 40, a.data(), 1),
            "mix v1 strided: 1099511627776 elements with a stride of 1: too many for a grid");
  EXPECT_EQ(rejection_message(1, {good, {a.data(), 2, 1}}, 4, a.data(), 1),
            "mix v2 sixteen_bytes: a stride of 2: 16-byte accesses need 1");
  EXPECT_EQ(rejection_message(1, {good}, 4, a.data(), 3),
            "mix v2 sixteen_bytes: a stride of 3: 16-byte accesses need 1");
  EXPECT_NE(rejection_message(1, {good}, 4, a.data() + 1, 1).find("is not a multiple of 16"), std::string::npos);
}

}  // namespace skewbench::mix::mix_cuda_test
