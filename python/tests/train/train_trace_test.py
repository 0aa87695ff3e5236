"""The timeline of --trace: its format, its agreement with the result file, and its limits."""

import collections
import json
import re
import subprocess

import h5py

from skewbench.hdf5_file import read_attributes
from skewbench.launch import launch, mpi_launcher
from tests.fixture import FolderTest
from tests.train.helpers import TRAIN

SMALL = "--dataset synthetic:8x8x1,4,84,40 --model mlp --workers 4 --batch 3 --eval-samples 20 --epochs 6steps".split()


def nanoseconds(span):
    """Returns the start and the end of a complete event."""
    start = round(1000 * span["ts"])
    return start, start + round(1000 * span["dur"])


class TraceTest(FolderTest):
    def train(self, *options):
        command = mpi_launcher.find_launcher(TRAIN).start([str(TRAIN), *options], 2, bind=False)
        return subprocess.run(
            command, cwd=self.folder, env=launch.environment(), text=True, capture_output=True, timeout=200
        )

    def own_seconds(self, spans):
        """Returns a rank's seconds per phase, without those of inner spans. Fails unless the spans nest."""
        seconds = collections.Counter()
        around = []
        for span in sorted(spans, key=lambda span: (span["ts"], -span["dur"])):
            start, end = nanoseconds(span)
            while around and nanoseconds(around[-1])[1] <= start:
                around.pop()
            if around:
                self.assertLessEqual(end, nanoseconds(around[-1])[1])
            if not any(outer["name"] == "evaluation" for outer in around):
                seconds[span["name"]] += span["dur"] / 1e6
                if around:
                    seconds[around[-1]["name"]] -= span["dur"] / 1e6
            around.append(span)
        return seconds

    def test_the_spans_add_up_to_the_seconds_of_the_result(self):
        options = [*SMALL, "--algorithm", "choco", "--codec", "sign"]
        done = self.train(*options, "--out", "traced.h5", "--trace", "deeper/trace.json")
        self.assertIn("trace: deeper/trace.json (not cut off)", done.stdout, done.stderr)
        self.train(*options, "--out", "plain.h5")
        events = json.loads((self.folder / "deeper/trace.json").read_text())["traceEvents"]
        names = {event["args"]["name"]: event.get("tid") for event in events if event["ph"] == "M"}
        with h5py.File(self.folder / "traced.h5") as traced, h5py.File(self.folder / "plain.h5") as plain:
            self.assertEqual(traced["loss"][:].tobytes(), plain["loss"][:].tobytes())
            self.assertEqual(list(names), [read_attributes(plain)["case"], "rank 0", "rank 1"])
            for rank in range(2):
                spans = [event for event in events if event["ph"] == "X" and event["tid"] == names[f"rank {rank}"]]
                self.assertEqual({span["args"]["step"] for span in spans}, set(range(7)))
                seconds = self.own_seconds(spans)
                self.assertEqual(set(seconds), {"compute", "encode", "exchange", "wait", "decode", "mix", "evaluation"})
                seconds["mix"] += seconds["encode"] + seconds["decode"]
                for phase in ("compute", "exchange", "wait", "mix", "evaluation"):
                    self.assertAlmostEqual(
                        seconds[phase], traced[f"seconds_{phase}"][-1, rank], delta=2e-9 * len(spans), msg=phase
                    )

    def test_a_larger_model_has_no_more_spans(self):
        spans = []
        for side in (8, 16):
            options = [word.replace("8x8", f"{side}x{side}") for word in SMALL]
            self.train(*options, "--algorithm=relaysgd", "--codec=int8", f"--out={side}.h5", f"--trace={side}.json")
            events = json.loads((self.folder / f"{side}.json").read_text())["traceEvents"]
            spans.append(sum(event["name"] in ("encode", "decode", "mix") for event in events))
        self.assertEqual(spans[0], spans[1])

    def test_a_long_run_is_cut_off(self):
        done = self.train(
            "--dataset",
            "quadratics",
            "--workers",
            "16",
            "--epochs",
            "40000steps",
            "--eval-every",
            "40000steps",
            "--out",
            "long.h5",
            "--trace",
            "long.json",
        )
        self.assertRegex(done.stdout, r"trace: long.json \(cut off in step \d+, at 500000 spans a rank\)", done.stderr)
        self.assertEqual((self.folder / "long.json").read_bytes().count(b'"ph":"X"'), 1_000_000)

    def test_a_file_is_never_replaced(self):
        (self.folder / "taken.json").write_text("mine")
        for name, expected_message in (
            ("taken.json", "exists"),
            ("taken.json/a.json", "cannot be created"),
            ("./a.h5", "different files"),
        ):
            done = self.train(*SMALL, "--out", "a.h5", "--trace", name)
            self.assertNotEqual(done.returncode, 0)
            self.assertEqual(
                len(re.findall(f"^train: --trace .*{expected_message}", done.stderr, re.MULTILINE)), 1, done.stderr
            )
        self.assertEqual([path.name for path in self.folder.iterdir()], ["taken.json"])
        self.assertEqual((self.folder / "taken.json").read_text(), "mine")
