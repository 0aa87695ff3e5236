"""Tests that build/bin/prepare converts image folders, survives interruptions and writes files that train can use."""

import os
import re
import subprocess
import zlib

import h5py
import numpy as np
from PIL import Image

from skewbench.jobs.tests.train.train_cli_test import TRAIN, TrainTest, small

PREPARE = TRAIN.parents[1] / "bin/prepare"  # some tests also start "bin/train"
OWN = {"model": "logistic", "workers": "2", "batch": "4", "eval-samples": "4"}


def picture(seed, height, width):
    """Returns a smooth image, which JPEG compression barely changes."""
    y, x = np.mgrid[:height, :width] / 16
    waves = [np.sin(x * np.cos(seed + c) + y * np.sin(seed + c) + seed) for c in range(3)]
    return Image.fromarray((127.5 + 120 * np.stack(waves, -1)).astype(np.uint8))


def fitted(image, side, size):
    """Returns the result of torchvision's Resize and CenterCrop."""
    width, height = image.size
    image = image.resize((side * width // min(image.size), side * height // min(image.size)), Image.Resampling.BILINEAR)
    left, top = (image.width - size) // 2, (image.height - size) // 2
    return np.asarray(image.crop((left, top, left + size, top + size))).astype(int)


class PrepareCase(TrainTest):
    def add(self, name, image, **options):
        path = self.folder / "images" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        image.save(path, **options)
        return path

    def line(self, *options, out="x.h5"):
        return [str(PREPARE), "--from", str(self.folder / "images"), "--out", str(self.out / out), *options]

    def prepare(self, *options, out="x.h5"):
        done = subprocess.run(
            self.line(*options, out=out), stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, timeout=60
        )
        return done.returncode, done.stdout, done.stderr

    def prepared(self, *options, out="x.h5"):
        """Returns the output of a run that must succeed."""
        code, output, errors = self.prepare(*options, out=out)
        self.assertEqual((code, errors), (0, ""))
        return output


class PrepareTest(PrepareCase):
    def test_imagenet_layout(self):
        train, test = [], []
        for number, (part, height, width) in enumerate(
            [("train", 60, 90), ("train", 75, 50), ("train", 33, 32), ("val", 64, 65)] * 2
        ):
            image = picture(number, height, width)
            self.add(
                f"{part}/{'ab'[number // 4]}/place{number % 2}/{number}.{'png' if number else 'JPEG'}",
                image,
                **{} if number else {"quality": 95, "subsampling": 0},
            )
            (train if part == "train" else test).append(image)
        (self.folder / "images/train/a/notes.txt").write_text("no image")
        output = self.prepared("--size", "24", "--resize", "32")
        self.assertIn(
            "6 images for training and 2 for testing, in 2 classes and 2 groups\nleft out: 1 other files (*.txt)",
            output,
        )
        with h5py.File(self.out / "x.h5") as file:
            # Images of a class are sorted by path, so by place first.
            order = [0, 2, 1, 3, 5, 4]
            self.assertEqual(file["train/labels"][()].tolist(), [0, 0, 0, 1, 1, 1])
            self.assertEqual(file["train/groups"][()].tolist(), [0, 0, 1, 0, 0, 1])
            for place, number in enumerate(order):
                difference = np.abs(file["train/images"][place] - fitted(train[number], 32, 32))
                self.assertLessEqual(difference.max(), 0 if number else 8, f"image {number}")
            for number in range(2):
                self.assertLessEqual(np.abs(file["test/images"][number] - fitted(test[number], 32, 24)).max(), 1)
        options = small(**{**OWN, "batch": "2"}, dataset=f"file:{self.out}/x.h5", skew="groups", augment="resized_crop")
        code, _, errors = self.run_train(*options, "--out", str(self.out / "run.h5"), ranks=2)
        self.assertEqual(code, [0, 0], errors)
        with h5py.File(self.out / "run.h5") as file:
            self.assertEqual(sorted(file["partition/class_histogram"][()].tolist()), [[1, 1], [2, 2]])

    def test_tiny_imagenet_and_photographs(self):
        for number in range(12):
            self.add(f"train/n{number % 2}/images/{number}.JPEG", picture(number, 16, 16))
            self.add(f"val/images/val_{number}.JPEG", picture(number, 16, 16))
        lines = "".join(f"val_{number}.JPEG\tn{number % 2}\t0\t1\t2\t3\n" for number in range(12))
        (self.folder / "images/val/val_annotations.txt").write_text(lines)
        self.assertEqual(self.prepare("--size", "16")[0], 0)
        with h5py.File(self.out / "x.h5") as file:
            self.assertEqual(file["test/labels"][()].tolist(), [0, 1] * 6)
            self.assertEqual(
                file["train/images"][1].tolist(), file["test/images"][10].tolist(), "10.JPEG comes before 2.JPEG"
            )
            self.assertNotIn("groups", file["train"])
        (self.folder / "images").rename(self.folder / "tiny")
        for number in range(25):
            self.add(f"{'cats' if number < 20 else 'dogs'}/{number}.jpg", picture(number, 9, 8))
        self.assertEqual(self.prepare("--size", "8", out="y.h5")[0], 0)
        with h5py.File(self.out / "y.h5") as file:
            self.assertEqual(
                (file["train/labels"][()].tolist(), file["test/labels"][()].tolist()), ([0] * 18 + [1] * 5, [0, 0])
            )

    def test_after_a_kill_it_resumes_and_the_file_is_the_same(self):
        for number in range(600):
            self.add(f"cats/{number}.png", picture(number, 8, 8))
        for number in range(600):  # the messages about these fill a pipe, so the run cannot finish before it is killed
            (self.folder / f"images/cats/{'x' * 100}{number}.png").touch()
        options = ("--size", "8", "--grey", "--threads")
        self.assertEqual(self.prepare(*options, "1")[0], 0)
        with subprocess.Popen(
            self.line(*options, "3", out="y.h5"), stdout=subprocess.PIPE, stderr=subprocess.PIPE, bufsize=0
        ) as process:
            process.stderr.read(1)
            second = self.prepare(*options, "1", out="y.h5")
            process.kill()
            process.communicate(timeout=60)  # returns once no child holds the pipes
        self.assertIn("y.h5.partial is open in another program", second[2])
        self.assertFalse((self.out / "y.h5").exists())
        code, output, errors = self.prepare(*options, "2", out="y.h5")
        self.assertEqual(code, 0, errors)
        self.assertIn("images are already converted", output)
        self.assertEqual((self.out / "x.h5").read_bytes(), (self.out / "y.h5").read_bytes())
        self.assertIn("already exists", self.prepare(*options, "1")[2])

    def test_damaged_images_are_reported_and_finished_work_is_kept(self):
        paths = [self.add(f"cats/{number:02}.jpg", picture(number, 40, 40)) for number in range(25)]
        whole = paths[0].read_bytes()
        for path, content in zip(paths, (whole[:-30], b"<html>", whole[:30], b"\x89PNG\r\n\x1a\n" + bytes(90))):
            path.write_bytes(content)
        code, _, errors = self.prepare("--size", "9")
        self.assertEqual(code, 1)
        self.assertRegex(
            errors, "".join(f"prepare: {re.escape(str(path))} .*\n" for path in paths[:4]) + "prepare: 4 of 25 images"
        )
        self.assertIn("was started with other images or sizes", self.prepare("--size", "8")[2])
        self.assertRegex(self.prepare("--size", "9", "--grey", out="grey.h5")[2], "cats/03.jpg .* replaced with grey")
        with h5py.File(self.out / "grey.h5") as file:
            self.assertEqual(np.unique(file["train/images"][:4]).tolist(), [128])
        for path in paths[:3]:
            path.unlink()
        for name in ("cats/03.jpg", "cats/20.jpg", "apes/0.jpg"):  # repaired, edited, added
            self.add(name, picture(99, 20, 20))
        self.assertIn("20 images are already converted", self.prepared("--size", "9"))
        self.prepared("--size", "9", out="y.h5")
        self.assertEqual((self.out / "x.h5").read_bytes(), (self.out / "y.h5").read_bytes())
        self.assertEqual(sorted(os.listdir(self.out)), ["grey.h5", "x.h5", "y.h5"])

    def test_unsupported_layouts_are_rejected(self):
        image = picture(0, 9, 9)
        self.add("train/a/0.png", image)
        for sentence, change in [
            ("has a folder train, but no images in val or test; .*", lambda: None),
            (
                "images has no images for testing: .*val needs the same class folders as train; .*",
                lambda: self.add("val/0.png", image),
            ),
            ("val/b/0.png is of class 'b', which has no training images", lambda: self.add("val/b/0.png", image)),
        ]:
            change()
            code, _, errors = self.prepare("--size", "9")
            self.assertEqual(code, 1)
            self.assertRegex(errors, f"^prepare: .*{sentence}\n$")
        self.assertEqual(list(self.out.iterdir()), [])

    def add_archives(self, **changes):
        """Writes 44 images as stored and deflated ImageNet-32 archives with mixed label types. `changes` applies to the third."""
        random = np.random.default_rng(1)
        images, labels = random.integers(0, 256, (44, 32, 32, 3), np.uint8), random.integers(0, 1000, 44)
        labels[:2] = 0, 999
        for batch in range(11):
            name = f"train_data_batch_{batch + 1}.npz" if batch < 10 else "val_data.npz"
            path = self.folder / "images" / ("train_npz" if batch < 10 else "val_npz") / name
            path.parent.mkdir(parents=True, exist_ok=True)
            part, kind = slice(4 * batch, 4 * batch + 4), f"<{'iu'[batch % 2]}{2 << batch % 3}"
            arrays = {
                "data": images[part].transpose(0, 3, 1, 2).reshape(4, -1),
                "labels": (labels[part] + 1).astype(kind),
                "mean": np.zeros(3072),
                **(changes if batch == 2 else {}),
            }
            (np.savez, np.savez_compressed)[batch % 2](
                path, **{key: array for key, array in arrays.items() if array is not None}
            )
        return images, labels, self.folder / "images/train_npz"

    def test_imagenet_32(self):
        images, labels, _ = self.add_archives()
        self.assertIn("40 images for training and 4 for testing, in 1000 classes", self.prepared("--size", "32"))
        with h5py.File(self.out / "x.h5") as file, h5py.File(self.out / "by_hand.h5", "w") as by_hand:
            for part, which in (("train", slice(40)), ("test", slice(40, 44))):
                by_hand[f"{part}/images"], by_hand[f"{part}/labels"] = images[which], labels[which]
                np.testing.assert_array_equal(file[f"{part}/images"], images[which])
                np.testing.assert_array_equal(file[f"{part}/labels"], labels[which])
        losses = []
        for name in ("x", "by_hand"):  # train reads the same samples from both
            code, _, errors = self.run_train(
                *small(**OWN, dataset=f"file:{self.out}/{name}.h5"), "--out", str(self.out / f"{name}_run.h5")
            )
            self.assertEqual(code, 0, errors)
            with h5py.File(self.out / f"{name}_run.h5") as file:
                losses.append(file["loss"][()].tolist())
        self.assertEqual(*losses)

    def test_imagenet_32_resumes_within_an_archive(self):
        images, labels, _ = self.add_archives()
        self.assertEqual(self.prepare("--size", "32")[0], 0)
        with h5py.File(self.out / "x.h5", "r+") as file:  # simulate a kill after 6 images
            digits = file.attrs.pop("content_crc32")
            file["train/images"][6:] = 0
            file["test/images"][:] = 0
            file["source_keys"][6:] = 0
        self.assertEqual(digits, f"{zlib.crc32(labels.astype(np.int32).tobytes() + images.tobytes()):08x}")
        (self.out / "x.h5").rename(self.out / "x.h5.partial")
        self.assertIn("6 images are already converted", self.prepared("--size", "32"))
        with h5py.File(self.out / "x.h5") as file:
            self.assertEqual(file.attrs["content_crc32"], digits)
            np.testing.assert_array_equal(np.concatenate([file["train/images"], file["test/images"]]), images)

    def test_damaged_or_malformed_archives_are_rejected(self):
        pickled = self.folder / "images/train_data_batch_1"
        pickled.parent.mkdir()
        pickled.touch()
        self.assert_rejected(".*images has no train_data_batch_1.npz: ImageNet-32 must be in npz format, not pickled")
        right = np.arange(1, 5)
        for sentence, changes in [
            ("labels of ARCHIVE are float64 \\(4,\\), expected integers \\[images\\]", {"labels": right / 1}),
            ("ARCHIVE holds label 1001 at item 3, expected 1 to 1000", {"labels": right + 997}),
            ("ARCHIVE holds label 0 at item 0, expected 1 to 1000", {"labels": right - 1}),
            ("ARCHIVE has no labels.npy", {"labels": None}),
            (
                "data of ARCHIVE are uint8 \\(4, 3072\\), expected uint8 \\(3, 3072\\): 3 images .*",
                {"labels": right[:3]},
            ),
            (
                "data of ARCHIVE are uint8 \\(4, 768\\), expected .* images of 32x32 pixels",
                {"data": np.zeros((4, 768), np.uint8)},
            ),
            ("data of ARCHIVE are int16 .*", {"data": np.zeros((4, 3072), np.int16)}),
        ]:
            *_, folder = self.add_archives(**changes)
            self.assert_rejected(sentence.replace("ARCHIVE", str(folder / "train_data_batch_3.npz")))
        *_, folder = self.add_archives()
        stored, deflated = folder / "train_data_batch_9.npz", folder / "train_data_batch_10.npz"
        whole = stored.read_bytes()
        stored.write_bytes(whole[:-1])
        self.assert_rejected(f"{stored} is damaged: .*")
        stored.unlink()
        self.assert_rejected(".*images has no train_data_batch_9.npz: .*")
        self.assertEqual(list(self.out.iterdir()), [])
        stored.write_bytes(whole)
        for path in (stored, deflated):
            whole = path.read_bytes()
            path.write_bytes(whole[:5000] + bytes([whole[5000] ^ 1]) + whole[5001:])
            self.assert_rejected(f"{path} is damaged: .*")
            path.write_bytes(whole)
        self.assertIn("36 images are already converted", self.prepared("--size", "32"))

    def assert_rejected(self, sentence):
        code, _, errors = self.prepare("--size", "32")
        self.assertEqual(code, 1)
        self.assertRegex(errors, f"^prepare: {sentence}\n$")
