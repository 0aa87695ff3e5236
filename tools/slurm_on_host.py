"""A Slurm cluster on this host, for tests and trials: munged, slurmctld and several slurmd, all writing to one folder.

    python -m tools.slurm_on_host [COMMAND...]

    with LocalSlurm(folder) as cluster:
        subprocess.run(["sbatch", script], env=cluster.environment)

Daemons and jobs run in a PID namespace that ends with the `with` block or its process. No process is left behind, and
no outside process can be signalled. proctrack/linuxproc finds the processes of a job by their ancestry.
"""

from __future__ import annotations

import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

PATH = f"{os.environ['PATH']}:/usr/sbin:/sbin"  # where the daemons are
DAEMONS = ("munged", "slurmctld", "slurmd")
NAMESPACE = ("unshare", "--fork", "--pid", "--mount-proc")

# cred_expire: how long a requeued job waits. OverTimeLimit: minutes that a job may exceed its limit on a busy host.
# No plugin needs cgroups, a database or PMIx.
CONFIGURATION = """\
ClusterName=skewbench
SlurmctldHost={host}(127.0.0.1)
SlurmctldPort={port}
SlurmUser=root
SlurmdUser=root
AuthType=auth/munge
AuthInfo=socket={folder}/munge.socket,cred_expire=10
StateSaveLocation={folder}/state
SlurmdSpoolDir={folder}/%n
SlurmctldPidFile={folder}/slurmctld.pid
SlurmdPidFile={folder}/%n.pid
SlurmctldLogFile={folder}/slurmctld.log
SlurmdLogFile={folder}/%n.log
SlurmdParameters=config_overrides
ProctrackType=proctrack/linuxproc
SelectType=select/cons_tres
SelectTypeParameters=CR_Core
MpiDefault=none
ReturnToService=2
OverTimeLimit=1
SchedulerParameters=sched_interval=1,sched_min_interval=100000,bf_interval=1,batch_sched_delay=0,default_queue_depth=1000
PartitionName=all Nodes=ALL Default=YES State=UP
"""

# The shell is PID 1 of the namespace. It exits when its input closes, and the kernel then kills the others.
START = """\
munged --force --key-file=munge.key --socket="$PWD/munge.socket" --pid-file="$PWD/munge.pid" \
--log-file="$PWD/munge.log" --seed-file="$PWD/munge.seed"
slurmctld -D &
for node; do slurmd -D -N "$node" & done
read -r
"""


def missing() -> str:
    """Returns why Slurm cannot run here, or an empty string if it can."""
    if os.geteuid() != 0:
        return "only root can start slurmd"
    absent = [name for name in DAEMONS if not shutil.which(name, path=PATH)]
    if absent:
        return f"no {', '.join(absent)}: apt-get install slurm-wlm munge"
    tried = subprocess.run([*NAMESPACE, "true"], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    return f"no namespace for its processes: {tried.stdout.strip()}" if tried.returncode else ""


def free_ports(count: int) -> list[int]:
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [one.getsockname()[1] for one in sockets]
    for one in sockets:
        one.close()
    return ports


class LocalSlurm:
    """Nodes n1, n2, ... that claim `cpus` processors each, whatever this host has."""

    def __init__(self, folder: Path, nodes: int = 4, cpus: int = 2):
        self.folder = Path(folder)
        self.nodes = [f"n{number}" for number in range(1, nodes + 1)]
        # Open MPI takes the nodes for hosts. It would crash in their shared memory, and spin on their shared cores.
        self.environment = {
            **os.environ,
            "PATH": PATH,
            "SLURM_CONF": str(self.folder / "slurm.conf"),
            "OMPI_MCA_btl": "self,tcp",
            "OMPI_MCA_btl_tcp_if_include": "lo",
            "OMPI_MCA_mpi_yield_when_idle": "1",
            "OMPI_ALLOW_RUN_AS_ROOT": "1",
            "OMPI_ALLOW_RUN_AS_ROOT_CONFIRM": "1",
        }
        host = socket.gethostname()
        port, *ports = free_ports(nodes + 1)
        described = [
            f"NodeName={name} NodeHostname={host} NodeAddr=127.0.0.1 Port={port} CPUs={cpus}\n"
            for name, port in zip(self.nodes, ports)
        ]
        (self.folder / "slurm.conf").write_text(
            "".join(described) + CONFIGURATION.format(host=host, port=port, folder=self.folder)
        )
        # Slurm 24 requires cgroups unless they are disabled; Slurm 22 does not recognise that setting.
        if int(re.findall(r"\d+", self.ask("slurmd", "-V"))[0]) >= 24:
            (self.folder / "cgroup.conf").write_text("CgroupPlugin=disabled\n")

    def __enter__(self) -> LocalSlurm:
        for name in ("state", *self.nodes):
            (self.folder / name).mkdir()
        key = self.folder / "munge.key"
        key.write_bytes(os.urandom(128))
        key.chmod(0o600)
        with open(self.folder / "daemons.out", "wb") as output:
            self.daemons = subprocess.Popen(
                [*NAMESPACE, "bash", "-c", START, "bash", *self.nodes],
                cwd=self.folder,
                env=self.environment,
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=output,
            )
        try:
            self.wait("Slurm", self._are_all_nodes_idle)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.daemons.communicate()  # closes their input, and waits

    def ask(self, *command: str | Path) -> str:
        return subprocess.run(
            command, env=self.environment, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=60
        ).stdout

    def wait(self, what: str, condition: Callable, seconds: float = 60) -> object:
        """Polls condition() and returns its first true value."""
        deadline = time.monotonic() + seconds
        while True:
            answer = condition()
            if answer:
                return answer
            if time.monotonic() > deadline:
                raise TimeoutError(f"{what}: not within {seconds} s\n{self._diagnosis()}")
            time.sleep(0.1)

    def _are_all_nodes_idle(self) -> bool:
        return self.ask("sinfo", "--noheader", "--format=%D", "--states=idle").strip() == str(len(self.nodes))

    def _diagnosis(self) -> str:
        """Returns the jobs, the nodes and the end of each daemon's log."""
        text = self.ask("squeue", "--array") + self.ask("sinfo")
        for log in self.folder.glob("*.log"):
            last_lines = log.read_text().splitlines(keepends=True)[-5:]
            text += f"{log.name}: {''.join(last_lines)}"
        return text


def main() -> None:
    """Runs the arguments, or else a shell, with a cluster whose jobs end when they do."""
    if reason := missing():
        sys.exit(f"slurm_on_host: {reason}")
    with tempfile.TemporaryDirectory() as folder, LocalSlurm(Path(folder)) as cluster:
        print(f"Slurm has the nodes {', '.join(cluster.nodes)} until this shell or command ends.", flush=True)
        sys.exit(subprocess.run(sys.argv[1:] or ["bash"], env=cluster.environment).returncode)


if __name__ == "__main__":
    main()
