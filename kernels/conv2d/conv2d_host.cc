// Convolution on the CPU with oneDNN, using NHWC tensors and oneDNN's preferred filter layout.
// Hand-written versions replace oneDNN where they were measured to be faster (host_kernel_for()).
#include "kernels/base/aligned.h"
#include "kernels/conv2d/conv2d.h"
#include "kernels/conv2d/conv2d_blocks.h"
#include "kernels/products/dnnl_support.h"

#include <list>
#include <map>

namespace skewbench::conv2d {
namespace {

using dnnl_support::attributes;
using dnnl_support::describe;
using dnnl_support::describe_gradient;
using dnnl_support::Plan;
using desc = dnnl::memory::desc;
using tag = dnnl::memory::format_tag;

constexpr auto kFloat = dnnl::memory::data_type::f32;
constexpr auto kAlgorithm = dnnl::algorithm::convolution_direct;

/// Reorders a filter between KRSC and a oneDNN layout. Does nothing if the layouts are equal.
class FilterReorder {
 public:
  FilterReorder() = default;
  FilterReorder(const desc& from, const desc& to) : bytes_(to.get_size()) {
    dnnl_support::checked("planning a filter reorder", [&] {
      const auto& engine = dnnl_support::engine();
      const dnnl::reorder::primitive_desc plan(engine, from, engine, to, attributes());
      plan_ = Plan(dnnl::reorder(plan), plan.scratchpad_desc());
    });
    plan_.bind(DNNL_ARG_FROM, from);
    plan_.bind(DNNL_ARG_TO, to);
  }
  void operator()(const float* from, float* to) {
    plan_.set(0, from);
    plan_.set(1, to);
    plan_.execute("a filter reorder");
  }
  std::size_t bytes() const { return bytes_; }

 private:
  Plan plan_;
  std::size_t bytes_ = 0;
};

/// The filter in one of oneDNN's layouts. It is reordered on first use after the parameters have changed.
struct PackedFilter {
  desc layout;
  bool plain;  // layout is KRSC: the caller's array is used in place
  FilterReorder filter_reorder;
  AlignedVector<float> copy;
  bool current = false;  // false after parameters_changed()

  PackedFilter(const desc& chosen, const desc& krsc) : layout(chosen), plain(chosen == krsc) {
    if (plain) return;
    filter_reorder = FilterReorder(krsc, chosen);
    copy.resize(filter_reorder.bytes() / sizeof(float));
  }
  const float* get(const float* filter) {
    if (plain) return filter;
    if (!current) filter_reorder(filter, copy.data());
    current = true;
    return copy.data();
  }
};

/// The forward pass or the input gradient of one batch size.
struct FilterReader {
  Plan plan;
  PackedFilter* filter = nullptr;
};

struct FilterGradient {
  Plan plan;
  bool plain = false;            // oneDNN writes the gradient as KRSC
  std::size_t floats = 0;        // size of the gradient in oneDNN's layout
  FilterReorder filter_reorder;  // reorders it to KRSC unless `plain`
};

/// KRSC -> CRSK, rotated by 180 degrees. The result lasts until this thread's next call.
const float* rotate_filter(const Problem& problem, const float* filter) {
  constexpr int64_t kRows = 16;               // filter rows per transpose; fills whole cache lines of the result
  thread_local AlignedVector<float> rotated;  // page faults on a fresh array would cost more than the rotation
  if (std::ssize(rotated) < problem.filter_size()) rotated.resize(static_cast<std::size_t>(problem.filter_size()));
  const int64_t taps = problem.r * problem.s, c = problem.c, k = problem.k;
  for (int64_t tap = 0; tap < taps; ++tap)
    for (int64_t first = 0; first < k; first += kRows)
      transpose(std::min(kRows, k - first), c, filter + (first * taps + tap) * c, taps * c,
                rotated.data() + (taps - 1 - tap) * k + first, taps * k);
  return rotated.data();
}

}  // namespace

const HostKernel* host_kernel_for(const Problem& problem) {
  for (const HostKernel* version : {&few_channels, &winograd_wide_4x4, &winograd_wide_2x2, &winograd_4x4, &winograd_2x2,
                                    &winograd_4x4_5x5, &register_blocks, &sample_lanes})
    if (version->supports(problem)) return version;
  return nullptr;
}

double Problem::min_host_flops_forward(int64_t n) const {
  const HostKernel* const custom = host_kernel_for(*this);
  return std::min(min_flops_forward(n), flops_forward(n) / (custom ? custom->flop_reduction : 1));
}

struct HostPlan::State {
  Problem problem;
  bool has_bias, relu;
  const HostKernel* custom = nullptr;                  // hand-written version, or null for oneDNN
  AlignedVector<float> custom_filter, custom_rotated;  // its filter for the forward pass and for the input gradient
  bool custom_filter_current = false, custom_rotated_current = false;
  std::list<PackedFilter> filters;  // one for each layout that a plan has chosen
  std::map<int64_t, FilterReader> forward_plans, backward_input_plans;
  std::map<int64_t, FilterGradient> backward_filter_plans;
  AlignedVector<float> filter_gradient;  // in oneDNN's layout

