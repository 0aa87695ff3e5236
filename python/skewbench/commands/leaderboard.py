"""`skewbench leaderboard`: ranks the stored entries and the user's, on the standard networks or the user's."""

from __future__ import annotations

import contextlib
import sys
from pathlib import Path
from typing import Any

import click

from skewbench import atomic_file, paths
from skewbench.commands import shared
from skewbench.launch import processors
from skewbench.launch.progress import duration, say, spinner
from skewbench.leaderboard import replay, rules_file, scoring, training
from skewbench.leaderboard.plan import Plan, Request, make_plan
from skewbench.leaderboard.rules_file import DIVISIONS, Rules, Target, Workload
from skewbench.leaderboard.training import LeaderboardRuns
from skewbench.report import layout
from skewbench.results import stored
from skewbench.sweep import sweep_cases
from skewbench.sweep.runner import Runner, Settings

LATENCIES = (1e-5, 1e-4, 1e-3, 1e-2, 3e-2, 1e-1, 3e-1)  # of the map, in seconds
BANDWIDTHS = (1e6, 1e7, 1e8, 1e9, 1e10, 1e11)  # in bit/s


@click.command()
@click.option("--network", metavar="NAME|FILE.csv", help="Comma-separated networks. [the standard four]")
@click.option("--mean-route", type=click.Choice(replay.ROUTES), help="All-reduce algorithm in the replay. [best]")
@click.option("--workload", metavar="NAME", help="mlp16, mlp64, lenet5 or gpt; comma-separated. [all]")
@click.option(
    "--algorithm", multiple=True, metavar="FILE.py[:KEY=VALUE,...]", help="Enter it with five learning rates."
)
@click.option("--topology", metavar="GRAPH", help="Topology of --algorithm. [its default]")
@click.option("--entry", "entry_file", metavar="FILE.toml", help="Enter your own settings.")
@click.option("--only", default="", metavar="REGEX", callback=shared.check_pattern, help="Keep matching baselines.")
@click.option("--division", type=click.Choice(DIVISIONS), help="Show one division, and enter --algorithm in it.")
@click.option("--skew", metavar="SKEW", help="Custom workload: the data partition.")
@click.option("--model", metavar="NAME", help="Custom workload: the model.")
@click.option("--task", metavar="FILE.py[:KEY=VALUE,...]", help="Custom workload: your PyTorch task.")
@shared.overrides
@click.option("--samples", type=shared.POSITIVE, metavar="N", help="Sample budget, summed over the workers.")
@click.option("--target", metavar="87%|2.2", help="Target accuracy or loss. [custom workload: set by all-reduce]")
@click.option("--find-target", is_flag=True, help="Show what all-reduce reaches on the tuning seed, and stop.")
@shared.jobs_on_all_cores
@click.option("--dry-run", is_flag=True, help="Estimate the training time, and stop.")
@shared.store
@click.option("--map", "draws_map", is_flag=True, help="Plot the fastest entry by latency and bandwidth.")
@shared.figure
@click.option("--html", type=click.Path(dir_okay=False, path_type=Path), help="Write an interactive page as one file.")
@click.option("--format", type=click.Choice(layout.FORMATS), default="text", help="Table format. [text]")
@click.option("--brief", is_flag=True, help="Print the scores without the times of each workload.")
@shared.no_notes
def command(**options: Any) -> None:
    """Rank the methods by their time to a target on a network.

    \b
        skewbench leaderboard                        scores from the stored runs
        skewbench leaderboard --network links.csv    the same on your network
        skewbench leaderboard --algorithm mine.py    train and rank your algorithm
        skewbench leaderboard --html page.html       explore networks with sliders

    Each run is trained once, and its time is simulated. The network `regions:100x` has 100x larger messages.
    Your entries and custom workloads are trained after a time estimate. Rules: docs/own_algorithm.md.
    """
    request = Request(**options)
    with spinner("Preparing the leaderboard"):
        plan = make_plan(request, rules_file.read_rules())
    progress = sys.stdout if request.format == "text" else sys.stderr  # other formats usually go into a file
    with contextlib.redirect_stdout(progress):
        groups = _trained_runs(plan, request)
    if groups is None:
        return
    if request.find_target:
        layout.show(_target_table(groups, plan.rules), format=request.format)
    elif request.dry_run:
        click.echo("Nothing needs training.")
    elif request.html:
        _write_page(groups, plan, _title(plan, request), request.html)
    elif request.draws_map:
        _draw_map(groups, plan, request.figure or sweep_cases.RUNS / "leaderboard-map.svg")
    else:
        _show(groups, plan, request)


def _trained_runs(plan: Plan, request: Request) -> list[LeaderboardRuns] | None:
    """Sets the plan's targets, and trains the missing runs. Returns None if --dry-run leaves some missing."""
    runner = Runner(Settings(request.jobs or processors.pool_size(), again="", store=request.store))
    if request.find_target:
        groups = plan.target_runs()
        return groups if _train(runner, groups, request.dry_run) else None
    if request.target:
        plan.workloads = [each.with_target(Target.parse(request.target)) for each in plan.workloads]
    elif plan.changes:
        groups = plan.target_runs()
        if not _train(runner, groups, request.dry_run, later=plan.scored_runs()):
            return None
        plan.workloads = [_with_found_target(group) for group in groups]
    groups = plan.scored_runs()
    trains_baselines = plan.changes or (request.store and not request.algorithm and not request.entry_file)
    if not trains_baselines:
        plan.notes += training.drop_incomplete_entries(groups, plan.rules)
    return groups if _train(runner, groups, request.dry_run) else None


