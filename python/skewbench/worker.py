"""Worker is the `w` of `def algorithm(w)`. docs/own_algorithm.md is the guide."""

from __future__ import annotations

import numbers
import sys
from dataclasses import dataclass, field

import torch
from torch import Tensor

from skewbench import Error
from skewbench.pytorch.lost_updates import lost_update
from skewbench.pytorch.rank import Connection
from skewbench.pytorch.step_record import RecordBuffer, StepRecord, checksum

MEAN_CODECS = ("none", "bf16", "int8")  # in the order of Yield::Kind in python_algorithm.cc


@dataclass
class Run:
    """What the workers of a rank share."""

    rank: Connection
    seed: int
    workers: int
    size: int  # of the whole flat vector, running statistics included
    argument: Tensor  # a point or gradient for the rank
    result: Tensor  # the rank's answer
    logs: tuple[str, ...] = ()
    tensors: dict[str, tuple[int, int, int]] = field(default_factory=dict)  # offset, rows and columns
    records: dict[int, StepRecord] = field(default_factory=dict)  # of the current step, by worker
    buffer: RecordBuffer = field(default_factory=RecordBuffer)
    step: int = 0
    lr: float = 0.0
    is_last_step: bool = False
    can_yield: bool = False  # the algorithm has returned a generator


@dataclass
class Mean:
    """The request of `yield w.mean(...)`."""

    value: object
    codec: str = "none"
    group: int = 1


def describe_value(value: object) -> str:
    """Returns "float32[3, 4]" for a tensor, and the type of anything else."""
    if isinstance(value, Tensor):
        return f"{str(value.dtype).removeprefix('torch.')}{list(value.shape)}"
    return f"a value of type {type(value).__name__}"


