"""Tests `skewbench leaderboard`: replayed times against real ones, the stored runs, and custom workloads."""

import csv
import dataclasses
import gzip
import itertools
import re
import statistics

import pytest

from skewbench import Error
from skewbench.commands.leaderboard import command
from skewbench.data.graphs import programs
from skewbench.launch import launch
from skewbench.leaderboard import replay, rules_file, scoring, training
from skewbench.paths import program
from skewbench.results import stored
from skewbench.results.results_file import read_run
from skewbench.sweep import driver
from tests.train.helpers import idx, write_images

RULES = rules_file.read_rules()
ENTRIES = rules_file.read_entries(rules_file.ENTRIES, RULES)
DATASET = "synthetic:8x8x1,4,1200,100"
TINY = {"dataset": DATASET, "model": "mlp", "workers": 4, "epochs": "6steps", "comm-trace": True}
CUSTOM_WORKLOAD = ["leaderboard", f"--set=dataset={DATASET}", "--set=workers=2", "--samples=2048", "--only=^all-reduce"]


def links(latencies, bandwidth="1Gbit/s"):
    rows = [f"{pair[0]},{pair[1]},{latency}ms,{bandwidth}\n" for pair, latency in latencies.items()]
    return "from,to,latency,bandwidth\n" + "".join(rows)


def trained(options, path):
    launch.output(program("train"), *driver.arguments(TINY | options | {"out": path}), env=launch.environment())
    return read_run(path)


def replayed(run, network, step=6, placements=1):
    (seconds,) = replay.seconds_to_averaged_model([(run, step)], str(network), 4, "direct", placements)
    return seconds


def test_a_stored_run_takes_the_time_of_a_real_one_and_one_more_mean(tmp_path, monkeypatch):
    monkeypatch.setattr(stored, "FOLDER", tmp_path / "stored")
    fedavg = {"algorithm": "fedavg:every=4", "topology": "complete", "last-round": "open"}
    for seed in (1, 2):
        stored.add("tiny", trained(fedavg | {"seed": seed}, tmp_path / f"{seed}.h5"))
    assert len((tmp_path / "stored/tiny.timetables.jsonl").read_text().splitlines()) == 1

    on_edge = {"network": "edge", "mean-route": "direct", "algorithm": "fedavg:every=4", "epochs": "8steps"}
    seconds = trained(fedavg | on_edge | {"eval-every": "1steps"}, tmp_path / "real.h5").seconds("simulated")
    all_reduce_seconds = seconds[4] - seconds[3] - seconds[1]
    assert all_reduce_seconds > 0.05
    assert replayed(stored.runs("tiny")[1], "edge") == pytest.approx(seconds[6] + all_reduce_seconds, rel=1e-12)

    (tmp_path / "stored/tiny.timetables.jsonl").write_text("")
    with pytest.raises(Error, match="lacks the communication trace"):
        stored.StoredRun(stored.runs("tiny")[0].row, tmp_path / "stored/tiny.csv").comm_trace  # noqa: B018


def test_a_ring_follows_the_short_tour(tmp_path):
    path = tmp_path / "links.csv"
    path.write_text(links({"ab": 900, "ac": 10, "ad": 10, "bc": 10, "bd": 10, "cd": 900}))
    run = trained({"algorithm": "d_psgd", "topology": "ring"}, tmp_path / "ring.h5")
    assert replayed(run, path) - replayed(run, path, step=0) == pytest.approx(6 * (0.032 + 0.010), rel=0.05)


def test_a_time_is_the_geometric_mean_over_the_sites_of_a_stars_centre(tmp_path):
    run = trained({"algorithm": "relaysgd", "topology": "star"}, tmp_path / "star.h5")
    path = tmp_path / "links.csv"
    seconds = []
    for central in "abcd":
        path.write_text(links({pair: 10 if central in pair else 500 for pair in itertools.combinations("abcd", 2)}))
        seconds.append(replayed(run, path))
    assert seconds[1] > 2 * seconds[0]
    for placements in (4, 6):
        assert replayed(run, path, placements=placements) == pytest.approx(statistics.geometric_mean(seconds))


