// Counts the encoded messages of a scheme, which are no state, against the state's memory budget.
#pragma once

#include "comm/exchange/exchange.h"

namespace skewbench::exchange {

/// Counts a message of `words` words per worker. Returns the words to allocate for each: 0 if the run does not fit.
inline int64_t budget_messages(Exchange& exchange, int64_t words) {
  const int fewest_workers = exchange.placement().workers() / exchange.placement().ranks();
  exchange.state().count_undeclared(4 * words * fewest_workers);
  return exchange.state().fits() ? words : 0;
}

}  // namespace skewbench::exchange
