// Tests that every codec encodes and decodes on a device exactly as on the host.
#include "comm/codec/codec.h"

#include "kernels/device/queue.h"
#include "kernels/testing/device_arrays.h"

namespace skewbench::codec::codec_cuda_test {

TEST(CodecCuda, MatchesTheHost) {
  NEEDS_DEVICE();
  device::Queue queue;
  const Memory memory(queue);
  Layout layout;
  layout.add("weight", TensorKind::weight, 11, 100);
  layout.add("bias", TensorKind::bias, 17, 1);
  layout.add("mean", TensorKind::running_statistic, 5, 1);
  const auto x = test_arrays::normals<float>(layout.size(), 1);
  Buffer<float> on_device(memory, layout.size()), decoded(memory, layout.size());
  memory.upload(on_device.data(), x.data(), 4 * layout.size());

  std::vector<std::string> choices = {"qsgd:estimate=contractive,norm=two", "random_k:estimate=unbiased,share=0.3",
                                      "ternary:clip=0"};
  for (const Description& codec : list_codecs()) choices.push_back(codec.name);
  for (const std::string& choice : choices) {
    SCOPED_TRACE(choice);
    Codec<float> host_codec(Choice(choice), layout, layout.size(), Memory(), 5),
        device_codec(Choice(choice), layout, layout.size(), memory, 5);
    std::vector<uint32_t> want(static_cast<std::size_t>(host_codec.words())), got(want.size());
    std::vector<float> want_numbers(x.size()), got_numbers(x.size());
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
    EXPECT_EQ(refusal([&] { device_codec.decode(9, {message.data(), got.size()}, decoded.data()); }),
              "a message of round 3 in round 9");
  }
}

}  // namespace skewbench::codec::codec_cuda_test
