#include "bench/kernels/onednn.h"

#include <cmath>
#include <map>

#include "bench/kernels/onednn_call.h"

namespace skewbench::bench_kernels::onednn {
namespace {

using dnnl::algorithm;
using dnnl::memory;
using dnnl::prop_kind;
using dnnl_support::attributes;
using dnnl_support::describe;
using dnnl_support::describe_gradient;
using dnnl_support::since_3;
using Flags = dnnl::normalization_flags;
using Tag = memory::format_tag;

memory::desc in_layout(const memory::dims& extents, Tag layout) { return {extents, memory::data_type::f32, layout}; }

/// Returns the layout whose blocks of channels fill a register.
Tag blocked_layout() {
  constexpr auto kAvx512 = dnnl_cpu_isa_avx512_core;
  return (dnnl_get_effective_cpu_isa() & kAvx512) == kAvx512 ? Tag::nChw16c : Tag::nChw8c;
}

enum class ConvolutionForm { nhwc, blocked, winograd };

/// `operands` are the benchmark's two inputs and its output.
Call convolution(const conv2d::Problem& p, int64_t n, const std::string& direction, ConvolutionForm form,
                 const std::vector<Operand>& operands) {
  const bool is_nhwc = form == ConvolutionForm::nhwc;
  // A blocked result selects the blocked kernels. These choose the input's layout, which is NCHW for a few channels.
  const auto x = in_layout({n, p.c, p.h, p.w}, is_nhwc ? Tag::nhwc : Tag::any),
             y = in_layout({n, p.k, p.p(), p.q()}, is_nhwc ? Tag::nhwc : blocked_layout()),
             filter = in_layout({p.k, p.c, p.r, p.s}, Tag::any);
  const memory::dims stride{p.stride, p.stride}, pad{p.pad, p.pad};
  const auto method =
      form == ConvolutionForm::winograd ? algorithm::convolution_winograd : algorithm::convolution_direct;
  const auto forward = describe<dnnl::convolution_forward>(attributes(), prop_kind::forward_training, method, x, filter,
                                                           y, stride, pad, pad);
  const auto bound = [&](const dnnl::primitive_desc& description, const std::vector<int>& arguments) {
    Call call(description);
    for (std::size_t i = 0; i < arguments.size(); ++i) {
      const memory::desc layout = description.query_md(dnnl::query::exec_arg_md, arguments[i]);
      if (is_nhwc)
        call.bind_with_reorder(arguments[i], operands[i], layout);
      else
        call.bind(arguments[i], operands[i], layout);
    }
    return call;
  };
  if (direction == "forward") return bound(forward, {DNNL_ARG_SRC, DNNL_ARG_WEIGHTS, DNNL_ARG_DST});
  if (direction == "backward_input")
    return bound(describe_gradient<dnnl::convolution_backward_data>(attributes(), forward, method, x, filter, y, stride,
                                                                    pad, pad),
                 {DNNL_ARG_DIFF_DST, DNNL_ARG_WEIGHTS, DNNL_ARG_DIFF_SRC});
  return bound(describe_gradient<dnnl::convolution_backward_weights>(attributes(), forward, method, x, filter, y,
                                                                     stride, pad, pad),
               {DNNL_ARG_SRC, DNNL_ARG_DIFF_DST, DNNL_ARG_DIFF_WEIGHTS});
}

/// Batch norm with scale, shift and a fused ReLU, whose sign bits the forward pass saves for the backward pass.
struct BatchNorm {
  std::map<std::string, Operand> arrays;
  memory::desc data;
  batch_norm::Problem problem;
  bool has_given_statistics;

  Flags flags() const {
    return Flags::use_scale | Flags::use_shift | (problem.relu ? Flags::fuse_norm_relu : Flags::none) |
           (has_given_statistics ? Flags::use_global_stats : Flags::none);
  }

  auto describe_forward(prop_kind kind, Flags chosen) const {
    return describe<dnnl::batch_normalization_forward>(attributes(), kind, data, since_3(data),
                                                       static_cast<float>(problem.eps), chosen);
  }

  Call with_inputs(const dnnl::primitive_desc& description) const {
    Call call(description);
    call.bind(DNNL_ARG_SRC, arrays.at("x"), data);
    call.bind(DNNL_ARG_SCALE, arrays.at("gamma"));
    call.bind(DNNL_ARG_MEAN, arrays.at("mean"));
    call.bind(DNNL_ARG_VARIANCE, arrays.at("variance"));
    return call;
  }

