"""Finds the sample whose NaN or infinity makes a batch fail. A model may also handle such values, as a mask."""

from __future__ import annotations

import collections
import contextlib
import math
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

import torch
from torch import Tensor
from torch.utils.data import Dataset, Subset

from skewbench import Error
from skewbench.pytorch.tasks import batches
from skewbench.pytorch.tasks.torch_task import TorchTask

KEPT_BATCHES = 8  # per worker, because a gradient that is not finite shows only in a later loss
ADVICE = "fill in or remove the missing and infinite values of the data"
FILL_VALUE = 0.5  # valid as a probability, a divisor and the argument of a logarithm


class Use(NamedTuple):
    """How a batch was loaded and used. A probe is a small batch for the checks at the start."""

    part: str
    indices: list[int]
    key: Sequence[int]
    is_training: bool
    is_probe: bool


class RecentBatches:
    """Keeps the indices of the last batches. Their values are looked at only when something has gone wrong.

    load(use) returns a batch. fails(use, batch) tries it on the initial model, which cannot have diverged.
    """

    def __init__(self, task: TorchTask, load: Callable[[Use], object], fails: Callable[[Use, object], bool]) -> None:
        self._task, self._load, self._fails = task, load, fails
        self._uses: dict[tuple[int, ...], collections.deque[Use]] = collections.defaultdict(
            lambda: collections.deque(maxlen=KEPT_BATCHES)
        )

    def add(self, use: Use) -> None:
        """The key of a training batch starts with the seed and the worker."""
        self._uses[tuple(use.key[:2]) if use.is_training else ()].append(use)

    def examine(self) -> None:
        """Raises Error if a batch fails because a sample is not finite. Each batch is examined once."""
        uses = [use for kept in self._uses.values() for use in kept]
        self._uses.clear()
        for use in uses:
            error = None
            with contextlib.suppress(Exception):  # the caller reports a dataset that raises
                error = self._find_error(use)
            if error:
                raise error from None

    @contextlib.contextmanager
    def examined_on_error(self) -> Iterator[None]:
        """Some functions raise an exception for NaN, as binary cross-entropy does."""
        try:
            yield
        except Exception:
            self.examine()
            raise

    def _find_error(self, use: Use) -> Error | None:
        dataset = getattr(self._task, use.part)
        try:
            batch = self._load(use)
        except Exception:
            return None if self._task.collate else _find_empty_cell(use, dataset)
        cause = _find_cause(batch, len(use.indices), lambda samples: self._fails(use, samples))
        if cause is None:
            return None
        if cause.position:
            row, *position = cause.position
            values = _non_finite_columns(batch)[cause.column][row]
            return _sample_error(use.part, dataset, use.indices[row], cause.column, values, position)
        if use.is_probe:  # a mask may hide all of so few samples
            return None
        for index in use.indices:  # the batch has no row per sample, or no single sample is to blame
            alone = _non_finite_columns(self._load(use._replace(indices=[index])))
            if cause.column in alone:
                values = alone[cause.column].squeeze()
                return _sample_error(use.part, dataset, index, cause.column, values, _first_of_each_kind(values)[0])
        return None


class Cause(NamedTuple):
    """A tensor of a batch, by its name in batches.columns(), and the index of a part of it. () is all of it."""

    column: str
    position: tuple[int, ...]


def _non_finite_columns(batch: object) -> dict[str, Tensor]:
    """Returns the dense tensors that hold NaN or an infinity, by name."""
    tensors = {name: value for name, value in batches.columns(batch).items() if isinstance(value, Tensor)}
    return {
        name: tensor
        for name, tensor in tensors.items()
        if tensor.layout == torch.strided and not tensor.is_nested and not tensor.isfinite().all()
    }


def _filled(batch: object, kept: Cause | None = None) -> object:
    """Returns a copy of the batch whose values are finite, except for those of `kept`."""
    copy = batches.apply(batches.copy_of, batch)
    for name, tensor in _non_finite_columns(copy).items():
        is_replaced = ~tensor.isfinite()
        if kept and kept.column == name:
            is_replaced[kept.position] = False
        tensor.detach()[is_replaced] = FILL_VALUE
    return copy


def _find_cause(batch: object, count: int, fails: Callable[[object], bool]) -> Cause | None:
    """Returns where the values are without which a batch of `count` samples would not fail, or None."""
    columns = _non_finite_columns(batch)
    if not columns or not fails(batches.apply(batches.copy_of, batch)) or fails(_filled(batch)):
        return None
    column = next((name for name in columns if fails(_filled(batch, Cause(name, ())))), next(iter(columns)))
    if columns[column].shape[:1] == (count,):
        for row, values in enumerate(columns[column]):
            if not values.isfinite().all() and fails(_filled(batch, Cause(column, (row,)))):
                suspects = [Cause(column, (row, *position)) for position in _first_of_each_kind(values)]
                return next((cause for cause in suspects if fails(_filled(batch, cause))), suspects[0])
    return Cause(column, ())


def _first_of_each_kind(values: Tensor) -> list[list[int]]:
    """Returns the positions of the first NaN and the first infinity. A mask may use one, and the other be a mistake."""
    return [found.nonzero()[0].tolist() for found in (values.isnan(), values.isinf()) if found.any()]


def _find_empty_cell(use: Use, dataset: Dataset) -> Error | None:
    """Hugging Face reads an empty cell as None, which cannot be stacked with the numbers of other samples."""
    samples = [batches.columns(sample) for sample in batches.fetch(dataset, use.indices)]
    for index, sample in zip(use.indices, samples):
        for column, value in sample.items():
            if value is None and isinstance(samples[0].get(column), (int, float)):
                return Error(
                    f"{_sample_name(use.part, dataset, index)} has a missing value: {column} is None; {ADVICE}"
                )
    return None


def _sample_name(part: str, dataset: Dataset, index: int) -> str:
    name = f"{part} sample {index}"
    if not isinstance(dataset, Subset):
        return name
    while isinstance(dataset, Subset):
        dataset, index = dataset.dataset, int(dataset.indices[index])
    return f"{name} (sample {index} of the dataset before it was split)"


def _sample_error(part: str, dataset: Dataset, index: int, column: str, values: Tensor, position: list[int]) -> Error:
    value = values[tuple(position)].item()
    name = _sample_name(part, dataset, index)
    place = column + (str(position) if position else "")
    return Error(
        f"{name} is not finite: {place} is {'NaN' if math.isnan(abs(value)) else value}, which the model or the loss "
        f"cannot handle; {ADVICE}"
    )
