// Softmax and cross-entropy. Like the reference, makes three passes over a row: maximum, sum of exponentials, gradient.
//
// v1 thread_per_sample  Reads the row three times, twice from cache. Lanes are a row apart and use 4 bytes of each
//                       32-byte sector. Expected to lose to v2 except with two or three classes.
// v2 warp_per_sample    Lanes take adjacent classes and reduce with shuffles, without shared memory or barriers.
//                       32 logits are one access. Ten classes leave two thirds of the lanes idle,
//                       which is expected to be negligible for a few hundred logits.
// v3 row_in_registers   A lane loads up to eight quads once and keeps them in registers, so traffic is minimal.
//                       Needs 16-byte aligned logits and dlogits, and a multiple of 4 classes up to 1,024,
//                       as in CIFAR-100 (100) and ImageNet (1,000).
//
// Numerics   Float. Each lane sums its classes in order (v3: four at a time), then lanes are added pairwise.
// Totals     The last block adds the per-sample results in double, in a fixed order.
//            10,000 samples take about 80 rounds of loads.
#include "kernels/device/cuda_check.h"
#include "kernels/device/last_block.cuh"
#include "kernels/softmax_cross_entropy/softmax_cross_entropy.h"

namespace skewbench::softmax_cross_entropy {
namespace {

using device::kWarp;

constexpr int kBlock = 128, kWarps = kBlock / kWarp;

// e^difference for difference = logit - largest <= 0, with one multiplication and one exp2. The relative error is 2^-22
// plus half an ulp of the product per unit of the exponent, comparable to that of rounding the difference.
__device__ float exponential(float difference) { return exp2f(difference * 1.44269504f); }  // log2(e)

// log(sum) + largest - target. sum is in [1, classes] or NaN.
// The logarithm's relative or absolute error is within 2^-22.
__device__ float cross_entropy(float sum, float largest, float target) {
  return __log2f(sum) * 0.693147181f + (largest - target);  // the factor is ln(2)
}

// A sample's label and its logit. An invalid label is never used as an index.
struct Target {
  __device__ Target(const int32_t* labels, int64_t sample, int classes, const float* row)
      : label(labels[sample]), is_valid(static_cast<unsigned>(label) < static_cast<unsigned>(classes)),
        logit(is_valid ? row[label] : NAN) {}
  int label;
  bool is_valid;
  float logit;
};

// Returns 1 if class c ranks ahead of the label, else 0. The lower class wins a tie.
// A NaN counts as 5, which fails top-5.
__device__ int outranks(const Target& target, int c, float logit) {
  if (isnan(logit) || isnan(target.logit)) return kTop;
  return (c < target.label ? logit >= target.logit : logit > target.logit) ? 1 : 0;
}

// Butterfly reduction over kLanes lanes, so that the result is bit-identical in all lanes.
template <int kLanes>
__device__ float warp_max(float value) {
  for (int other = kLanes / 2; other > 0; other /= 2) value = fmaxf(value, __shfl_xor_sync(0xffffffff, value, other));
  return value;
}
template <int kLanes, class T>
__device__ T warp_sum(T value) {
  for (int other = kLanes / 2; other > 0; other /= 2) value += __shfl_xor_sync(0xffffffff, value, other);
  return value;
}

// A row of logits shared by kLanes threads and reread in every pass.
// Loops are not unrolled: ten classes need few iterations, and v3 handles large rows.
template <int version>
struct Row {
  static constexpr int kLanes = version == 1 ? 1 : kWarp, kRows = kBlock / kLanes;  // threads per row, rows per block
  __device__ Row(const float* row, int count) : logits(row), classes(count) { __builtin_assume(classes > 0); }

  template <class Visit>
  __device__ void for_classes(Visit visit) const {
#pragma unroll 1
    for (int c = kLanes == 1 ? 0 : static_cast<int>(threadIdx.x); c < classes; c += kLanes) visit(c, logits[c]);
  }
  __device__ float maximum() const {
    float largest = -INFINITY;
    for_classes([&](int, float logit) { largest = fmaxf(largest, logit); });
    return warp_max<kLanes>(largest);
  }
  __device__ float sum_of_exponentials(float largest) const {
    float sum = 0;
    for_classes([&](int, float logit) { sum += exponential(logit - largest); });
    return warp_sum<kLanes>(sum);
  }
  __device__ int target_rank(const Target& target) const {
    int before = 0;
    for_classes([&](int c, float logit) { before += outranks(target, c, logit); });
    return warp_sum<kLanes>(before);
  }
  template <class Gradient>
  __device__ void store(float* drow, Gradient gradient) const {
    for_classes([&](int c, float logit) { drow[c] = gradient(c, logit); });
  }