  Call forward() const {
    const auto description =
        describe_forward(has_given_statistics ? prop_kind::forward_inference : prop_kind::forward_training, flags());
    Call call = with_inputs(description);
    call.bind(DNNL_ARG_SHIFT, arrays.at("beta"));
    call.bind(DNNL_ARG_DST, arrays.at("y"), data);
    if (problem.relu && !has_given_statistics) call.bind_workspace(DNNL_ARG_WORKSPACE, description.workspace_desc());
    return call;
  }

  /// Has oneDNN write the sign bits of y, by normalising y with a mean of 0 and a variance of 1.
  /// Its own forward pass could round an element of x to the other side of 0 than the reference.
  void save_signs(const Addresses& at, void* signs) const {
    const auto description =
        describe_forward(prop_kind::forward_training, Flags::use_global_stats | Flags::fuse_norm_relu);
    const memory y(data, dnnl_support::engine()), unused(data, dnnl_support::engine());
    reorder(arrays.at("y").desc, at.at(arrays.at("y").index), data, y.get_data_handle());
    const std::vector<float> mean(static_cast<std::size_t>(problem.c), 0), variance(mean.size(), 1);
    dnnl_support::Plan plan(dnnl::primitive(description.get()), description.scratchpad_desc());
    plan.set(plan.bind(DNNL_ARG_SRC, data), y.get_data_handle());
    plan.set(plan.bind(DNNL_ARG_MEAN, description.mean_desc()), mean.data());
    plan.set(plan.bind(DNNL_ARG_VARIANCE, description.variance_desc()), variance.data());
    plan.set(plan.bind(DNNL_ARG_DST, data), unused.get_data_handle());
    plan.set(plan.bind(DNNL_ARG_WORKSPACE, description.workspace_desc()), signs);
    plan.execute("saving the signs of a batch norm");
  }

