"""The driver's output, end to end. For restarts, see train_restart_test.py.

Covers the result schema, bit-identity on any number of ranks and from --case, byte counts, a user's quadratics
against NumPy, and divergence.
"""

import re

import h5py
import numpy as np

from skewbench.hdf5_file import read_attributes
from skewbench.paths import ROOT
from tests.train.helpers import (
    ALL_REDUCE,
    BITS,
    EVALUATIONS,
    QUADRATICS,
    SMALL,
    STEPS,
    WORKERS,
    RunTest,
    contents,
)


class Length(RunTest):
    def test_steps_are_rounded_once_over_the_run(self):
        arrays, _ = contents(
            self.result(1, ("batch", "7"), ("epochs", "10"), ("eval-every", "2.5"))
        )  # 84 / 49 steps an epoch
        self.assertEqual(arrays["step"].tolist(), [0, 4, 9, 13, 17])
        self.assertEqual(arrays["epoch"].tolist(), (arrays["samples"] / 84).tolist())

    def test_a_run_that_is_told_to_end_between_two_averages_warns(self):
        expected = {
            "fedavg:every=4": "^$",
            "fedavg:every=3": "between two averages .* step 6",
            "fedavg": "before its first average",
            "slowmo:every=7": "^$",
            "slowmo:every=4": "last at step 5",
            "skewscout:over=fedavg,controller=climb,every=5": "last at step 5",
            "streaming_diloco:every=8,fragments=2": "^$",
            "streaming_diloco:every=9,fragments=3": "only 2 of 3 fragments",
        }
        for algorithm, pattern in expected.items():
            with self.subTest(algorithm):
                path = self.folder / f"{algorithm}.h5"
                output = self.run_train({**SMALL, "last-round": "open", "algorithm": algorithm}, 1, path)
                with h5py.File(path, "r") as file:
                    warning = read_attributes(file["environment"]).get("warning", "")
                self.assertRegex(warning, pattern)
                self.assertEqual("".join(re.findall("WARNING: (.*)", output)), warning)

    def test_a_run_that_is_too_short_for_sparse_statistics_warns(self):
        options = SMALL | {"dataset": "synthetic:12x12x1,4,84,40", "model": "lenet5", "norm": "batch", "lr": "0.001"}
        options |= {"algorithm": "gaia:threshold=0", "running-stats": "sparse", "eval-every": "100%"}
        expected = [  # 0.999 ** 5298 = 0.005, and seven workers add their updates
            ({}, [("757", "8")]),
            ({"algorithm": "dgc:updates=mean"}, [("5298", "8")]),
            ({"epochs": "757steps"}, []),
            ({"running-stats": "mixed"}, []),
            ({"norm": "group"}, []),
        ]
        for number, (changes, steps) in enumerate(expected):
            with self.subTest(changes):
                output = self.run_train(options | changes, 1, self.folder / f"sparse{number}.h5")
                self.assertEqual(re.findall(r"at least (\d+) steps to settle.* after (\d+)", output), steps)

    def test_last_without_epochs_gets_a_note(self):
        options = {**SMALL, "topology": "complete", "algorithm": "fedavg:every=4,last=drop"}
        self.assertIn("NOTE: last=drop has no effect", self.run_train(options, 1, self.folder / "last.h5"))

    def test_a_warm_up_beyond_skewscouts_budget_gets_a_note(self):
        options = {**SMALL, "topology": "complete", "algorithm": "skewscout:stage=1"}
        self.assertIn("NOTE: in its four warm-up stages", self.run_train(options, 1, self.folder / "stage.h5"))

    def test_workers_that_know_one_class_end_with_a_warning(self):
        case = {"dataset": "synthetic:4x4x1,2,64,16", "model": "mlp", "workers": "2", "batch": "4", "epochs": "3"}
        for skew, is_collapsed in (("label:100", True), ("iid", False)):
            path = self.folder / f"{is_collapsed}.h5"
            output = self.run_train({**case, "algorithm": "no_communication", "skew": skew}, 2, path)
            with h5py.File(path, "r") as file:
                warning = read_attributes(file["environment"]).get("warning", "")
                self.assertEqual(file["payload_bytes"][()].max(), 0)
            self.assertEqual("ended at chance level" in warning, is_collapsed, output)
            self.assertEqual("".join(re.findall("WARNING: (.*)", output)), warning)


