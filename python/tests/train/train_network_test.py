"""The driver's simulated networks: --network, --mean-route and --time-on."""

import csv
import os
import select
import subprocess
from unittest.mock import Mock

import h5py

from skewbench.hdf5_file import read_attributes
from skewbench.launch import launch
from skewbench.leaderboard import replay
from skewbench.results import results_file
from tests.train.helpers import (
    ALL_REDUCE,
    ENDLESS,
    SECONDS,
    SMALL,
    TRAIN,
    RunTest,
    TrainTest,
    contents,
    small,
    words,
)

RELAY = ("algorithm", "relaysgd"), ("topology", "double_binary_trees")
# With those two, these have every kind of event in a communication trace.
SAMPLED = ("algorithm", "fedavg:every=2,fraction=0.5"), ("topology", "complete"), ("epochs", "8steps")
DELAYED = ("algorithm", "streaming_diloco:every=4,fragments=2"), ("topology", "complete")
SHARED_SCALE = *ALL_REDUCE, ("codec", "ternary")
INT8 = ("codec", "int8")
EDGE = ("network", "edge")
NODES = ("network", "gpu_nodes"), ("workers", "16")
TORUS = ("algorithm", "d_psgd"), ("topology", "torus")
GROUPS = ("algorithm", "d_psgd:group=4"), ("topology", "ring")


def clocks(path):
    """Returns the simulated seconds, [evaluations, workers]."""
    with h5py.File(path) as file:
        return file["recorded/virtual_seconds"][()]


def route(path):
    with h5py.File(path) as file:
        return read_attributes(file["topology"]).get("mean_route", "")


class Times(RunTest):
    def test_network_and_route_change_the_times_and_no_other_bit(self):
        plain = self.result(1, *ALL_REDUCE)
        fastest = self.result(1, *ALL_REDUCE, EDGE)
        chosen = self.result(1, *ALL_REDUCE, EDGE, ("mean-route", "hub:6"))
        direct = self.result(1, *ALL_REDUCE, EDGE, ("mean-route", "direct"))
        for path in (fastest, chosen, direct):
            self.assert_bit_identical(contents(path)[0], contents(plain)[0])
        self.assertLess(clocks(plain).max(), clocks(fastest).max())
        self.assertLess(clocks(fastest).max(), clocks(chosen).max())
        self.assertEqual((route(plain), route(chosen), route(direct)), ("tree", "hub:6", "direct"))

    def test_the_times_are_the_same_on_three_ranks(self):
        for method in (ALL_REDUCE, RELAY):
            on_one, on_three = (clocks(self.result(ranks, *method, EDGE)) for ranks in (1, 3))
            self.assertEqual(on_one.tolist(), on_three.tolist(), method)

    def test_time_on_prints_the_simulated_time_of_a_real_run(self):
        for method in (ALL_REDUCE, RELAY, SAMPLED, DELAYED, SHARED_SCALE, (*ALL_REDUCE, INT8), (*SAMPLED, INT8)):
            printed = launch.output(
                TRAIN, *words(SMALL | dict(method)), "--time-on", "gaia,edge", env=launch.environment()
            )
            rows = [row for row in csv.DictReader(printed.splitlines()) if row["network"] == "edge"]
            real = self.result(1, *method, EDGE)
            self.assertEqual([float(row["virtual_seconds"]) for row in rows], clocks(real)[1:].max(axis=1).tolist())
            self.assertEqual({row["mean_route"] for row in rows}, {route(real)})

    def test_time_on_shows_its_progress_beside_the_table(self):
        screen, terminal = os.openpty()
        self.addCleanup(os.close, screen)
        line = [TRAIN, *words(ENDLESS), "--time-on", "edge"]
        with subprocess.Popen(line, env=launch.environment(), stdout=subprocess.PIPE, stderr=terminal) as process:
            os.close(terminal)
            shown = b""
            while b" left" not in shown and select.select([screen], [], [], SECONDS)[0]:
                shown += os.read(screen, 1000)
            process.kill()
            self.assertEqual(process.stdout.read(), b"")
        self.assertRegex(shown.decode(), r"step \d+ of 4000000, [\d:]+ left")

    def test_time_on_finds_a_network_in_the_data_folder(self):
        (self.folder / "pair.csv").write_text("from,to,latency,bandwidth\na,b,1ms,1Gbit/s\n")
        line = small(workers="2", topology="chain", data=str(self.folder))
        self.assertIn("\npair.csv,", launch.output(TRAIN, *line, "--time-on", "pair.csv", env=launch.environment()))


