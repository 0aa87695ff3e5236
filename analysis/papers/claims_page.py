"""Prints the verdicts of `make claims` as Markdown, from the committed CSVs alone: python -m skewbench.analysis.papers.claims_page [NAME ...]"""

import argparse
import collections
import functools
import signal
import sys

from skewbench import Error
from skewbench.analysis.papers import claims
from skewbench.analysis.sweeps import sweep_file
from skewbench.paths import ROOT


def stated_cases(path, lines):
    """Returns the cases of a sweep file without asking the driver. One that is among `lines`, from claims.recorded(), takes its name."""
    similar, cases = collections.defaultdict(list), {}
    for line in lines.values():
        similar[line.options["algorithm"], line.options["seed"]].append(line)
    for options in sweep_file.load(path).stated_cases():
        config = {name: str(value) for name, value in options.items()}
        candidates = similar[config.get("algorithm"), config.get("seed")]
        line = next((line for line in candidates if line.is_stated_by(options)), None)
        case = sweep_file.Case(
            line.name if line else str(options), options, line.options if line else config, stem="unused"
        )
        cases[case.text] = case
    return list(cases.values())


def page(paths, results):
    """Returns the count of verdicts and a table for each claim file. `results` is the folder above both CSVs."""
    lines = claims.recorded(results)
    found = claims.load(paths, functools.lru_cache(lambda path: stated_cases(path, lines)))
    runs = {name: line.run for name, line in lines.items()}
    return "\n\n".join([claims.tally(found, runs), *(claim.as_markdown(runs) for claim in found)])


def main():
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    parser = argparse.ArgumentParser(
        prog="analysis.claims_page", description="Print the verdicts on the papers' claims as Markdown."
    )
    parser.add_argument("names", nargs="*", help="names of claim files [all]")
    try:
        print(page(claims.files(ROOT / "jobs/claims", parser.parse_args().names), ROOT / "results"))
    except Error as error:
        sys.exit(f"{parser.prog}: {error}")


if __name__ == "__main__":
    main()