class Contents(RunTest):
    def test_the_file_is_complete_and_follows_the_schema(self):
        n, e, r, s = WORKERS, EVALUATIONS, 2, STEPS
        arrays, texts = contents(self.result(r, ("trajectory", "")))
        with h5py.File(self.result(r, ("trajectory", "")), "r") as file:
            d = int(file["model"].attrs["parameters"])
            groups = {name: read_attributes(item) for name, item in file.items() if isinstance(item, h5py.Group)}
            inner = {f"{group}/{name}": item[()] for group in groups for name, item in file[group].items()}
        f8, i8, i4 = np.float64, np.int64, np.int32
        expected = {
            "epoch": (f8, (e,)),
            "step": (i8, (e,)),
            "samples": (i8, (e,)),
            "train_loss": (f8, (e,)),
            "evaluated_samples": (i8, (e,)),
            "full": (np.uint8, (e,)),
            "loss": (f8, (e, n)),
            "accuracy": (f8, (e, n)),
            "accuracy_top5": (f8, (e, n)),
            "loss_of_average": (f8, (e,)),
            "accuracy_of_average": (f8, (e,)),
            "accuracy_by_class": (f8, (e, 4)),
            "consensus_distance": (f8, (e,)),
            "payload_bytes": (i8, (e, n)),
            "wire_bytes": (i8, (e, n)),
            "seconds_total": (f8, (e,)),
            "evaluated_workers": (i4, (n,)),
            "edge_bytes": (i8, (2 * n, 4)),
            "trajectory": (f8, (s + 1, n, d)),
        }
        expected.update(
            {f"seconds_{phase}": (f8, (e, r)) for phase in ("compute", "exchange", "wait", "mix", "evaluation")}
        )
        self.assertEqual({name: (array.dtype, array.shape) for name, array in arrays.items()}, expected)
        self.assertEqual(set(groups), {"config", "environment", "topology", "model", "partition", "recorded"})
        self.assertEqual(
            {name: (array.dtype, array.shape) for name, array in inner.items()},
            {
                "topology/edges": (i4, (2 * n, 4)),
                "partition/class_histogram": (i8, (n, 4)),
                "partition/samples": (i8, (n,)),
                "recorded/virtual_seconds": (f8, (e, n)),
            },
        )

        schema = (ROOT / "docs/schema.md").read_text()
        named = [
            *arrays,
            *texts,
            *groups,
            *(name.split("/")[1] for name in inner),
            *(name for group in ("environment", "topology", "model") for name in groups[group]),
        ]
        self.assertEqual([name for name in named if f"`{name}`" not in schema], [], "not in the schema")
        for group in groups.values():
            self.assertEqual(
                [name for name, value in group.items() if not isinstance(value, str)],
                [],
                "h5py does not read it as text",
            )

        self.assertEqual(
            (texts["schema"], texts["suite"], texts["kind"], texts["status"], texts["verdict"], texts["reason"]),
            (3, "skewbench", "train", "complete", "PASSED", ""),
        )
        for name in ("started_utc", "ended_utc"):
            self.assertRegex(texts[name], r"^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d")
        self.assertEqual({name: groups["config"][name] for name in SMALL}, SMALL)
        self.assertEqual(groups["config"]["momentum"], "0.9", "defaults included")
        self.assertEqual(
            (groups["environment"]["ranks"], groups["topology"]["name"], groups["topology"]["diameter"]),
            ("2", "ring", "3"),
        )
        self.assertEqual(inner["partition/class_histogram"].sum(axis=1).tolist(), inner["partition/samples"].tolist())
        self.assertEqual(inner["partition/samples"].tolist(), [12] * n)
        self.assertEqual(
            sorted(map(tuple, inner["topology/edges"][:, 2:])),
            sorted((i, (i + k) % n) for i in range(n) for k in (1, -1)),
        )

        self.assertEqual(arrays["step"].tolist(), [0, 2, 4, 6, 8])
        self.assertEqual(arrays["epoch"].tolist(), [0, 0.5, 1, 1.5, 2])
        self.assertEqual(arrays["samples"].tolist(), [21 * step for step in arrays["step"]])
        self.assertTrue(np.isnan(arrays["train_loss"][0]) and np.isfinite(arrays["train_loss"][1:]).all())
        for name in ("loss", "accuracy", "loss_of_average", "accuracy_of_average", "consensus_distance", "trajectory"):
            self.assertTrue(np.isfinite(arrays[name]).all(), name)
        self.assertTrue((np.diff(arrays["seconds_total"]) > 0).all())
        self.assertTrue(
            (arrays["accuracy"] * arrays["evaluated_samples"][:, None] % 1 < 1e-9).all(), "fractions of the samples"
        )
        self.assertTrue((arrays["accuracy_top5"] == 1).all(), "there are four classes")

    def test_the_trajectory_begins_at_the_common_start_and_fits_the_consensus_distance(self):
        arrays, _ = contents(self.result(2, ("trajectory", "")))
        steps = arrays["trajectory"]
        self.assertTrue((steps[0] == steps[0, 0]).all())
        self.assertTrue((steps[1:] != steps[:-1]).any(axis=(1, 2)).all(), "every step changes something")
        at = steps[arrays["step"]]
        distance = np.sqrt(((at - at.mean(axis=1, keepdims=True)) ** 2).sum(axis=2).mean(axis=1))
        np.testing.assert_allclose(
            arrays["consensus_distance"], distance, rtol=1e-4, atol=1e-5
        )  # the file's mean is in float32

    def test_the_last_evaluations_use_the_whole_test_set(self):
        arrays, _ = contents(self.result(2))
        self.assertEqual(arrays["full"].tolist(), [0, 0, 0, 0, 1])
        self.assertEqual(arrays["evaluated_samples"].tolist(), [20, 20, 20, 20, 40])
        twice, _ = contents(self.result(2, ("eval-full", "2"), ("eval-every", "3steps")))
        self.assertEqual((twice["step"].tolist(), twice["full"].tolist()), ([0, 3, 6, 8], [0, 0, 1, 1]))
        once, _ = contents(self.result(2, ("eval-full", "9"), ("eval-every", "9")))
        self.assertEqual((once["step"].tolist(), once["full"].tolist()), ([0, 8], [0, 1]))

    def test_a_sample_of_the_workers_may_be_evaluated(self):
        everybody, _ = contents(self.result(2))
        self.assertEqual(everybody["evaluated_workers"].tolist(), list(range(WORKERS)))
        some, _ = contents(self.result(2, ("eval-workers", "3")))
        chosen = some["evaluated_workers"].tolist()
        self.assertEqual((len(set(chosen)), chosen), (3, sorted(chosen)))
        for name in ("loss", "accuracy"):
            self.assertEqual(some[name].tobytes(), np.ascontiguousarray(everybody[name][:, chosen]).tobytes())
        self.assertEqual(contents(self.result(3, ("eval-workers", "3")))[0]["evaluated_workers"].tolist(), chosen)


