// One worker learns for all: on a star the others send worker 0 what they have, and it sends them its model.
//
// Worker 0 has samples of its own. What it would tell itself passes through the same codec and costs nothing, and it sends the model alone:
// its payload is the way down, that of the others the way up.
#pragma once

#include "bench/train/context.h"
#include "comm/compressed/compressed.h"

namespace skewbench::train {

template <class T>
class ParameterServer {
 public:
  explicit ParameterServer(Context<T>& ctx)
      : ctx_(ctx),
        vectors_(ctx.exchange(), ctx.hyper().codec, ctx.hyper().codec.has_feedback(), ctx.layout(), ctx.exchanged(), ctx.hyper().seed, 0),
        model_(ctx.exchange().open({.name = "model", .element_bytes = sizeof(T), .bound = ctx.layout().size(), .fixed_length = false})) {
    mean_.rows.resize(static_cast<std::size_t>(ctx.workers()));
    for (int j = 0; j < ctx.workers(); ++j) mean_.rows[0].worker.push_back(j), mean_.rows[0].weight.push_back(1.0 / ctx.workers());
  }

  bool is_here() const { return ctx_.first() == 0; }  ///< on this rank

  /// Where it is, sum += 1/n sum_i C(vector(i)) over what is exchanged, in worker order; C by --codec, with error feedback where it has it.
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
