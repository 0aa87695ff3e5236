"""`skewbench data prepare` converts the folders that people have, survives interruptions, and feeds the driver."""

import os
import re
import struct
import subprocess
import sys
import zlib
from pathlib import Path

import h5py
import numpy as np
import pytest
from PIL import ExifTags, Image, ImageOps, PngImagePlugin

from skewbench import Error
from skewbench.data.prepare import Conversion, prepare
from skewbench.sweep import driver
from tests.train.helpers import small

IMAGES = Path("images")


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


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


def add(name, image=None, **options):
    path = IMAGES / name
    path.parent.mkdir(parents=True, exist_ok=True)
    (image or picture(0, 8, 8)).save(path, **options)
    return path


def convert(size=8, out="x.h5", grey=False):
    prepare(Conversion(IMAGES, Path(out), size, size, threads=2, grey=grey))


def read(name, path="x.h5"):
    with h5py.File(path) as file:
        return file[name][()] if name in file else file.attrs[name]


def own_images(path, **changes):
    """Returns the driver's options for a short run on a file."""
    return small(model="logistic", workers="2", batch="2", dataset=f"file:{path}", **{"eval-samples": "2"}, **changes)


def test_imagenet_layout(cli):
    train, test = [], []
    shapes = [("train", 60, 90), ("train", 75, 50), ("train", 33, 32), ("val", 64, 65)] * 2
    for number, (part, height, width) in enumerate(shapes):
        image = picture(number, height, width)
        name = f"{part}/{'ab'[number // 4]}/place{number % 2}/{number}"
        if number == 0:
            add(f"{name}.JPEG", image, quality=95, subsampling=0)
        else:
            add(f"{name}.png", image)
        (train if part == "train" else test).append(image)
    (IMAGES / "train/a/notes.txt").write_text("no image")
    output = cli("data", "prepare", "--from", IMAGES, "--out", "x.h5", "--size", 24, "--resize", 32).stdout
    assert "6 images for training and 2 for testing, in 2 classes and 2 groups\nleft out: 1 other files" in output
    assert read("train/labels").tolist() == [0, 0, 0, 1, 1, 1]
    assert read("train/groups").tolist() == [0, 0, 1, 0, 0, 1]
    for pixels, number in zip(read("train/images"), [0, 2, 1, 3, 5, 4]):  # sorted by path, so by place first
        assert np.abs(pixels - fitted(train[number], 32, 32)).max() <= (0 if number else 8)
    for pixels, image in zip(read("test/images"), test):
        assert np.abs(pixels - fitted(image, 32, 24)).max() <= 1
    cli("train", "--ranks", 2, *own_images("x.h5", skew="groups", augment="resized_crop"), "--out", "run.h5")
    assert sorted(read("partition/class_histogram", "run.h5").tolist()) == [[1, 1], [2, 2]]


def test_training_images_cannot_be_smaller_than_the_input(cli):
    done = cli("data", "prepare", "--from", IMAGES, "--out", "x.h5", "--size", 24, "--resize", 16, code=1)
    assert "--resize must be between 24 and 4095, not 16" in done.stderr


def test_tiny_imagenet():
    for number in range(12):
        add(f"train/n{number % 2}/images/{number}.JPEG", picture(number, 16, 16))
        add(f"val/images/val_{number}.JPEG", picture(number, 16, 16))
    lines = "".join(f"val_{number}.JPEG\tn{number % 2}\t0\t1\t2\t3\n" for number in range(12))
    (IMAGES / "val/val_annotations.txt").write_text(lines)
    convert(16)
    assert read("test/labels").tolist() == [0, 1] * 6
    np.testing.assert_array_equal(read("train/images")[1], read("test/images")[10])  # 10.JPEG comes before 2.JPEG
    with h5py.File("x.h5") as file:
        assert "groups" not in file["train"]


def test_every_tenth_photograph_of_a_class_is_a_test_image():
    for number in range(25):
        add(f"{'cats' if number < 20 else 'dogs'}/{number}.jpg", picture(number, 9, 8))
    convert()
    assert read("train/labels").tolist() == [0] * 18 + [1] * 5
    assert read("test/labels").tolist() == [0, 0]


