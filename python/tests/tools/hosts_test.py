"""Tests training on several hosts, which tools/network/hosts.py makes on this machine.

They cover the bits, a slow link, a killed rank, a host that is cut off, and fewer hosts at a resume.
"""

import contextlib
import os
import re
import shlex
import signal
import subprocess
import sys
import time
import unittest
from pathlib import Path

import h5py

from skewbench import Error
from skewbench.bench import comm_results
from skewbench.hdf5_file import read_attributes
from skewbench.launch import launch, signals
from tests.fixture import BUILD, ROOT, capture, processes, wait_for
from tests.train.helpers import (
    COMMAND,
    ENDLESS,
    SECONDS,
    SMALL,
    TRAIN,
    RunTest,
    contents,
    is_evaluation,
    rank_of,
    words,
)
from tools.network import hosts

# A vector has 134 KB, which is more than Open MPI sends without a handshake.
WIDE = {"dataset": "synthetic:16x16x1,4,192,40", "epochs": "6steps", "eval-every": "3steps", "exchange": "auto"}
SCHEMES = {
    "ring": {},
    "social_network": {"topology": "social_network", "workers": "32"},
    "two_trees": {"algorithm": "relaysgd", "topology": "double_binary_trees"},
    "changing_directed_graph": {"algorithm": "sgp", "topology": "exponential_one_peer"},
    "variable_length": {"algorithm": "gaia", "topology": "complete"},
    "codec": {"algorithm": "choco", "codec": "top_k"},
    "all_reduce": {"algorithm": "all_reduce_sgd", "topology": "complete", "workers": "41"},
}


def environment_of(path):
    with h5py.File(path, "r") as file:
        return read_attributes(file["environment"])


def workers_in(report):
    """The workers that a hang report names, as one that waits for another or as neighbours that may be late."""
    without_amounts = re.sub(r"\d+ bytes|for [\d.]+ s", "", report)
    return {int(number) for number in re.findall(r"\d+", without_amounts)}