class Bytes(RunTest):
    def test_edges_add_up_to_workers(self):
        for ranks, changes in (
            (2, ()),
            (3, ()),
            (3, (("topology", "binary_tree"), ("algorithm", "relaysgd"))),
            (3, ALL_REDUCE),
        ):
            arrays, _ = contents(self.result(ranks, *changes))
            for column, name in ((2, "payload_bytes"), (3, "wire_bytes")):
                sums = np.bincount(
                    arrays["edge_bytes"][:, 0], weights=arrays["edge_bytes"][:, column], minlength=WORKERS
                )
                self.assertEqual(sums.tolist(), arrays[name][-1].tolist(), name)
                self.assertTrue((np.diff(arrays[name], axis=0) >= 0).all() and (arrays[name][0] == 0).all())

    def test_a_ring_by_hand(self):
        path = self.result(2)
        with h5py.File(path, "r") as file:
            message = 4 * int(file["model"].attrs["vector_length"])
        arrays, _ = contents(path)
        self.assertEqual(arrays["payload_bytes"].tolist(), [[2 * message * step] * WORKERS for step in arrays["step"]])
        # Workers 0-3 and 4-6: the edges between 3 and 4 and between 6 and 0 leave their rank.
        crossing = [1, 0, 0, 1, 1, 0, 1]
        self.assertEqual(
            arrays["wire_bytes"].tolist(), [[message * step * count for count in crossing] for step in arrays["step"]]
        )
        self.assertEqual(
            {tuple(row[:2]) for row in arrays["edge_bytes"].tolist() if row[3]}, {(3, 4), (4, 3), (6, 0), (0, 6)}
        )

    def test_nothing_crosses_a_wire_on_one_rank(self):
        arrays, _ = contents(self.result(1))
        self.assertEqual(arrays["wire_bytes"].tolist(), [[0] * WORKERS] * EVALUATIONS)
        self.assertEqual(arrays["edge_bytes"][:, 3].tolist(), [0] * 2 * WORKERS)

    def test_an_all_reduce_needs_no_edges(self):
        workers = 5000  # the driver refuses to list the edges of more than 4,096
        many = {
            **SMALL,
            "dataset": "synthetic:2x2x1,2,5000,8",
            "model": "logistic",
            "skew": "iid",
            "workers": str(workers),
            "batch": "1",
            "topology": "complete",
            "eval-every": "2",
            "preflight": "",
        }
        for algorithm in ("all_reduce_sgd", "fedavg:every=1,nova=on", "scadles"):
            path = self.folder / f"many_{algorithm}.h5"
            self.run_train({**many, "algorithm": algorithm}, 2, path)
            with h5py.File(path, "r") as file:
                self.assertEqual(file["topology/edges"].shape, (0, 4))
                self.assertEqual(file["edge_bytes"][:, :2].tolist(), [[worker, worker] for worker in range(workers)])
        with self.assertRaisesRegex(
            AssertionError, "(?s)exit code 1: .*train: a complete graph of 5000 workers has 24995000 edges"
        ):
            self.run_train({**many, "algorithm": "gaia"}, 1, self.folder / "many_gaia.h5")


