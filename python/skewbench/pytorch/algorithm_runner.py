"""Runs a user's algorithm for the workers of one rank: one generator for each worker and step.

The public methods of AlgorithmRunner handle the requests of bench/train/algorithms/python_algorithm.cc.

An algorithm must keep its state in w.state(). A rank's workers would share any other state, and a restart would lose
it. ReplicaCheck detects it by repeating recorded steps in another process.
"""

from __future__ import annotations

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
from skewbench.pytorch.replica import Replica
from skewbench.pytorch.step_record import StepRecord, Stored
from skewbench.worker import MEAN_CODECS, Mean, ReplayWorker, Run, Worker, describe_value

END_OF_STEP, TO_NEIGHBOURS, MEAN = range(3)  # a mean adds the index of its codec
REPLICAS = {"sample": 1, "auto": 4, "all": 10}  # that share the steps, by --replica-check
MAX_DEFERRED_STEPS = 61  # a prime, unlike the usual periods of algorithms
MAX_DEFERRED_BYTES = 32 << 20
EARLY_STEPS = 64  # after a start or restart
EARLY_SAMPLE_RATE, LATE_SAMPLE_RATE = 3 / 4, 1 / 16  # fractions of the steps in which one worker is repeated
WORD = 8  # bytes; a checkpoint stores words

Step = Generator[object, object, None]  # one worker's step: it yields messages, and receives the answers


class Message:
    """The tensors that a worker has yielded. They are sent as raw bytes, without padding."""

    def __init__(self, value: object, mean_type: torch.dtype) -> None:
        self.kind = TO_NEIGHBOURS
        self.group = 1
        if isinstance(value, Mean):
            self.kind = MEAN + MEAN_CODECS.index(value.codec)
            self.group = value.group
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
            group = f", group={self.group}" if self.group > 1 else ""
            return f"w.mean({text}, codec={MEAN_CODECS[self.kind - MEAN]!r}{group})"
        return f"({text})" if self.is_tuple else text

    def write(self, memory: Tensor) -> None:
        """Copies the tensors into bytes."""
        for view, tensor in zip(self._views(memory), self.tensors):
            view.copy_(tensor.detach())

    def read(self, memory: Tensor) -> Tensor | tuple[Tensor, ...]:
        """Returns another worker's message of this form. It is a copy, which the receiver may change or keep."""
        copies = tuple(view.clone() for view in self._views(memory))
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


class ReplicaCheck:
    """Selects the steps to repeat, and compares the results.

    Each worker's step goes to one of the replicas at random, so that none can build up the same hidden state. A
    replica takes its steps and workers in reverse order. With `is_sampling`, only some steps of one worker are
    repeated. Steps that communicate are then counted separately, because they may be rare.
    """

    def __init__(self, run: Run, replicas: list[Replica], is_sampling: bool) -> None:
        self._run, self._replicas, self._is_sampling = run, replicas, is_sampling
        self._step_counts = {False: 0, True: 0}  # by whether a step has communicated
        self._deferred: list[StepRecord] = []
        self._deferred_steps = 0

    def begin_step(self, workers: list[Worker]) -> None:
        """Starts recording the workers whose step may be repeated."""
        if self._is_sampling:
            is_candidate = any(map(_is_sampled, self._step_counts.values()))
            workers = [random.Random(f"step {self._run.step}").choice(workers)] if is_candidate else []
        self._run.records = {worker.id: worker._start_record() for worker in workers}

    def end_step(self, has_communicated: bool) -> None:
        """Queues the recorded steps, and repeats them once there are enough."""
        records, self._run.records = self._run.records, {}
        if not self._is_sampling or _is_sampled(self._step_counts[has_communicated]):
            self._deferred += records.values()
        self._step_counts[has_communicated] += 1
        self._deferred_steps += 1
        if self._deferred_steps >= MAX_DEFERRED_STEPS or self._run.buffer.used >= MAX_DEFERRED_BYTES:
            self.flush()

    def flush(self) -> None:
        """Repeats the deferred steps. Raises Error for the first one that differs."""
        shares: dict[Replica, list[StepRecord]] = {}
        while self._deferred:
            record = self._deferred.pop()
            replica = self._replicas[_hash(f"{record.id} {record.step}") % len(self._replicas)]
            shares.setdefault(replica, []).append(record)
        different = []
        for replica, records in shares.items():
            results = replica.call_each("repeat", [(record, self._run.tensors) for record in records])
            different += [(one.step, one.id) for one, result in zip(records, results) if result != one.checksums]
        self._run.buffer.used = self._deferred_steps = 0
        if different:
            step, number = min(different)
            raise Error(
                f"step {step} of worker {number} gives a different result in the replica process, so "
                "the algorithm depends on hidden state, such as a global variable, a file or its own random "
                "generator; keep state in w.state(), and draw from w.generator"
            )


def _hash(key: str) -> int:
    return int.from_bytes(hashlib.blake2b(key.encode(), digest_size=8).digest(), "little")


def _is_sampled(earlier_steps: int) -> bool:
    rate = EARLY_SAMPLE_RATE if earlier_steps < EARLY_STEPS else LATE_SAMPLE_RATE
    return earlier_steps > 0 and random.Random(earlier_steps).random() < rate


