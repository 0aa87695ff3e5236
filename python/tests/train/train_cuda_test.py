"""Tests --device cuda end to end with BUILD/cuda_on_cpu/bin/train, whose kernels run on the CPU."""

import re
import signal
import subprocess

import h5py
import numpy as np
import pytest

from skewbench.hdf5_file import read_attributes
from skewbench.launch import launch, mpi_launcher
from skewbench.paths import BUILD
from skewbench.results.results_file import read_run
from tests.fixture import capture, wait_for
from tests.train.helpers import TRAIN, TrainTest, words

UNCHECKED = {"SKEWBENCH_CUDA_CHECKS": "0"}
T4 = {"SKEWBENCH_CUDA_CAPABILITY": "7.5"}
SMALL = {
    "dataset": "synthetic:6x6x1,3,60,20",
    "model": "mlp",
    "norm": "none",
    "workers": "4",
    "batch": "5",
    "eval-samples": "10",
    "epochs": "1",
    "device": "cuda",
}
BITS = (
    "train_loss",
    "loss",
    "accuracy",
    "accuracy_top5",
    "loss_of_average",
    "accuracy_of_average",
    "accuracy_by_class",
    "consensus_distance",
    "payload_bytes",
    "trajectory",
)


class CudaTest(TrainTest):
    program = BUILD / "cuda_on_cpu/bin/train"

    def refuse(self, expected_message, options, ranks=2, **environment):
        """A single rank runs without the launcher, which takes a second to exit."""
        self.assert_refused(
            expected_message,
            *words(SMALL | options),
            ranks=ranks if ranks > 1 else None,
            environment=UNCHECKED | environment,
        )

    def result(self, options, ranks, **variables):
        arguments = words({**SMALL, "trajectory": "", **options, "out": str(self.folder / "x.h5")})
        code, _, errors = self.run_train(
            *arguments, ranks=ranks if ranks > 1 else None, environment=UNCHECKED | variables
        )
        self.assertIn(code, (0, [0] * ranks), errors)
        with h5py.File(self.folder / "x.h5", "r") as file:
            bits = {name: file[name][()].tobytes() for name in BITS}
            environment = read_attributes(file["environment"])
        (self.folder / "x.h5").unlink()
        return bits, environment


