"""The ranks of a host keep one copy of the images, or else their own."""

import contextlib
import re
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

import numpy as np

from skewbench.launch import launch
from tests.train.helpers import ENDLESS, SMALL, TRAIN, RunTest, contents, is_evaluation, rank_of

RANKS = 4
CIFAR_BYTES = 60_000 * 32 * 32 * 3


def bytes_of_ranks(launcher):
    """Returns each rank's proportional set size, in which a shared page is divided among its users."""
    sizes = []
    for member in launch.session_members(launcher.pid):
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
                launch.end(process, 1)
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
