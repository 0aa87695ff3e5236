// The per-tensor interface of a codec, and the selection of codecs by name.
// codecs.cc has the implementations and their table.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/parameters.h"
#include "base/philox.h"
#include "kernels/device/memory.h"
#include "kernels/quantize/segments.h"

namespace skewbench::low_precision {
enum class NumberType;
}

namespace skewbench::codec {

/// One tensor of a worker's vector in one round. On a device it can stand for all of them: pass `segments` on to the
/// kernels. It then has the longest tensor's sizes and zero offsets (kernels/quantize/segments.h).
struct Tensor {
  Memory memory;                    ///< where all pointers point
  int64_t count;                    ///< coordinates
  Draws draws;                      ///< the random numbers of this worker, round and tensor
  const float* scale = nullptr;     ///< the shared scale, if the codec has one
  const float* proposed = nullptr;  ///< this worker's proposal for it
  quantize::Segment segment{};      ///< pointers to x and the message already include its offsets
  quantize::Segments segments{};
};

/// Elements [begin, end) of a tensor or a vector.
struct Range {
  int64_t begin, end;
  int64_t size() const { return end - begin; }
};

/// The coordinates that a sparse message holds. All others decode to zero.
struct Entries {
  const int32_t* indices;
  const float* values;
  int64_t count;
};

class TensorCodec {
 public:
  virtual ~TensorCodec() = default;

  virtual int64_t words(int64_t count) const = 0;  ///< encoded length of `count` coordinates, in 32-bit words
  virtual void encode(const Tensor& tensor, const float* x, uint32_t* message) = 0;
  /// Decodes a range of coordinates into out [range.size()]. It begins at a multiple of 32.
  /// On a device it is the whole tensor.
  virtual void decode(const Tensor& tensor, const uint32_t* message, Range range, float* out) = 0;
  /// Sets k, indices_at and factor of all tensors, if the codec is sparse.
  virtual void plan_selection(std::vector<quantize::Segment>&) const {}
  /// The entries of a message, unchecked, if the codec is sparse.
  virtual std::optional<Entries> entries(const Tensor&, const uint32_t*) { return std::nullopt; }

  /// Whether E ||C(x) - x||^2 < ||x||^2. Error feedback and choco need this to keep the accumulated error bounded.
  virtual bool is_contractive() const { return true; }
  /// The factor to apply to decoded values. It is below 1 if the codec needs scaling to be contractive.
  virtual double weight() const { return 1; }
  /// Whether the workers agree on the largest of their scale()s before they encode.
  virtual bool has_shared_scale() const { return false; }
  virtual void scale(const Tensor&, const float*, float*) {}
};

/// A codec as `--list` shows it.
struct Description {
  std::string name, description;
  std::vector<Parameter> parameters;
};
std::vector<Description> list_codecs();

/// A parsed codec specification, such as "none" or "top_k:share=0.001,feedback=off".
class Choice {
 public:
  explicit Choice(std::string_view text = "none");

  const std::string& canonical_name() const { return parameters_.canonical_name(); }
  const Parameters& parameters() const { return parameters_; }
  bool is_none() const { return !make_; }
  /// Whether it is bf16, int8 or int4. Gossip, RelaySum and all-reduce apply these themselves, without error feedback.
  bool is_low_precision() const { return number_type_.has_value(); }
  low_precision::NumberType number_type() const { return number_type_.value(); }  ///< requires is_low_precision()
  /// Whether it is too coarse for anything but the difference from a value that the receiver already has.
  bool needs_differences() const;
  /// The number of workers that add their values before an all-reduce rounds them (comm/all_reduce).
  int64_t group_size() const { return parameters_.has("group") ? parameters_.count("group") : 1; }
  /// See TensorCodec::is_contractive(). True for `none`.
  bool is_contractive() const { return is_contractive_; }
  /// Whether to use error feedback (comm/compressed). It is the default for contractive codecs.
  bool has_feedback() const { return has_feedback_; }
  /// Explains why error feedback can diverge with this codec. Empty for contractive codecs.
  std::string warning() const;

  std::unique_ptr<TensorCodec> make() const { return make_ ? make_(parameters_) : nullptr; }  ///< null for `none`

 private:
  Parameters parameters_;
  std::unique_ptr<TensorCodec> (*make_)(const Parameters&) = nullptr;
  std::optional<low_precision::NumberType> number_type_;
  bool is_contractive_ = true, has_feedback_ = false;
};

}  // namespace skewbench::codec
