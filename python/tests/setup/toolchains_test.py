"""Builds with other toolchains, trains, and compares the results with those of the main build.

The oldest and the newest supported one come from conda-forge, and each downloads over 1 GB. A Cray is simulated with
clang++ and MPICH, and Arm with QEMU. The build folders BUILD-NAME are kept, so a second run is incremental.
"""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import h5py
import numpy as np
import pytest

from skewbench.hdf5_file import read_attributes
from skewbench.launch import mpi_launcher, processors
from skewbench.paths import BUILD, ROOT
from tests.fixture import write_file

CONDAS = ("micromamba", "mamba", "conda", os.environ.get("MAMBA_EXE", ""), os.environ.get("CONDA_EXE", ""))
CASE = "--dataset synthetic:8x8x3,4,8,8 --model resnet20 --norm group --workers 2 --batch 2 --epochs 1 --eval-samples 8"
# Little optimisation shortens the builds.
QUICK_BUILD = "CMAKE_OPTIONS=" + " ".join(
    f"-DOPTIMIZE_{level}=-O0" for level in ("cold", "thin", "reference", "translated")
)
IMAGES = (
    "--dataset synthetic:12x12x3,4,96,8 --model lenet5 --workers 4 --batch 3 --lr 0.01 --epochs 3steps --trajectory"
)
GOSSIP = "--operations gossip,gossip:int8 --topologies ring --workers 4 --sizes 4K"
ARM_LIBRARIES = "libopenmpi-dev libhdf5-dev libdnnl-dev libfmt-dev libcli11-dev zlib1g-dev"
SRUN = """#!/bin/bash
while [[ $1 = -* ]]; do
  case $1 in --ntasks | -n) ranks=$2; shift ;; --ntasks=*) ranks=${1#*=} ;; -np) exit 1 ;; esac
  shift
done
echo "${1##*/} on $ranks" >>srun.log
exec mpiexec.hydra -launcher fork -rmk user -np "$ranks" "$@"
"""

pytestmark = [
    pytest.mark.full,
    pytest.mark.skipif(" " in str(BUILD), reason="other toolchains need a path without blanks"),
]


def build_programs(call, build, cuda, packages):
    """Installs a toolchain into build/deps, builds with it, and returns make's output."""
    if not any(map(shutil.which, CONDAS)):
        pytest.skip("there is no conda, mamba or micromamba")
    if os.environ.get("CONDA") == "no":
        pytest.skip("CONDA=no forbids installing toolchains")
    make = ["make", f"BUILD={build}", f"DEPS={build}/deps", "CXX=g++", "MPICXX=mpicxx", "NVCC=nvcc", "WERROR="]
    make.append(f"{QUICK_BUILD} -DOPTIMIZE_compute=-Og")
    call(*make, "deps", f"CUDA={cuda}", f"PACKAGES={packages}", cwd=ROOT, timeout=None)
    output = call(*make, "build", "APT=no", cwd=ROOT, timeout=None)
    call(*make, f"{build}/cuda_on_cpu/bin/train", cwd=ROOT, timeout=None)
    return output


def check_training(call, build, folder):
    """The CPU kernels and the emulated CUDA kernels of `build` must give the losses of the main build."""
    call(BUILD / "bin/skewbench", "train", *CASE.split(), "--out", "expected.h5")
    call(build / "bin/skewbench", "train", *CASE.split(), "--ranks", "2", "--out", "host.h5")
    emulated = build / "cuda_on_cpu/bin/train"
    command = [emulated, *CASE.split(), "--device", "cuda", "--out", "cuda.h5"]
    call(*mpi_launcher.find_launcher(emulated).start(command, ranks=1, bind=False), SKEWBENCH_CUDA_CHECKS="0")
    for name in ("host.h5", "cuda.h5"):
        with h5py.File(folder / name) as got, h5py.File(folder / "expected.h5") as expected:
            np.testing.assert_allclose(got["loss"][-1], expected["loss"][-1], rtol=1e-3, equal_nan=False, err_msg=name)


def test_oldest_toolchain(call, folder):
    build = Path(f"{BUILD}-oldest")
    packages = "gxx=16 openmpi=4 fmt=8 cudnn=8 python=3.9 hdf5=1.12.*=nompi* onednn=2.*=*omp*"
    output = build_programs(call, build, "12.0", packages)
    assert re.search(r"(?s)GNU 16\..*fmt 8\..*CUDA +12\.0.*cuDNN +8\..*NCCL +2\.", output), output
    check_training(call, build, folder)


