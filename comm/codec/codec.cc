#include "comm/codec/codec.h"

#include <algorithm>
#include <cmath>
#include <type_traits>

#include "base/addresses.h"
#include "base/error.h"
#include "kernels/device/queue.h"

namespace skewbench::codec {
namespace {

constexpr int64_t kHeaderWords = sizeof(Header) / 4;
constexpr int64_t kBlockElements = 4096;  // a multiple of the 32 or 256 coordinates that kernels decode together

/// The blocks of bf16, int8 and int4 ignore tensor boundaries, so these codecs get all parameters as one tensor.
std::vector<skewbench::Tensor> tensors_for(const Choice& choice, const Layout& layout, int64_t exchanged) {
  if (!choice.is_low_precision()) return layout.tensors();
  std::vector<skewbench::Tensor> joined = {
      {.name = "parameters", .length = std::min(exchanged, layout.statistics_begin())}};
  for (const skewbench::Tensor& tensor : layout.tensors())
    if (tensor.kind == TensorKind::running_statistic) joined.push_back(tensor);
  return joined;
}

/// FNV-1a.
uint32_t hash(std::string_view text) {
  uint32_t value = 2166136261u;
  for (const char letter : text) value = (value ^ static_cast<unsigned char>(letter)) * 16777619u;
  return value;
}

void require_header(const Header& found, const Header& expected) {
  REQUIRE(found.codec == expected.codec, "a message of another codec: it begins with {:08x}, not {:08x}", found.codec,
          expected.codec);
  REQUIRE(found.layout == expected.layout, "a message for another layout: {:08x}, not {:08x}", found.layout,
          expected.layout);
  REQUIRE(found.words == expected.words, "a damaged message: it has {} words but its header says {}", expected.words,
          found.words);
  REQUIRE(found.round == expected.round, "a message of round {} in round {}", found.round, expected.round);
}

}  // namespace

template <class T>
Codec<T>::Codec(const Choice& choice, const Layout& layout, int64_t exchanged, Memory memory, uint64_t seed)
    : tensor_codec_(choice.make()), memory_(memory), seed_(seed), words_(kHeaderWords), decoded_(memory),
      rounded_(memory), scales_(memory) {
  REQUIRE(sizeof(T) == 4 || !memory.on_device(), "codec {} supports double precision only on the host",
          choice.canonical_name());
  std::vector<quantize::Segment> coded, raw;
  std::string sent = fmt::format("{} bytes a number", sizeof(T));
  for (const skewbench::Tensor& tensor : tensors_for(choice, layout, exchanged)) {
    if (tensor.offset >= exchanged) break;
    const bool is_raw = !tensor_codec_ || tensor.kind == TensorKind::running_statistic;
    std::vector<quantize::Segment>& segments = is_raw ? raw : coded;
    segments.push_back({tensor.offset, tensor.length, words_});
    if (!is_raw) ++coded_;
    length_ = tensor.offset + tensor.length;
    words_ += is_raw ? tensor.length * static_cast<int64_t>(sizeof(T)) / 4 : tensor_codec_->words(tensor.length);
    sent += fmt::format(", {} {} {}", tensor.name, tensor.offset, tensor.length);
  }
  REQUIRE(words_ <= UINT32_MAX, "a message of {} words exceeds the limit of {}", words_, UINT32_MAX);
  header_ = {hash(choice.canonical_name()), hash(sent), static_cast<uint32_t>(words_), 0};
  if (memory.on_device()) mismatch_ = std::make_shared<Buffer<quantize::HeaderMismatch>>(memory, 1);

  if (tensor_codec_) tensor_codec_->plan_selection(coded);
  coded_table_.assign(std::move(coded));
  raw_table_.assign(std::move(raw));
  for (const quantize::Segment& segment : coded_table_.calls()) parts_.push_back({segment, false});
  for (const quantize::Segment& segment : raw_table_.calls()) parts_.push_back({segment, true});
  split_into_blocks(exchanged);
}

/// Short tensors share a block. Long ones are cut at multiples of kBlockElements from their own beginning.
template <class T>
void Codec<T>::split_into_blocks(int64_t exchanged) {
  blocks_ = {{0, exchanged}};
  if (memory_.on_device()) return;
  for (const Part& part : parts_) {
    const int64_t part_end = part.offset + part.count;
    for (int64_t cut = part.offset; cut < part_end; cut += kBlockElements) {
      const int64_t chunk_end = std::min(cut + kBlockElements, part_end);
      if (chunk_end - blocks_.back().begin <= kBlockElements) continue;
      blocks_.back().end = cut;
      blocks_.push_back({cut, exchanged});
    }
  }
}

template <class T>
Tensor Codec<T>::tensor(const Part& part, int64_t round, int worker) const {
  const Draws draws(seed_, static_cast<uint32_t>(worker), static_cast<uint32_t>(round), Purpose::codec, part.offset);
  return {.memory = memory_, .count = part.count, .draws = draws, .segment = part, .segments = coded_table_.view()};
}

template <class T>
Header Codec<T>::round_header(int64_t round) const {
  Header header = header_;
  header.round = static_cast<uint32_t>(round);
  return header;
}

template <class T>
const float* Codec<T>::rounded(const Part& part, const T* x) {
  if constexpr (std::is_same_v<T, float>) {
    return x + part.offset;
  } else {
    float* const out = rounded_.at_least(part.count);
    std::transform(x + part.offset, x + part.offset + part.count, out,
                   [](T value) { return static_cast<float>(value); });
    return out;
  }
}

/// Copies `count` elements of a raw part. They move as words, because doubles in a message may be unaligned.
template <class T>
void Codec<T>::copy_raw(quantize::TransferKind kind, const void* from, void* to, int64_t count) {
  const int64_t words = count * int64_t{sizeof(T)} / 4;
  device::run(memory_, quantize::Transfer<float>{
                           {words}, kind, static_cast<const float*>(from), static_cast<float*>(to), raw_table_.view()});
}

template <class T>
void Codec<T>::require_disjoint(const T* x, const uint32_t* message) const {
  REQUIRE(!addresses_of(x, length_).overlap(addresses_of(message, words_)),
          "a vector of {} elements overlaps its message of {} words; each needs its own memory", length_, words_);
}

template <class T>
void Codec<T>::encode(int64_t round, int worker, const T* x, uint32_t* message) {
  require_disjoint(x, message);
  REQUIRE(scales() == 0 || agreed_ == round, "worker {} encodes round {} before the workers agreed on its scales",
          worker, round);
  REQUIRE(scales() == 0 || proposed_.contains(worker), "worker {} encodes round {} without having proposed its scales",
          worker, round);
  device::run(memory_, quantize::WriteHeader{round_header(round), message});
  for (const Part& part : parts_) {
    uint32_t* const to = message + part.at;
    if (part.is_raw) {
      copy_raw(quantize::TransferKind::pack, x + part.offset, to, part.count);
      continue;
    }
    Tensor coded = tensor(part, round, worker);
    if (scales() > 0) {
      coded.scale = scales_.data() + part.index;
      coded.proposed = proposed_.at(worker).data() + part.index;
    }
    tensor_codec_->encode(coded, rounded(part, x), to);
  }
}

template <class T>
void Codec<T>::check_header(int64_t round, std::span<const uint32_t> message) const {
  REQUIRE(std::ssize(message) == words_, "a message of {} words, but this codec and layout need {}", message.size(),
          words_);
  if (!memory_.on_device())
    return require_header({message[0], message[1], message[2], message[3]}, round_header(round));
  const quantize::CheckHeader check{round_header(round), message.data(), mismatch_->data()};
  memory_.queue().launch(versions_of(check), check);
  memory_.queue().defer_check(mismatch_.get(), [memory = memory_, recorded = mismatch_] {
    quantize::HeaderMismatch mismatch;
    memory.download(&mismatch, recorded->data(), sizeof mismatch);
    if (mismatch.found == mismatch.expected) return;
    memory.zero(recorded->data(), sizeof mismatch);
    require_header(mismatch.found, mismatch.expected);
  });
}

/// Decodes a range of a tensor's coordinates into out [range.size()].
template <class T>
void Codec<T>::decode_part(int64_t round, const uint32_t* message, const Part& part, Range range, T* out) {
  const uint32_t* const from = message + part.at;
  if (part.is_raw) {
    constexpr int64_t kBytes = sizeof(T);
    copy_raw(quantize::TransferKind::unpack, from + range.begin * kBytes / 4, out, range.size());
  } else if constexpr (std::is_same_v<T, float>) {
    tensor_codec_->decode(tensor(part, round, 0), from, range, out);
  } else {
    tensor_codec_->decode(tensor(part, round, 0), from, range, rounded_.at_least(range.size()));
    std::copy_n(rounded_.data(), range.size(), out);
  }
}

template <class T>
void Codec<T>::decode(int64_t round, std::span<const uint32_t> message, T* out) {
  check_header(round, message);
  require_disjoint(out, message.data());
  for (const Part& part : parts_) decode_part(round, message.data(), part, {0, part.count}, out + part.offset);
}

template <class T>
const T* Codec<T>::decode_block(int64_t round, std::span<const uint32_t> message, Range block) {
  T* const out = decoded_.at_least(block.size());
  if (blocks_.size() == 1) {  // nothing ever writes to its gaps
    decode(round, message, out);
    return out;
  }
  check_header(round, message);
  const auto ends_before = [&](const Part& part) { return part.offset + part.count <= block.begin; };
  for (auto part = std::ranges::partition_point(parts_, ends_before); part != parts_.end() && part->offset < block.end;
       ++part) {
    const int64_t begin = std::max(block.begin, part->offset), end = std::min(block.end, part->offset + part->count);
    decode_part(round, message.data(), *part, {begin - part->offset, end - part->offset}, out + (begin - block.begin));
    const int64_t gap_end = std::min(block.end, round_up(end, Layout::kTensorAlignment));
    std::fill(out + (end - block.begin), out + (gap_end - block.begin), T(0));
  }
  return out;
}

template <class T>
int64_t Codec<T>::subtract_sparse(int64_t round, const uint32_t* message, T* x) {
  require_disjoint(x, message);
  const auto factor = static_cast<T>(-weight());
  int64_t done = 0;
  for (const Part& part : parts_) {
    if (part.is_raw || memory_.on_device()) break;
    const std::optional<Entries> entries = tensor_codec_->entries(tensor(part, round, 0), message + part.at);
    if (!entries) break;
    for (int64_t j = 0; j < entries->count; ++j) {
      T& element = x[part.offset + entries->indices[j]];
      element = std::fma(factor, static_cast<T>(entries->values[j]), element);
    }
    done = round_up(part.offset + part.count, Layout::kTensorAlignment);
  }
  return done;
}

template <class T>
void Codec<T>::propose(int64_t round, int worker, const T* x, std::span<float> scales) {
  REQUIRE(std::ssize(scales) == this->scales(), "the buffer holds {} scales instead of {}", scales.size(),
          this->scales());
  float* const own = proposed_.try_emplace(worker, memory_, coded_).first->second.data();
  for (const Part& part : parts_)
    if (!part.is_raw) tensor_codec_->scale(tensor(part, round, worker), rounded(part, x), own + part.index);
  memory_.download(scales.data(), own, 4 * std::ssize(scales));
}

template <class T>
void Codec<T>::agree(int64_t round, std::span<const float> proposals) {
  std::vector<float> largest(static_cast<std::size_t>(coded_));
  for (std::size_t i = 0; i < proposals.size(); ++i) {
    float& so_far = largest[i % largest.size()];
    // Propagate the NaN of a diverged worker.
    if (!(proposals[i] <= so_far) && !std::isnan(so_far)) so_far = proposals[i];
  }
  memory_.upload(scales_.at_least(coded_), largest.data(), 4 * coded_);
  agreed_ = round;
}

template class Codec<float>;
template class Codec<double>;

}  // namespace skewbench::codec
