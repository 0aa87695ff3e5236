"""The argument of a user's task(data): the suite's --dataset, as PyTorch datasets."""

import functools
import math
import operator

import torch

from .rank import tensor_at


class Data:
    """The data of a run. The rank loads --dataset only if the task touches `train`, `test`, `classes` or `shape`.

    Attributes:
        seed: the value of --seed.
        folder: the value of --data, or "".
        train, test: datasets of (image, label). Images are float32 [C, H, W], scaled as --pixels says.
    """

    def __init__(self, rank, seed, folder):
        self._rank, self.seed, self.folder = rank, seed, folder
        self.train, self.test = Images(self, "train"), Images(self, "test")

    @functools.cached_property
    def _sizes(self):
        return [int(word) for word in self._rank.ask("shape")]

    @property
    def classes(self):
        """The number of classes."""
        return self._sizes[0]

    @property
    def shape(self):
        """The channels, height and width of an image."""
        _, height, width, channels = self._sizes
        return channels, height, width

    @functools.cached_property
    def _mean_and_scale(self):
        channels, height, width = self.shape
        values = torch.tensor([float(word) for word in self._rank.ask("pixels")], dtype=torch.float32, device="cpu")
        return (
            values.view(2, *((1, 1) if len(values) == 2 * channels else (height, width)), channels)
            .permute(0, 3, 1, 2)
            .contiguous()
        )

    def read_images(self, address, count, stored=None):
        """Converts the rank's bytes [count, H, W, C] to floats [count, C, H, W]. A larger `stored` H, W, C is cropped at the centre."""
        _, height, width = self.shape
        stored = stored or self._sizes[1:]
        top, left = (stored[0] - height) // 2, (stored[1] - width) // 2
        pixels = tensor_at(address, count * math.prod(stored), "uint8").view(count, *stored)[
            :, top : top + height, left : left + width
        ]
        mean, scale = self._mean_and_scale
        return mean.new_empty(count, *self.shape).copy_(pixels.permute(0, 3, 1, 2)).sub_(mean).mul_(scale)


class Images(torch.utils.data.Dataset):
    """The training or test set. Images stay with the rank, because a dataset may be larger than memory."""

    def __init__(self, data, part):
        self._data, self._part = data, part

    @functools.cached_property
    def targets(self):
        """The labels of all samples, as a tuple of ints."""
        return tuple(int(word) for word in self._data._rank.ask("targets", self._part))

    def __len__(self):
        return len(self.targets)

    def __getitem__(self, index):
        index, rank = operator.index(index), self._data._rank
        label = self.targets[index]
        with rank.lock:  # the next image takes the same place
            address, *stored = rank.ask("image", self._part, index % len(self))
            return self._data.read_images(address, 1, [int(size) for size in stored])[0], label
