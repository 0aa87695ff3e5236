"""Packs built programs with their libraries, Open MPI and gpu_day into one archive. `make bundle` runs it; README.md has the layout."""

import argparse
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from skewbench import Error
from skewbench.jobs.dev.run_tests import ROOT
from skewbench.jobs.gpu import gpu_run
from skewbench.jobs.run import launch

TOOLS = ("cat", "date", "grep", "mkdir", "nproc", "rm", "tail", "timeout")  # what gpu_day calls
SOURCES = (
    "LICENSE",
    "bench/kernels/shapes/*",
    "bench/python/skewbench/*.py",
    "jobs/gpu/gpu_day",
    "jobs/bundle/start.sh",
    "analysis/__init__.py",
    *(
        f"jobs/{name}.py"
        for name in ("__init__", "bootstrap", "launch", "python_setup", "bench_pytorch", "pytorch_steps")
    ),
)
GLIBC = re.compile(r"lib(c|m|mvec|dl|rt|pthread|util|resolv)\.so")
COMPILER = re.compile(r"lib(stdc\+\+|gcc_s|gomp)\.so")
NVIDIA = re.compile(r"lib(cudnn|nccl|cuda)\.so")
# Components for networks, schedulers, files and OpenSHMEM.
UNUSED_COMPONENT = re.compile(
    r"ucx|uct|ofi|openib|psm|slurm|flux|jsm|gridengine|rsh|netlink|monitoring"
    r"|mca_(mtl|io|fs|fbtl|fcoll|sharedfp|atomic|memheap|scoll|spml|sshmem)_|pml_cm|btl_(sm|tcp)"
)
COMPILED_IN = ("libgtest-dev", "libcli11-dev")
# Programs share most of their code, so the dictionary must span several. Hash chains are much faster than trees on such repeats.
XZ = "xz -T1 --lzma2=dict=64MiB,mf=hc4,mode=normal,nice=64,depth=16"
WRAPPER = """#!/bin/sh
self=$0
[ ! -L "$self" ] || self=$(readlink -f -- "$self")
case $self in */*) ;; *) self=./$self ;; esac
root=$(CDPATH= cd -P -- "${{self%/*}}/{up}" && pwd) || exit
. "$root/jobs/bundle/start.sh"
{command} "$@"
"""


def output(*command, check=True, **options):
    return subprocess.run(
        command, stdout=subprocess.PIPE, text=True, check=check, env={**os.environ, "LC_ALL": "C"}, **options
    ).stdout


def libraries_of(files):
    """Returns {name: path} of all libraries that `files` load. Raises OSError if one is missing."""
    listing = output("ldd", *files)
    if missing := re.search(r"(\S+) => not found", listing):
        raise OSError(f"the loader cannot find {missing[1]}")
    return {name: Path(path) for name, path in re.findall(r"^\t([^/\s]+) => (/.*) \(0x", listing, re.M)}