def test_after_a_kill_it_resumes_and_the_file_is_the_same(cli, capsys):
    for number in range(600):
        add(f"cats/{number}.png", picture(number, 8, 8))
        # The messages about these fill a pipe, so the run cannot finish before it is killed.
        (IMAGES / f"cats/{'x' * 200}{number}.png").touch()
    convert(grey=True)
    options = ["data", "prepare", "--from", "images", "--out", "y.h5", "--size", "8", "--grey", "--threads", "3"]
    command = [sys.executable, "-m", "skewbench", *options]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, bufsize=0) as process:
        try:
            process.stderr.read(1)
            with pytest.raises(Error, match="y.h5.partial is open in another program"):
                convert(out="y.h5", grey=True)
        finally:
            process.kill()
        process.communicate(timeout=60)  # returns once no child holds the pipes
    assert not Path("y.h5").exists()
    convert(out="y.h5", grey=True)
    assert "images are already converted" in capsys.readouterr().out
    assert Path("x.h5").read_bytes() == Path("y.h5").read_bytes()
    with pytest.raises(Error, match="already exists"):
        convert()


def test_damaged_images_are_reported_and_finished_work_is_kept(capsys):
    paths = [add(f"cats/{number:02}.jpg", picture(number, 40, 40)) for number in range(25)]
    whole = paths[0].read_bytes()
    for path, content in zip(paths, (whole[:-30], b"<html>", whole[:30], b"\x89PNG\r\n\x1a\n" + bytes(90))):
        path.write_bytes(content)
    with pytest.raises(Error, match="4 of 25 images cannot be read"):
        convert(9)
    assert [line.split()[0] for line in capsys.readouterr().err.splitlines()] == list(map(str, paths[:4]))
    with pytest.raises(Error, match="was started with other images or sizes"):
        convert(8)
    convert(9, "grey.h5", grey=True)
    assert re.search("cats/03.jpg .* replaced with grey", capsys.readouterr().err)
    assert np.unique(read("train/images", "grey.h5")[:4]).tolist() == [128]

    for path in paths[:3]:
        path.unlink()
    for name in ("cats/03.jpg", "cats/20.jpg", "apes/0.jpg"):  # repaired, edited, added
        add(name, picture(99, 20, 20))
    convert(9)
    assert "20 images are already converted" in capsys.readouterr().out
    convert(9, "y.h5")
    assert Path("x.h5").read_bytes() == Path("y.h5").read_bytes()
    assert sorted(os.listdir()) == ["grey.h5", "images", "x.h5", "y.h5"]


@pytest.mark.parametrize(
    ("second_image", "message"),
    [
        ("train/a/1.png", "has a folder train, but no images in val or test; "),
        ("val/0.png", "images has no images for testing: .*val needs the same class folders as train; "),
        ("val/b/0.png", "val/b/0.png is of class 'b', which has no training images"),
    ],
)
def test_unsupported_layouts_are_rejected(second_image, message):
    add("train/a/0.png")
    add(second_image)
    with pytest.raises(Error, match=message):
        convert()
    assert os.listdir() == ["images"]


