"""Tests `skewbench paper run`, and the running of claims, with the real driver on quadratics."""

import re
import sys
from unittest.mock import Mock

import pytest

from skewbench import Error, paths
from skewbench.papers import costs, published, training
from skewbench.sweep import sweep_file
from skewbench.sweep.expansion import ask_defaults
from skewbench.sweep.runner import Settings
from skewbench.sweep.sweeps import Part, run_missing
from tests.fixture import capture, write_file

CLAIM = """name = "mine"
reason = "A run takes its steps."
source = "a paper"
[defaults]
dataset = "quadratics"
algorithm = "d_psgd"
topology = "ring"
momentum = 0
epochs = 20
[tune]
lr = [0.4, 0.8, 1.6]
seed = 100
[[grid]]
workers = 4
seed = [1, 2, 3]
[[grid]]
workers = 5
seed = [1, 2, 3]
lr = 0.1
[[finding]]
statement = "twenty"
metric = "steps"
of = { workers = 4 }
above = 19
"""
RUN_CLAIM = """import pathlib, sys
from skewbench.papers import paper_runs
from skewbench.papers.training import run_claims
from skewbench.sweep.runner import Runner, Settings
path = pathlib.Path(sys.argv[1])
runner = Runner(Settings(jobs=2))
run_claims(runner, [path], [])
print(paper_runs.judged_claim(path).findings[0].effect.verdict, runner.finish())
"""


def test_a_claim_is_tuned_and_runs_only_what_its_findings_lack(tmp_path):
    path = write_file(tmp_path / "mine.toml", CLAIM)
    command = [sys.executable, "-c", RUN_CLAIM, path]
    _, output = capture(command, cwd=tmp_path)
    assert output.endswith("\nsupported 0\n"), output
    assert list(sweep_file.load(path).tuned()) == ["workers=4"]
    assert len(list(tmp_path.glob("results/runs/mine/*.h5"))) == 3
    assert capture(command, cwd=tmp_path) == (0, "supported 0\n")


def test_a_stored_claim_runs_nothing(cli, tmp_path):
    assert "messages lost" in cli("paper", "claims", "lost_messages", "--run").stdout
    assert list(tmp_path.iterdir()) == []


def test_a_table_runs_the_matching_cases_of_its_variants_too(cli):
    output = cli("paper", "run", "quagmire-norms", "--dry-run", "--only", "/group/.*/all_reduce_sgd/").stdout
    assert set(re.findall(r"--out results/runs/(.+)/", output)) == {"quagmire-norms", "quagmire-more-seeds"}
    assert "no case of relaysum-figure2" in cli("paper", "run", "relaysum-figure2", "--only", "nothing", code=1).stderr


def test_advice_on_missing_data_names_an_option_that_the_command_has(cli, tmp_path):
    one_case = ["quagmire-norms", "--only", "group/.*/iid/fedavg:every=20/seed1", "--ranks", 1]
    result = cli("paper", "run", *one_case, "--set", f"data={tmp_path}", code=1)
    assert "with --set data=FOLDER" in " ".join((result.stdout + result.stderr).split())


def test_advice_on_the_missing_data_of_a_published_split_does_so_too(cli, tmp_path):
    result = cli("paper", "run", "relaysum-table2", "--set", "device=cpu", "--set", f"data={tmp_path}", code=1)
    assert "with --set data=FOLDER" in " ".join(result.stderr.split())


def test_a_table_for_gpus_says_how_to_go_on_without_one(cli):
    advice = cli("paper", "run", "relaysum-table2", code=1, CUDA_VISIBLE_DEVICES="").stderr
    assert "--smoke" in advice and "--set device=cpu" in advice


def test_published_learning_rates_need_no_tuning(cli, tmp_path):
    command = ["paper", "run", "quagmire-norms", "--dry-run", "--only", "/group/.*/iid/fedavg:every=20/seed1/"]
    assert re.findall(r"--out results/(\w+)/", cli(*command).stdout) == ["runs"]
    with_tuning = cli(*command, "--tune").stdout
    assert re.findall(r"--out results/(\w+)/", with_tuning) == ["tuning", "runs"]
    assert list(tmp_path.iterdir()) == []


