"""Tests --algorithm FILE.py: against the algorithms in C++, and on wrong input."""

import re
import zlib
from pathlib import Path

import numpy as np
import pytest

from skewbench.report import methods
from skewbench.results import results_file
from skewbench.sweep import sweep_file
from skewbench.sweep.expansion import expand
from tests.train.helpers import QUADRATICS, SECONDS, SMALL, RunTest, TrainTest, contents, small, words

FILE = Path(__file__).with_name("algorithms_fixture.py")
UNEVEN = {"sample-time": "uniform:0.001:0.01", "latency": "uniform:0.001:0.02", "bandwidth": "uniform:1e5:1e6"}
BATCH_NORM = {**SMALL, "dataset": "synthetic:16x16x1,4,84,40", "model": "lenet5", "norm": "batch", "lr": "0.01"}


class AgainstBuiltIn(RunTest):
    def assert_matches(self, rule, algorithm, options, ranks, tolerance, codec="none"):
        runs = []
        for method in ({"algorithm": f"{FILE}:rule={rule}"}, {"algorithm": algorithm, "codec": codec}):
            out = self.folder / f"{rule}{len(runs)}.h5"
            self.run_train({**options, **UNEVEN, "trajectory": "", **method}, ranks, out)
            runs.append(contents(out)[0] | {"clock": results_file.read_run(out).recorded["virtual_seconds"]})
        got, want = runs
        self.assertGreater(np.abs(want["trajectory"][-1] - want["trajectory"][0]).max(), 1000 * tolerance)
        for name in ("trajectory", "loss", "train_loss"):
            np.testing.assert_allclose(got[name], want[name], rtol=tolerance, atol=tolerance, err_msg=name)
        for name in ("payload_bytes", "wire_bytes", "clock", "samples"):
            np.testing.assert_array_equal(got[name], want[name], err_msg=name)

    def test_d_psgd_on_a_graph_that_changes_with_batch_norm(self):
        self.assert_matches("d_psgd", "d_psgd", {**BATCH_NORM, "topology": "exponential"}, 2, 1e-5)

    def test_gradient_tracking_of_updates(self):
        # With seed 1 and AVX-512, a few weights jump apart in step 5, as when rounding flips a ReLU.
        self.assert_matches(
            "gradient_tracking", "gradient_tracking", {**SMALL, "topology": "star", "seed": "2"}, 1, 1e-5
        )

    def test_gradient_tracking_of_gradients_in_double(self):
        options = {**QUADRATICS, "lr": "0.01", "weight-decay": "0.1"}
        self.assert_matches("tracking_of_gradients", "gradient_tracking:form=qg", options, 1, 1e-12)

    def test_fedavg_with_adam(self):
        options = {**SMALL, "topology": "complete", "optimizer": "adam", "lr": "0.01", "lr-schedule": "warmup:1"}
        self.assert_matches("fedavg_to_the_end", "fedavg:every=3", options, 1, 1e-5)

    def test_an_encoded_mean_has_the_values_bytes_and_times_of_the_option(self):
        for rule, codec, ranks in (("bf16_all_reduce", "bf16", 1), ("int8_all_reduce", "int8:group=3", 2)):
            options = {**SMALL, "topology": "complete", "weight-decay": "0"}
            self.assert_matches(rule, "all_reduce_sgd", options, ranks, 1e-6, codec)


class WithATask(RunTest):
    def test_bit_identical_results_from_the_case_on_other_ranks_after_a_checkpoint(self):
        task = str(FILE.with_name("serve_fixture.py"))
        options = {"task": task, "workers": "5", "batch": "4", "epochs": "40steps", "eval-every": "20steps"}
        self.run_train({**options, "algorithm": f"{FILE}:rule=everything"}, 1, self.folder / "whole.h5")
        whole = results_file.read_run(self.folder / "whole.h5")
        self.assertIn(f"/algorithms_fixture.py@{zlib.crc32(FILE.read_bytes()):08x}:rule=everything/", whole.case)
        self.assertIn("--momentum 0.9 had no effect", whole.environment["warning"])
        self.assertNotIn("never changed", whole.environment["warning"])
        self.assertLess(whole.rows["loss_of_average"][-1], whole.rows["loss_of_average"][0])
        np.testing.assert_array_equal(whole.recorded["logged_count"][:, 4], [np.nan, 20, 40])
        self.assertFalse(whole.recorded["logged_gaps"][-1].any())  # although the algorithm adds noise there
        self.assertAlmostEqual(whole.recorded["logged_samples"][-1, 0], whole.class_histogram.sum(), places=3)
        self.assertEqual(whole.rows["samples"][-1], 40 * 5 * 4)  # two gradients, but one batch

        length = whole.recorded["logged_length"][-1, 0]
        to_neighbours = 2 * 5 * sum(1 + (8 + 2) * (1 + step % 3) for step in range(40))
        self.assertEqual(whole.rows["payload_bytes"][-1].sum(), to_neighbours + 40 * 2 * (5 - 1) * 4 * (1 + length))

        again, out = {"case": whole.case, "task": task, "algorithm": str(FILE)}, self.folder / "resumed.h5"
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("SKEWBENCH_STOP_AT", "3")
            process = self.start({**again, "replica-check": "all"}, 2, out)
        output, _ = process.communicate(timeout=SECONDS)
        self.assertEqual(process.returncode, 42, output)
        self.assertIn("resuming after step", self.run_train(again, 1, out))
        self.assert_bit_identical(contents(out)[0], contents(self.folder / "whole.h5")[0])