class Worker:
    """One worker, as its algorithm sees it. Vectors are flat tensors [d] on the host, like `x`.

    Each of the model's tensors starts at a multiple of 16 in a vector, so up to 15 zeros may follow it. They count as
    bytes when a vector is sent. They stay zero in `x`, and tensors() leaves them out.

    Attributes:
        x: its parameters. Change them in place, or assign to them. An assignment leaves the earlier tensor as it was.
        id: from 0 to workers - 1.
        samples: the number of its training samples.
        statistics: batch norm's running statistics, as a flat tensor that may be empty. Change it in place.
        senders: the ids of the in-neighbours, in the order of the last inbox.
    """

    x: Tensor
    id: int
    samples: int
    statistics: Tensor
    senders: tuple[int, ...]
    _run: Run
    _logged: Tensor
    _state: dict[str, Tensor]
    _calls: set[str]
    _vector: Tensor  # `_model` and `statistics`
    _model: Tensor  # the rank's memory, of which `x` is a copy during a step
    _unchanged: dict[str, float]  # the states that still have their constant initial value

    def __init__(self, run: Run, number: int, samples: int, vector: Tensor, logged: Tensor) -> None:
        parameters = len(run.argument)
        vars(self).update(id=number, samples=samples, statistics=vector[parameters:], senders=(), _vector=vector)
        vars(self).update(_run=run, _logged=logged, _state={}, _calls=set(), _model=vector[:parameters], _unchanged={})

    def __setattr__(self, name: str, value: Tensor) -> None:
        if name not in ("x", "statistics"):
            raise Error(f"w.{name} cannot be set; keep a value between steps in w.state({name!r})")
        target = getattr(self, name)
        _require_like(target, value, f"w.{name}")
        if name == "statistics":
            target.copy_(value.detach())
        elif value is not target:  # `w.x += step` assigns too
            vars(self)["x"] = value.detach().to(self._model.dtype, copy=True)

    @property
    def workers(self) -> int:
        """The number of workers in the run."""
        return self._run.workers

    @property
    def seed(self) -> int:
        """--seed, for random numbers that all workers must share."""
        return self._run.seed

    @property
    def step(self) -> int:
        """The number of steps before this one."""
        return self._run.step

    @property
    def is_last_step(self) -> bool:
        """Whether --epochs ends with this step. An algorithm with rounds should then end its round."""
        return self._run.is_last_step

    @property
    def lr(self) -> float:
        """The learning rate of this step, after the schedule."""
        return self._run.lr

    @property
    def generator(self) -> torch.Generator:
        """Random numbers that depend only on the seed, the worker and the step. It is PyTorch's default generator."""
        return torch.default_generator

    def gradient(self, at: Tensor | None = None) -> Tensor:
        """Returns the gradient on this step's batch, with weight decay, at `x` or at any other point.

        A step has one batch. The first gradient on it gives the training loss and updates the running statistics.
        Each one takes simulated time.

        Raises:
            Error: if `at` is not like `x`, or if it is omitted twice in a step, as if there were a second batch.
        """
        if at is None:
            self._once("w.gradient()", "pass the point to use it again")
            at = self.x
        _require_like(self._model, at, "the point of w.gradient()")
        self._run.argument.copy_(at.detach())
        return self._request("gradient")

    def local_step(self, gradient: Tensor | None = None) -> Tensor:
        """Returns the parameters after one optimiser step from `x`. It updates the momentum, but not `x`.

        The step follows the worker's gradient at `x`, or the given one, which must include the weight decay.

        Raises:
            Error: if `gradient` is not like `x`, or at the second call in a step.
        """
        self._once("w.local_step()", "take one optimiser step")
        self._store_model()
        if gradient is None:
            return self._request("local_step")
        _require_like(self._model, gradient, "the gradient of w.local_step()")
        self._run.argument.copy_(gradient.detach())
        return self._request("step_along")

    def state(self, name: str, initial: Tensor | float | None = None) -> Tensor:
        """Returns a tensor that this worker keeps between steps and in checkpoints. Change it in place.

        The first call with a name declares it, as a copy of `initial`, or as zeros like `x`. A plain number gets the
        type of `x`.

        Raises:
            Error: if the calling function only updates a copy, as in `m = 0.9 * m + g`.
        """
        if not isinstance(name, str):
            raise Error(f"w.state() needs a name, not {describe_value(name)}")
        if name not in self._state:
            update = (
                lost_update(sys._getframe(1).f_code, name) if initial is None or type(initial) in (int, float) else ""
            )
            if update:
                raise Error(f"`{update}` does not change w.state({name!r}); update it in place, as with copy_()")
            if initial is None:
                initial = torch.zeros_like(self._model)
            elif type(initial) in (int, float):  # an integer tensor would truncate what is copied into it
                initial = torch.tensor(initial, dtype=self._model.dtype)
            with torch.inference_mode(False):  # _end_step() needs a version counter
                state = self._state[name] = torch.as_tensor(initial).detach().clone()
            if state.layout == torch.strided and state.numel() > 0:
                self._unchanged[name] = state.flatten()[0].item()
        return self._state[name]

    def mean(self, *tensors: Tensor, codec: str = "none", group: int = 1) -> Mean:
        """`yield w.mean(h)` returns the mean of h over all workers, by an all-reduce on any topology.

        Several tensors are sent together, and returned as a tuple. They may have any shape, but the type of `x`.

        Args:
            codec: "bf16" or "int8" rounds the messages and the mean. int8 joins the tensors and shares a scale among
                256 consecutive values, so a tensor of a very different magnitude needs its own call.
            group: with a codec, this many consecutive workers add their tensors before rounding.

        Raises:
            Error: for any other codec, or an invalid group.
        """
        if codec not in MEAN_CODECS:
            raise Error(f"w.mean() takes the codecs {', '.join(map(repr, MEAN_CODECS))}, not {codec!r}")
        if not isinstance(group, numbers.Integral) or group < 1:
            raise Error(f"w.mean() takes a positive integer as its group, not {group!r}")
        if group > 1 and codec == "none":
            raise Error(f"w.mean() needs a codec for group={group}")
        return Mean(tensors[0] if len(tensors) == 1 else tensors, codec, int(group))

    def log(self, name: str, value: Tensor | float) -> None:
        """Logs a number. Each evaluation stores the worker's latest as logged_NAME.

        Raises:
            Error: if the name is not declared, as in `algorithm.logs = ["norm"]` below the function.
        """
        if name not in self._run.logs:
            names = [*self._run.logs, name]
            raise Error(f"w.log({name!r}, ...) needs the line `algorithm.logs = {names}` below the function")
        self._logged[self._run.logs.index(name)] = float(value)

    def tensors(self, vector: Tensor) -> dict[str, Tensor]:
        """Returns the model's tensors in a vector by name, as views [rows, columns]. A filter is a row."""
        _require_like(self._model, vector, "the vector of w.tensors()")
        views = {}
        for name, (offset, rows, columns) in self._run.tensors.items():
            views[name] = vector[offset : offset + rows * columns].view(rows, columns)
        return views

    def _begin_step(self) -> None:
        self._calls.clear()
        vars(self)["x"] = self._model.clone()

    def _end_step(self) -> None:
        self._store_model()
        del vars(self)["x"]
        for name, number in list(self._unchanged.items()):
            state = self._state[name]
            if state._version > 0 or (state != number).any():
                del self._unchanged[name]

    def _store_model(self) -> None:
        _require_like(self._model, self.x, "w.x")
        self._model.copy_(self.x.detach())

    def _once(self, call: str, advice: str) -> None:
        if call in self._calls:
            raise Error(
                f"{call} is called twice in a step, but a step has one batch: {advice}, "
                "and for local steps yield only if w.step % period == 0"
            )
        self._calls.add(call)

    def _request(self, request: str) -> Tensor:
        record = self._run.records.get(self.id)
        if record:  # before the rank zeroes the padding of the vectors
            record.checksums.append(self._request_checksum(request))
        self._run.rank.ask(request, self.id)
        if record:
            store = self._run.buffer.store
            record.replies.append((store(self._run.result), store(self.statistics) if self._has_statistics() else None))
        return self._run.result.clone()

    def _has_statistics(self) -> bool:
        return self.statistics.numel() > 0

    def _request_checksum(self, request: str) -> int:
        point = [] if request == "gradient" else [self._model]
        argument = [] if request == "local_step" else [self._run.argument]
        return checksum(point + argument) + (request == "gradient")

    def _output_checksum(self, message: list[Tensor] | None) -> int:
        """Covers a message, or the worker's state at the end of a step. It omits logs, which may hold wall times."""
        return checksum(message or [self._model, self.statistics, *self._state.values()])

    def _start_record(self) -> StepRecord:
        store = self._run.buffer.store
        state = {name: store(tensor) for name, tensor in self._state.items()}
        return StepRecord(self.id, self.samples, self.step, self.lr, self.is_last_step, store(self._vector), state)


