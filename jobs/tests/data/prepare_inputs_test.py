"""Tests build/bin/prepare with the images and folders that cameras, editors and operating systems produce."""

import os
import shutil
import struct
import subprocess

import h5py
import numpy as np
from PIL import ExifTags, Image, ImageOps, PngImagePlugin

from skewbench.analysis.tests.fixture import ROOT
from skewbench.jobs.tests.data.prepare_test import PrepareCase, picture
from skewbench.jobs.tests.train.train_cli_test import TRAIN  # TrainTest needs "bin/train"


class Inputs(PrepareCase):
    def read(self, name, out="x.h5"):
        with h5py.File(self.out / out) as file:
            return file[name][()] if name in file else file.attrs[name]

    def test_pixels_match_pillow_except_for_orientation_and_16_bits(self):
        image, gamma = picture(3, 8, 8), PngImagePlugin.PngInfo()
        gamma.add(b"gAMA", struct.pack(">I", 100000))
        image.putalpha(77)
        files = [(mode, "png", {"pnginfo": gamma}) for mode in ("1", "L", "LA", "P", "RGB", "RGBA")]
        files += [("CMYK", "jpg", {}), ("RGB", "jpg", {"format": "PNG"})] + [
            ("RGB", suffix, {}) for suffix in ("bmp", "webp", "tif")
        ]
        for orientation in range(10):
            exif = Image.Exif()
            exif[ExifTags.Base.Orientation] = orientation
            files.append(("RGB", "jpg", {"exif": exif}))
        expected = []
        for number, (mode, suffix, options) in enumerate(files):
            with Image.open(self.add(f"train/a/{number:02}.{suffix}", image.convert(mode), **options)) as saved:
                expected.append(np.asarray(ImageOps.exif_transpose(saved).convert("RGBA"))[..., :3])
        self.add("val/a/16_bits.png", Image.fromarray(np.full((8, 8), 100 * 257, np.uint16)))
        self.add("val/a/bad_exif.jpg", Image.new("L", (8, 8), 100), exif=b"Exif\0\0nonsense")
        self.add("val/a/strip.png", Image.new("L", (600000, 1), 100))
        output = self.prepared("--size", "8")
        np.testing.assert_array_equal(self.read("train/images"), expected)
        np.testing.assert_array_equal(self.read("test/images"), 100)
        self.assertRegex(
            output, "3 images were read without their transparency\n1 images were scaled .*\n7 images were turned"
        )

    def test_clutter_is_counted_and_links_are_followed(self):
        root, latin_1 = self.folder / "images", os.fsdecode(b"caf\xe9")
        clutter = [".ipynb_checkpoints/0", "__MACOSX/bus/0", "bus/._0", "bus/@eaDir/0", "$RECYCLE.BIN/0"]
        for name in [
            *(f"bus/{number}" for number in range(10)),
            "train/0",
            f"{latin_1}/0",
            "../elsewhere/0",
            "cover",
            *clutter,
        ]:
            self.add(f"{name}.png", picture(0, 8, 8))
        (root / "a folder").mkdir()
        (root / "bus/0.HEIC").touch()
        os.mkfifo(root / "bus/pipe.png")
        for name, target in {
            "more": "../../elsewhere",
            "up": "../..",
            "here": ".",
            "gone": "nowhere",
            "loop": "loop",
        }.items():
            (root / "train" / name).symlink_to(target)
        output = self.prepared("--size", "8")
        self.assertEqual(self.read("classes").split(), ["bus", "caf\\udce9", "train"])
        self.assertEqual(self.read("train/labels").tolist(), [0] * 9 + [1, 2, 2])
        for line in (
            "5 hidden",
            "2 broken links",
            "2 links to an",
            "1 folders without",
            "1 images outside",
            "1 other files (*.heic)",
        ):
            self.assertIn(f"left out: {line}", output)

    def test_other_annotation_encodings_and_folder_names(self):
        for name in ("Train/a/0", "Train/b/0", "Valid/images/0", "Valid/images/1", "Test/0"):
            self.add(f"{name}.png", picture(0, 8, 8))
        for encoding in ("utf-8-sig", "utf-16"):
            text = "0.png\tb\r\n1.png\ta\r\nremoved.png\ta\r\n\r\n"
            (self.folder / "images/Valid/val_annotations.txt").write_bytes(text.encode(encoding))
            self.assertRegex(
                self.prepared("--size", "8", out=encoding), "1 annotated images that are missing.*\n.*1 folders beside"
            )
            self.assertEqual(self.read("test/labels", encoding).tolist(), [1, 0])

    def test_longer_split_names_an_untested_class_and_12_bit_images(self):
        for name in ("seg_train/a", "seg_train/b", "seg_test/a"):
            self.add(f"{name}/0.png", Image.fromarray(np.full((8, 8), 4095, np.uint16)))
        self.assertRegex(
            self.prepared("--size", "8"),
            "(?s)classes: a, b\n.*no test image .* such as b.*3 images were left nearly black",
        )

    def test_a_moved_program_starts_through_a_link(self):
        build = self.folder / "with blank/build"
        (build / "bin").mkdir(parents=True)
        (self.folder / "link").symlink_to(shutil.copy(TRAIN.parents[1] / "bin/prepare", build / "bin"))
        (build / "venv").symlink_to(TRAIN.parents[1].resolve() / "venv")
        for name in ("jobs", "partitions"):
            (build.parent / name).symlink_to(ROOT / name)
        output = subprocess.check_output(
            ["./link", "--help"], cwd=self.folder, env={**os.environ, "PYTHONSAFEPATH": "1", "PYTHONPATH": ""}
        )
        self.assertIn(b"--resize", output)
