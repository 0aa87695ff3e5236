"""Runs a user's algorithm for the workers of one rank: one generator for each worker and step.

Each public method of AlgorithmRunner is a request of bench/train/algorithms/python_algorithm.cc, and takes its words.

An algorithm must keep nothing outside its worker. A rank's workers would share it, and a restart would lose it.
Three checks look for such state:

1. SharedVariables compares the variables in memory with those before the first step.
2. SharedFiles notices a file that steps read, and that is written during the run.
3. A Twin repeats some steps, which must give the same bits. That finds what the others cannot see, but cannot name it.
"""

from __future__ import annotations

import copy
import functools
import hashlib
import inspect
import io
import random
import sys
import zlib
from collections.abc import Callable, Generator
from urllib.parse import unquote

import torch
from torch import Tensor

from skewbench import Error
from skewbench.pytorch.rank import bytes_at, tensor_at
from skewbench.pytorch.shared_files import SharedFiles
from skewbench.pytorch.shared_variables import SharedVariables
from skewbench.worker import MEAN_CODECS, Mean, Run, Twin, Worker, checksum_of_turn, describe_value

END_OF_STEP, TO_NEIGHBOURS, MEAN = range(3)  # a mean adds the index of its codec
CHECKED_PER_TURN = 20  # objects of the shared state for each turn of a worker, so that large tables cost little
WORD = 8  # bytes; a checkpoint stores words

Step = Generator[object, object, None]  # one worker's step: it yields messages, and receives the answers


class Message:
    """The tensors that a worker has yielded. They travel as their bytes, without padding."""

    def __init__(self, value: object, mean_type: torch.dtype) -> None:
        self.kind = TO_NEIGHBOURS
        if isinstance(value, Mean):
            self.kind = MEAN + MEAN_CODECS.index(value.codec)
            value = value.value
        self.is_tuple = isinstance(value, (tuple, list))
        self.tensors: list[Tensor] = list(value) if isinstance(value, (tuple, list)) else [value]
        for tensor in self.tensors:
            if not isinstance(tensor, Tensor) or tensor.layout != torch.strided:
                raise Error(f"an algorithm must yield dense tensors, not {describe_value(tensor)}")
            if self.kind >= MEAN and tensor.dtype != mean_type:
                raise Error(f"w.mean() needs tensors of the type {mean_type}, not {describe_value(tensor)}")
        self.bytes = sum(tensor.numel() * tensor.element_size() for tensor in self.tensors)
        if self.bytes == 0:
            raise Error("an algorithm must yield at least one value; to send nothing in a step, do not yield")

    def __str__(self) -> str:
        text = ", ".join(map(describe_value, self.tensors))
        if self.kind == MEAN:
            return f"w.mean({text})"
        if self.kind > MEAN:
            return f"w.mean({text}, codec={MEAN_CODECS[self.kind - MEAN]!r})"
        return f"({text})" if self.is_tuple else text

    def write(self, memory: Tensor) -> None:
        """Copies the tensors into bytes."""
        for view, tensor in zip(self._views(memory), self.tensors):
            view.copy_(tensor.detach())

    def read(self, address: str) -> Tensor | tuple[Tensor, ...]:
        """Returns another worker's message of this form. It is a copy, which the receiver may change or keep."""
        copies = tuple(view.clone() for view in self._views(bytes_at(address, self.bytes)))
        return copies if self.is_tuple else copies[0]

    def _views(self, memory: Tensor) -> list[Tensor]:
        """The widest types come first in memory, so that each tensor is aligned."""
        views = {}
        start = 0
        for index, tensor in sorted(enumerate(self.tensors), key=lambda entry: -entry[1].element_size()):
            end = start + tensor.numel() * tensor.element_size()
            views[index] = memory[start:end].view(tensor.dtype).view(tensor.shape)
            start = end
        return [views[index] for index in range(len(views))]