@pytest.mark.cuda
class Runs(CudaTest):
    def test_bit_identical_results_on_any_number_of_ranks_and_over_any_transport(self):
        bits, environment = self.result({}, 1)
        self.assertIn("on the CPU", environment["device"])
        for ranks, exchange, name in (
            (2, "mpi", "MPI through"),
            (3, "auto", "MPI neighbour collectives through"),
            (3, "nccl", "NCCL"),
        ):
            others, environment = self.result({"exchange": exchange}, ranks)
            self.assertEqual([key for key in BITS if others[key] != bits[key]], [], f"{ranks} ranks, {exchange}")
            self.assertRegex(environment["exchange"], f"^{name}")

    def test_only_the_whole_run_and_its_evaluations_are_timed_also_after_a_restart(self):
        options = words(SMALL | {"epochs": "50", "out": str(self.folder / "x.h5")})
        with subprocess.Popen([self.program, *options], env=launch.environment() | UNCHECKED) as process:
            wait_for((self.folder / "x.running.txt").exists)
            process.send_signal(signal.SIGUSR1)
        self.assertIn("resuming", self.run_train(*options, ranks=2, environment=UNCHECKED)[1])
        rows = read_run(self.folder / "x.h5").rows
        timed = {name for name in rows if name.startswith("seconds_") and np.isfinite(rows[name][-1]).any()}
        self.assertEqual(timed, {"seconds_total", "seconds_evaluation"})
        self.refuse("--trace .* cannot time a GPU", {"trace": str(self.out / "x.json")}, ranks=1)

    def test_precision_selects_the_version_of_its_name(self):
        found = {name: self.result({"precision": name}, 1)[0]["trajectory"] for name in ("fp32", "3xtf32", "tf32")}
        self.assertEqual(len(set(found.values())), 3)
        self.assertTrue(found["tf32"] == self.result({"kernels": "hand:linear=tf32"}, 1)[0]["trajectory"])

    def test_graphs_streams_and_short_memory_keep_the_bits(self):
        runs = [
            self.result({"cuda-graph": "off", "cuda-streams": "1"}, 1),
            self.result({"cuda-streams": "9"}, 1),
            self.result({}, 1, SKEWBENCH_CUDA_MEMORY="900000"),
        ]
        self.assertEqual(
            [(used["cuda_graph"], used["cuda_streams"]) for _, used in runs], [("off", "1"), ("on", "4"), ("on", "2")]
        )
        self.assertEqual([key for bits, _ in runs for key in BITS if bits[key] != runs[0][0][key]], [])

    def test_the_hosts_gradients_give_the_hosts_bits(self):
        device, _ = self.result({"kernels": "ref"}, 2)
        host, environment = self.result({"kernels": "ref", "device": "host"}, 2)
        self.assertEqual([key for key in BITS if key != "consensus_distance" and device[key] != host[key]], [])
        self.assertEqual((environment["device"], environment["exchange"]), ("host", "shared memory"))

    def test_evaluation_before_mixing_and_local_epochs_give_the_hosts_bits(self):
        rounds = {"topology": "complete", "epochs": "2", "skew": "quantity:5"}
        for options in (
            {"eval-point": "before_mixing", "eval-gossip": "2"},
            {"algorithm": "fedavg:epochs=1,momentum=reset,mu=0.1,nova=on", **rounds},
            {"algorithm": "scaffold:epochs=1", **rounds},
            {"algorithm": "diloco:epochs=1", "optimizer": "adamw", **rounds},
        ):
            device, host = (
                self.result({**options, "kernels": "ref", "device": name}, 2)[0] for name in ("cuda", "host")
            )
            self.assertEqual([key for key in BITS if key != "consensus_distance" and device[key] != host[key]], [])

    def test_resnet20_trains_with_each_norm_on_a_t4(self):
        one_step = {
            "model": "resnet20",
            "dataset": "synthetic:12x12x1,2,2,2",
            "workers": "1",
            "batch": "2",
            "eval-samples": "2",
        }
        for norm in ("group", "batch", "batch_renorm", "evo_norm", "evo_norm_first"):
            losses = []
            for device in ("cuda", "host"):
                bits, _ = self.result(one_step | {"norm": norm, "device": device, "lr": "0.001"}, 1, **T4)
                losses.append(np.frombuffer(bits["loss"]))
            np.testing.assert_allclose(*losses, rtol=1e-3, equal_nan=False, err_msg=norm)

    def test_a_version_can_be_named(self):
        first, _ = self.result({"kernels": "hand:linear=direct,mix=strided"}, 1)
        self.assertEqual(first["payload_bytes"], self.result({}, 1)[0]["payload_bytes"])


@pytest.mark.cuda
@pytest.mark.parametrize(
    ("fault", "options", "expected"),
    [
        ("init_error", "", "rank 1: ncclCommInitRank failed"),
        ("round_error", "", "rank 1: a round of ncclSend and ncclRecv failed"),
        ("round_error,abort_hang", "", "rank 1: a round of ncclSend and ncclRecv failed"),
        ("stream_hang,late_error", "", "rank 1.*: NCCL's work on the GPU failed: remote process"),
        ("stream_hang,late_error", "--algorithm all_reduce_sgd --all-reduce library", "NCCL's work on the GPU failed"),
        ("init_hang", "--timeout 4", "waits in ncclCommInitRank"),
        ("stream_hang", "--timeout 4", "waits for NCCL"),
        ("stream_hang", "--timeout 4 --algorithm all_reduce_sgd --all-reduce library", "waits for NCCL"),
    ],
)
def test_a_fault_in_nccl_ends_the_run_and_names_the_remedies(fault, options, expected, tmp_path):
    program = [CudaTest.program, *words(SMALL), *options.split(), "--exchange=nccl", "--out", tmp_path / "x.h5"]
    command = mpi_launcher.find_launcher(CudaTest.program).start(program, 2, bind=False)
    code, output = capture(command, env=launch.environment() | UNCHECKED | {"SKEWBENCH_NCCL_FAULT": fault})
    assert code != 0
    assert ("timed out" in output) == ("--timeout" in options), output
    assert re.search(f"{expected}.*NCCL_DEBUG=WARN.*--exchange staged", output), output