class HostsTest(RunTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        if reason := hosts.missing(TRAIN):
            raise unittest.SkipTest(reason)

    def make_hosts(self, count, rate=None):
        stack = contextlib.ExitStack()
        self.addCleanup(stack.close)
        return stack.enter_context(hosts.Hosts(count, rate))

    def start_on(self, cluster, options, out, **how):
        """Starts one rank on each host."""
        return self.start(options, len(cluster.names), out, launcher=cluster.launcher(TRAIN), **how)

    def finish(self, process):
        """Waits for a run to succeed, and returns its output."""
        output, _ = process.communicate(timeout=SECONDS)
        self.assertEqual(process.returncode, 0, output)
        return output

    def wait_for_line(self, process, is_awaited):
        while not is_awaited(process.stdout.readline()):
            self.assertIsNone(process.poll())

    def ranks_on(self, cluster, *names):
        return [process for name in names for process in cluster.processes(name) if rank_of(process) is not None]

    def assert_bits_of_one_host(self, out, changes):
        self.assert_bit_identical(contents(out)[0], contents(self.result(1, *changes.items()))[0])


class SameBits(HostsTest):
    def test_every_scheme_with_ranks_that_share_a_host_and_ranks_that_do_not(self):
        launcher = self.make_hosts(3).launcher(TRAIN, ranks_per_host=2)
        for name, scheme in SCHEMES.items():
            with self.subTest(name):
                out = self.folder / f"{name}.h5"
                self.finish(self.start(SMALL | WIDE | scheme, 5, out, launcher=launcher))
                self.assertEqual(environment_of(out)["placement"], "host1: 0-1, host2: 2-3, host3: 4")
                self.assertIn("MPI neighbour collectives between hosts", environment_of(out)["exchange"])
                self.assert_bits_of_one_host(out, WIDE | scheme)

    def test_reordered_ranks_keep_their_names_and_resume_in_another_order(self):
        edges = self.folder / "chain.txt"
        edges.write_text("2 0\n0 1\n1 3\n")
        changes = {"algorithm": "relaysgd", "topology": f"file:{edges}", "workers": "4", "exchange": "auto"}
        changes |= {"epochs": "200steps", "eval-every": "100steps"}
        cluster, out = self.make_hosts(2, rate="10mbit"), self.folder / "reordered.h5"  # 11 s at least
        launcher = cluster.launcher(TRAIN, ranks_per_host=2)
        process = self.start(SMALL | changes | {"reorder-ranks": "off"}, 4, out, launcher=launcher)
        self.wait_for_line(process, lambda line: " parameters; " in line)
        signals.send_signal(signal.SIGUSR1, self.ranks_on(cluster, "host1"))
        output, _ = process.communicate(timeout=SECONDS)
        self.assertEqual(process.returncode, 42, output)
        self.assertNotIn("rank_order", out.with_suffix(".running.txt").read_text())

        cluster.limit("1gbit")
        output = self.finish(self.start(SMALL | changes, 4, out, launcher=launcher))
        self.assertRegex(output, r"resuming after step [1-9]")
        self.assertIn("ranks reordered: the busiest host sends 1 instead of 2 vectors per round", output)
        self.assertEqual(environment_of(out)["rank_order"], "0 2 1 3")  # workers 0 and 2 share host1
        self.assertEqual(environment_of(out)["placement"], "host1: 0-1, host2: 2-3")
        self.assert_bits_of_one_host(out, changes)

    def test_forwarded_messages_are_lost_and_resumed_as_on_one_host(self):
        changes = {"topology": "complete", "workers": "4", "drop": "0.3", "exchange": "auto"}
        changes |= {"epochs": "200steps", "eval-every": "100steps"}
        cluster, out = self.make_hosts(2, rate="10mbit"), self.folder / "forwarded.h5"
        launcher = cluster.launcher(TRAIN, ranks_per_host=2)
        process = self.start(SMALL | changes, 4, out, launcher=launcher)
        self.wait_for_line(process, lambda line: " parameters; " in line)
        signals.send_signal(signal.SIGUSR1, self.ranks_on(cluster, "host1"))
        output, _ = process.communicate(timeout=SECONDS)
        self.assertEqual(process.returncode, 42, output)

        cluster.limit("1gbit")
        output = self.finish(self.start(SMALL | changes, 4, out, launcher=launcher))
        self.assertRegex(output, r"resuming after step [1-9]")
        self.assert_bits_of_one_host(out, changes)

    def test_an_all_reduce_of_many_workers_sends_at_most_two_vectors_a_rank(self):
        changes, out = WIDE | SCHEMES["all_reduce"], self.folder / "running_sum.h5"
        self.finish(self.start_on(self.make_hosts(3), SMALL | changes, out))
        with h5py.File(out, "r") as file:
            vector_bytes = 4 * int(file["model"].attrs["vector_length"])
            self.assertLessEqual(file["wire_bytes"][-1].sum() / file["step"][-1], 3 * 2 * vector_bytes)
        self.assert_bits_of_one_host(out, changes)

    def test_an_encoded_all_reduce_that_sends_more_names_the_group_that_sends_less(self):
        launcher = self.make_hosts(2).launcher(TRAIN, ranks_per_host=2)
        changes = WIDE | SCHEMES["all_reduce"] | {"workers": "16", "codec": "bf16"}
        plain, grouped = self.folder / "no_groups.h5", self.folder / "groups.h5"
        self.finish(self.start(SMALL | changes, 4, plain, launcher=launcher))
        self.assertRegex(environment_of(plain)["warning"], "1.50 times as much .* --codec bf16:group=8 would send 0.33")
        changes["codec"] = "bf16:group=8"
        self.assertNotIn("as much", self.finish(self.start(SMALL | changes, 4, grouped, launcher=launcher)))
        self.assert_bits_of_one_host(grouped, changes)


class Faults(HostsTest):
    def test_a_killed_rank_ends_the_run_and_fewer_hosts_resume_it(self):
        changes = {"epochs": "200steps", "eval-every": "100steps"}
        options, out = SMALL | changes | {"checkpoint-every": "0.002"}, self.folder / "killed.h5"
        three = self.make_hosts(3, rate="10mbit")  # the run would take 11 s at least
        process = self.start_on(three, options, out)
        wait_for(lambda: any(self.folder.glob("killed.step-*.checkpoint")) or self.assertIsNone(process.poll()))
        signals.send_signal(signal.SIGKILL, self.ranks_on(three, "host3"))
        output, _ = process.communicate(timeout=SECONDS)
        self.assertNotEqual(process.returncode, 0, output)
        wait_for(lambda: not self.ranks_on(three, *three.names))

        self.assertRegex(self.finish(self.start_on(self.make_hosts(2), options, out)), r"resuming after step [1-9]")
        self.assertRegex(environment_of(out)["continued"], r"^3 ranks on host1 with \S.* to step")
        self.assertEqual(environment_of(out)["placement"], "host1: 0, host2: 1")
        self.assert_bits_of_one_host(out, changes)

    def test_a_host_without_the_shared_folder_gets_its_checkpoints(self):
        changes = {"epochs": "200steps", "eval-every": "100steps"}
        cluster, out = self.make_hosts(3, rate="10mbit"), self.folder / "apart/run.h5"  # 11 s at least
        out.parent.mkdir()
        subprocess.run(cluster.command("host2", "mount", "-t", "tmpfs", "none", str(out.parent)), check=True)
        process = self.start_on(cluster, SMALL | changes, out)
        self.wait_for_line(process, lambda line: " parameters; " in line)
        signals.send_signal(signal.SIGUSR1, self.ranks_on(cluster, "host1"))
        output, _ = process.communicate(timeout=SECONDS)
        self.assertEqual(process.returncode, 42, output)
        self.assertIn("1 of 3 ranks cannot write to rank 0's folder", output)
        self.assertEqual(subprocess.check_output(cluster.command("host2", "ls", "-A", str(out.parent))), b"")

        cluster.limit("1gbit")
        self.assertRegex(self.finish(self.start_on(cluster, SMALL | changes, out)), r"resuming after step [1-9]")
        self.assert_bits_of_one_host(out, changes)

    def test_a_message_may_take_longer_than_the_timeout(self):
        changes = {"dataset": "synthetic:48x48x1,4,84,40", "epochs": "1steps", "workers": "2"}  # a vector has 1.2 MB
        cluster, out = self.make_hosts(2, rate="200kbit"), self.folder / "slow.h5"
        process = self.start_on(cluster, SMALL | changes | {"timeout": "3"}, out)
        self.wait_for_line(process, lambda line: " parameters; " in line)
        time.sleep(7)  # enough for 175 KB
        self.assertFalse(out.exists())
        cluster.limit("1gbit")
        self.finish(process)
        self.assert_bits_of_one_host(out, changes)

    def test_a_host_that_is_cut_off_is_named_and_the_command_ends(self):
        cluster = self.make_hosts(2, rate="10mbit")
        command = [*COMMAND, "--ranks", "2", *words(ENDLESS), "--timeout", "3", "--out", self.folder / "cut_off.h5"]
        process = subprocess.Popen(
            command,
            env=os.environ | {"MPIRUN": shlex.join(cluster.launcher(TRAIN).command)},
            text=True,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )
        self.addCleanup(process.kill)
        self.wait_for_line(process, is_evaluation)
        time.sleep(0.3)
        cluster.cut_off("host2")
        output, _ = process.communicate(timeout=60)
        self.assertNotEqual(process.returncode, 0, output)
        report = re.search(r"^train: rank 0, step \d+: (.*): timed out$", output, re.MULTILINE)
        self.assertTrue(report, output)
        if not report[1].startswith(("waits in MPI_All", "waits in MPI_Wait")):  # for an evaluation or a poll
            self.assertTrue(workers_in(report[1]) & {4, 6}, output)  # the ends of host2's part of the ring
        wait_for(lambda: not self.ranks_on(cluster, *cluster.names))


class Ports(HostsTest):
    def ports_of_a_run(self, heartbeats_on_host2):
        """Returns the number of UDP ports on each of two hosts during training."""
        cluster = self.make_hosts(2)
        train = (
            "sh",
            "-c",
            f'[ $(hostname) = host1 ] || export SKEWBENCH_HEARTBEATS={heartbeats_on_host2}; exec "$0" "$@"',
            str(TRAIN),
        )
        process = self.start_on(cluster, ENDLESS, self.folder / f"{heartbeats_on_host2}.h5", train=train)
        self.wait_for_line(process, is_evaluation)
        tables = [Path(f"/proc/{rank}/net/udp").read_text() for rank in self.ranks_on(cluster, *cluster.names)]
        signals.end(process, grace=0)
        process.communicate()
        signals.send_signal(signal.SIGKILL, self.ranks_on(cluster, "host2"))
        return [len(table.splitlines()) - 1 for table in tables]

    def test_one_host_can_switch_off_the_heartbeats_of_all(self):
        self.assertEqual(self.ports_of_a_run("on"), [1, 1])
        self.assertEqual(self.ports_of_a_run("off"), [0, 0])


class Benchmark(HostsTest):
    def test_bytes_that_stay_on_a_host_do_not_count_against_its_link(self):
        edges = self.folder / "triangles.txt"
        edges.write_text("0 1\n0 2\n1 2\n2 3\n3 4\n3 5\n4 5\n")  # only 2 - 3 joins the hosts
        launcher = self.make_hosts(2, rate="200mbit").launcher(BUILD / "bin/comm_bench", ranks_per_host=3)
        options = [f"--topologies=file:{edges}", "--transports=auto", "--sizes=256K", "--seconds=0.1"]
        options.append(f"--out={self.folder}/rows")
        code, output = capture(launcher.start([str(BUILD / "bin/comm_bench"), *options], 6), env=launch.environment())
        self.assertEqual(code, 0, output)
        (row,) = comm_results.read(self.folder / "rows.h5").rows
        self.assertEqual((row["hosts"], row["busiest_host_bytes"]), (2, 256 << 10))
        self.assertGreater(row["limit_share"], 0)

    def test_auto_sends_a_vector_once_to_each_host(self):
        launcher = self.make_hosts(2).launcher(BUILD / "bin/comm_bench", ranks_per_host=3)
        options = ["--topologies=complete", "--transports=auto,neighbours", "--sizes=8K", "--iterations=1"]
        options.append(f"--out={self.folder}/once")
        code, output = capture(launcher.start([str(BUILD / "bin/comm_bench"), *options], 6), env=launch.environment())
        self.assertEqual(code, 0, output)
        rows = comm_results.read(self.folder / "once.h5").rows
        vectors = {row["transport"]: row["busiest_host_bytes"] / row["bytes"] for row in rows}
        self.assertEqual(vectors, {"auto": 3, "neighbours": 9})


class EmulatedNetwork(HostsTest):
    SEND = """
import socket
sender = socket.socket(type=socket.SOCK_DGRAM)
for _ in range(1000):
    sender.sendto(b"x", ("host2", 9))
"""
    # Nobody listens, so the answer is a refusal.
    ROUND_TRIP = """
import socket, sys, time
start = time.monotonic()
socket.socket().connect_ex((sys.argv[1], 9))
print(time.monotonic() - start)
"""

    def network(self, *rows):
        path = self.folder / "links.csv"
        path.write_text("\n".join(["from,to,latency,bandwidth", *rows]))
        return str(path)

    def python_on_host1(self, cluster, *arguments):
        return subprocess.check_output(cluster.command("host1", sys.executable, "-c", *arguments), timeout=SECONDS)

    def test_no_packet_comes_before_the_latency_of_its_pair(self):
        network = self.network("a,b,50ms,1Gbit/s", "a,c,200ms,1Gbit/s", "b,c,1ms,1Gbit/s")
        with hosts.Hosts(3, network=network) as cluster:
            for name, latency in (("host2", 0.05), ("host3", 0.2)):  # a busy machine can only add to them
                self.assertGreaterEqual(float(self.python_on_host1(cluster, self.ROUND_TRIP, name)), 2 * latency)
            self.assertEqual(cluster.switch.report()[:2], (4, 0))

    def test_each_host_emulates_a_node(self):
        path = self.folder / "nodes.csv"
        path.write_text("from,to,latency,bandwidth,ranks\n*,*,,,4\na,a,0ms,1GB/s\nb,b,0ms,1GB/s\na,b,50ms,1Gbit/s\n")
        with hosts.Hosts(2, network=str(path)) as cluster:
            self.assertGreaterEqual(float(self.python_on_host1(cluster, self.ROUND_TRIP, "host2")), 0.1)
        with self.assertRaisesRegex(Error, "3 hosts need as many nodes"), hosts.Hosts(3, network=str(path)):
            pass

    def test_the_share_of_lost_packets(self):
        with hosts.Hosts(2, network=self.network("a,a,0ms,1Gbit/s"), loss=0.2) as cluster:
            self.python_on_host1(cluster, self.SEND)
            reports = []

            def has_seen_all():
                reports.append(cluster.switch.report())
                return sum(report.packets for report in reports) >= 1000

            wait_for(has_seen_all)
        self.assertAlmostEqual(sum(report.lost for report in reports), 200, delta=50)

    def test_delay_and_loss_change_no_bit(self):
        out = self.folder / "lossy.h5"
        with hosts.Hosts(3, network=self.network("a,a,2ms,1Gbit/s"), loss=0.01) as cluster:
            self.finish(self.start_on(cluster, SMALL | WIDE, out))
            self.assertGreater(cluster.switch.report().lost, 0)
        self.assert_bits_of_one_host(out, WIDE)


class Command(HostsTest):
    def command(self, *arguments):
        return [sys.executable, "-m", hosts.__name__, *arguments]

    def test_two_run_in_parallel_and_a_killed_one_leaves_nothing(self):
        script = "readlink /proc/self/ns/net; exec sleep 1000"
        first = subprocess.Popen(
            self.command("--hosts", "2", "--", "sh", "-c", script), stdout=subprocess.PIPE, text=True
        )
        self.addCleanup(first.kill)
        networks = {first.stdout.readline().strip() for _ in range(2)}
        self.assertEqual(len(networks), 2)
        on_hosts = {process for process, network in hosts.networks().items() if network in networks}

        script = "echo $(hostname) $(PATH=$PATH:/usr/sbin:/sbin tc qdisc show dev eth0 | grep -o 'rate [^ ]*')"
        second = self.command("--hosts", "2", "--ranks-per-host", "2", "--rate", "8mbit", "--", "sh", "-c", script)
        output = subprocess.check_output(second, text=True, timeout=SECONDS)
        self.assertEqual(sorted(output.splitlines()), ["host1 rate 8Mbit"] * 2 + ["host2 rate 8Mbit"] * 2)

        first.kill()
        first.communicate(timeout=SECONDS)
        wait_for(lambda: not on_hosts & set(processes()))

    def test_a_wrong_rate_gets_one_line(self):
        code, output = capture(self.command("--hosts", "1", "--rate", "1gbot", "--", "true"))
        self.assertEqual(code, 1)
        self.assertRegex(output, r"\Ahosts: .*1gbot.*\n\Z")

    def test_a_wrong_network_or_loss_gets_one_line(self):
        for options in ("--network nowhere", "--loss 0.25", "--network gaia --loss 1.5", "--network gaia --rate 1gbit"):
            code, output = capture(self.command("--hosts", "2", *options.split(), "--", "true"))
            self.assertEqual(code, 1)
            self.assertRegex(output, rf"\Ahosts: .*{options.split()[-1]}.*\n\Z")

    def test_forbidden_namespaces_are_a_reason_to_skip(self):
        ask = f"from tools.network import hosts; print(hosts.missing({str(TRAIN)!r}))"
        _, output = capture(
            ["setpriv", "--bounding-set=-sys_admin", "--inh-caps=-sys_admin", sys.executable, "-c", ask], cwd=ROOT
        )
        self.assertRegex(output, r"\Anamespaces are forbidden here: .*\n\Z")