class AlgorithmRunner:
    """Advances all workers from one `yield` to the next. `check` is None in the replica."""

    def __init__(self, function: Callable, arguments: dict[str, object], run: Run, check: ReplicaCheck | None) -> None:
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
        self._check = check

    def tensor(self, name: str, offset: str, rows: str, columns: str) -> None:
        """Adds a tensor of the model."""
        self._run.tensors[unquote(name)] = int(offset), int(rows), int(columns)

    def worker(self, number: str, samples: str, vector: str, logged: str) -> None:
        """Adds a worker."""
        x = tensor_at(vector, self._run.size, self._type)
        values = tensor_at(logged, max(1, len(self._run.logs)), "float64")
        self._workers[int(number)] = Worker(self._run, int(number), int(samples), x, values)

    def step(self, step: str, lr: str, is_last: str = "0") -> list[int]:
        """Starts a step. Returns the kind, bytes and checksum of what each worker yields."""
        self._run.step, self._run.lr, self._run.is_last_step = int(step), float(lr), is_last == "1"
        self._round = 0
        if self._check:
            self._check.begin_step(list(self._workers.values()))
        for number, worker in self._workers.items():
            self._generators[number] = _as_generator(self._function, worker)
        return self._advance(lambda number, read: None)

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

        def inbox(number: int, read: Callable) -> list:
            vars(self._workers[number])["senders"] = tuple(sender for sender, _, _ in edges[number])
            return [(weight, read(address)) for _, weight, address in edges[number]]

        return self._advance(inbox)

    def mean(self, address: str) -> list[int]:
        """Resumes each worker with the mean."""
        return self._advance(lambda number, read: read(address))

    def interrupt(self, number: str) -> None:
        """Raises an Error that says what a worker yields, from the line where it waits."""
        message = self._messages.get(int(number))
        if message is None:
            raise Error(f"worker {number} ends its step")
        error = Error(f"worker {number} yields {message}")
        self._generators[int(number)].throw(error)
        raise error

    def unchanged(self, number: str) -> list[str]:
        """Returns the names of a worker's states that still have their constant initial value."""
        return [", ".join(f"w.state({name!r})" for name in self._workers[int(number)]._unchanged)]

    def is_generator(self) -> list[int]:
        """Returns 1 if the algorithm can yield, and otherwise 0."""
        return [int(self._run.can_yield)]

    def serialise(self, number: str) -> list[int]:
        """Prepares a worker's state for write(), and returns its length in words."""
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

    def repeat(self, record: StepRecord, tensors: dict[str, tuple[int, int, int]]) -> list[int]:
        """Runs a recorded step in the replica, and returns its checksums. `tensors` is Run.tensors."""
        self._run.step, self._run.lr, self._run.tensors = record.step, record.lr, tensors
        self._run.is_last_step = record.is_last_step
        checksums: list[int] = []
        worker = ReplayWorker(self._run, record, checksums)
        generator = _as_generator(self._function, worker)
        message: Message | None = None

        def read(stored):
            assert message
            return message.read(self._run.buffer.load(stored))

        for round_index, (senders, inbox) in enumerate(record.inboxes):
            if isinstance(inbox, Stored):
                inbox = read(inbox)
            elif isinstance(inbox, list):
                inbox = [(weight, read(stored)) for weight, stored in inbox]
            self._seed(worker.id, round_index)
            vars(worker)["senders"] = senders
            message = self._resume(generator, inbox)
            checksums.append(worker._output_checksum(message.tensors if message else None))
            if checksums != record.checksums[: len(checksums)]:
                break
        return checksums

    def _advance(self, inbox: Callable[[int, Callable], object]) -> list[int]:
        """Resumes each worker with inbox(worker, read), where read(address) copies a message."""

        forms = list(self._messages.values())  # all have the same shapes and types

        @functools.cache
        def memory(address):
            return bytes_at(address, forms[0].bytes)

        def read(address):
            return forms[0].read(memory(address))

        @functools.cache  # the records of a message's receivers share one copy
        def store(address):
            return self._run.buffer.store(memory(address))

        reply = []
        messages = {}
        for number, generator in self._generators.items():
            self._seed(number, self._round)
            message = self._resume(generator, inbox(number, read))
            record = self._run.records.get(number)
            if record:
                worker = self._workers[number]
                record.inboxes.append((worker.senders, inbox(number, store)))
                record.checksums.append(worker._output_checksum(message.tensors if message else None))
            if message is None:
                reply += [END_OF_STEP, 0, 0, 1]
            else:
                messages[number] = message
                reply += [message.kind, message.bytes, zlib.crc32(str(message).encode()), message.group]
        self._messages = messages
        self._round += 1
        if self._check and not messages:
            self._check.end_step(has_communicated=self._round > 1)
        return reply

    def _resume(self, generator: Step, value: object) -> Message | None:
        try:
            yielded = generator.send(value)
        except StopIteration:
            return None
        try:
            return Message(yielded, self._run.argument.dtype)
        except Error as error:
            invalid_yield = Error(str(error))
        generator.throw(invalid_yield)  # for a traceback that shows the `yield`
        raise invalid_yield

    def _seed(self, number: int, round_index: int) -> None:
        """Seeds the global generators, which the workers share, for one worker and round."""
        seed = _hash(f"{self._run.seed} {number} {self._run.step} {round_index}")
        torch.default_generator.manual_seed(seed)
        random.seed(seed)
        if "numpy.random" in sys.modules:
            sys.modules["numpy.random"].seed(seed >> 32)  # PyTorch uses the lower half


def _as_generator(function: Callable, worker: Worker) -> Step:
    """An algorithm that never communicates may be a plain function."""
    worker._begin_step()
    result = function(worker)
    if inspect.isgenerator(result):
        worker._run.can_yield = True
        result = yield from result
    if result is not None:
        raise Error(f"algorithm() returns {describe_value(result)}, which would be ignored; assign the model to w.x")
    worker._end_step()


def _check_logs(names: object) -> tuple[str, ...]:
    if isinstance(names, (list, tuple)):
        if all(isinstance(name, str) and name.isascii() and name.isidentifier() for name in names):
            return tuple(dict.fromkeys(names))
    raise Error(f"algorithm.logs must be a list of names made of letters, digits and underscores, not {names!r}")
