// Builds the Table that sgd::Step takes.
#pragma once

#include "kernels/base/layout.h"
#include "kernels/device/queue.h"
#include "kernels/sgd/sgd.h"

namespace skewbench::sgd {

class DeviceLayout {
 public:
  /// `layout` must outlive this object. Without `upload`, no device is needed and the table works only on the host.
  explicit DeviceLayout(const Layout& layout, bool upload = true);
  const Table& table() const { return table_; }

 private:
  device::Array<Range> ranges_;
  device::Array<Chunk> chunks_;
  Table table_;
};

}  // namespace skewbench::sgd