  Call backward() const {
    const auto with_descriptors = [&](const auto&... descriptors) {
      return describe_gradient<dnnl::batch_normalization_backward>(
          attributes(), describe_forward(prop_kind::forward_training, flags()), prop_kind::backward, descriptors...,
          static_cast<float>(problem.eps), flags());
    };
    const auto description = std::apply(with_descriptors, std::tuple_cat(std::tuple(data, data), since_3(data)));
    Call call = with_inputs(description);
    // oneDNN 2 requires a shift, which it does not read, and 3.7 refuses one.
    if constexpr (!dnnl_support::kVersion3) call.bind(DNNL_ARG_SHIFT, arrays.at("gamma"));
    call.bind(DNNL_ARG_DIFF_DST, arrays.at("dy"), data);
    call.bind(DNNL_ARG_DIFF_SRC, arrays.at("dx"), data);
    call.bind(DNNL_ARG_DIFF_SCALE, arrays.at("dgamma"));
    call.bind(DNNL_ARG_DIFF_SHIFT, arrays.at("dbeta"));
    if (!problem.relu) return call;
    const int64_t offset = call.bind_workspace(DNNL_ARG_WORKSPACE, description.workspace_desc());
    call.after_stage = [*this, offset](const Addresses& at) {
      save_signs(at, static_cast<std::byte*>(at.workspace()) + offset);
    };
    return call;
  }
};

std::map<std::string, Operand> operands_of(const Benchmark& bench) {
  std::map<std::string, Operand> operands;
  for (const Array& array : bench.arrays)
    if (array.bytes > 0) operands.try_emplace(array.name, bench, array.name);
  return operands;
}

}  // namespace

void add_relu(Benchmark& bench) {
  add_call(bench, "", "eltwise", [x = Operand(bench, 0), y = Operand(bench, 1)] {
    Call call(describe<dnnl::eltwise_forward>(attributes(), prop_kind::forward_training, algorithm::eltwise_relu,
                                              x.desc, since_3(y.desc), 0.0f));
    call.bind(DNNL_ARG_SRC, x);
    call.bind(DNNL_ARG_DST, y);
    return call;
  });
}

void add_addition(Benchmark& bench) {
  add_call(bench, "", "binary", [a = Operand(bench, 0), b = Operand(bench, 1), sum = Operand(bench, 2)] {
    Call call(describe<dnnl::binary>(attributes(), algorithm::binary_add, a.desc, b.desc, sum.desc));
    call.bind(DNNL_ARG_SRC_0, a);
    call.bind(DNNL_ARG_SRC_1, b);
    call.bind(DNNL_ARG_DST, sum);
    return call;
  });
}

void add_weighted_sum(Benchmark& bench, const std::vector<float>& weights) {
  std::vector<Operand> vectors;
  for (int i = 0; i < std::ssize(weights); ++i) vectors.emplace_back(bench, i);
  add_call(bench, "", "sum", [=, sum = Operand(bench, "out")] {
    Call call(describe<dnnl::sum>(attributes(), sum.desc, weights, std::vector(weights.size(), sum.desc)));
    for (const Operand& vector : vectors) call.bind(DNNL_ARG_MULTIPLE_SRC + vector.index, vector);
    call.bind(DNNL_ARG_DST, sum);
    return call;
  });
}

void add_local_response_norm(Benchmark& bench, int64_t size, float alpha, float beta) {
  add_call(bench, "", "lrn", [=, x = Operand(bench, "x"), y = Operand(bench, "y")] {
    Call call(describe<dnnl::lrn_forward>(attributes(), prop_kind::forward_inference, algorithm::lrn_across_channels,
                                          x.desc, since_3(y.desc), size, alpha, beta, 1.0f));
    call.bind(DNNL_ARG_SRC, x);
    call.bind(DNNL_ARG_DST, y);
    return call;
  });
}

void add_convolution(Benchmark& bench, const conv2d::Problem& p, int64_t n) {
  const std::vector<Operand> operands = {{bench, 0}, {bench, 1}, {bench, 2}};
  const auto add = [&](const char* version, ConvolutionForm form) -> Variant& {
    return add_call(bench, version, "convolution",
                    [=, direction = bench.direction()] { return convolution(p, n, direction, form, operands); });
  };
  add("", ConvolutionForm::nhwc);
  add("blocked", ConvolutionForm::blocked);
  if (p.r != 3 || p.s != 3 || p.stride != 1 || dnnl_support::kVersion3) return;  // version 3 has none for x86
  Variant& winograd = add("winograd", ConvolutionForm::winograd);
  winograd.may_transform = true;
  winograd.tolerance_factor = kTransformed;
}

void add_batch_norm(Benchmark& bench, const batch_norm::Problem& problem) {
  const std::string direction = bench.direction();
  const auto& extents = bench.arrays[static_cast<std::size_t>(bench.index_of("x"))].image_extents;
  for (const bool is_blocked : {false, true}) {
    const BatchNorm norm{operands_of(bench), in_layout(extents, is_blocked ? blocked_layout() : Tag::nhwc), problem,
                         direction == "inference" || direction == "backward_frozen"};
    add_call(bench, is_blocked ? "blocked" : "", "batch_normalization",
             [=] { return direction.starts_with("backward") ? norm.backward() : norm.forward(); });
  }
}

#if DNNL_VERSION_MAJOR * 100 + DNNL_VERSION_MINOR >= 303
void add_group_norm_forward(Benchmark& bench, const group_norm::Problem& p) {
  const int64_t n = bench.n;
  add_call(bench, "", "group_normalization", [=, arrays = operands_of(bench)] {
    const Operand& x = arrays.at("x");
    dnnl::post_ops then;
    if (p.add) then.append_binary(algorithm::binary_add, x.desc);
    if (p.relu) then.append_eltwise(algorithm::eltwise_relu, 0.0f, 0.0f);
    dnnl::primitive_attr fused = attributes();
    fused.set_post_ops(then);
    Call call(
        describe<dnnl::group_normalization_forward>(fused, prop_kind::forward_training, x.desc, x.desc, p.groups, p.eps,
                                                    p.affine ? Flags::use_scale | Flags::use_shift : Flags::none));
    call.bind(DNNL_ARG_SRC, x);
    call.bind(DNNL_ARG_DST, arrays.at("y"));
    call.bind(DNNL_ARG_MEAN, arrays.at("mean"));
    call.bind(DNNL_ARG_VARIANCE, arrays.at("rstd"));
    if (p.affine) call.bind(DNNL_ARG_SCALE, arrays.at("gamma"));
    if (p.affine) call.bind(DNNL_ARG_SHIFT, arrays.at("beta"));
    if (p.add) call.bind(DNNL_ARG_ATTR_MULTIPLE_POST_OP(0) | DNNL_ARG_SRC_1, arrays.at("residual"));
    call.after_unstage = [=, rstd = arrays.at("rstd").index](const Addresses& at) {
      for (float& value : std::span(at.at(rstd), static_cast<std::size_t>(n * p.groups)))
        value = 1 / std::sqrt(value + p.eps);
    };
    return call;
  });
}
#else
void add_group_norm_forward(Benchmark&, const group_norm::Problem&) {}
#endif

}  // namespace skewbench::bench_kernels::onednn
