"""Chooses the interpreter of PyTorch tasks (`make python`): python -m skewbench.jobs.setup.python_setup [--build build] [--python INTERPRETER]

Writes BUILD/bin/python, a script that starts the interpreter with bench/python on its import path. The driver starts that script.
"""

import argparse
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from skewbench.paths import ROOT

PIP_INSTALL = ("install", "-q", "--disable-pip-version-check", "--no-input", "--no-compile", "--prefer-binary")

# Runs in the user's interpreter. `missing` lists what skewbench.train and skewbench.read need.
DESCRIBE = """
import json, os, sys, sysconfig
if sys.version_info < (3, 9):
    sys.exit("Python %d.%d is older than 3.9" % sys.version_info[:2])
from importlib import metadata, util
import torch
site = sysconfig.get_path("purelib")
is_managed = sys.prefix == sys.base_prefix and os.path.exists(sysconfig.get_path("stdlib") + "/EXTERNALLY-MANAGED")
needed = ["numpy", "pandas", "cloudpickle"]
print(json.dumps(dict(
    executable=sys.executable, torch=torch.__version__, site=site, path=sys.path[1:], has_pip=bool(util.find_spec("pip")),
    may_change=os.access(site, os.W_OK) and not is_managed, missing=[name for name in needed if not util.find_spec(name)],
    versions={each.metadata["Name"]: each.version for each in list(metadata.distributions())[::-1]})))
"""

# Paths into the build folder are relative, so that it can be moved or installed.
WRAPPER = """#!/bin/sh
# The interpreter of PyTorch tasks, written by `make python`.
self=$(readlink -f -- "$0")
build=${{self%/*/*}}
package=${{build%/*}}/bench/python
[ -d "$package" ] || package={package}
export SKEWBENCH_BUILD="${{SKEWBENCH_BUILD:-$build}}" PYTHONPATH="$package${{PYTHONPATH:+:$PYTHONPATH}}"{path}
exec {python} "$@"
"""


def output(*command, text=None):
    """Returns what a command prints. Raises RuntimeError with its last message if it fails."""
    done = subprocess.run(command, input=text, capture_output=True, text=True, errors="replace")
    if done.returncode:
        reason = done.stderr.strip().rpartition("\n")[2] or f"exit code {done.returncode}"
        raise RuntimeError(f"{command[0]} failed: {reason}")
    return done.stdout


def build_cuda_stub(site):
    """Builds a stub for the 2 GB of NVIDIA libraries that PyPI's x86-64 PyTorch links but never calls on a CPU. Every function of the
    stub returns 100, CUDA's code for "no device", or that error's text."""
    names, libraries = {}, set()
    for library in (site / "torch/lib").glob("*.so"):
        for symbol in output("nm", "-D", "--undefined-only", library).split():
            name, _, version = symbol.partition("@")
            if re.match(r"__cuda|cu|nccl|nvrtc|nvshmem", name):
                names.setdefault(version, set()).add(name)
        libraries |= set(re.findall(r"NEEDED +(lib(?:cu|nccl|nvrtc|nvshmem)\S+)", output("objdump", "-p", library)))
    if not libraries:
        return
    folder = site / "nvidia/cu13/lib"  # where PyTorch looks for them first
    folder.mkdir(parents=True)
    versions = folder / "versions"
    versions.write_text(
        "".join(f"{version} {{ global: {'; '.join(sorted(of))}; }};\n" for version, of in names.items() if version)
    )
    returns_text = re.compile(r"(?!cuGet)\w+GetError(String|Name)$")
    source = "".join(
        f'const char* {name}(void) {{ return "no CUDA device"; }}\n'
        if returns_text.match(name)
        else f"int {name}(void) {{ return 100; }}\n"
        for name in sorted(set().union(*names.values()))
    )
    output(
        os.environ.get("CC", "gcc"),
        "-w",
        "-fno-builtin",
        "-shared",
        "-fPIC",
        f"-Wl,--version-script={versions}",
        "-o",
        folder / "none.so",
        "-x",
        "c",
        "-",
        text=source,
    )
    for name in libraries:
        (folder / name).symlink_to("none.so")


def pytorch(build, with_cuda=False):
    """Installs PyTorch into BUILD/pytorch or BUILD/pytorch_cuda if necessary, and returns its Python. Raises RuntimeError."""
    folder, wanted = build / ("pytorch_cuda" if with_cuda else "pytorch"), ROOT / "jobs/setup/pytorch.txt"
    python, stamp = folder / "bin/python", folder / "requirements"
    if not python.exists() or not is_copy(stamp, wanted):
        if os.environ.get("PIP") == "no":
            raise RuntimeError("PIP=no forbids installing PyTorch; make python PYTHON=PATH uses your own")
        size = "4.6 GB on disk" if with_cuda else "535 MB to download, 1.3 GB on disk"
        print(f"# Installing PyTorch into {os.path.relpath(folder)}: {size}", flush=True)
        shutil.rmtree(folder, ignore_errors=True)
        output(build / "venv/bin/python", "-m", "venv", folder)
        output(
            python, "-I", "-m", "pip", *PIP_INSTALL, "--no-user", *([] if with_cuda else ["--no-deps"]), "-r", wanted
        )
        if not with_cuda:
            build_cuda_stub(site_packages(folder))
        output(python, "-I", "-c", "import torch")
        shutil.copy(wanted, stamp)
    return python


