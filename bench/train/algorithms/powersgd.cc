// PowerSGD: all-reduce of two low-rank factors of each gradient matrix, by one step of a power iteration.
// For a tensor of n rows and m columns, P is n x rank and Q is m x rank:
//   M_i = g_i + e_i                           error feedback
//   P   = mean_i M_i orthonormal(Q)           first all-reduce; Q is that of the last step, or random
//   Q   = mean_i M_i' orthonormal(P)          second all-reduce
//   g   = orthonormal(P) Q',  e_i = M_i - g
//   x_i = sgd_step(x_i, g)                    identical on all workers
// A tensor is compressed only if that more than halves it: 2 rank (n + m) < n m.
// The other tensors and mixed running statistics are all-reduced uncompressed, together with P.
//
// Vogels, Karimireddy and Jaggi, "PowerSGD: practical low-rank gradient compression for distributed optimization",
// NeurIPS 2019, as in PyTorch's powerSGD_hook. We differ from that in three ways:
// - It starts with 1,000 steps of plain all-reduce by default. We compress from the first step.
// - It sends the whole tensors in a third all-reduce.
// - Up to rank 2, a zero column gives it NaN, or with an epsilon stays zero permanently. Here a zero or dependent
//   column of P becomes zero, and one of Q starts again from its random values.
#include "base/random.h"
#include "bench/train/algorithms/algorithm.h"
#include "comm/all_reduce/all_reduce.h"
#include "kernels/low_rank/low_rank.h"
#include "kernels/quantize/segment_table.h"

namespace skewbench::train {

/// Where the tensors lie in PowerSGD's two messages. A factor is stored column by column.
struct FactorPlan {
  struct Factored {
    int64_t offset, rows, columns;
    int64_t p, q;  ///< offsets in the first and the second message
  };

  FactorPlan(const Layout& layout, int64_t exchanged, int64_t rank) {
    for (const Tensor& tensor : layout.tensors()) {
      if (tensor.offset >= exchanged) break;
      // Limited, so that no rank overflows.
      const int64_t in_factors = std::min(rank, tensor.rows) * (tensor.rows + tensor.columns);
      if (tensor.kind != TensorKind::running_statistic && 2 * in_factors < tensor.length) {
        factored.push_back({tensor.offset, tensor.rows, tensor.columns, first_length, second_length});
        matrices.push_back({tensor.offset, tensor.length, tensor.offset});
        first_length += rank * tensor.rows;
        second_length += rank * tensor.columns;
      } else {
        whole.push_back({tensor.offset, tensor.length, first_length});
        first_length += tensor.length;
      }
    }
  }

  std::vector<Factored> factored;
  std::vector<quantize::Segment> matrices;      ///< the factored tensors, from one flat vector to another
  std::vector<quantize::Segment> whole;         ///< the others, and their places in the first message
  int64_t first_length = 0, second_length = 0;  ///< elements
};

template <class T>
struct PowerSgd : Algorithm {
  using Product = low_rank::BasicProduct<T>;
  using Orthonormalise = low_rank::BasicOrthonormalise<T>;
  using Factored = FactorPlan::Factored;
  using TransferKind = quantize::TransferKind;

  explicit PowerSgd(Context<T>& c) : ctx(c) {
    start(first_mean, plan.first_length);
    if (plan.factored.empty()) return;
    start(second_mean, plan.second_length);
    q = ctx.state().template global<T>(ctx.state().declare_global("q", scalar_type<T>(), plan.second_length)).data();
    Random random(ctx.hyper().seed, 0, 0, Purpose::codec);
    std::vector<T> values(static_cast<std::size_t>(plan.second_length));
    for (T& value : values) value = static_cast<T>(random.normal());
    ctx.memory().upload(random_q.data(), values.data(), plan.second_length * int64_t{sizeof(T)});
    make_groups();
  }
  Context<T>& ctx;
  const int64_t rank = ctx.parameters().count("rank");
  const FactorPlan plan{ctx.layout(), ctx.exchanged(), rank};
  LocalStep<T> local{ctx};
  Vectors<T> gradient = ctx.vectors("gradient", Keep::scratch);
  Vectors<T> error = ctx.vectors("error");  // M_i during a step; stays zero for whole tensors
  Vectors<T> message{ctx.state(), "factors", std::max(plan.first_length, plan.second_length), Keep::scratch};
  Buffer<T> first{ctx.memory(), plan.first_length};  // the mean of the first messages
  Buffer<T> random_q{ctx.memory(), plan.second_length};
  Buffer<T> mean_gradient{ctx.memory(), ctx.exchanged()};
  T* q = nullptr;  // starts at zero, so the first step takes random_q
  std::optional<all_reduce::AllReduce<T>> first_mean, second_mean;
  const std::vector<double> weights = std::vector<double>(static_cast<std::size_t>(ctx.workers()), 1.0 / ctx.workers());
  const quantize::SegmentTable matrices{ctx.memory(), plan.matrices}, whole{ctx.memory(), plan.whole};

  // Each group has one problem per factored tensor.
  std::vector<Block> group_memory;
  low_rank::Group<Orthonormalise> orthonormalise_p{}, orthonormalise_q{};
  low_rank::Group<Product> p_times_q{};
  struct WorkerProducts {
    low_rank::Group<Product> p, q;
  };
  std::vector<WorkerProducts> products =
      std::vector<WorkerProducts>(static_cast<std::size_t>(ctx.last() - ctx.first()));
  WorkerProducts& worker_products(int i) { return products[static_cast<std::size_t>(i - ctx.first())]; }