class Warnings(RunTest):
    def test_steps_without_a_gradient_have_no_loss_and_a_lost_state_is_named(self):
        options = {**SMALL, "dataset": "synthetic:4x4x1,4,84,40", "model": "logistic", "norm": "none"}
        self.run_train({**options, "algorithm": f"{FILE}:rule=idle_and_forgetful"}, 1, self.folder / "idle.h5")
        run = results_file.read_run(self.folder / "idle.h5")
        self.assertAlmostEqual(run.rows["train_loss"][-1], np.log(4), places=5)  # the model stays at zero
        self.assertIn("never changed w.state('momentum')", run.environment["warning"])

    def test_a_last_step_without_a_yield_is_named(self):
        options = {**QUADRATICS, "epochs": "4steps", "lr": "0.01", "topology": "complete", "trajectory": ""}
        for rule, is_named in (("fedavg", True), ("fedavg_to_the_end", False)):
            out = self.folder / f"{rule}.h5"
            self.run_train({**options, "algorithm": f"{FILE}:rule={rule}"}, 2, out)
            self.assertEqual("w.is_last_step" in results_file.read_run(out).environment.get("warning", ""), is_named)
            are_equal = [bool((models == models[0]).all()) for models in contents(out)[0]["trajectory"]]
            self.assertEqual(are_equal, [True, False, False, True, not is_named])

    def test_an_algorithm_that_cannot_yield_has_no_round_to_end(self):
        file, out = self.folder / "alone.py", self.folder / "alone.h5"
        file.write_text("def algorithm(w): w.x = w.local_step()")
        self.run_train({**QUADRATICS, "epochs": "2steps", "algorithm": str(file)}, 1, out)
        self.assertNotIn("warning", results_file.read_run(out).environment)


class Errors(TrainTest):
    def errors_on_two_ranks(self, rule, **more):
        options = words({**SMALL, "algorithm": f"{FILE}:rule={rule}", "out": str(self.out / "x.h5"), **more})
        codes, _, errors = self.run_train(*options, ranks=2)
        self.assertEqual(codes, [1, 1], errors)
        self.assertEqual(len(re.findall("^train: ", errors, re.M)), 1, errors)
        return errors

    def test_a_worker_on_another_rank_that_does_not_yield(self):
        errors = self.errors_on_two_ranks("one_ends_early")
        self.assertRegex(errors, r"in one_ends_early\n +yield w.x")
        self.assertRegex(errors, r"train: .* in step 3, worker 0 yields float32\[\d+\] and worker 6 ends its step")

    def test_an_exception_of_one_worker(self):
        errors = self.errors_on_two_ranks("one_raises")
        self.assertRegex(errors, r"(?s)in one_raises\n.*train: .*fixture.py raised ZeroDivisionError")

    def test_hidden_state_in_a_deferred_step_is_found_before_the_result_is_written(self):
        errors = self.errors_on_two_ranks("hidden_residual", **{"replica-check": "all", "epochs": "3steps"})
        self.assertRegex(errors, "step [01] of worker 0 gives a different result")
        self.assertFalse((self.out / "x.h5").exists())

    def test_what_it_cannot_honour(self):
        for option, value, message in (
            ("codec", "sign", "decides itself what is sent"),
            ("drop", "0.1", "no rule for lost messages"),
            ("topology", "double_binary_trees", "sends whole vectors"),
            ("running-stats", "mixed", "yield w.statistics"),
            ("eval-point", "before_mixing", "keeps no model"),
            ("all-reduce", "library", "--all-reduce library"),
            ("replica-check", "none", "sample or all"),
            ("device", "cuda", "on the host only"),
            ("algorithm", "absent.py", "absent.py is missing"),
            ("algorithm", f"{FILE}@00000000", "does not match"),
        ):
            self.assert_refused(message, *small(**{"algorithm": str(FILE), option: value}))


def test_a_sweep_pins_the_file_and_a_table_shows_its_name(tmp_path):
    (tmp_path / "s.toml").write_text(f'name = "s"\nreason = "r"\n[[grid]]\nalgorithm = ["{FILE}:rule=fedavg"]\n')
    (case,) = expand(sweep_file.load(tmp_path / "s.toml")).cases
    assert case.options["algorithm"] == f"{FILE}@{zlib.crc32(FILE.read_bytes()):08x}:rule=fedavg"
    assert methods.name(case.config["algorithm"]) == "algorithms_fixture (rule=fedavg)"