def test_newest_toolchain(call, folder):
    build = Path(f"{BUILD}-newest")
    packages = "gxx>=16 openmpi=5 fmt=12 cudnn=9 python=3.14 cuda-nvtx-dev"
    output = build_programs(call, build, "13", packages)
    assert re.search(r"(?s)fmt 12\..*CUDA +13\..*cuDNN +9\..*NCCL +2\.", output), output
    check_training(call, build, folder)


def require_packages(*names):
    """Skips the test unless these Debian packages are installed."""
    for name in names:
        if processors.cached_output("dpkg-query", "-Wf", "${db:Status-Status}", name) != "installed":
            pytest.skip(f"needs Debian's packages {' '.join(names)}")


def build_drivers(call, build, *settings, **variables):
    """Builds train and comm_bench without CUDA, and returns make's output."""
    targets = [f"{build}/bin/train", f"{build}/bin/comm_bench"]
    return call("make", f"BUILD={build}", "DEPS=", *settings, *targets, cwd=ROOT, timeout=None, **variables)


def simulate_cray(call, site):
    """Writes a CC and an srun into the folder `site`, and returns a PATH that begins with them.

    CC is clang++ with MPICH, and also links an empty library with the name of Cray's. srun calls MPICH's launcher.
    """
    mpich = call("pkg-config", "--cflags-only-I", "mpich").strip()
    libraries = f"-L{site} -Wl,-rpath,{site} -Wl,--no-as-needed -l:libmpi_gnu_123.so.12 -lmpich"
    write_file(
        site / "CC", f'#!/bin/sh\nexec clang++-22 -Qunused-arguments {mpich} "$@" {libraries}\n', executable=True
    )
    write_file(site / "srun", SRUN, executable=True)
    call("clang++-22", "-shared", "-x", "c++", "/dev/null", "-o", site / "libmpi_gnu_123.so.12")
    return f"{site}:{os.environ['PATH']}"


def unpack_arm_libraries(call, root):
    """Unpacks Debian's libraries for arm64 into `root`. Installing them would remove the host's Open MPI."""
    state = root / "apt"
    (state / "partial").mkdir(parents=True, exist_ok=True)
    settings = ["APT::Architecture=arm64", "APT::Architectures=arm64", "Dir::State::status=/dev/null"]
    settings += ["Debug::NoLocking=1", f"Dir::State::lists={state}", f"Dir::Cache={state}", "Dir::Cache::archives=."]
    apt = ["apt-get", "-qq", *(f"-o{setting}" for setting in settings)]
    subprocess.run([*apt, "update"])  # a third-party source may fail without harm
    call(*apt, "install", "--download-only", "--no-install-recommends", *ARM_LIBRARIES.split(), timeout=None)
    for package in state.glob("*.deb"):
        call("dpkg-deb", "--extract", package, root)
    for link in filter(Path.is_symlink, list(root.rglob("*"))):
        target = os.readlink(link)
        if os.path.isabs(target):
            link.unlink()
            link.symlink_to(f"{root}{target}")
    shutil.rmtree(state)


def cross_compile(call, build):
    """Builds for aarch64, and returns the folder with its libraries."""
    root = build / "arm64"
    lib = root / "usr/lib/aarch64-linux-gnu"
    compiler = root / "mpicxx"
    if not compiler.exists():
        unpack_arm_libraries(call, root)
        flags = f"--sysroot={root} -isystem {lib}/openmpi/include -L{lib}/openmpi/lib"
        flags += f" -Wl,-rpath-link,{lib}:{root}/lib/aarch64-linux-gnu"
        write_file(compiler, f'#!/bin/sh\nexec aarch64-linux-gnu-g++-16 {flags} "$@" -lmpi\n', executable=True)
    cross = f"-DCMAKE_SYSTEM_NAME=Linux -DCMAKE_SYSROOT={root} -DCMAKE_FIND_ROOT_PATH_MODE_PROGRAM=NEVER"
    settings = [
        f"CXX={compiler}",
        f"MPICXX={compiler}",
        "MARCH=armv8-a",
        f"{QUICK_BUILD} -DOPTIMIZE_compute=-O1 {cross}",
    ]
    build_drivers(call, build, *settings)
    return root


