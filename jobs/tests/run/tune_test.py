"""Tests the learning-rate search on curves with a known optimum, and tune.py against the fake driver of sweep_test.py."""

import math
import re
import signal
import unittest

from skewbench import Error
from skewbench.analysis.sweeps import sweep_file
from skewbench.analysis.tests.example_results import ExampleRuns
from skewbench.jobs.run import tune
from skewbench.jobs.tests.run.sweep_test import FakeDriver

TUNE = "[tune]\nlr = [0.1, 0.2, 0.4]\nepochs = 1\n"


class QualityTest(ExampleRuns):
    def test_without_accuracy_the_lowest_loss_wins(self):
        losses = {"0.1": math.nan, "0.2": 3, "0.4": 1, "0.8": 2}
        for rate, loss in losses.items():
            self.write([[math.nan] * 2] * 2, {"lr": rate}, loss_of_average=[9, loss])
        self.assertEqual(max(map(tune.quality, self.sweep().cases)), ((-1,), "loss 1"))


class SearchTest(unittest.TestCase):
    def search(self, curve, start):
        """Returns the best index and the set of indices tried."""
        tried = []

        def score(place):
            tried.append(place)
            return (curve(place),)

        return tune.search(score, start), set(tried)

    def test_a_single_peak_is_found_from_any_start(self):
        for summit in range(-3, 9):
            for cliff in (summit + 1, summit + 2, 100):  # runs diverge from this index on
                for start in range(-2, 8):
                    best, tried = self.search(
                        lambda place: -math.inf if place >= cliff else -abs(place - summit - 0.1), start
                    )
                    self.assertEqual(best, summit)
                    self.assertLessEqual(len(tried), abs(start - summit) + 4)

    def test_a_second_peak_at_unstable_rates_is_avoided(self):
        accuracy = {
            0: 60,
            1: 66,
            2: 72,
            3: 68,
            4: 66,
            5: 43.5,
            6: 43.7,
            7: 45.8,
            8: 46.3,
            9: 35,
        }  # relaysgd_grad with momentum
        for start in range(10):
            self.assertEqual(self.search(lambda place: accuracy.get(place, 0), start)[0], 2)

    def test_ties_go_to_the_smaller_rate(self):
        self.assertEqual(self.search(lambda place: -max(abs(place - 3), 1), 4)[0], 2)

    def test_a_flat_curve_is_an_error(self):
        with self.assertRaisesRegex(Error, "no learning rate"):
            self.search(lambda place: 10, 0)

    def test_the_grid_extends_at_both_ends(self):
        self.assertEqual(
            [tune.rate_at([0.1, 0.2, 0.6], place) for place in (-2, -1, 0, 2, 3, 4)], [0.025, 0.05, 0.1, 0.6, 1.8, 5.4]
        )


class TuneTest(FakeDriver):
    def tune(self):
        return self.sweep("", program="tune.py")

    def rates(self):
        return sweep_file.read_toml(self.file.with_suffix(".rates.toml"))

    def test_a_sweep_takes_the_rates_that_were_chosen_for_it(self):
        self.write(TUNE + '[[grid]]\nskew = ["iid", "label"]\n[[grid]]\nskew = "third"\nlr = 0.7\n')
        code, output = self.sweep("run")
        self.assertEqual(code, 1)
        self.assertRegex(output, "no learning rate has been chosen for skew=iid; run make tune SWEEP=")
        code, output = self.tune()
        self.assertEqual(code, 0, output)
        self.assertIn("2 of 2 learning rates", output)
        self.assertEqual(self.rates(), {"skew=iid": 0.05, "skew=label": 0.05})  # below the grid's lower end
        self.assertIn("0.025: 80.00 %, 0.05: 85.00 %, 0.1: 80.00 %", self.file.with_suffix(".rates.toml").read_text())
        self.assertEqual(self.starts(), ["iid"] * 5 + ["label"] * 4, "the second search begins at the first one's best")
        code, output = self.sweep("run", "--dry-run")
        self.assertEqual(re.findall(r"--lr (\S+)", output), ["0.05", "0.05", "0.7"])
        self.assertNotIn("--epochs", output, "options of [tune] apply only to the search")
        self.assertEqual(re.findall(r"--lr (\S+)", self.sweep("run", "--dry-run", "--set", "lr=3")[1]), ["3"] * 3)

    def test_existing_runs_are_reused(self):
        self.write(TUNE + '[[grid]]\nskew = ["iid", "hang"]\n')
        self.interrupt(self.command("", program="tune.py"), signal.SIGINT)
        self.assertEqual(list(self.rates()), ["skew=iid"])
        self.assertEqual(self.tune()[0], 0)
        self.assertEqual(self.starts(), ["iid"] * 5 + ["hang"] * 5)
        self.file.with_suffix(".rates.toml").unlink()
        self.assertEqual(self.tune()[0], 0)
        self.assertEqual(len(self.starts()), 10, "the runs are still there")

    def test_a_failed_run_affects_only_its_own_case(self):
        self.write(TUNE + '[[grid]]\nskew = ["fail", "iid"]\n')
        code, output = self.tune()
        self.assertEqual(code, 1)
        self.assertIn("the data ran away", output)
        self.assertEqual(list(self.rates()), ["skew=iid"])

    def test_bad_tables_are_refused(self):
        for text, sentence in [
            ("[tune]\nlr = 0.1\n", "'lr' must be a grid"),
            ("[tune]\nlr = [0.2, 0.1]\n", "'lr' must be a grid"),
            (TUNE + "epoch = 1\n", "did you mean 'epochs'"),
            ("", r"needs a \[tune\] table"),
            ("[target]\niid = 800\n", "must be an accuracy in %, not 800"),
        ]:
            with self.subTest(text=text):
                self.write(text + '[[grid]]\nskew = "iid"\n')
                code, output = self.tune()
                self.assertEqual(code, 1)
                self.assertRegex(output, f"^tune: .*{sentence}")
