"""Decodes image files and ImageNet-32 archives to uint8 RGB pixels."""

import contextlib
import zipfile
import zlib

import numpy as np
from PIL import ExifTags, Image

SUFFIXES = {".jpg", ".jpeg", ".jpe", ".jfif", ".png", ".bmp", ".gif", ".ppm", ".pgm", ".tif", ".tiff", ".webp"}
FORMATS = ("JPEG", "PNG", "BMP", "GIF", "PPM", "TIFF", "WEBP")
ARCHIVE_CLASSES = 1000
# By EXIF orientation. ImageOps.exif_transpose also rewrites the metadata, which fails for malformed tags.
UPRIGHT = dict(
    enumerate(
        ("FLIP_LEFT_RIGHT", "ROTATE_180", "FLIP_TOP_BOTTOM", "TRANSPOSE", "ROTATE_270", "TRANSVERSE", "ROTATE_90"), 2
    )
)
Image.MAX_IMAGE_PIXELS = 1 << 27  # Pillow rejects images of over twice this size


class DataError(Exception):
    """An error whose message is shown to the user."""


def read_image(path):
    """Returns the upright RGB image and a list of the changes made to it. The content decides the format, not the name."""
    changes = []
    try:
        with Image.open(path, formats=FORMATS) as image:
            image.load()
            turn = None
            with contextlib.suppress(Exception):  # damaged metadata does not harm the pixels
                turn = UPRIGHT.get(image.getexif().get(ExifTags.Base.Orientation))
            if image.mode in ("RGBA", "LA", "PA") or "transparency" in image.info:
                changes.append("read without their transparency")
            if image.mode == "F" or (image.mode == "I" and image.format == "TIFF"):
                raise ValueError("signed, 32-bit and floating-point pixels have no standard range")
            if image.mode.startswith("I"):  # convert() would clip; for 16-bit colour, Pillow itself keeps the high byte
                image = Image.fromarray((np.asarray(image) >> 8).astype(np.uint8))
                changes.append("scaled from 16-bit grey to 8 bits")
                if 0 < image.getextrema()[1] < 16:
                    changes.append("left nearly black as a result, since they use at most 12 of the 16 bits")
            image = image.convert("RGB")
    except Image.UnidentifiedImageError:
        raise DataError(f"{path} is damaged or in none of the formats {', '.join(FORMATS)}") from None
    except MemoryError:
        raise
    except Exception as error:  # Pillow's decoders raise many types
        raise DataError(f"{path} cannot be read: {getattr(error, 'strerror', None) or error}") from None
    return (
        (image.transpose(Image.Transpose[turn]), [*changes, "turned upright by their EXIF orientation"])
        if turn
        else (image, changes)
    )


def fit(image, resize, side):
    """Scales the shorter side to `resize` pixels with the bilinear filter and returns the central `side` x `side` pixels."""
    width, height = (length * resize // min(image.size) for length in image.size)
    left, top = (width - side) // 2, (height - side) // 2
    box = (left, top, left + side, top + side)
    if width * height > 1 << 25:  # a thin strip, enlarged as a whole, would exhaust memory
        box = [edge * old / scaled for edge, old, scaled in zip(box, image.size * 2, (width, height) * 2)]
        return image.resize((side, side), Image.Resampling.BILINEAR, box)
    return image.resize((width, height), Image.Resampling.BILINEAR).crop(box)


@contextlib.contextmanager
def _member(path, name):
    try:
        with zipfile.ZipFile(path) as archive, archive.open(name) as member:
            yield member
    except KeyError:
        raise DataError(f"{path} has no {name}") from None
    except (zipfile.BadZipFile, zlib.error, EOFError, ValueError) as error:
        raise DataError(f"{path} is damaged: {error}") from None


def archive_labels(path, side):
    """Returns the labels of an ImageNet-32 archive (arXiv:1707.08819), counted from 0. Checks the images' shape without reading them."""
    with _member(path, "labels.npy") as member:
        labels = np.lib.format.read_array(member)
    if labels.dtype.kind not in "iu" or labels.ndim != 1:
        raise DataError(f"labels of {path} are {labels.dtype} {labels.shape}, expected integers [images]")
    for item in np.flatnonzero((labels < 1) | (labels > ARCHIVE_CLASSES)):
        raise DataError(f"{path} holds label {labels[item]} at item {item}, expected 1 to {ARCHIVE_CLASSES}")
    with _member(path, "data.npy") as member:
        np.lib.format.read_magic(member)
        shape, _, kind = np.lib.format.read_array_header_1_0(member)
    expected = (len(labels), 3 * side * side)
    if (kind, shape) != (np.uint8, expected):
        raise DataError(
            f"data of {path} are {kind} {shape}, expected uint8 {expected}: {len(labels)} images of {side}x{side} pixels"
        )
    return (labels - 1).tolist()


def archive_images(path, stored, side):
    """Reads a whole archive of images with `stored` x `stored` pixels and returns their centres, [images, side, side, 3]."""
    with _member(path, "data.npy") as member:
        planes = np.lib.format.read_array(member).reshape(-1, 3, stored, stored)
    first = (stored - side) // 2
    return planes[:, :, first : first + side, first : first + side].transpose(0, 2, 3, 1)
