"""Reads a cluster file, and derives #SBATCH and launcher options from it. jobs/clusters/cpu.toml lists its keys."""

from __future__ import annotations

import math
import re
import shlex
import sys
from dataclasses import dataclass, field
from pathlib import Path

from skewbench import Error
from skewbench.launch import mpi_launcher
from skewbench.launch.progress import note, say
from skewbench.limits import MAX_RANKS
from skewbench.names import unknown
from skewbench.paths import BUILD, IN_CLONE, WORK, build_advice, find, lacks_cuda, relative
from skewbench.sweep import case_state, gres
from skewbench.sweep.case import Case
from skewbench.toml_file import read_toml, reject_control_characters, with_lower_keys

TYPE_NAMES = {str: "a string", int: "a non-negative integer", list: "a list of strings", dict: "a table"}
# Options of sbatch that do not grow with the number of ranks, so they are enough for only one case.
FIXED_AMOUNT = re.compile(r"(?<!\S)(--(mem|gpus|gpus-per-\w+|nodes|ntasks|ntasks-per-node)[= ]|-[GNn] ?)[^0\s]\S*")
COUNTS = ("nodes", "ranks-per-node", "threads-per-rank", "gpus-per-rank", "gpus-per-case", "cases-per-node")
# Variables of bash, of Slurm and of the job script, whose own names are in lower case.
RESERVED_VARIABLE = re.compile(
    r"[a-z_]+(?<!_proxy)|SLURM_(JOB|ARRAY|CPUS|RESTART)_\w+|BASH\w*|IFS|PS4|S?RANDOM|SECONDS|OPTIND|HISTCMD|E?UID|PPID"
)
MAX_WARNING_SECONDS = 65535  # the limit of sbatch's --signal
# Slurm may send the warning 60 s early, and a run must start up. A job that is warned before that is requeued forever.
MIN_SECONDS_BEFORE_WARNING = 120
OVERSUBSCRIPTION = """\
# mpirun's --oversubscribe and overload-allowed let Open MPI start even if it
# counts fewer slots or cores than ranks. Unlike sbatch's --oversubscribe,
# they do not share the job's resources with other jobs.
"""


@dataclass(frozen=True)
class Allocation:
    """The resources of one job: `cases` parallel runs, each with `ranks_per_node` ranks on `nodes` nodes."""

    nodes: int
    ranks_per_node: int
    cases: int = 1
    total_ranks: int = 0  # only if `ranks_per_node` on every node would leave none for the last

    @property
    def slots(self) -> str:
        """Spreads `total_ranks` evenly, in Slurm's notation: 2(x2),1(x2)."""
        fewest, fuller_nodes = divmod(self.total_ranks, self.nodes)
        return f"{fewest + 1}(x{fuller_nodes}),{fewest}(x{self.nodes - fuller_nodes})"


