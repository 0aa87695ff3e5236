"""Emulates several hosts on this machine and runs an MPI program on them. Needs root, iproute2 and Open MPI.

    build/venv/bin/python -m tools.network.hosts --hosts 4 --rate 1gbit -- build/bin/comm_bench

A host has its own name, network and /dev/shm, and shares the machine's files and cores. A switch connects the hosts:
the kernel's bridge, or switch.cc if they emulate a network with latencies.
Their namespaces have no names, and nothing is added to the machine's network, so several clusters can run in parallel.
The kernel removes a namespace with its last process, and no process outlives this one, even if it is killed.
"""

from __future__ import annotations

import contextlib
import os
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

import click
import psutil

from skewbench import Error
from skewbench.launch import cleanup, foreground, launch, mpi_launcher, processors, signals
from tools.network.switch import Switch

PATH = f"{os.environ['PATH']}:/usr/sbin:/sbin"  # where ip and tc are
MAX_HOSTS = 254
SUBNET = "10.0.0"
QUEUE = "burst 16kb latency 400ms"  # a message that fits into the burst is not slowed down
# The queue would cut a packet above its burst into frames, which takes more CPU time than anything else.
MAX_PACKET_SIZE = 15000  # bytes
TX_QUEUE_LENGTH = 10000  # packets; large enough that no burst is dropped before switch.cc reads it
PACKAGES = {"unshare": "util-linux", "nsenter": "util-linux", "ip": "iproute2", "tc": "iproute2"}  # by tool

# enter HOST COMMAND...: runs a command on a host, in the current folder. The file HOST names a process there.
ENTER = """#!/bin/sh
read -r process <"${0%/*}/$1" && shift &&
  exec nsenter --target "$process" --net --uts --mount --root env --chdir="$PWD" "$@"
"""
# remote_shell HOST WORDS...: what mpirun expects of ssh.
REMOTE_SHELL = """#!/bin/sh
host=$1 && shift && exec "${0%/*}/enter" "$host" sh -c "$*"
"""


def missing(program: str | Path) -> str:
    """Returns why `program` cannot run on several hosts here, or an empty string if it can."""
    try:
        with Hosts(1, rate="1gbit") as hosts:
            hosts.launcher(program)
    except Error as error:
        return str(error)
    return ""


def networks() -> dict[int, str]:
    """Returns {pid: its network namespace} for all live processes."""
    found = {}
    for process in psutil.pids():
        with contextlib.suppress(OSError):  # it has just exited
            found[process] = os.readlink(f"/proc/{process}/ns/net")
    return found


