"""The ranks of a host keep one copy of the images, or else their own."""

import contextlib
import os
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

import numpy as np

from skewbench.launch import signals
from tests.train.helpers import ENDLESS, SMALL, TRAIN, RunTest, contents, is_evaluation, rank_of

RANKS = 4
CIFAR_BYTES = 60_000 * 32 * 32 * 3


def bytes_of_ranks(launcher):
    """Returns each rank's proportional set size, in which a shared page is divided among its users."""
    sizes = []
    for member in signals.session_members(launcher.pid):
        if rank_of(member) is not None:
            with contextlib.suppress(OSError):  # a short-lived child of a rank
                text = Path(f"/proc/{member}/smaps_rollup").read_text()
                sizes += [1024 * int(size) for size in re.findall(r"(?m)^Pss: +(\d+) kB", text)]
    return sizes


class OneCopy(RunTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        records = np.random.default_rng(1).integers(256, size=(10_000, 1 + 32 * 32 * 3), dtype=np.uint8)
        records[:, 0] %= 10
        records.tofile(cls.folder / "test_batch.bin")
        for number in range(1, 6):
            (cls.folder / f"data_batch_{number}.bin").symlink_to("test_batch.bin")
        cls.cifar = {"dataset": "cifar10", "data": str(cls.folder), "model": "logistic", "eval-full": "0"}

    def test_the_ranks_together_take_little_more_than_the_images_even_while_loading(self):
        process = self.start(ENDLESS | self.cifar | {"holdout": "10000"}, RANKS, self.folder / "endless.h5")
        peak = 0
        with process, ThreadPoolExecutor() as pool:
            try:
                has_begun = pool.submit(any, map(is_evaluation, process.stdout))
                while wait([has_begun], timeout=0.02).not_done:
                    peak = max(peak, sum(bytes_of_ranks(process)))
                in_training = bytes_of_ranks(process)
            finally:
                signals.end(process, 1)
        self.assertEqual((has_begun.result(), len(in_training)), (True, RANKS))
        self.assertLess(max(peak, sum(in_training)), 1.75 * CIFAR_BYTES)

    def test_ranks_that_cannot_share_load_their_own_with_bit_identical_results(self):
        options = SMALL | self.cifar | {"holdout": "100", "epochs": "4steps", "exchange": "neighbours"}
        self.run_train(options, 2, self.folder / "shared.h5")
        small_files = ["bash", "-c", 'ulimit -f 140000; exec "$@"', "bash", str(TRAIN)]  # kB; the images take 150,000
        process = self.start(options, 2, self.folder / "own.h5", train=small_files)
        output, _ = process.communicate(timeout=200)
        self.assertEqual(process.returncode, 0, output)
        self.assert_bit_identical(contents(self.folder / "own.h5")[0], contents(self.folder / "shared.h5")[0])


class BeyondTheMemory(RunTest):
    """A ResNet-50 has 94 MB. D-PSGD keeps several vectors per worker."""

    LARGE = {"dataset": "synthetic:32x32x3,10,400,10", "model": "resnet50", "workers": "100", "batch": "2"}

    def refusal(self, options, ranks, shell, prefix=()):
        """Returns the only message of a run whose ranks start after a command of the shell."""
        train = [*prefix, "sh", "-ec", f'{shell}; exec "$@"', "sh", str(TRAIN)]
        process = self.start(options, ranks, self.folder / "large.h5", train=train)
        output, _ = process.communicate(timeout=200)
        messages = [line for line in output.splitlines() if line.startswith("train: ")]
        self.assertEqual((process.returncode, len(messages)), (1, 1), output)
        return messages[0]

    def with_files(self, files):
        """Returns the arguments of refusal() for a private /sys/fs/cgroup, or /proc/meminfo."""
        prefix = ["unshare", "--mount", *(["--map-root-user"] if os.geteuid() else [])]
        shell = f"g=/sys/fs/cgroup; mount -t tmpfs none $g; {files}; mount --bind $g/meminfo /proc/meminfo"
        if subprocess.run([*prefix, "sh", "-ec", shell], capture_output=True).returncode:
            self.skipTest("no private mounts")
        return shell, prefix

    def test_the_message_counts_all_vectors_and_the_activations(self):
        message = self.refusal(self.LARGE, 1, "ulimit -v 2000000")
        self.assertGreater(float(re.search(r"needs at least (\S+) GB of memory", message)[1]), 2 * 100 * 0.094)
        message = self.refusal(self.LARGE | {"algorithm": "choco"}, 1, "ulimit -v 2000000")  # it allocates messages
        self.assertGreater(float(re.search(r"needs at least (\S+) GB of memory", message)[1]), 5 * 100 * 0.094)
        one_batch = {"dataset": "synthetic:32x32x3,10,4000,10", "model": "resnet20", "workers": "1", "batch": "4000"}
        self.assertRegex(self.refusal(one_batch | {"norm": "batch"}, 1, "ulimit -v 1500000"), "GB .* one rank, .*-v")

    def test_ranks_that_would_each_fit_are_refused_together(self):
        options = self.LARGE | {"model": "resnet20", "workers": "200"}  # 220 MB for a vector of each
        machine = "echo MemAvailable: {} kB >$g/meminfo"
        group = "mkdir $g/memory; echo 450000000 | tee $g/memory.max >$g/memory/memory.limit_in_bytes"
        for files, limit in [(machine.format(440_000), "machine"), (f"{machine.format(10**8)}; {group}", "container")]:
            self.assertRegex(self.refusal(options, 2, *self.with_files(files)), f"on one host, but .*{limit} leaves 45")

    def test_other_allocations_name_the_limit_too(self):
        options = SMALL | {"dataset": "synthetic:100x100x3,10,60000,10"}
        self.assertRegex(self.refusal(options, 1, "ulimit -v 1500000"), "needs at least 1.80 GB more, but ulimit -v")