def result(path):
    """Returns the parameters after each step, and the recorded environment."""
    with h5py.File(path) as file:
        return file["trajectory"][()], read_attributes(file["environment"])


def test_a_cray_with_clang_builds_trains_benchmarks_and_submits(call, folder, monkeypatch):
    for name in ("CXX", "MPICXX", "MPIRUN"):
        monkeypatch.delenv(name, raising=False)
    require_packages("clang-22", "libomp-22-dev", "libmpich-dev", "pkg-config")
    build = Path(f"{BUILD}-cray")
    path = simulate_cray(call, build / "cray")
    assert re.search(r"Clang \S+\s+\S+/CC\s+MPI\s+\S+/CC\n", build_drivers(call, build, PATH=path))

    def skewbench(words, **variables):
        return call(sys.executable, "-m", "skewbench", *words.split(), PATH=path, SKEWBENCH_BUILD=build, **variables)

    call(BUILD / "bin/train", *IMAGES.split(), "--out", "expected.h5")
    skewbench(f"train {IMAGES} --ranks 2 --threads 2 --out cray.h5", SLURM_JOB_ID="1")
    parameters, environment = result(folder / "cray.h5")
    assert "clang" in environment["compiler"].lower()
    np.testing.assert_allclose(parameters, result(folder / "expected.h5")[0], rtol=0, atol=1e-6, equal_nan=False)

    write_file(folder / "cray.toml", 'time = "10:00"\nranks-per-node = 2\n')
    write_file(folder / "s.toml", 'name = "s"\n[[grid]]\ndataset = "quadratics"\nworkers = 2\nepochs = 5\n')
    for name in ("sbatch", "squeue", "scontrol"):
        write_file(folder / name, "#!/bin/sh\n[ $1 != --parsable ] || echo 7\n", executable=True)
    path = f"{folder}:{path}"
    for words in ("train", "sweep run s.toml", "bench comm"):
        assert re.search("^srun ", skewbench(f"{words} --dry-run"), re.M)
    skewbench("sweep submit s.toml --cluster cray.toml")
    skewbench(f"bench comm --cluster cray.toml {GOSSIP}")
    for script in folder.glob("results/**/*.sh"):
        if "#SBATCH" in script.read_text():
            call("bash", script, PATH=path)
    assert any(folder.glob("results/runs/s/*.h5")) and any(folder.glob("results/bench/*.h5"))
    assert sorted((folder / "srun.log").read_text().splitlines()) == ["comm_bench on 2", "train on 2", "train on 2"]


def test_arm_gives_the_results_of_x86(call, folder):
    require_packages("g++-16-aarch64-linux-gnu", "qemu-user", "openmpi-bin")
    if "\nID=debian\n" not in Path("/etc/os-release").read_text() or os.uname().machine != "x86_64":
        pytest.skip("needs Debian on x86-64, whose package sources also serve arm64")
    build = Path(f"{BUILD}-arm")
    root = cross_compile(call, build)
    launcher = mpi_launcher.Launcher(["/usr/bin/mpirun.openmpi"], mpi_launcher.OPENMPI)

    def emulate(processor, program, words):
        command = ["qemu-aarch64", "-cpu", processor, "-L", root, build / "bin" / program, *words.split()]
        return call(*launcher.start(command, ranks=2, bind=False))

    # Only the last case uses oneDNN and lanes.h, which round differently.
    for case, processor, instruction_set, tolerance in (
        ("--dataset quadratics --epochs 20 --workers 4 --trajectory", "max,sve256=on", "SVE-256", 0),
        (f"{IMAGES} --kernels ref --codec int8", "neoverse-n1", "NEON", 0),
        (IMAGES, "neoverse-n1", "NEON", 1e-6),
    ):
        call(BUILD / "bin/train", *case.split(), "--out", "x86.h5")
        emulate(processor, "train", f"{case} --out arm.h5")
        parameters, environment = result(folder / "arm.h5")
        assert environment["instruction_set"] == instruction_set
        np.testing.assert_allclose(parameters, result(folder / "x86.h5")[0], rtol=0, atol=tolerance, equal_nan=False)
        for name in ("arm.h5", "x86.h5"):
            (folder / name).unlink()
    assert "4 KiB" in emulate("neoverse-n1", "comm_bench", GOSSIP)  # it fails if a row is incorrect
