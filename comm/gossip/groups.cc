#include "comm/gossip/groups.h"

#include <utility>

#include "comm/exchange/phase_timer.h"
#include "kernels/mix/mix.h"

namespace skewbench::gossip {

template <class T>
Groups<T>::Groups(exchange::Exchange& exchange, int64_t count, int64_t length)
    : exchange_(exchange), size_(exchange.topology().group_size), count_(count), length_(length),
      channel_(exchange.open({.name = "group",
                              .element_bytes = sizeof(T),
                              .bound = count,
                              .is_read_in_place = true,
                              .is_reliable = true})) {}

template <class T>
void Groups<T>::begin_mean(int64_t phase, exchange::VectorOf<const T> source,
                           const exchange::VectorOf<T>& destination) {
  source_ = std::move(source);
  outputs_.clear();
  for (int i = exchange_.placement().first(); i < exchange_.placement().last(); ++i) {
    outputs_.add_input(source_(i));
    outputs_.add(i, destination(i));
    if (i != leader_of(i)) exchange_.post(channel_, i, {source_(i), count_});
  }
  outputs_.place();
  exchange_.begin(phase, {channel_});
}

template <class T>
void Groups<T>::end_mean() {
  exchange_.end();
  {
    const exchange::PhaseTimer timer(exchange_.meter(), exchange::Phase::mix);
    const auto weight = static_cast<T>(1.0 / size_);
    std::size_t leaders = 0;
    for (int i = exchange_.placement().first(); i < exchange_.placement().last(); ++i) {
      if (i != leader_of(i)) continue;
      if (++leaders > means_.size()) means_.emplace_back(exchange_.memory(), length_);
      std::vector<mix::Input<T>> inputs = {{source_(i), 1, weight}};
      for (int member = i + 1; member < i + size_; ++member)
        inputs.push_back({exchange_.received(channel_, member, i).template as<T>(), 1, weight});
      mix::mix<T>(exchange_.memory(), inputs, count_, mean(i), 1);
      copy_unsent(i, mean(i));
    }
  }
  exchange_.release();
}

template <class T>
void Groups<T>::broadcast(int64_t phase) {
  const int first = exchange_.placement().first(), last = exchange_.placement().last();
  for (int i = first; i < last; ++i)
    if (i == leader_of(i)) exchange_.post(channel_, i, {result(i), count_});
  exchange_.run(phase, {channel_});
  {
    const exchange::PhaseTimer timer(exchange_.meter(), exchange::Phase::mix);
    for (int i = first; i < last; ++i) {
      if (i == leader_of(i)) continue;
      const exchange::Slice message = exchange_.received(channel_, leader_of(i), i);
      exchange_.memory().copy(result(i), message.data, count_ * int64_t{sizeof(T)});
      copy_unsent(i, result(i));
    }
  }
  exchange_.release();
  outputs_.require_disjoint();
  outputs_.commit();
}

template <class T>
void Groups<T>::copy_unsent(int worker, T* to) {
  if (length_ == count_) return;
  exchange_.memory().copy(to + count_, source_(worker) + count_, (length_ - count_) * int64_t{sizeof(T)});
}

template class Groups<float>;
template class Groups<double>;

}  // namespace skewbench::gossip