def test_larger_messages_take_the_time_of_slower_links(tmp_path):
    pairs = dict.fromkeys(map("".join, itertools.combinations("abcd", 2)), 1)
    for name in ("100", "2"):
        (tmp_path / f"{name}.csv").write_text(links(pairs, f"{name}MB/s"))
    run = trained({"algorithm": "relaysgd", "topology": "binary_tree"}, tmp_path / "tree.h5")
    quick = tmp_path / "100.csv"
    assert replayed(run, f"{quick}:50x") == replayed(run, tmp_path / "2.csv") > 1.5 * replayed(run, quick)


@pytest.mark.parametrize("name", RULES.workloads)
def test_the_reference_reaches_the_target_after_a_quarter_to_a_half_of_the_budget(name):
    workload = RULES.workloads[name]
    group = training.LeaderboardRuns.for_target(workload, ENTRIES[0], RULES)
    assert ENTRIES[0].name == RULES.reference and not group.unstored()
    scores = [scoring.reached(group.runs(), workload.target.is_loss, workload.samples / part) for part in (4, 2)]
    assert [workload.target.is_met_by(score) for score in scores] == [False, True]


@pytest.mark.parametrize("name", RULES.workloads)
def test_each_stored_trace_gives_the_simulated_time_of_its_run(name):
    """The runs have the driver's default links, which are those of `ethernet`."""
    workload = RULES.workloads[name]
    group = training.LeaderboardRuns.for_entries(workload, ENTRIES, RULES)
    training.drop_incomplete_entries([group], RULES)
    assert {trial.entry.name for trial in group.trials} == {entry.name for entry in ENTRIES}
    runs = group.runs()
    assert not {run.config["algorithm"].partition(":")[0] for run in runs} & set(RULES.barred)
    request = "".join(f"{run.comm_trace}{run.rows['step'][-1]:.0f}\n" for run in runs)
    printed = programs.output(
        "topology", "--replay", "--network=ethernet", "--workers", workload.workers, given=request
    )
    seconds = [float(line.split()[1]) for line in printed.splitlines()]
    assert seconds == pytest.approx([run.seconds("simulated")[-1] for run in runs], rel=1e-7)


def test_the_leaderboard_on_a_users_links_trains_nothing(cli, tmp_path):
    (tmp_path / "links.csv").write_text(links({"aa": 1, "ab": 50, "bb": 1}))
    printed = cli("leaderboard", "--network", "links.csv", "--only", "power").stdout
    assert printed.startswith("The leaderboard") and re.search(r"(?m)^All-reduce +1\.00 ", printed)
    assert re.findall(r"(?m)^(\w+): simulated seconds", printed)[:2] == ["mlp16", "mlp64"]
    assert not (tmp_path / "results").exists()


def test_the_scores_can_be_printed_alone(cli):
    printed = cli("leaderboard", "--only", "power", "--workload", "mlp16", "--brief", "--no-notes").stdout
    assert [line.split()[0] for line in printed.splitlines() if line] in (
        ["The", "entry", "All-reduce", "PowerSGD"],
        ["The", "entry", "PowerSGD", "All-reduce"],
    )


def test_a_custom_workload_prints_its_cost_sets_its_target_and_trains_once(cli, tmp_path):
    (tmp_path / "mine.toml").write_text('[mine]\nmlp16 = ["--algorithm d2 --lr 0.01"]\n')
    arguments = [*CUSTOM_WORKLOAD, "--entry", "mine.toml"]
    assert cli(*arguments, "--dry-run").stdout.startswith("Runs to train: 23, ")
    assert not (tmp_path / "results").exists()
    printed = cli(*arguments).stdout
    assert re.search(r"(?s)^Runs to train: 23, .*has set the target of mlp16: .*Custom workload", printed)
    assert len(re.findall(r"(?m)^mine ", printed)) == 2
    assert cli(*arguments, "--network", "gaia", "--dry-run").stdout.endswith("Nothing needs training.\n")