class SameBits(RunTest):
    def test_on_any_number_of_ranks(self):
        for changes in ((), ALL_REDUCE, (("algorithm", "relaysgd"), ("topology", "binary_tree"))):
            want, _ = contents(self.result(1, *changes))
            for ranks in (2, 3):
                self.assert_bit_identical(contents(self.result(ranks, *changes))[0], want)

    def test_the_librarys_all_reduce_only_comes_close_and_says_so(self):
        want, _ = contents(self.result(3, *ALL_REDUCE))
        path = self.result(3, *ALL_REDUCE, ("all-reduce", "library"))
        got, texts = contents(path)
        self.assertNotEqual(got["loss"].tolist(), want["loss"].tolist())
        np.testing.assert_allclose(got["loss"], want["loss"], rtol=1e-4)
        self.assertEqual(got["payload_bytes"].tolist(), want["payload_bytes"].tolist())
        self.assertIn("/all-reduce=library/", texts["case"])
        with h5py.File(path, "r") as file:
            self.assertIn("not bit-identical across rank counts", read_attributes(file["environment"])["warning"])

    def test_on_any_number_of_threads(self):
        batches = ("workers", "2"), ("batch", "40")  # 32 samples are taken at a time
        want, _ = contents(self.result(1, *batches))
        self.assert_bit_identical(contents(self.result(1, *batches, ("threads", "2")))[0], want)

    def test_from_the_case_string_in_the_file(self):
        first = self.result(2)
        case = contents(first)[1]["case"]
        again = self.folder / "again.h5"
        self.run_train({"case": case}, 3, again)
        arrays, texts = contents(again)
        self.assert_bit_identical(arrays, contents(first)[0])
        self.assertEqual(texts["case"], case)
        with h5py.File(again, "r") as file, h5py.File(first, "r") as other:
            self.assertEqual(read_attributes(file["config"]), read_attributes(other["config"]))

    def test_another_seed_gives_different_bits(self):
        self.assertNotEqual(
            contents(self.result(2, ("seed", "2")))[0]["loss"].tobytes(), contents(self.result(2))[0]["loss"].tobytes()
        )