class Hosts:
    """A context in which the hosts host1, host2, ... exist. Leaving it kills whatever still runs on them.

    `rate` limits each direction of each host's link, in the units of tc: 500kbit, 1gbit.
    Alternatively, the hosts emulate the first nodes or workers of a --network, with the packet loss rate `loss`.
    Their `switch` then reports its scheduling delay.
    Entering raises Error if the hosts cannot be made.
    """

    def __init__(self, count: int, rate: str | None = None, network: str | None = None, loss: float = 0):
        if not 1 <= count <= MAX_HOSTS:
            raise Error(f"there can be 1 to {MAX_HOSTS} hosts, not {count}")
        if rate and network:
            raise Error(f"the network {network} has its own bandwidths, so leave out the rate {rate}")
        if loss and not network:
            raise Error(f"a loss of {loss} needs a network")
        if not 0 <= loss < 1:
            raise Error(f"the loss must be at least 0 and below 1, not {loss}")
        self.addresses = {f"host{number}": f"{SUBNET}.{number}" for number in range(1, count + 1)}
        self.names = list(self.addresses)
        self.switch: Switch | None = None
        self._initial_rate = rate
        self._network = network
        self._loss = loss
        self._keepers: dict[str, subprocess.Popen] = {}  # {name: the process that keeps its namespaces alive}

    def __enter__(self) -> Hosts:
        if os.geteuid() != 0:
            raise Error("only root can make network namespaces")
        for tool, package in PACKAGES.items():
            if not shutil.which(tool, path=PATH):
                raise Error(f"there is no {tool}: apt-get install {package}")
        self._folder = Path(tempfile.mkdtemp(dir=cleanup.process_folder("/tmp")))
        try:
            self._write_files()
            self._add_namespaces("switch")
            if self._network:
                self.switch = Switch(self._network, len(self.names), self._loss, self.command("switch"), self._folder)
            else:
                self._run("switch", "ip link add switch up type bridge")
            for name in self.names:
                self._add_host(name)
            if self._initial_rate:
                self.limit(self._initial_rate)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        if self.switch:
            self.switch.close()
        for name, keeper in self._keepers.items():
            signals.send_signal(signal.SIGKILL, self.processes(name))
            keeper.communicate()
        shutil.rmtree(self._folder)

    def launcher(self, program: str | Path, ranks_per_host: int = 1) -> mpi_launcher.Launcher:
        """Returns a launcher on host1 that fills the hosts in order. Raises Error unless `program` uses Open MPI."""
        local = mpi_launcher.find_launcher(program)
        if local.kind != mpi_launcher.OPENMPI:
            raise Error(f"several hosts need Open MPI, but {program} is started by {local.kind or local.command[0]}")
        settings: dict[str, str | int | Path] = dict.fromkeys(launch.PLACES, "/dev/shm")
        settings.update(OMPI_MCA_pml="ob1", OMPI_MCA_btl="self,vader,tcp", OMPI_MCA_btl_tcp_if_include="eth0")
        for prefix, shell in (("OMPI_MCA", "rsh"), ("PRTE_MCA", "ssh")):  # Open MPI 4 and 5
            settings[f"{prefix}_ras"] = "^slurm"
            settings[f"{prefix}_plm"] = shell
            settings[f"{prefix}_plm_{shell}_agent"] = self._folder / "remote_shell"
            settings[f"{prefix}_plm_{shell}_no_tree_spawn"] = 1
        is_oversubscribed = len(self.names) * ranks_per_host > processors.cores()
        if is_oversubscribed:  # each host believes that it has all cores to itself
            settings["OMPI_MCA_mpi_yield_when_idle"] = 1
        variables = [f"{name}={value}" for name, value in settings.items()]
        slots = ",".join(f"{name}:{ranks_per_host}" for name in self.names)
        mpirun = [*local.command, "--host", slots, "--map-by", "slot", "--bind-to", "none"]
        if is_oversubscribed and self.switch:
            mpirun += ["-x", f"LD_PRELOAD={self.switch.sleeping_yield}"]
        return mpi_launcher.Launcher(self.command("host1", "env", *variables, *mpirun), local.kind)

    def command(self, name: str, *words: str) -> list[str]:
        """Returns the command line that runs `words` on a host."""
        return [str(self._folder / "enter"), name, *words]

    def processes(self, name: str) -> list[int]:
        """Returns the ids of the processes on a host."""
        namespaces = networks()
        own = namespaces.get(self._keepers[name].pid)
        return [process for process, network in namespaces.items() if network == own]

    def limit(self, rate: str) -> None:
        """Sets the rate of all links, also during a run. Not for hosts that emulate a network."""
        bucket = f"root tbf rate {shlex.quote(rate)} {QUEUE}"
        for name in self.names:
            self._run(name, f"tc qdisc replace dev eth0 {bucket}")
            self._run("switch", f"tc qdisc replace dev {name} {bucket}")

    def control_congestion(self, algorithm: str) -> None:
        """Sets TCP's congestion control, such as cubic or bbr, for later connections between the hosts."""
        for name in self.names:
            self._run(name, f"ip route replace {SUBNET}.0/24 dev eth0 congctl {shlex.quote(algorithm)}")

    def set_tcp(self, name: str, value: str) -> None:
        """Sets net.ipv4.tcp_NAME on every host, as sysctl does."""
        for host in self.names:
            self._run(host, f"echo {shlex.quote(value)} >/proc/sys/net/ipv4/tcp_{name}")

    def cut_off(self, name: str) -> None:
        """Takes a host off the kernel's bridge. Its processes keep running, and packets are silently dropped."""
        self._run("switch", f"ip link set {name} nomaster")

    def _write_files(self) -> None:
        for name, script in (("enter", ENTER), ("remote_shell", REMOTE_SHELL)):
            (self._folder / name).write_text(script)
            (self._folder / name).chmod(0o755)
        lines = [f"{address} {name}\n" for name, address in self.addresses.items()]
        (self._folder / "hosts").write_text("127.0.0.1 localhost\n" + "".join(lines))

    def _add_namespaces(self, name: str) -> None:
        """Starts a process in new namespaces. It exits when its input closes, at the latest when this process dies."""
        keeper = subprocess.Popen(
            ["unshare", "--net", "--uts", "--mount", "sh", "-c", "echo ready; read -r _"],
            text=True,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
        assert keeper.stdout
        answer = keeper.stdout.readline().strip()
        if answer != "ready":
            keeper.communicate()
            raise Error(f"namespaces are forbidden here: {answer}")
        self._keepers[name] = keeper
        (self._folder / name).write_text(f"{keeper.pid}\n")

    def _add_host(self, name: str) -> None:
        self._add_namespaces(name)
        interface = f"name eth0 netns {self._keepers[name].pid}"
        if self.switch:
            self._run("switch", f"ip link set dev {name} txqueuelen {TX_QUEUE_LENGTH} {interface}")
        else:
            self._run("switch", f"ip link add {name} up master switch type veth peer {interface}")
            self._run(name, f"ip link set eth0 gso_max_size {MAX_PACKET_SIZE}")
        self._run(
            name,
            f"hostname {name}",
            f"mount --bind {self._folder}/hosts /etc/hosts",
            "mount -t tmpfs none /dev/shm",
            f"ip address add {self.addresses[name]}/24 dev eth0",
            "ip link set eth0 up",
            "ip link set lo up",
        )

    def _run(self, name: str, *lines: str) -> None:
        """Runs shell commands on a host or on the switch. Raises Error at the first that fails."""
        for line in lines:
            done = subprocess.run(
                self.command(name, "sh", "-c", line), env={"PATH": PATH}, text=True, capture_output=True
            )
            if done.returncode != 0:
                reason = done.stderr.partition("\n")[0]
                raise Error(f"`{line}` failed on {name}: {reason}")


@click.command()
@click.option("--hosts", "count", type=int, required=True, metavar="N")
@click.option("--ranks-per-host", type=click.IntRange(min=1), default=1, metavar="N", help="[1]")
@click.option("--rate", help="Link bandwidth in each direction, such as 500kbit or 1gbit. [no limit]")
@click.option(
    "--network", metavar="NAME", help="Latencies and bandwidths to emulate, as for train: regions, links.csv."
)
@click.option("--loss", type=float, default=0, metavar="FRACTION", help="Packet loss rate, such as 0.01. [0]")
@click.argument("program", nargs=-1, required=True)
def main(
    count: int, ranks_per_host: int, rate: str | None, network: str | None, loss: float, program: tuple[str, ...]
) -> None:
    """Run an MPI program, named after --, on several hosts emulated on this machine."""
    cleanup.catch_signals()  # exits through run(), which ends the ranks
    try:
        with Hosts(count, rate, network, loss) as hosts:
            launcher = hosts.launcher(program[0], ranks_per_host)
            code = foreground.run(launcher.start(program, count * ranks_per_host))
            if hosts.switch:
                click.echo(f"hosts: {hosts.switch.report()}", err=True)
            sys.exit(code)
    except Error as error:
        sys.exit(f"hosts: {error}")


if __name__ == "__main__":
    main()
