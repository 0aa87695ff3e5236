"""Tests launching with hardware threads, taskset, Slurm allocations, CPU quotas, GPUs and a small /dev/shm."""

import math
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

import h5py
import pytest

from skewbench import Error
from skewbench.hdf5_file import read_attributes
from skewbench.launch import cleanup, launch, mpi_launcher, processors
from skewbench.sweep.cluster_file import Cluster
from tests.fixture import ROOT, FolderTest, write_file
from tests.train.helpers import COMMAND, SECONDS, SMALL, TRAIN, words

CPUS = sorted(os.sched_getaffinity(0))
ONE_TASK = {"SLURM_JOBID": "1", "SLURM_JOB_ID": "1", "SLURM_NODELIST": os.uname().nodename, "SLURM_TASKS_PER_NODE": "1"}
FAKE_DRIVER = """#include <stdlib.h>
#include <string.h>
int cuInit(unsigned flags) { return *getenv("CUDA_VISIBLE_DEVICES") ? 0 : 100; }
int cuDeviceGetCount(int* count) { return *count = strlen(getenv("CUDA_VISIBLE_DEVICES")) / 2 + 1, 0; }
"""


class Machines(FolderTest):
    def train(self, *options, prefix=(), **variables):
        """Runs `skewbench train`. Returns `ranks`, `cores` and `oversubscribed` of its result."""
        out = Path(tempfile.mkdtemp(dir=self.folder)) / "x.h5"
        environment = {name: value for name, value in os.environ.items() if name not in launch.PLACES} | variables
        done = subprocess.run(
            [*prefix, *COMMAND, *words(SMALL), *options, "--out", out],
            env=environment,
            capture_output=True,
            text=True,
            timeout=SECONDS,
        )
        self.assertEqual(done.returncode, 0, done.stderr)
        with h5py.File(out, "r") as file:
            return tuple(read_attributes(file["environment"])[name] for name in ("ranks", "cores", "oversubscribed"))

    def assert_one_core(self, **machine):
        self.assertEqual(self.train(**machine), ("1", "1", "no"))
        self.assertEqual(self.train("--ranks", "2", **machine), ("2", "1", "yes"))

    def with_mounts(self, script):
        """A prefix that runs a command after `script` in a private mount namespace."""
        prefix = [
            "unshare",
            "--mount",
            *(["--map-root-user"] if os.geteuid() else []),
            "sh",
            "-ec",
            f'{script}; exec "$@"',
            "sh",
        ]
        if (tried := subprocess.run([*prefix, "true"], capture_output=True, text=True)).returncode:
            self.skipTest(f"no private mounts: {tried.stderr.strip()}")
        return prefix

    def test_simulated_hardware_threads_are_one_core(self):
        machine = {"HWLOC_SYNTHETIC": f"pack:1 core:1 pu:{CPUS[-1] + 1}", "HWLOC_THISSYSTEM": "1"}
        self.assert_one_core(**machine)
        self.assertEqual(self.train("--threads", "2", **machine), ("1", "1", "yes"))

    def test_the_kernels_hardware_threads_are_one_core(self):
        (self.folder / "siblings").write_text(f"0-{CPUS[-1]}\n")
        lists = "/sys/devices/system/cpu/cpu*/topology/thread_siblings_list"
        self.assert_one_core(
            prefix=self.with_mounts(f"for list in {lists}; do mount --bind '{self.folder}/siblings' $list; done")
        )

    def test_a_slurm_task_runs_on_the_cores_of_its_allocation(self):
        self.assert_one_core(**ONE_TASK, SLURM_CPUS_PER_TASK="1", SLURM_JOB_CPUS_PER_NODE="1")
        if processors.cores() > 1:
            self.assertEqual(
                self.train(**ONE_TASK, SLURM_CPUS_PER_TASK="2", SLURM_JOB_CPUS_PER_NODE="2"), ("2", "2", "no")
            )

    def test_a_job_step_on_a_node_whose_name_is_not_its_host_name(self):
        if mpi_launcher.mpi_library(TRAIN) != mpi_launcher.OPENMPI:
            self.skipTest("only Open MPI is kept from starting a job step")
        step = {"SLURM_NODELIST": "alias", "SLURMD_NODENAME": "alias", "SLURM_STEP_NUM_TASKS": "4", "SLURM_PROCID": "0"}
        self.train("--ranks", "2", **ONE_TASK | step)
        step |= {"SLURM_STEP_ID": "0", "PMIX_RANK": "0", "PMIX_NAMESPACE": "slurm.pmix.1.0", "PMI_SIZE": "4"}
        self.train("--ranks", "1", **ONE_TASK | step)

    def test_a_site_that_forbids_oversubscription(self):
        self.train(OMPI_MCA_rmaps_base_no_oversubscribe="1")

    def test_ranks_and_result_follow_a_quota(self):
        for files in (
            "echo 150000 100000 >$g/cpu.max",
            "echo 50000 >$g/cpu.cfs_quota_us; echo 100000 >$g/cpu.cfs_period_us",
        ):
            self.assert_one_core(prefix=self.with_mounts(f"g=/sys/fs/cgroup; mount -t tmpfs none $g; {files}"))

    def test_binding_does_not_escape_taskset(self):
        self.addCleanup(os.sched_setaffinity, 0, CPUS)
        os.sched_setaffinity(0, CPUS[-1:])
        command = mpi_launcher.find_launcher(TRAIN).start(["grep", "Cpus_allowed_list", "/proc/self/status"], 1)
        self.assertEqual(
            subprocess.check_output(command, env=launch.environment(), text=True).split()[-1], str(CPUS[-1])
        )
        self.assert_one_core()

    def test_a_small_dev_shm_and_an_awkward_tmpdir_are_avoided(self):
        if mpi_launcher.mpi_library(TRAIN) != mpi_launcher.OPENMPI:
            self.skipTest("only Open MPI can keep its shared memory elsewhere")
        small = self.with_mounts("mount -t tmpfs -o size=64k none /dev/shm")
        (awkward := self.folder / ("a long name, " * 10)).mkdir()
        for variables in (
            {"TMPDIR": str(awkward)},
            {"TMPDIR": "/proc/none"},
            {**ONE_TASK, "SLURM_JOB_CPUS_PER_NODE": "1"},
        ):
            self.train("--ranks", "4", prefix=small, **variables)

    def test_a_foreign_launcher_first_in_path_is_skipped(self):
        for name in ("mpirun", "mpiexec", "mpirun.openmpi"):
            write_file(self.folder / name, "#!/bin/sh\necho 'mpirun (Open MPI) 9.0.0'; exit 1\n", executable=True)
        self.train(PATH=f"{self.folder}:{os.environ['PATH']}")

    def test_one_host_needs_no_ssh(self):
        (path := self.folder / "bin").mkdir()
        for name in filter(shutil.which, ("python3", "ldd", "orted", "prte")):
            (path / name).symlink_to(sys.executable if name == "python3" else shutil.which(name))
        self.train("--ranks", "2", PATH=str(path))
        alone = subprocess.run(
            [TRAIN, *words(SMALL), "--out", self.folder / "x.h5"],
            env=os.environ | {"PATH": str(path)},
            capture_output=True,
            text=True,
            timeout=SECONDS,
        )
        self.assertEqual(alone.returncode, 0, alone.stderr)

    def test_device_runs_take_a_rank_per_gpu_and_may_use_ucx(self):
        subprocess.run(
            [os.environ.get("CC", "gcc"), "-shared", "-fPIC", "-xc", "-", "-o", self.folder / "libcuda.so.1"],
            input=FAKE_DRIVER,
            text=True,
            check=True,
        )
        write_file(self.folder / "mpirun", '#!/bin/sh\necho "$2 ${OMPI_MCA_pml:-any}" >"$0.seen"\n', executable=True)
        write_file(self.folder / "gpu.toml", 'name = "gpu"\nreason = "ranks"\n[[grid]]\ndevice = ["cuda"]\n')
        environment = {name: value for name, value in os.environ.items() if name != "OMPI_MCA_pml"}
        environment.update(
            MPIRUN=shlex.quote(str(self.folder / "mpirun")),
            LD_LIBRARY_PATH=f"{self.folder}:{os.environ.get('LD_LIBRARY_PATH', '')}",
        )

        def launched(visible, *arguments):
            subprocess.run(
                [sys.executable, "-m", "skewbench", *arguments],
                capture_output=True,
                env=environment | {"CUDA_VISIBLE_DEVICES": visible},
                cwd=self.folder,
                timeout=SECONDS,
            )
            seen = (self.folder / "mpirun.seen").read_text().strip()
            (self.folder / "mpirun.seen").unlink()
            return seen

        self.assertEqual(launched("0,2,5", "train", "--device", "cuda"), "3 any")
        self.assertEqual(launched("", "train", "--device", "cuda"), "1 any")
        self.assertEqual(launched("0,1,2,3,4", "train", "--device=cuda", "--workers", "4"), "4 any")
        self.assertEqual(launched("0,2,5", "train", "--workers", "16"), f"{min(16, processors.cores())} ob1")
        self.assertEqual(launched("0,1,2,3,4", "sweep", "run", self.folder / "gpu.toml"), "1 any")
        self.assertEqual(launched("0,2,5", "bench", "comm", "--memory", "host,device"), "3 any")