def test_pixels_match_pillow_except_for_orientation_and_16_bits(capsys):
    image = picture(3, 8, 8)
    image.putalpha(77)
    gamma = PngImagePlugin.PngInfo()
    gamma.add(b"gAMA", struct.pack(">I", 100000))
    files = [(mode, "png", {"pnginfo": gamma}) for mode in ("1", "L", "LA", "P", "RGB", "RGBA")]
    files += [("CMYK", "jpg", {}), ("RGB", "jpg", {"format": "PNG"})]
    files += [("RGB", suffix, {}) for suffix in ("bmp", "webp", "tif")]
    for orientation in range(10):
        exif = Image.Exif()
        exif[ExifTags.Base.Orientation] = orientation
        files.append(("RGB", "jpg", {"exif": exif}))
    expected = []
    for number, (mode, suffix, options) in enumerate(files):
        with Image.open(add(f"train/a/{number:02}.{suffix}", image.convert(mode), **options)) as saved:
            expected.append(np.asarray(ImageOps.exif_transpose(saved).convert("RGBA"))[..., :3])
    add("val/a/16_bits.png", Image.fromarray(np.full((8, 8), 100 * 257, np.uint16)))
    add("val/a/bad_exif.jpg", Image.new("L", (8, 8), 100), exif=b"Exif\0\0nonsense")
    add("val/a/strip.png", Image.new("L", (600000, 1), 100))
    convert()
    np.testing.assert_array_equal(read("train/images"), expected)
    np.testing.assert_array_equal(read("test/images"), 100)
    changes = "3 images were read without their transparency\n1 images were scaled .*\n7 images were turned"
    assert re.search(changes, capsys.readouterr().out)


def test_clutter_is_counted_and_links_are_followed(cli):
    latin_1 = os.fsdecode(b"caf\xe9")
    clutter = [".ipynb_checkpoints/0", "__MACOSX/bus/0", "bus/._0", "bus/@eaDir/0", "$RECYCLE.BIN/0", "cover"]
    buses = [f"bus/{number}" for number in range(10)]
    for name in [*buses, "train/0", f"{latin_1}/0", "../elsewhere/0", *clutter]:
        add(f"{name}.png")
    (IMAGES / "a folder").mkdir()
    (IMAGES / "bus/0.HEIC").touch()
    os.mkfifo(IMAGES / "bus/pipe.png")
    links = {"more": "../../elsewhere", "up": "../..", "here": ".", "gone": "nowhere", "loop": "loop"}
    for name, target in links.items():
        (IMAGES / "train" / name).symlink_to(target)
    output = cli("data", "prepare", "--from", IMAGES, "--out", "x.h5", "--size", 8).stdout
    assert read("classes").split() == ["bus", "caf\\udce9", "train"]
    assert read("train/labels").tolist() == [0] * 9 + [1, 2, 2]
    for count in (
        "5 hidden",
        "2 broken",
        "2 links to",
        "1 folders without",
        "1 images outside",
        "1 other files (*.heic)",
    ):
        assert f"left out: {count}" in output


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_other_annotation_encodings_and_folder_names(encoding, capsys):
    for name in ("Train/a/0", "Train/b/0", "Valid/images/0", "Valid/images/1", "Test/0"):
        add(f"{name}.png")
    text = "0.png\tb\r\n1.png\ta\r\nremoved.png\ta\r\n\r\n"
    (IMAGES / "Valid/val_annotations.txt").write_bytes(text.encode(encoding))
    convert()
    assert re.search("1 annotated images that are missing.*\n.*1 folders beside", capsys.readouterr().out)
    assert read("test/labels").tolist() == [1, 0]


def test_longer_split_names_and_an_untested_class(capsys):
    for name in ("seg_train/a", "seg_train/b", "seg_test/a"):
        add(f"{name}/0.png")
    convert()
    expected = "(?s)classes: a, b\n.*no test image .* such as b"
    assert re.search(expected, capsys.readouterr().out)


def add_16_bits(name, pixels):
    """Writes [8, 8, channels] without Pillow, which cannot save 16-bit colour."""
    channels, stored = pixels.shape[2], pixels.astype(">u2")
    if name.endswith(".png"):
        header = struct.pack(">IIBB3x", 8, 8, 16, {1: 0, 2: 4, 3: 2, 4: 6}[channels])
        left = np.pad(stored, ((0, 0), (1, 0), (0, 0)))[:, :-1].astype(">u2")
        rows = b"".join(b"\1" + row.tobytes() for row in stored.view(np.uint8) - left.view(np.uint8))
        content = b"\x89PNG\r\n\x1a\n"
        for chunk in (b"IHDR" + header, b"IDAT" + zlib.compress(rows), b"IEND"):
            content += struct.pack(">I", len(chunk) - 4) + chunk + struct.pack(">I", zlib.crc32(chunk))
    elif name.endswith(".tif"):
        data, compression = (zlib.compress(stored.tobytes()), 8) if "zip" in name else (stored.tobytes(), 1)
        tags = {256: 8, 257: 8, 258: 16, 259: compression, 262: min(channels, 2), 273: 8, 277: channels, 279: len(data)}
        entries = b"".join(struct.pack(">HHIH2x", tag, 3, 1, value) for tag, value in tags.items())
        content = b"MM\0*" + struct.pack(">I", 8 + len(data)) + data + struct.pack(">H", len(tags)) + entries + bytes(4)
    else:
        content = (b"P5" if channels == 1 else b"P6") + b" 8 8 65535\n" + stored.tobytes()
    (IMAGES / name).parent.mkdir(parents=True, exist_ok=True)
    (IMAGES / name).write_bytes(content)


