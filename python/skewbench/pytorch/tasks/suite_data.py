"""The argument of a user's task(data): the suite's --dataset, as PyTorch datasets."""

from __future__ import annotations

import functools
import math
import operator

import torch

from skewbench.pytorch.rank import Connection, tensor_at


class Data:
    """The data of a run. The rank loads --dataset only if the task reads `train`, `test`, `classes` or `shape`.

    Attributes:
        seed: the value of --seed.
        folder: the value of --data, or "".
        train, test: datasets of (image, label). Images are float32 [C, H, W], scaled as --pixels says.
    """

    def __init__(self, rank: Connection, seed: int, folder: str) -> None:
        self._rank = rank
        self.seed = seed
        self.folder = folder
        self.train = Images(self, rank, "train")
        self.test = Images(self, rank, "test")

    @functools.cached_property
    def _sizes(self) -> list[int]:
        """The classes, height, width and channels."""
        return [int(word) for word in self._rank.ask("shape")]

    @property
    def classes(self) -> int:
        """The number of classes."""
        return self._sizes[0]

    @property
    def shape(self) -> tuple[int, int, int]:
        """The channels, height and width of an image."""
        _, height, width, channels = self._sizes
        return channels, height, width

    @functools.cached_property
    def _mean_and_scale(self) -> tuple[torch.Tensor, ...]:
        """Both are [C, 1, 1] if --pixels scales each channel, or [C, H, W] if it scales each pixel."""
        channels, height, width = self.shape
        values = torch.tensor([float(word) for word in self._rank.ask("pixels")], dtype=torch.float32, device="cpu")
        if len(values) == 2 * channels:
            height = width = 1
        return values.view(2, height, width, channels).permute(0, 3, 1, 2).contiguous().unbind()

    def read_images(self, address: str, count: int, stored_shape: tuple[int, ...] | None = None) -> torch.Tensor:
        """Converts the rank's bytes [count, H, W, C] to float32 [count, C, H, W].

        Images with a larger `stored_shape` (H, W, C) are cropped at the centre.
        """
        mean, scale = self._mean_and_scale
        pixels = _image_view(address, count, self.shape, stored_shape)
        return pixels.to(torch.float32, memory_format=torch.contiguous_format).sub_(mean).mul_(scale)


@functools.cache
def _image_view(address: str, count: int, shape: tuple[int, ...], stored_shape: tuple[int, ...] | None) -> torch.Tensor:
    """Returns the rank's bytes as a view [count, C, H, W]. It is cached, because all batches use one buffer."""
    channels, height, width = shape
    stored_shape = stored_shape or (height, width, channels)
    stored = tensor_at(address, count * math.prod(stored_shape), "uint8").view(count, *stored_shape)
    top = (stored_shape[0] - height) // 2
    left = (stored_shape[1] - width) // 2
    return stored[:, top : top + height, left : left + width].permute(0, 3, 1, 2)


class Images(torch.utils.data.Dataset):
    """The training or test set. Images stay with the rank, because a dataset may be larger than memory.

    A sample is (image, label): float32 [C, H, W] and an int. Reading one in a DataLoader's child process raises Error.
    """

    def __init__(self, data: Data, rank: Connection, part: str) -> None:
        self._data = data
        self._rank = rank
        self._part = part

    @functools.cached_property
    def targets(self) -> tuple[int, ...]:
        """The labels of all samples."""
        return tuple(int(word) for word in self._rank.ask("targets", self._part))

    def __len__(self) -> int:
        return len(self.targets)

    def __getitem__(self, index: int) -> tuple[torch.Tensor, int]:
        index = operator.index(index)
        label = self.targets[index]
        with self._rank.lock:  # the next image reuses the buffer
            address, *sizes = self._rank.ask("image", self._part, index % len(self))
            images = self._data.read_images(address, 1, tuple(map(int, sizes)))
        return images[0], label
