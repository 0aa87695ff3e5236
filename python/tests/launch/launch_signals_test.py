"""Tests signals to the commands that start ranks: they save a checkpoint, nohup works, and no rank is left."""

import contextlib
import os
import shlex
import signal
import subprocess
import sys
import time
from pathlib import Path

import psutil
import pytest

from skewbench.launch import mpi_launcher, signals
from tests.fixture import processes, wait_for, write_file
from tests.train.helpers import ENDLESS, SECONDS, words
from tests.train.helpers import TRAIN as DRIVER

SKEWBENCH = (sys.executable, "-m", "skewbench")
TRAIN = (*SKEWBENCH, "train", "--ranks", "2", *words(ENDLESS), "--out", "x.h5")
DEFAULTS = "".join(f'{name} = "{value}"\n' for name, value in ENDLESS.items())
HANGING_LAUNCHER = """#!/bin/sh
[ "$1" = --version ] && exit
echo "train: rank 0, step 1: waits in MPI_Bcast, for 600 s: timed out" >&2
exec sleep 1000
"""


class Commands:
    """Starts commands in a folder, and finds all processes that descend from them."""

    def __init__(self, folder):
        self.folder = folder
        self.environment = os.environ | {"TEST_FOLDER": str(folder)}
        self.started = []

    def states(self):
        """Returns the state letter of each process, by its ID."""
        found = {}
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if f"TEST_FOLDER={self.folder}\0".encode() in (process / "environ").read_bytes():
                    found[int(process.name)] = (process / "stat").read_text().rpartition(") ")[2][0]
        return found

    def start(self, *command, until=None, stdout=subprocess.DEVNULL, stderr=None):
        """Starts a command and waits until it trains, or for another condition."""
        process = subprocess.Popen(
            command, cwd=self.folder, env=self.environment, stdin=subprocess.DEVNULL, stdout=stdout, stderr=stderr
        )
        self.started.append(process)

        def is_ready():
            assert process.poll() is None
            return until() if until else any(self.folder.rglob("*.running.*"))

        wait_for(is_ready)
        return process

    def sweep(self, name="endless", seeds=(1, 2, 3, 4, 5)):
        text = f'name = "{name}"\nreason = "A test."\n[defaults]\n{DEFAULTS}[[grid]]\nseed = {list(seeds)}\n'
        return write_file(self.folder / f"{name}.toml", text)

    def job_script(self, sweep, launcher="auto", ranks=3):
        """Submits a sweep to an sbatch that does nothing, and returns the job script."""
        write_file(self.folder / "sbatch", "#!/bin/sh\n", executable=True)
        write_file(self.folder / "cluster.toml", f'time = "10:00"\nranks-per-node = {ranks}\nlauncher = "{launcher}"\n')
        submit = [*SKEWBENCH, "sweep", "submit", sweep, "--cluster", "cluster.toml"]
        environment = self.environment | {"PATH": f"{self.folder}:{os.environ['PATH']}"}
        subprocess.check_output(submit, cwd=self.folder, env=environment)
        return self.folder / "results/runs" / sweep.stem / "slurm/1.sh"

    def assert_ends(self, process, number, code=None):
        process.send_signal(number)
        assert process.wait(SECONDS) == (code or -number)
        wait_for(lambda: not self.states())
        if number != signal.SIGKILL:
            assert any(self.folder.rglob("*checkpoint*")), list(self.folder.iterdir())


@pytest.fixture
def commands(tmp_path):
    (tmp_path / "with blanks").mkdir()
    commands = Commands(tmp_path / "with blanks")
    yield commands
    for process in commands.started:
        process.kill()
        process.wait()


def test_sigusr1_saves_a_checkpoint_and_nohup_ignores_sighup(commands):
    process = commands.start("nohup", *TRAIN)
    process.send_signal(signal.SIGHUP)
    commands.assert_ends(process, signal.SIGUSR1, 42)


def test_sigusr1_waits_for_ranks_that_have_not_started(commands):
    process = commands.start(*TRAIN, until=lambda: len(commands.states()) > 1)
    commands.assert_ends(process, signal.SIGUSR1, 42)


def listening_addresses(pids):
    """Returns the local addresses of these processes' TCP listeners and UDP sockets, as /proc writes them."""
    own = set()
    for descriptor in (path for pid in pids for path in Path(f"/proc/{pid}/fd").iterdir()):
        with contextlib.suppress(OSError):
            own.add(os.readlink(descriptor))
    found = []
    for table in Path("/proc/net").glob("[tu][cd]p*"):
        for fields in map(str.split, table.read_text().splitlines()[1:]):
            if f"socket:[{fields[9]}]" in own and (table.name.startswith("udp") or fields[3] == "0A"):
                found.append(f"{table.name} {fields[1]}")
    return found


@pytest.mark.parametrize(
    "way, number, code",
    [
        ("train", signal.SIGUSR1, 42),
        ("train", signal.SIGINT, 128 + signal.SIGINT),
        ("sweep", signal.SIGKILL, None),
        ("driver", signal.SIGTERM, 42),
        ("job", signal.SIGTERM, 42),
    ],
)
def test_one_rank_listens_on_nothing_and_obeys_signals(commands, way, number, code):
    if way == "job":
        line = ["bash", commands.job_script(commands.sweep(seeds=[1]), ranks=1)]
    else:
        line = {
            "train": [*SKEWBENCH, "train", "--ranks", "1", *words(ENDLESS)],
            "sweep": [*SKEWBENCH, "sweep", "run", commands.sweep(seeds=[1]), "--ranks", "1"],
            "driver": [DRIVER, *words(ENDLESS), "--out", "x.h5"],
        }[way]
    process = commands.start(*line)
    own = commands.states()
    names = {name for pid, name in processes().items() if pid in own}
    assert "train" in names and not any(name.startswith(("mpi", "orte", "prte", "hydra")) for name in names)
    assert listening_addresses(commands.states()) == []
    commands.assert_ends(process, number, code)