class ReplayWorker(Worker):
    """A worker in the replica. It takes gradients from a record, and appends its requests to `checksums`."""

    _record: StepRecord
    _checksums: list[int]

    def __init__(self, run: Run, record: StepRecord, checksums: list[int]) -> None:
        logged = torch.empty(len(run.logs), dtype=torch.float64)
        super().__init__(run, record.id, record.samples, run.buffer.load(record.vector), logged)
        vars(self).update(_record=record, _checksums=checksums)
        for name, stored in record.state.items():
            state = run.buffer.load(stored)
            self._state[name] = state.clone() if stored.dtype else state  # a view could not be resized

    def _begin_step(self) -> None:
        vars(self)["x"] = self._model.detach()  # no rank reads `_model`, so it needs no copy

    def _store_model(self) -> None:
        _require_like(self._model, self.x, "w.x")
        vars(self)["_model"] = self.x.detach().to(self._model.dtype)

    def _request(self, request: str) -> Tensor:
        self._checksums.append(self._request_checksum(request))
        if not self._record.replies:  # an additional request, so the checksums already differ
            return torch.zeros_like(self._model)
        result, statistics = self._record.replies.pop(0)
        if statistics:
            self.statistics.copy_(self._run.buffer.load(statistics))
        return self._run.buffer.load(result)


def _require_like(model: Tensor, value: object, what: str) -> None:
    if not isinstance(value, Tensor) or value.shape != model.shape or not value.is_floating_point():
        raise Error(f"{what} must be {describe_value(model)}, not {describe_value(value)}")
