"""Times a round of FedAvg with 10 members, among 10 workers and among 1,000."""

import statistics
import tempfile
from pathlib import Path

import click
import h5py

import skewbench

MEMBERS = 10
STEPS = 1000
REPETITIONS = 5


def milliseconds_per_round(model: str, local_steps: int, workers: int) -> float:
    """Trains once on Fashion-MNIST, and returns the mean time of a round without the evaluations."""
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder) / "run.h5"
        skewbench.train(
            model=model,
            workers=workers,
            topology="complete",
            algorithm=f"fedavg:every={local_steps},fraction={MEMBERS / workers}",
            batch=10,
            lr=0.001,
            epochs=f"{STEPS}steps",
            eval_every=f"{STEPS}steps",
            eval_workers=1,
            ranks=1,
            out=file,
            progress=False,
        )
        with h5py.File(file) as result:
            first, last = result["seconds_total"][:] - result["seconds_evaluation"][:, 0]
    rounds = STEPS / local_steps
    return 1000 * (last - first) / rounds


@click.command()
def main() -> None:
    """Print the time of a round for each model and number of local steps."""
    print(f"# ms a round of {MEMBERS} members; one rank, batch 10, medians of {REPETITIONS}")
    print("# model   steps  among 10  among 1,000  ratio")
    for model in ("logistic", "mlp"):
        for local_steps in (1, 5, 20):
            times = {10: [], 1000: []}
            for _ in range(REPETITIONS):
                for workers in times:
                    times[workers].append(milliseconds_per_round(model, local_steps, workers))
            few, many = statistics.median(times[10]), statistics.median(times[1000])
            print(f"{model:9} {local_steps:5} {few:9.2f} {many:12.2f} {many / few:6.2f}", flush=True)


if __name__ == "__main__":
    main()
