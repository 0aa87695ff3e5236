// Compares every CUDA version with the reference bit for bit, for all options and tensor sizes near quad,
// alignment and chunk boundaries. Gaps must not affect the result, and only those of the output may be written.
#include "kernels/sgd/device_layout.h"

#include "kernels/testing/device_arrays.h"

namespace skewbench::sgd::sgd_cuda_test {

using namespace test_arrays;
using Floats = AlignedVector<float>;

Layout layout_of(std::vector<int64_t> lengths, std::vector<int64_t> statistics) {
  Layout layout;
  double multiplier = 1;
  for (const int64_t length : lengths) {
    layout.add(fmt::format("tensor{}", layout.tensors().size()), TensorKind::weight, 1, length, multiplier,
               2 - multiplier);
    multiplier += 0.17;  // adjacent tensors get different factors
  }
  for (const int64_t length : statistics)
    layout.add(fmt::format("statistic{}", layout.tensors().size()), TensorKind::running_statistic, 1, length);
  return layout;
}

const std::vector<Layout>& layouts() {
  static const std::vector<Layout> list = {layout_of({1}, {}), layout_of({16}, {}),
                                           layout_of({1023, 5, 1024, 16, 1025, 31, 2100}, {3, 32, 17}),
                                           layout_of({7, 4, 12, 13, 14, 15, 17, 64}, {4})};
  return list;
}

struct Inputs {
  Floats x, gradient, momentum, second;
};

Inputs draw(const Layout& layout) {
  Inputs in{normals<float>(layout.size(), 1), normals<float>(layout.size(), 2), normals<float>(layout.size(), 3),
            normals<float>(layout.size(), 4)};
  for (float& v : in.second) v = std::abs(v);
  int64_t next = 0;
  const auto poison = [&](int64_t end) {
    for (; next < end; ++next) {
      in.x[static_cast<std::size_t>(next)] = std::nanf("");
      in.gradient[static_cast<std::size_t>(next)] = std::nanf("");
      // Differs from the result of a step on NaN.
      in.momentum[static_cast<std::size_t>(next)] = 7;
      in.second[static_cast<std::size_t>(next)] = 7;
    }
  };
  for (const Tensor& tensor : layout.tensors()) {
    poison(tensor.offset);
    next = tensor.offset + tensor.length;
  }
  poison(layout.size());
  return in;
}

VERSION_SUITE(SgdCuda, step_versions());

void expect_reference(const device::Version<Step>& version, const Layout& layout, const Options& options,
                      bool has_momentum, bool updates, bool is_in_place, bool is_adam = false,
                      bool updates_second = true) {
  SCOPED_TRACE(fmt::format("{} elements, momentum {} {}, nesterov {}, frozen {}, updates {}, in place {}, adam {} {}",
                           layout.size(), has_momentum, options.momentum, options.nesterov, options.frozen_statistics,
                           updates, is_in_place, is_adam, updates_second));
  const Inputs in = draw(layout);
  Inputs want = in;
  run_ref(Step{{&layout},
               options,
               in.x.data(),
               in.gradient.data(),
               has_momentum ? want.momentum.data() : nullptr,
               want.x.data(),
               updates,
               is_adam ? want.second.data() : nullptr,
               updates_second});

  const DeviceLayout on_device(layout);
  const DeviceArray<float> x(in.x), gradient(in.gradient);
  DeviceArray<float> momentum(layout.size()), second(layout.size()), out(layout.size());
  device::copy_to_device(momentum.data(), in.momentum.data(), 4 * layout.size(), nullptr);
  device::copy_to_device(second.data(), in.second.data(), 4 * layout.size(), nullptr);
  if (is_in_place) device::copy_to_device(out.data(), in.x.data(), 4 * layout.size(), nullptr);
  Step step{on_device.table(),
            options,
            is_in_place ? out.data() : x.data(),
            gradient.data(),
            has_momentum ? momentum.data() : nullptr,
            out.data(),
            updates,
            is_adam ? second.data() : nullptr,
            updates_second};
  const Scalars scalars(options);
  device::Array<Scalars> uploaded(1);
  device::copy_to_device(uploaded.data(), &scalars, sizeof scalars, nullptr);
  // Half of the cases upload their options.
  if (is_in_place) {
    step.options = {};
    step.uploaded = uploaded.data();
  }
  run_version(version, "sgd", step);
  EXPECT_TRUE(same_bits(out.download(), want.x));
  const auto m = momentum.download(), v = second.download();
  EXPECT_EQ(std::memcmp(m.data(), want.momentum.data(), m.size() * sizeof(float)), 0) << "momentum, gaps included";
  EXPECT_EQ(std::memcmp(v.data(), want.second.data(), v.size() * sizeof(float)), 0) << "second moment, gaps included";
  EXPECT_TRUE(x.intact() && gradient.intact() && momentum.intact() && second.intact() && out.intact());
}

TEST_P(SgdCuda, EqualsTheReferenceToTheBit) {
  for (const Layout& layout : layouts())
    for (int flags = 0; flags < 32; ++flags) {
      const bool has_momentum = flags & 1, is_nesterov = flags & 2, updates = flags & 4, is_frozen = flags & 8,
                 is_in_place = flags & 16;
      expect_reference(GetParam(), layout, {0.13, 0.9, 0.01, is_nesterov, 0.3, is_frozen}, has_momentum, updates,
                       is_in_place);
    }
}

TEST_P(SgdCuda, AdamAndAdamWEqualTheReferenceToTheBit) {
  for (const Layout& layout : layouts())
    for (int flags = 0; flags < 8; ++flags) {
      Options options{.lr = 0.13,
                      .weight_decay = 0.01,
                      .statistic_momentum = 0.3,
                      .dampened = (flags & 4) != 0,
                      .decoupled_decay = flags % 3 == 1};
      options.correct_moments(flags);
      expect_reference(GetParam(), layout, options, true, flags & 1, flags & 4, true, flags & 2);
    }
}

TEST_P(SgdCuda, MomentumZeroTouchesNoBufferAndNothingDecaysAtZero) {
  expect_reference(GetParam(), layouts()[3], {0.13, 0, 0.01, true, 0.3, false}, true, true, false);
  expect_reference(GetParam(), layouts()[3], {0.13, 0.5, 0, false, 1, false}, true, true, false);
}

TEST_P(SgdCuda, RandomLayouts) {
  for (int64_t i = 0; i < random_case_count(3, 200); ++i) {
    Draw draw(i);
    std::vector<int64_t> lengths, statistics;
    for (int64_t count = draw.from(1, 9); count > 0; --count)
      lengths.push_back(draw.from(1, draw.from(0, 3) == 0 ? 3000 : 60));
    for (int64_t count = draw.from(0, 3); count > 0; --count) statistics.push_back(draw.from(1, 70));
    expect_reference(GetParam(), layout_of(lengths, statistics), {0.1, 0.9, 0.001, draw.from(0, 1) == 1, 0.1, false},
                     true, true, true);
  }
}

TEST(SgdCudaTable, CountsElementsAndBytes) {
  NEEDS_DEVICE();
  const DeviceLayout layout(layout_of({1023, 5}, {32}));
  const Table table = layout.table();
  EXPECT_EQ(table.range_count, 3);
  EXPECT_EQ(table.chunk_count, 3);
  EXPECT_EQ(table.size, 1024 + 16 + 32);
  EXPECT_EQ(table.parameters, 1028);
  EXPECT_EQ(table.statistics, 32);
  float buffer = 0;
  EXPECT_EQ((Step{table, {}, nullptr, nullptr, &buffer, nullptr, true}.bytes_read()), 4 * (3 * 1028 + 2 * 32));
  EXPECT_EQ((Step{table, {}, nullptr, nullptr, &buffer, nullptr, true}.bytes_written()), 4 * (1072 + 1028));
  EXPECT_EQ((Step{table, {}, nullptr, nullptr, nullptr, nullptr, true}.bytes_read()), 4 * (2 * 1028 + 2 * 32));
  EXPECT_EQ((Step{table, {}, nullptr, nullptr, &buffer, nullptr, true, &buffer}.bytes_read()), 4 * (4 * 1028 + 2 * 32));
  EXPECT_EQ((Step{table, {}, nullptr, nullptr, &buffer, nullptr, false, &buffer}.bytes_written()), 4 * (1072 + 1028));
  EXPECT_EQ((Step{table, {.frozen_statistics = true}, nullptr, nullptr, nullptr, nullptr, true}.bytes_read()),
            4 * (2 * 1028 + 32));
}

TEST(SgdCudaTable, RejectsInvalidArguments) {
  NEEDS_DEVICE();
  const DeviceLayout layout(layout_of({16}, {})), empty{Layout()};
  DeviceArray<float> a(20);
  const auto rejection_message = [&](std::size_t version, const Table& table, float* out) {
    return refusal([&] {
      device::launch(step_versions()[version], "sgd", Step{table, {}, a.data(), a.data(), nullptr, out, false}, nullptr,
                     nullptr);
    });
  };
  EXPECT_EQ(rejection_message(0, empty.table(), a.data()), "sgd v1 search: a layout without tensors");
  EXPECT_NE(rejection_message(1, layout.table(), a.data() + 1).find("is not a multiple of 16"), std::string::npos);
  EXPECT_EQ(refusal([&] {
              device::launch(step_versions()[0], "sgd",
                             Step{layout.table(), {}, a.data(), a.data(), nullptr, a.data(), false, a.data()}, nullptr,
                             nullptr);
            }),
            "sgd v1 search: a second moment without the first");
  Table huge = layout.table();
  huge.size = int64_t{1} << 40;
  EXPECT_EQ(rejection_message(0, huge, a.data()), "sgd v1 search: 1099511627776 elements: too many for a grid");
}

}  // namespace skewbench::sgd::sgd_cuda_test
