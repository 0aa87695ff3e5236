"""Runs the driver on up to 1,024 ranks of SimGrid's simulated MPI, which counts the messages."""

import functools

import pytest

from analysis.record_simulation import METHODS, MLP, PROGRAM, TRAINING, simulate
from skewbench import Error
from tests.train.helpers import RunTest, contents

pytestmark = [
    pytest.mark.full,
    pytest.mark.skipif(not PROGRAM.exists(), reason="needs SimGrid (libsimgrid-dev), Open MPI and no SANITIZE"),
]

LOGISTIC = "--dataset synthetic:8x8x1,10,1024,20 --model logistic"
VECTOR_BYTES = {LOGISTIC: 4 * 650, MLP: 4 * 101_770}
PADDING = 100  # bytes of a vector, at most


def options_of(method, model, steps=3):
    return f"{TRAINING} {model} {METHODS[method]} --epochs {steps}steps"


def messages_of_mean(hosts, ranks_per_host):
    """A rank swaps slices with those of its host twice, passes on a piece for each host, and spreads one."""
    return 2 * (ranks_per_host - 1) + hosts + (hosts - 1)


def messages_of_clock(hosts, ranks_per_host):
    """In an all-reduce, a host's first rank tells its time to the other hosts, and the latest to its own ranks."""
    return (hosts - 1) + (ranks_per_host - 1)


class SimGridTest(RunTest):
    @classmethod
    @functools.cache
    def simulated(cls, method, model, hosts, ranks_per_host, steps=None):
        """Returns the phases and the result's path."""
        out = cls.folder / f"{method}_{VECTOR_BYTES[model]}_{hosts}_{ranks_per_host}_{steps}.h5"
        return simulate(hosts, ranks_per_host, options_of(method, model), out, steps), out

    def test_64_ranks_have_the_bits_of_one_real_rank(self):
        for method in ("gossip", "all_reduce"):
            with self.subTest(method):
                words = options_of(method, MLP).replace("--", "").split()
                real = self.folder / f"{method}_real.h5"
                self.run_train({**dict(zip(words[::2], words[1::2])), "workers": "64"}, 1, real)
                _, simulated = self.simulated(method, MLP, 16, 4)
                self.assert_bit_identical(contents(simulated)[0], contents(real)[0])

    def test_gossip_sends_the_same_on_any_number_of_ranks(self):
        for hosts in (2, 16, 256):
            with self.subTest(hosts=hosts):
                phases, _ = self.simulated("gossip", LOGISTIC, hosts, 4, steps=2)
                after_step, step = phases[-2:]
                self.assertEqual((after_step.messages, after_step.collectives), (0, 0))
                self.assertEqual((step.messages, step.collectives), (4, 0))  # a vector and a time to each neighbour
                self.assertAlmostEqual(step.sent_bytes / 2, VECTOR_BYTES[LOGISTIC], delta=PADDING)

    def test_all_reduce_works_by_host(self):
        for hosts, ranks in ((16, 4), (4, 64)):
            with self.subTest(hosts=hosts, ranks=ranks):
                phases, _ = self.simulated("all_reduce", MLP, hosts, ranks, steps=1)
                step = phases[-1]
                self.assertEqual(step.messages, messages_of_mean(hosts, ranks) + messages_of_clock(hosts, ranks))
                self.assertEqual(step.collectives, 0)
                self.assertLess(step.sent_bytes, 2.01 * VECTOR_BYTES[MLP])

    def test_an_evaluation_of_gossip_takes_its_mean_as_all_reduce_does(self):
        evaluation = self.simulated("gossip", MLP, 16, 4)[0][-1]
        step = self.simulated("all_reduce", MLP, 16, 4)[0][-2]
        self.assertEqual(evaluation.messages, messages_of_mean(16, 4))
        self.assertEqual(evaluation.sent_bytes, step.sent_bytes - 8 * messages_of_clock(16, 4))

    def test_a_function_that_the_bridge_lacks_ends_the_run(self):
        options = f"{options_of('gossip', LOGISTIC, steps=20)} --checkpoint-every 1e-9"
        with self.assertRaisesRegex(Error, r"exit code 1:(?s:.*)train: the bridge to SimGrid lacks MPI_\w+; add it"):
            simulate(2, 2, options, self.folder / "checkpoints.h5")
