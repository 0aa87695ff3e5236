#include "bench/kernels/onednn_call.h"

#include <optional>

#include "bench/kernels/arena.h"
#include "kernels/base/aligned.h"

namespace skewbench::bench_kernels::onednn {
namespace {

using dnnl::memory;
using dnnl_support::Plan;

memory::desc desc_of(const Array& array) {
  if (array.image_extents.empty()) return {{array.bytes / 4}, memory::data_type::f32, memory::format_tag::a};
  return {array.image_extents, memory::data_type::f32, memory::format_tag::nhwc};
}

Plan plan_reorder(const memory::desc& from, const memory::desc& to) {
  const auto& engine = dnnl_support::engine();
  const dnnl::reorder::primitive_desc description(engine, from, engine, to, dnnl_support::attributes());
  Plan plan(dnnl::reorder(description), description.scratchpad_desc());
  plan.bind(DNNL_ARG_FROM, from);
  plan.bind(DNNL_ARG_TO, to);
  return plan;
}

void run_reorder(Plan& plan, const void* from, void* to) {
  plan.set(0, from);
  plan.set(1, to);
  plan.execute("a reorder");
}

void* in_workspace(const Addresses& at, int64_t offset) { return static_cast<std::byte*>(at.workspace()) + offset; }

/// The operand that every call converts. Like our own packed filter, it has a single copy even in cold rows.
AlignedVector<std::byte> reordered;

}  // namespace

Operand::Operand(const Benchmark& bench, int array)
    : index(array), is_written(bench.arrays[static_cast<std::size_t>(array)].is_written),
      desc(desc_of(bench.arrays[static_cast<std::size_t>(array)])) {}

Call::Call(const dnnl::primitive_desc_base& description) {
  if (std::string_view(description.impl_info_str()).starts_with("ref"))
    throw Unavailable("oneDNN has only its reference loops for this");
  plan_ = Plan(dnnl::primitive(description.get()), description.scratchpad_desc());
}

void Call::bind(int argument, const Operand& operand, const memory::desc& layout) {
  if (layout == operand.desc) {
    arguments_.push_back({plan_.bind(argument, layout), operand.index});
    return;
  }
  staged_.push_back({operand, plan_reorder(operand.desc, layout), {}, bind_workspace(argument, layout)});
  if (operand.is_written) staged_.back().from_onednn = plan_reorder(layout, operand.desc);
}

void Call::bind_with_reorder(int argument, const Operand& operand, const memory::desc& layout) {
  if (layout == operand.desc) return bind(argument, operand);
  if (reordered.size() < layout.get_size()) reordered.resize(layout.get_size());
  timed_slot_ = plan_.bind(argument, layout);
  timed_ = std::make_unique<Conversion>(
      Conversion{operand, plan_reorder(operand.desc, layout), plan_reorder(layout, operand.desc)});
}

int64_t Call::bind_workspace(int argument, const memory::desc& desc) {
  const int64_t offset = workspace_bytes_;
  arguments_.push_back({.slot = plan_.bind(argument, desc), .offset = offset});
  workspace_bytes_ += round_up(static_cast<int64_t>(desc.get_size()), kArrayAlignment);
  return offset;
}

// Outputs are converted too, so that they start as NaN.
void Call::stage(const Addresses& at) {
  for (Conversion& array : staged_)
    run_reorder(array.to_onednn, at.at<void>(array.operand.index), in_workspace(at, array.offset));
  if (after_stage) after_stage(at);
}

void Call::run(const Addresses& at) {
  for (const auto& [slot, array, offset] : arguments_)
    plan_.set(slot, offset < 0 ? at.at<void>(array) : in_workspace(at, offset));
  if (!timed_) return plan_.execute("a benchmark");
  void* const ours = at.at<void>(timed_->operand.index);
  plan_.set(timed_slot_, reordered.data());
  if (!timed_->operand.is_written) run_reorder(timed_->to_onednn, ours, reordered.data());
  plan_.execute("a benchmark");
  if (timed_->operand.is_written) run_reorder(timed_->from_onednn, reordered.data(), ours);
}

void Call::unstage(const Addresses& at) {
  for (Conversion& array : staged_)
    if (array.operand.is_written)
      run_reorder(array.from_onednn, in_workspace(at, array.offset), at.at<void>(array.operand.index));
  if (after_unstage) after_unstage(at);
}

void reorder(const memory::desc& from, const void* source, const memory::desc& to, void* destination) {
  Plan plan = plan_reorder(from, to);
  run_reorder(plan, source, destination);
}

Variant& add_call(Benchmark& bench, const std::string& version, const std::string& primitive,
                  std::function<Call()> make) {
  const auto call = std::make_shared<std::optional<Call>>();
  Variant variant{false, "onednn", version, primitive};
  variant.workspace_bytes = [call, make = std::move(make)] {  // the first function that a timer calls
    try {
      return call->emplace(make()).workspace_bytes();
    } catch (const dnnl::error& error) {
      if (error.status == dnnl_unimplemented) throw Unavailable("oneDNN has no kernel for this");
      throw;
    }
  };
  variant.stage = [call](const Addresses& at) { call->value().stage(at); };
  variant.run = [call](const Addresses& at, device::Stream) { call->value().run(at); };
  variant.unstage = [call](const Addresses& at) { call->value().unstage(at); };
  return bench.add_baseline(std::move(variant));
}

}  // namespace skewbench::bench_kernels::onednn
