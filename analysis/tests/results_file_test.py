"""Tests reading complete, unfinished, damaged and foreign result files."""

import os

import h5py
import numpy as np

from skewbench.analysis.runs.results_file import UnreadableResult, read_folder, read_run
from skewbench.analysis.tests.example_results import write_example
from skewbench.analysis.tests.fixture import FolderTest

ACCURACY = [[0.1, 0.1], [0.5, 0.6], [0.7, 0.8]]


class ResultsFileTest(FolderTest):
    def write(self, **more):
        return write_example(self.folder, {"workers": "2", **more.pop("options", {})}, **{"accuracy": ACCURACY, **more})

    def rejected(self, path):
        with self.assertRaises(UnreadableResult) as raised:
            read_run(path)
        message = str(raised.exception)
        self.assertIn(path.name, message)
        self.assertNotIn("\n", message)
        return message

    def test_a_complete_file(self):
        run = read_run(self.write())
        self.assertEqual((run.state, run.verdict, run.ended), ("complete", "PASSED", "2024-05-01T10:01:00Z"))
        self.assertEqual(run.case, "train:fashion_mnist/lenet/group/ring/n2/iid/d_psgd/seed1")
        for metric, percent in (
            ("mean", [10, 55, 75]),
            ("worst", [10, 50, 70]),
            ("average", [10, 55, 75]),
            ("top5", [55, 77.5, 87.5]),
        ):
            np.testing.assert_allclose(run.accuracy_percent(metric), percent)
        np.testing.assert_allclose(run.payload_per_worker(), [0, 10000, 20000])

    def test_a_file_of_schema_1_gives_the_same_run(self):
        path = self.write()
        run = read_run(path)
        with h5py.File(path, "a") as file:
            for item in (file, *file.values()):
                for key, value in item.attrs.items():
                    if isinstance(value, str):
                        item.attrs[key] = np.bytes_(value.encode().ljust(256, b"\0"))
            self.assertIsInstance(file.attrs["case"], bytes)
            file.attrs["schema"] = 1
        np.testing.assert_equal(vars(read_run(path)), vars(run))

    def test_training_seconds_exclude_the_slowest_ranks_evaluation(self):
        np.testing.assert_allclose(read_run(self.write(seconds_per_row=10, evaluation_seconds=2)).seconds(), [0, 8, 16])

    def test_recorded_values_may_have_any_name_and_range(self):
        loss = [[np.nan, np.nan], [-3, 250], [0, 1]]
        path = self.write(recorded={"accuracy_loss": ("accuracy lost on another worker's data (%)", loss)})
        run = read_run(path)
        np.testing.assert_equal(run.recorded["accuracy_loss"], loss)
        self.assertEqual(run.sentences["accuracy_loss"], "accuracy lost on another worker's data (%)")
        np.testing.assert_allclose(run.seconds("virtual"), [0, 2, 4])  # of the slower worker

    def test_a_file_of_an_older_driver_has_no_top5_and_no_virtual_clock(self):
        path = self.write()
        with h5py.File(path, "a") as file:
            del file["recorded"], file["accuracy_top5"]
        run = read_run(path)
        self.assertTrue(np.isnan([run.accuracy_percent("top5"), run.seconds("virtual")]).all())

    def test_label_skew_of_equal_and_of_disjoint_classes(self):
        self.assertEqual(read_run(self.write(histogram=np.full((2, 10), 5))).label_skew(), 0)
        self.assertAlmostEqual(read_run(self.write(histogram=np.array([[8, 0], [0, 8]]))).label_skew(), 0.5)

    def test_a_text_file_gives_the_same_run_as_hdf5(self):
        same = {"warning": "a\tb\n\nc\\n", "started": "2999-01-01T00:00:00Z"}
        path = self.write(state="running", **same)
        differences = {"path": path, "state": "running", "verdict": "NOT_VERIFIED", "ended": ""}
        np.testing.assert_equal(vars(read_run(path)), vars(read_run(self.write(**same))) | differences)

    def test_a_running_file_of_a_dead_process_is_interrupted(self):
        child = os.fork()
        if child == 0:
            os._exit(0)
        path = self.write(state="running", pid=child)
        os.waitid(os.P_PID, child, os.WEXITED | os.WNOWAIT)  # leaves a zombie
        self.assertEqual(read_run(path).state, "interrupted")
        os.waitpid(child, 0)
        self.assertEqual(read_run(path).state, "interrupted")
        self.assertEqual(read_run(self.write(state="interrupted")).state, "interrupted")
        # A process that is younger than the run has merely reused its pid.
        self.assertEqual(read_run(self.write(state="running", started="2001-01-01T00:00:00Z")).state, "interrupted")

    def test_a_truncated_text_file_keeps_its_whole_rows(self):
        path = self.write(state="running")
        whole = read_run(path)
        for count in (2, 1, 0):
            os.truncate(path, path.read_bytes().rindex(b"\n") - count)
            np.testing.assert_equal(read_run(path).rows, {key: values[:count] for key, values in whole.rows.items()})
        os.truncate(path, path.read_bytes().rindex(b"\n"))
        self.assertIn("truncated", self.rejected(path))

    def test_damaged_and_foreign_files_are_rejected(self):
        good = self.write().read_bytes()
        path = self.folder / "bad.h5"
        for content, word in (
            (b"", "empty"),
            (b"not a file of ours\n" * 50, "not an HDF5 file"),
            (good[: len(good) // 2], "truncated"),
        ):
            path.write_bytes(content)
            self.assertIn(word, self.rejected(path))
        for position in range(64, len(good), len(good) // 40):  # damage must give a Run or UnreadableResult
            path.write_bytes(good[:position] + b"\xff" * 64 + good[position + 64 :])
            try:
                read_run(path)
            except UnreadableResult:
                pass
        path.unlink()
        with h5py.File(path, "w") as file:
            file["numbers"] = [1, 2, 3]
        self.assertIn("not a skewbench result", self.rejected(path))
        self.rejected(self.folder / "absent.h5")

    def test_another_schema_kind_or_a_missing_part_is_named(self):
        def changed(change):
            path = self.write()
            with h5py.File(path, "a") as file:
                change(file)
            return self.rejected(path)

        self.assertIn("schema 4", changed(lambda file: file.attrs.modify("schema", np.int64(4))))
        self.assertIn("'kernels'", changed(lambda file: file.attrs.modify("kind", "kernels")))
        self.assertIn("'accuracy'", changed(lambda file: file.__delitem__("accuracy")))
        self.assertIn("'model'", changed(lambda file: file.__delitem__("model")))
        self.assertIn("'running'", changed(lambda file: file.attrs.modify("status", "running")))
        self.assertIn("epochs are not increasing", changed(lambda file: file["epoch"].__setitem__(..., [0, 2, 1])))

    def test_invalid_shapes_types_and_values_are_rejected(self):
        for name, values in (
            ("accuracy", 7.5),
            ("accuracy", -np.inf),
            ("accuracy_of_average", np.inf),
            ("payload_bytes", -1),
            ("accuracy", np.zeros((3, 0))),
            ("evaluated_samples", np.full(3, np.nan)),
            ("seconds_wait", h5py.Empty("f8")),
            ("partition/class_histogram", np.full((2, 10), b"many")),
            ("loss", np.zeros((2, 2))),
        ):
            path = self.write()
            with h5py.File(path, "a") as file:
                shape = file[name].shape
                del file[name]
                file[name] = np.full(shape, values) if np.isscalar(values) else values
            with self.subTest(name=name, values=values):
                self.rejected(path)

    def test_a_folder_skips_and_reports_bad_files_and_those_of_older_drivers(self):
        self.write().rename(self.folder / "old.running.h5")
        self.write(state="running")
        for name in ("bad.h5", "notes.txt"):
            (self.folder / name).write_bytes(b"x")
        runs, skipped = read_folder(self.folder)
        self.assertEqual(len(runs), 1)
        self.assertEqual(len(skipped), 2)
        self.assertIn("older driver", skipped[1])
        self.assertEqual(read_folder(self.folder / "absent"), ([], []))
