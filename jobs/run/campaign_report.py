"""The campaign's summary: the progress of each item, the repeated lines, and the files to commit."""

import collections
import math
import shlex

from skewbench.analysis.papers import claims, costs
from skewbench.analysis.report import layout
from skewbench.analysis.runs import stored
from skewbench.analysis.runs.outcome import SUBOPTIMALITY
from skewbench.analysis.sweeps import sweep_file
from skewbench.jobs.run.campaign_programs import SHORT, git

TRIALS = 4  # the fewest runs in a search for a learning rate


def status_line(status, config, remark):
    """Returns one line about a case. If it is too wide, the model is left out first, and then the longest words are shortened."""
    model = config["model"] + ("" if config["norm"] == "none" else f"+{config['norm']}")
    words = [
        model,
        config["algorithm"].partition(":")[0],
        config["topology"],
        f"n{config['workers']}",
        sweep_file.stated_skew(config).removeprefix("split:"),
        f"seed {config['seed']}",
    ]
    room = layout.WIDTH - len(f"{status:8} {remark}  ")
    if len(" ".join(words)) > room:
        words.remove(model)
    while len(" ".join(words)) > room:
        longest = max(words, key=len)
        words[words.index(longest)] = f"{longest[:-2]}~"
    return f"{status:8} {' '.join(words):{room}}  {remark}".rstrip()


def progress(campaign):
    """Returns a table with a row for each item. A case or a rate that several parts share counts in the first."""
    ledger, seen, rows = campaign.ledger, set(), collections.defaultdict(collections.Counter)
    estimates = collections.defaultdict(list)

    def count(part, key, case, runs, **counts):
        if key not in seen:
            seen.add(key)
            rows[part.item].update(counts)
            if runs:
                estimate = ledger.estimate(case.config)
                rows[part.item]["left"] += runs * estimate.seconds
                estimates[part.item].append(estimate)
                campaign.has_data(part.item, case.options)

    for part in campaign.parts:
        for case in part.cases:
            lines = ledger.of(case.text)
            repeats = len(ledger.missing(case.text, campaign.checked)) if lines else int(ledger.is_drawn(case.text))
            count(
                part,
                case.text,
                case,
                repeats + (not lines),
                done=int(bool(lines)),
                missing=int(not lines),
                repeats=repeats,
                spent=sum(float(line["core_seconds"]) for line in lines),
            )
        for owner, _, case in part.untuned:
            count(part, (owner, case.text), case, 1, missing=1)
        for owner, (_, trial) in part.searches().items():
            count(part, (owner, part.file.path), trial, TRIALS, rates=1)
    table = [
        [
            str(item),
            *(str(row[key]) for key in ("done", "missing", "repeats", "rates")),
            *("unknown" if math.isnan(row[key]) else f"{row[key] / 3600:.2f}" for key in ("spent", "left")),
        ]
        for item, row in rows.items()
    ]
    return layout.Block(
        "",
        ["item", "done", "missing", "to repeat", "to tune", "core-hours spent", "left, about"],
        table,
        1,
        _processor_notes(estimates),
    )


def _processor_notes(estimates):
    """Returns a note for each item of {item: its Estimates}, which names the processors behind them."""
    processors = {item: costs.total(of_item).measured_on for item, of_item in estimates.items()}
    return [f"item {item}: estimated from speeds measured on {names}" for item, names in processors.items() if names]


def _numbers(runs):
    """Returns the metric by which two runs of a case are compared, and its two values. Quadratics are compared by logarithms."""
    if "lowest_loss" not in runs[0].model:
        return "accuracy in points", *(claims.number_of(run, "accuracy") for run in runs)
    steps = [run.steps_to_optimum(SUBOPTIMALITY) for run in runs]
    if min(steps) < math.inf or any(run.diverged for run in runs):
        return "log steps", *(math.log(max(1, min(run.rows["step"][-1], count))) for run, count in zip(runs, steps))
    return "log excess loss", *(
        math.log(run.rows["loss_of_average"][-1] - float(run.model["lowest_loss"])) for run in runs
    )


def compare(pairs):
    """Yields (passed, sentence) for each metric of the (earlier, later) lines. The 95 % interval of the mean difference must contain 0."""
    groups = collections.defaultdict(list)
    for pair in pairs:
        metric, before, after = _numbers(list(map(stored.run_of, pair)))
        groups[metric].append(after - before)
    for metric, differences in groups.items():
        mean, low, high = claims.interval(differences) if len(differences) > 1 else differences * 3
        passed = low <= 0 <= high
        yield (
            passed,
            (
                f"{metric}, {len(differences)} lines: mean difference {mean:+.2f} [{low:+.2f}, {high:+.2f}], "
                + ("compatible with none" if passed else "NOT compatible with none")
            ),
        )


def show(campaign):
    """Prints the summary. A mismatched repeat counts as a failure, and so does a CHECK=1 that is incomplete or finds a difference."""
    ledger, control, checked = campaign.ledger, campaign.control, campaign.checked
    control.display.keep(layout.as_text(progress(campaign)).rstrip())
    repeated = {name: all(same) for name in ledger.lines if (same := ledger.repeats(name))}
    if repeated:
        control.say(f"{sum(repeated.values())} of {len(repeated)} repeated lines have the same digits")
    for name in (name for name, same in repeated.items() if not same):
        control.fail(f"DIFFERENT DIGITS in two runs of one program: {name}")
    drawn = {
        case.text
        for part in campaign.parts
        for case in part.cases
        if ledger.of(case.text) and ledger.is_drawn(case.text)
    }
    for revision in [checked] if checked else ledger.main_revisions[1:]:
        lines = [(ledger.of(name)[0], ledger.of(name, revision)) for name in sorted(drawn)]
        # If the checked revision produced the original line, compare that line with its repeat.
        pairs = [
            (first, later[-1])
            for first, later in lines
            if later and (first not in later or (checked and len(later) > 1))
        ]
        for passed, sentence in compare(pairs):
            (control.fail if checked and not passed else control.say)(f"revision {revision[:SHORT]}: {sentence}")
        if checked and len(pairs) < max(1, len(drawn)):
            control.fail(
                f"the check is incomplete: {len(pairs)} of {len(drawn)} sampled cases have run with the current sources"
            )
    if control.must_stop():
        control.say("stopped; the same command continues")
    paths = dict.fromkeys([stored.PATH.parent, *(part.file.tuned_path for part in campaign.parts)])
    if changed := [sweep_file.relative(path) for path in paths if git("status", "--porcelain", "--", path)]:
        control.display.keep(
            "to keep these results, update the pages that show them, and commit:",
            "  make lost claims docs",
            *(f"  git add {shlex.quote(path)}" for path in [*changed, "README.md", "results/summaries"]),
        )
