"""Runs the steps of an algorithm that is given as source text, without the driver."""

import contextlib
import linecache

import torch

from skewbench.pytorch import algorithm_runner, replica
from skewbench.worker import Run, Worker


class SilentRank:
    def ask(self, *words):
        return []


class SourceServer:
    """Like serve.AlgorithmServer, for source text and vectors of 16 parameters."""

    def __init__(self, source, workers):
        self.source = f"import functools, os, random, numpy, skewbench, torch\n{source}"
        self.run = Run(SilentRank(), seed=1, workers=workers, size=16, argument=torch.zeros(16), result=torch.zeros(16))

    def build(self, check=None):
        module = {"__name__": "mine"}
        file = f"cell-{hash(self.source)}"
        linecache.cache[file] = (0, None, self.source.splitlines(True), file)
        exec(compile(self.source, file, "exec"), module)
        self.runner = algorithm_runner.AlgorithmRunner(module["algorithm"], {}, self.run, check)
        self.repeat = self.runner.repeat
        if check is None:
            torch.set_num_threads(1)  # the thread pool of earlier tests has not survived the fork
            replica.protect_files()


def take_steps(source, steps=1, workers=1, check_all=True):
    """Runs the source's algorithm(w) in this process and a replica. The workers have no neighbours."""
    server = SourceServer(source, workers)
    with contextlib.ExitStack() as stack:
        replicas = [
            replica.Replica(server) for _ in range(algorithm_runner.REPLICAS["auto" if check_all else "sample"])
        ]
        for process in replicas:
            stack.callback(process.close)
            process.call("build")
        check = algorithm_runner.ReplicaCheck(server.run, replicas, is_sampling=not check_all)
        server.build(check)
        runner = server.runner
        for number in range(workers):
            runner._workers[number] = Worker(server.run, number, 100, torch.zeros(16) + number, torch.zeros(1))
        for step in range(steps):
            reply = runner.step(step, 0.1)
            while reply[0] == algorithm_runner.TO_NEIGHBOURS:
                reply = runner.receive()
        check.flush()
    return runner