def test_a_variant_runs_alone_by_its_name(cli):
    variant = "quagmire-two-workers"
    command = ["paper", "run", "quagmire-norms", "--variant", variant, "--dry-run"]
    assert set(re.findall(r"--out results/runs/(.+)/", cli(*command).stdout)) == {variant}


def test_a_claim_runs_its_cases_of_another_sweep(tmp_path):
    sweep, finding = CLAIM.split("[[finding]]")
    write_file(tmp_path / "other.toml", sweep)
    other = sweep_file.load(tmp_path / "other.toml")
    ask_defaults(other, other.rate_keys())
    other.save_rate("workers=4", 0.4)
    claim = f'reason = "r"\nsource = "s"\n[cases]\nsweep = "other.toml"\n[[finding]]{finding}'
    runner = Mock(settings=Settings())
    training.run_claims(runner, [write_file(tmp_path / "claim.toml", claim)], [])
    tasks = [task for call in runner.run.call_args_list for task in call.args[0]]
    assert [(task.folder.name, task.case.config["workers"]) for task in tasks] == [("mine", "4")] * 3


@pytest.fixture
def configs_of(tmp_path, monkeypatch):
    """Returns the options of the cases of sweep files. Skips the test if a published split lacks its dataset."""
    monkeypatch.setattr(paths, "WORK", tmp_path)  # for the published splits

    def configs(files, only=""):
        try:
            return [case.config for file in files for case in Part(file, only).sweep(untuned="guess").cases]
        except Error as error:
            if "skewbench data fetch" in str(error):
                pytest.skip(str(error))
            raise

    return configs


@pytest.mark.parametrize(
    ("name", "count"),
    [
        ("relaysum-figure2", 300),
        ("dpa-fashion-mnist", 145),
        ("fedavg-fashion-mnist", 20),
        ("jobs/sweeps/accuracy_lost.toml", 725),
        ("jobs/sweeps/two_graphs.toml", 36),
    ],
)
def test_the_stored_sweeps_have_their_cases_and_estimates(configs_of, name, count):
    configs = configs_of([sweep_file.load(name)] if name.endswith(".toml") else published.sweep_files(name))
    assert len({frozenset(config.items()) for config in configs}) == count
    networks = [config for config in configs if config["model"] != "quadratics"]  # these have no estimate
    assert not networks or costs.Costs().estimate(networks).seconds > 0


def test_figure_4_has_three_runs_in_the_authors_set_up(configs_of):
    page = (paths.ROOT / "results/summaries/relaysum.md").read_text(encoding="utf-8")
    only = re.search(r"--variant relaysum-figure4\W+--only '(.*)'", page)[1]
    configs = configs_of(published.sweep_files("relaysum-table2", variant="relaysum-figure4"), only)
    names = ("model", "pixels", "algorithm", "skew", "lr", "momentum", "epochs")
    assert [[config[name].partition("@")[0] for name in names] for config in configs] == [
        ["vgg11_relaysum", "relaysum", "all_reduce_sgd", "iid", "0.1", "0", "1940steps"],
        ["vgg11_relaysum", "relaysum", "all_reduce_sgd", "iid", "0.1", "0.9", "1940steps"],
        ["vgg11_relaysum", "relaysum", "relaysgd", "file:relaysum-0.01-seed1.h5", "0.15", "0.9", "1940steps"],
    ]


def test_a_faulty_sweep_does_not_stop_the_others():
    grids = [{"sead": 1}, {"dataset": "quadratics", "seed": [1, 2]}]
    runner = Mock(settings=Settings())
    run_missing(runner, [sweep_file.SweepFile({"name": "s", "reason": "r", "grid": [grid]}) for grid in grids])
    assert "'sead'; did you mean 'seed'" in runner.fail.call_args.args[0]
    assert len(runner.run.call_args.args[0]) == 2
