// A parameter server on worker 0 of a star. It averages the workers' vectors and broadcasts its model.
//
// Worker 0 also has a shard. Its own vector passes through the same codec but costs no bytes.
// Its payload is therefore the downlink, and the other workers' payload is the uplink.
#pragma once

#include "bench/train/step/context.h"
#include "comm/compressed/compressed.h"

namespace skewbench::train {

template <class T>
class ParameterServer {
 public:
  explicit ParameterServer(Context<T>& ctx)
      : ctx_(ctx), vectors_(ctx.exchange(), ctx.hyper().codec, ctx.hyper().codec.has_feedback(), ctx.layout(),
                            ctx.exchanged(), ctx.hyper().seed, 0),
        model_(ctx.exchange().open(
            {.name = "model", .element_bytes = sizeof(T), .bound = ctx.layout().size(), .fixed_length = false})) {
    mean_.rows.resize(static_cast<std::size_t>(ctx.workers()));
    for (int j = 0; j < ctx.workers(); ++j) {
      mean_.rows[0].worker.push_back(j);
      mean_.rows[0].weight.push_back(1.0 / ctx.workers());
    }
  }

  bool is_here() const { return ctx_.first() == 0; }  ///< whether this rank hosts the server

  /// On the server, sum += 1/n sum_i C(vector(i)) over the exchanged elements, in worker order.
  /// C is --codec, with its error feedback.
  void reduce(const Vectors<T>& vector, T* sum) {
    vectors_.run(/*phase=*/0, vector);
    vectors_.add({{mean_, [sum](int) { return sum; }}});
  }

  /// x(i) <- x(0) for all workers, in the first `count` elements.
  void broadcast(int64_t count) {
    ctx_.for_each_worker([&](int i) { ctx_.exchange().post(model_, i, {ctx_.x(i), i == 0 ? count : 0}); });
    ctx_.exchange().run(/*phase=*/0, {model_});
    ctx_.for_each_worker([&](int i) {
      if (i > 0) ctx_.copy(ctx_.exchange().received(model_, 0, i).template as<T>(), ctx_.x(i), count);
    });
  }

 private:
  Context<T>& ctx_;
  compressed::Compressed<T> vectors_;
  int model_;  // channel
  topology::MixingMatrix mean_;
};

}  // namespace skewbench::train
