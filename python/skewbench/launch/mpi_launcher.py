"""Finds the launcher that matches a program's MPI library, and chooses its options, for local runs and job scripts."""

from __future__ import annotations

import contextlib
import os
import re
import shlex
import shutil
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from skewbench import Error
from skewbench.launch.processors import cached_output, cores, owns_cpuset

OPENMPI, MPICH, SRUN = "Open MPI", "MPICH", "srun"

# Patterns for the output of ldd and of `mpirun --version`. MPICH and its derivatives share the name libmpi.so.12.
_CRAY = r"libmpi_\w+\.so\.12"  # its name includes the compiler, as in libmpi_gnu_123.so.12
_LIBRARIES = {OPENMPI: r"libmpi\.so\.[2-9]\d|libopen-(pal|rte)", MPICH: rf"libmpich|libmpi\.so\.12|{_CRAY}"}
_BANNERS = {OPENMPI: r"Open MPI|OpenRTE|Open RTE", MPICH: r"HYDRA|MPICH|Intel\(R\) MPI"}
_LAUNCHERS = {
    OPENMPI: ("mpirun.openmpi", "mpirun", "mpiexec"),
    MPICH: ("mpirun.mpich", "mpiexec.hydra", "mpirun", "mpiexec"),
    None: ("mpirun", "mpiexec"),
}
_SRUN_BINDINGS = {"core": "cores", "socket": "sockets"}
_PLACEMENT = r"-bind-to|-map-by|-cpu-(set|list|bind)|-rankfile"  # options with which users place the ranks themselves


def _kind(patterns: dict[str, str], text: str) -> str | None:
    for kind, pattern in patterns.items():
        if re.search(pattern, text):
            return kind
    return None


def mpi_library(program: str | Path) -> str | None:
    """Returns OPENMPI or MPICH for the library that `program` links, or None for a script or a static binary."""
    return _kind(_LIBRARIES, cached_output("ldd", str(program)))


def _site_forbids_oversubscription(mpirun: str) -> bool:
    """Checks Open MPI's settings. If they forbid it, --oversubscribe is an error even when the ranks fit."""
    settings = [f"{name}={value}" for name, value in os.environ.items() if "_MCA_" in name]
    of_module = f"{Path(shutil.which(mpirun) or mpirun).resolve().parent.parent}/etc/openmpi-mca-params.conf"
    for path in (of_module, "/etc/openmpi/openmpi-mca-params.conf", "~/.openmpi/mca-params.conf"):
        with contextlib.suppress(OSError):
            settings += Path(os.path.expanduser(path)).read_text(errors="replace").splitlines()
    return any(re.match(r"[^#]*(:nooversubscribe|no_oversubscribe *= *(1|true))", line.lower()) for line in settings)


@dataclass(frozen=True)
class GpuBlocks:
    """How a job shares a node's cores among ranks with GPUs. Local rank r takes GPU r.

    Consecutive GPUs usually share a socket, so consecutive ranks must. Most launchers would alternate between sockets.
    """

    cores_per_rank: int
    ranks_per_socket: int = 0  # 0 if unknown


