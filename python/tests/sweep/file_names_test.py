"""Tests that result files have short names, and that sweeps and the driver both find them by their ID."""

import os
import re
import subprocess

import pytest

from skewbench import file_names, paths
from skewbench.sweep import case_state, sweep_file
from skewbench.sweep.case import Case
from skewbench.sweep.expansion import expand
from tests.sweep.fake_driver import Workspace, stem
from tests.train.helpers import TrainTest, small

CASE = "train:fashion_mnist/lenet/group/ring/n16/iid/d_psgd/seed1"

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


def test_any_values_give_a_short_name_that_needs_no_quotes():
    config = dict.fromkeys(file_names.WORD_ORDER, "-.file:grün 'x'*" + "y" * 200)
    assert re.fullmatch(r"(?a)\w[\w.-]{8,72}", file_names.stem(CASE, config, config))


def test_an_added_axis_keeps_the_results_under_their_names(tmp_path):
    work = Workspace(tmp_path)
    work.write('[[grid]]\nskew = ["iid", "label"]\n')
    work.sweep("run")
    work.write('[[grid]]\nskew = ["iid", "label"]\nseed = [1, 2]\n')
    assert "2 finished, 2 missing" in work.sweep("status")
    assert "4 finished" in work.sweep("run")
    assert sorted(path.stem[:-9] for path in work.results.glob("*.h5")) == ["iid", "iid-seed2", "label", "label-seed2"]


@pytest.mark.parametrize("suffix", ["running.txt", "step-7.checkpoint", "log"])
def test_an_unfinished_case_keeps_its_name(tmp_path, suffix):
    (tmp_path / f"{stem('iid')}.{suffix}").touch()
    assert case_state.Folder(tmp_path).find(Case(CASE, {})) == stem("iid")


def test_a_queued_case_keeps_its_name(tmp_path, monkeypatch):
    monkeypatch.setattr(case_state, "slurm_queue", lambda _: {stem("iid"): case_state.SlurmJob("7_1", "PENDING")})
    assert case_state.Folder(tmp_path).find(Case(CASE, {})) == stem("iid")


def test_cases_with_the_same_id_are_kept_apart(tmp_path, monkeypatch):
    work = Workspace(tmp_path)
    work.write('[[grid]]\nskew = ["iid", "label"]\n')
    (tmp_path / "iid-00000000.h5").touch()
    monkeypatch.setattr(paths, "BUILD", tmp_path / "build")
    monkeypatch.setattr(file_names, "run_id", lambda _: "00000000")
    snapshot = case_state.Folder(tmp_path)
    states = [snapshot.state(snapshot.find(case))[0] for case in expand(sweep_file.load(work.file)).cases]
    assert states == ["COMPLETE", "MISSING"]


class DriverNamesTest(TrainTest):
    def test_an_out_folder_takes_a_long_case_and_shares_its_digits_with_sweeps(self):
        schedule = ",".join(f"decay:0.{epoch}:0.987654321" for epoch in range(11, 20))
        options = [*small(skew="label:100", **{"lr-schedule": schedule}), "--variant", "ranks=1"]
        digits = file_names.run_id(self.run_train(*options, "--show-case")[1].strip() + " ranks=1")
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
