"""How the driver's ranks start: the thread level that they ask of MPI, ranks that differ, and their collectives."""

import os
import subprocess

import h5py

from skewbench.hdf5_file import read_attributes
from skewbench.launch import launch
from skewbench.sweep.driver_log import unwrapped
from tests.train.helpers import SECONDS, SMALL, TRAIN, RunTest, is_evaluation

WITHOUT_THREADS = """int PMPI_Init_thread(int*, char***, int, int*);
int MPI_Init_thread(int* argc, char*** argv, int required, int* provided) {
  const int code = PMPI_Init_thread(argc, argv, required, provided);
  *provided = 0;  /* MPI_THREAD_SINGLE */
  return code;
}
"""

SLOW_AFTER_FINALIZE = """#include <unistd.h>
int PMPI_Finalize(void);
int MPI_Finalize(void) {
  const int code = PMPI_Finalize();
  usleep(300000);
  return code;
}
"""

# Gives each rank a host of its own, and logs rank 0's blocking collectives between hosts to $COLLECTIVES.
# Every argument fits a long, so this needs no header of the MPI in use.
COUNTING = r"""#include <stdio.h>
#include <stdlib.h>
int PMPI_Comm_rank(long, int*), PMPI_Comm_size(long, int*);
static int log_call(const char* name, long communicator) {
  int rank, size;
  PMPI_Comm_rank(communicator, &rank);
  PMPI_Comm_size(communicator, &size);
  if (rank > 0 || size == 1) return rank;
  FILE* log = fopen(getenv("COLLECTIVES"), "a");
  fprintf(log, "%s\n", name);
  fclose(log);
  return rank;
}
#define PARAMETERS long a0, long a1, long a2, long a3, long a4, long a5, long a6, long a7, long a8, long a9
#define LOG(NAME, COMMUNICATOR) \
  int PMPI_##NAME(PARAMETERS); \
  int MPI_##NAME(PARAMETERS) { \
    log_call(#NAME, COMMUNICATOR); \
    return PMPI_##NAME(a0, a1, a2, a3, a4, a5, a6, a7, a8, a9); \
  }
LOG(Allgather, a6) LOG(Allgatherv, a7) LOG(Allreduce, a5) LOG(Alltoall, a6) LOG(Barrier, a0) LOG(Bcast, a4)
LOG(Comm_dup, a0) LOG(Comm_split, a0) LOG(Dist_graph_create_adjacent, a0) LOG(Gather, a7) LOG(Gatherv, a8)
LOG(Reduce, a6) LOG(Ineighbor_alltoallw, a8)
int MPI_Comm_split_type(long parent, int type, int key, long info, long host) {
  return PMPI_Comm_split(parent, log_call("Comm_split_type", parent), key, host, 0, 0, 0, 0, 0, 0);
}
"""


def preloading(source, library):
    """Compiles C source into `library`. Returns the variables that preload it, each as NAME=VALUE."""
    compiler = [os.environ.get("CC", "gcc"), "-shared", "-fPIC", "-xc", "-", "-o", library]
    subprocess.run(compiler, input=source, text=True, check=True)
    return [f"LD_PRELOAD={library}", "ASAN_OPTIONS=verify_asan_link_order=0:detect_leaks=0"]


