"""Tests user-supplied images, splits and edge lists, and how they are named in a case string."""

import os
import re
import subprocess
import unittest
import zlib

import h5py
import numpy as np

from skewbench.hdf5_file import read_attributes
from skewbench.paths import BUILD, ROOT
from skewbench.report import worker_graphs
from skewbench.results.results_file import read_run
from tests.train.helpers import TrainTest, small

SHAPE, CLASSES = (6, 5, 3), 3
OWN = {"model": "logistic", "workers": "2", "batch": "4", "eval-samples": "4", "epochs": "1"}


def arrays(part, count):
    numbers = np.random.default_rng(count)
    return {
        f"{part}/images": numbers.integers(0, 256, (count, *SHAPE), np.uint8),
        f"{part}/labels": np.arange(count) % CLASSES,
    }


def write(path, **changes):
    """Writes a small dataset. `changes` replace HDF5 datasets, or omit them if None."""
    contents = {
        **arrays("train", 24),
        **arrays("test", 8),
        **{re.sub("(train|test)_", r"\1/", name): value for name, value in changes.items()},
    }
    with h5py.File(path, "w") as file:
        for name, value in contents.items():
            if value is not None:
                file[name] = value


def digits(path):
    return f"{zlib.crc32(path.read_bytes()):08x}"


