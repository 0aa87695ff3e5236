"""ReFrame checks that monitor a machine with the suite's benchmarks. README.md is the guide.

The benchmarks verify their own results. On a wrong one they print no timing and fail, and so does the sanity check.
"""

from __future__ import annotations

import json
import os
import re
import shlex
import sys
from pathlib import Path

import reframe as rfm
import reframe.utility.sanity as sn
from reframe.core.backends import getlauncher
from reframe.core.builtins import run_after, run_before, sanity_function, variable
from reframe.core.exceptions import PerformanceError

# ReFrame's interpreter need not have the package. It is in a clone's python/, or this file is in its share/.
TOP = Path(__file__).resolve().parents[2]
sys.path.append(str(TOP.parents[1] if (TOP.parent / "paths.py").exists() else TOP / "python"))

from skewbench.launch import launch, mpi_launcher, processors  # noqa: E402
from skewbench.paths import BUILD, ROOT  # noqa: E402


class Benchmark(rfm.RunOnlyRegressionTest):
    """Runs the program that has the name of the check."""

    build = variable(str, value=str(BUILD))
    valid_systems = ["*"]
    valid_prog_environs = ["*"]
    time_limit = "10m"
    postrun_cmds = ["echo exit code $?"]

    @run_after("setup")
    def choose_program(self) -> None:
        self.program = f"{self.build}/bin/{self.name}"
        self.executable = shlex.quote(self.program)

    @run_before("run")
    def choose_launcher(self) -> None:
        """Without a scheduler, launches ranks the same way as `skewbench train`."""
        if self.is_local():
            self.job.launcher = getlauncher("local")()
            self.executable = shlex.join(mpi_launcher.find_launcher(self.program).start([self.program], self.num_tasks))
            self.env_vars.update(
                {name: shlex.quote(value) for name, value in launch.environment().items() - os.environ.items()}
            )

    @sanity_function
    def is_correct(self) -> object:
        wrong = sn.extractall("^(?:INCORRECT|DIVERGED|INVALID|FAILED) .*", self.stdout)
        return sn.all([sn.assert_eq(wrong, []), sn.assert_found("^exit code 0$", self.stdout)])

    @run_before("performance")
    def set_performance_variables(self) -> None:
        """Registers the {name: (value, unit)} of metrics() together with the site's references."""
        metrics, references = self.metrics(), self.current_partition.extras.get(self.name, {})
        if unknown := references.keys() - metrics.keys():
            raise PerformanceError(f"unknown reference {', '.join(sorted(unknown))}; known: {', '.join(metrics)}")
        self.reference = {
            self.current_partition.fullname: {
                name: (*expected, metrics[name][1]) for name, expected in references.items()
            }
        }
        for name, (value, unit) in metrics.items():
            self.perf_variables[name] = sn.make_performance_function(sn.defer(float(f"{value:.4g}")), unit)

    def rows(self) -> list[dict]:
        """Returns the machine description, followed by the measurements that --out=rows wrote."""
        metadata, *rows = map(json.loads, Path(self.stagedir, "rows.jsonl").read_text().splitlines())
        measured = [row for row in rows if row["verdict"] in ("PASSED", "NOISY")]  # the others have no times
        return [metadata, *measured]


class WholeNodes(Benchmark):
    """Runs one rank per core on `nodes` nodes."""

    nodes = variable(int, value=1)
    exclusive_access = True

    @run_after("setup")
    def take_all_cores(self) -> None:
        if not self.is_local():
            self.skip_if_no_procinfo()
        self.num_tasks_per_node = processors.cores() if self.is_local() else self.current_partition.processor.num_cores
        self.num_tasks = self.nodes * self.num_tasks_per_node
        self.skip_if(self.num_tasks < 2, "the benchmark needs two cores")


@rfm.simple_test
class comm_bench(WholeNodes):
    descr = "the links between the first and the last rank, and averaging with neighbours, a worker on each core"

    @run_before("run")
    def choose_rows(self) -> None:
        self.executable_opts = [
            "--topologies=ring,exponential",
            "--operations=gossip,all_reduce",
            "--transports=auto",
            "--sizes=1MB",
            f"--workers={self.num_tasks}",
            "--out=rows",
        ]

    def metrics(self) -> dict[str, tuple[float, str]]:
        metadata, *rows = self.rows()
        links = {
            "latency": (1e6 * metadata["latency_s"], "us"),
            "bandwidth": (1e-9 * metadata["bandwidth_limit"], "GB/s"),
        }
        return links | {f"{row['topology']}/{row['operation']}": (1e-9 * row["bandwidth"], "GB/s") for row in rows}


@rfm.simple_test
class bench_train(WholeNodes):
    descr = "whole training steps, 8 workers on each core"
    executable_opts = ["--training", "--model=resnet20", "--repetitions=5"]

    def metrics(self) -> dict[str, tuple[float, str]]:
        printed = Path(self.stagedir, self.job.stdout).read_text()
        rows = re.findall(r"^PASSED +(\w+/\w+) \S+ +\d+ +(\d+) ", printed, re.MULTILINE)
        # The row with 8 workers per core overrides that with 1.
        return {model: (int(speed), "samples/s") for model, speed in rows}


@rfm.simple_test
class bench_kernels(Benchmark):
    descr = "CUDA kernels, hand-written and the vendor's, on one GPU"
    valid_systems = ["+gpu"]
    num_gpus_per_node = 1
    executable_opts = [
        shlex.quote(f"--shapes={ROOT}/bench/kernels/shapes"),
        "--models=resnet20",
        "--batches=128",
        "--cache=cold",
        "--place=device",
        "--needs-gpu",
        "--out=rows",
    ]

    def metrics(self) -> dict[str, tuple[float, str]]:
        # ReFrame reserves the colon.
        return {row["case"].replace(":", ""): (row["gbps"], "GB/s") for row in self.rows()[1:]}
