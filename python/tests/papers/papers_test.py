"""Tests `skewbench paper run` with the real driver."""

import re

import pytest

from skewbench import Error, paths
from skewbench.names import Selection
from skewbench.papers import costs, published, training
from skewbench.sweep import sweep_file, sweeps
from skewbench.sweep.runner import Runner, Settings
from skewbench.sweep.sweeps import Part
from skewbench.sweep.task import Task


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


def test_a_variant_without_learning_rates_is_tuned_only_on_request(tmp_path):
    def names(given, tune):
        grids = {"table": {"lr": 0.1}, "variant": {"seed": 1}}
        contents = [{"name": name, "grid": [grids[name]], "tune": {"lr": [0.1, 0.2]}} for name in given]
        files = [sweep_file.SweepFile(content, tmp_path / "rates.toml") for content in contents]
        parts = training.table_parts("table", files, tune, Selection(), needs_gpu_here=False, dry_run=True)
        return [part.file.name for part in parts]

    assert names(["table", "variant"], tune=False) == ["table"]
    assert names(["table", "variant"], tune=True) == ["table", "variant"]
    assert names(["variant"], tune=False) == ["variant"]


def test_the_cases_of_qgm_ring_are_cases_of_its_table():
    def cases(file):
        ignored = {"eval-every": 0, "eval-full": 0}
        return [{name: str(value) for name, value in case.items()} | ignored for case in file.stated_cases()]

    table, variant = map(cases, published.sweep_files("qgm-cifar10"))
    assert [case in table for case in variant] == [True] * 3


def test_a_dry_run_ends_with_the_cost_and_says_that_no_verdict_is_possible(cli):
    output = " ".join(cli("paper", "run", "fedavg-fashion-mnist", "--dry-run", "--only", "/iid/").stdout.split())
    assert re.search(r"--out .* core-hours on CPUs.* cannot get a verdict: the scale of the pixels", output)


def outlook(cli, table, only, *options):
    command = ["paper", "run", table, "--set", "device=cpu", "--only", only, "--dry-run", *options]
    return " ".join(cli(*command).stdout.split())


def cost(text):
    cases, hours = re.search(r"Training (\d+) cases? without a result takes an estimated ([\d.]+)", text).groups()
    return int(cases), float(hours)


def test_the_cost_leaves_out_stored_cases_only_if_they_would_not_run(cli):
    stored, missing = "/lenet/.*/iid/gaia.*/seed1/", "/googlenet/.*/iid/gaia.*/seed1/"
    cases, hours = cost(outlook(cli, "quagmire-models", f"{stored}|{missing}"))
    cases_left, hours_left = cost(outlook(cli, "quagmire-models", f"{stored}|{missing}", "--store"))
    assert (cases, cases_left) == (2, 1) and hours_left < hours
    assert "Every selected case has a result" in outlook(cli, "quagmire-models", stored, "--store")


def test_the_cost_counts_a_tuned_case_whose_search_includes_the_published_rate(cli):
    cases, hours = cost(outlook(cli, "scadles-figure6", "vgg19.*/seed1/"))
    tuned = outlook(cli, "scadles-figure6", "vgg19.*/seed1/", "--tune")
    assert cost(tuned) == (2 * cases, pytest.approx(2 * hours, rel=0.05))
    assert re.search(r"Searching 8 learning rates adds [\d,]+ core-hours or more", tuned)


def test_a_finished_case_no_longer_lacks_a_result(tmp_path, monkeypatch):
    monkeypatch.setattr(sweeps, "RUNS", tmp_path)
    options = {"dataset": "synthetic:4x4x1,2,20,4", "model": "logistic", "workers": 2, "batch": 2, "epochs": 1}
    file = sweep_file.SweepFile({"name": "s", "defaults": options, "grid": [{"seed": [1, 2]}]})
    runner = Runner(Settings(ranks=1))
    (finished,) = Part(file, Selection("/seed1")).sweep().cases
    runner.run_embedded(Task(finished, tmp_path / "s"), lambda: None)
    assert [case.config["seed"] for case in sweeps.without_result(runner, Part(file).sweep())] == ["2"]


def test_a_variant_runs_alone_by_its_name(cli):
    variant = "quagmire-two-workers"
    command = ["paper", "run", "quagmire-norms", "--variant", variant, "--dry-run"]
    assert set(re.findall(r"--out results/runs/(.+)/", cli(*command).stdout)) == {variant}


@pytest.fixture
def configs_of(tmp_path, monkeypatch):
    """Returns the options of the cases of sweep files. Skips the test if a published split lacks its dataset."""
    monkeypatch.setattr(paths, "WORK", tmp_path)  # for the published splits

    def configs(files, only="", skip=""):
        try:
            parts = [Part(file, Selection(only, skip)) for file in files]
            return [case.config for part in parts for case in part.sweep().cases]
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
        ("jobs/claims/two_graphs.toml", 36),
    ],
)
def test_the_stored_sweeps_have_their_cases_and_estimates(configs_of, name, count):
    configs = configs_of([sweep_file.load(name)] if name.endswith(".toml") else published.sweep_files(name))
    assert len({frozenset(config.items()) for config in configs}) == count
    networks = [config for config in configs if config["model"] != "quadratics"]  # these have no estimate
    assert not networks or costs.Costs().estimate(networks).seconds > 0


def test_figure_4_has_three_runs_in_the_authors_set_up(configs_of):
    page = (paths.ROOT / "jobs/papers/relaysum-table2.toml").read_text(encoding="utf-8")
    selection = re.search(r"--variant relaysum-figure4\W+--only '(.*?)'\W+--skip '(.*?)'", page).groups()
    configs = configs_of(published.sweep_files("relaysum-table2", variant="relaysum-figure4"), *selection)
    names = ("model", "pixels", "algorithm", "skew", "lr", "momentum", "epochs")
    assert [[config[name].partition("@")[0] for name in names] for config in configs] == [
        ["vgg11_relaysum", "relaysum", "all_reduce_sgd", "iid", "0.1", "0", "1940steps"],
        ["vgg11_relaysum", "relaysum", "all_reduce_sgd", "iid", "0.1", "0.9", "1940steps"],
        ["vgg11_relaysum", "relaysum", "relaysgd", "file:relaysum-0.01-seed1.h5", "0.15", "0.9", "1940steps"],
    ]
