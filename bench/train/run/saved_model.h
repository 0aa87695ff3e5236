// Trained models as named tensors in the result file: --save-model writes them, and --init file:PATH reads them.
// See docs/schema.md. For --task, python/skewbench/pytorch/saved_model.py does both,
// because only the module knows its state_dict.
#pragma once

#include <vector>

#include "bench/train/io/result_file.h"
#include "bench/train/run/evaluation.h"
#include "bench/train/settings/settings.h"
#include "bench/train/tasks/make_task.h"

namespace skewbench::train {

/// Collective. Adds the models that the last evaluation has scored to `file`, which is null except on rank 0.
/// They are sent there one at a time, and no bytes are counted. If one cannot be written, all ranks throw.
template <class T>
void save_models(const Settings& settings, const CaseData& data, Context<T>& ctx, Evaluator<T>& evaluator,
                 ResultFile* file);

/// Returns the averaged model in the file of --init as a flat vector [layout.size()], for a built-in task.
/// Throws if the file has no model, or another one.
template <class T>
std::vector<T> read_saved_model(const Settings& settings, const partitions::Dataset& dataset, const Layout& layout);

}  // namespace skewbench::train
