"""Runs under several MPI libraries.

Each launcher forwards a stop request and returns the exit code, a run resumes under another library with the same
bits, and the program rejects a launcher from the wrong library.
"""

import os
import shutil
import signal

from skewbench.launch import launch, mpi_launcher
from skewbench.paths import BUILD
from tests.train.helpers import SECONDS, SMALL, TRAIN, RunTest, contents, is_evaluation

OTHER = BUILD.with_name(f"{BUILD.name}-other-mpi") / "bin/train"
LONG = {**SMALL, "eval-every": "0.25", "epochs": "200", "eval-samples": "8"}


class Libraries(RunTest):
    def test_a_run_resumes_under_another_library_with_bit_identical_results(self):
        if not os.environ.get("SKEWBENCH_TEST_FULL") or not OTHER.exists():
            self.skipTest(
                "needs a second build: run make test-full with both mpicxx.openmpi and mpicxx.mpich installed"
            )
        self.assertNotEqual(*map(mpi_launcher.mpi_library, (TRAIN, OTHER)))
        undisturbed, out = self.folder / "undisturbed.h5", self.folder / "stopped.h5"
        self.run_train(LONG, 2, undisturbed)
        for program in (TRAIN, OTHER):
            launcher = mpi_launcher.find_launcher(program)
            process, seen = self.start(LONG, 2, out, (str(program),), launcher), 0
            while seen < 5 and (line := process.stdout.readline()):
                seen += is_evaluation(line)
            process.send_signal(signal.SIGUSR1)
            output, _ = process.communicate(timeout=SECONDS)
            self.assertIn(
                process.returncode, (42, 0) if launcher.kind == mpi_launcher.MPICH else (42,), output
            )  # python/skewbench/sweep/slurm.py knows why
            self.assertFalse(out.exists())
            self.assertRegex(output, r"(?m)^stopped on request after step \d+")
        self.run_train(LONG, 2, out)
        self.assert_bit_identical(contents(out)[0], contents(undisturbed)[0])

    def test_the_launcher_of_another_library_is_refused(self):
        foreign = "mpirun.openmpi" if self.launcher.kind == mpi_launcher.MPICH else "mpirun.mpich"
        if not shutil.which(foreign):
            self.skipTest(f"there is no {foreign}")
        process = self.start(SMALL, 2, self.folder / "x.h5", launcher=mpi_launcher.Launcher([foreign], None))
        output, _ = process.communicate(timeout=SECONDS)
        self.assertRegex(
            output, r"(?m)^train: the launcher started 2 processes \(\w+\), but MPI sees one: it belongs to another MPI"
        )
        self.assertNotEqual(process.returncode, 0)
        self.assertEqual(output.count("train:"), 1)

    def test_a_late_rank_0_still_reports_a_wrong_option(self):
        late = ("sh", "-c", '[ "$OMPI_COMM_WORLD_RANK$PMI_RANK" != 0 ] || sleep 0.3; exec "$0" "$@"', str(TRAIN))
        no_grace = launch.environment() | {"OMPI_MCA_odls_base_sigkill_timeout": "0"}  # makes Open MPI 4 kill at once
        process = self.start({"no-such-option": "1"}, 2, self.folder / "x.h5", late, env=no_grace)
        output, _ = process.communicate(timeout=SECONDS)
        self.assertRegex(output, r"(?m)^train: .*no-such-option")
        self.assertNotEqual(process.returncode, 0)
