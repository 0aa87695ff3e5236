"""Tests `make claims` against the fake driver of sweep_test.py: shared runs, resuming from the CSV, failures and verdicts."""

import itertools
import signal
import sys

from skewbench.analysis.runs import stored
from skewbench.analysis.runs.results_file import read_run
from skewbench.analysis.tests.example_results import write_example
from skewbench.analysis.tests.fixture import capture
from skewbench.jobs.tests.run.sweep_test import JOBS, FakeDriver

HEAD = 'name = "{}"\nreason = "Skew {} costs accuracy."\nsource = "a paper"\n'
GRID = (
    '[[grid]]\nskew = ["iid", "{}"]\nseed = [1, 2, 3, 4, 5]\nlr = [0.05, 0.1]\n'  # a factor of 2 in lr costs 5 points
)
FINDING = (
    '[[finding]]\nsentence = "{}"\nmetric = "accuracy"\n'
    'of = {{ skew = "{}", lr = 0.05 }}\nminus = {{ skew = "iid", lr = 0.1 }}\nabove = {}\n'
)


class ClaimsTest(FakeDriver):
    def setUp(self):
        super().setUp()
        self.folder, self.table = self.root / "claims", self.root / "results/summaries/claims.csv"
        self.folder.mkdir()
        self.table.parent.mkdir(parents=True)

    def write_claim(self, name, skew, above, head=HEAD, body=GRID):
        (self.folder / f"{name}.toml").write_text(
            head.format(name, skew) + body.format(skew) + FINDING.format("five points", skew, above)
        )

    def command(self, *names, **_):
        return [
            sys.executable,
            str(JOBS / "claims.py"),
            *names,
            "--build",
            str(self.root / "build"),
            "--files",
            str(self.folder),
            "--results",
            str(self.root / "results"),
        ]

    def claims(self, *names):
        return capture(self.command(*names), env=self.environment)

    def test_runs_are_shared_and_the_csv_suffices_to_resume(self):
        self.write_claim("true", "label", 4)
        self.write_claim("untrue", "label", 6)
        code, output = self.claims()
        self.assertEqual(code, 0, output)
        self.assertRegex(
            output,
            r"\ntrue \(a paper\): Skew label costs accuracy.\n  SEEN +five points\n +16 workers, 3 epochs, 5 seeds\n",
        )
        self.assertRegex(output, r"\nuntrue .*\n  NOT SEEN ")
        self.assertIn("accuracy in %: 85.00 - 80.00 = 5.00 (5.00 to 5.00), claimed above 4", output)
        self.assertEqual(
            sorted(self.starts()), ["iid"] * 5 + ["label"] * 5, "unused cases do not run; shared cases run once"
        )
        self.assertTrue(self.table.with_suffix(".svg").exists())
        for path in (self.root / "results/runs/claims").iterdir():
            path.unlink()
        self.table.write_text("".join(self.table.read_text().splitlines(keepends=True)[:-1]))
        code, output = self.claims("untrue")
        self.assertEqual((code, len(self.starts())), (0, 11), output)
        self.assertRegex(output, "^1 runs and 0 learning-rate searches to go: about 0 s on")
        self.assertIn("Findings: 0 SEEN, 0 UNDECIDED, 1 NOT SEEN.", output)

    def test_cases_of_the_campaign_are_read_and_never_run(self):
        self.write(GRID.format("label") + "workers = [8, 16]\n")
        self.write_claim("shared", "label", 4, body='[campaign]\nsweep = "../sweep.toml"\nworkers = 16\n')
        for seed, (skew, lr, accuracy) in itertools.product("123", (("label", "0.05", 0.9), ("iid", "0.1", 0.8))):
            path = write_example(
                self.root, {"workers": "16", "skew": skew, "lr": lr, "seed": seed}, accuracy=[[0.1] * 2, [accuracy] * 2]
            )
            stored.append(self.root / "results/campaign/runs.csv", stored.line_of(read_run(path)))
        code, output = self.claims("shared")
        self.assertEqual((code, self.starts()), (0, []), output)
        self.assertRegex(
            output, r"(?s)UNDECIDED .*only 3 of 5 seeds.* = 10.00 .*4 of 10 runs are missing: run `make campaign`"
        )
        self.assertIn("1 UNDECIDED (1 with seeds missing)", output)

    def test_failures_and_interruptions_keep_the_other_runs(self):
        self.write_claim("bad", "fail", 4)
        code, output = self.claims()
        self.assertEqual(code, 1)
        self.assertIn("the data ran away", output)
        self.assertRegex(output, r"(?s)UNDECIDED .*only 0 of 5 seeds.*5 of 10 runs are missing")
        self.write_claim("bad", "hang", 4)
        self.interrupt(self.command(), signal.SIGTERM)
        self.assertEqual(len(stored.read(self.table)), 5)

    def test_rates_are_chosen_first(self):
        (self.folder / "tuned.toml").write_text(
            HEAD.format("tuned", "no") + "[tune]\nlr = [0.1, 0.2]\nseed = 100\n[[grid]]\nseed = [1, 2, 3, 4, 5]\n"
            '[[finding]]\nsentence = "good"\nmetric = "accuracy"\nof = {}\nabove = 84\n'
        )
        code, output = self.claims()
        self.assertEqual(code, 0, output)
        self.assertIn("5 runs and 1 learning-rate searches to go: about ", output)
        self.assertIn("accuracy in %: 85.00 (85.00 to 85.00), claimed above 84", output)

    def test_an_unknown_claim_is_rejected(self):
        self.write_claim("true", "label", 4)
        self.assertEqual(self.claims("ture"), (1, "claims: unknown claim 'ture'; known: true\n"))
