"""The commands `skewbench train`, `list` and `topology`. For signals, see tests/launch/launch_signals_test.py."""

import os
import re
import shlex
import subprocess
import sys

import pytest
from click.testing import CliRunner

from skewbench.commands import list as list_command
from skewbench.commands import train
from skewbench.commands import train as train_command
from skewbench.paths import BUILD, ROOT
from skewbench.sweep.driver_log import unwrapped
from tests.train.helpers import SECONDS, TRAIN, small


def skewbench(*arguments, **options):
    command = [sys.executable, "-m", "skewbench", *arguments]
    return subprocess.run(command, text=True, capture_output=True, timeout=SECONDS, **options)


def listed(*arguments):
    result = CliRunner().invoke(list_command.command, arguments, env={"COLUMNS": "80"}, catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return result.output


def test_train_oversubscribes_and_ends_with_the_drivers_output(tmp_path):
    arguments = ["train", "--ranks", "3", *small(), "--out", tmp_path / "x.h5"]
    first = skewbench(*arguments)
    assert first.returncode == 0, first.stderr
    assert "; 3 ranks" in first.stdout
    assert max(map(len, first.stdout.splitlines())) <= 80
    result, _, file, next_command = unwrapped(first.stdout).splitlines()[-4:]
    assert re.match(r"Result: mean worker accuracy [\d.]+ %", result)
    assert (file, next_command) == (f"File:   {tmp_path}/x.h5", f"Next:   skewbench report {tmp_path}/x.h5")

    second = skewbench(*arguments)
    assert second.returncode == 1
    assert re.match("train: .*exists", second.stderr.splitlines()[-1])


def test_without_out_the_result_goes_below_the_current_folder(tmp_path):
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path), "SKEWBENCH_BUILD": str(BUILD)}
    command = [sys.executable, "-m", "skewbench", "train", "--ranks", "1", *small()]
    done = subprocess.run(command, cwd=tmp_path, env=environment, text=True, capture_output=True, timeout=SECONDS)
    assert done.returncode == 0, done.stderr
    assert len(list(tmp_path.glob("results/runs/train/ring-d_psgd-iid-*.h5"))) == 1
    assert "skewbench report results/runs/train/ring-" in unwrapped(done.stdout)

    again = subprocess.run(command, cwd=tmp_path, env=environment, text=True, capture_output=True, timeout=SECONDS)
    assert again.stdout.startswith("Chosen: --out results/runs/train-2/, "), again.stderr
    assert len(list(tmp_path.glob("results/runs/train*/ring-d_psgd-iid-*.h5"))) == 2


def test_a_dry_run_prints_the_launch_line_and_writes_nothing(tmp_path, monkeypatch):
    monkeypatch.setattr(train, "DEFAULT_FOLDER", tmp_path / "runs")
    monkeypatch.chdir(tmp_path)
    options = small(workers="1", pixels="-1..1")
    result = CliRunner().invoke(train_command.command, ["--dry-run", *options], catch_exceptions=False)
    line = shlex.split(result.output)
    assert line[0].endswith("bin/train"), "at most one rank per worker, and so no launcher"
    assert line[line.index(str(TRAIN)) + 1 :] == ["--out", "runs/", *options]
    assert list(tmp_path.iterdir()) == []


def test_a_wrong_option_is_refused_before_any_rank_starts():
    done = skewbench("train", "--wrkers", "3", env={**os.environ, "MPIRUN": "no-such-launcher"})
    assert (done.returncode, done.stdout) == (1, "")
    assert done.stderr == "train: unknown option '--wrkers'; did you mean '--workers'? See --help-all\n"


def test_an_error_is_wrapped_only_on_a_terminal(monkeypatch):
    message = "word " * 30 + "end"
    monkeypatch.setenv("COLUMNS", "80")
    assert train.error_text(message) == message
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    assert [len(line) for line in train.error_text(message).splitlines()] == [79, 75]


def test_the_help_has_the_commands_options_and_the_drivers():
    output = skewbench("train", "--help").stdout
    assert {"--ranks", "--dry-run", "--workers", "--help-all"} <= set(output.split())
    assert max(map(len, output.splitlines())) <= 80


def test_the_driver_answers_a_query_alone():
    assert "/n5/" in skewbench("train", "--workers", "5", "--show-case").stdout


def test_every_name_of_the_driver_has_a_kind():
    keys = {entry.key for entry in list_command.read_entries()}
    assert keys == {kind.key for kind in list_command.KINDS.values()}


@pytest.mark.parametrize("kind", list_command.KINDS)
def test_a_list_has_every_name_whole_within_80_columns(kind):
    lines = listed(kind).splitlines()
    assert max(map(len, lines)) <= 80
    first_column = {line.split("  ")[0] for line in lines}
    key = list_command.KINDS[kind].key
    assert {entry.name for entry in list_command.read_entries() if entry.key == key} <= first_column


@pytest.mark.parametrize("words", [["algorithms", "relaysgd"], ["RelaySGD"], ["Algorithm", "relaysgd"], ["relaysum"]])
def test_one_name_is_explained_with_its_paper_and_parameters(words):
    text = " ".join(listed(*words).split())
    assert re.search(r"relaysgd: local SGD .* Paper: https://arxiv.org/abs/2110.04175 ", text)
    assert re.search(r" missing=initial [^=]*; in initial \| own \| previous \| counts$", text)


def test_a_name_of_two_kinds_is_explained_twice():
    assert re.findall(r"Usage: (\S+) gaia", listed("gaia")) == ["--algorithm", "--network"]


def test_an_unknown_name_gets_a_hint_only_if_one_is_near(cli):
    assert "did you mean 'relaysgd'?" in cli("list", "algorithms", "relay", code=1).stderr
    assert "did you mean" not in cli("list", "algorithms", "ring", code=1).stderr


def test_the_page_of_algorithms_links_the_papers_that_the_driver_names():
    page = (ROOT / "docs/algorithms.md").read_text(encoding="utf-8")
    papers = {entry.name: entry.paper for entry in list_command.read_entries() if entry.paper}
    assert papers
    assert dict(re.findall(r"\[`(\w+)`\]\((http\S+?)\)", page)) == papers


def test_the_overview_has_bare_names():
    assert re.search(r"^skews +iid, dirichlet, ", listed(), re.MULTILINE)


def test_topology_passes_on_arguments_and_exit_code():
    assert "# workers 8," in skewbench("topology", "ring", "8").stdout
    assert "skewbench topology [OPTIONS]" in skewbench("topology").stdout
    assert skewbench("topology", "rng", "8").returncode == 1


def test_an_example_task_is_found_from_any_folder(cli):
    for words in (["--task", "python/examples/gpt.py:width=8"], ["--task=bench/python/examples/gpt.py:width=8"]):
        assert re.search(r"/gpt\.py@\w{8}:width=8/", cli("train", *words, "--show-case").stdout)


@pytest.mark.parametrize(
    ("word", "advice"), [("trian", "train"), ("submit", "sweep submit"), ("bench-comm", "bench comm")]
)
def test_a_wrong_command_gets_the_nearest_one(cli, word, advice):
    assert f"Did you mean `skewbench {advice}`?" in cli(word, code=2).stderr


def test_the_default_number_of_workers_gives_way_to_more_ranks(cli):
    done = cli("train", "--ranks", "17", "--dry-run")
    assert "Chosen: --workers 17" in done.stderr
    assert "--workers 17" in done.stdout
    assert "--workers" not in cli("train", "--ranks", "16", "--dry-run").stdout
    assert "--workers 17" not in cli("train", "--ranks", "17", "--workers", "4", "--dry-run").stdout