@dataclass
class Launcher:
    """An MPI launcher command and its kind: OPENMPI, MPICH or SRUN."""

    command: list[str]
    kind: str | None
    is_optional: bool = False  # nobody has asked for it, and it would start a single rank on this host
    is_orte: bool = False  # the mpirun of Open MPI 4 or earlier

    def start(self, program: Sequence, ranks: int, bind: bool = True, threads: int = 1) -> list[str]:
        """Returns the command line for `program` (a list) on `ranks` ranks, each with `threads` cores.

        bind=False leaves the ranks to the scheduler: two concurrent launchers would both bind to the first cores.
        """
        if self.is_skipped(ranks):
            return list(map(str, program))
        count = "--ntasks" if self.kind == SRUN else "-np"
        return [*self.command, count, str(ranks), *self.options(ranks, bind, threads), *map(str, program)]

    def is_skipped(self, ranks: int) -> bool:
        """Checks whether the program starts by itself. A launcher would only listen on a port."""
        return ranks == 1 and self.is_optional

    def shared_prefix(self) -> list[str]:
        """Returns the words before `-n RANKS` for programs that run side by side, with more ranks than cores."""
        overcommit = ["--overcommit"] if self.kind == SRUN else []
        return [*self.command, *self.options(cores() + 1, bind=False), *overcommit]

    def job_prefix(
        self, ranks: int, binding: str, threads: int, shares_job: bool, blocks: GpuBlocks | None = None
    ) -> list[str]:
        """Returns the words before a program in a job script. In a shared job, slurm_job.sh binds the ranks instead."""
        if self.is_skipped(ranks):
            return []
        if shares_job:
            binding, threads = "none", 1
        order = "--distribution| -m" if self.kind == SRUN else "-rank-by"
        if binding == "none" or self._states(f"{_PLACEMENT}|{order}"):
            blocks = None
        if self.kind == SRUN:
            options = [f"--ntasks={ranks}"]
            if shares_job:  # without --overlap, the first step would hold all the job's memory and GPUs
                options += [f"--ntasks-per-node={ranks}", "--overlap"]
            options += self._binding_options(binding, threads)
            if blocks:
                options.append("--distribution=block:block")
            cpus = blocks.cores_per_rank if blocks and not self._states(" -c|--cpus-per-task") else threads
            if cpus > 1:
                options.append(f"--cpus-per-task={cpus}")
        else:  # allow more ranks than cores; the result records it
            options = ["-np", str(ranks), *self._binding_options(binding, threads, overload=True)]
            if blocks and "--map-by" not in options:  # blocks of threads are consecutive already
                options += self._block_mapping(ranks, blocks)
            options += self._oversubscribe()
        return [*self.command, *options]

    def options(self, ranks: int, bind: bool = True, threads: int = 1) -> list[str]:
        """Returns the options for placing the ranks, except those that the user has chosen."""
        if self.kind == SRUN:
            return self._srun_options(bind, threads)
        if self.kind != OPENMPI:
            return []
        stated = " ".join([*self.command[1:], *(name for name in os.environ if "_MCA_" in name)]).lower()
        fits = ranks * threads <= cores()
        options = self._oversubscribe()
        if "binding_policy" not in stated:
            options += self._binding_options("core" if bind and fits and owns_cpuset() else "none", threads)
        if not fits and is_one_host() and "yield_when_idle" not in stated:
            options += ["--mca", "mpi_yield_when_idle", "1"]  # Open MPI sees neither taskset nor a quota, and spins
        return options

    def _states(self, pattern: str) -> bool:
        """Checks whether the user's own options match a pattern."""
        return bool(re.search(pattern, "".join(f" {word}" for word in self.command[1:])))

    def _block_mapping(self, ranks: int, blocks: GpuBlocks) -> list[str]:
        """Returns the options with which mpirun puts consecutive ranks on one socket."""
        if self.kind == MPICH:
            return ["--map-by", f"core:{blocks.cores_per_rank}"]
        if self.is_orte and blocks.ranks_per_socket:  # Open MPI 5.0 crashes unless the ranks fill every socket
            return ["--map-by", f"ppr:{blocks.ranks_per_socket}:socket"]
        if self.kind != OPENMPI or ranks <= 2:  # the first two GPUs usually share the first socket
            return []
        ranking = ["--rank-by", "core"] if self.is_orte else []  # Open MPI 5 does that by default, and rejects it
        return ["--map-by", "socket", *ranking]

    def _binding_options(self, binding: str, threads: int, overload: bool = False) -> list[str]:
        """Returns this launcher's way to bind a rank to `threads` cores, a socket or none, unless the user has one."""
        if self._states(_PLACEMENT):
            return []
        if self.kind == SRUN:
            return [f"--cpu-bind={_SRUN_BINDINGS.get(binding, binding)}"]
        spans_cores = binding == "core" and threads > 1
        if self.kind == OPENMPI:
            mapping = ["--map-by", f"slot:PE={threads}"] if spans_cores else []
            return [*mapping, "--bind-to", f"{binding}:overload-allowed" if overload and binding != "none" else binding]
        if spans_cores:  # no form suits every launcher, and all threads on one core would be worse than no binding
            binding = f"core:{threads}" if self.kind == MPICH else "none"
        return ["--bind-to", binding]

    def _oversubscribe(self) -> list[str]:
        """Returns the option with which Open MPI ignores slots, where a Slurm task with many cores counts as one.

        It is left out if the user or the site has decided.
        """
        if self.kind != OPENMPI or "oversubscribe" in " ".join(self.command[1:]).lower():
            return []
        return [] if _site_forbids_oversubscription(self.command[0]) else ["--oversubscribe"]

    def _srun_options(self, bind: bool, threads: int) -> list[str]:
        stated = " ".join(self.command)
        options = []
        if not re.search(r" (--exclusive|--overlap)", stated):  # else a second step would wait for the first
            options.append("--overlap")
        if not re.search(r" (-c|--cpus-per-task)", stated):  # else each rank may inherit the job's value
            options.append(f"--cpus-per-task={threads}")
        if not bind:
            options += self._binding_options("none", threads)
        return options


