"""The last step of `make run`: trains one short case on the CPU and on the GPU, and compares the two.

It is silent on a machine without a GPU. A failure is printed, but does not fail `make run`.
Arguments are pairs of a training option and its value, such as --data DIR.
"""

from __future__ import annotations

import subprocess
import sys

from skewbench import Error, paths
from skewbench.launch import launch, processors
from skewbench.launch.progress import say
from skewbench.results.results_file import read_run
from skewbench.results.run import Run

FOLDER = paths.WORK / "results/bench/first_gpu"
CASE = {
    "--model": "lenet",
    "--workers": "4",
    "--batch": "32",
    "--init": "fan-in",
    "--lr": "0.005",
    "--epochs": "60steps",
    "--eval-every": "20steps",
    "--eval-samples": "200",
    "--eval-workers": "1",
    "--eval-full": "0",
}
TOLERANCE = 0.01  # relative, of the training loss up to the first evaluation; rounding differences grow later
TIMEOUT = 300  # seconds per run


def train(device: str, options: dict[str, str]) -> Run:
    """Trains on one rank, and replaces the earlier result and log of this device. Raises Error."""
    FOLDER.mkdir(parents=True, exist_ok=True)
    for earlier in FOLDER.glob(f"{device}.*"):
        earlier.unlink()
    result, log = FOLDER / f"{device}.h5", FOLDER / f"{device}.log"
    command = [str(paths.program("train")), "--device", device, "--out", str(result)]
    for option in options.items():
        command += option
    environment = launch.environment(on_device=device == "gpu")
    try:
        with open(log, "w") as output:
            code = subprocess.call(command, env=environment, stdout=output, stderr=output, timeout=TIMEOUT)
    except subprocess.TimeoutExpired:
        raise Error(f"the {device.upper()} run did not end within {TIMEOUT} s") from None
    if code:
        errors = [line for line in log.read_text(errors="replace").splitlines() if line.startswith("train: ")]
        ending = f"signal {-code}" if code < 0 else f"exit code {code}"
        raise Error(errors[0].removeprefix("train: ") if errors else f"the {device.upper()} run ended with {ending}")
    run = read_run(result)
    if run.diverged:
        raise Error(f"the {device.upper()} run diverged")
    return run


def samples_per_second(run: Run) -> float:
    """Returns the speed after the warm-up. It includes evaluations, whose timer also covers queued GPU work."""
    samples, seconds = run.rows["samples"], run.rows["seconds_total"]
    return float((samples[-1] - samples[1]) / (seconds[-1] - seconds[1]))


def compare(cpu: Run, gpu: Run) -> None:
    """Prints the losses, and the speeds if the losses agree. Raises Error if they do not."""
    expected, found = cpu.rows["train_loss"][1], gpu.rows["train_loss"][1]
    difference = abs(found - expected) / expected
    print(f"  GPU:   {gpu.environment['device']}")
    print(f"  loss:  CPU {expected:.5f}, GPU {found:.5f} (mean of the first {cpu.rows['step'][1]} steps)")
    if not difference <= TOLERANCE:
        raise Error(f"the losses differ by {100 * difference:.1f} %, more than {100 * TOLERANCE:g} %")
    print(f"         they agree: the relative difference is {difference:.1e}")
    if "on the CPU" in gpu.environment["device"]:
        print("  speed: not compared, because the GPU is emulated")
        return
    on_cpu, on_gpu = samples_per_second(cpu), samples_per_second(gpu)
    print(f"  speed: one CPU core {on_cpu:,.0f}, GPU {on_gpu:,.0f} samples/s ({on_gpu / on_cpu:.1f}x)")


def main(arguments: list[str]) -> None:
    """Runs the comparison if this machine has a GPU."""
    if not (processors.query_gpus("compute_cap") or processors.gpus()):
        return
    options = CASE | dict(zip(arguments[::2], arguments[1::2]))
    print(f"\nGPU check: {options['--model']} with {options['--workers']} workers, on both devices", flush=True)
    try:
        gpu = train("gpu", options)
        compare(train("cpu", options), gpu)
    except (Error, OSError) as error:
        say(f"GPU check FAILED: {error}")
        say(f"The CPU results above are not affected. Logs: {paths.relative(FOLDER)}/")
    else:
        say("Add `--device cuda` to train on the GPU. `make test-gpu` tests every kernel.")


if __name__ == "__main__":
    main(sys.argv[1:])