def _with_found_target(group: LeaderboardRuns) -> Workload:
    target = scoring.target_from(group.runs(), group.workload)
    say(f"All-reduce has set the target of {group.workload.name}: {target}.")
    return group.workload.with_target(target)


def _train(
    runner: Runner, groups: list[LeaderboardRuns], dry_run: bool, later: list[LeaderboardRuns] | None = None
) -> bool:
    """Trains the missing runs, after a time estimate that includes the `later` ones. Returns whether all exist."""
    pending = []
    for group in groups:
        own = group.pending(runner)
        if own or "data" in group.workload.options:
            with spinner(f"Checking {group.workload.name}"):
                group.check_first_step()
        pending += own
    if pending:
        _print_estimate(pending + [trial for group in later or [] for trial in group.trials], runner)
    if dry_run:
        return not pending
    for group in groups:
        group.train(runner)
        if runner.failures:
            say("A run failed. Fix the error, or choose other settings with --entry FILE.toml.")
        if runner.failures or runner.is_stopped:
            sys.exit(runner.finish())
    return True


def _print_estimate(trials: list[training.Trial], runner: Runner) -> None:
    parallel = min(len(trials), runner.settings.jobs or 1, processors.cores())
    seconds = training.core_seconds(trials) / parallel
    say(f"Runs to train: {len(trials)}, {parallel} at a time.")
    say(f"Their full sample budgets would take roughly {duration(seconds)}.")
    say("A run ends at its target, which often saves a quarter to a half of that.")
    say("After Ctrl-C, the same command resumes the training.")


def _target_table(groups: list[LeaderboardRuns], rules: Rules) -> layout.Block:
    rows = []
    for group in groups:
        runs, samples = group.runs(), group.workload.samples
        is_loss = scoring.target_from(runs, group.workload).is_loss
        values = [scoring.reached(runs, is_loss, fraction * samples) for fraction in (1 / 4, 1 / 2)]
        rows.append([group.workload.name, samples, *(str(Target(round(value, 3), is_loss)) for value in values)])
    title = f"{rules.reference} on seed {rules.target_seed}: the best score so far, as the median of its settings"
    return layout.Block(title, ["workload", "budget in samples", "after a quarter", "after a half"], rows)


def _title(plan: Plan, request: Request) -> str:
    custom_options = plan.changes | {"target": request.target, "mean-route": request.mean_route}
    stated = [f"{name} {value}" for name, value in custom_options.items() if value]
    if stated:
        return f"Custom workload with {', '.join(stated)}"
    return f"The leaderboard, rules version {plan.rules.version}"


def _show(groups: list[LeaderboardRuns], plan: Plan, request: Request) -> None:
    results = [training.simulate(group, plan.networks, plan.route, plan.rules) for group in groups]
    if request.format == "csv":
        listing = scoring.listing(results)
        listing.warn(plan.notes)
        layout.show(listing, format="csv")
        _print_notes(plan)
        return
    blocks = [scoring.times(each) for each in results]
    for block, each in zip(blocks, results):
        if not each.can_be_scored:
            block.notes.append(f"{each.rules.reference} missed the target, so this workload is not scored")
    scored = [each for each in results if each.can_be_scored]
    score_tables = scoring.score_tables(scored, _title(plan, request)) if scored else []
    annotated = score_tables[-1] if score_tables else blocks[0]
    annotated.notes += plan.notes + stored.notes(outcome for group in groups for outcome in group.stored_outcomes())
    if request.brief and score_tables:
        blocks = [block for block, each in zip(blocks, results) if not each.can_be_scored]
    layout.show(*layout.trimmed(score_tables + blocks, no_notes=request.no_notes), format=request.format)


def _draw_map(groups: list[LeaderboardRuns], plan: Plan, figure: Path) -> None:
    from skewbench.leaderboard import winner_map  # Matplotlib is slow to load

    results = [training.simulate_grid(group, LATENCIES, BANDWIDTHS, plan.route, plan.rules) for group in groups]
    figure.parent.mkdir(parents=True, exist_ok=True)
    with spinner("Drawing the figure"):
        winner_map.draw(results, LATENCIES, BANDWIDTHS, figure)
    click.echo(f"Map of the fastest entries: {paths.relative(figure)}")
    _print_notes(plan)


def _write_page(groups: list[LeaderboardRuns], plan: Plan, title: str, path: Path) -> None:
    from skewbench.leaderboard import page  # Matplotlib is slow to load

    path.parent.mkdir(parents=True, exist_ok=True)
    results = []
    for group in groups:
        results.append(training.simulate_grid(group, page.LATENCIES, page.BANDWIDTHS, plan.route, plan.rules))
    atomic_file.write_text(path, page.render(results, title, plan.notes), overwrite=True)
    click.echo(f"Interactive page: {paths.relative(path)}")
    _print_notes(plan)


def _print_notes(plan: Plan) -> None:
    """Prints the notes to stderr, for output formats that cannot hold them."""
    for note in plan.notes:
        click.echo(f"note: {note}", err=True)
