"""Decodes image files and ImageNet-32 archives to uint8 RGB pixels."""

from __future__ import annotations

import contextlib
import zipfile
import zlib
from collections.abc import Iterator
from pathlib import Path

import numpy as np
from PIL import ExifTags, Image, ImageFile

from skewbench import Error
from skewbench.data.bit_depth import Range, has_16_bits, read_16_bits, used_range

SUFFIXES = {".jpg", ".jpeg", ".jpe", ".jfif", ".png", ".bmp", ".gif", ".ppm", ".pgm", ".tif", ".tiff", ".webp"}
FORMATS = ("JPEG", "PNG", "BMP", "GIF", "PPM", "TIFF", "WEBP")
ARCHIVE_CLASSES = 1000
# By EXIF orientation. ImageOps.exif_transpose also rewrites the metadata, which fails for malformed tags.
UPRIGHT = {
    2: Image.Transpose.FLIP_LEFT_RIGHT,
    3: Image.Transpose.ROTATE_180,
    4: Image.Transpose.FLIP_TOP_BOTTOM,
    5: Image.Transpose.TRANSPOSE,
    6: Image.Transpose.ROTATE_270,
    7: Image.Transpose.TRANSVERSE,
    8: Image.Transpose.ROTATE_90,
}
Image.MAX_IMAGE_PIXELS = 1 << 27  # Pillow rejects images of over twice this size
Image.core.set_blocks_max(4)  # keeps an image's memory for the next one, which saves its page faults


def read_image(path: Path, scale: Range) -> tuple[Image.Image, list[str]]:
    """Returns the upright RGB image and the changes made to it. `scale` applies if it has 16 bits."""
    with _open(path) as image:
        return _upright_rgb(image, scale)


def read_range(path: Path) -> Range | None:
    """Returns the values that a 16-bit image uses. Returns None for others, and for what read_image() rejects."""
    with contextlib.suppress(Error), _open(path) as image:
        if has_16_bits(image):
            return used_range(read_16_bits(image))
    return None


@contextlib.contextmanager
def _open(path: Path) -> Iterator[ImageFile.ImageFile]:
    """The content decides the format, not the name. Failures to decode, also within the block, raise Error."""
    try:
        with Image.open(path, formats=FORMATS) as image:
            if image.mode == "F" or (image.mode == "I" and image.format == "TIFF"):
                raise ValueError("signed, 32-bit and floating-point pixels have no standard range")
            yield image
    except Image.UnidentifiedImageError:
        raise Error(f"{path} is damaged or in none of the formats {', '.join(FORMATS)}") from None
    except MemoryError:
        raise
    except Exception as error:  # Pillow's decoders raise many types
        raise Error(f"{path} cannot be read: {getattr(error, 'strerror', None) or error}") from None


def _upright_rgb(file: ImageFile.ImageFile, scale: Range) -> tuple[Image.Image, list[str]]:
    pixels = read_16_bits(file) if has_16_bits(file) else None
    image: Image.Image = file
    image.load()
    changes = []
    transposition = None
    with contextlib.suppress(Exception):  # damaged metadata does not harm the pixels
        transposition = UPRIGHT.get(image.getexif().get(ExifTags.Base.Orientation, 1))
    has_alpha = image.mode in ("RGBA", "LA", "PA") or getattr(image.palette, "mode", "") == "RGBA"
    if has_alpha or "transparency" in image.info:
        changes.append("read without their transparency")
    if pixels is not None:
        image = Image.fromarray(scale.to_8_bits(pixels))
        changes.append(f"scaled to 8 bits, with {scale.low} as black and {scale.high} as white")
    if image.mode != "RGB":  # it would be copied
        image = image.convert("RGB")
    if transposition is not None:
        image = image.transpose(transposition)
        changes.append("turned upright by their EXIF orientation")
    return image, changes


def fit(image: Image.Image, resize: int, side: int) -> Image.Image:
    """Scales the shorter side to `resize` pixels, bilinearly, and returns the central `side` x `side` pixels."""
    width, height = (length * resize // min(image.size) for length in image.size)
    left, top = (width - side) // 2, (height - side) // 2
    box = (left, top, left + side, top + side)
    if width * height > 1 << 25:  # a thin strip, enlarged as a whole, would exhaust memory
        x0, y0, x1, y1 = [edge * old / scaled for edge, old, scaled in zip(box, image.size * 2, (width, height) * 2)]
        return image.resize((side, side), Image.Resampling.BILINEAR, (x0, y0, x1, y1))
    return image.resize((width, height), Image.Resampling.BILINEAR).crop(box)


@contextlib.contextmanager
def _member(path: Path, name: str):
    try:
        with zipfile.ZipFile(path) as archive, archive.open(name) as member:
            yield member
    except KeyError:
        raise Error(f"{path} has no {name}") from None
    except (zipfile.BadZipFile, zlib.error, EOFError, ValueError) as error:
        raise Error(f"{path} is damaged: {error}") from None


def archive_labels(path: Path, side: int) -> list[int]:
    """Returns the labels of an ImageNet-32 archive (arXiv:1707.08819), from 0, and checks the shape of its images."""
    with _member(path, "labels.npy") as member:
        labels = np.lib.format.read_array(member)
    if labels.dtype.kind not in "iu" or labels.ndim != 1:
        raise Error(f"labels of {path} are {labels.dtype} {labels.shape}, expected integers [images]")
    wrong = np.flatnonzero((labels < 1) | (labels > ARCHIVE_CLASSES))
    if wrong.size:
        raise Error(f"{path} holds label {labels[wrong[0]]} at item {wrong[0]}, expected 1 to {ARCHIVE_CLASSES}")
    with _member(path, "data.npy") as member:
        np.lib.format.read_magic(member)
        shape, _, kind = np.lib.format.read_array_header_1_0(member)
    expected = (len(labels), 3 * side * side)
    if (kind, shape) != (np.uint8, expected):
        raise Error(
            f"data of {path} are {kind} {shape}, expected uint8 {expected}: "
            f"{len(labels)} images of {side}x{side} pixels"
        )
    return (labels - 1).tolist()


def archive_images(path: Path, stored: int, side: int) -> np.ndarray:
    """Reads an archive of images with `stored` x `stored` pixels. Returns their centres, [images, side, side, 3]."""
    with _member(path, "data.npy") as member:
        planes = np.lib.format.read_array(member).reshape(-1, 3, stored, stored)
    first = (stored - side) // 2
    return planes[:, :, first : first + side, first : first + side].transpose(0, 2, 3, 1)
