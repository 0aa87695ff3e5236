"""Packs built programs with their libraries, Open MPI and gpu_day into one archive. `make bundle` runs this module."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import click

from skewbench import Error
from skewbench.launch import cleanup, mpi_launcher, repository
from skewbench.launch.launch import output
from skewbench.paths import BUILD, ROOT

PROGRAMS = ("train", "comm_bench", "bench_train", "bench_kernels", "partition", "topology")
TOOLS = ("cat", "date", "grep", "mkdir", "nproc", "rm", "tail", "timeout")  # what gpu_day calls
SOURCES = (
    "LICENSE",
    "bench/kernels/shapes",
    "python/skewbench",
    "tools/bundle/start.sh",
    "jobs/gpu/gpu_day",
)
GLIBC = re.compile(r"lib(c|m|mvec|dl|rt|pthread|util|resolv)\.so")
# NVIDIA's driver loads these, and must not get those of another glibc.
GLIBC_FOR_NVIDIA = ("libdl.so.2", "librt.so.1", "libpthread.so.0", "libutil.so.1")
COMPILER = re.compile(r"lib(stdc\+\+|gcc_s|gomp)\.so")
NVIDIA = re.compile(r"lib(cudnn|nccl|cuda)\.so")
# Components for networks, schedulers, files and OpenSHMEM.
UNUSED_COMPONENT = re.compile(
    r"ucx|uct|ofi|openib|psm|slurm|flux|jsm|gridengine|rsh|netlink|monitoring"
    r"|mca_(mtl|io|fs|fbtl|fcoll|sharedfp|atomic|memheap|scoll|spml|sshmem)_|pml_cm|btl_(sm|tcp)"
)
COMPILED_IN = ("libgtest-dev", "libcli11-dev")
# Programs share most of their code, so the dictionary must span several. Hash chains are fast on such repeats.
XZ = "xz -T1 --lzma2=dict=64MiB,mf=hc4,mode=normal,nice=64,depth=16"
WRAPPER = """#!/bin/sh
self=$0
[ ! -L "$self" ] || self=$(readlink -f -- "$self")
case $self in */*) ;; *) self=./$self ;; esac
root=$(CDPATH= cd -P -- "${{self%/*}}/{up}" && pwd) || exit
. "$root/tools/bundle/start.sh"
{command} "$@"
"""


def find_program(name: str) -> Path:
    """Returns a program on the PATH. Raises Error if there is none."""
    found = shutil.which(name)
    if not found:
        raise Error(f"there is no {name} on the PATH")
    return Path(found)


def linked_libraries(files: list) -> dict[str, Path]:
    """Returns {name: path} of all libraries that `files` load. Raises Error if one is missing."""
    listing = output("ldd", *files)
    missing = re.search(r"(\S+) => not found", listing)
    if missing:
        raise Error(f"the loader cannot find {missing[1]}")
    return {name: Path(path) for name, path in re.findall(r"^\t([^/\s]+) => (/.*) \(0x", listing, re.M)}


def components(folder: Path, pattern: str) -> list[Path]:
    """Returns the plug-ins of Open MPI or PMIx in `folder` that one host needs."""
    return [path for path in folder.glob(pattern) if not UNUSED_COMPONENT.search(path.name)]


def query_dpkg(*words: str) -> str:
    """Returns what dpkg-query knows, which is nothing on other distributions."""
    if not shutil.which("dpkg-query"):
        return ""
    return subprocess.run(["dpkg-query", *words], capture_output=True, text=True).stdout


def debian_packages(files: list[Path]) -> dict[Path, str]:
    """Returns the Debian package of each file that has one."""
    aliases = {}
    for path in files:
        real = str(path.resolve())
        aliases[path] = (real, real.removeprefix("/usr"))
    listing = query_dpkg("-S", *set().union(*aliases.values()))
    listed = {name: package for package, name in re.findall(r"^([\w.+-]+)\S*: (/.*)", listing, re.M)}
    return {path: listed[name] for path in files for name in aliases[path] if name in listed}


class Bundle:
    """The folder that becomes the archive."""

    def __init__(self, root: Path):
        self.root = root
        self.third_party: list[Path] = []  # the originals of other projects' files
        self.loaded: list[Path] = []  # files that the machine's loader may have to load

    def new_file(self, name: str) -> Path:
        """Returns the path of a new file, whose folder then exists."""
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        return self.root / name

    def add_third_party(self, source: Path, name: str) -> Path:
        """Adds another project's file."""
        self.third_party.append(source)
        return Path(shutil.copy(source, self.new_file(name)))

    def wrap(self, name: str, command: str) -> None:
        """Adds a script that runs `command`, a function of start.sh."""
        script = self.new_file(name)
        script.write_text(WRAPPER.format(up="../" * name.count("/"), command=command))
        script.chmod(0o755)

    def add_program(self, source: Path, name: str) -> None:
        """Adds a stripped program and the script that starts it."""
        stripped = self.new_file(f"libexec/{name}")
        output("strip", "-o", stripped, source)
        self.loaded.append(stripped)
        self.wrap(name, f'start_program "$root/libexec/{name}"')

    def add_link(self, source: Path, name: str) -> None:
        """Adds a relative link to another program of the bundle, and the script that starts it."""
        self.new_file(f"libexec/{name}").symlink_to(source.readlink())
        self.wrap(name, f'start_program "$root/libexec/{name}"')

    def add_mpi(self) -> list[Path]:
        """Adds mpirun and the components for one host. Returns their originals."""
        mpirun = find_program(mpi_launcher.find_launcher(BUILD / "bin/train").command[0]).resolve()
        info = output(mpirun.with_name("ompi_info"), "--path", "all", "--parsable")
        folders = {name: Path(path) for name, path in re.findall(r"^path:(\w+):(.*)", info, re.M)}
        launchers = {"mpirun": mpirun}
        if b"OMPI_PRTERUN" in mpirun.read_bytes():  # Open MPI 5 hands over to PRRTE
            found = shutil.which("prterun", path=f"{mpirun.parent}:{os.environ['PATH']}")
            launchers["prterun"] = Path(found or "prterun")
        for name, path in launchers.items():
            self.add_program(path, f"bin/{name}")
            self.third_party.append(path)

        plug_ins = dict.fromkeys(components(folders["pkglibdir"], "mca_*.so"), "openmpi")
        libraries = linked_libraries([*launchers.values(), *plug_ins])
        pmix = [path.resolve() for name, path in libraries.items() if name.startswith("libpmix")]
        for neighbour in (*pmix, folders["pkglibdir"]):
            plug_ins.update(dict.fromkeys(components(neighbour.parent, "pmix/*.so"), "pmix"))
        for path, project in plug_ins.items():
            self.loaded.append(self.add_third_party(path, f"lib/{project}/{path.name}"))

        pmix_messages = [path.parents[1] / "share/pmix" for path in pmix]
        for folder in (folders["pkgdatadir"], folders["datadir"] / "prte", *pmix_messages):
            for messages in folder.glob("help-*.txt"):
                shutil.copy(messages, self.new_file(f"share/openmpi/{messages.name}"))
        return [*launchers.values(), *plug_ins]

    def add_libraries(self, programs: list[Path]) -> None:
        """Adds the libraries of `programs`, and TOOLS with theirs."""
        tools = {name: find_program(name) for name in TOOLS}
        needed = linked_libraries(programs)
        for name in GLIBC_FOR_NVIDIA:
            needed[name] = needed["libc.so.6"].with_name(name)
        for name, path in (linked_libraries(list(tools.values())) | needed).items():
            if NVIDIA.match(name):
                self.add_placeholder(name, path)
            elif GLIBC.match(name):
                self.add_third_party(path, f"lib/glibc/{name}")
            elif COMPILER.match(name):
                self.add_third_party(path, f"lib/compiler/{name}")
            elif name in needed:
                self.loaded.append(self.add_third_party(path, f"lib/common/{name}"))
            else:
                self.add_third_party(path, f"lib/tools/{name}")
        self.add_third_party(Path("/lib64/ld-linux-x86-64.so.2"), "libexec/bin/ld.so")
        for name, path in tools.items():
            self.add_third_party(path, f"libexec/tools/{name}")
            self.wrap(f"tools/{name}", f'start_tool "$root/libexec/tools/{name}"')

    def add_placeholder(self, name: str, path: Path) -> None:
        """Adds a library that lets programs start without `name`. It reports no version, which they check first."""
        prefix = name.removeprefix("lib").partition(".")[0]
        source = "#include <stdio.h>\n#include <stdlib.h>\n"
        for function in re.findall(rf" [TW] ({prefix}\w+)", output("nm", "-D", path)):
            if function.endswith("GetVersion"):
                source += f"long {function}(void) {{ return 0; }}\n"
            else:
                source += f'long {function}(void) {{ fputs("{name} is not installed\\n", stderr); exit(1); }}\n'
        compiler = shlex.split(os.environ.get("CXX", "g++"))
        flags = f"-shared -fPIC -s -Wl,--as-needed,--default-symver,-soname,{name} -x c -".split()
        output(*compiler, *flags, "-o", self.new_file(f"lib/absent/{name}/{name}"), input=source)

    def write_probes(self) -> None:
        """Lists the files that need the newest symbols, for start.sh: a system that can load these can load all."""
        driver = self.root / "libexec/bin/train"
        newest: dict[str, list[int]] = {}  # by family of symbols
        probes = {}
        for path in (driver, *self.loaded):
            needs = output("objdump", "-p", path).partition("Version References")[2]
            for family, number in re.findall(r" (GLIBC|GLIBCXX|CXXABI|GCC|G?OMP)_([\d.]+)$", needs, re.M):
                version = [int(part) for part in number.split(".")]
                if version > newest.get(family, []):
                    newest[family], probes[family] = version, path
        lines = {f"{path.relative_to(self.root)}\n" for path in (driver, *probes.values())}
        self.new_file("lib/probes").write_text("".join(sorted(lines)))

    def add_licences(self, toolkit: str) -> list[str]:
        """Copies the licences that dpkg and the CUDA toolkit provide. Returns the files for which there is none."""
        packages = debian_packages(self.third_party)
        texts = {}
        for package in {*packages.values(), *COMPILED_IN}:
            text = Path("/usr/share/doc", package, "copyright")
            if text.exists():
                texts[package] = text
        unknown = [path.name for path in self.third_party if packages.get(path) not in texts]

        named = re.search(r'PRETTY_NAME="?([^"\n]*)', Path("/etc/os-release").read_text())
        system = named[1] if named else "a Linux distribution"
        index = f"From {system}, which publishes the sources.\n\n"
        if texts:
            index += query_dpkg("-W", "-f", "${Package}: source package ${source:Package} ${source:Version}\n", *texts)
        if toolkit:
            found = [*Path(toolkit).glob("EULA.txt"), *Path(toolkit).glob("*/nvidia_cuda_runtime*/**/License.txt")]
            if found:
                texts["cuda-runtime"] = found[-1]
            else:
                unknown.append("the CUDA runtime")
        for path in Path("/usr/share/common-licenses").glob("*"):
            texts[f"common-licenses/{path.name}"] = path
        for name, path in texts.items():
            shutil.copy(path, self.new_file(f"licences/{name}"))
        self.new_file("licences/INDEX").write_text(index + "".join(f"{name}: no licence found\n" for name in unknown))
        return unknown