class SeveralHosts(RunTest):
    def start_counting(self, name, changes):
        variables = [*preloading(COUNTING, self.folder / f"{name}.so"), f"COLLECTIVES={self.folder / name}.log"]
        return self.start(SMALL | changes, 3, self.folder / f"{name}.h5", ("env", *variables, str(TRAIN)))

    def test_the_start_has_12_blocking_collectives_and_an_evaluation_3(self):
        process = self.start_counting("counted", {"epochs": "3steps", "eval-every": "2steps"})
        output, _ = process.communicate(timeout=SECONDS)
        self.assertEqual(process.returncode, 0, output)
        # The first neighbour collective probes the library. Each further one is a step's gossip.
        parts = [part.split() for part in (self.folder / "counted.log").read_text().split("Ineighbor_alltoallw")]
        before_probe, after_probe, plain_step, evaluation, _ = parts
        self.assertEqual(len(before_probe + after_probe), 12, parts)
        self.assertEqual(plain_step, [])
        self.assertEqual(len(evaluation), 3, parts)

    def test_a_row_that_cannot_be_written_ends_all_ranks(self):
        process = self.start_counting("deleted", {"epochs": "100000", "eval-samples": "8"})
        while not is_evaluation(process.stdout.readline()):
            self.assertIsNone(process.poll())
        (self.folder / "deleted.running.txt").unlink()
        output, _ = process.communicate(timeout=SECONDS)
        self.assertRegex(output, r"train: rank 0: .*deleted\.running\.txt was deleted or replaced")
        self.assertEqual(process.returncode, 1)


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
        return process.returncode, unwrapped(output), out

    def test_another_instruction_set_is_recorded_and_fails_the_preflight(self):
        if os.uname().machine != "x86_64":
            self.skipTest("the test knows x86-64 processors only")
        expected_message = r"the ranks differ in instruction_set \(AVX.*: 0 2, SSE4.1: 1\)"
        code, output, out = self.run_with("SKEWBENCH_MAX_CPU_ISA=SSE41")
        self.assertEqual(code, 0, output)
        self.assertRegex(output, f"WARNING: {expected_message}")
        with h5py.File(out, "r") as file:
            self.assertRegex(read_attributes(file["environment"])["instruction_set"], r"^AVX.*: 0 2, SSE4.1: 1$")
            self.assertRegex(read_attributes(file["environment"])["warning"], expected_message)

        code, output, out = self.run_with("SKEWBENCH_MAX_CPU_ISA=SSE41", SMALL | {"preflight": ""})
        self.assertNotEqual(code, 0)
        self.assertRegex(output, f"(?m)^train: {expected_message}")
        self.assertFalse(out.exists())

    def test_variables_of_onednn_only_make_it_print(self):
        options = SMALL | {"model": "lenet", "dataset": "synthetic:16x16x3,10,64,16", "epochs": "2steps", "batch": "4"}
        variables = "ONEDNN_MAX_CPU_ISA=SSE41 DNNL_CPU_ISA_HINTS=PREFER_YMM DNNL_DEFAULT_FPMATH_MODE=bf16"
        code, output, out = self.run_with(f"{variables} ONEDNN_VERBOSE=1", options)
        self.assertEqual(code, 0, output)
        self.assertIn("exec,cpu,convolution", output)
        self.assertNotRegex(output, r"fpmath\S*bf16|the ranks differ|(?i:prefer\S* ymm)")

    def test_a_wrong_switch_for_heartbeats_gets_one_line(self):
        code, output, _ = self.run_with("SKEWBENCH_HEARTBEATS=no")
        self.assertNotEqual(code, 0)
        self.assertEqual(output.count("train: SKEWBENCH_HEARTBEATS must be on or off, not no\n"), 1, output)

    def test_a_library_without_threads_is_refused(self):
        code, output, _ = self.run_with(" ".join(preloading(WITHOUT_THREADS, self.folder / "without_threads.so")))
        self.assertNotEqual(code, 0)
        self.assertIn("MPI_THREAD_FUNNELED is needed", output)


class LateRankZero(RunTest):
    """The launcher kills all ranks when one fails, so none may exit before rank 0 has printed the error."""

    def assert_reported(self, message, variables):
        """Runs two ranks through `env` with these arguments, in which $RANK is the rank."""
        slow = " ".join(preloading(SLOW_AFTER_FINALIZE, self.folder / "slow.so"))
        script = f"""RANK=$OMPI_COMM_WORLD_RANK$PMI_RANK
            [ $RANK != 0 ] || SLOW="{slow}"
            exec env {variables} $SLOW "$0" "$@"
        """
        for grace_seconds in ("0", "1"):
            environment = launch.environment() | {"OMPI_MCA_odls_base_sigkill_timeout": grace_seconds}
            process = self.start(SMALL, 2, self.folder / "x.h5", ("sh", "-c", script, str(TRAIN)), env=environment)
            output, _ = process.communicate(timeout=SECONDS)
            self.assertIn(f"train: {message}", output)
            self.assertEqual(output.count("train:"), 1, output)
            self.assertNotEqual(process.returncode, 0)

    def test_a_wrong_variable_is_reported(self):
        self.assert_reported("SKEWBENCH_HEARTBEATS must be", "SKEWBENCH_HEARTBEATS=no")

    def test_singletons_are_reported(self):
        for rank in range(2):  # Open MPI's singletons race to create their session directory
            (self.folder / str(rank)).mkdir()
        no_launcher = "$(env | grep -oE '^(OMPI|PMI)[^=]*' | grep -vE 'pml|btl' | sed 's/^/-u /')"
        as_under_srun = f"SLURM_STEP_NUM_TASKS=2 SLURM_PROCID=$RANK TMPDIR={self.folder}/$RANK"
        self.assert_reported("the launcher started 2", f"{no_launcher} {as_under_srun}")
