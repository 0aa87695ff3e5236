// Encodes a worker's vector as a compressed message and decodes it, using the kernels of kernels/quantize.
//
// A message consists of 32-bit words: four for the Header, then the encoded tensors in layout order, without gaps.
// Running statistics are sent uncompressed, because they are not sums and an error could make a variance negative.
// Layout and codec determine the length. The headers in kernels/quantize specify each format.
//
// bf16, int8 and int4 treat all parameters as one tensor, so they read and write the zeros in its gaps.
// Doubles are rounded to float before encoding, except by the codec `none`. Host and device produce the same bytes.
// On a device, each launch covers all tensors, and only propose() synchronises.
// A call throws if its vector and its message overlap.
// comm/compressed sends the messages and implements error feedback.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <span>
#include <vector>

#include "comm/codec/codecs.h"
#include "kernels/base/layout.h"
#include "kernels/quantize/segment_table.h"

namespace skewbench::codec {

using quantize::Header;

template <class T>
class Codec {
 public:
  /// Encodes the first `exchanged` elements of the layout, with or without running statistics.
  /// Vectors and messages are in `memory`, which must be the host for doubles.
  Codec(const Choice& choice, const Layout& layout, int64_t exchanged, Memory memory, uint64_t seed);

  int64_t words() const { return words_; }  ///< the length of every message, in 32-bit words

  /// The factor to apply to decoded values. It is below 1 if the codec needs scaling to be contractive.
  double weight() const { return tensor_codec_ ? tensor_codec_->weight() : 1; }

  /// Encodes x into `message`, which has words() elements.
  void encode(int64_t round, int worker, const T* x, uint32_t* message);
  /// Decodes into `out`, leaving gaps and unexchanged elements untouched. Throws if the header does not match.
  /// A device checks the header itself, and the next Memory::wait() or download() throws.
  void decode(int64_t round, std::span<const uint32_t> message, T* out);

  /// Consecutive ranges that cover the exchanged elements. On the host each fits in the first-level cache.
  /// A device has only one.
  const std::vector<Range>& blocks() const { return blocks_; }
  /// Like decode(), for one of blocks(). Returns block.size() values with zeros in the gaps,
  /// which are valid until the next call.
  const T* decode_block(int64_t round, std::span<const uint32_t> message, Range block);

  /// x -= weight() * the decoded message for the leading sparse tensors, without a pass over their zeros:
  /// x - 0 is bit-identical to x. Returns the offset after them, which is 0 for dense codecs and on a device.
  /// The message must come from encode() in the same round.
  int64_t subtract_sparse(int64_t round, const uint32_t* message, T* x);

  /// The number of scales that workers share, or 0. If there are any, call propose() for each worker and then agree()
  /// with all proposals, [worker][scales()], before encode() with the same x.
  int64_t scales() const { return tensor_codec_ && tensor_codec_->has_shared_scale() ? coded_ : 0; }
  void propose(int64_t round, int worker, const T* x, std::span<float> scales);
  void agree(int64_t round, std::span<const float> proposals);

 private:
  struct Part : quantize::Segment {  // a tensor in the message; on a device, all compressed or all raw ones
    bool is_raw;
  };
  Tensor tensor(const Part& part, int64_t round, int worker) const;
  const float* rounded(const Part& part, const T* x);
  void split_into_blocks(int64_t exchanged);
  void copy_raw(quantize::TransferKind kind, const void* from, void* to, int64_t count);
  void require_disjoint(const T* x, const uint32_t* message) const;
  Header round_header(int64_t round) const;
  void check_header(int64_t round, std::span<const uint32_t> message) const;
  void decode_part(int64_t round, const uint32_t* message, const Part& part, Range range, T* out);

  std::unique_ptr<TensorCodec> tensor_codec_;
  Memory memory_;
  uint64_t seed_;
  int64_t words_, coded_ = 0;  // coded_: the number of leading tensors that are compressed
  int64_t length_ = 0;         // up to the end of the last exchanged tensor
  quantize::SegmentTable coded_table_{memory_}, raw_table_{memory_};
  std::vector<Part> parts_;
  std::vector<Range> blocks_;
  Header header_;
  std::shared_ptr<Buffer<quantize::HeaderMismatch>> mismatch_;  // on a device; its check may outlive the codec

  Buffer<T> decoded_;                      // the result of decode_block()
  Buffer<float> rounded_;                  // a tensor of doubles, rounded to float
  Buffer<float> scales_;                   // the shared scales
  int64_t agreed_ = -1;                    // the round of scales_
  std::map<int, Buffer<float>> proposed_;  // by worker: its own scales
};

}  // namespace skewbench::codec