@pytest.mark.parametrize(
    ("program", "variables", "expected"),
    [("train", {}, "no"), ("mpirun", {}, "unset"), ("train", {"UCX_MEM_EVENTS": "yes"}, "yes")],
)
def test_only_a_single_rank_does_without_the_memory_hooks_of_ucx(tmp_path, program, variables, expected):
    write_file(tmp_path / program, '#!/bin/sh\necho "${UCX_MEM_EVENTS:-unset}"\n', executable=True)
    with mock.patch.dict(os.environ, variables, clear=True):
        started = launch.start_training([str(tmp_path / program)], launch.environment(), stdout=subprocess.PIPE)
    assert started.communicate()[0].decode().strip() == expected


class Leftovers(unittest.TestCase):
    """At the end of a container, the guard dies together with its owner."""

    def make_folder(self, then="pass", prefix=()):
        """Makes a process folder in another process, which `then` goes on. Returns that process and the folder."""
        code = f"from {cleanup.__name__} import process_folder; print(process_folder('/dev/shm'), flush=True); {then}"
        process = subprocess.Popen(
            [*prefix, sys.executable, "-c", code], cwd=ROOT, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )
        self.addCleanup(process.communicate)
        return process, Path(process.stdout.readline().strip())

    def test_a_container_leaves_no_folder_for_long(self):
        container = ["unshare", *(["--map-root-user"] if os.geteuid() else []), "--pid", "--fork", "--mount-proc"]
        if (tried := subprocess.run([*container, "true"], capture_output=True, text=True)).returncode:
            self.skipTest(f"no namespace for processes: {tried.stderr.strip()}")
        _, in_use = self.make_folder("import sys; sys.stdin.read()", container)
        foreign = Path(tempfile.mkdtemp(prefix="skewbench-", dir=in_use.parent))
        self.addCleanup(foreign.rmdir)
        crashed, abandoned = self.make_folder("import os; os._exit(1)", container)
        crashed.wait()
        ended, own = self.make_folder(prefix=container)
        ended.wait()
        self.assertEqual([folder.exists() for folder in (abandoned, own, in_use, foreign)], [False, False, True, True])


