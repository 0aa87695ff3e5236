"""Tests the examples SparseLoCo and NoLoCo: against plain formulas, and in the driver."""

import functools
import itertools
import re
import statistics
import textwrap
from collections import defaultdict
from pathlib import Path

import numpy as np
import pytest
import torch

from examples import noloco, sparseloco
from skewbench import Error
from skewbench.paths import ROOT
from skewbench.pytorch import algorithm_runner
from skewbench.worker import Run, Worker
from tests.train.helpers import SMALL, RunTest, contents

EXAMPLES = Path(noloco.__file__).parent
WORKERS, ROUNDS, LENGTH = 4, 4, 9216

# A tensor's offset, rows and columns; the height and width of its chunks; and the entries that k = 128 keeps of each.
TENSORS = {
    "weight": ((0, 128, 70), (64, 35), 70),
    "bias": ((8960, 1, 128), (1, 64), 2),
    "filters": ((9088, 10, 10), (10, 10), 3),
    "short": ((9200, 1, 10), (1, 10), 1),
}


class GivenMoves:
    """Stands in for a rank. A local step adds moves[step, worker]."""

    def __init__(self, moves):
        self.moves = torch.from_numpy(moves)
        self.models = torch.ones(moves.shape[1:], dtype=torch.float64)
        self.run = Run(self, 1, WORKERS, LENGTH, torch.zeros_like(self.models[0]), torch.zeros_like(self.models[0]))
        self.run.tensors = {name: place for name, (place, _, _) in TENSORS.items()}

    def ask(self, question, worker):
        self.run.result.copy_(self.models[worker] + self.moves[self.run.step, worker])


def models_after(moves, algorithm, senders_of):
    """Returns the models [workers, LENGTH]. senders_of(round, worker) names those that a worker hears."""
    rank = GivenMoves(moves)
    workers = [Worker(rank.run, number, 1, model, torch.zeros(1)) for number, model in enumerate(rank.models)]
    rounds = itertools.count()
    for rank.run.step in range(len(moves)):
        steps = [algorithm_runner._as_generator(algorithm, worker) for worker in workers]
        messages = [next(step, None) for step in steps]
        if messages[0] is None:
            continue
        this_round = next(rounds)
        for worker, step in zip(workers, steps):
            senders = vars(worker)["senders"] = senders_of(this_round, worker.id)
            with pytest.raises(StopIteration):
                step.send([(1 / (len(senders) + 1), messages[sender]) for sender in senders])
    return rank.models.numpy()


def random_moves(every):
    """Returns the moves of each step, and their sums [ROUNDS, WORKERS, LENGTH] over each round."""
    moves = np.random.default_rng(1).standard_t(3, (ROUNDS, every, WORKERS, LENGTH))
    return moves.reshape(-1, WORKERS, LENGTH), moves.sum(axis=1)


def all_others(_, worker):
    return [other for other in range(WORKERS) if other != worker]


def partner(this_round, worker):
    return [worker ^ (1 + this_round % 3)]


@pytest.mark.parametrize("arguments", [{}, {"every": 2, "outer_rate": 0.4, "outer_momentum": 0.8}])
def test_noloco_follows_the_rule_with_two_vectors(arguments):
    every, rate, beta = ({"every": 50, "outer_rate": 0.7, "outer_momentum": 0.5} | arguments).values()
    moves, changes = random_moves(every)
    slow, momentum = np.ones((WORKERS, LENGTH)), np.zeros((WORKERS, LENGTH))
    for this_round, change in enumerate(changes):
        for worker in range(WORKERS):
            pair = [worker, *partner(this_round, worker)]
            pull = slow[pair].mean(axis=0) - slow[worker]
            momentum[worker] = beta * momentum[worker] + rate * change[pair].mean(axis=0) + rate * pull
        slow += momentum
    got = models_after(moves, functools.partial(noloco.algorithm, **arguments), partner)
    np.testing.assert_allclose(got, slow, rtol=0, atol=1e-10)


def largest_places(error, tensor):
    (offset, rows, columns), (height, width), kept = tensor
    places = []
    for top, left in itertools.product(range(0, rows, height), range(0, columns, width)):
        chunk = [offset + (top + row) * columns + left + column for row in range(height) for column in range(width)]
        places += sorted(chunk, key=lambda place: abs(error[place]))[-kept:]
    return places