  int64_t all_reduce_length(int64_t) const override { return std::max(plan.first_length, plan.second_length); }
  std::string note() const override {
    if (!plan.factored.empty()) return "";
    return fmt::format("factors of rank {} would halve no tensor of this model, so powersgd compresses nothing", rank);
  }

  void step() override {
    ctx.for_each_worker_in_parallel([&](int i) { ctx.train(i, ctx.x(i), gradient(i)); });
    run(orthonormalise_q);
    ctx.for_each_worker_in_parallel([&](int i) { write_first_message(i); });
    ctx.copy(first_mean->combine(weights, message), first.data(), plan.first_length);

    run(orthonormalise_p);
    ctx.for_each_worker_in_parallel([&](int i) { run(worker_products(i).q); });
    if (second_mean) ctx.copy(second_mean->combine(weights, message), q, plan.second_length);

    transfer(whole, TransferKind::unpack, first.data(), mean_gradient.data());
    run(p_times_q);
    ctx.for_each_worker([&](int i) {
      transfer(matrices, TransferKind::subtract, mean_gradient.data(), error(i));
      ctx.copy(mean_gradient.data(), gradient(i), ctx.exchanged());  // keeps the worker's local batch statistics
      local.update(i, gradient(i), ctx.x(i));
    });
  }

  void write_first_message(int i) {
    transfer(whole, TransferKind::pack, gradient(i), message(i));
    transfer(matrices, TransferKind::add, gradient(i), error(i));
    run(worker_products(i).p);
  }

  void make_groups() {
    orthonormalise_q =
        group([&](const Factored& m) { return Orthonormalise{rank, m.columns, q + m.q, random_q.data() + m.q}; });
    orthonormalise_p =
        group([&](const Factored& m) { return Orthonormalise{rank, m.rows, first.data() + m.p, nullptr}; });
    p_times_q = group([&](const Factored& m) {
      return Product{m.rows, rank, m.columns, p_factor(m).transposed(), q_factor(m), mean_gradient.data() + m.offset};
    });
    for (int i = ctx.first(); i < ctx.last(); ++i) {
      worker_products(i).p = group([&](const Factored& m) {
        return Product{rank, m.columns, m.rows, q_factor(m), gradient_matrix(i, m).transposed(), message(i) + m.p};
      });
      worker_products(i).q = group([&](const Factored& m) {
        return Product{rank, m.rows, m.columns, p_factor(m), gradient_matrix(i, m), message(i) + m.q};
      });
    }
  }

  /// Uploads make_problem(m) for every factored tensor m.
  template <class MakeProblem, class Problem = std::invoke_result_t<MakeProblem, Factored>>
  low_rank::Group<Problem> group(MakeProblem make_problem) {
    std::vector<Problem> problems;
    int64_t outputs = 0;
    for (const Factored& m : plan.factored) {
      problems.push_back(make_problem(m));
      outputs += problems.back().bytes_written() / 4;
    }
    const Block& block = group_memory.emplace_back(ctx.memory(), std::ssize(problems) * int64_t{sizeof(Problem)});
    ctx.memory().upload(block.data(), problems.data(), block.bytes());
    return {static_cast<const Problem*>(block.data()), std::ssize(problems), outputs};
  }

  // P', Q' and M_i.
  auto p_factor(const Factored& m) const { return low_rank::row_major<T>(first.data() + m.p, m.rows); }
  auto q_factor(const Factored& m) const { return low_rank::row_major<T>(q + m.q, m.columns); }
  auto gradient_matrix(int i, const Factored& m) const {
    return low_rank::row_major<T>(error(i) + m.offset, m.columns);
  }

  void transfer(const quantize::SegmentTable& tensors, TransferKind kind, const T* from, T* to) {
    const exchange::PhaseTimer timer(ctx.meter(), exchange::Phase::compute);
    tensors.transfer(kind, from, to);
  }

  template <class Problem>
  void run(const low_rank::Group<Problem>& problems) {
    const exchange::PhaseTimer timer(ctx.meter(), exchange::Phase::compute);
    if (problems.count > 0) device::run(ctx.memory(), problems);
  }

  void start(std::optional<all_reduce::AllReduce<T>>& mean, int64_t length) {
    std::optional<all_reduce::Method> method;
    if (ctx.hyper().reduces_by_library) method = all_reduce::Method{all_reduce::Method::library};
    mean.emplace(ctx.exchange().transport(), ctx.exchange().placement(), ctx.meter(), length, method);
  }
};

const Registered<PowerSgd> powersgd{
    {.name = "powersgd",
     .description =
         "all-reduce of two low-rank factors of each gradient matrix, with error feedback (Vogels et al. 2019)",
     .paper = "https://arxiv.org/abs/1905.13727",
     .runs_on = complete_graph,
     .default_topology = "complete",
     .parameters = {{"rank", "2", "1 ..", "columns of each factor; a tensor that they would not halve is sent whole"}},
     .has_own_weights = true,
     .uses_all_reduce = true}};

}  // namespace skewbench::train