@pytest.mark.parametrize(("step", "offset"), [(1, 0), (4, 0), (16, 0), (32, 0), (257, 0), (8, 30000)])
def test_16_bit_images_keep_their_contrast_with_one_scale(step, offset):
    files = [
        ("png", 1),
        ("png", 2),
        ("png", 3),
        ("png", 4),
        ("tif", 1),
        ("tif", 3),
        ("zip.tif", 3),
        ("ppm", 1),
        ("ppm", 3),
    ]
    expected = []
    for number, (suffix, channels) in enumerate(files):
        levels = np.random.default_rng(number).integers(0, 256 - 25 * number, (8, 8, channels))  # ever darker
        add_16_bits(f"train/a/{number}.{suffix}", offset + step * levels)
        expected.append(np.broadcast_to(levels[..., : 1 if channels < 3 else 3], (8, 8, 3)))
    add_16_bits("val/a/0.png", np.resize([0, offset, offset + step * 255, 65535], (8, 8, 1)))
    convert()
    np.testing.assert_array_equal(read("train/images"), expected)
    assert read("test/images")[0, 0, :4, 0].tolist() == [0, 0, 255, 255]


def test_a_resumed_conversion_rescales_if_a_brighter_image_appears():
    add_16_bits("train/a/0.png", np.resize([16, 1023], (8, 8, 1)))
    add_16_bits("val/a/0.png", np.resize([16, 1023], (8, 8, 1)))
    (IMAGES / "train/a/1.png").write_text("damaged")
    with pytest.raises(Error, match="1 of 3 images cannot be read"):
        convert()
    add_16_bits("train/a/1.png", np.full((8, 8, 1), 4095))
    convert()
    assert read("train/images")[:, 0, :2, 0].tolist() == [[1, 63], [255, 255]]


def add_archives(**changes):
    """Writes 44 images as stored and deflated ImageNet-32 archives with mixed label types. The third gets `changes`."""
    random = np.random.default_rng(1)
    images, labels = random.integers(0, 256, (44, 32, 32, 3), np.uint8), random.integers(0, 1000, 44)
    labels[:2] = 0, 999
    names = [*(f"train_npz/train_data_batch_{number}.npz" for number in range(1, 11)), "val_npz/val_data.npz"]
    for batch, name in enumerate(names):
        part = slice(4 * batch, 4 * batch + 4)
        arrays = {
            "data": images[part].transpose(0, 3, 1, 2).reshape(4, -1),
            "labels": (labels[part] + 1).astype(f"<{'iu'[batch % 2]}{2 << batch % 3}"),
            "mean": np.zeros(3072),
        }
        if batch == 2:
            arrays = {key: array for key, array in (arrays | changes).items() if array is not None}
        (IMAGES / name).parent.mkdir(parents=True, exist_ok=True)
        save = np.savez_compressed if batch % 2 else np.savez
        save(IMAGES / name, **arrays)
    return images, labels


