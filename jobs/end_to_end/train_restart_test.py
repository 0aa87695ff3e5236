"""What a run of build/bin/train survives: a fault is done to it, the same command is given again, and the result has the bits of a run that
nobody disturbed. `make test-full` writes what was done and what happened to results/summaries/faults.md."""

import contextlib
import os
import random
import re
import resource
import shutil
import signal
import struct
import time
import unittest
from pathlib import Path

from jobs import launch
from jobs.end_to_end.train_run_test import ROOT, SECONDS, SMALL, TRAIN, RunTest, contents, rows_of

IS_FULL = os.environ.get("SKEWBENCH_TEST_FULL") == "1"
CASE = {**SMALL, "epochs": "75", "eval-every": "0.25", "eval-samples": "8"}  # 300 steps with an evaluation after each
OFTEN = {**CASE, "checkpoint-every": "0.0002"}
ON_REQUEST = {**CASE, "checkpoint-every": "0"}
PATIENT = ("sh", "-c", "trap '' XFSZ; exec \"$0\"  \"$@\"", str(TRAIN))  # a file beyond the limit is an error for it, not its end
KILLS = 200 if IS_FULL else 10
begun = set()  # names of tests
happened = []  # (fault, what the program said or did, what came of the same command)


def tearDownModule():
    table = "".join(f"| {' | '.join(row)} |\n"
                    for row in [("Fault", "What the run said or did", "The same command again"), ("---",) * 3, *sorted(happened)])
    if IS_FULL and begun == set(unittest.defaultTestLoader.getTestCaseNames(Restart)):
        (ROOT / "results/summaries/faults.md").write_text(
            "# Faults, and what a run makes of them\n\nWritten by `make test-full ONLY=train_restart_test`, which does each to 7 workers "
            "on 2 ranks and gives the same\ncommand again on one. Every result has the bits of a run that nobody disturbed, and nothing "
            "else is left in its folder.\n\n" + table)


