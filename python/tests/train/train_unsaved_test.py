"""Runs that cannot save their result, because the disk is full or their file was deleted."""

import os
import tempfile
from pathlib import Path

from tests.train.helpers import (
    SECONDS,
    SMALL,
    TRAIN,
    RunTest,
    is_evaluation,
)


class Unsaved(RunTest):
    LONG = {**SMALL, "eval-every": "0.25", "epochs": "100000", "eval-samples": "8"}

    def test_a_full_disk_at_the_start_or_the_end_gives_one_error(self):
        for blocks, name, left in (
            (2, "full.running.txt", []),  # clang's OpenMP needs a file of 1,024 bytes to start
            (24, "full.h5", ["full.running.txt"]),
        ):  # blocks of 512 bytes
            train = ["env", "UCX_TLS=self", str(TRAIN)]  # MPICH's shared memory would need larger files
            limited = ["sh", "-c", f"trap '' XFSZ; ulimit -f {blocks}; exec \"$@\"", "sh", *train]
            folder = Path(tempfile.mkdtemp(dir=self.folder))
            process = self.start(SMALL, 1, folder / "full.h5", limited)
            output, _ = process.communicate(timeout=SECONDS)
            self.assertRegex(output, rf"train: cannot write .*{name}: .*File too large\n")
            self.assertNotIn("Segmentation", output)
            self.assertEqual((process.returncode, os.listdir(folder)), (1, left))

    def test_a_file_that_is_deleted_ends_the_run_at_the_next_evaluation(self):
        process = self.start(self.LONG, 2, self.folder / "deleted.h5")
        while not is_evaluation(process.stdout.readline()):
            self.assertIsNone(process.poll())
        (self.folder / "deleted.running.txt").unlink()
        output, _ = process.communicate(timeout=SECONDS)
        self.assertRegex(output, r"train: .*deleted\.running\.txt was deleted or replaced")
        self.assertNotIn("rank 0:", output)
        self.assertEqual(process.returncode, 1)
