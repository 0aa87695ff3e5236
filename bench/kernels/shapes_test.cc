// Tests of the shape parser and of the committed shape files.
#include "bench/kernels/shapes.h"

#include <gtest/gtest.h>

#include "kernels/testing/temporary_folder.h"
#include "kernels/testing/test_arrays.h"

namespace skewbench::bench_kernels::shapes_test {

std::string refusal(const std::string& text) {
  return skewbench::refusal([&] { parse_shapes(text, "shapes/net.txt"); });
}

TEST(Shapes, Lines) {
  const auto shapes = parse_shapes("# network net\n\nconv2d conv1 h28w28c1k32r5s5stride1pad2  # first\nrelu r count7\n",
                                   "shapes/net.txt");
  ASSERT_EQ(shapes.size(), 2u);
  EXPECT_EQ(shapes[0].name(), "net.conv1");
  EXPECT_EQ(shapes[0].extent("h"), 28);
  EXPECT_EQ(shapes[0].extent("stride"), 1);
  EXPECT_EQ(skewbench::refusal([&] { shapes[1].extent("pad"); }), "relu net.r has no pad: count7");
}

TEST(Shapes, RejectsMalformedLines) {
  EXPECT_EQ(refusal("conv2d conv1\n"), "shapes/net.txt:1: expected OPERATION LAYER EXTENTS");
  EXPECT_EQ(refusal("\nconv2d conv1 h28 w28\n"), "shapes/net.txt:2: expected OPERATION LAYER EXTENTS");
  EXPECT_EQ(refusal("conv2d conv1 28\n"), "shapes/net.txt:1: 28 is not a list of extents such as h28w28c1");
  EXPECT_EQ(refusal("conv2d conv1 h28w\n"), "shapes/net.txt:1: h28w is not a list of extents such as h28w28c1");
  EXPECT_EQ(refusal("conv2d conv1 h2h3\n"), "shapes/net.txt:1: h2h3 has h twice");
  EXPECT_EQ(refusal("relu a count1\nrelu a count2\n"), "shapes/net.txt:2: relu a is listed twice");
}

TEST(Shapes, FilesOfOtherSystems) {
  TemporaryFolder folder;
  folder.write("net.txt", "\uFEFFrelu a count1\rrelu b count2\r\n");
  folder.write("._net.txt", "metadata");
  const auto shapes = read_shapes(folder.path(""));
  ASSERT_EQ(shapes.size(), 2u);
  EXPECT_EQ(shapes[0].operation, "relu");
  EXPECT_EQ(refusal("relu\u00A0r count1\n"), "shapes/net.txt:1: 'relu\\xC2\\xA0r count1' is not printable ASCII");
}

TEST(Shapes, CommittedFilesParse) {
  const auto shapes = read_shapes("bench/kernels/shapes");
  std::map<std::string, int> layers;
  for (const Shape& shape : shapes) ++layers[shape.model];
  for (const char* model : {"lenet", "resnet18_imagenet", "resnet20", "vgg11"}) EXPECT_GT(layers[model], 5) << model;
}

}  // namespace skewbench::bench_kernels::shapes_test