class Nodes(RunTest):
    def test_the_times_are_the_same_on_three_ranks(self):
        varying = ("algorithm", "gaia"), ("topology", "complete")
        for method in (TORUS, varying, (("algorithm", "ad_psgd"),)):
            on_one, on_three = (clocks(self.result(ranks, *method, *NODES)) for ranks in (1, 3))
            self.assertEqual(on_one.tolist(), on_three.tolist(), method)

    def test_time_on_and_the_leaderboard_give_the_time_of_a_real_run(self):
        for method in (TORUS, GROUPS, RELAY, (*ALL_REDUCE, INT8)):
            options = words(SMALL | dict(method) | {"workers": "16"})
            printed = launch.output(TRAIN, *options, "--time-on", "gpu_nodes", env=launch.environment())
            rows = list(csv.DictReader(printed.splitlines()))
            real = clocks(self.result(1, *method, *NODES))[1:].max(axis=1).tolist()
            self.assertEqual([float(row["virtual_seconds"]) for row in rows], real, method)

            path = self.folder / f"{method[0][1]}.h5"
            launch.output(TRAIN, *options, "--comm-trace", "--out", str(path), env=launch.environment())
            run = results_file.read_run(path)
            without_bars = Mock(config=run.config, comm_trace=run.comm_trace.replace(" |", ""))  # as in version 3.0
            for traced in (run, without_bars):
                ends = [(traced, 0), (traced, int(rows[-1]["step"]))]
                first, last = replay.seconds_to_averaged_model(ends, "gpu_nodes", 16, "best", 4)
                self.assertAlmostEqual((last - first) / real[-1], 1, places=8, msg=method)

    def test_asynchronous_messages_queue_for_the_uplink_of_their_node(self):
        links = self.folder / "links.csv"
        links.write_text("from,to,latency,bandwidth,ranks\n*,*,,,1\na,b,1us,1KB/s\n")
        method = ("algorithm", "ad_psgd"), ("topology", "complete"), ("workers", "8"), ("network", str(links))
        with h5py.File(self.result(1, *method)) as file:
            seconds = file["recorded/virtual_seconds"][-1].max()
            sent = sum(payload for sender, receiver, payload, _ in file["edge_bytes"][()] if sender < 4 <= receiver)
        self.assertGreater(sent, 0)
        self.assertGreaterEqual(seconds, sent / 1000)


class Refusals(TrainTest):
    def test_options_without_an_effect(self):
        self.assert_refused("--latency 0.5 does not apply to --network gaia", *small(network="gaia", latency="0.5"))
        self.assert_refused(
            "--mean-route hub has no effect on d_psgd", *small(algorithm="d_psgd"), "--mean-route", "hub"
        )
        self.assert_refused("so omit --latency 0.5", *small(latency="0.5"), "--time-on", "gaia", out=None)

    def test_a_comm_trace_needs_one_rank_and_steps_that_do_not_depend_on_the_clock(self):
        self.assert_refused("--comm-trace runs on one rank, not on 2", *small(), "--comm-trace", ranks=2)
        self.assert_refused("does not apply to ad_psgd", *small(algorithm="ad_psgd"), "--comm-trace")
        self.assert_refused("does not apply to --stream 32", *small(stream="32"), "--comm-trace")

    def test_time_on_needs_messages_of_fixed_sizes(self):
        line = small(algorithm="gaia", topology="complete")
        self.assert_refused("fixed sizes, which gaia does not have", *line, "--time-on", "edge", out=None)

    def test_a_missing_pair_gets_one_line_on_two_ranks(self):
        links = self.folder / "links.csv"
        links.write_text("from,to,latency,bandwidth\na,b,1ms,1Gbit/s\nb,c,1ms,1Gbit/s\n")
        self.assert_refused("links.csv has no row for a,c", *small(network=str(links), workers="3"), ranks=2)