class Choices(unittest.TestCase):
    def test_ranks_are_bound_where_each_thread_has_a_core(self):
        def options(*own, **how):
            with (
                mock.patch.multiple("skewbench.launch.mpi_launcher", cores=lambda: 4, owns_cpuset=lambda: True),
                mock.patch.dict(os.environ, clear=True),
            ):
                return " ".join(
                    mpi_launcher.Launcher(["mpirun", *own], mpi_launcher.OPENMPI).start([], **how)[3 + len(own) :]
                )

        self.assertEqual(options(ranks=4), "--oversubscribe --bind-to core")
        self.assertEqual(options(ranks=2, threads=2), "--oversubscribe --map-by slot:PE=2 --bind-to core")
        self.assertEqual(options(ranks=4, bind=False), "--oversubscribe --bind-to none")
        self.assertEqual(options(ranks=2, threads=3), "--oversubscribe --bind-to none --mca mpi_yield_when_idle 1")
        self.assertEqual(options("--oversubscribe", "--bind-to", "socket", ranks=4), "")

    def test_a_job_script_respects_a_module_that_forbids_oversubscription(self):
        with (
            tempfile.TemporaryDirectory() as prefix,
            mock.patch.object(mpi_launcher, "mpi_library", lambda _: mpi_launcher.OPENMPI),
        ):
            cluster = Cluster(launcher=f"{prefix}/bin/mpirun")
            self.assertIn("--oversubscribe", cluster.launch_prefix(TRAIN, 2))
            write_file(Path(prefix, "etc/openmpi-mca-params.conf"), "rmaps_base_no_oversubscribe = 1\n")
            self.assertNotIn("--oversubscribe", cluster.launch_prefix(TRAIN, 2))

    def test_each_launcher_binds_threads_in_its_own_words(self):
        def options(kind, *own):
            return " ".join(
                mpi_launcher.Launcher(["mpiexec", *own], kind).job_prefix(2, "core", 4, False)[1 + len(own) :]
            )

        self.assertEqual(options(mpi_launcher.MPICH), "-np 2 --bind-to core:4")
        self.assertEqual(options(mpi_launcher.MPICH, "-bind-to", "numa"), "-np 2")
        self.assertEqual(options(None), "-np 2 --bind-to none")
        self.assertEqual(options(mpi_launcher.SRUN), "--ntasks=2 --cpu-bind=cores --cpus-per-task=4")
        self.assertEqual(
            options(mpi_launcher.OPENMPI, "--oversubscribe"), "-np 2 --map-by slot:PE=4 --bind-to core:overload-allowed"
        )

    def test_one_rank_needs_a_launcher_only_on_request_or_to_reach_its_node(self):
        def is_direct(**variables):
            with mock.patch.dict(os.environ, {"PATH": os.environ["PATH"], **variables}, clear=True):
                return mpi_launcher.find_launcher(TRAIN).start([TRAIN], 1) == [str(TRAIN)]

        elsewhere = ONE_TASK | {"SLURM_NODELIST": "n[1-2]"}
        self.assertTrue(is_direct())
        self.assertTrue(is_direct(**ONE_TASK))
        self.assertTrue(is_direct(**elsewhere, SLURMD_NODENAME="n1"))
        self.assertFalse(is_direct(**elsewhere))
        self.assertFalse(is_direct(MPIRUN=shlex.join(mpi_launcher.find_launcher(TRAIN).command)))

    def test_srun_is_chosen_in_jobs_if_the_library_has_no_mpirun(self):
        def chosen(library, banner, **variables):
            outputs = {"ldd": f"{library} => /none/lib/{library} (0x0)", "mpirun": banner}
            with (
                mock.patch.object(mpi_launcher, "cached_output", lambda command, *_: outputs[command]),
                mock.patch.object(shutil, "which", lambda name: name if name in ("mpirun", "srun") else None),
                mock.patch.dict(os.environ, variables, clear=True),
            ):
                self.assertEqual(Cluster(launcher="mpirun").launch_prefix(TRAIN, 2)[0], "mpirun")
                in_script = Cluster(modules=["mpi"]).launch_prefix(TRAIN, 2)[0]
                return in_script, " ".join(mpi_launcher.find_launcher(TRAIN).start([], 2, bind=False))

        srun = ("srun", "srun --ntasks 2 --overlap --cpus-per-task=1 --cpu-bind=none")
        self.assertEqual(chosen("libmpi.so.12", "HYDRA", **ONE_TASK), ("mpirun", "mpirun -np 2"))
        self.assertEqual(chosen("libmpi.so.12", "Open MPI", **ONE_TASK), srun)
        self.assertEqual(chosen("libmpi_gnu_123.so.12", "HYDRA", **ONE_TASK), srun)
        self.assertRaisesRegex(Error, "inside salloc", chosen, "libmpi_gnu_123.so.12", "HYDRA")
        self.assertEqual(chosen("libmpi.so.12", "HYDRA", MPIRUN="srun"), srun)

    def test_full_temporary_folders_are_an_error(self):
        with mock.patch.object(shutil, "disk_usage", lambda _: mock.Mock(free=8 << 20)):
            self.assertRaisesRegex(Error, "none of /dev/shm, .* set TMPDIR", cleanup.temporary_base, "/dev/shm")

    def quota(self, groups, files):
        with tempfile.TemporaryDirectory() as folder:
            for name, text in {"groups": groups, **files}.items():
                write_file(Path(folder) / name, text)
            return processors.cpu_quota(f"{folder}/groups", folder)

    def test_a_quota_is_found_in_both_versions_of_control_groups(self):
        second = {"cpu.max": "max 100000", "job/cpu.max": "50000 100000", "job/step/cpu.max": "max 100000"}
        self.assertEqual(self.quota("0::/job/step\n", second), 0.5)
        first = {"cpu,cpuacct/cpu.cfs_quota_us": "150000\n", "cpu,cpuacct/cpu.cfs_period_us": "200000\n"}
        self.assertEqual(self.quota("4:memory:/x\n3:cpu,cpuacct:/docker/0123\n", first), 0.75, "a path of the host")
        first["cpu,cpuacct/cpu.cfs_quota_us"] = "-1\n"
        self.assertEqual(self.quota("3:cpu,cpuacct:/\n", first), math.inf, "no limit")