def test_ranks_on_one_host_use_tcp_only_on_request(commands):
    if mpi_launcher.mpi_library(DRIVER) != mpi_launcher.OPENMPI:
        pytest.skip("the ranks of MPICH inherit the launcher's socket")
    for name, choice in (("default", []), ("tcp", ["OMPI_MCA_btl=self,tcp", "OMPI_MCA_btl_tcp_if_include=lo"])):
        line = mpi_launcher.find_launcher(DRIVER).start([DRIVER, *words(ENDLESS), "--out", f"{name}.h5"], 2, bind=False)
        running = commands.folder / f"{name}.running.txt"
        process = commands.start("setsid", "env", *choice, *line, until=running.exists)
        addresses = listening_addresses(signals.local_ranks(process.pid))
        signals.end(process)
        assert any(address.startswith("tcp") for address in addresses) == bool(choice), addresses


def test_sigterm_saves_a_checkpoint(commands):
    commands.assert_ends(commands.start(*TRAIN), signal.SIGTERM, 128 + signal.SIGTERM)


@pytest.mark.parametrize("is_sweep", [False, True])
def test_sigterm_to_all_processes_leaves_time_for_a_long_step(commands, is_sweep):
    process = commands.start(*([*SKEWBENCH, "sweep", "run", commands.sweep()] if is_sweep else TRAIN))
    (launcher,) = (child.pid for child in psutil.Process(process.pid).children())
    ranks = signals.local_ranks(launcher)
    signals.send_signal(signal.SIGTERM, set(commands.states()) - {process.pid, *ranks})
    time.sleep(3)  # stands for the step; a terminated mpirun would kill the ranks within 2 s
    assert ranks and signals.local_ranks(launcher) == ranks
    signals.send_signal(signal.SIGTERM, ranks)
    commands.assert_ends(process, signal.SIGTERM, 128 + signal.SIGTERM)


@pytest.mark.parametrize("is_ctrl_c", [False, True])
def test_a_run_with_much_output_saves_a_checkpoint_when_its_reader_exits(commands, is_ctrl_c):
    verbose = [*SKEWBENCH, "train", "--ranks=1", *words(ENDLESS | {"epochs": "100000", "eval-every": "1"})]
    process = commands.start(*verbose, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    next(line for line in process.stdout if b" 300.00 " in line)
    process.stdout.close()
    if is_ctrl_c:
        process.send_signal(signal.SIGINT)
    assert process.wait(SECONDS) == (128 + signal.SIGINT if is_ctrl_c else 42)
    assert any(commands.folder.rglob("*.checkpoint"))


def test_sigterm_to_a_job_script_and_its_launcher_saves_a_checkpoint(commands):
    script = commands.start("setsid", "bash", commands.job_script(commands.sweep()))
    os.killpg(script.pid, signal.SIGTERM)
    commands.assert_ends(script, signal.SIGTERM, 42)


def test_ctrl_c_says_what_happens_next(commands, capfd):
    commands.assert_ends(commands.start(*TRAIN), signal.SIGINT, 128 + signal.SIGINT)
    assert capfd.readouterr().err.strip().startswith("Interrupted. The same command")


def test_ctrl_z_stops_the_ranks_and_sigkill_ends_them(commands):
    process = commands.start(*TRAIN)
    for number, stopped in ((signal.SIGTSTP, True), (signal.SIGCONT, False), (signal.SIGTSTP, True)):
        process.send_signal(number)
        wait_for(lambda stopped=stopped: {state == "T" for state in commands.states().values()} == {stopped})
    commands.assert_ends(process, signal.SIGKILL)


@pytest.mark.parametrize("jobs", ["1", "2"])
def test_a_killed_sweep_leaves_nothing(commands, jobs):
    commands.assert_ends(commands.start(*SKEWBENCH, "sweep", "run", commands.sweep(), "--jobs", jobs), signal.SIGKILL)


def test_a_killed_job_script_leaves_nothing(commands):
    commands.assert_ends(commands.start("bash", commands.job_script(commands.sweep())), signal.SIGKILL)


def test_every_command_ends_a_launcher_that_hangs_after_a_timeout(commands):
    mpirun = shlex.quote(str(write_file(commands.folder / "hangs", HANGING_LAUNCHER, executable=True)))
    lines = [
        TRAIN,
        [*SKEWBENCH, "bench", "comm"],
        [*SKEWBENCH, "sweep", "run", commands.sweep("here", seeds=[1])],
        ["bash", commands.job_script(commands.sweep("job", seeds=[1]), mpirun)],
    ]
    processes = [commands.start("env", f"MPIRUN={mpirun}", *line, until=lambda: True) for line in lines]
    for process in processes:
        assert process.wait(60) != 0, process.args
    logs = [log.read_text() for log in commands.folder.rglob("*.log")]
    assert ["the launcher was still waiting" in log for log in logs] == [True, True], logs
    wait_for(lambda: not commands.states())