def test_imagenet_32_trains_like_a_file_made_by_hand(cli, capsys):
    images, labels = add_archives()
    convert(32)
    assert "40 images for training and 4 for testing, in 1000 classes" in capsys.readouterr().out
    with h5py.File("by_hand.h5", "w") as by_hand:
        for part, which in (("train", slice(40)), ("test", slice(40, 44))):
            by_hand[f"{part}/images"], by_hand[f"{part}/labels"] = images[which], labels[which]
            np.testing.assert_array_equal(read(f"{part}/images"), images[which])
            np.testing.assert_array_equal(read(f"{part}/labels"), labels[which])
    for name in ("x", "by_hand"):
        cli("train", "--ranks", 1, *own_images(f"{name}.h5"), "--out", f"{name}_run.h5")
    assert read("loss", "x_run.h5").tolist() == read("loss", "by_hand_run.h5").tolist()


def test_a_reshape_changes_the_case():
    def name():
        (resolved,) = driver.resolve([{"dataset": f"file:{Path('x.h5').resolve()}"}])
        return resolved.config["dataset"]

    add_archives()
    convert(32)
    prepared = f"file:x.h5@{read('content_crc32')}"
    assert name() == prepared
    with h5py.File("x.h5", "r+") as file:
        for array in ("train/images", "test/images"):
            file[array] = file.pop(array)[()].reshape(-1, 16, 64, 3)
    assert name() != prepared


def test_imagenet_32_resumes_within_an_archive(capsys):
    images, labels = add_archives()
    convert(32)
    with h5py.File("x.h5", "r+") as file:  # as after a kill at 6 images
        checksum = file.attrs.pop("content_crc32")
        file["train/images"][6:] = 0
        file["test/images"][:] = 0
        file["source_keys"][6:] = 0
    assert checksum == f"{zlib.crc32(labels.astype(np.int32).tobytes() + images.tobytes()):08x}"
    os.rename("x.h5", "x.h5.partial")
    convert(32)
    assert "6 images are already converted" in capsys.readouterr().out
    assert read("content_crc32") == checksum
    np.testing.assert_array_equal(np.concatenate([read("train/images"), read("test/images")]), images)


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"labels": np.ones(4)}, r"labels of .*_3.npz are float64 \(4,\), expected integers \[images\]"),
        ({"labels": np.arange(998, 1002)}, "_3.npz holds label 1001 at item 3, expected 1 to 1000"),
        ({"labels": np.arange(4)}, "_3.npz holds label 0 at item 0, expected 1 to 1000"),
        ({"labels": None}, "_3.npz has no labels.npy"),
        ({"labels": np.ones(3, int)}, r"_3.npz are uint8 \(4, 3072\), expected uint8 \(3, 3072\): 3 images"),
        ({"data": np.zeros((4, 768), np.uint8)}, r"_3.npz are uint8 \(4, 768\), expected .* images of 32x32 pixels"),
        ({"data": np.zeros((4, 3072), np.int16)}, "_3.npz are int16"),
    ],
)
def test_malformed_archives_are_rejected(changes, message):
    add_archives(**changes)
    with pytest.raises(Error, match=message):
        convert(32)
    assert os.listdir() == ["images"]


def test_pickled_missing_and_damaged_archives_are_rejected(capsys):
    errors = []  # their tracebacks keep the files alive, which must be unlocked all the same

    def assert_rejected(message):
        with pytest.raises(Error, match=message) as error:
            convert(32)
        errors.append(error)

    IMAGES.mkdir()
    (IMAGES / "train_data_batch_1").touch()
    assert_rejected("has no train_data_batch_1.npz: ImageNet-32 must be in npz format, not pickled")
    add_archives()
    stored, deflated = (IMAGES / f"train_npz/train_data_batch_{number}.npz" for number in (9, 10))
    whole = stored.read_bytes()
    stored.write_bytes(whole[:-1])
    assert_rejected(f"{stored} is damaged")
    stored.unlink()
    assert_rejected("has no train_data_batch_9.npz")
    stored.write_bytes(whole)
    for path in (stored, deflated):
        whole = path.read_bytes()
        path.write_bytes(whole[:5000] + bytes([whole[5000] ^ 1]) + whole[5001:])
        assert_rejected(f"{path} is damaged")
        path.write_bytes(whole)
    convert(32)
    assert "36 images are already converted" in capsys.readouterr().out