@pytest.mark.cuda
def test_the_gpu_is_selected_before_mpi_starts(tmp_path):
    """The first call of CUDA rejects the emulator's setting, and MPI_Init would reject that of Open MPI."""
    if mpi_launcher.mpi_library(CudaTest.program) != mpi_launcher.OPENMPI:
        pytest.skip("needs Open MPI")
    broken = launch.environment() | {"SKEWBENCH_CUDA_ORDER": "sideways", "OMPI_MCA_pml": "none"}
    command = [CudaTest.program, *words(SMALL), "--out", tmp_path / "x.h5"]
    assert "sideways" in capture(command, env=broken | {"SLURM_LOCALID": "1"})[1]
    assert "sideways" not in capture(command, env=broken)[1]


@pytest.mark.cuda
class Refusals(CudaTest):
    def test_no_device(self):
        self.refuse("--device cuda: there is no CUDA device", {}, SKEWBENCH_CUDA_DEVICES="0")

    def test_a_driver_older_than_the_toolkit(self):
        self.refuse(
            r"the NVIDIA driver supports CUDA 11\.0, older than the toolkit's CUDA \d+\.\d+",
            {},
            ranks=1,
            SKEWBENCH_CUDA_DRIVER="11.0",
        )

    def test_what_older_gpus_lack(self):
        self.refuse(r"tf32 needs compute capability 8\.0 .* has 7\.5", {"precision": "3xtf32"}, ranks=1, **T4)
        self.refuse(r"6\.1, but the kernels need 7\.0", {}, SKEWBENCH_CUDA_CAPABILITY="6.1")

    def test_not_enough_device_memory(self):
        self.refuse(
            r"not enough device memory: \d+ bytes requested, \d+ of \d+ are free, rank \d of 2, case train:",
            {},
            SKEWBENCH_CUDA_MEMORY="20000",
        )

    def test_two_ranks_on_one_gpu_fail_the_preflight(self):
        self.refuse("ranks 0 and 1 share GPU", {"preflight": ""}, SKEWBENCH_CUDA_SHARED_DEVICE="1")

    def test_mig_instances_cannot_use_nccl_but_pass_the_preflight(self):
        self.refuse("a whole GPU per rank, but ranks 0 and 1 share", {"exchange": "nccl"}, SKEWBENCH_CUDA_MIG="1")
        self.result({"preflight": ""}, 2, SKEWBENCH_CUDA_MIG="1")

    def test_graph_and_stream_options(self):
        self.refuse("--cuda-graph must be on or off, not yes", {"cuda-graph": "yes"}, ranks=1)
        self.refuse("--cuda-streams must be from 1 to 32, not 0", {"cuda-streams": "0"}, ranks=1)
        self.refuse("--cuda-streams 2 requires --device cuda", {"cuda-streams": "2", "device": "host"}, ranks=1)

    def test_no_cudnn(self):
        self.refuse("--kernels vendor: .*", {"kernels": "vendor"}, ranks=1)

    def test_versions_and_names(self):
        for expected_message, kernels in (
            ("'conv2d_forwrd'; did you mean 'conv2d_forward'", "hand:conv2d_forwrd=direct"),
            ("version of linear_forward .dircet.; did you mean .direct.", "hand:linear_forward=dircet"),
            ("'linear' .* OPERATION=VERSION", "hand:linear"),
            ("twice", "hand:mix=strided,mix=strided"),
            ("versions are missing", "hand:"),
            ("only hand takes versions", "vendor:mix=strided"),
            ("'hnad'", "hnad"),
        ):
            self.refuse(expected_message, {"kernels": kernels}, ranks=1)

    def test_doubles_stay_on_the_host(self):
        self.refuse("quadratics are in double", {"dataset": "quadratics", "model": "quadratics"}, ranks=1)

    def test_the_real_cuda_build_reports_a_missing_gpu(self):
        self.program = TRAIN
        code, _, output = self.run_train(*words(SMALL), "--out", str(self.out / "x.h5"))
        if code == 0:
            self.skipTest("this machine has a GPU")
        self.assertRegex(output, r"train: --device cuda: (there is no CUDA device|the NVIDIA driver)")