  const float* logits;
  int classes;
};

// A row in registers. A lane's quad[k] is quad 32 k + lane of the row.
// Padding is minus infinity, which contributes nothing. All loops are unrolled to keep the array out of local memory.
template <>
struct Row<3> {
  static constexpr int kLanes = kWarp, kRows = kWarps, kQuads = kMaxClassesInRegisters / 4 / kWarp;
  __device__ Row(const float* logits, int classes) : quads(classes / 4) {
    const float4* const row = reinterpret_cast<const float4*>(logits);
#pragma unroll
    for (int k = 0; k < kQuads; ++k)
      quad[k] = has(k) ? row[quad_index(k)] : float4{-INFINITY, -INFINITY, -INFINITY, -INFINITY};
  }
  /// Returns the index of quad[k] in the row.
  __device__ int quad_index(int k) const { return k * kWarp + static_cast<int>(threadIdx.x); }
  __device__ bool has(int k) const { return quad_index(k) < quads; }

  __device__ float maximum() const {
    float largest = quad[0].x;
#pragma unroll
    for (int k = 0; k < kQuads; ++k)
      largest = fmaxf(largest, fmaxf(fmaxf(quad[k].x, quad[k].y), fmaxf(quad[k].z, quad[k].w)));
    return warp_max<kWarp>(largest);
  }
  __device__ float sum_of_exponentials(float largest) const {
    float sum = 0;
#pragma unroll
    for (int k = 0; k < kQuads; ++k)
      sum += exponential(quad[k].x - largest) + exponential(quad[k].y - largest) + exponential(quad[k].z - largest) +
             exponential(quad[k].w - largest);
    return warp_sum<kWarp>(sum);
  }
  __device__ int target_rank(const Target& target) const {
    int before = 0;
#pragma unroll
    for (int k = 0; k < kQuads; ++k) {
      const int c = 4 * quad_index(k);
      before += outranks(target, c, quad[k].x) + outranks(target, c + 1, quad[k].y) +
                outranks(target, c + 2, quad[k].z) + outranks(target, c + 3, quad[k].w);
    }
    return warp_sum<kWarp>(before);
  }
  template <class Gradient>
  __device__ void store(float* drow, Gradient gradient) const {
#pragma unroll
    for (int k = 0; k < kQuads; ++k) {
      const int c = 4 * quad_index(k);
      const float4 z = quad[k];
      if (has(k))
        reinterpret_cast<float4*>(drow)[quad_index(k)] = {gradient(c, z.x), gradient(c + 1, z.y), gradient(c + 2, z.z),
                                                          gradient(c + 3, z.w)};
    }
  }