  desc krsc() const { return desc({problem.k, problem.c, problem.r, problem.s}, kFloat, tag::ohwi); }
  desc any_filter() const { return desc({problem.k, problem.c, problem.r, problem.s}, kFloat, tag::any); }
  desc x(int64_t n) const { return desc({n, problem.c, problem.h, problem.w}, kFloat, tag::nhwc); }
  desc y(int64_t n) const { return desc({n, problem.k, problem.p(), problem.q()}, kFloat, tag::nhwc); }
  desc bias_vector() const { return has_bias ? desc({problem.k}, kFloat, tag::a) : desc(); }  // empty without a bias
  dnnl::memory::dims strides() const { return {problem.stride, problem.stride}; }
  dnnl::memory::dims pads() const { return {problem.pad, problem.pad}; }

  // Every plan chooses its own filter layout. With AVX-512 the choice depends on the batch size, and a layout that was
  // chosen for another size can leave oneDNN only its reference kernel, which is slow and rounds differently.
  dnnl::convolution_forward::primitive_desc forward_desc(int64_t n) const {
    return describe<dnnl::convolution_forward>(attributes(relu), dnnl::prop_kind::forward_training, kAlgorithm, x(n),
                                               any_filter(), bias_vector(), y(n), strides(), pads(), pads());
  }

