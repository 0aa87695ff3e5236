"""Checks that a change leaves results as they were: make same-bits REVISION=main

Builds the revision in a git worktree and runs ten cases with both drivers, on the host and on CUDA kernels translated for the CPU.
Every dataset of the results must have the same bits, except for measured times.
"""

import argparse
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import h5py

from skewbench.paths import ROOT

COMMON = "--dataset synthetic:12x12x3,4,96,8 --batch 3 --epochs 3steps --eval-every 3steps --lr 0.01 --skew dirichlet:1 --trajectory"
CASES = [  # ranks, algorithm, model, further options
    (1, "d_psgd", "lenet", "--norm none --workers 3 --augment mirror+crop:2"),
    (2, "relaysgd", "lenet5", "--norm group --workers 4 --topology binary_tree --drop 0.2"),
    (2, "qg_dsgdm_n", "resnet20", "--norm evo_norm_first --workers 2 --topology chain"),
    (3, "gradient_tracking", "lenet5", "--norm batch --workers 4 --running-stats mixed --pixels 0..1"),
    (1, "all_reduce_sgd", "alexnet", "--norm none --workers 2 --topology complete --optimizer adam"),
    (2, "sgp", "mlp", "--workers 4 --topology exponential_one_peer"),
    (2, "choco", "mlp", "--workers 4 --codec top_k"),
    (1, "fedavg:every=2", "lenet5", "--norm batch_renorm --workers 3 --topology complete"),
    (3, "dgc", "logistic", "--workers 3 --topology complete"),
    (2, "splitnn", "lenet5", "--norm batch --running-stats frozen --workers 3 --topology star"),
]


def run(*command):
    """Returns the output of a command. Exits with that output if the command fails."""
    done = subprocess.run(
        list(map(str, command)), cwd=ROOT, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    )
    if done.returncode:
        sys.exit(f"{done.stdout}same_bits: '{' '.join(done.args)}' ended with exit code {done.returncode}")
    return done.stdout.strip()


def build_revision(revision, build, with_cuda):
    """Returns the build folder of a revision, with its driver up to date."""
    tree = build / "same_bits" / run("git", "rev-parse", "--short=12", "--verify", f"{revision}^{{commit}}")
    if not tree.exists():
        run("git", "worktree", "add", "--force", "--detach", tree, tree.name)
    print(f"building {tree.name}", flush=True)
    targets = ["build/cuda_on_cpu/bin/train"] if with_cuda else ["NVCC="]
    run("make", "-C", tree, f"-j{len(os.sched_getaffinity(0))}", "BUILD=build", "build/bin/train", *targets)
    return tree / "build"


def train(build, device, ranks, algorithm, model, options):
    """Runs a case and returns {dataset: bytes}."""
    found = {}
    with tempfile.TemporaryDirectory() as folder:
        run(
            ROOT / "jobs/train",
            "--build",
            build / "cuda_on_cpu" if device == "cuda" else build,
            "--ranks",
            ranks,
            "--device",
            device,
            "--algorithm",
            algorithm,
            "--model",
            model,
            *COMMON.split(),
            *options.split(),
            "--out",
            f"{folder}/run.h5",
        )
        with h5py.File(f"{folder}/run.h5") as file:
            file.visititems(
                lambda name, item: found.update({name: item[()].tobytes()}) if isinstance(item, h5py.Dataset) else None
            )
    return {name: bits for name, bits in found.items() if not name.startswith("seconds_")}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("revision", help="a git revision, or its build folder")
    parser.add_argument(
        "--build", default="build", type=lambda text: Path(text).resolve(), help="the build folder [build]"
    )
    parser.add_argument(
        "--devices", nargs="+", choices=("host", "cuda"), default=["host"], help="where the cases run [host]"
    )
    options = parser.parse_args()
    os.environ.setdefault("SKEWBENCH_CUDA_CHECKS", "0")  # the tests check memory accesses; here that only costs time
    before, failed = Path(options.revision).resolve(), 0
    if not (before / "bin/train").exists():
        before = build_revision(options.revision, options.build, "cuda" in options.devices)
    for device in options.devices:
        for case in CASES:
            old, present = (train(build, device, *case) for build in (before, options.build))
            different = sorted(name for name in old | present if old.get(name) != present.get(name))
            verdict = f"DIFFERENT: {', '.join(different)}" if different else f"same bits in {len(old)} datasets"
            print(f"{device:<6}{case[1]:<19}{case[2]:<10}ranks {case[0]}  {verdict}", flush=True)
            failed += bool(different)
    sys.exit(f"same_bits: {failed} cases differ" if failed else 0)


if __name__ == "__main__":
    main()
