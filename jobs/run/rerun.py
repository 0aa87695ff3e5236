"""Runs one line of the campaign's CSV again with the current driver, and compares the two runs (make rerun)."""

import argparse
import subprocess
import sys
import tempfile
from pathlib import Path

from skewbench import Error
from skewbench.analysis.report import layout
from skewbench.analysis.runs import results_file, stored
from skewbench.analysis.sweeps import sweep_file
from skewbench.paths import ROOT

SHOWN = ("step", "accuracy_mean", "accuracy_worst", "loss_of_average", "payload_bytes")  # at the last evaluation
ORIGIN = ("instruction_set", "compiler", "onednn")


def run_again(line, build, data):
    """Returns the line of another run of a line's case. Raises Error."""
    config = stored.run_of(line).config
    options = stored.as_options(config) | {"skew": sweep_file.stated_skew(config)} | ({"data": data} if data else {})
    if options["skew"].startswith("split:"):
        options["skew"] = sweep_file.split_file(options, build)
    with tempfile.TemporaryDirectory() as folder:
        result = Path(folder) / "rerun.h5"
        command = [
            sys.executable,
            ROOT / "jobs/train",
            "--build",
            build,
            *sweep_file.arguments(options),
            "--out",
            result,
        ]
        code = subprocess.run(command, stdout=subprocess.DEVNULL).returncode
        if not result.exists():
            raise Error(f"the driver ended with exit code {code} and no result")
        return stored.line_of(results_file.read_run(result))


def compare(lines):
    """Returns a table of the committed line and its rerun."""
    rows = [[f"last {column}", *(line[column].split()[-1] for line in lines)] for column in SHOWN]
    rows += [[column, *(line[column][:16] for line in lines)] for column in ("digest", "revision", *ORIGIN)]
    return layout.Block("", ["", "committed", "now"], [row for row in rows if row[1:] != ["nan", "nan"]], 1)


def main(arguments=None):
    parser = argparse.ArgumentParser(prog="rerun", description=__doc__)
    parser.add_argument("line", type=int, help="the line number, as `make table CELL=` prints it")
    parser.add_argument("--file", default=stored.PATH, help="a CSV of such lines [the campaign's]")
    parser.add_argument(
        "--build", default="build", type=lambda text: Path(text).resolve(), help="the build folder [build]"
    )
    parser.add_argument("--data", help="the folder of the datasets")
    options = parser.parse_args(arguments)
    if not Path(options.file).is_file():
        parser.error(f"there is no file {options.file}")
    try:
        lines = dict(enumerate(stored.read(options.file), 2))
        if not (line := lines.get(options.line)):
            raise Error(
                f"{sweep_file.relative(options.file)} has {len(lines)} runs from line 2 on, "
                f"and none in line {options.line}"
            )
        print(f"{line['case']}\ntook {line['core_seconds']} core-seconds; running it again\n", flush=True)
        again = run_again(line, options.build, options.data)
    except (Error, results_file.UnreadableResult, OSError) as error:
        print(f"rerun: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return 130
    print(layout.as_text(compare([line, again])))
    same = stored.same_digits(line, again)
    print(
        layout.wrap(
            "SAME BITS in every evaluation of every worker"
            if same
            else "DIFFERENT BITS. Another revision, instruction set, compiler or oneDNN may round differently; if one of them "
            "differs, compare the change with the spread of the cell's seeds."
        )
    )
    return int(not same)


if __name__ == "__main__":
    sys.exit(main())
