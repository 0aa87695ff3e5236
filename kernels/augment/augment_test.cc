// Tests the reference on hand-computed images, and the in-place host version against the reference for every shift.
#include "kernels/augment/augment.h"

#include "kernels/testing/test_arrays.h"

namespace skewbench::augment::augment_test {

using test_arrays::Guarded;
using Bytes = std::vector<uint8_t>;

// 1, 2, 3, ...: no byte is zero, and neighbours differ.
Bytes numbered(int64_t size) {
  Bytes bytes(static_cast<std::size_t>(size));
  for (std::size_t i = 0; i < bytes.size(); ++i) bytes[i] = static_cast<uint8_t>(1 + i % 255);
  return bytes;
}

Bytes reference(const Problem& problem, const Bytes& images, const std::vector<Change>& changes) {
  Guarded<uint8_t> out(problem.image_bytes() * std::ssize(changes));
  run_ref(Augment{problem, std::ssize(changes), images.data(), changes.data(), out.data()});
  EXPECT_TRUE(out.guards_intact());
  return {out.span().begin(), out.span().end()};
}

Bytes in_place(const Problem& problem, const Bytes& images, const std::vector<Change>& changes) {
  Guarded<uint8_t> batch(std::ssize(images), 1);
  std::copy(images.begin(), images.end(), batch.data());
  run_host(Augment{problem, std::ssize(changes), batch.data(), changes.data(), batch.data()});
  EXPECT_TRUE(batch.guards_intact());
  return {batch.span().begin(), batch.span().end()};
}

TEST(AugmentRef, HandComputed) {
  const Problem problem{2, 3, 1};
  const Bytes image = {1, 2, 3, 4, 5, 6};
  EXPECT_EQ(reference(problem, image, {{0, 0, 0}}), image);
  EXPECT_EQ(reference(problem, image, {{1, 0, 0}}), (Bytes{3, 2, 1, 6, 5, 4}));
  EXPECT_EQ(reference(problem, image, {{0, 1, 0}}), (Bytes{4, 5, 6, 0, 0, 0}));
  EXPECT_EQ(reference(problem, image, {{0, -1, 0}}), (Bytes{0, 0, 0, 1, 2, 3}));
  EXPECT_EQ(reference(problem, image, {{0, 0, 1}}), (Bytes{2, 3, 0, 5, 6, 0}));
  // Mirrored to 3 2 1, then columns 1 and 2.
  EXPECT_EQ(reference(problem, image, {{1, 0, 1}}), (Bytes{2, 1, 0, 5, 4, 0}));
  EXPECT_EQ(reference(problem, image, {{1, 1, -2}}), (Bytes{0, 0, 6, 0, 0, 0}));
  EXPECT_EQ(reference(problem, image, {{0, 5, 0}}), Bytes(6, 0));
  EXPECT_EQ(reference({1, 3, 2}, image, {{1, 0, 0}}), (Bytes{5, 6, 3, 4, 1, 2}));  // channels keep their order
}

TEST(AugmentHost, EveryChangeMatchesReference) {
  for (const Problem& problem : {Problem{4, 5, 3}, {3, 2, 4}, {1, 1, 1}, {2, 1, 16}}) {
    const int64_t height = problem.h, width = problem.w;
    std::vector<Change> changes;
    for (int64_t down = -height - 1; down <= height + 1; ++down)
      for (int64_t right = -width - 1; right <= width + 1; ++right)
        for (int32_t mirror : {0, 1})
          changes.push_back({mirror, static_cast<int32_t>(down), static_cast<int32_t>(right)});
    const Bytes images = numbered(problem.image_bytes() * std::ssize(changes));
    EXPECT_EQ(in_place(problem, images, changes), reference(problem, images, changes));
  }
}

// Images of 1 x 2 and 1 x 4 grey pixels.
TEST(StretchRef, HandComputed) {
  const auto stretched = [](const Bytes& image, int64_t w, const Change& change) {
    return reference({1, w, 1, 1, std::ssize(image)}, image, {change});
  };
  EXPECT_EQ(stretched({0, 100}, 4, {0, 0, 0, 1, 2}), (Bytes{0, 25, 75, 100}));
  EXPECT_EQ(stretched({0, 10, 20, 40}, 2, {0, 0, 0, 1, 4}), (Bytes{5, 30}));
  EXPECT_EQ(stretched({0, 10, 20, 40}, 2, {1, 0, 0, 1, 4}), (Bytes{30, 5}));
  EXPECT_EQ(stretched({0, 10, 20, 40}, 2, {0, 0, 2, 1, 2}), (Bytes{20, 40}));
  EXPECT_EQ(stretched({0, 10, 20, 40}, 2, {0, 0, 3, 1, 2}), (Bytes{40, 0}));  // past the edge
  EXPECT_EQ(stretched({0, 10, 20, 40}, 2, {0, 1, 0, 1, 2}), (Bytes{0, 0}));
  // A quarter pixel off centre.
  EXPECT_EQ(reference({2, 1, 2, 3, 1}, {0, 200, 30, 100, 60, 0}, {{0, 0, 0, 3, 1}}), (Bytes{8, 175, 53, 25}));
}

TEST(StretchHost, MatchesReference) {
  for (int64_t i = 0; i < 200; ++i) {
    test_arrays::Draw draw(i);
    const Problem problem{draw.from(1, 12), draw.from(1, 12), draw.from(1, 4), draw.from(1, 12), draw.from(1, 12)};
    const auto number = [&](int64_t from, int64_t to) { return static_cast<int32_t>(draw.from(from, to)); };
    const Change change{number(0, 1), number(-3, 9), number(-3, 9), number(1, 12), number(1, 12)};
    const Bytes image = numbered(problem.bytes_in());
    Guarded<uint8_t> out(problem.image_bytes());
    run_host(Augment{problem, 1, image.data(), &change, out.data()});
    EXPECT_TRUE(out.guards_intact());
    EXPECT_EQ(Bytes(out.span().begin(), out.span().end()), reference(problem, image, {change})) << i;
  }
}

TEST(Augment, RejectsEmptyAndHugeImages) {
  EXPECT_EQ(refusal([] { check({4, 0, 3}); }), "images of 4 x 0 pixels of 3 bytes: extents must be positive");
  EXPECT_EQ(refusal([] { check({int64_t{1} << 31, 1, 1}); }),
            "images of 2147483648 x 1 pixels of 1 bytes: extents must be below 2^31");
  EXPECT_EQ(refusal([] { check({4, 4, 3, 4096, 4}); }),
            "images of 4096 x 4 pixels cannot be resized to 4 x 4: sides must be 1 to 4095");
}

}  // namespace skewbench::augment::augment_test
