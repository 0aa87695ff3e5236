"""How the driver's ranks start: the thread level that they ask of MPI, and ranks that differ from the others."""

import os
import subprocess

import h5py

from skewbench.jobs.tests.train.helpers import SECONDS, SMALL, TRAIN, RunTest

WITHOUT_THREADS = """int PMPI_Init_thread(int*, char***, int, int*);
int MPI_Init_thread(int* argc, char*** argv, int required, int* provided) {
  const int code = PMPI_Init_thread(argc, argv, required, provided);
  *provided = 0;  /* MPI_THREAD_SINGLE */
  return code;
}
"""


class Start(RunTest):
    def run_with(self, variable, options=SMALL):
        """Runs three ranks, of which rank 1 has `variable` (NAME=VALUE). Returns exit code, output and result path."""
        out = self.folder / f"{len(list(self.folder.iterdir()))}.h5"
        train = (
            "sh",
            "-c",
            f'[ "$OMPI_COMM_WORLD_RANK$PMI_RANK" != 1 ] || export {variable}; exec "$0" "$@"',
            str(TRAIN),
        )
        process = self.start(options, 3, out, train)
        output, _ = process.communicate(timeout=SECONDS)
        return process.returncode, output, out

    def test_another_instruction_set_is_recorded_and_fails_the_preflight(self):
        if os.uname().machine != "x86_64":
            self.skipTest("the test knows x86-64 processors only")
        sentence = r"the ranks differ in instruction_set \(AVX.*: 0 2, SSE4.1: 1\)"
        code, output, out = self.run_with("ONEDNN_MAX_CPU_ISA=SSE41")
        self.assertEqual(code, 0, output)
        self.assertRegex(output, f"WARNING: {sentence}")
        with h5py.File(out, "r") as file:
            self.assertRegex(file["environment"].attrs["instruction_set"], r"^AVX.*: 0 2, SSE4.1: 1$")
            self.assertRegex(file["environment"].attrs["warning"], sentence)

        code, output, out = self.run_with("ONEDNN_MAX_CPU_ISA=SSE41", SMALL | {"preflight": ""})
        self.assertNotEqual(code, 0)
        self.assertRegex(output, f"(?m)^train: {sentence}")
        self.assertFalse(out.exists())

    def test_a_wrong_switch_for_heartbeats_gets_one_sentence(self):
        code, output, _ = self.run_with("SKEWBENCH_HEARTBEATS=no")
        self.assertNotEqual(code, 0)
        self.assertEqual(output.count("train: SKEWBENCH_HEARTBEATS must be on or off, not no\n"), 1, output)

    def test_a_library_without_threads_is_refused(self):
        library = self.folder / "without_threads.so"
        subprocess.run(
            [os.environ.get("CC", "gcc"), "-shared", "-fPIC", "-xc", "-", "-o", library],
            input=WITHOUT_THREADS,
            text=True,
            check=True,
        )
        code, output, _ = self.run_with(f"LD_PRELOAD={library} ASAN_OPTIONS=verify_asan_link_order=0")
        self.assertNotEqual(code, 0)
        self.assertIn("MPI_THREAD_FUNNELED is needed", output)
