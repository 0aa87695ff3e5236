"""Injects a fault into a run, repeats the command, and expects the bits of an undisturbed run."""

import contextlib
import os
import random
import re
import resource
import shutil
import signal
import struct
import time

from skewbench.launch import launch, mpi_launcher, signals
from skewbench.results.results_file import UnreadableResult, read_run
from skewbench.sweep.driver_log import unwrapped
from tests.fixture import wait_for
from tests.train.helpers import SECONDS, SMALL, TRAIN, RunTest, contents, is_evaluation, rank_of, rows_of

IS_FULL = os.environ.get("SKEWBENCH_TEST_FULL") == "1"
CASE = {**SMALL, "epochs": "75", "eval-every": "0.25", "eval-samples": "8"}  # 300 steps with an evaluation after each
# If Open MPI 5's launcher is killed during start-up, a rank can stay in MPI_Init. Only the watchdog then ends it.
OFTEN = {**CASE, "checkpoint-every": "0.0002", "timeout": "30"}
ON_REQUEST = {**CASE, "checkpoint-every": "0"}
IGNORING_XFSZ = (
    "sh",
    "-c",
    'trap \'\' XFSZ; exec "$0"  "$@"',
    str(TRAIN),
)  # writes past the file size limit fail instead of killing it
KILLS = 200 if IS_FULL else 10


