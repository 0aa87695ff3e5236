#include "bench/kernels/onednn.h"

#include <memory>

#include "kernels/products/dnnl_support.h"

namespace skewbench::bench_kernels::onednn {
namespace {

using dnnl::memory;
using dnnl_support::attributes;
using dnnl_support::describe;
using dnnl_support::since_3;
using Tag = memory::format_tag;

memory::desc vector_desc(int64_t count) { return {{count}, memory::data_type::f32, Tag::a}; }
memory::desc image(int64_t n, int64_t c, int64_t h, int64_t w) {
  return {{n, c, h, w}, memory::data_type::f32, Tag::nhwc};
}

/// A primitive and the arrays of the benchmark that are bound to it.
struct Bound {
  dnnl_support::Plan plan;
  std::vector<std::pair<int, int>> slots{};  // slot, array

  void bind(int argument, const memory::desc& desc, int array) { slots.emplace_back(plan.bind(argument, desc), array); }
  /// Binds the next array.
  void bind(int argument, const memory::desc& desc) { bind(argument, desc, static_cast<int>(slots.size())); }
  void run(const Addresses& at) {
    for (const auto& [slot, array] : slots) plan.set(slot, at.at<void>(array));
    plan.execute("a benchmark");
  }
};

/// Creates the primitive on the first call, so listing rows is cheap.
template <class Make>
Call lazily(Make make) {
  return [make, bound = std::shared_ptr<Bound>()](const Addresses& at) mutable {
    if (!bound) bound = dnnl_support::checked("making a primitive", make);
    bound->run(at);
  };
}

template <class Description>
std::shared_ptr<Bound> make_bound(const Description& description) {
  return std::make_shared<Bound>(
      Bound{dnnl_support::Plan(dnnl::primitive(description.get()), description.scratchpad_desc())});
}

}  // namespace

Call relu(int64_t count) {
  return lazily([=] {
    auto bound = make_bound(describe<dnnl::eltwise_forward>(attributes(), dnnl::prop_kind::forward_training,
                                                            dnnl::algorithm::eltwise_relu, vector_desc(count),
                                                            since_3(vector_desc(count)), 0.0f));
    bound->bind(DNNL_ARG_SRC, vector_desc(count));
    bound->bind(DNNL_ARG_DST, vector_desc(count));
    return bound;
  });
}

Call add(int64_t count) {
  return lazily([=] {
    auto bound = make_bound(describe<dnnl::binary>(attributes(), dnnl::algorithm::binary_add, vector_desc(count),
                                                   vector_desc(count), vector_desc(count)));
    bound->bind(DNNL_ARG_SRC_0, vector_desc(count));
    bound->bind(DNNL_ARG_SRC_1, vector_desc(count));
    bound->bind(DNNL_ARG_DST, vector_desc(count));
    return bound;
  });
}

Call sum(int64_t count, std::vector<float> weights) {
  return lazily([=] {
    const std::vector<memory::desc> sources(weights.size(), vector_desc(count));
    auto bound = make_bound(describe<dnnl::sum>(attributes(), vector_desc(count), weights, sources));
    for (std::size_t i = 0; i < weights.size(); ++i)
      bound->bind(DNNL_ARG_MULTIPLE_SRC + static_cast<int>(i), vector_desc(count));
    bound->bind(DNNL_ARG_DST, vector_desc(count));
    return bound;
  });
}

Call batch_norm(int64_t rows, int64_t c, float eps, bool relu) {
  return lazily([=] {
    auto flags = dnnl::normalization_flags::use_scale | dnnl::normalization_flags::use_shift;
    const auto data_desc = image(rows, c, 1, 1);
    auto bound = make_bound(describe<dnnl::batch_normalization_forward>(
        attributes(relu), dnnl::prop_kind::forward_training, data_desc, since_3(data_desc), eps, flags));
    bound->bind(DNNL_ARG_SRC, data_desc);
    bound->bind(DNNL_ARG_SCALE, vector_desc(c));
    bound->bind(DNNL_ARG_SHIFT, vector_desc(c));
    bound->bind(DNNL_ARG_DST, data_desc);
    bound->bind(DNNL_ARG_MEAN, vector_desc(c));
    bound->bind(DNNL_ARG_VARIANCE, vector_desc(c));
    return bound;
  });
}

Call local_response_norm(int64_t n, int64_t h, int64_t w, int64_t c, int64_t size, float alpha, float beta) {
  return lazily([=] {
    const auto all = image(n, c, h, w);
    auto bound = make_bound(describe<dnnl::lrn_forward>(attributes(), dnnl::prop_kind::forward_inference,
                                                        dnnl::algorithm::lrn_across_channels, all, since_3(all), size,
                                                        alpha, beta, 1.0f));
    bound->bind(DNNL_ARG_SRC, all);
    bound->bind(DNNL_ARG_DST, all);
    return bound;
  });
}

Call convolution(const conv2d::Problem& p, int64_t n) {
  static constexpr int x = 0, filter = 1, y = 2;
  struct ConvolutionPrimitives {
    std::shared_ptr<Bound> reorder, product;
    std::vector<std::byte> reordered_filter;
  };
  return [=, primitives = std::shared_ptr<ConvolutionPrimitives>()](const Addresses& at) mutable {
    if (!primitives) {
      primitives = dnnl_support::checked("making a convolution", [&] {
        const memory::desc any({p.k, p.c, p.r, p.s}, memory::data_type::f32, Tag::any);
        const memory::desc given({p.k, p.c, p.r, p.s}, memory::data_type::f32, Tag::ohwi);
        const auto source = image(n, p.c, p.h, p.w), result = image(n, p.k, p.p(), p.q());
        const memory::dims stride{p.stride, p.stride}, pad{p.pad, p.pad};
        const auto description = describe<dnnl::convolution_forward>(attributes(), dnnl::prop_kind::forward_training,
                                                                     dnnl::algorithm::convolution_auto, source, any,
                                                                     result, stride, pad, pad);
        auto made = std::make_shared<ConvolutionPrimitives>();
        made->reordered_filter.resize(description.weights_desc().get_size());
        made->reorder = make_bound(dnnl::reorder::primitive_desc(dnnl_support::engine(), given, dnnl_support::engine(),
                                                                 description.weights_desc(), attributes()));
        made->reorder->bind(DNNL_ARG_FROM, given, filter);
        made->reorder->plan.set(made->reorder->plan.bind(DNNL_ARG_TO, description.weights_desc()),
                                made->reordered_filter.data());
        made->product = make_bound(description);
        made->product->bind(DNNL_ARG_SRC, source, x);
        made->product->bind(DNNL_ARG_DST, result, y);
        made->product->plan.set(made->product->plan.bind(DNNL_ARG_WEIGHTS, description.weights_desc()),
                                made->reordered_filter.data());
        return made;
      });
    }
    primitives->reorder->run(at);
    primitives->product->run(at);
  };
}

}  // namespace skewbench::bench_kernels::onednn