class FilesTest(TrainTest):
    def show_case(self, *options):
        code, case, errors = self.run_train(*options, "--show-case")
        self.assertEqual(code, 0, errors)
        return case.strip()

    def partition(self, *options):
        done = subprocess.run([BUILD / "bin/partition", *options], capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout


class UserImages(FilesTest):
    def test_the_documented_example_trains(self):
        lines = re.search(r"```python\n(.*?)```", (ROOT / "docs/own_data.md").read_text(), re.DOTALL)[1]
        train, test = arrays("train", 24), arrays("test", 8)
        names = {
            "images": train["train/images"],
            "labels": train["train/labels"],
            "test_images": test["test/images"],
            "test_labels": test["test/labels"],
        }
        exec(lines.replace("birds.h5", str(self.folder / "birds.h5")), names)
        options = small(**OWN, dataset=f"file:{self.folder}/birds.h5")
        case = self.show_case(*options)
        self.assertTrue(case.startswith(f"train:file:birds.h5@{digits(self.folder / 'birds.h5')}/logistic/"), case)
        for line in (options, ["--case", case, "--data", str(self.folder)]):
            code, _, errors = self.run_train(*line, "--out", f"{self.out}/", ranks=2)
            self.assertEqual(code, [0, 0], errors)
            (result,) = self.out.iterdir()
            self.assertEqual(result.name[-11:], f"{zlib.crc32(case.encode()):08x}.h5")
            with h5py.File(result) as file:
                self.assertEqual(file["partition/class_histogram"][()].sum(axis=0).tolist(), [8, 8, 8])
                self.assertNotIn(
                    str(self.folder), str([read_attributes(file[group]) for group in ("config", "topology")])
                )
            result.unlink()

    def test_errors_name_the_malformed_part(self):
        path = self.folder / "x.h5"
        options = small(**OWN, dataset=f"file:{path}")
        good = arrays("train", 24)
        images, labels = good["train/images"], good["train/labels"]
        for expected_message, changes in [
            ("no dataset train/images", {"train_images": None}),
            ("no dataset test/labels", {"test_labels": None}),
            (
                "train/images .* 3 dimensions, expected 4: samples, height, width, channels",
                {"train_images": images[..., 0]},
            ),
            ("train/images .* uint8", {"train_images": images.astype(np.int8)}),
            ("train/images .* integer type", {"train_images": images.astype(np.float32)}),
            ("train/images .* no samples", {"train_images": images[:0], "train_labels": labels[:0]}),
            ("test/images .* no height", {"test_images": images[:, :0]}),
            ("test/images .* 6x5x3, but train/images has 5x5x3", {"train_images": images[:, 1:]}),
            (r"\[24, 3, 6, 5\], which looks like channels first", {"train_images": images.transpose(0, 3, 1, 2)}),
            (
                r"channel 2 .* constant at 255 .*numpy.delete\(images, 2, axis=3\)",
                {"train_images": images | np.uint8([0, 0, 255])},
            ),
            ("images in train.images .* are identical", {"train_images": 0 * images}),
            ("is incomplete: run the same 'skewbench data prepare'", {"source_keys": [0]}),
            ("23 labels for 24 images", {"train_labels": labels[1:]}),
            ("train/labels .* 2 dimensions", {"train_labels": labels[:, None]}),
            ("train/labels .* integer type", {"train_labels": labels.astype(float)}),
            ("label -1 at item 0", {"train_labels": labels - 1}),
            ("label 65536 at item 2, expected 0 to 65535", {"train_labels": labels.astype(np.uint64) * 32768}),
            ("label .* at item 0", {"train_labels": np.full(24, 2**64 - 1, np.uint64)}),
        ]:
            write(path, **changes)
            self.assert_refused(expected_message, *options)
        write(path)
        whole = path.read_bytes()
        path.write_bytes(whole[:-100])
        self.assert_refused("x.h5 is not a readable HDF5 file: HDF5: .*truncated", *options)
        path.write_text("no HDF5")
        self.assert_refused("x.h5 is not a readable HDF5 file", *options)
        with h5py.File(path, "w") as file:  # simulates an interrupted writer
            file.create_dataset("train/images", images.shape, np.uint8, chunks=(5, *SHAPE))[:5] = images[:5]
        self.assert_refused("train/images .* was not written completely", *options)
        write(self.folder / "part.h5")
        with h5py.File(path, "w") as file:
            layout = h5py.VirtualLayout(images.shape, np.uint8)
            layout[:] = h5py.VirtualSource("part.h5", "train/images", images.shape)
            file.create_virtual_dataset("train/images", layout)
        self.assert_refused("train/images .* is a virtual dataset", *options)
        self.assert_refused("is not a file", *small(**OWN, dataset=f"file:{self.folder}"))
        self.assert_refused("write a file as file:PATH", *small(**OWN, dataset=str(path)))
        self.assert_refused("x.h5 is a file, not a folder", *small(**OWN, data=str(path)))
        self.assert_refused(
            "none.h5 is missing in /nowhere; .* --data", *small(**OWN, dataset="file:none.h5", data="/nowhere"), ranks=2
        )

    def test_an_initial_model_that_is_not_finite_is_refused(self):
        path = self.folder / "first.h5"
        code, _, errors = self.run_train(*small(), "--save-model", "average", "--out", str(path))
        self.assertEqual(code, 0, errors)
        with h5py.File(path, "r+") as file:
            tensor = next(iter(file["saved_model/average"].values()))
            tensor[...] = np.where(np.arange(tensor.size).reshape(tensor.shape) == 1, np.nan, 0)
        self.assert_refused("first.h5 is not finite: element 1 is nan", *small(init=f"file:{path}"), ranks=2)

    def test_data_that_would_give_a_meaningless_score_are_refused(self):
        path = self.folder / "x.h5"
        options = small(**OWN, dataset=f"file:{path}")
        images, labels = arrays("train", 24).values()
        others = arrays("test", 8)["test/images"]
        for expected_message, changes in [
            ("all training labels .* are 0", {"train_labels": 0 * labels}),
            ("all test labels .* are 0", {"test_labels": 0 * labels[:8]}),
            ("train/images .* only 0 and 1", {"train_images": images // 200}),
            ("test/images .* only 0 and 1", {"test_images": others // 200}),
            ("24 images in train/images .* identical", {"train_images": images[[9] * 24]}),
            ("8 images in test/images .* identical", {"test_images": others[[0] * 8]}),
            ("8 of the 8 test images", {"train_images": np.tile(images[:8], (3, 1, 1, 1)), "test_images": images[:8]}),
            ("8 of the 8 test images", {"test_images": images[::-3, 1:5, 1:4]}),
            ("3 of the 8 test images", {"test_images": np.concatenate([others[:5], images[[20, 4, 11]]])}),
        ]:
            write(path, **changes)
            self.assert_refused(expected_message, *options)
        code, _, errors = self.run_train(*options, "--holdout", "6", "--out", str(self.out / "x.h5"))
        self.assertEqual(code, 0, errors)

    def test_samples_may_repeat_by_chance(self):
        path = self.folder / "x.h5"
        bits = 255 * np.random.default_rng(0).integers(0, 2, (600, 1, 1, 9), np.uint8)
        labels = bits[:, 0, 0, 0] // 255
        write(
            path, train_images=bits[:500], train_labels=labels[:500], test_images=bits[500:], test_labels=labels[500:]
        )
        code, _, errors = self.run_train(*small(**OWN, dataset=f"file:{path}"), "--out", str(self.out / "x.h5"))
        self.assertEqual(code, 0, errors)

    def test_probable_mistakes_give_a_warning(self):
        path = self.folder / "x.h5"
        images, labels = arrays("train", 24).values()
        write(path)
        self.assertNotIn("WARNING", self.partition("--dataset", f"file:{path}"))
        for expected_message, changes in [
            ("has its own label", {"train_labels": np.arange(24)}),
            ("training images hold only 0 and 1", {"train_images": images // 200}),
            ("have 5 channels", {"train_images": images.swapaxes(2, 3), "test_images": images[9:17].swapaxes(2, 3)}),
            ("no training image has label 0", {"train_labels": labels + 1}),
        ]:
            write(path, **changes)
            self.assertRegex(self.partition("--dataset", f"file:{path}"), f"WARNING: .*{expected_message}")
        _, output, errors = self.run_train(*small(**OWN, dataset=f"file:{path}"), "--out", str(self.out / "x.h5"))
        self.assertIn(f"WARNING: {expected_message}", output, errors)
        with h5py.File(self.out / "x.h5") as file:
            self.assertIn(expected_message, read_attributes(file["environment"])["warning"])

    @unittest.skipIf(
        os.environ.get("HDF5_USE_FILE_LOCKING") in ("FALSE", "0"), "HDF5_USE_FILE_LOCKING switches locks off"
    )
    def test_a_file_that_another_program_writes(self):
        path = self.folder / "x.h5"
        write(path)
        with h5py.File(path, "r+"):
            for option in ("dataset", "skew"):
                self.assert_refused(
                    "x.h5 is open for writing in another program", *small(**OWN, **{option: f"file:{path}"})
                )

    def test_labels_of_any_integer_type_and_compressed_images(self):
        path = self.folder / "x.h5"
        for number, kind in enumerate((np.uint8, ">i2", np.uint64)):
            write(path, train_images=None, train_labels=arrays("train", 24)["train/labels"].astype(kind))
            with h5py.File(path, "a") as file:
                file.create_dataset(
                    "train/images", data=arrays("train", 24)["train/images"], compression="gzip", chunks=(7, *SHAPE)
                )
            code, _, errors = self.run_train(
                *small(**OWN, dataset=f"file:{path}"), "--out", str(self.out / f"{number}.h5")
            )
            self.assertEqual(code, 0, errors)


class Names(FilesTest):
    def test_a_case_names_files_by_their_content(self):
        edges, split = self.folder / "edges.txt", self.folder / "split.h5"
        edges.write_text("0 1\n1 2\n2 3\n")
        by_label = ("--skew=label:100", "--shard-order=sequential")
        self.partition("--dataset", "synthetic:8x8x1,4,64,16", "--workers", "4", *by_label, "--out", split)
        case = self.show_case(*small(topology=f"file:{edges}", skew=f"file:{split}"))
        self.assertIn(f"/file:edges.txt@{digits(edges)}/n4/file:split.h5@{digits(split)}/", case)
        self.assertEqual(
            self.show_case(*small(topology="file:edges.txt", skew="file:split.h5", data=str(self.folder))), case
        )
        self.assertEqual(self.show_case("--case", case), case, "naming a case does not need its files")
        code, _, errors = self.run_train(
            "--case", case, "--data", str(self.folder), "--out", str(self.out / "x.h5"), ranks=2
        )
        self.assertEqual(code, [0, 0], errors)
        with h5py.File(self.out / "x.h5") as file:
            self.assertEqual(file["partition/class_histogram"][()].tolist(), (16 * np.eye(4, dtype=int)).tolist())
        before = digits(edges)
        edges.write_text("0 1\n1 2\n2 3\n3 0\n")
        self.assert_refused(
            f"edges.txt does not match 'file:edges.txt@{before}': its CRC-32 is {digits(edges)}",
            "--case",
            case,
            "--data",
            str(self.folder),
        )

    def test_ranks_with_different_files_are_rejected(self):
        own = "file:/proc/self/stat"  # differs between processes
        self.assert_refused(
            "rank 1 on .* has different files from rank 0: its case is .*file:stat@",
            *small(**OWN, dataset=own),
            ranks=2,
        )

    def test_a_split_identifies_its_images_by_content_and_not_by_path(self):
        write(self.folder / "birds.h5")
        split = self.folder / "split.h5"
        self.partition("--dataset", f"file:{self.folder}/birds.h5", "--workers", "2", "--out", split)
        own = {**OWN, "dataset": "file:birds.h5", "data": str(self.folder), "skew": "file:split.h5"}
        code, _, errors = self.run_train(*small(**own), "--out", str(self.out / "x.h5"))
        self.assertEqual(code, 0, errors)
        self.assert_refused(
            "split.h5 .* of file:birds.h5@.* over 2 workers, not 3", *small(**{**own, "workers": "3"}), out="y.h5"
        )
        write(self.folder / "birds.h5", train_labels=np.arange(24) // 8)
        self.assert_refused("split.h5 .* of file:birds.h5@.*, not file:birds.h5@", *small(**own), out="y.h5")

    def test_a_spanning_tree_of_a_file_is_named_by_its_content(self):
        edges = self.folder / "Ring4x01.txt"
        edges.write_text("0 1\n1 2\n2 3\n3 0\n")
        self.assertIn("/n4/", self.show_case("--topology", f"spanning_tree:file:{edges}"))
        case = self.show_case(*small(topology=f"spanning_tree:file:{edges}", algorithm="relaysgd"))
        self.assertIn(f"/spanning_tree:file:{edges.name}@{digits(edges)}/", case)
        self.assertEqual(self.show_case("--case", case), case)
        code, _, errors = self.run_train("--case", case, "--data", str(self.folder), "--out", str(self.out / "x.h5"))
        self.assertEqual(code, 0, errors)
        self.assertEqual(worker_graphs.load_graph(read_run(self.out / "x.h5")).links, {(0, 1), (0, 3), (1, 2)})


class ShardOrder(FilesTest):
    SPLIT = ("--dataset=synthetic:8x8x1,8,256,16", "--workers=8")

    def counts(self, *options):
        lines = self.partition(*self.SPLIT, "--counts", *options).splitlines()
        return [list(map(int, line.split())) for line in lines]

    def test_every_split_keeps_its_shards_and_gets_the_permutation_of_the_seed(self):
        order = np.argmax(self.counts("--skew=label:100", "--shard-order=random"), axis=1).tolist()
        other = np.argmax(self.counts("--skew=label:100", "--shard-order=random", "--seed=2"), axis=1).tolist()
        self.assertEqual(sorted(order), list(range(8)))
        self.assertNotIn(order, (other, sorted(order)))
        self.partition(*self.SPLIT, "--skew=label:50", "--out", self.folder / "split.h5")
        for skew in ("iid", "dirichlet:0.1", "label-mod", "quantity:1", "similar:1", f"file:{self.folder}/split.h5"):
            shards = self.counts("--skew", skew, "--shard-order=sequential")
            self.assertEqual(self.counts("--skew", skew, "--shard-order=random"), [shards[at] for at in order], skew)

    def test_training_uses_that_order(self):
        options = ("--skew=label:100", "--shard-order=random")
        code, _, errors = self.run_train(*self.SPLIT, *options, "--model=logistic", f"--out={self.out}/x.h5", ranks=2)
        self.assertEqual(code, [0, 0], errors)
        self.assertEqual(read_run(self.out / "x.h5").class_histogram.tolist(), self.counts(*options))

    def test_invalid_orders_are_rejected(self):
        self.assert_refused("shuffled", "--shard-order=shuffled")
        self.assert_refused("quadratics are not split", "--dataset=quadratics", "--shard-order=random")