class Bundle:
    """The folder that becomes the archive."""

    def __init__(self, root):
        self.root = root
        self.foreign = []  # the originals of other projects' files
        self.loaded = []  # files that the machine's loader may have to load

    def place(self, name):
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        return self.root / name

    def carry(self, source, name):
        self.foreign.append(Path(source))
        return shutil.copy(source, self.place(name))

    def wrap(self, name, command):
        self.place(name).write_text(WRAPPER.format(up="../" * name.count("/"), command=command))
        self.place(name).chmod(0o755)

    def add_program(self, source, name):
        self.loaded.append(self.place(f"libexec/{name}"))
        output("strip", "-o", self.loaded[-1], source)
        self.wrap(name, f'start_program "$root/libexec/{name}"')

    def add_mpi(self, driver):
        """Adds mpirun and the components for one host. Returns their originals."""
        mpirun = Path(shutil.which(launch.find_launcher(driver).command[0])).resolve()
        paths = dict(
            re.findall(r"^path:(\w+):(.*)", output(mpirun.with_name("ompi_info"), "--path", "all", "--parsable"), re.M)
        )
        parts = {
            path: "openmpi"
            for path in Path(paths["pkglibdir"]).glob("mca_*.so")
            if not UNUSED_COMPONENT.search(path.name)
        }
        launchers = {"mpirun": mpirun}
        if b"OMPI_PRTERUN" in mpirun.read_bytes():  # Open MPI 5 hands over to PRRTE
            launchers["prterun"] = Path(
                shutil.which("prterun", path=f"{mpirun.parent}:{os.environ['PATH']}") or "prterun"
            )
        pmix = [
            path.resolve()
            for name, path in libraries_of([*launchers.values(), *parts]).items()
            if name.startswith("libpmix")
        ]
        for beside in (*pmix, Path(paths["pkglibdir"])):
            parts |= {
                path: "pmix" for path in beside.parent.glob("pmix/*.so") if not UNUSED_COMPONENT.search(path.name)
            }
        self.loaded += [self.carry(path, f"lib/{folder}/{path.name}") for path, folder in parts.items()]
        folders = [
            Path(paths["pkgdatadir"]),
            Path(paths["datadir"], "prte"),
            *(path.parents[1] / "share/pmix" for path in pmix),
        ]
        for text in (path for folder in folders for path in folder.glob("help-*.txt")):
            shutil.copy(text, self.place(f"share/openmpi/{text.name}"))
        for name, path in launchers.items():
            self.add_program(path, f"bin/{name}")
            self.foreign.append(path)
        return [*launchers.values(), *parts]

    def add_libraries(self, programs):
        """Adds the libraries of `programs`, and TOOLS with theirs."""
        needed, tools = libraries_of(programs), [shutil.which(name) for name in TOOLS]
        for name in (
            "libdl.so.2",
            "librt.so.1",
            "libpthread.so.0",
            "libutil.so.1",
        ):  # the driver must not get those of another glibc
            needed[name] = needed["libc.so.6"].with_name(name)
        for name, path in (libraries_of(tools) | needed).items():
            if NVIDIA.match(name):
                self.add_placeholder(name, path)
                continue
            folder = (
                "glibc"
                if GLIBC.match(name)
                else "compiler"
                if COMPILER.match(name)
                else "common"
                if name in needed
                else "tools"
            )
            copy = self.carry(path, f"lib/{folder}/{name}")
            self.loaded += [copy] * (folder == "common")
        self.carry("/lib64/ld-linux-x86-64.so.2", "libexec/bin/ld.so")
        for name, path in zip(TOOLS, tools):
            self.carry(path, f"libexec/tools/{name}")
            self.wrap(f"tools/{name}", f'start_tool "$root/libexec/tools/{name}"')

    def add_placeholder(self, name, path):
        """Adds a library that lets programs start without `name`. It reports no version, which they check before any other call."""
        functions = re.findall(rf" [TW] ({NVIDIA.match(name)[1]}\w+)", output("nm", "-D", path))
        refuse = f'fputs("{name} is not installed\\n", stderr); exit(1);'
        source = "#include <stdio.h>\n#include <stdlib.h>\n" + "".join(
            f"long {function}(void) {{ {'return 0;' if function.endswith('GetVersion') else refuse} }}\n"
            for function in functions
        )
        output(
            *shlex.split(os.environ.get("CXX", "g++")),
            "-shared",
            "-fPIC",
            "-s",
            f"-Wl,--as-needed,--default-symver,-soname,{name}",
            "-x",
            "c",
            "-",
            "-o",
            self.place(f"lib/absent/{name}/{name}"),
            input=source,
        )

    def write_probes(self):
        """Lists a few files for start.sh: a system that can load these can load all."""
        newest = {}
        for path in sorted(self.loaded, key=lambda path: path.name != "train"):
            needs = output("objdump", "-p", path).partition("Version References")[2]
            for family, number in re.findall(r" (GLIBC|GLIBCXX|CXXABI|GCC|G?OMP)_([\d.]+)$", needs, re.M):
                if (version := [*map(int, number.split("."))]) > newest.get(family, [[]])[0]:
                    newest[family] = version, str(path.relative_to(self.root))
        self.place("lib/probes").write_text(
            "\n".join(sorted({"libexec/bin/train", *(name for _, name in newest.values())})) + "\n"
        )

    def add_licences(self, toolkit):
        """Copies the licences that dpkg and the CUDA toolkit provide. Returns the files for which there is none."""

        def spellings(path):
            return {str(path.resolve()), str(path.resolve()).removeprefix("/usr")}

        def query(*words):
            return (
                output("dpkg-query", *words, check=False, stderr=subprocess.DEVNULL)
                if shutil.which("dpkg-query")
                else ""
            )

        listing = query("-S", *(name for path in self.foreign for name in spellings(path)))
        owners = {path: package for package, path in re.findall(r"^([\w.+-]+)\S*: (/.*)", listing, re.M)}
        texts = {package: Path("/usr/share/doc", package, "copyright") for package in {*owners.values(), *COMPILED_IN}}
        texts = {package: path for package, path in texts.items() if path.exists()}
        unknown = [path.name for path in self.foreign if not any(owners.get(name) in texts for name in spellings(path))]
        index = (
            query("-W", "-f", "${Package}: source package ${source:Package} ${source:Version}\n", *texts)
            if texts
            else ""
        )
        if toolkit:
            found = [*Path(toolkit).glob("EULA.txt"), *Path(toolkit).glob("*/nvidia_cuda_runtime*/**/License.txt")]
            texts |= {"cuda-runtime": path for path in found}
            unknown += [] if found else ["the CUDA runtime"]
        texts |= {f"common-licenses/{path.name}": path for path in Path("/usr/share/common-licenses").glob("*")}
        for name, path in texts.items():
            shutil.copy(path, self.place(f"licences/{name}"))
        system = re.search(r'PRETTY_NAME="?([^"\n]*)', Path("/etc/os-release").read_text())[1]
        self.place("licences/INDEX").write_text(
            f"From {system}, which publishes the sources.\n\n{index}"
            + "".join(f"{name}: no licence found\n" for name in unknown)
        )
        return unknown


