// Compares every CUDA version of QSGD, TernGrad, scaled sign and image levels with the reference bit for bit:
// counts near quad, group, block and chunk sizes, adversarial vectors, and more chunks than a block has lanes.
#include "kernels/quantize/quantize_cases.h"

namespace skewbench::quantize::codecs_cuda_test {

const Draws kDraws(1234, 3, 17, Purpose::codec, 64);
constexpr int64_t kTensor = INT64_MAX / 32 * 32;  // a bucket size that covers any tensor
constexpr int64_t kCounts[] = {1,   2,   3,    31,   32,   33,   34,   35,   127,  129,
                               255, 257, 1024, 1025, 1027, 1030, 2047, 2048, 2049, 4097};

class QsgdEncodeCuda : public CudaTest<QsgdEncode> {
 protected:
  void check(const Qsgd& problem, const std::string& name, const Values& x) {
    SCOPED_TRACE(fmt::format("{} coordinates in buckets of {}, {} levels, {}", problem.count, problem.bucket,
                             problem.levels, name));
    expect_reference_if_supported(encoding(problem, kDraws, x));
  }
};
INSTANTIATE_VERSIONS(QsgdEncodeCuda, QsgdEncode);

TEST_P(QsgdEncodeCuda, MatchesReferenceBytes) {
  for (const int64_t count :
       {1, 31, 32, 33, 34, 35, 127, 129, 130, 131, 132, 257, 385, 386, 387, 388, 1025, 2049, 4097})
    for (const int64_t bucket : {int64_t{32}, int64_t{160}, int64_t{2048}, int64_t{2080}, kTensor})
      for (const Norm norm : {Norm::two, Norm::maximum})
        check({count, bucket, count % 2 ? 4 : 255, norm}, "climbing", climbing(count, 1));
}

// Places the maximum where a wrong lane length would miss it.
TEST_P(QsgdEncodeCuda, MaximumAtAnyPosition) {
  for (const int64_t at : {255, 256, 259, 260, 640, 1790, 2047}) {
    Values x = test_arrays::normals<float>(2050, 2);
    x[static_cast<std::size_t>(at)] = -50;
    for (const int64_t bucket : {int64_t{2048}, kTensor})
      check({2050, bucket, 3, Norm::maximum}, fmt::format("largest at {}", at), x);
  }
}

TEST_P(QsgdEncodeCuda, AdversarialVectors) {
  for (const Norm norm : {Norm::two, Norm::maximum}) {
    for (const auto& [name, x] : finite_values(2121)) check({2121, 1056, 1, norm}, name, x);
    for (const auto& [name, x] : not_finite_values(300)) check({300, 96, 65535, norm}, name, x);
  }
}

// More chunks per bucket than a block has lanes. The last chunk makes the scale NaN, which keeps encoding cheap.
TEST_P(QsgdEncodeCuda, ABucketOfManyChunks) {
  Values x(257 * 2048 - 3);
  x.back() = INFINITY;
  for (const Norm norm : {Norm::two, Norm::maximum})
    check({std::ssize(x), kTensor, 1, norm}, "zeros and an infinity", x);
}

TEST_P(QsgdEncodeCuda, RoundingThresholdIsExact) {
  check({4096, 32, 1, Norm::maximum}, "at the rounding thresholds", at_rounding_thresholds(4096, kDraws));
}

TEST_P(QsgdEncodeCuda, RandomProblems) {
  for (int64_t i = 0; i < test_arrays::random_case_count(3, 100); ++i) {
    test_arrays::Draw draw(i);
    const int64_t count = draw.from(1, 9000);
    const Qsgd problem{count, 32 * draw.from(1, 160), static_cast<int32_t>(draw.from(1, 300)),
                       draw.from(0, 1) ? Norm::two : Norm::maximum};
    check(problem, "drawn", test_arrays::normals<float>(count, static_cast<uint32_t>(i)));
  }
}

TEST_P(QsgdEncodeCuda, IsDeterministic) {
  const auto encode = encoding(Qsgd{3000, 512, 7, Norm::two}, kDraws, test_arrays::normals<float>(3000, 2));
  EXPECT_TRUE(called(GetParam(), encode).same(called(GetParam(), encode), false));
}

using QsgdDecodeCuda = CudaTest<QsgdDecode>;
INSTANTIATE_VERSIONS(QsgdDecodeCuda, QsgdDecode);

TEST_P(QsgdDecodeCuda, MatchesReferenceBits) {
  for (const int64_t count : {1, 31, 32, 34, 35, 255, 257, 1023, 1025, 2049})
    for (const int64_t bucket : {int64_t{32}, int64_t{160}, kTensor}) {
      const Qsgd problem{count, bucket, count % 2 ? 4 : 255, Norm::two};
      Values x = test_arrays::normals<float>(count, 3);
      if (count > 200) x[200] = INFINITY;
      const Message message = called(kReference, encoding(problem, kDraws, x)).written<uint32_t>();
      for (const Values& start : {Values(), test_arrays::normals<float>(count, 4)})
        ASSERT_TRUE(same_as_reference(GetParam(), decoding<QsgdDecode>(problem, message, start), true))
            << count << " coordinates in buckets of " << bucket;
    }
}

TEST(QsgdCuda, RejectsInvalidArguments) {
  NEEDS_DEVICE();
  const test_arrays::DeviceArray<float> x(8);
  const auto encode = [&](std::size_t version, Qsgd problem, int64_t shift = 0, int64_t first = 0) {
    return rejection_message(version,
                             QsgdEncode{problem, Draws(1, 0, 0, Purpose::codec, first), x.data() + shift, nullptr});
  };
  EXPECT_EQ(encode(1, {0, 32, 1, Norm::two}),
            "qsgd_encode v1 coordinate_per_thread: 0 coordinates: expected 1 to 17179869184");
  EXPECT_EQ(encode(1, {4, 32, 1, Norm::two}, 0, 2),
            "qsgd_encode v1 coordinate_per_thread: random stream offset 2 must be a multiple of 4");
  EXPECT_TRUE(is_unaligned(encode(2, {4, 32, 1, Norm::two}, 1)));
  EXPECT_EQ(encode(2, {(int64_t{1} << 33) + 1, 32, 1, Norm::two}),
            "qsgd_encode v2 four_at_once: 8589934593 coordinates: there must be at most 8589934592");
  EXPECT_EQ(encode(3, {4, 2080, 1, Norm::two}),
            "qsgd_encode v3 warp_per_bucket: buckets of 2080 coordinates: a warp takes at most 2048");
  EXPECT_TRUE(is_unaligned(encode(3, {4, 32, 1, Norm::two}, 1)));
  EXPECT_TRUE(is_unaligned(
      rejection_message(2, QsgdDecode{{4, 32, 1, Norm::two}, nullptr, const_cast<float*>(x.data()) + 1, false})));
}

class TernaryScaleCuda : public CudaTest<TernaryScale> {
 protected:
  void check(const char* name, const Values& x, float clip) {
    EXPECT_TRUE(same_as_reference(GetParam(), scaling({std::ssize(x), clip}, x)))
        << x.size() << " coordinates, clipped at " << clip << ", " << name;
  }
};
INSTANTIATE_VERSIONS(TernaryScaleCuda, TernaryScale);

TEST_P(TernaryScaleCuda, MatchesReferenceBits) {
  for (const float clip : {0.0f, 2.5f}) {
    for (const int64_t count : kCounts) check("climbing", climbing(count, 1), clip);
    for (const auto& [name, x] : finite_values(2121)) check(name, x, clip);
    for (const auto& [name, x] : not_finite_values(300)) check(name, x, clip);
  }
}

// With a large mean, padding would show up as a deviation. The last coordinate is the largest.
TEST_P(TernaryScaleCuda, FarFromZero) {
  for (const int64_t count : {2, 3, 30, 33, 2049, 2051}) {
    Values x = test_arrays::normals<float>(count, 2);
    for (std::size_t i = 0; i < x.size(); ++i) x[i] = 1000 + x[i] + 0.01f * static_cast<float>(i);
    for (const float clip : {0.0f, 1.0f}) check("far from zero", x, clip);
  }
}

// More chunks than a block has lanes, almost all of them equal.
TEST_P(TernaryScaleCuda, ManyChunks) {
  Values x(257 * 2048 - 3, 1.0f);
  x[1] = 2;
  x.back() = 3;
  for (const float clip : {0.0f, 100.0f}) check("ones, a two and a three", x, clip);
}

class TernaryEncodeCuda : public CudaTest<TernaryEncode> {
 protected:
  void check(const char* name, const Values& x, float limit, float scale) {
    EXPECT_TRUE(same_as_reference(GetParam(), encoding(Ternary{std::ssize(x), 2.5f}, kDraws, x, limit, scale)))
        << x.size() << " coordinates, " << name << ", limit " << limit << ", scale " << scale;
  }
};
INSTANTIATE_VERSIONS(TernaryEncodeCuda, TernaryEncode);

TEST_P(TernaryEncodeCuda, MatchesReferenceBytes) {
  for (const int64_t count : kCounts) {
    Values x = test_arrays::normals<float>(count, 3);
    check("normals", x, 2.5f, 2.75f);
    x.back() = -3;
    check("normals, the last one sent for sure", x, 2.5f, 2.5f);
  }
  for (const auto& [name, x] : finite_values(300)) {
    const float scale = called(kReference, scaling({300, 0}, x)).written<float>()[0];
    check(name, x, scale, scale);
    check(name, x, scale, 0.25f * scale);
  }
}

TEST_P(TernaryEncodeCuda, NonFiniteInputMakesEverythingNan) {
  const Values x(70, 1.0f);
  for (const float bad : {NAN, INFINITY, -1.0f, -0.0f}) {
    check("ones", x, bad, 1);
    check("ones", x, 1, bad);
  }
}

TEST_P(TernaryEncodeCuda, RoundingThresholdIsExact) {
  check("at the rounding thresholds", at_rounding_thresholds(4096, kDraws), 1, 1);
}

TEST_P(TernaryEncodeCuda, RandomSizes) {
  for (int64_t i = 0; i < test_arrays::random_case_count(3, 100); ++i)
    check("drawn", test_arrays::normals<float>(test_arrays::Draw(i).from(1, 9000), static_cast<uint32_t>(i)), 3, 4);
}

TEST(TernaryCuda, RejectsInvalidArguments) {
  NEEDS_DEVICE();
  const test_arrays::DeviceArray<float> x(8);
  const auto encode = [&](std::size_t version, Ternary problem, int64_t shift, int64_t first) {
    return rejection_message(version, TernaryEncode{problem, Draws(1, 0, 0, Purpose::codec, first), x.data() + shift,
                                                    nullptr, nullptr, nullptr});
  };
  EXPECT_EQ(encode(1, {0, 0}, 0, 0),
            "ternary_encode v1 coordinate_per_thread: 0 coordinates: expected 1 to 17179869184");
  EXPECT_EQ(encode(1, {4, 0}, 0, 3),
            "ternary_encode v1 coordinate_per_thread: random stream offset 3 must be a multiple of 4");
  EXPECT_TRUE(is_unaligned(encode(2, {4, 0}, 1, 0)));
  EXPECT_NE(rejection_message(1, TernaryScale{{4, -1}, x.data(), nullptr}).find("standard deviations"),
            std::string::npos);
  EXPECT_TRUE(is_unaligned(rejection_message(2, TernaryScale{{4, 0}, x.data() + 1, nullptr})));
}

class ScaledSignEncodeCuda : public CudaTest<ScaledSignEncode> {
 protected:
  void check(const char* name, const Values& x, const Values& memory, int64_t shift = 0) {
    SCOPED_TRACE(fmt::format("{} coordinates, {}{}", x.size(), name, memory.empty() ? "" : ", with a memory"));
    expect_reference_if_supported(encoding(ScaledSign{std::ssize(x)}, x, memory, shift));
  }
};
INSTANTIATE_VERSIONS(ScaledSignEncodeCuda, ScaledSignEncode);

TEST_P(ScaledSignEncodeCuda, MatchesReferenceBytes) {
  for (const int64_t count : kCounts)
    for (const int64_t shift : {0, 1}) {
      Values x = test_arrays::normals<float>(count, 1);
      x.back() = -100;
      check("normals", x, {}, shift);
      check("normals", x, test_arrays::normals<float>(count, 2), shift);
    }
}

TEST_P(ScaledSignEncodeCuda, AdversarialVectors) {
  for (const auto& [name, x] : finite_values(2121)) check(name, x, test_arrays::normals<float>(2121, 3));
  for (const auto& [name, x] : not_finite_values(300)) check(name, x, Values(300));
}

// More chunks than a block has lanes. The last chunk contributes to the scale.
TEST_P(ScaledSignEncodeCuda, ManyChunks) {
  Values x(257 * 2048 - 3);
  x.back() = 0x1p20f;
  check("zeros and one number", x, {});
}

TEST_P(ScaledSignEncodeCuda, RandomSizes) {
  for (int64_t i = 0; i < test_arrays::random_case_count(3, 100); ++i) {
    const int64_t count = test_arrays::Draw(i).from(1, 9000);
    check("drawn", test_arrays::normals<float>(count, static_cast<uint32_t>(i)), test_arrays::normals<float>(count, 4));
  }
}

using ScaledSignDecodeCuda = CudaTest<ScaledSignDecode>;
INSTANTIATE_VERSIONS(ScaledSignDecodeCuda, ScaledSignDecode);

TEST_P(ScaledSignDecodeCuda, MatchesReferenceBits) {
  for (const int64_t count : kCounts)
    for (const bool is_finite : {true, false}) {
      Values x = test_arrays::normals<float>(count, 5);
      if (!is_finite) x[0] = INFINITY;
      const Message message = called(kReference, encoding(ScaledSign{count}, x, {})).written<uint32_t>();
      for (const Values& start : {Values(), test_arrays::normals<float>(count, 6)})
        ASSERT_TRUE(same_as_reference(GetParam(), decoding<ScaledSignDecode>({count}, message, start), true))
            << count << " coordinates";
    }
}

TEST(ScaledSignCuda, RejectsInvalidArguments) {
  NEEDS_DEVICE();
  test_arrays::DeviceArray<float> x(8);
  const auto encode = [&](std::size_t version, int64_t count, int64_t of_x, int64_t of_memory) {
    return rejection_message(version, ScaledSignEncode{{count}, x.data() + of_x, x.data() + of_memory, nullptr});
  };
  EXPECT_EQ(encode(1, 0, 0, 0),
            "scaled_sign_encode v1 coordinate_per_thread: 0 coordinates: expected 1 to 17179869184");
  EXPECT_TRUE(is_unaligned(encode(2, 4, 1, 0)));
  EXPECT_TRUE(is_unaligned(encode(2, 4, 0, 1)));
  EXPECT_TRUE(is_unaligned(rejection_message(2, ScaledSignDecode{{4}, nullptr, x.data() + 1, false})));
}

Bytes images_of(int64_t count) {
  Bytes images(static_cast<std::size_t>(count));
  for (std::size_t i = 0; i < images.size(); ++i) images[i] = static_cast<uint8_t>(255 - i * 89);
  return images;
}

// All lengths up to 48 with cycling bit widths, lengths near one block, and several blocks.
// The range clamps at both ends or not at all.
std::vector<ImageLevels> image_problems(Rounding rounding) {
  std::vector<ImageLevels> result;
  for (int64_t count = 1; count <= 300; count += count < 50 ? 1 : 51)
    for (int32_t bits = 1 + static_cast<int32_t>(count) % 2; bits <= 8; bits += 3)
      result.push_back(count % 2 ? ImageLevels{count, bits, 0, 255, rounding}
                                 : ImageLevels{count, bits, 20, 213, rounding});
  result.push_back({4096 * 2 + 21, 3, 1, 254, rounding});
  return result;
}

std::string name_of_problem(const ImageLevels& problem) {
  return fmt::format("{} bytes, {} bits on [{}, {}], rounding {}", problem.count, problem.bits, problem.lo, problem.hi,
                     int(problem.rounding));
}

using ImageLevelsEncodeCuda = CudaTest<ImageLevelsEncode>;
INSTANTIATE_VERSIONS(ImageLevelsEncodeCuda, ImageLevelsEncode);

TEST_P(ImageLevelsEncodeCuda, MatchesReferenceBytes) {
  for (const Rounding rounding : {Rounding::nearest, Rounding::stochastic})
    for (const ImageLevels& problem : image_problems(rounding))
      ASSERT_TRUE(same_as_reference(GetParam(), encoding(problem, kDraws, images_of(problem.count))))
          << name_of_problem(problem);
}

// Puts a draw on the rounding threshold at each of a thread's sixteen bytes.
TEST_P(ImageLevelsEncodeCuda, RoundingThresholdIsExact) {
  for (const DrawAtByte& hit : kDrawsAtBytes)
    for (int64_t at = hit.element % 4; at < 16; at += 4) {
      const auto encode = encoding(ImageLevels{16, 1, 0, hit.range, Rounding::stochastic}, hit.for_segment(at),
                                   Bytes(16, static_cast<uint8_t>(hit.byte)));
      ASSERT_TRUE(same_as_reference(GetParam(), encode))
          << "byte " << hit.byte << " on [0, " << hit.range << "] at " << at;
    }
}

template <class T>
void check_decoded_images(const device::Version<ImageLevelsDecode<T>>& version) {
  for (const ImageLevels& problem : image_problems(Rounding::nearest)) {
    const Message message = called(kReference, encoding(problem, kDraws, images_of(problem.count))).written<uint32_t>();
    ASSERT_TRUE(same_as_reference(version, decoding<T>(problem, message))) << name_of_problem(problem);
  }
}
using ImageLevelsToBytesCuda = CudaTest<ImageLevelsToBytes>;
INSTANTIATE_VERSIONS(ImageLevelsToBytesCuda, ImageLevelsToBytes);
TEST_P(ImageLevelsToBytesCuda, MatchesReferenceBytes) { check_decoded_images(GetParam()); }
using ImageLevelsToFloatsCuda = CudaTest<ImageLevelsToFloats>;
INSTANTIATE_VERSIONS(ImageLevelsToFloatsCuda, ImageLevelsToFloats);
TEST_P(ImageLevelsToFloatsCuda, MatchesReferenceBits) { check_decoded_images(GetParam()); }

TEST(ImageLevelsCuda, RejectsInvalidArguments) {
  NEEDS_DEVICE();
  test_arrays::DeviceArray<uint8_t> images(32);
  const auto encode = [&](std::size_t version, ImageLevels problem, int64_t shift, int64_t first) {
    return rejection_message(
        version, ImageLevelsEncode{problem, Draws(1, 0, 0, Purpose::codec, first), images.data() + shift, nullptr});
  };
  EXPECT_EQ(encode(1, {4, 9, 0, 255, Rounding::nearest}, 0, 0),
            "image_levels_encode v1 byte_per_thread: 9 bits per level: expected 1 to 8");
  EXPECT_EQ(encode(1, {4, 2, 0, 255, Rounding::stochastic}, 0, 2),
            "image_levels_encode v1 byte_per_thread: random stream offset 2 must be a multiple of 4");
  EXPECT_TRUE(is_unaligned(encode(2, {4, 2, 0, 255, Rounding::nearest}, 1, 0)));
  EXPECT_TRUE(is_unaligned(
      rejection_message(2, ImageLevelsToBytes{{4, 2, 0, 255, Rounding::nearest}, nullptr, images.data() + 1})));
}

}  // namespace skewbench::quantize::codecs_cuda_test
