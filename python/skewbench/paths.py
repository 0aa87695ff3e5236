"""Where the suite's files are. A clone and an installed package have the same folders below ROOT."""

from __future__ import annotations

import functools
import os
import re
import shlex
import subprocess
import zlib
from pathlib import Path

from skewbench import Error

PACKAGE = Path(__file__).resolve().parent
IN_CLONE = not (PACKAGE / "share").is_dir()

# Holds jobs/, results/, python/examples/ and build/.
ROOT = PACKAGE.parents[1] if IN_CLONE else PACKAGE / "share"
# Holds the compiled programs, in bin/.
BUILD = Path(os.environ.get("SKEWBENCH_BUILD") or ROOT / "build").absolute()
# The current folder at start-up. New results go to results/ below it.
WORK = Path.cwd()

SUBMITTED_PACKAGE = "SKEWBENCH_SUBMITTED_PACKAGE"  # this variable gives a job the package_checksum() of its submission

EXAMPLES = "python/examples/"  # below ROOT
# Some examples name their former folder, bench/python/examples. They cannot be edited: stored runs have their hashes.
_EXAMPLE = re.compile(r"(?:bench/)?(?P<path>python/examples/\w+\.py)")


def program(name: str) -> Path:
    """Returns the path of a compiled program, such as "train". Raises Error if it is missing or out of date."""
    path = BUILD / "bin" / name
    if os.access(path, os.X_OK):
        require_current(path)
        return path
    if name == "bench_kernels" and not IN_CLONE:
        raise Error("Google Benchmark was missing when skewbench was installed; add it and install skewbench again")
    raise Error(f"{path} is not built; {build_advice(BUILD)}")


def sources_checksum() -> str:
    """Returns the checksum of the clone's sources, which a build records beside each program."""
    return subprocess.run([ROOT / "tools/setup/checksum_sources.sh"], stdout=subprocess.PIPE, text=True).stdout.strip()


@functools.cache  # once is enough, and an edit must not end a sweep that is under way
def require_current(program: Path) -> None:
    """Raises Error if BUILD/bin/NAME was built from other sources than the clone has now."""
    build = program.parents[1]
    if not IN_CLONE or not program.exists() or not (build / "stamps").is_dir():
        return
    record = program.with_name(f".{program.name}.sources")
    if not record.exists() or record.read_text().strip() != sources_checksum():
        raise Error(f"the sources have changed since {relative(program)} was built; {build_advice(build)} first")


def build_advice(build: Path, march: str = "") -> str:
    """Says how to build a folder. The command keeps the folder's MPI, and its processor unless `march` names one."""
    is_default = build.resolve() == (ROOT / "build").resolve()
    if is_default and not IN_CLONE:
        return "install skewbench again"
    command = ["make", "build"]
    if not is_default:
        command.append(f"BUILD={build.name if build.parent == ROOT else relative(build)}")
    cache = build / "CMakeCache.txt"
    settings = dict(re.findall(r"(?m)^(MPICXX|MARCH):\w+=(.+)", cache.read_text("utf-8"))) if cache.exists() else {}
    mpicxx, built_for = settings.get("MPICXX", "mpicxx"), settings.get("MARCH", "native")
    if "mpi" in mpicxx and mpicxx != "mpicxx":
        command.append(f"MPICXX={mpicxx}")
    if march or built_for != "native":
        command.append(f"MARCH={march or built_for}")
    return f"run `{shlex.join(command)}`"


def cuda_record(program: Path) -> Path:
    """Returns the file beside a program that is empty unless the program was built with CUDA."""
    return program.with_name(f".{program.name}.cuda")


def lacks_cuda(program: Path) -> bool:
    """Returns whether the build has recorded that a program has no CUDA. Does not start it."""
    record = cuda_record(program)
    return record.exists() and not record.read_bytes().strip()


def package_checksum() -> str:
    """Returns a checksum of the modules that run beside the driver, and so must be of its version."""
    files = sorted([*PACKAGE.glob("*.py"), *PACKAGE.glob("pytorch/**/*.py")])
    return f"{zlib.crc32(b''.join(file.read_bytes() for file in files)):08x}"


def require_submitted_package() -> None:
    """Raises Error in a job whose copy of the driver is of another version than this package."""
    if SUBMITTED_PACKAGE in os.environ and os.environ[SUBMITTED_PACKAGE] != package_checksum():
        raise Error(f"{PACKAGE} has changed since this job was submitted; submit the case again")


def find(path: str | os.PathLike) -> Path:
    """Returns the path as it is if it exists, else the suite's own file of that name below ROOT, if there is one."""
    if Path(path).exists():
        return Path(path)
    example = _EXAMPLE.fullmatch(str(path))
    shipped = ROOT / (example["path"] if example else path)
    return shipped if shipped.exists() else Path(path)


def resolve_example(value: str) -> str:
    """Applies find() to an option value such as python/examples/gpt.py:width=8. Other values are unchanged."""
    example = _EXAMPLE.match(value)
    return f"{find(example[0])}{value[example.end() :]}" if example else value


def relative(text: object) -> str:
    """Makes the paths in a text relative to WORK, so that they are short and the same on every machine."""
    start_of_path = r"(?<![\w./-])"  # in /tmp, /var/tmp/file must not change
    return re.sub(start_of_path + re.escape(f"{WORK}/"), "", str(text))