class Restart(RunTest):
    def setUp(self):
        begun.add(self._testMethodName)
        self.want, _ = contents(self.result(1, *CASE.items()))
        self.out = self.folder / self._testMethodName / "run.h5"
        self.out.parent.mkdir()

    def begin(self, options, lines=20, start="epoch", train=(str(TRAIN),), **how):
        """A run that has printed so many lines with this start, by default evaluations, or has ended."""
        process = self.start(options, 2, self.out, train, **how)
        while lines > 0 and (line := process.stdout.readline()):
            lines -= line.startswith(start)
        return process

    def ended(self, process, code):
        """What it went on to print."""
        output, _ = process.communicate(timeout=SECONDS)
        self.assertEqual(process.returncode, code, output)
        return output

    def ranks(self, process):
        return [member for member in launch.session_members(process.pid) if Path(f"/proc/{member}/comm").read_text() == "train\n"]

    def kill(self, process, victim):
        """SIGKILL to a rank, to the launcher or to all processes of the job; whoever was spared ends, too."""
        for number in {"rank": self.ranks(process)[:1], "launcher": [process.pid], "job": launch.session_members(process.pid)}[victim]:
            with contextlib.suppress(ProcessLookupError):  # those before it took it along
                os.kill(number, signal.SIGKILL)
        process.communicate(timeout=SECONDS)
        deadline = time.monotonic() + 30
        while launch.session_members(process.pid) and time.monotonic() < deadline:
            time.sleep(0.01)
        self.assertEqual(launch.session_members(process.pid), [])

    def count_rows(self):
        """How many evaluations a stopped run has left; all can be read, and are right."""
        arrays, texts = contents(self.out.with_suffix(".running.h5"), swmr=True)
        self.assertEqual((texts["status"], texts["verdict"], texts["ended_utc"]), ("running", "NOT_VERIFIED", ""))
        count = len(arrays["seconds_total"])
        self.assert_same_bits(rows_of(arrays, count), rows_of(self.want, count))
        return count

    def goes_on(self, fault, said, options=ON_REQUEST, left=()):
        """The same command, on another number of ranks: its result is right, and alone but for `left`. What it printed."""
        output = self.run_train(options, 1, self.out)
        arrays, texts = contents(self.out)
        self.assertEqual((texts["status"], texts["verdict"]), ("complete", "PASSED"))
        self.assert_same_bits(arrays, self.want)
        self.assertEqual(sorted(path.name for path in self.out.parent.iterdir()), sorted(["run.h5", *left]))
        place = re.search(r"^goes on after step [1-9]\d*", output, re.MULTILINE)
        self.assertEqual(place is None, bool(left), output)
        said = said.replace(f"{self.out.parent}/", "").replace(str(self.out.parent), "of the results")
        happened.append((fault, re.sub(r"(step|within) [\d.]+", r"\1 N", said), "goes on after step N" if place else "begins anew"))
        return output

    def stop(self, options=ON_REQUEST, **how):
        """A request after 20 evaluations: what the run said."""
        process = self.begin(options, **how)
        process.send_signal(signal.SIGUSR1)
        return re.search(r"^stopped on request after step \d+.*", self.ended(process, 42), re.MULTILINE)[0]

    def checkpoints(self):
        """[(step, path)], the latest last."""
        return sorted((int(path.name.split("-")[1].split(".")[0]), path) for path in self.out.parent.glob("run.step-*.checkpoint"))

    def limit_files(self, process, size):
        """From now on no rank can write beyond `size` bytes of a file, as on a full disk."""
        for rank in self.ranks(process):
            resource.prlimit(rank, resource.RLIMIT_FSIZE, (size, resource.RLIM_INFINITY))

    def test_a_request(self):
        self.goes_on("SIGUSR1 to the launcher", f"exit code 42: {self.stop()}")

    def test_a_kill_before_the_first_checkpoint(self):
        self.kill(self.begin(ON_REQUEST), "job")
        rows = self.count_rows()
        self.assertGreaterEqual(rows, 20)
        self.goes_on("SIGKILL to all before the first checkpoint", "what was evaluated stays as run.interrupted-1.h5",
                     left=["run.interrupted-1.h5"])

    def test_random_kills(self):
        moments, seed, rows, ended = random.Random(), random.randrange(10**6), 0, 0
        moments.seed(seed)
        fates = dict.fromkeys(("rank", "launcher", "job"), 0)
        self.stop()
        for _ in range(KILLS):
            lines, victim = moments.randrange(30), moments.choice(list(fates))
            process = self.begin(OFTEN, lines)
            time.sleep(moments.random() * (0.02 if lines else 0.5))
            self.kill(process, victim)
            fates[victim] += 1
            if self.out.exists():
                self.assert_same_bits(contents(self.out)[0], self.want)
                ended += 1
                shutil.rmtree(self.out.parent)
                self.out.parent.mkdir()
                self.stop()
                rows = 0
            before, rows = rows, self.count_rows()
            self.assertGreaterEqual(rows, before, f"evaluations were lost; seed {seed}")
        self.goes_on(f"{KILLS} x SIGKILL at random moments: {', '.join(f'{count} to a {victim}' for victim, count in fates.items())}",
                     f"no evaluation lost or unreadable; {ended} results came in between, and were right")

    def test_a_disk_that_is_full_during_a_result(self):
        self.stop()
        process = self.begin(ON_REQUEST, train=PATIENT)
        self.limit_files(process, self.out.with_suffix(".running.h5").stat().st_size)
        said = re.search(r"^train: .*run\.running\.h5: .*", self.ended(process, 1), re.MULTILINE)[0]
        self.count_rows()
        self.goes_on("The disk is full during a result", said)

    def test_a_disk_that_is_full_during_a_checkpoint(self):
        rare = {"epochs": "500", "eval-every": "500"}
        self.want, _ = contents(self.result(1, *{**CASE, **rare}.items()))
        self.stop({**ON_REQUEST, **rare}, lines=1)
        process = self.begin({**OFTEN, **rare}, 1, "goes on", PATIENT)
        self.limit_files(process, 100_000)  # the result has 53 KB, and a checkpoint 497
        while not (line := process.stdout.readline()).startswith("WARNING"):
            self.assertTrue(line, "it ended without a warning")
        self.assertRegex(line, "no checkpoint was written after step .*: File too large")
        process.send_signal(signal.SIGUSR1)
        said = re.search("^train: no checkpoint could be written after step .*", self.ended(process, 1), re.MULTILINE)[0]
        self.goes_on("The disk is full during a checkpoint", f"{line.strip()}; on request: {said}", options={**ON_REQUEST, **rare})

    def test_a_folder_without_write_permission(self):
        places = (*launch.PLACES, "TMPDIR")  # of this process alone
        user = {"user": 65534, "group": 65534, "env": {name: value for name, value in os.environ.items() if name not in places}}
        user = user if os.geteuid() == 0 else {}  # root may write everywhere
        program = shutil.copy(TRAIN, self.folder)
        self.folder.chmod(0o755)
        os.chown(self.out.parent, user.get("user", -1), -1)
        self.out.parent.chmod(0o555)
        said = re.search(r"^train: (.*)", self.ended(self.start(OFTEN, 2, self.out, (program,), **user), 1), re.MULTILINE)[1]
        self.assertIn(f"the folder {self.out.parent} is not writable (Permission denied)", said)
        self.out.parent.chmod(0o755)
        process = self.begin(OFTEN, train=(program,), **user)
        self.out.parent.chmod(0o555)
        later = re.search(r"^train: (.*)", self.ended(process, 1), re.MULTILINE)[1]
        self.out.parent.chmod(0o755)
        self.assertEqual(self.count_rows(), len(self.want["epoch"]))
        self.goes_on("The results folder cannot be written", f"at the start: {said}; during a run: {later}")

    def test_damaged_checkpoints(self):
        for damage in ("truncated", "changed by a bit"):
            self.stop()
            self.stop()
            (step, _), (_, newer) = self.checkpoints()
            content = bytearray(newer.read_bytes())
            if damage == "truncated":
                del content[len(content) // 2 :]
            else:
                content[len(content) // 2] ^= 1
            newer.write_bytes(content)
            output = self.goes_on(f"A checkpoint is {damage}", "the older one is taken")
            self.assertRegex(output, rf"(?m)^WARNING: {re.escape(str(newer))} is damaged \(its checksum is .*\) and not used$")
            self.assertIn(f"goes on after step {step} ", output)
            self.out.unlink()

    def test_a_checkpoint_of_another_case(self):
        self.stop({**ON_REQUEST, "lr": "0.2"})
        (step, path), = self.checkpoints()
        said = self.ended(self.start(ON_REQUEST, 2, self.out), 1)
        self.assertRegex(said, rf"(?m)^train: {re.escape(str(path))} is of the case \S*lr=0\.2\S*, not of \S*lr=0\.1\S*; move it away$")
        path.unlink()
        self.goes_on("A checkpoint of another case", "it is refused, and named", left=["run.interrupted-1.h5"])

    def test_two_jobs_with_the_same_case(self):
        self.stop()
        jobs = [self.start(ON_REQUEST, 2, self.out) for _ in range(2)]
        said = {job.communicate(timeout=SECONDS)[0]: job.returncode for job in jobs}
        self.assertEqual(sorted(said.values()), [0, 1], said)
        loser = min(said, key=lambda text: -said[text])
        self.assertRegex(loser, r"(?m)^train: \S* (is being written by process \d+ on this host since|exists already|it was deleted or "
                                r"replaced while)")
        self.assert_same_bits(contents(self.out)[0], self.want)
        self.assertEqual([path.name for path in self.out.parent.iterdir()], ["run.h5"])
        happened.append(("Two jobs with the same case", "one goes on; the other says that a process writes the result", "not needed"))

    def test_data_that_changed(self):
        images = self.folder / "images"
        images.mkdir()
        for split, count in (("train", 84), ("t10k", 40)):
            header = struct.pack(">4i", 0x803, count, 28, 28)
            (images / f"{split}-images-idx3-ubyte").write_bytes(header + random.randbytes(count * 28 * 28))
            (images / f"{split}-labels-idx1-ubyte").write_bytes(struct.pack(">2i", 0x801, count) + bytes(i % 10 for i in range(count)))
        options = {**ON_REQUEST, "dataset": "fashion_mnist", "data": str(images), "epochs": "25"}
        self.want, _ = contents(self.result(1, *options.items()))
        self.stop(options)
        changed = images / "train-images-idx3-ubyte"
        content = changed.read_bytes()
        changed.write_bytes(content[:-1] + bytes([content[-1] ^ 1]))
        said = re.search(r"^train: (.*)", self.ended(self.start(options, 2, self.out), 1), re.MULTILINE)[1]
        self.assertIn("the data have changed since", said)
        self.assertIn("--if-changed go-on takes it all the same", said)
        changed.write_bytes(content)
        self.goes_on("The data change between two starts", said, options)


if __name__ == "__main__":
    unittest.main()