def _candidates(program: str | Path) -> list[str]:
    """Returns launchers to try. Those beside the MPI library come first: PATH may begin with another, as in conda."""
    libraries = cached_output("ldd", str(program))
    if re.search(_CRAY, libraries) and shutil.which(SRUN):  # any mpirun there belongs to another MPI
        return [SRUN]
    names = _LAUNCHERS[mpi_library(program)]
    linked = re.search(r"libmpi(?:ch)?\.so\S* => (/.*) \(0x", libraries)
    prefixes = list(Path(linked[1]).resolve().parents)[1:3] if linked else []  # PREFIX/lib or PREFIX/lib/ARCHITECTURE
    candidates = []
    for prefix in prefixes:
        for name in names:
            path = str(prefix / "bin" / name)
            candidates.append(name if shutil.which(name) == path else path)
    return [*candidates, *names, SRUN]


def find_launcher(program: str | Path, starts_now: bool = True) -> Launcher:
    """Returns the launcher for the MPI library of `program`. The environment variable MPIRUN overrides the choice.

    It is srun if that library has no mpirun. Outside a Slurm job, that needs starts_now=False: a job script or dry run.
    Raises Error if there is none, or if MPIRUN belongs to another library, which would start independent singletons.
    """
    library = mpi_library(program)
    wanted = os.environ.get("MPIRUN")
    commands = [shlex.split(wanted)] if wanted else [[name] for name in _candidates(program)]
    for command in commands:
        if not command or not shutil.which(command[0]):
            continue
        if Path(command[0]).name == SRUN:
            if wanted or not starts_now or "SLURM_JOB_ID" in os.environ:  # elsewhere, each case would wait in the queue
                return Launcher(command, SRUN)
            raise Error("this MPI has no mpirun: run inside salloc, or set MPIRUN=srun")
        kind = _kind(_BANNERS, cached_output(command[0], "--version"))
        if not library or not kind or kind == library:
            # The shell of salloc may be on a login node. SLURMD_NODENAME is set on the job's own nodes.
            runs_here = is_one_host() or "SLURMD_NODENAME" in os.environ
            return Launcher(command, kind or library, is_optional=runs_here and not wanted)
        if wanted:
            raise Error(f"MPIRUN={wanted} belongs to {kind}, but {program} is linked with {library}")
    if wanted:
        raise Error(f"MPIRUN={wanted} is not a command")
    raise Error(f"PATH has no mpirun for {library or 'any MPI'}, which {program} needs")


def job_launcher(program: Path, stated: list[str] | None, loads_modules: bool) -> Launcher:
    """Returns the launcher of a job script. It may be installed only on the compute nodes.

    Unless a command is `stated`, it is the mpirun of the program's MPI library, or srun if that has none.
    """
    library = mpi_library(program)
    command = stated or ["mpirun"]
    if not stated:
        with contextlib.suppress(Error):
            found = find_launcher(program, starts_now=False)
            needs_path = library and not loads_modules  # the job's PATH may begin with another MPI
            if found.kind == SRUN or needs_path:
                command = found.command
    if Path(command[0]).name == SRUN:
        return Launcher(command, SRUN)
    is_orte = "libopen-rte" in cached_output("ldd", str(program))
    return Launcher(command, library, is_optional=not stated and not os.environ.get("MPIRUN"), is_orte=is_orte)


def is_one_host() -> bool:
    """Returns False if a scheduler or a host list could place ranks on other hosts."""
    if "SLURM_JOB_ID" in os.environ:
        host = os.uname().nodename
        return os.environ.get("SLURM_NODELIST", "") in (host, host.partition(".")[0], os.environ.get("SLURMD_NODENAME"))
    named = re.compile(r"(PBS_NODEFILE|LSB_JOBID|PE_HOSTFILE)$|(OMPI|PRTE)_MCA_\w*host")
    return not any(map(named.match, os.environ)) and len(shlex.split(os.environ.get("MPIRUN", ""))) <= 1