def cuda_requirement(toolkit: str) -> str:
    """Says which driver the programs need. Any driver of the toolkit's major version will do."""
    if not toolkit:
        return "This bundle was built without CUDA."
    release = re.search(r"release (\d+)", output(Path(toolkit, "bin/nvcc"), "--version"))
    if not release:
        raise Error(f"the nvcc of {toolkit} does not name its release")
    return f"On the GPU's machine, nvidia-smi must show CUDA Version {release[1]}.0 or later."


def fill(bundle: Bundle, programs: list[Path], toolkit: str) -> None:
    """Puts everything into the bundle's folder."""
    for program in programs:
        name = str(program.absolute().relative_to(BUILD))
        if program.is_symlink():
            bundle.add_link(program, name)
        else:
            bundle.add_program(program, name)
    bundle.add_libraries(programs + bundle.add_mpi())
    bundle.write_probes()
    for name in SOURCES:
        if (ROOT / name).is_dir():
            shutil.copytree(ROOT / name, bundle.root / name, ignore=shutil.ignore_patterns(".*", "__pycache__"))
        else:
            shutil.copy(ROOT / name, bundle.new_file(name))
    usage = (ROOT / "tools/bundle/usage.md").read_text()
    bundle.new_file("README.md").write_text(usage.replace("@CUDA@", cuda_requirement(toolkit)))
    bundle.wrap("gpu_day", "start_gpu_day")
    bundle.wrap("bin/python", "start_python")
    bundle.new_file("libexec/bin/revision").write_text(" ".join(repository.state()) + "\n")
    shutil.copy(BUILD / "gpu/tests.txt", bundle.new_file("gpu/tests.txt"))
    unknown = bundle.add_licences(toolkit)
    if unknown:
        print(f"bundle: licences/INDEX names {len(unknown)} files without a licence; add theirs before you pass it on")