@pytest.mark.parametrize("arguments", [["--target", "80%"], ["--skew", "dirichlet:0.01", "--samples", "524288"]])
def test_the_stored_runs_serve_an_easier_target_and_the_standard_options(capsys, arguments):
    command.main([*arguments, "--dry-run"], standalone_mode=False)
    assert capsys.readouterr().out == "Nothing needs training.\n"


def test_progress_stays_out_of_a_csv(cli):
    done = cli(*CUSTOM_WORKLOAD, "--dry-run", "--format", "csv")
    assert done.stdout == "" and "Runs to train: " in done.stderr


def test_a_target_is_for_the_first_workload_unless_others_are_named(capsys):
    command.main(["--target=80%", "--only=^all-reduce", "--format=csv"], standalone_mode=False)
    assert {row["workload"] for row in csv.DictReader(capsys.readouterr().out.splitlines())} == {"mlp16"}


@pytest.mark.parametrize(("division", "entry"), [("open", "Averaged Muon"), ("communication", "PowerSGD")])
def test_a_division_shows_its_entries_and_the_baseline(capsys, division, entry):
    command.main(
        [f"--division={division}", "--only=muon|power", "--workload=gpt", "--format=csv"], standalone_mode=False
    )
    shown = {(row["entry"], row["division"]) for row in csv.DictReader(capsys.readouterr().out.splitlines())}
    assert shown == {("All-reduce", "communication"), (entry, division)}


def test_missing_runs_of_the_reference_are_an_error(monkeypatch):
    monkeypatch.setattr(stored, "runs", lambda sweep: [])
    with pytest.raises(Error, match="All-reduce lacks stored runs on mlp16"):
        command.main(["--only=^all-reduce", "--dry-run"])


def test_an_entry_that_lacks_one_run_is_left_out_of_all_workloads_until_store_trains_it(monkeypatch, capsys):
    runs = {name: stored.runs(name) for name in ("leaderboard-mlp16", "leaderboard-gpt")}
    lacking = next(run.name for run in runs["leaderboard-mlp16"] if "powersgd" in run.name)
    monkeypatch.setattr(stored, "runs", lambda sweep: [run for run in runs.get(sweep, []) if run.name != lacking])
    arguments = ["--only=power", "--workload=mlp16,gpt", "--network=ethernet"]
    command.main([*arguments, "--format=csv"], standalone_mode=False)
    printed = capsys.readouterr()
    assert [row["entry"] for row in csv.DictReader(printed.out.splitlines())] == ["All-reduce"] * 2
    assert "PowerSGD is left out: it lacks stored runs on mlp16;" in printed.err

    command.main([*arguments, "--store", "--dry-run"], standalone_mode=False)
    assert "Runs to train: 1," in capsys.readouterr().out


def test_a_users_entry_does_not_mix_stored_runs_with_new_ones():
    baseline = next(entry for entry in ENTRIES if entry.name == RULES.reference)
    setting = baseline.settings["mlp16"][0]
    mine = dataclasses.replace(baseline, name="mine", settings={"mlp16": [setting, setting | {"lr": 0.0123}]})
    group = training.LeaderboardRuns.for_entries(RULES.workloads["mlp16"], [baseline, mine], RULES)
    assert [trial.entry.name for trial in group.unstored()] == ["mine"] * 2 * len(RULES.seeds)


def test_python_algorithms_repeat_every_step_in_the_replica(tmp_path):
    entries = [entry for entry in ENTRIES if entry.name in ("All-reduce", "NoLoCo")]
    trials = training.LeaderboardRuns.for_entries(RULES.workloads["gpt"], entries, RULES).trials
    checked = [trial for trial in trials if re.search("--replica-check[ =]all", " ".join(trial.case.program(tmp_path)))]
    assert [trial.entry.name for trial in checked] == ["NoLoCo"] * 15


