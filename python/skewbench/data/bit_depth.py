"""Reads the pixels of 16-bit images, and reduces them to 8 bits with one scale for a whole dataset."""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from typing import NamedTuple

import numpy as np
from PIL import Image, ImageFile

MAX_VALUE = 65535
MIN_LEVELS = 64  # of 256; a dataset that would get fewer is stretched
# Pillow keeps only the high byte of a colour. Decoding with the other byte order gives the low one.
_OTHER_ORDER = {"B": "L", "L": "B", "N": "B" if sys.byteorder == "little" else "L"}
_LOW_BYTE_MODES = {
    f"{bands};16{order}": f"{bands};16{other}"
    for bands in ("RGB", "RGBA", "RGBX")
    for order, other in _OTHER_ORDER.items()
} | {"LA;16B": "ARGB"}  # the second of a grey pixel's four bytes becomes red


class Range(NamedTuple):
    """The darkest and the brightest 16-bit value."""

    low: int
    high: int

    def to_8_bits(self, pixels: np.ndarray) -> np.ndarray:
        """Divides the range into 256 equal steps. Values outside it become black or white."""
        steps = (np.arange(MAX_VALUE + 1) - self.low) * 256 // (self.high - self.low + 1)
        return steps.clip(0, 255).astype(np.uint8)[pixels]


FULL_RANGE = Range(0, MAX_VALUE)


def used_range(pixels: np.ndarray) -> Range:
    """Ignores 0 and 65535, which often mark padding or missing data. Without other values, low exceeds high."""
    is_inner = (pixels > 0) & (pixels < MAX_VALUE)
    return Range(int(pixels.min(where=is_inner, initial=MAX_VALUE)), int(pixels.max(where=is_inner, initial=0)))


def common_scale(used: Sequence[Range], image_count: int) -> Range:
    """Returns the values that become black and white, given the ranges of the 16-bit ones among all images."""
    low = min((each.low for each in used), default=MAX_VALUE)
    high = max((each.high for each in used), default=0)
    if low > high:
        return FULL_RANGE
    bits = max(8, high.bit_length())
    if 2 * len(used) < image_count:  # a sensor's 10, 12, 14 or 16 bits keep them as bright as the 8-bit majority
        return Range(0, 2 ** (bits + bits % 2) - 1)
    if 0 < high - low < MIN_LEVELS << (bits - 8):  # as from a thermal camera, or a scanner that adds an offset
        return Range(low, high)
    return Range(0, 2**bits - 1)


def has_16_bits(image: ImageFile.ImageFile) -> bool:
    """Needs only the header. The image must not be loaded yet."""
    return image.mode.startswith("I") or _colour_mode(image) in _LOW_BYTE_MODES


def read_16_bits(image: ImageFile.ImageFile) -> np.ndarray:
    """Loads such an image, and returns uint16 [height, width] or [height, width, 3]."""
    if image.mode.startswith("I"):
        return np.asarray(image).astype(np.uint16)
    mode = _colour_mode(image)
    with Image.open(image.filename, formats=[str(image.format)]) as again:
        pixels = _decode(image, mode).astype(np.uint16) << 8 | _decode(again, _LOW_BYTE_MODES[mode])
    return pixels[..., 0] if mode.startswith("LA") else pixels[..., :3]


def _colour_mode(image: ImageFile.ImageFile) -> str:
    """Returns Pillow's raw mode, which describes the stored pixels."""
    if not image.tile:
        return ""
    decoder, _, _, arguments = image.tile[0]
    if decoder == "ppm" and arguments == ("RGB", MAX_VALUE):
        return "RGB;16B"
    return str(arguments[0] if isinstance(arguments, tuple) else arguments)


def _decode(image: ImageFile.ImageFile, mode: str) -> np.ndarray:
    """Loads the image with another raw mode."""
    for number, tile in enumerate(image.tile):
        decoder, box, offset, arguments = tile
        if decoder == "ppm":
            decoder, arguments = "raw", (mode, 0, 1)
        arguments = (mode, *arguments[1:]) if isinstance(arguments, tuple) else mode
        make: Callable = getattr(tile, "_make", tuple)  # a named tuple since Pillow 11
        image.tile[number] = make((decoder, box, offset, arguments))
    return np.asarray(image)