@click.command()
@click.option("--out", required=True, type=Path, help="NAME.tar.xz, or NAME.tar for no compression.")
def main(out: Path) -> None:
    """Pack the programs and tests of the build folder for a machine without packages."""
    tests = sorted(set((BUILD / "stamps/test_programs").read_text().split()))
    programs = [BUILD / "bin" / name for name in PROGRAMS] + [BUILD / name for name in tests]
    nvcc = (BUILD / "stamps/cuda").read_text().strip()
    toolkit = str(Path(nvcc).resolve().parents[1]) if nvcc else ""
    print(f"bundle: packing {out}", flush=True)
    cleanup.catch_signals()
    os.environ["LC_ALL"] = "C"  # we parse what the tools print
    tar = "tar -c --sort=name --owner=0 --group=0 --mode=a+rX -f archive".split()
    if out.suffix == ".xz":
        tar += ["-I", XZ]
    try:
        with tempfile.TemporaryDirectory(dir=out.parent) as folder:
            fill(Bundle(Path(folder, "skewbench")), programs, toolkit)
            output(*tar, "skewbench", cwd=folder)
            os.replace(Path(folder, "archive"), out)
    except (OSError, Error) as error:
        sys.exit(f"bundle: {error}")
    print(f"{out}: {len(programs)} programs, {out.stat().st_size / 1e6:.1f} MB")
    print(cuda_requirement(toolkit))


if __name__ == "__main__":
    main()
