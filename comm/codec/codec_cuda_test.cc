// Tests that every codec encodes and decodes on a device exactly as on the host.
#include "comm/codec/codec.h"

#include "kernels/device/queue.h"
#include "kernels/testing/device_arrays.h"

namespace skewbench::codec::codec_cuda_test {

/// Tensors of one coordinate and of many tiles. Some end exactly with a tile, and some leave an idle one.
Layout uneven_layout() {
  Layout layout;
  for (const int64_t length : {2048, 1, 17, 2029, 16384 + 2051, 10, 4097})
    layout.add(fmt::format("weight{}", length), TensorKind::weight, 1, length);
  layout.add("mean", TensorKind::running_statistic, 5, 1);
  layout.add("variance", TensorKind::running_statistic, 2050, 1);
  return layout;
}

void expect_the_hosts_bits(const Layout& layout, const device::Choice& versions) {
  device::Queue queue(versions);
  const Memory memory(queue);
  const auto x = test_arrays::normals<float>(layout.size(), 1);
  Buffer<float> on_device(memory, layout.size()), decoded(memory, layout.size());
  memory.upload(on_device.data(), x.data(), 4 * layout.size());

  std::vector<std::string> choices = {"qsgd:estimate=contractive,norm=two",
                                      "random_k:estimate=unbiased,share=0.3",
                                      "ternary:clip=0",
                                      "qsgd:bucket=4160,norm=two",
                                      "qsgd:bucket=1048576",
                                      "top_k:share=0.3"};
  for (const Description& codec : list_codecs()) choices.push_back(codec.name);
  for (const std::string& choice : choices) {
    SCOPED_TRACE(choice);
    Codec<float> host_codec(Choice(choice), layout, layout.size(), Memory(), 5),
        device_codec(Choice(choice), layout, layout.size(), memory, 5);
    std::vector<uint32_t> want(static_cast<std::size_t>(host_codec.words())), got(want.size());
    std::vector<float> want_numbers(x.size(), -77), got_numbers(x.size());  // gaps must keep this value
    memory.upload(decoded.data(), want_numbers.data(), 4 * layout.size());
    Buffer<uint32_t> message(memory, device_codec.words());
    for (const int64_t round : {2, 3}) {
      std::vector<float> want_scales(static_cast<std::size_t>(host_codec.scales())), got_scales(want_scales.size());
      if (host_codec.scales() > 0) {
        host_codec.propose(round, 1, x.data(), want_scales);
        device_codec.propose(round, 1, on_device.data(), got_scales);
        ASSERT_EQ(got_scales, want_scales);
        for (float& scale : want_scales) scale *= 1.5f;  // as if another worker had larger scales
        host_codec.agree(round, want_scales);
        device_codec.agree(round, want_scales);
      }
      host_codec.encode(round, 1, x.data(), want.data());
      device_codec.encode(round, 1, on_device.data(), message.data());
      memory.download(got.data(), message.data(), 4 * std::ssize(got));
      ASSERT_EQ(got, want);
      host_codec.decode(round, want, want_numbers.data());
      device_codec.decode(round, {message.data(), got.size()}, decoded.data());
      memory.download(got_numbers.data(), decoded.data(), 4 * std::ssize(got_numbers));
      ASSERT_TRUE(test_arrays::same_bits(got_numbers, want_numbers));
    }
  }
}

TEST(CodecCuda, MatchesTheHost) {
  NEEDS_DEVICE();
  expect_the_hosts_bits(uneven_layout(), {});
}

TEST(CodecCuda, ScalarVersionsMatchTheHost) {
  NEEDS_DEVICE();
  device::Choice scalar{.names = {{"top_k", "byte_digits"}, {"random_k", "byte_digits"}}};
  for (const char* operation :
       {"qsgd_encode", "qsgd_decode", "ternary_scale", "ternary_encode", "scaled_sign_encode", "scaled_sign_decode"})
    scalar.names[operation] = "coordinate_per_thread";
  Layout layout;
  layout.add("bias", TensorKind::bias, 17, 1);
  layout.add("weight", TensorKind::weight, 21, 100);
  layout.add("mean", TensorKind::running_statistic, 5, 1);  // alone, it needs no table
  expect_the_hosts_bits(layout, scalar);
}

TEST(CodecCuda, TheNextWaitReportsTheFirstWrongHeader) {
  NEEDS_DEVICE();
  device::Queue queue;
  const Memory memory(queue);
  Layout layout;
  layout.add("weight", TensorKind::weight, 3, 100);
  Codec<float> codec(Choice("top_k"), layout, layout.size(), memory, 5);
  Buffer<float> x(memory, layout.size());
  Buffer<uint32_t> words(memory, codec.words());
  const std::span message(words.data(), static_cast<std::size_t>(words.size()));
  const auto error_of_wait = [&] { return refusal([&] { memory.wait(); }); };
  codec.encode(3, 0, x.data(), words.data());
  for (const int64_t round : {3, 9, 10, 3}) codec.decode(round, message, x.data());
  EXPECT_EQ(error_of_wait(), "a message of round 3 in round 9");
  codec.decode(3, message, x.data());
  EXPECT_EQ(error_of_wait(), "");

  device::fill_bytes(words.data(), 0x7F, 4 * words.size(), queue.stream());  // also indices far outside the tensor
  codec.decode(3, message, x.data());
  EXPECT_TRUE(error_of_wait().starts_with("a message of another codec"));
}

}  // namespace skewbench::codec::codec_cuda_test
