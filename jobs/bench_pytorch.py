"""Training steps here and in PyTorch, side by side: python jobs/bench_pytorch.py [--build build] [--batch 32] [--repetitions 15]

The same networks, batch and optimiser, each on one thread, taking turns in one run: build/bin/bench_train --turns and
jobs/pytorch_steps.py. PyTorch comes into BUILD/pytorch, which is made at the first start.
"""

import argparse
import os
import re
import shutil
import statistics
import subprocess
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from jobs import launch

JOBS = Path(__file__).resolve().parent
NETWORKS = ["resnet20/group", "lenet/group", "vgg11/none", "resnet18/group"]  # model/norm
REQUIREMENTS = JOBS / "setup/pytorch.txt"
TURN_SECONDS = 0.3


def output(*command, text=None):
    return subprocess.run(command, input=text, stdout=subprocess.PIPE, text=True, check=True).stdout


def stand_in_for_cuda(site):
    """PyPI's PyTorch for x86-64 is linked with 2 GB of NVIDIA's libraries, which training on a CPU never calls. One library stands in for
    all of them: its functions return 100, which is CUDA's "no device"."""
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
    versions.write_text("".join(f"{version} {{ global: {'; '.join(sorted(of))}; }};\n" for version, of in names.items() if version))
    source = "".join(f"int {name}(void) {{ return 100; }}\n" for name in sorted(set().union(*names.values())))
    output(os.environ.get("CC", "gcc"), "-w", "-fno-builtin", "-shared", "-fPIC", f"-Wl,--version-script={versions}",
           "-o", folder / "none.so", "-x", "c", "-", text=source)
    for name in libraries:
        (folder / name).symlink_to("none.so")


def pytorch(build):
    """The Python of an environment with PyTorch. Raises CalledProcessError after pip or the compiler has said why."""
    folder = build / "pytorch"
    stamp = folder / "requirements"
    if not stamp.exists() or stamp.read_text() != REQUIREMENTS.read_text():
        print(f"# PyTorch comes from PyPI into {os.path.relpath(folder)}: 535 MB to download, 1.3 GB on disk, once", flush=True)
        shutil.rmtree(folder, ignore_errors=True)
        output(build / "venv/bin/python", "-m", "venv", folder)
        output(folder / "bin/python", "-m", "pip", "install", "-q", "--disable-pip-version-check", "--no-input", "--no-deps",
               "-r", REQUIREMENTS)
        stand_in_for_cuda(next(folder.glob("lib/python*/site-packages")))
        stamp.write_text(REQUIREMENTS.read_text())
    return folder / "bin/python"


class Turns:
    """A program that takes training steps when it is told how many, and says how long one took."""

    def __init__(self, *command):
        self.process = subprocess.Popen([str(part) for part in command], env=launch.environment(), stdin=subprocess.PIPE,
                                        stdout=subprocess.PIPE, text=True, start_new_session=True)
        while (line := self.read()).startswith("#"):  # its heading
            pass
        self.facts = [int(word) for word in line.split()]

    def read(self):
        line = self.process.stdout.readline()
        if not line:
            raise RuntimeError(f"{self.process.args[0]} ended with exit code {self.process.wait()}")
        return line.rstrip()

    def end(self):
        self.process.stdin.close()  # both programs end with it
        try:
            self.process.wait(5)
        except subprocess.TimeoutExpired:
            pass
        launch.end(self.process)

    def step(self, count):
        print(count, file=self.process.stdin, flush=True)
        return float(self.read())


def compare(network, bench, python, options):
    model, both = network.split("/")[0], []
    try:
        both.append(Turns(bench, "--turns", "--model", model, "--batch", options.batch))
        both.append(Turns(python, "-W", "ignore", JOBS / "pytorch_steps.py", model, options.batch))
        (parameters, flops, peak), (others,) = (side.facts for side in both)
        if parameters != others:
            raise RuntimeError(f"{model} has {parameters} parameters here and {others} in PyTorch: these are two networks")
        for side in both:
            side.step(1)  # makes plans
        counts = [max(1, round(TURN_SECONDS / side.step(1))) for side in both]
        seconds = [[side.step(count) for side, count in zip(both, counts)] for _ in range(options.repetitions)]
    finally:
        for side in both:
            side.end()
    here, there = (options.batch / statistics.median(column) for column in zip(*seconds))
    ratio = statistics.median(torch / own for own, torch in seconds)
    print(f"{network:<18}{here:>10.0f}{there:>10.0f}{ratio:>8.2f}{100 * here * flops / peak:>10.0f}", flush=True)


def main(arguments):
    parser = argparse.ArgumentParser(description="training steps here and in PyTorch, side by side")
    parser.add_argument("--build", default="build", help="the build folder [build]")
    parser.add_argument("--batch", type=int, default=32, help="samples a step [32]")
    parser.add_argument("--repetitions", type=int, default=15, help="medians are of so many turns [15]")
    options = parser.parse_args(arguments)
    launch.catch_signals()  # exits through compare(), which ends both
    build = Path(options.build).resolve()
    try:
        python = pytorch(build)
        version = output(python, "-W", "ignore", "-c", "import torch; print(torch.__version__)").strip()
        processor = re.search(r"^model name\s*: (.*)", Path("/proc/cpuinfo").read_text(), re.M)
        print(f"# {processor[1] if processor else 'unknown processor'}; PyTorch {version}, channels last")
        print(f"# one thread each, batch {options.batch}, by turns, medians of {options.repetitions}")
        print(f"{'# samples/s':<18}{'here':>10}{'PyTorch':>10}{'ratio':>8}{'% of peak':>10}")
        for network in NETWORKS:
            compare(network, build / "bin/bench_train", python, options)
    except subprocess.CalledProcessError as error:
        sys.exit(f"bench_pytorch: {' '.join(map(str, error.cmd[:5]))} ... ended with exit code {error.returncode}")
    except RuntimeError as error:
        sys.exit(f"bench_pytorch: {error}")
    print("# % of peak: of the core's fused multiply-adds, measured in the same run; taps on the padding count as work.")


if __name__ == "__main__":
    main(sys.argv[1:])