  PackedFilter& filter_in(const desc& layout);
  FilterReader& forward_plan(int64_t n);
  FilterReader& backward_input_plan(int64_t n);
  FilterGradient& backward_filter_plan(int64_t n);
};

PackedFilter& HostPlan::State::filter_in(const desc& layout) {
  for (PackedFilter& filter : filters)
    if (filter.layout == layout) return filter;
  return filters.emplace_back(layout, krsc());
}

FilterReader& HostPlan::State::forward_plan(int64_t n) {
  if (const auto known = forward_plans.find(n); known != forward_plans.end()) return known->second;
  return dnnl_support::checked("planning a convolution", [&]() -> FilterReader& {
    const auto plan = forward_desc(n);
    FilterReader result{Plan(dnnl::convolution_forward(plan), plan.scratchpad_desc()), &filter_in(plan.weights_desc())};
    result.plan.bind(DNNL_ARG_SRC, x(n));
    result.plan.bind(DNNL_ARG_WEIGHTS, result.filter->layout);
    result.plan.bind(DNNL_ARG_DST, y(n));
    if (has_bias) result.plan.bind(DNNL_ARG_BIAS, bias_vector());
    forward_plans[n] = std::move(result);
    return forward_plans[n];
  });
}

FilterReader& HostPlan::State::backward_input_plan(int64_t n) {
  using dnnl::convolution_backward_data;
  if (const auto known = backward_input_plans.find(n); known != backward_input_plans.end()) return known->second;
  return dnnl_support::checked("planning a convolution's input gradient", [&]() -> FilterReader& {
    const auto plan = describe_gradient<convolution_backward_data>(attributes(), forward_desc(n), kAlgorithm, x(n),
                                                                   any_filter(), y(n), strides(), pads(), pads());
    FilterReader result{Plan(convolution_backward_data(plan), plan.scratchpad_desc()), &filter_in(plan.weights_desc())};
    result.plan.bind(DNNL_ARG_DIFF_DST, y(n));
    result.plan.bind(DNNL_ARG_WEIGHTS, result.filter->layout);
    result.plan.bind(DNNL_ARG_DIFF_SRC, x(n));
    backward_input_plans[n] = std::move(result);
    return backward_input_plans[n];
  });
}

FilterGradient& HostPlan::State::backward_filter_plan(int64_t n) {
  using dnnl::convolution_backward_weights;
  if (const auto known = backward_filter_plans.find(n); known != backward_filter_plans.end()) return known->second;
  return dnnl_support::checked("planning a convolution's filter gradient", [&]() -> FilterGradient& {
    const auto plan = describe_gradient<convolution_backward_weights>(
        attributes(), forward_desc(n), kAlgorithm, x(n), any_filter(), bias_vector(), y(n), strides(), pads(), pads());
    FilterGradient result;
    const desc layout = plan.diff_weights_desc();
    result.plan = Plan(convolution_backward_weights(plan), plan.scratchpad_desc());
    result.plain = layout == krsc();
    result.floats = layout.get_size() / sizeof(float);
    result.plan.bind(DNNL_ARG_SRC, x(n));
    result.plan.bind(DNNL_ARG_DIFF_DST, y(n));
    result.plan.bind(DNNL_ARG_DIFF_WEIGHTS, layout);
    if (has_bias) result.plan.bind(DNNL_ARG_DIFF_BIAS, bias_vector());
    if (!result.plain) result.filter_reorder = FilterReorder(layout, krsc());
    backward_filter_plans[n] = std::move(result);
    return backward_filter_plans[n];
  });
}

HostPlan::HostPlan(const Problem& problem, bool has_bias, bool relu) : state(std::make_unique<State>()) {
  problem.validate();
  state->problem = problem;
  state->has_bias = has_bias;
  state->relu = relu;
  state->custom = host_kernel_for(problem);
}
HostPlan::~HostPlan() = default;

void HostPlan::parameters_changed() {
  for (PackedFilter& filter : state->filters) filter.current = false;
  state->custom_filter_current = false;
  state->custom_rotated_current = false;
}

HostPlan::KernelNames HostPlan::kernel_names(int64_t n) {
  const HostKernel* const custom = state->custom;
  if (!custom)
    return {state->forward_plan(n).plan.kernel_name(), state->backward_input_plan(n).plan.kernel_name(),
            state->backward_filter_plan(n).plan.kernel_name()};
  if (custom->backward_input || custom->rotates_filter) return {custom->name, custom->name, custom->name};
  return {custom->name, state->backward_input_plan(n).plan.kernel_name(), custom->name};
}

template <class Arguments>
static void run_with_temporary_plan(Arguments a, bool has_bias, bool relu) {
  HostPlan plan(a.problem, has_bias, relu);
  a.plan = &plan;
  run_host(a);
}

static void check_call(int64_t n, bool matches_plan) {
  REQUIRE(n > 0, "convolution: batch size {} must be positive", n);
  REQUIRE(matches_plan, "convolution: the plan belongs to a different layer");
}

void run_host(const Forward& a) {
  if (!a.plan) return run_with_temporary_plan(a, a.bias, a.relu);
  HostPlan::State& state = *a.plan->state;
  check_call(a.n, state.problem == a.problem && state.has_bias == bool(a.bias) && state.relu == a.relu);
  if (state.custom) {
    if (!state.custom->pack_filter)
      return state.custom->forward(state.problem, a.n, a.x, a.filter, a.bias, state.relu, a.y);
    if (!state.custom_filter_current) {
      state.custom->pack_filter(state.problem, a.filter, state.custom_filter);
      state.custom_filter_current = true;
    }
    return state.custom->forward(state.problem, a.n, a.x, state.custom_filter.data(), a.bias, state.relu, a.y);
  }
  auto& [plan, filter] = state.forward_plan(a.n);
  plan.set(0, a.x);
  plan.set(1, filter->get(a.filter));
  plan.set(2, a.y);
  if (state.has_bias) plan.set(3, a.bias);
  plan.execute("a convolution");
}

void run_host(const BackwardInput& a) {
  REQUIRE(!a.accumulate, "convolution: the host kernels cannot add an input gradient to dx");
  if (!a.plan) return run_with_temporary_plan(a, false, false);
  HostPlan::State& state = *a.plan->state;
  check_call(a.n, state.problem == a.problem);
  if (state.custom && state.custom->backward_input)
    return state.custom->backward_input(state.problem, a.n, a.dy, a.filter, a.dx);
  if (state.custom && state.custom->rotates_filter) {
    const Problem rotated = rotated_problem(state.problem);
    if (!state.custom_rotated_current)
      state.custom->pack_filter(rotated, rotate_filter(state.problem, a.filter), state.custom_rotated);
    state.custom_rotated_current = true;
    return state.custom->forward(rotated, a.n, a.dy, state.custom_rotated.data(), nullptr, false, a.dx);
  }
  auto& [plan, filter] = state.backward_input_plan(a.n);
  plan.set(0, a.dy);
  plan.set(1, filter->get(a.filter));
  plan.set(2, a.dx);
  plan.execute("a convolution's input gradient");
}

void run_host(const BackwardFilter& a) {
  if (!a.plan) return run_with_temporary_plan(a, a.dbias, false);
  HostPlan::State& state = *a.plan->state;
  check_call(a.n, state.problem == a.problem && state.has_bias == bool(a.dbias));
  if (state.custom) return state.custom->backward_filter(state.problem, a.n, a.x, a.dy, a.dfilter, a.dbias);
  FilterGradient& gradient = state.backward_filter_plan(a.n);
  if (!gradient.plain) state.filter_gradient.resize(gradient.floats);
  gradient.plan.set(0, a.x);
  gradient.plan.set(1, a.dy);
  gradient.plan.set(2, gradient.plain ? a.dfilter : state.filter_gradient.data());
  if (state.has_bias) gradient.plan.set(3, a.dbias);
  gradient.plan.execute("a convolution's filter gradient");
  if (!gradient.plain) gradient.filter_reorder(state.filter_gradient.data(), a.dfilter);
}

}  // namespace skewbench::conv2d
