// Defaults that follow from the options which the user has named, so that a default is no reason to refuse a run.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "bench/train/settings/options.h"

namespace skewbench::train {

/// Changes the options outside `named` whose default does not fit the others, and likewise the parameters that a
/// value leaves out. A default that fits stays. A method from the literature, such as FedProx, becomes its options.
/// Files are looked up in the folder `data`. Each of the `ranks` needs a worker.
/// Returns a sentence for the log about each change.
/// Does not throw for bad values, which check_options() reports.
std::vector<std::string> fit_defaults(Options& options, std::set<std::string> named, const std::string& data,
                                      int ranks);

}  // namespace skewbench::train