class Restart(RunTest):
    def setUp(self):
        self.want, _ = contents(self.result(1, *CASE.items()))
        self.out = self.folder / self._testMethodName / "run.h5"
        self.out.parent.mkdir()

    def begin(self, options, lines=20, is_awaited=is_evaluation, train=(str(TRAIN),), ranks=2, **how):
        """Starts a run and waits until it has printed `lines` awaited lines, or has exited."""
        process = self.start(options, ranks, self.out, train, **how)
        while lines > 0 and (line := process.stdout.readline()):
            lines -= is_awaited(line)
        return process

    def ended(self, process, code):
        """Waits for the process, checks its exit code and returns its remaining output."""
        output, _ = process.communicate(timeout=SECONDS)
        self.assertEqual(process.returncode, code, output)
        return unwrapped(output)

    def ranks(self, process):
        return signals.local_ranks(process.pid)

    def kill(self, process, victim):
        """Sends SIGKILL to a rank, the launcher or the whole job, and checks that all processes exit."""
        for number in {
            "rank": self.ranks(process)[:1],
            "launcher": [process.pid],
            "job": signals.session_members(process.pid),
        }[victim]:
            with contextlib.suppress(ProcessLookupError):  # it exited after an earlier kill
                os.kill(number, signal.SIGKILL)
        process.communicate(timeout=SECONDS)
        wait_for(lambda: not signals.session_members(process.pid))

    def count_rows(self):
        """Checks the rows that a stopped run has left and returns their number."""
        run = read_run(self.out.with_suffix(".running.txt"))
        self.assertEqual((run.state, run.verdict, run.ended), ("interrupted", "NOT_VERIFIED", ""))
        rows = run.rows | {"full": run.rows["full"].astype("uint8"), "accuracy_by_class": run.accuracy_by_class}
        self.assert_bit_identical(rows, rows_of(self.want, run.evaluations))
        return run.evaluations

    def restart(self, options=ON_REQUEST, left=()):
        """Repeats the command on one rank and returns its output. Only the result and the files `left` may remain."""
        output = self.run_train(options, 1, self.out)
        arrays, texts = contents(self.out)
        self.assertEqual((texts["status"], texts["verdict"]), ("complete", "PASSED"))
        self.assert_bit_identical(arrays, self.want)
        self.assertEqual(sorted(path.name for path in self.out.parent.iterdir()), sorted(["run.h5", *left]))
        place = re.search(r"^resuming after step [1-9]\d*", output, re.MULTILINE)
        self.assertEqual(place is None, bool(left), output)
        return output

    def request_stop(self, process):
        if (
            self.launcher.kind == mpi_launcher.MPICH
        ):  # its mpirun may lose the exit code after it has forwarded a signal
            signals.request_checkpoint(process)
        else:
            process.send_signal(signal.SIGUSR1)

    def stop(self, options=ON_REQUEST, **how):
        """Requests a stop after 20 evaluations and returns the run's message."""
        process = self.begin(options, **how)
        self.request_stop(process)
        return re.search(r"^stopped on request after step \d+.*", self.ended(process, 42), re.MULTILINE)[0]

    def checkpoints(self):
        """Returns [(step, path)], sorted by step."""
        return sorted(
            (int(path.name.split("-")[1].split(".")[0]), path) for path in self.out.parent.glob("run.step-*.checkpoint")
        )

    def limit_files(self, process, size):
        """Simulates a full disk by limiting the ranks' files to `size` bytes."""
        for rank in self.ranks(process):
            resource.prlimit(rank, resource.RLIMIT_FSIZE, (size, resource.RLIM_INFINITY))

    def test_a_stop_request(self):
        self.stop()
        self.assertNotIn("another instruction set", self.restart())

    def test_damaged_rows_are_neither_reported_nor_reused(self):
        self.stop()
        self.kill(self.begin(ON_REQUEST), "job")  # leaves rows after the checkpoint
        path = self.out.with_suffix(".running.txt")
        content = bytearray(path.read_bytes())
        last_row = content.rindex(b"\n", 0, content.rindex(b"\n"))
        content[content.index(b".", last_row) + 1] ^= 1  # another digit
        path.write_bytes(content)
        self.assertRaisesRegex(UnreadableResult, "checksum", read_run, path)
        self.run_train(ON_REQUEST, 1, self.out)
        self.assert_bit_identical(contents(self.out)[0], self.want)

    def test_another_instruction_set_gets_a_warning(self):
        if os.uname().machine != "x86_64":
            self.skipTest("the test knows x86-64 processors only")
        self.stop(train=("env", "SKEWBENCH_MAX_CPU_ISA=SSE41", str(TRAIN)))
        self.assertIn("another instruction set", self.run_train(ON_REQUEST, 1, self.out))
        self.assertIn("another instruction set", read_run(self.out).environment["warning"])

    def test_a_kill_before_the_first_checkpoint(self):
        self.kill(self.begin(ON_REQUEST), "job")
        rows = self.count_rows()
        self.assertGreaterEqual(rows, 20)
        self.restart(left=["run.interrupted-1.txt"])

    def test_random_kills(self):
        moments, seed, rows = random.Random(), random.randrange(10**6), 0
        moments.seed(seed)
        self.stop()
        for _ in range(KILLS):
            lines, victim = moments.randrange(30), moments.choice(["rank", "launcher", "job"])
            process = self.begin(OFTEN, lines)
            time.sleep(moments.random() * (0.02 if lines else 0.5))
            self.kill(process, victim)
            if self.out.exists():
                self.assert_bit_identical(contents(self.out)[0], self.want)
                shutil.rmtree(self.out.parent)
                self.out.parent.mkdir()
                self.stop()
                rows = 0
            before, rows = rows, self.count_rows()
            self.assertGreaterEqual(rows, before, f"evaluations were lost; seed {seed}")
        self.restart()

    def test_a_full_disk_while_writing_a_result(self):
        self.stop()
        process = self.begin(ON_REQUEST, train=IGNORING_XFSZ)
        self.limit_files(process, self.out.with_suffix(".running.txt").stat().st_size)
        self.assertRegex(self.ended(process, 1), r"(?m)^train: .*run\.running\.txt: ")
        self.count_rows()
        self.restart()

    def test_a_full_disk_while_writing_a_checkpoint(self):
        rare = {"epochs": "500", "eval-every": "500"}
        self.want, _ = contents(self.result(1, *{**CASE, **rare}.items()))
        self.stop({**ON_REQUEST, **rare}, lines=1)
        process = self.begin({**OFTEN, **rare}, 1, lambda line: line.startswith("resuming"), IGNORING_XFSZ)
        self.limit_files(process, 100_000)  # enough for the result, but not for a checkpoint of 497 KB
        while not (line := process.stdout.readline()).startswith("WARNING"):
            self.assertTrue(line, "it ended without a warning")
        while "File too large" not in line and (rest := process.stdout.readline()):
            line = unwrapped(line + rest)
        self.assertRegex(line, "no checkpoint was written after step .*: File too large")
        self.request_stop(process)
        self.assertRegex(self.ended(process, 1), "(?m)^train: no checkpoint could be written after step ")
        self.restart({**ON_REQUEST, **rare})

    def test_a_rank_that_is_killed_while_it_writes_its_workers(self):
        self.stop()
        ((step, path),) = self.checkpoints()
        content = path.read_bytes()
        process = self.begin(ON_REQUEST, 1, lambda line: line.startswith("resuming"))
        (writer,) = (rank for rank in self.ranks(process) if rank_of(rank) == 1)
        resource.prlimit(writer, resource.RLIMIT_CORE, (0, 0))
        resource.prlimit(writer, resource.RLIMIT_FSIZE, (1000, 1000))  # SIGXFSZ kills it at its first write
        self.request_stop(process)
        output, _ = process.communicate(timeout=SECONDS)
        wait_for(lambda: not signals.session_members(process.pid))
        self.assertTrue(self.out.with_suffix(".checkpoint.partial").exists(), output)
        self.assertEqual(self.checkpoints(), [(step, path)])
        self.assertEqual(path.read_bytes(), content)
        self.assertIn(f"resuming after step {step} ", self.restart())

    def test_a_folder_without_write_permission(self):
        places = (*launch.PLACES, "TMPDIR")  # private to this user
        user = {
            "user": 65534,
            "group": 65534,
            "env": {name: value for name, value in os.environ.items() if name not in places},
        }
        # Root may write everywhere. Open MPI 5 starts nothing from a folder that the user cannot enter, such as /root.
        user = user | {"cwd": self.folder} if os.geteuid() == 0 else {}
        program = shutil.copy(TRAIN, self.folder)
        self.folder.chmod(0o755)
        os.chown(self.out.parent, user.get("user", -1), -1)
        self.out.parent.chmod(0o555)
        message = re.search(
            r"^train: (.*)", self.ended(self.start(OFTEN, 2, self.out, (program,), **user), 1), re.MULTILINE
        )[1]
        self.assertIn(f"the folder {self.out.parent} is not writable (Permission denied)", message)
        self.out.parent.chmod(0o755)
        process = self.begin(OFTEN, train=(program,), **user)
        self.out.parent.chmod(0o555)
        self.assertRegex(self.ended(process, 1), "(?m)^train: ")
        self.out.parent.chmod(0o755)
        self.assertEqual(self.count_rows(), len(self.want["epoch"]))
        self.restart()

    def test_damaged_checkpoints(self):
        reasons = {"truncated": r"it has \d+ bytes, not \d+", "corrupted in one bit": "the checksum of worker .*"}
        for damage, reason in reasons.items():
            self.stop()
            self.stop()
            (step, _), (_, newer) = self.checkpoints()
            content = bytearray(newer.read_bytes())
            if damage == "truncated":
                del content[len(content) // 2 :]
            else:
                content[len(content) // 2] ^= 1
            newer.write_bytes(content)
            output = self.restart()
            self.assertRegex(output, rf"(?m)^WARNING: {re.escape(str(newer))} is damaged \({reason}\) and was skipped$")
            self.assertIn(f"resuming after step {step} ", output)
            self.out.unlink()

    def test_a_checkpoint_of_another_case(self):
        self.stop({**ON_REQUEST, "lr": "0.2"})
        ((step, path),) = self.checkpoints()
        message = self.ended(self.start(ON_REQUEST, 2, self.out), 1)
        self.assertRegex(
            message,
            rf"(?m)^train: {re.escape(str(path))} belongs to case \S*lr=0\.2\S*, not \S*lr=0\.1\S*; resume it",
        )
        self.assertIn("move it away", self.ended(self.start({**ON_REQUEST, "trajectory": ""}, 1, self.out), 1))
        path.unlink()
        self.restart(left=["run.interrupted-1.txt"])

    def test_two_jobs_with_the_same_case(self):
        self.stop()
        jobs = [self.start(ON_REQUEST, 2, self.out) for _ in range(2)]
        message = {job.communicate(timeout=SECONDS)[0]: job.returncode for job in jobs}
        self.assertEqual(sorted(message.values()), [0, 1], message)
        loser = min(message, key=lambda text: -message[text])
        self.assertRegex(
            loser,
            r"(?m)^train: \S* (is being written by process \d+ on this host|exists already|was deleted or replaced)",
        )
        self.assert_bit_identical(contents(self.out)[0], self.want)
        self.assertEqual([path.name for path in self.out.parent.iterdir()], ["run.h5"])

    def test_data_that_changed(self):
        images = self.folder / "images"
        images.mkdir()
        for split, count in (("train", 84), ("t10k", 40)):
            header = struct.pack(">4i", 0x803, count, 28, 28)
            (images / f"{split}-images-idx3-ubyte").write_bytes(header + random.randbytes(count * 28 * 28))
            (images / f"{split}-labels-idx1-ubyte").write_bytes(
                struct.pack(">2i", 0x801, count) + bytes(i % 10 for i in range(count))
            )
        options = {**ON_REQUEST, "dataset": "fashion_mnist", "data": str(images), "epochs": "25"}
        self.want, _ = contents(self.result(1, *options.items()))
        self.stop(options)
        changed = images / "train-images-idx3-ubyte"
        content = changed.read_bytes()
        changed.write_bytes(content[:-1] + bytes([content[-1] ^ 1]))
        message = re.search(r"^train: (.*)", self.ended(self.start(options, 2, self.out), 1), re.MULTILINE)[1]
        self.assertRegex(message, "belongs to case train:fashion_mnist@.*, not train:fashion_mnist@")
        changed.write_bytes(content)
        self.restart(options)

    def test_a_comm_trace_goes_on_after_a_restart(self):
        options = ON_REQUEST | {"epochs": "750", "algorithm": "d_psgd:every=7", "comm-trace": ""}
        process = self.begin(options, ranks=1)
        self.request_stop(process)
        self.ended(process, 42)
        self.assertIn("resuming after step", self.run_train(options, 1, self.out))
        self.assertEqual(read_run(self.out).comm_trace, read_run(self.result(1, *options.items())).comm_trace)

    def test_a_run_may_resume_without_its_comm_trace(self):
        options = ON_REQUEST | {"epochs": "750"}  # one rank must not finish before the signal arrives
        self.stop(options | {"comm-trace": ""}, ranks=1)
        self.want, _ = contents(self.result(1, *options.items()))
        self.restart(options)
        self.assertNotIn("timetable", read_run(self.out).environment)

    def test_a_comm_trace_cannot_begin_after_a_restart(self):
        self.stop()
        output = self.ended(self.start(ON_REQUEST | {"comm-trace": ""}, 1, self.out), 1)
        self.assertIn("the checkpoint was written without --comm-trace", output)
        self.restart()