def cuda_requirement(toolkit):
    """Returns a sentence about the driver that the programs need. Any driver of the toolkit's major version will do."""
    if not toolkit:
        return "This bundle was built without CUDA."
    major = re.search(r"release (\d+)", output(Path(toolkit, "bin/nvcc"), "--version"))[1]
    return f"On the GPU's machine, nvidia-smi must show CUDA Version {major}.0 or later."


def fill(bundle, build, programs, toolkit):
    for program in programs:
        bundle.add_program(program, str(program.relative_to(build)))
    bundle.add_libraries(programs + bundle.add_mpi(build / "bin/train"))
    bundle.write_probes()
    for source in (
        path for pattern in SOURCES for path in ROOT.glob(pattern) if not path.stem.endswith(("_test", "_fixture"))
    ):
        shutil.copy(source, bundle.place(source.relative_to(ROOT)))
    bundle.place("README.md").write_text(
        (ROOT / "jobs/bundle/usage.md").read_text().replace("@CUDA@", cuda_requirement(toolkit))
    )
    bundle.wrap("gpu_day", "start_gpu_day")
    bundle.wrap("bin/python", "start_python")
    bundle.place("libexec/bin/revision").write_text(" ".join(gpu_run.revision()) + "\n")
    gpu_run.write_test_list(bundle.root)
    if unknown := bundle.add_licences(toolkit):
        print(
            f"bundle: licences/INDEX names {len(unknown)} files without a licence; add theirs before you pass the archive on"
        )


def main(arguments):
    parser = argparse.ArgumentParser(description="Pack programs for a machine without packages.")
    parser.add_argument("programs", nargs="+", type=Path, help="programs below the build folder")
    parser.add_argument("--build", required=True, type=Path, help="build folder")
    parser.add_argument("--out", required=True, type=Path, help="NAME.tar.xz, or NAME.tar for no compression")
    parser.add_argument("--toolkit", help="folder of the CUDA toolkit, for its version and licence")
    options = parser.parse_args(arguments)
    launch.catch_signals()
    try:
        with tempfile.TemporaryDirectory(dir=options.out.parent) as folder:
            fill(Bundle(Path(folder, "skewbench")), options.build, options.programs, options.toolkit)
            output(
                "tar",
                "-c",
                *["-I", XZ] * (options.out.suffix == ".xz"),
                "--sort=name",
                "--owner=0",
                "--group=0",
                "--mode=a+rX",
                "-f",
                "archive",
                "skewbench",
                cwd=folder,
            )
            os.replace(Path(folder, "archive"), options.out)
    except subprocess.CalledProcessError as error:
        sys.exit(f"bundle: {error.cmd[0]} ended with exit code {error.returncode}")
    except (OSError, Error) as error:
        sys.exit(f"bundle: {error}")
    print(f"{options.out}: {len(options.programs)} programs, {options.out.stat().st_size / 1e6:.1f} MB")
    print(cuda_requirement(options.toolkit))


if __name__ == "__main__":
    main(sys.argv[1:])
