"""Tests that result files have short names, and that sweeps and the driver both find them by checksum."""

import os
import subprocess
import unittest
from unittest import mock

from skewbench.analysis.sweeps import case_state, file_names, sweep_file
from skewbench.jobs.tests.run.sweep_test import FakeDriver, stem
from skewbench.jobs.tests.train.train_cli_test import TrainTest, small

CASE = "train:fashion_mnist/lenet/group/ring/n16/iid/d_psgd/seed1"
LONG_STEM = "train_fashion_mnist_lenet_group_ring_n16_iid_d_psgd_seed1"

# A preload library that rejects names of more than 143 characters, as eCryptfs does.
SHORT_NAMES = """
#include <cerrno>
#include <cstring>
#include <dlfcn.h>
#define LIMIT(name) extern "C" int name(const char* path, int flags, int mode) { \\
  if (strlen(basename(path)) > 143) return errno = ENAMETOOLONG, -1; \\
  return reinterpret_cast<int (*)(const char*, int, ...)>(dlsym(RTLD_NEXT, #name))(path, flags, mode); }
LIMIT(open) LIMIT(open64)
"""


class WordsTest(unittest.TestCase):
    def test_any_values_give_a_short_name_that_needs_no_quotes(self):
        config = {option: "-.file:grün 'x'*" + "y" * 200 for option in file_names.FIRST}
        self.assertRegex(file_names.stem(CASE, config, config), r"(?a)^\w[\w.-]{8,72}$")

    def test_the_long_name_includes_the_variant(self):
        self.assertEqual(file_names.long_stem(f"{CASE} ranks=2,mpi=tcp"), f"{LONG_STEM}_ranks2_mpi-tcp")


class SweepNamesTest(FakeDriver):
    def test_an_added_axis_keeps_results_under_short_and_long_names(self):
        self.write('[[grid]]\nskew = ["iid", "label"]\n')
        self.sweep("run")
        folder = self.results / "trial"
        (folder / f"{stem('iid')}.h5").rename(folder / f"{LONG_STEM}.h5")
        self.write('[[grid]]\nskew = ["iid", "label"]\nseed = [1, 2]\n')
        self.assertIn("2 COMPLETE, 2 MISSING", self.sweep("status")[1])
        self.assertIn("4 PASSED", self.sweep("run")[1])
        self.assertEqual(len(self.starts()), 4)
        self.assertEqual(
            sorted(path.stem[:-9] for path in folder.glob("*-*.h5")), ["iid-seed2", "label", "label-seed2"]
        )

    def test_unfinished_and_queued_cases_keep_their_names(self):
        for earlier in (stem("iid"), LONG_STEM):
            for suffix in ("running.h5", "step-7.checkpoint", "log"):
                (path := self.root / f"{earlier}.{suffix}").touch()
                self.assertEqual(case_state.Folder(self.root).find(sweep_file.Case(CASE, {})), earlier)
                path.unlink()
            with mock.patch.object(case_state, "slurm_queue", return_value={earlier: ("7_1", "PENDING")}):
                self.assertEqual(case_state.Folder(self.root).find(sweep_file.Case(CASE, {})), earlier)

    def test_cases_with_the_same_digits_are_kept_apart(self):
        self.write('[[grid]]\nskew = ["iid", "label"]\n')
        (self.root / "iid-00000000.h5").touch()
        with mock.patch.object(file_names, "digits", return_value="00000000"):
            now, cases = case_state.Folder(self.root), sweep_file.read(self.file, self.bin / "train").cases
            self.assertEqual([now.state(now.find(case))[0] for case in cases], ["COMPLETE", "MISSING"])


class DriverNamesTest(TrainTest):
    def test_an_out_folder_takes_a_long_case_and_shares_its_digits_with_sweeps(self):
        schedule = ",".join(f"decay:0.{epoch}:0.987654321" for epoch in range(11, 20))
        options = [*small(skew="label:100", **{"lr-schedule": schedule}), "--variant", "ranks=1"]
        digits = file_names.digits(self.run_train(*options, "--show-case")[1].strip() + " ranks=1")
        code, _, errors = self.run_train(*options, "--out", f"{self.out}/")
        self.assertEqual(code, 0, errors)
        (result,) = self.out.iterdir()
        self.assertEqual(result.name, f"ring-d_psgd-label100-{digits}.h5")
        result.rename(self.out / f"lr0.1-{digits}.h5")
        self.assertIn(f"lr0.1-{digits}.h5 exists already", self.run_train(*options, "--out", f"{self.out}/")[2])

    def test_a_name_without_room_for_checkpoints_is_refused_at_the_start(self):
        library = self.folder / "short.so"
        subprocess.run(
            f"{os.environ.get('CXX', 'c++')} -shared -fPIC -x c++ - -ldl -o {library.name}",
            shell=True,
            cwd=self.folder,
            input=SHORT_NAMES,
            text=True,
            check=True,
        )
        preload = {"LD_PRELOAD": str(library), "ASAN_OPTIONS": "verify_asan_link_order=0:detect_leaks=0"}
        code, _, errors = self.run_train(*small(), "--out", f"{self.out}/{'x' * 130}.h5", environment=preload)
        self.assertEqual((code, list(self.out.iterdir())), (1, []))
        self.assertIn("needs a shorter name", errors)
