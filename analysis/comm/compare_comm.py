"""Compares two results of comm_bench row by row: make compare-comm A=FILE.h5 B=FILE.h5

Each median has a 95 % confidence interval (t_low_s to t_high_s). The interval of B / A runs from B low / A high to B high / A low:
    SAME      it is entirely within 5 % of 1
    FASTER    it is entirely below 1, so B takes less time
    SLOWER    it is entirely above 1
    UNCLEAR   it contains 1 and is wider (measure for longer), or there were more ranks than cores
The intervals reflect variation within a run, not between runs.
"""

import argparse
import collections
import signal
import sys
import textwrap

from skewbench.analysis.comm import comm_results
from skewbench.analysis.report import layout, result_table
from skewbench.analysis.runs.results_file import UnreadableResult

SAME_WITHIN = 1.05
WORDS = ("FASTER", "SLOWER", "SAME", "UNCLEAR")


def main(arguments=None):
    parser = argparse.ArgumentParser(prog="analysis.compare_comm", description=__doc__.splitlines()[0])
    parser.add_argument("a", metavar="A.h5")
    parser.add_argument("b", metavar="B.h5")
    options = parser.parse_args(arguments)
    try:
        print(comparison(comm_results.read(options.a), comm_results.read(options.b)))
    except UnreadableResult as error:
        print(f"compare-comm: {error}", file=sys.stderr)
        return 1
    return 0


def ratio_of(a, b):
    """Returns the lower and upper bound of b's time divided by a's."""
    return b["t_low_s"] / a["t_high_s"], b["t_high_s"] / a["t_low_s"]


def word_for(low, high):
    if 1 / SAME_WITHIN <= low and high <= SAME_WITHIN:
        return "SAME"
    return "FASTER" if high < 1 else "SLOWER" if low > 1 else "UNCLEAR"


def comparison(a, b):
    """Returns the differing attributes, the table and a tally as 80-column text."""
    of_b = {row["case"]: row for row in b.rows}
    pairs = [(row, of_b[row["case"]]) for row in a.rows if row["case"] in of_b]
    both = comm_results.CommResult(None, {}, [row for row, _ in pairs])
    axes = both.varied()
    constant = [f"{axis} {axis_text(axis, both.rows[0])}" for axis in comm_results.AXES if pairs and axis not in axes]
    rows, count = [], collections.Counter()
    for left, right in pairs:
        bad = " | ".join(dict.fromkeys(row["verdict"] for row in (left, right) if row["verdict"] != "PASSED"))
        if bad:
            shown = ["", "", "", bad]
        else:
            low, high = ratio_of(left, right)
            loose = left["oversubscribed"] or right["oversubscribed"]
            shown = [time(left), time(right), f"{low:.2f}-{high:.2f}", "UNCLEAR" if loose else word_for(low, high)]
        count[shown[-1]] += 1
        rows.append(
            ["/".join(axis_text(axis, left) for axis in axes), *shown]
        )  # one column, so that verdicts fit beside it
    notes = ["median of the slowest rank's time; B / A by the 95 % intervals of both medians: SAME is within 5 %"]
    if any(row["oversubscribed"] for pair in pairs for row in pair):
        notes.append("*: more ranks than cores, so the row is UNCLEAR")
    alone = [len(one.rows) - len(pairs) for one in (a, b)]
    if any(alone):
        notes.append(f"cases in one file only: {alone[0]} in A, {alone[1]} in B")
    table = layout.Block(
        textwrap.fill(", ".join(constant), layout.WIDTH), ["/".join(axes), "A", "B", "B / A", ""], rows, 1, notes
    )
    tally = ", ".join(f"{count[word]} {word}" for word in [*WORDS, *sorted(set(count) - set(WORDS))] if count[word])
    return "\n".join(
        [
            *differences(a, b),
            "",
            layout.as_text(table) if pairs else "no case is in both files",
            "",
            f"B is {tally}" if tally else "",
        ]
    ).rstrip()


def axis_text(axis, row):
    return comm_results.size_text(row[axis]) if axis == "bytes" else str(row[axis])


def time(row):
    return comm_results.time_text(row["t_p50_s"]) + ("*" if row["oversubscribed"] else "")


def differences(a, b):
    """Returns lines that name both files and every attribute that differs."""
    lines = [f"A  {a.path}", f"B  {b.path}"]
    for name in sorted({*a.facts, *b.facts}):
        values = [one.facts.get(name, "-") for one in (a, b)]
        if values[0] == values[1]:
            continue
        if name == "settings":  # long, and mostly the same
            values = [
                " ".join(word for word in one.split() if word not in other.split())
                for one, other in (values, values[::-1])
            ]
        lines += ["", name] if len(lines) == 2 else [name]
        for mark, value in zip("AB", values):
            measured = result_table.number(value) if "." in str(value) else None
            text = str(value) if measured is None else f"{measured:.4g}"
            lines += textwrap.wrap(
                text or "(empty)",
                layout.WIDTH,
                initial_indent=f"  {mark}  ",
                subsequent_indent="     ",
                break_on_hyphens=False,
            )
    return lines


if __name__ == "__main__":
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # `| head` ends it quietly
    sys.exit(main())
