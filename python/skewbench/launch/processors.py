"""Counts the cores and GPUs that this process may use."""

from __future__ import annotations

import contextlib
import functools
import math
import os
import re
import resource
import subprocess
import sys
from pathlib import Path

THREADS_PER_JOB = 16  # a generous count for a pool's worker, the program that it starts, and MPI's helpers


def cores() -> int:
    """Counts the physical cores that this process may use, given its affinity, CPU quota and Slurm allocation.

    bench/harness/environment.cc counts the same way for results; launch_test.py compares the two.
    """
    per_node = re.findall(r"(?:^|,)(\d+)", os.environ.get("SLURM_JOB_CPUS_PER_NODE", ""))  # "72(x2),36"
    allocated = max(map(int, per_node), default=math.inf)
    return max(1, int(min(_physical_cores(os.sched_getaffinity(0)), cpu_quota(), allocated)))


def pool_size() -> int:
    """Returns how many jobs to run in parallel by default: one per core, within the process limit (ulimit -u)."""
    limit, _ = resource.getrlimit(resource.RLIMIT_NPROC)
    if limit == resource.RLIM_INFINITY:
        return cores()
    return max(1, min(cores(), limit // THREADS_PER_JOB))


_COUNT_GPUS = """import ctypes
driver, count = ctypes.CDLL("libcuda.so.1"), ctypes.c_int()
driver.cuInit(0) or driver.cuDeviceGetCount(ctypes.byref(count))
print("GPUs:", count.value)"""


def gpus() -> int:
    """Counts the GPUs that a rank will see. Asks the driver, which unlike nvidia-smi applies CUDA_VISIBLE_DEVICES.

    A subprocess does this, because CUDA would keep its threads and device files for the life of this one.
    """
    found = re.search(r"^GPUs: (\d+)$", cached_output(sys.executable, "-IS", "-c", _COUNT_GPUS), re.M)
    return int(found[1]) if found else 0


def query_gpus(field: str) -> list[float]:
    """Returns major.minor of nvidia-smi's compute_cap or driver_version for each GPU of this machine."""
    answer = cached_output("nvidia-smi", f"--query-gpu={field}", "--format=csv,noheader")
    return [float(number) for number in re.findall(r"^\d+\.\d+", answer, re.M)]


def default_ranks(on_device: bool, threads: int = 1) -> int:
    """One rank per GPU, or on the host per `threads` cores. At least one, which then reports a missing GPU."""
    return max(1, gpus() if on_device else cores() // threads)


def _physical_cores(cpus: set[int]) -> int:
    """Counts the cores behind these hardware threads. HWLOC_SYNTHETIC replaces the machine, as it does for MPI."""
    synthetic = os.environ.get("HWLOC_SYNTHETIC", "")  # "pack:1 core:4 pu:2"
    levels = [int(count) for count in re.findall(r":([1-9]\d*)", synthetic)]
    if levels:
        return len({cpu // levels[-1] for cpu in cpus if cpu < math.prod(levels)})
    siblings = [Path(f"/sys/devices/system/cpu/cpu{cpu}/topology/thread_siblings_list") for cpu in cpus]
    try:
        return len({path.read_text() for path in siblings})
    except OSError:
        return len(cpus)


def cpu_quota(groups: str = "/proc/self/cgroup", mounted: str = "/sys/fs/cgroup") -> float:
    """Returns the CPU quota of this process's strictest control group (v1 or v2), or infinity."""
    if not os.path.exists(groups):
        return math.inf
    quota = math.inf
    for line in os.fsdecode(Path(groups).read_bytes()).splitlines():
        _, controllers, group_path = line.split(":", 2)
        if controllers and "cpu" not in controllers.split(","):
            continue
        group = Path(mounted) / controllers / group_path.lstrip("/")
        # In a container, `group_path` may be a path of the host that is only partly mounted.
        quota = min(quota, *map(_group_quota, [group, *group.parents]))
    return quota


def _group_quota(group: Path) -> float:
    for names in (["cpu.max"], ["cpu.cfs_quota_us", "cpu.cfs_period_us"]):
        with contextlib.suppress(OSError, ValueError):  # no such file, or "max"
            quota, period = " ".join((group / name).read_text() for name in names).split()
            if int(quota) > 0:
                return int(quota) / int(period)
    return math.inf


def owns_cpuset() -> bool:
    """Checks that this process may use its whole cpuset. Open MPI binds within that, ignoring taskset and quotas."""
    if "HWLOC_SYNTHETIC" in os.environ or "HWLOC_XMLFILE" in os.environ:
        return False
    own = os.sched_getaffinity(0)
    try:
        os.sched_setaffinity(0, range(os.sysconf("SC_NPROCESSORS_CONF")))  # the kernel cuts this down to the cpuset
        cpuset = os.sched_getaffinity(0)
        os.sched_setaffinity(0, own)
    except OSError:  # a sandbox that forbids binding
        return False
    return own == cpuset and cores() == _physical_cores(own)


@functools.cache
def cached_output(*command: str) -> str:
    """Returns what a program prints, or an empty string if it cannot be started."""
    try:
        done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=20)
    except (OSError, subprocess.TimeoutExpired):
        return ""
    return os.fsdecode(done.stdout)