@dataclass
class Cluster:
    """The options of a cluster file."""

    time: str = ""
    warning_seconds: int = 120
    partition: str = ""
    account: str = ""
    nodes: int = 1
    ranks_per_node: int = 1
    threads_per_rank: int = 1
    gpus_per_rank: int = 0
    gpus_per_case: int = 1
    gpu_type: str = ""
    binding: str = "core"
    modules: list = field(default_factory=list)
    environment: dict = field(default_factory=dict)
    launcher: str = "auto"
    at_once: int = 0
    march: str = ""
    sbatch: list = field(default_factory=list)
    cases_per_node: int = 0
    gb_per_case: int = 0
    gb_per_node: int = 0

    @property
    def build(self) -> Path:
        """The build folder whose programs run on these nodes. An installed suite has only one."""
        if self.march and IN_CLONE:
            return BUILD.with_name(f"{BUILD.name}-{self.march}")
        return BUILD

    @property
    def clusters(self) -> str:
        """The clusters to which the `sbatch` list sends the jobs, or "" for the local one."""
        return case_state.named_clusters("".join(f"#SBATCH {option}\n" for option in self.sbatch))

    @property
    def reserves_gpus(self) -> bool:
        """Whether its jobs get GPUs, by `gpus-per-rank` or by the `sbatch` list."""
        return bool(self.gpus_per_rank or self.request.gpu_option)

    @property
    def request(self) -> gres.Request:
        """The `sbatch` list, split into generic resources and other options."""
        return gres.read_request(self.sbatch)

    def default_ranks(self, case: Case) -> int:
        """Returns the ranks for a case with enough workers, unless its sweep states them."""
        if case.on_device and not case.nodes:
            return self.gpus_per_case
        return (case.nodes or self.nodes) * self.ranks_per_node

    def sbatch_option(self, pattern: str | re.Pattern) -> str:
        """Returns the first match in the `sbatch` list, or an empty string."""
        found = re.search(pattern, " ".join(self.sbatch))
        return found[0] if found else ""

    def fixed_amount(self) -> str:
        """Returns the sbatch option that limits a job to one case. With `cases-per-node`, it is meant for all cases."""
        if self.cases_per_node:
            return ""
        request = self.request
        if request.has_other_resources or (request.gpus and not self.gpus_per_rank):
            return f"--gres={','.join(request.resources)}"
        return self.sbatch_option(FIXED_AMOUNT)

    def cases_per_listed_gpus(self, allocation: Allocation) -> int:
        """Returns how many cases fit the GPUs of a --gres in the `sbatch` list, or 0 if that sets no limit."""
        if not (self.request.gpus and self.gpus_per_rank):
            return 0
        return max(1, self.request.gpus // (allocation.ranks_per_node * self.gpus_per_rank))

    def allocation(self, ranks: int, nodes: int | None = None) -> Allocation:
        """Spreads ranks evenly over `nodes` nodes, by default the fewest that hold them. Raises Error."""
        nodes = nodes or math.ceil(ranks / self.ranks_per_node)
        if nodes > ranks:
            raise Error(f"{nodes} nodes need at least {nodes} ranks, not {ranks}")
        per_node = math.ceil(ranks / nodes)
        return Allocation(nodes, per_node, total_ranks=ranks if per_node * (nodes - 1) >= ranks else 0)

    def header(self, allocation: Allocation, options: list[str], without_modules: str = "exit") -> str:
        """Returns the start of a job script: #SBATCH lines, with `options` first, modules, variables and folder.

        The script runs the command `without_modules` if they cannot be loaded.
        """
        tasks = allocation.ranks_per_node * allocation.cases
        options = list(options)
        if self.partition:
            options.append(f"--partition={self.partition}")
        if self.account:
            options.append(f"--account={self.account}")
        options.append(f"--nodes={allocation.nodes} --ntasks-per-node={tasks} --time={self.time}")
        if allocation.total_ranks:
            options.append(f"--ntasks={allocation.total_ranks}")
        if self.threads_per_rank > 1:
            options.append(f"--cpus-per-task={self.threads_per_rank}")
        options += self.request.options(tasks * self.gpus_per_rank, self.gpu_type)
        if not self.sbatch_option("--hint|-per-core|--extra-node-info"):
            options.append("--threads-per-core=1")  # Slurm would count hardware threads, and put two ranks on a core
        if self.gb_per_case:
            options.append(f"--mem={self.gb_per_case * allocation.cases}G")

        work = shlex.quote(str(WORK))
        lines = ["#!/bin/bash -l" if self.modules else "#!/bin/bash"]
        lines += [f"#SBATCH {option}" for option in [*options, f"--chdir={work}", *self.request.other_options]]
        if self.modules:
            lines.append(f"module load {shlex.join(self.modules)} || {without_modules}")
        if allocation.total_ranks:
            lines.append(f"export SLURM_TASKS_PER_NODE='{allocation.slots}'  # mpirun fills these slots in order")
        lines += [f"export {name}={shlex.quote(str(value))}" for name, value in self.environment.items()]
        lines.append(f"cd {work} || exit")
        return script_text(lines)

    def find_launcher(self, program: Path) -> mpi_launcher.Launcher:
        """Returns the launcher with which a job starts `program`. Raises Error."""
        if not program.exists():  # a dry run: the build for these nodes will link the same MPI
            program = BUILD / "bin" / program.name
        stated = None if self.launcher == "auto" else _words(self.launcher, "'launcher'")
        if stated == []:
            raise Error("'launcher' must be a command, such as mpirun or srun, but is empty")
        return mpi_launcher.job_launcher(program, stated, loads_modules=bool(self.modules))

    def launch_prefix(self, program: Path, ranks: int, shares_job: bool = False, nodes: int | None = None) -> list[str]:
        """Returns the launcher with its options, or nothing for a single rank that needs none."""
        allocation, launcher = self.allocation(ranks, nodes), self.find_launcher(program)
        blocks = self._gpu_blocks(allocation) if self.reserves_gpus and ranks > 1 else None
        prefix = launcher.job_prefix(ranks, self.binding, self.threads_per_rank, shares_job, blocks)
        if allocation.total_ranks and launcher.kind == mpi_launcher.SRUN:  # some sites pack a step onto few nodes
            prefix.append(f"--nodes={allocation.nodes}")
        return prefix

    def _gpu_blocks(self, allocation: Allocation) -> mpi_launcher.GpuBlocks:
        cores = self._sbatch_count("--cpus-per-task|-c") or self.threads_per_rank
        # On several nodes, mpirun would fill every socket of the first, even beyond its slots.
        per_socket = self._sbatch_count("--ntasks-per-socket") if allocation.nodes == 1 else 0
        return mpi_launcher.GpuBlocks(cores, per_socket)

    def _sbatch_count(self, names: str) -> int:
        """Returns the last number that the `sbatch` list gives to one of these options, or 0."""
        counts = re.findall(rf"(?<!\S)(?:{names})[= ]*[\"']?(\d+)", " ".join(self.sbatch))
        return int(counts[-1]) if counts else 0

    def require(self, program: Path, dry_run: bool, needs_cuda: bool = False) -> None:
        """Raises Error if a program is not built, or lacks the CUDA that its job needs. A dry run only warns."""
        if not program.exists():
            problem = "is not built;"
        elif needs_cuda and lacks_cuda(program):
            problem = "was built without CUDA, which the job needs; put nvcc on the PATH and"
        else:
            return
        build = program.parents[1]
        march = self.march if build == self.build != BUILD else ""
        message = f"{relative(program)} {problem} {build_advice(build, march)}"
        if not dry_run:
            raise Error(message)
        say(f"warning: {message}", sys.stderr)

    def note_missing_gpus(self) -> None:
        """For a job that needs GPUs. It is no error, because some sites grant them with every node."""
        if not self.reserves_gpus:
            note("the job needs a GPU, but the cluster file has no 'gpus-per-rank'")


def script_text(lines: list[str]) -> str:
    """Joins lines of a job script or of its list of cases. Raises Error if a name would break one in two.

    Quotes are not enough, because sbatch and the job read these files by lines.
    """
    reject_control_characters([line.expandtabs() for line in lines], "a line of the job script")
    return "".join(f"{line}\n" for line in lines)


def oversubscription_comment(launch_lines: list[str]) -> str:
    """Returns the comment with which a job script explains --oversubscribe, or "" if no line has that option."""
    return OVERSUBSCRIPTION if any("--oversubscribe" in line for line in launch_lines) else ""


def read_cluster(path: str | Path) -> Cluster:
    """Reads a cluster file, or an example such as jobs/clusters/cpu.toml from any folder. Raises Error."""
    path = find(path)
    table = with_lower_keys(read_toml(path))
    kinds = {name.replace("_", "-"): type(default) for name, default in vars(Cluster()).items()}
    for name, value in table.items():
        if name not in kinds:
            raise unknown(f"option in {path}", name, list(kinds))
        if not _has_type(value, kinds[name]):
            raise Error(f"{path}: '{name}' must be {TYPE_NAMES[kinds[name]]}, not {value!r}")
        if name in ("nodes", "ranks-per-node", "threads-per-rank", "gpus-per-case") and value == 0:
            raise Error(f"{path}: '{name}' must be at least 1, not 0")
        if name in COUNTS and value > MAX_RANKS:
            raise Error(f"{path}: '{name}' must be at most {MAX_RANKS:,}, not {value:,}")
    cluster = Cluster(**{name.replace("-", "_"): value for name, value in table.items()})
    _check_environment(cluster.environment, path, list(kinds))
    if not cluster.time:
        raise Error(f"{path} needs 'time', how long a case may take, as in time = \"04:00:00\"")
    for text in (cluster.time, cluster.partition, cluster.account, *cluster.sbatch):
        _words(text, f"{path}: an option of sbatch", comments=True)
    _check_gpu_type(cluster, path)
    if "/" in cluster.march:
        raise Error(f"{path}: 'march' must name a processor, such as znver3, not '{cluster.march}'")
    needed, available = cluster.gb_per_case, cluster.gb_per_node
    if (needed or available) and not 0 < needed <= available:
        raise Error(f"{path}: 'gb-per-case' ({needed}) must be from 1 to 'gb-per-node' ({available})")
    memory_option = cluster.sbatch_option(r"--mem(?!-bind)\S*")
    if needed and memory_option:
        raise Error(f"{path}: 'gb-per-case' and {memory_option} both set a job's memory; remove one")
    return cluster


def _check_gpu_type(cluster: Cluster, path: Path) -> None:
    if not cluster.gpu_type:
        return
    if not gres.GPU_TYPE.fullmatch(cluster.gpu_type):
        raise Error(f"{path}: 'gpu-type' must be one name of `sinfo -o %G`, such as h100, not '{cluster.gpu_type}'")
    if cluster.request.gpu_option:
        raise Error(f"{path}: 'gpu-type' and {cluster.request.gpu_option} both request GPUs; remove one")
    if not cluster.gpus_per_rank:
        raise Error(f"{path}: 'gpu-type' needs 'gpus-per-rank', as in gpus-per-rank = 1")


def _check_environment(environment: dict, path: Path, keys: list[str]) -> None:
    for name, value in environment.items():
        where = f"{path} [environment]: '{name}'"
        if name in keys:
            raise Error(f"{where} is a key of the cluster file, so it must come before that table")
        if not re.fullmatch(r"[A-Za-z_]\w*", name, re.ASCII):
            raise Error(f"{where} is not the name of an environment variable")
        if RESERVED_VARIABLE.fullmatch(name):
            raise Error(f"{where} is reserved for bash, Slurm or the job script, which uses names in lower case")
        if type(value) not in (str, int):
            raise Error(f"{where} must be a string or an integer, not {value!r}")
        if re.search(rf"\$\{{?{name}\b", str(value)):
            raise Error(f"{where} would lose its value, because ${name} is not expanded; write it out or load a module")


def check_warning(cluster: Cluster, path: str | Path) -> None:
    """Raises Error unless a case has time to train before its warning. `path` names the cluster file."""
    signal_option = cluster.sbatch_option(r"--signal\S*")
    if signal_option:
        raise Error(f"{path}: {signal_option} would replace the request for a checkpoint; set 'warning-seconds'")
    warning = cluster.warning_seconds
    if not 1 <= warning <= MAX_WARNING_SECONDS:
        raise Error(f"{path}: 'warning-seconds' must be from 1 to {MAX_WARNING_SECONDS}, not {warning}")
    times = {"'time'": cluster.time}
    for option, time in re.findall(r"(?<!\S)(--time-min|--time|-t)[= ]*[\"']?(\d[\d:-]*)", " ".join(cluster.sbatch)):
        times[option if option == "--time-min" else "'time'"] = time  # the `sbatch` list comes last, and overrides
    for name, time in times.items():
        limit = _limit_seconds(time)
        if limit and warning + MIN_SECONDS_BEFORE_WARNING > limit:
            raise Error(
                f"{path}: 'warning-seconds' ({warning}) must be at least {MIN_SECONDS_BEFORE_WARNING} s less than "
                f"{name} ({time}, or {limit} s), because Slurm may warn 60 s early, and a run needs time to start"
            )


def _limit_seconds(time: str) -> int:
    """Returns the seconds of a time limit in sbatch's format, or 0 if it is no number, such as UNLIMITED."""
    found = re.fullmatch(r"(?:(\d+)-)?(\d+(?::\d+){0,2})", time)
    if not found:
        return 0
    days, fields = found[1], found[2].split(":")
    begins_with_hours = days or len(fields) == 3
    units = (3600, 60, 1) if begins_with_hours else (60, 1)
    return 86400 * int(days or 0) + sum(int(number) * unit for number, unit in zip(fields, units))


def _words(text: str, what: str, comments: bool = False) -> list[str]:
    """Splits a text as a shell does. Raises Error."""
    try:
        return shlex.split(text, comments)
    except ValueError:
        raise Error(f"{what} has an unclosed quote or ends with a backslash: {text}") from None


def _has_type(value: object, kind: type) -> bool:
    if type(value) is not kind:
        return False
    if isinstance(value, list):
        return all(isinstance(item, str) for item in value)
    if isinstance(value, (int, float)):
        return value >= 0
    return True
