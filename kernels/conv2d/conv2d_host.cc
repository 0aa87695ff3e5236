// Convolution on the CPU through oneDNN: plain NHWC tensors, the filter in the layout that oneDNN prefers. Forward and filter
// gradient take a version of our own where one has won (own_version()).
#include "kernels/base/aligned.h"
#include "kernels/conv2d/conv2d.h"
#include "kernels/products/dnnl_support.h"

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

/// Copies a filter between KRSC and another layout of oneDNN's; nothing to do where the two are the same.
class Relayout {
 public:
  Relayout() = default;
  Relayout(const desc& from, const desc& to) : bytes_(to.get_size()) {
    dnnl_support::checked("planning a filter re-layout", [&] {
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
    plan_.execute("a filter re-layout");
  }
  std::size_t bytes() const { return bytes_; }

 private:
  Plan plan_;
  std::size_t bytes_ = 0;
};

/// The filter as one direction wants it. Fixed by the first plan of that direction.
struct LaidOutFilter {
  desc layout;         // empty until the first plan
  bool plain = false;  // layout is KRSC: the caller's array is used in place
  Relayout relayout;
  AlignedVector<float> copy;
  bool current = false;  // copy holds the filter of the last set_filter()

  void fix(const desc& chosen, const desc& krsc) {
    layout = chosen;
    plain = chosen == krsc;
    if (plain) return;
    relayout = Relayout(krsc, chosen);
    copy.resize(relayout.bytes() / sizeof(float));
  }
  const float* get(const float* filter) {
    if (plain) return filter;
    if (!current) relayout(filter, copy.data());
    current = true;
    return copy.data();
  }
};

struct FilterGradient {
  Plan plan;
  bool plain = false;      // the gradient comes out as KRSC
  std::size_t floats = 0;  // of the gradient in oneDNN's layout
  Relayout relayout;       // else from there to KRSC
};

/// The convolution of dy that gives dx, at stride 1: with the filter turned by 180 degrees.
Problem turned_problem(const Problem& problem) {
  return {problem.p(), problem.q(), problem.k, problem.c, problem.r, problem.s, 1, problem.r - 1 - problem.pad};
}

/// KRSC -> CRSK, turned.
AlignedVector<float> turn_filter(const Problem& problem, const float* filter) {
  const int64_t taps = problem.r * problem.s, c = problem.c, k = problem.k;
  AlignedVector<float> turned(static_cast<std::size_t>(problem.filter_size()));
  for (int64_t out = 0; out < c; ++out)
    for (int64_t tap = 0; tap < taps; ++tap)
      for (int64_t in = 0; in < k; ++in)
        turned[static_cast<std::size_t>((out * taps + taps - 1 - tap) * k + in)] = filter[(in * taps + tap) * c + out];
  return turned;
}

}  // namespace

const OwnVersion* own_version(const Problem& problem) {
  for (const OwnVersion* version : {&few_channels, &winograd_4x4, &winograd_2x2, &register_blocks, &sample_lanes})
    if (version->takes(problem)) return version;
  return nullptr;
}

struct Host::State {
  Problem problem;
  bool has_bias, relu, needs_input_gradient;
  const float* filter = nullptr;
  const float* bias = nullptr;
  const OwnVersion* own = nullptr;              // forward and gradients without oneDNN; then
  AlignedVector<float> own_filter, own_turned;  // take the places of forward_filter and backward_filter,
  bool own_filter_current = false, own_turned_current = false;
  LaidOutFilter forward_filter, backward_filter;
  std::map<int64_t, Plan> forward_plans, backward_input_plans;
  std::map<int64_t, FilterGradient> backward_filter_plans;
  AlignedVector<float> filter_gradient;  // before its re-layout