def in_four_bins(values):
    """Four bins share six standard deviations, and the third lies around the mean. A value becomes its bin's mean."""
    if len(values) == 1:
        return values
    mean, width = statistics.mean(values), 6 * statistics.stdev(values) / 4
    bins = np.clip(np.round((values - mean) / width) + 2, 0, 3)
    return [values[bins == number].mean() for number in bins]


@pytest.mark.parametrize("arguments", [{}, {"every": 2, "error_decay": 0.5, "outer_rate": 0.6}])
def test_sparseloco_follows_the_rule_entry_by_entry(arguments):
    every, decay, rate = ({"every": 15, "error_decay": 0.95, "outer_rate": 1} | arguments).values()
    moves, changes = random_moves(every)
    model, errors = np.ones(LENGTH), np.zeros((WORKERS, LENGTH))
    for change in changes:
        errors = decay * errors - change
        sent = defaultdict(list)
        for error, tensor in itertools.product(errors, TENSORS.values()):
            places = largest_places(error, tensor)
            for place, value in zip(places, in_four_bins(error[places])):
                error[place] -= value
                sent[place].append(value)
        for place, values in sent.items():
            model[place] -= rate * sum(values) / len(values)
    got = models_after(moves, functools.partial(sparseloco.algorithm, **arguments), all_others)
    np.testing.assert_allclose(got[0], model, rtol=0, atol=1e-10)
    assert (got == got[0]).all()


@pytest.mark.parametrize(
    ("example", "arguments", "expected_message"),
    [
        (sparseloco, {"every": 1}, "needs --topology complete, but a worker hears 1 of 3 others"),
        (sparseloco, {"k": 4097}, "k from 1 to 4096, not every=15 and k=4097"),
        (sparseloco, {"every": 0}, "not every=0"),
        (noloco, {"every": 0}, "every >= 1, not 0"),
    ],
)
def test_refusals(example, arguments, expected_message):
    with pytest.raises(Error, match=expected_message):
        models_after(random_moves(1)[0], functools.partial(example.algorithm, **arguments), partner)


def test_the_guide_quotes_noloco():
    guide = (ROOT / "docs/own_algorithm.md").read_text(encoding="utf-8")
    (quote,) = re.findall(r"# the step of noloco.py, plus a condition on w.is_last_step\n(.*?)```", guide, re.S)
    quote = quote.replace(" and not w.is_last_step", "")
    assert textwrap.indent(quote, "    ") in (EXAMPLES / "noloco.py").read_text(encoding="utf-8")


class InTheDriver(RunTest):
    """The MLP has the tensors 128 x 64, 128, 4 x 128 and 4. Eight steps make four rounds."""

    def payload_on_any_ranks(self, name, topology):
        options = {**SMALL, "workers": "4", "epochs": "8steps", "eval-every": "4steps", "topology": topology}
        runs = []
        for ranks in (1, 3):
            out = self.folder / f"{name}{ranks}.h5"
            self.run_train({**options, "algorithm": f"{EXAMPLES / name}.py:every=2", "trajectory": ""}, ranks, out)
            runs.append(contents(out)[0])
        self.assert_bit_identical(*runs)
        self.assertEqual(runs[0]["trajectory"].tobytes(), runs[1]["trajectory"].tobytes())
        self.assertLess(runs[0]["loss_of_average"][-1], runs[0]["loss_of_average"][0])
        return runs[0]["payload_bytes"][-1].sum()

    def test_sparseloco(self):
        entries = 2 * 128 + 2 * 2 + 2 * 8 + 1  # chunks of 64 x 64, 64, 4 x 64 and 4
        message = 2 * entries + 4 * 4 * 4  # and four levels for each tensor
        self.assertEqual(self.payload_on_any_ranks("sparseloco", "complete"), ROUNDS * 4 * 3 * message)

    def test_noloco(self):
        message = 4 * (128 * 64 + 128 + 4 * 128 + 16)  # with the gap after the last tensor
        self.assertEqual(self.payload_on_any_ranks("noloco", "base"), ROUNDS * 4 * message)
