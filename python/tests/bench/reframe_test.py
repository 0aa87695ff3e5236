"""Runs the ReFrame checks with the example configuration, here and through Slurm. A host kernel replaces the GPU's."""

import os
import re
import runpy
import shutil
import sys
import unittest
from pathlib import Path

from skewbench.launch import processors
from skewbench.paths import ROOT
from tests.fixture import BUILD, FolderTest, capture
from tools import slurm_on_host

CHECKS = ROOT / "jobs/reframe"
REFRAME = Path(shutil.which("reframe") or Path(sys.executable).parent / "reframe")
KERNEL = "relu/forward/lenet.relu1/n8/host/own/hot"
SETTINGS = {
    "build": BUILD,
    "bench_train.executable_opts": "--training,--model=lenet,--repetitions=1",
    "bench_kernels.executable_opts": f"--shapes={ROOT}/bench/kernels/shapes,"
    f"--only={KERNEL.replace('/n', '/n:')},--min-time=0.001,--out=rows",
}


@unittest.skipUnless(REFRAME.is_file(), f"no ReFrame: {sys.executable} -m pip install -r tools/setup/reframe.txt")
class ReframeTest(FolderTest):
    def check(self, partition, environment, nodes=1, **changes):
        """Runs the checks on SYSTEM:PARTITION of site.py with `changes`. Returns the exit code and the output."""
        site = runpy.run_path(str(CHECKS / "site.py"))["site_configuration"]
        for system in site["systems"]:
            for one in system["partitions"]:
                if f"{system['name']}:{one['name']}" == partition:
                    one.update(changes)
        (self.folder / "changed_site.py").write_text(f"site_configuration = {site!r}")
        return capture(
            [
                REFRAME,
                "--nocolor",
                "-C",
                "changed_site.py",
                "--system",
                partition,
                "-c",
                CHECKS,
                "-r",
                *(f"--setvar={name}={value}" for name, value in {**SETTINGS, "nodes": nodes}.items()),
            ],
            cwd=self.folder,
            env={**environment, "HOME": str(self.folder), "TMPDIR": str(self.folder), "PYTHONPATH": ""},
        )

    def assert_figures(self, output, **more):
        figures = {name: (float(value), unit) for name, value, unit in re.findall(r"P: (\S+): (\S+) ([\w/]+)", output)}
        self.assertEqual(
            {name: unit for name, (_, unit) in figures.items()},
            {
                "latency": "us",
                "bandwidth": "GB/s",
                "ring/gossip": "GB/s",
                "exponential/gossip": "GB/s",
                "complete/all_reduce": "GB/s",
                "lenet/group": "samples/s",
                **more,
            },
            output,
        )
        self.assertGreater(min(value for value, _ in figures.values()), 0, output)

    @unittest.skipIf(processors.cores() < 2, "the benchmarks need two cores")
    def test_on_this_host_a_missed_reference_is_a_failure(self):
        references = {"comm_bench": {"latency": (1, None, 1e6)}, "bench_train": {"lenet/group": (1e9, -0.1, None)}}
        code, output = self.check("host:cores", os.environ, extras=references, features=["gpu"])
        self.assert_figures(output, **{KERNEL: "GB/s"})
        self.assertNotEqual(code, 0)
        self.assertRegex(output, r"OK \] \(\d/3\) comm_bench")
        self.assertRegex(output, r"failed to meet reference\(s\): lenet/group=\S+ samples/s, expected 1000000000")

    def test_on_two_slurm_nodes(self):
        if why := slurm_on_host.missing():
            self.skipTest(why)
        with slurm_on_host.LocalSlurm(self.folder, nodes=2, cpus=1) as cluster:
            code, output = self.check(
                "cluster:cpu",
                cluster.environment,
                nodes=2,
                access=[],
                processor={"num_cpus": 1, "num_cpus_per_core": 1},
                extras={},
            )
        self.assertEqual(code, 0, output)
        self.assert_figures(output)