def test_stored_runs_do_not_stand_for_other_data(capsys, tmp_path):
    stripes = idx([60000, 28, 28], bytes([0, 255]) * (60000 * 392))
    write_images(tmp_path, train_images=gzip.compress(stripes, 1))
    command.main([f"--set=data={tmp_path}", "--only=^all-reduce", "--dry-run"], standalone_mode=False)
    assert "Runs to train: 20," in capsys.readouterr().out  # five settings, with three seeds and the tuning seed


def test_a_baselines_setting_that_does_not_fit_is_left_out():
    (entry,) = [entry for entry in ENTRIES if entry.name == "Quasi-global"]
    kept, (reason,) = training.without_invalid_settings(
        entry, RULES.workloads["mlp16"].with_options({"workers": 8}), RULES
    )
    assert len(kept.settings["mlp16"]) == 4 and "a torus of 8 workers does not exist" in reason


def test_a_workload_is_left_out_if_the_links_do_not_suffice_for_its_workers(capsys, tmp_path):
    sites = [f"Z\xfcrich{number}" for number in range(16)]  # in Latin-1, as a spreadsheet may write it
    (tmp_path / "links.csv").write_text(links(dict.fromkeys(itertools.combinations(sites, 2), 1)), encoding="latin-1")
    arguments = ["--network", str(tmp_path / "links.csv"), "--only=tracking", "--format=csv"]
    command.main([*arguments, "--workload=mlp16,mlp64"], standalone_mode=False)
    printed = capsys.readouterr()
    assert "note: mlp64 is left out: " in printed.err
    rows = list(csv.DictReader(printed.out.splitlines()))
    assert [(row["workload"], row["entry"]) for row in rows] == [
        ("mlp16", "All-reduce"),
        ("mlp16", "Gradient tracking"),
    ]


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--set", "workers=8,16"], "a positive integer, not '8,16'"),
        (["--set", "lr=1"], "cannot change 'lr'"),
        (["--only", "nobody"], "matches none of All-reduce, PowerSGD"),
        (["--html", "page.html", "--network", "edge"], "--html cannot be combined with --network"),
        (["--html", "page.html", "--set", "sample-time=uniform:1:2"], "sample-time must be a number"),
        (["--workload", "mlp61"], "mlp61"),
        (["--topology", "ring"], "--topology ring requires --algorithm"),
        (["--algorithm", "d2", "--algorithm", "d2"], "two entries are called d2"),
        ([*CUSTOM_WORKLOAD[1:], "--network", "regins"], "did you mean 'regions'"),
        ([*CUSTOM_WORKLOAD[1:], "--algorithm", "data_quantization"], "it can send samples"),
        ([*CUSTOM_WORKLOAD[1:], "--skew", "dirichlet"], "^All-reduce cannot run mlp16 with --algorithm all_reduce_sgd"),
        ([*CUSTOM_WORKLOAD[1:], "--target", "85"], "the initial model meets the target, which is a loss of 85"),
        (
            [*CUSTOM_WORKLOAD[1:], "--target", "99%", "--algorithm", "ad_psgd"],
            "ad_psgd, whose result depends on the net",
        ),
    ],
)
def test_errors_come_before_any_training(arguments, message):
    with pytest.raises(Error, match=message):
        command.main([*arguments, "--dry-run"])


@pytest.mark.parametrize("pattern", ["{}", "node{}.rack1", "site{0}x{0}/{0}"])
def test_numbered_sites_are_taken_in_their_order(tmp_path, pattern):
    names = [pattern.format(number) for number in range(12)]
    rows = [f"{a},{b},1ms,1GB/s" for a, b in itertools.combinations(names, 2)]
    path = tmp_path / "links.csv"
    path.write_text("\n".join(["from,to,latency,bandwidth", *sorted(rows)]))
    printed = programs.output("topology", "--network", path, "--workers", 12, "--links")
    assert all(f"\n{name}/{worker},*," in printed for worker, name in enumerate(names))


def test_advice_on_missing_data_names_an_option_that_the_command_has(cli, tmp_path):
    rejected = cli("leaderboard", "--skew=iid", "--only=^all-reduce", f"--set=data={tmp_path}", "--dry-run", code=1)
    assert "with --set data=FOLDER" in " ".join(rejected.stderr.split())