  int quads;
  float4 quad[kQuads];
};

template <int version>
__device__ int64_t sample_index() {
  return int64_t{blockIdx.x} * Row<version>::kRows + threadIdx.y;
}

template <int version>
__device__ void loss_and_gradient_of_sample(const LossAndGradient& a) {
  const int64_t sample = sample_index<version>();
  if (sample >= a.n) return;  // uniform across the row's threads
  const int classes = static_cast<int>(a.classes);
  const float* const logits = a.logits + sample * classes;
  const Target target(a.labels, sample, classes, logits);
  const Row<version> row(logits, classes);
  const float largest = row.maximum();  // after this, dlogits may overwrite the label's logit
  const float sum = row.sum_of_exponentials(largest);
  const double sample_weight = (a.weights ? static_cast<double>(a.weights[sample]) : 1.0) / a.normaliser;
  const float weight = target.is_valid ? static_cast<float>(sample_weight) : NAN, scale = weight / sum;
  row.store(a.dlogits + sample * classes, [&](int c, float logit) {
    return exponential(logit - largest) * scale - (c == target.label ? weight : 0);
  });
  if (threadIdx.x == 0) a.losses[sample] = cross_entropy(sum, largest, target.logit);
}

// ahead [n] gets the number of classes that rank ahead of the label.
template <int version>
__device__ void evaluate_sample(const Evaluate& a, float* losses, float* ahead) {
  const int64_t sample = sample_index<version>();
  if (sample >= a.n) return;
  const int classes = static_cast<int>(a.classes);
  const float* const logits = a.logits + sample * classes;
  const Target target(a.labels, sample, classes, logits);
  const Row<version> row(logits, classes);
  const float largest = row.maximum(), sum = row.sum_of_exponentials(largest);
  const int before = row.target_rank(target);
  if (threadIdx.x > 0) return;
  losses[sample] = cross_entropy(sum, largest, target.logit);
  ahead[sample] = static_cast<float>(before);
}

__device__ int thread_index() { return static_cast<int>(threadIdx.y * blockDim.x + threadIdx.x); }

// Sums over the block. `warp_sums` has one element per warp and must not be reused.
__device__ double block_sum(double value, double (&warp_sums)[kWarps]) {
  for (int other = kWarp / 2; other > 0; other /= 2) value += __shfl_down_sync(0xffffffff, value, other);
  if (thread_index() % kWarp == 0) warp_sums[thread_index() / kWarp] = value;
  __syncthreads();  // all warp sums are ready
  double sum = warp_sums[0];
  for (int warp = 1; warp < kWarps; ++warp) sum += warp_sums[warp];
  return sum;
}

template <int version>
__global__ void loss_and_gradient_kernel(LossAndGradient a, unsigned* counter) {
  loss_and_gradient_of_sample<version>(a);
  if (!device::is_last_block(counter, gridDim.x)) return;
  __shared__ double warp_sums[kWarps];
  const int thread = thread_index();
  double sum = 0;
#pragma unroll 1
  for (int64_t i = thread; i < a.n; i += kBlock)
    sum += (a.weights ? static_cast<double>(a.weights[i]) : 1.0) / a.normaliser *
           static_cast<double>(device::load_part(a.losses + i).values[0]);
  sum = block_sum(sum, warp_sums);
  if (thread > 0) return;
  *a.total = sum;
}

template <int version>
__global__ void evaluate_kernel(Evaluate a, float* losses, float* ahead, unsigned* counter) {
  evaluate_sample<version>(a, losses, ahead);
  if (!device::is_last_block(counter, gridDim.x)) return;
  __shared__ double warp_losses[kWarps], warp_top1[kWarps], warp_top5[kWarps];
  const int thread = thread_index();
  double loss = 0, top1 = 0, top5 = 0;  // counts are exact integers below 2^53
#pragma unroll 1
  for (int64_t i = thread; i < a.n; i += kBlock) {
    loss += static_cast<double>(device::load_part(losses + i).values[0]);
    const float before = device::load_part(ahead + i).values[0];
    top1 += before == 0 ? 1 : 0;
    top5 += before < kTop ? 1 : 0;
  }
  loss = block_sum(loss, warp_losses);
  top1 = block_sum(top1, warp_top1);
  top5 = block_sum(top5, warp_top5);
  if (thread > 0) return;
  *a.result = {loss, static_cast<int64_t>(top1), static_cast<int64_t>(top5)};
}

template <int version>
dim3 block() {
  return {Row<version>::kLanes, Row<version>::kRows};
}
template <int version>
unsigned blocks(int64_t n) {
  return static_cast<unsigned>(ceil_div(n, Row<version>::kRows));
}

}  // namespace

template <int version>
void launch(const LossAndGradient& a, void*, device::Stream stream) {
  loss_and_gradient_kernel<version><<<blocks<version>(a.n), block<version>(), 0, stream>>>(a, device::counters(stream));
  CUDA_LAUNCHED(loss_and_gradient_kernel);
}

template <int version>
void launch(const Evaluate& a, void* workspace, device::Stream stream) {
  auto* const losses = static_cast<float*>(workspace);
  evaluate_kernel<version>
      <<<blocks<version>(a.n), block<version>(), 0, stream>>>(a, losses, losses + a.n, device::counters(stream));
  CUDA_LAUNCHED(evaluate_kernel);
}

template void launch<1>(const LossAndGradient&, void*, device::Stream);
template void launch<2>(const LossAndGradient&, void*, device::Stream);
template void launch<3>(const LossAndGradient&, void*, device::Stream);
template void launch<1>(const Evaluate&, void*, device::Stream);
template void launch<2>(const Evaluate&, void*, device::Stream);
template void launch<3>(const Evaluate&, void*, device::Stream);

}  // namespace skewbench::softmax_cross_entropy