def is_copy(stamp, file):
    return stamp.exists() and stamp.read_bytes() == file.read_bytes()


def site_packages(environment):
    return next(environment.glob("lib/python*/site-packages"))


def prepare_ours(build):
    """Completes BUILD/pytorch for tasks and their tests, and returns its Python."""
    python, wanted, stamp = pytorch(build), ROOT / "jobs/setup/pytorch_tasks.txt", build / "pytorch/pytorch_tasks"
    if not is_copy(stamp, wanted):
        print(f"# Installing {wanted.relative_to(ROOT)} into {os.path.relpath(stamp.parent)}", flush=True)
        output(python, "-I", "-m", "pip", *PIP_INSTALL, "--no-user", "-r", wanted)
        shutil.copy(wanted, stamp)
    return python


def prepare_users(name, build):
    """Makes the package importable in the user's interpreter and returns the Python to start. Raises RuntimeError without PyTorch.

    An environment that is read-only or belongs to the system stays untouched: BUILD/overlay extends it.
    """
    if not (command := shutil.which(os.path.expanduser(name))):
        raise RuntimeError(f"PYTHON={name} is not a program; name the python of an environment that has PyTorch")
    try:
        found = json.loads(output(command, "-c", DESCRIBE).strip().rpartition("\n")[2])
    except ValueError:
        raise RuntimeError(f"PYTHON={name} is not a Python interpreter") from None
    python = Path(found["executable"])
    if found["may_change"]:
        link = Path(found["site"]) / "skewbench.pth"
        link.write_bytes(bytes(ROOT / "bench/python") + b"\n")
        print(f"python: wrote {link}")
    else:
        print(f"python: {python} is managed or read-only, so it stays as it is")
        output(python, "-m", "venv", "--clear", "--without-pip", build / "overlay")
        lines = (f"import site; site.addsitedir({folder!a})\n" for folder in found["path"])
        (site_packages(build / "overlay") / "base.pth").write_text("".join(lines))
        python = build / "overlay/bin/python"
    try:
        add_missing(python, found)
    except RuntimeError as error:
        print(
            f"python: --task works, but skewbench.train and read lack {', '.join(found['missing'])}: {error}",
            file=sys.stderr,
        )
    return python


def add_missing(python, found):
    """Installs the missing packages of the description `found`. Constraints keep pip from replacing any installed package."""
    if not found["missing"]:
        return
    if os.environ.get("PIP") == "no":
        raise RuntimeError("PIP=no forbids installing them")
    print(f"python: installing {', '.join(found['missing'])}", flush=True)
    pins = {re.sub(r"[-_.]+", "-", name.lower()): f"==={version}" for name, version in found["versions"].items()}
    if re.match(r"1\.|2\.[012]\.", found["torch"]):  # built against NumPy 1
        pins.setdefault("numpy", "<2")
    pip = (python, "-m", "pip") if found["has_pip"] else (sys.executable, "-m", "pip", "--python", python)
    with tempfile.NamedTemporaryFile("w", suffix=".txt") as constraints:
        print(*(name + pin for name, pin in pins.items()), sep="\n", file=constraints, flush=True)
        output(*pip, *PIP_INSTALL, "--no-user", "-c", constraints.name, *found["missing"])


def write_wrapper(build, python, path=""):
    """Writes BUILD/bin/python. It keeps `path`, the PYTHONPATH through which cluster modules provide PyTorch."""
    word = f'"$build/{python.relative_to(build)}"' if python.is_relative_to(build) else shlex.quote(str(python))
    text = WRAPPER.format(
        package=shlex.quote(str(ROOT / "bench/python")), path=path and shlex.quote(f":{path}"), python=word
    )
    partial = build / "bin/python.partial"
    partial.parent.mkdir(parents=True, exist_ok=True)
    partial.write_bytes(os.fsencode(text))
    partial.chmod(0o755)
    partial.replace(build / "bin/python")


def main(arguments):
    parser = argparse.ArgumentParser(description="Choose the interpreter of PyTorch tasks.")
    parser.add_argument("--build", default="build", help="build folder [build]")
    parser.add_argument("--python", help="an interpreter that has PyTorch [install one into BUILD/pytorch]")
    parser.add_argument(
        "--for-tests", action="store_true", help="keep an earlier choice, and succeed even without PyTorch"
    )
    options = parser.parse_args(arguments)
    build = Path(options.build).resolve()
    wrapper = build / "bin/python"
    if options.for_tests and wrapper.exists() and b"$build/pytorch/" not in wrapper.read_bytes():
        return
    try:
        if options.python:
            write_wrapper(build, prepare_users(options.python, build), os.environ.get("PYTHONPATH", ""))
        else:
            write_wrapper(build, prepare_ours(build))
    except (RuntimeError, OSError) as error:
        if not options.for_tests:
            sys.exit(f"python: {error}")
        wrapper.unlink(missing_ok=True)
        print(f"python: the tests of PyTorch tasks will be skipped: {error}")
    if not options.for_tests:
        print(f"python: ready; {options.build}/bin/python runs tasks and can import skewbench")


if __name__ == "__main__":
    main(sys.argv[1:])