class Quadratics(RunTest):
    def test_a_users_functions_follow_numpy(self):
        n, d, steps = 5, 6, 40
        numbers = np.random.default_rng(3)
        a, b, x0 = numbers.normal(size=(n, d, d)) / 3, numbers.normal(size=(n, d)), numbers.normal(size=d)
        data = self.folder / "functions.data"
        with h5py.File(data, "w") as file:
            file["A"], file["b"], file["x0"] = a, b, x0
        path = self.folder / "quadratics.h5"
        self.run_train(
            {
                **QUADRATICS,
                "dataset": f"file:{data}",
                "model": "quadratics",
                "lr": "0.07",
                "momentum": "0.8",
                "weight-decay": "0.01",
                "lr-schedule": "warmup:10,decay:30:0.5",
            },
            2,
            path,
        )
        mixing = np.array([[1 / 3 if (i - j) % n in (0, 1, n - 1) else 0 for j in range(n)] for i in range(n)])
        x, momentum = np.tile(x0, (n, 1)), np.zeros((n, d))
        want = [x]
        for step in range(steps):
            rate = 0.07 * min(1, step / 10) * (0.5 if step >= 30 else 1)
            gradient = np.einsum("nrc,nr->nc", a, np.einsum("nrc,nc->nr", a, x) - b) + 0.01 * x
            momentum = 0.8 * momentum + gradient
            x = mixing @ (x - rate * (gradient + 0.8 * momentum))
            want.append(x)
        arrays, texts = contents(path)
        self.assertEqual(arrays["trajectory"].shape, (steps + 1, n, d))
        self.assertEqual(arrays["trajectory"][0].tobytes(), np.tile(x0, (n, 1)).tobytes())
        np.testing.assert_allclose(arrays["trajectory"], want, rtol=0, atol=1e-12 * np.abs(want).max())
        losses = [
            [0.5 * sum(np.sum((a[j] @ vector - b[j]) ** 2) for j in range(n)) / n for vector in want[step]]
            for step in arrays["step"]
        ]
        np.testing.assert_allclose(arrays["loss"], losses, rtol=1e-12)
        self.assertTrue(np.isnan(arrays["accuracy"]).all() and np.isnan(arrays["accuracy_of_average"]).all())
        self.assertEqual(texts["verdict"], "PASSED")
        with h5py.File(path, "r") as file:
            self.assertEqual(list(file["partition"]), ["samples"], "no classes, no histogram")

    def test_noisy_quadratics(self):
        runs = []
        for ranks in (1, 3):
            path = self.folder / f"noisy{ranks}.h5"
            self.run_train(
                {**QUADRATICS, "dataset": "quadratics:zeta2=0.5,distance=2,dimension=3,noise=0.1"}, ranks, path
            )
            runs.append(contents(path)[0])
        self.assert_bit_identical(*runs)
        self.assertEqual(runs[0]["trajectory"].shape, (41, 5, 3))
        with h5py.File(path, "r") as file:
            lowest = float(file["model"].attrs["lowest_loss"])
        above = runs[0]["loss_of_average"] - lowest
        self.assertTrue(
            0 < above[-1] < above[0] <= 2, above
        )  # singular values from 1/2 to 1: (2/2)^2/2 to 2^2/2 at the start
        self.assertGreater(above[0], 0.5)

    def test_too_large_a_learning_rate_ends_as_diverged(self):
        path = self.folder / "diverged.h5"
        output = self.run_train({**QUADRATICS, "lr": "1e6", "epochs": "500"}, 2, path)
        arrays, texts = contents(path)
        self.assertEqual((texts["status"], texts["verdict"]), ("complete", "DIVERGED"))
        self.assertRegex(texts["reason"], r"not finite .*step \d+|step \d+ .*not finite")
        self.assertIn("diverged: ", output)
        self.assertLess(arrays["step"][-1], 500)
        self.assertEqual({len(arrays[name]) for name in BITS}, {len(arrays["step"])})
        self.assertEqual(len(arrays["trajectory"]), arrays["step"][-1] + 1)
        self.assertFalse(np.isfinite(arrays["loss"][-1]).all())

    def test_as_published_stores_a_warning(self):
        path = self.folder / "as_published.h5"
        output = self.run_train(
            {**QUADRATICS, "algorithm": "choco", "topology": "ring", "codec": "ternary", "as-published": ""}, 2, path
        )
        with h5py.File(path, "r") as file:
            warning = read_attributes(file["environment"])["warning"]
        self.assertIn("not contractive", warning)
        self.assertIn(f"WARNING: {warning}", output)

    def test_a_network_diverges_too(self):
        arrays, texts = contents(self.result(2, ("lr", "1e20")))
        self.assertEqual((texts["status"], texts["verdict"]), ("complete", "DIVERGED"))
        self.assertLess(len(arrays["step"]), EVALUATIONS)

    def test_divergence_with_sparse_statistics_names_both_remedies(self):
        options = {**SMALL, "algorithm": "gaia", "running-stats": "sparse", "lr": "1e20"}
        output = self.run_train(options, 1, self.folder / "sparse.h5")
        self.assertRegex(output, "a smaller --lr.*\n.*--running-stats mixed")