  desc krsc() const { return desc({problem.k, problem.c, problem.r, problem.s}, kFloat, tag::ohwi); }
  desc any_filter() const { return desc({problem.k, problem.c, problem.r, problem.s}, kFloat, tag::any); }
  desc x(int64_t n) const { return desc({n, problem.c, problem.h, problem.w}, kFloat, tag::nhwc); }
  desc y(int64_t n) const { return desc({n, problem.k, problem.p(), problem.q()}, kFloat, tag::nhwc); }
  desc bias_vector() const { return has_bias ? desc({problem.k}, kFloat, tag::a) : desc(); }  // empty: without one
  dnnl::memory::dims strides() const { return {problem.stride, problem.stride}; }
  dnnl::memory::dims pads() const { return {problem.pad, problem.pad}; }

  dnnl::convolution_forward::primitive_desc forward_desc(int64_t n, const desc& filter_desc) const {
    return describe<dnnl::convolution_forward>(attributes(relu), dnnl::prop_kind::forward_training, kAlgorithm, x(n), filter_desc,
                                               bias_vector(), y(n), strides(), pads(), pads());
  }

  Plan& forward_plan(int64_t n);
  Plan& backward_input_plan(int64_t n);
  FilterGradient& backward_filter_plan(int64_t n);
};

Plan& Host::State::forward_plan(int64_t n) {
  if (const auto known = forward_plans.find(n); known != forward_plans.end()) return known->second;
  return dnnl_support::checked("planning a convolution", [&]() -> Plan& {
    const auto plan = forward_desc(n, forward_filter.layout.is_zero() ? any_filter() : forward_filter.layout);
    if (forward_filter.layout.is_zero()) forward_filter.fix(plan.weights_desc(), krsc());
    Plan result = Plan(dnnl::convolution_forward(plan), plan.scratchpad_desc());
    result.bind(DNNL_ARG_SRC, x(n));
    result.bind(DNNL_ARG_WEIGHTS, forward_filter.layout);
    result.bind(DNNL_ARG_DST, y(n));
    if (has_bias) result.bind(DNNL_ARG_BIAS, bias_vector());
    return forward_plans[n] = std::move(result);
  });
}

Plan& Host::State::backward_input_plan(int64_t n) {
  using dnnl::convolution_backward_data;
  if (const auto known = backward_input_plans.find(n); known != backward_input_plans.end()) return known->second;
  return dnnl_support::checked("planning a convolution's input gradient", [&]() -> Plan& {
    const desc filter_desc = backward_filter.layout.is_zero() ? any_filter() : backward_filter.layout;
    const auto plan = describe_gradient<convolution_backward_data>(attributes(), forward_desc(n, any_filter()), kAlgorithm, x(n),
                                                                   filter_desc, y(n), strides(), pads(), pads());
    if (backward_filter.layout.is_zero()) backward_filter.fix(plan.weights_desc(), krsc());
    Plan result = Plan(convolution_backward_data(plan), plan.scratchpad_desc());
    result.bind(DNNL_ARG_DIFF_DST, y(n));
    result.bind(DNNL_ARG_WEIGHTS, backward_filter.layout);
    result.bind(DNNL_ARG_DIFF_SRC, x(n));
    return backward_input_plans[n] = std::move(result);
  });
}

FilterGradient& Host::State::backward_filter_plan(int64_t n) {
  using dnnl::convolution_backward_weights;
  if (const auto known = backward_filter_plans.find(n); known != backward_filter_plans.end()) return known->second;
  return dnnl_support::checked("planning a convolution's filter gradient", [&]() -> FilterGradient& {
    const auto plan = describe_gradient<convolution_backward_weights>(attributes(), forward_desc(n, any_filter()), kAlgorithm, x(n),
                                                                      any_filter(), bias_vector(), y(n), strides(), pads(), pads());
    FilterGradient result;
    const desc layout = plan.diff_weights_desc();
    result.plan = Plan(convolution_backward_weights(plan), plan.scratchpad_desc());
    result.plain = layout == krsc();
    result.floats = layout.get_size() / sizeof(float);
    result.plan.bind(DNNL_ARG_SRC, x(n));
    result.plan.bind(DNNL_ARG_DIFF_DST, y(n));
    result.plan.bind(DNNL_ARG_DIFF_WEIGHTS, layout);
    if (has_bias) result.plan.bind(DNNL_ARG_DIFF_BIAS, bias_vector());
    if (!result.plain) result.relayout = Relayout(layout, krsc());
    return backward_filter_plans[n] = std::move(result);
  });
}

Host::Host(const Problem& problem, bool has_bias, bool relu, bool needs_input_gradient) {
  problem.validate();
  state_ = std::make_unique<State>();
  state_->problem = problem;
  state_->has_bias = has_bias;
  state_->relu = relu;
  state_->needs_input_gradient = needs_input_gradient;
  state_->own = own_version(problem);
}
Host::~Host() = default;
Host::Host(Host&&) noexcept = default;
Host& Host::operator=(Host&&) noexcept = default;

const Problem& Host::problem() const { return state_->problem; }

void Host::set_filter(const float* filter, const float* bias) {
  REQUIRE(filter && (bias || !state_->has_bias), "convolution: set_filter() was given a null {}", filter ? "bias" : "filter");
  state_->filter = filter;
  state_->bias = bias;
  state_->forward_filter.current = state_->backward_filter.current = state_->own_filter_current = state_->own_turned_current = false;
}

void Host::forward(int64_t n, const float* x, float* y) {
  State& state = *state_;
  REQUIRE(n > 0, "convolution: batch size {} must be positive", n);
  REQUIRE(state.filter, "convolution: forward() before set_filter()");
  if (state.own) {
    if (!state.own_filter_current) {
      state.own->lay_out_filter(state.problem, state.filter, state.own_filter);
      state.own_filter_current = true;
    }
    return state.own->forward(state.problem, n, x, state.own_filter.data(), state.has_bias ? state.bias : nullptr, state.relu, y);
  }
  Plan& plan = state.forward_plan(n);
  plan.set(0, x);
  plan.set(1, state.forward_filter.get(state.filter));
  plan.set(2, y);
  if (state.has_bias) plan.set(3, state.bias);
  plan.execute("a convolution");
}

void Host::backward_input(int64_t n, const float* dy, float* dx) {
  State& state = *state_;
  REQUIRE(n > 0, "convolution: batch size {} must be positive", n);
  REQUIRE(state.needs_input_gradient, "convolution: backward_input() of a layer that was made without an input gradient");
  REQUIRE(state.filter, "convolution: backward_input() before set_filter()");
  if (state.own && state.own->backward_input) return state.own->backward_input(state.problem, n, dy, state.filter, dx);
  if (state.own && state.own->turns_filter) {
    const Problem turned = turned_problem(state.problem);
    if (!state.own_turned_current) state.own->lay_out_filter(turned, turn_filter(state.problem, state.filter).data(), state.own_turned);
    state.own_turned_current = true;
    return state.own->forward(turned, n, dy, state.own_turned.data(), nullptr, false, dx);
  }
  Plan& plan = state.backward_input_plan(n);
  plan.set(0, dy);
  plan.set(1, state.backward_filter.get(state.filter));
  plan.set(2, dx);
  plan.execute("a convolution's input gradient");
}

void Host::backward_filter(int64_t n, const float* x, const float* dy, float* dfilter, float* dbias) {
  State& state = *state_;
  REQUIRE(n > 0, "convolution: batch size {} must be positive", n);
  REQUIRE(dfilter && (dbias || !state.has_bias), "convolution: backward_filter() was given a null {}", dfilter ? "dbias" : "dfilter");
  if (state.own) return state.own->backward_filter(state.problem, n, x, dy, dfilter, state.has_bias ? dbias : nullptr);
  FilterGradient& gradient = state.backward_filter_plan(n);
  if (!gradient.plain) state.filter_gradient.resize(gradient.floats);
  gradient.plan.set(0, x);
  gradient.plan.set(1, dy);
  gradient.plan.set(2, gradient.plain ? dfilter : state.filter_gradient.data());
  if (state.has_bias) gradient.plan.set(3, dbias);
  gradient.plan.execute("a convolution's filter gradient");
  if (!gradient.plain) gradient.relayout(state.filter_gradient.data(), dfilter);
}

}  // namespace skewbench::conv2d