class AlgorithmRunner:
    """Advances all workers from one `yield` to the next."""

    def __init__(self, function: Callable, arguments: dict[str, object], run: Run) -> None:
        self._function = functools.partial(function, **arguments)
        while isinstance(function, functools.partial) and not hasattr(function, "logs"):
            function = function.func
        run.logs = _check_logs(getattr(function, "logs", ()))
        self._run = run
        self._type = str(run.argument.dtype).removeprefix("torch.")
        self._workers: dict[int, Worker] = {}
        self._generators: dict[int, Step] = {}
        self._messages: dict[int, Message] = {}  # of the workers that have not ended their step
        self._round = 0
        self._steps_here = 0
        self._sending_steps_here = 0
        self._unchecked_turns = 0
        self._cost_of_check = 0
        self._variables = SharedVariables(self._function)
        self._files = SharedFiles()

    def tensor(self, name: str, offset: str, rows: str, columns: str) -> None:
        """Adds a tensor of the model."""
        self._run.tensors[unquote(name)] = int(offset), int(rows), int(columns)

    def worker(self, number: str, samples: str, vector: str, logged: str) -> None:
        """Adds a worker."""
        x = tensor_at(vector, self._run.size, self._type)
        values = tensor_at(logged, max(1, len(self._run.logs)), "float64")
        self._workers[int(number)] = Worker(self._run, int(number), int(samples), x, values)

    def step(self, step: str, lr: str) -> list[int]:
        """Starts a step. Returns the kind, bytes and checksum of what each worker yields."""
        self._run.step, self._run.lr = int(step), float(lr)
        self._round = 0
        self._steps_here += 1
        if _is_power_of_two(self._steps_here) or _is_power_of_two(self._sending_steps_here + 1):  # it may send
            ends = sorted({min(self._workers), max(self._workers)})
            self._run.twins = {number: Twin(self._workers[number]) for number in ends}
        for number, worker in self._workers.items():
            self._generators[number] = _as_generator(self._function, worker)
        return self._advance(lambda number: None)

    def pack(self, outbox: str, size: str, stride: str) -> None:
        """Writes the workers' messages."""
        memory = bytes_at(outbox, int(size))
        for position, message in enumerate(self._messages.values()):
            message.write(memory[position * int(stride) :])

    def receive(self, *words: str) -> list[int]:
        """Resumes each worker with its inbox. The words are the receiver, sender, weight and address of each edge."""
        edges: dict[int, list[tuple[int, float, str]]] = {number: [] for number in self._workers}
        for at in range(0, len(words), 4):
            receiver, sender, weight, address = words[at : at + 4]
            edges[int(receiver)].append((int(sender), float(weight), address))

        def inbox(number: int) -> list:
            vars(self._workers[number])["senders"] = tuple(sender for sender, _, _ in edges[number])
            return [(weight, self._messages[number].read(address)) for _, weight, address in edges[number]]

        return self._advance(inbox)

    def mean(self, address: str) -> list[int]:
        """Resumes each worker with the mean."""
        return self._advance(lambda number: self._messages[number].read(address))

    def interrupt(self, number: str) -> None:
        """Raises an Error that says what a worker yields, from the line where it waits."""
        message = self._messages.get(int(number))
        if message is None:
            raise Error(f"worker {number} ends its step")
        error = Error(f"worker {number} yields {message}")
        self._generators[int(number)].throw(error)
        raise error

    def require_nothing_shared(self) -> None:
        """Raises Error if the steps so far have kept anything outside w.state()."""
        self._compare_shared()
        self._files.require_no_flags()

    def _compare_shared(self) -> None:
        if not self._unchecked_turns:
            return
        self._unchecked_turns = 0
        changed = self._files.changed() + self._variables.changed()
        self._cost_of_check = self._variables.cost + len(self._files.read)
        if changed:
            raise Error(
                f"the algorithm changes `{changed[0]}`, which the workers of a rank share and no checkpoint holds; "
                "keep values in w.state(), draw from w.generator, and fill a package's caches at the top of the file"
            )

    def unchanged(self, number: str) -> list[str]:
        """Returns the names of a worker's states that hold one number, and that no step has written."""
        return [", ".join(f"w.state({name!r})" for name in self._workers[int(number)]._unchanged)]

    def serialise(self, number: str) -> list[int]:
        """Prepares a worker's state for write(), and returns its length in words."""
        self.require_nothing_shared()
        file = io.BytesIO()
        worker = self._workers[int(number)]
        torch.save((worker._state, worker._unchanged), file)
        content = file.getvalue()
        self._serialised = bytearray(len(content).to_bytes(WORD, "little") + content + bytes(-len(content) % WORD))
        return [len(self._serialised) // WORD]

    def write(self, address: str) -> None:
        """Writes the state that serialise() has prepared."""
        bytes_at(address, len(self._serialised)).copy_(torch.frombuffer(self._serialised, dtype=torch.uint8))

    def restore(self, number: str, address: str, words: str) -> None:
        """Reads a worker's state from a checkpoint."""
        saved = bytearray(int(words) * WORD)
        torch.frombuffer(saved, dtype=torch.uint8).copy_(bytes_at(address, len(saved)))
        content = saved[WORD : WORD + int.from_bytes(saved[:WORD], "little")]
        state, unchanged = torch.load(io.BytesIO(content), weights_only=True)
        vars(self._workers[int(number)]).update(_state=state, _unchanged=unchanged)

    def _advance(self, received: Callable[[int], object]) -> list[int]:
        reply = []
        messages = {}
        for number, generator in self._generators.items():
            self._seed(number, self._round)
            message = self._take_turn(self._workers[number], generator, received(number))
            if message is None:
                reply += [END_OF_STEP, 0, 0]
            else:
                messages[number] = message
                reply += [message.kind, message.bytes, zlib.crc32(str(message).encode())]
        self._messages = messages
        self._round += 1
        self._unchecked_turns += len(self._generators)
        if _is_power_of_two(self._steps_here) or self._unchecked_turns * CHECKED_PER_TURN >= self._cost_of_check:
            self._compare_shared()
        if not messages:
            self._end_step()
        return reply

    def _take_turn(self, worker: Worker, generator: Step, inbox: object) -> Message | None:
        twin = self._run.twins.get(worker.id)
        if twin:
            twin.inboxes.append((worker.senders, copy.deepcopy(inbox)))
        message = self._resume(generator, inbox)
        if twin:
            twin.noted.append(checksum_of_turn(worker, message.tensors if message else None))
        return message

    def _end_step(self) -> None:
        """Repeats steps 1, 2, 4 and so on, and likewise among those that send, which may be rare."""
        twins, self._run.twins = self._run.twins, {}
        has_sent = self._round > 1
        self._sending_steps_here += has_sent
        if twins and (has_sent or _is_power_of_two(self._steps_here)):
            self._compare_shared()  # first, because it can name the variable
            with self._files.without_logs(self._variables.open_files):
                for twin in twins.values():
                    self._repeat(twin)

    def _repeat(self, twin: Twin) -> None:
        generator = _as_generator(self._function, twin)
        try:
            for turn, (senders, inbox) in enumerate(twin.inboxes):
                self._seed(twin.id, turn)
                vars(twin)["senders"] = senders
                message = self._resume(generator, inbox)
                twin.repeated.append(checksum_of_turn(twin, message.tensors if message else None))
        except Exception:  # a log may refuse a second entry for the step; what came before must still agree
            del twin.noted[len(twin.repeated) :]
        if twin.repeated != twin.noted:
            raise Error(
                f"step {self._run.step} of worker {twin.id} gives another result when it is repeated, so the algorithm "
                "depends on something outside the worker, such as a file, the time or a generator without a seed; "
                "keep values in w.state(), and draw from w.generator"
            )

    def _resume(self, generator: Step, value: object) -> Message | None:
        self._files.is_in_step = True
        try:
            yielded = generator.send(value)
        except StopIteration:
            return None
        finally:
            self._files.is_in_step = False
        try:
            return Message(yielded, self._run.argument.dtype)
        except Error as error:
            fault = Error(str(error))
        generator.throw(fault)  # for a traceback that shows the `yield`
        raise fault

    def _seed(self, number: int, turn: int) -> None:
        """Workers take turns with the global generators, so each turn starts from a seed of its own."""
        key = f"{self._run.seed} {number} {self._run.step} {turn}".encode()
        seed = int.from_bytes(hashlib.blake2b(key, digest_size=8).digest(), "little")
        torch.default_generator.manual_seed(seed)
        random.seed(seed)
        if "numpy.random" in sys.modules:
            sys.modules["numpy.random"].seed(seed >> 32)  # PyTorch uses the lower half


def _is_power_of_two(count: int) -> bool:
    return count & (count - 1) == 0


def _as_generator(function: Callable, worker: Worker) -> Step:
    """An algorithm that never communicates may be a plain function."""
    worker._begin_step()
    result = function(worker)
    if inspect.isgenerator(result):
        result = yield from result
    if result is not None:
        raise Error(f"algorithm() returns {describe_value(result)}, which would be ignored; assign the model to w.x")
    worker._end_step()


def _check_logs(names: object) -> tuple[str, ...]:
    if isinstance(names, (list, tuple)):
        if all(isinstance(name, str) and name.isascii() and name.isidentifier() for name in names):
            return tuple(dict.fromkeys(names))
    raise Error(f"algorithm.logs must be a list of names made of letters, digits and underscores, not {names!r}")
