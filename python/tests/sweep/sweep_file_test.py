"""Tests sweep files as data. python/tests/sweep/sweep_test.py has the messages about invalid files."""

import re

import pytest

from skewbench import Error, paths, user_sources
from skewbench.papers import published
from skewbench.results import input_names
from skewbench.sweep import current_task, sweep_cases, sweep_file
from skewbench.sweep.expansion import ask_defaults, check_tasks, expand

TUNED = {
    "name": "s",
    "reason": "r",
    "tune": {"lr": [0.01, 0.1], "seed": 9},
    "grid": [{"skew": ["iid", "label:100"], "seed": [1, 2]}, {"skew": "iid", "seed": 1, "lr": 0.3}],
}


@pytest.fixture
def half_tuned(tmp_path):
    file = sweep_file.SweepFile(TUNED, tmp_path / "s.rates.toml")
    ask_defaults(file, file.rate_keys())
    file.save_rate("skew=iid", 0.2)
    return file


def rates(sweep):
    return [case.config["lr"] for case in sweep.cases]


def test_an_untuned_case_is_refused_or_skipped(half_tuned):
    with pytest.raises(Error, match="no learning rate has been chosen for skew=label:100"):
        expand(half_tuned)
    assert rates(expand(half_tuned, untuned="skip")) == ["0.2", "0.2", "0.3"]


def test_an_overridden_learning_rate_needs_no_tuning(half_tuned):
    sweep = expand(half_tuned.with_overrides(["lr=0.5"]))
    assert (rates(sweep), sweep.merged) == (["0.5"] * 4, 1)
    assert list(half_tuned.untuned()) == ["skew=label:100"]


def test_only_the_names_of_cases_need_the_driver(half_tuned, tmp_path, monkeypatch):
    monkeypatch.setattr(paths, "BUILD", tmp_path)
    assert [options.get("lr") for options in half_tuned.stated_cases()] == [0.2, 0.2, None, None, 0.3]
    with pytest.raises(Error, match="is not built"):
        expand(half_tuned, untuned="skip")


def test_a_task_in_the_current_folder_is_found_where_its_case_starts(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "mine.py").write_text("")
    (tmp_path / "mine.toml").write_text('name = "mine"\nreason = "r"\n[[grid]]\ntask = "mine.py"\n')
    assert expand(sweep_file.load("mine.toml")).cases[0].options["task"].startswith(f"{tmp_path}/mine.py@")


def test_the_suites_sweeps_and_example_tasks_are_found_from_any_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    file = sweep_file.load("jobs/sweeps/languages.toml")
    assert file.rates_path == paths.ROOT / "jobs/sweeps/languages.rates.toml"
    assert expand(file).cases[0].options["task"].startswith(f"{paths.ROOT}/python/examples/gpt.py@")


@pytest.mark.parametrize("stated", ["links.csv", "file:links.csv"])
def test_a_network_in_the_current_folder_is_found_where_its_case_starts(tmp_path, monkeypatch, stated):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "links.csv").write_text("from,to,latency,bandwidth\na,a,1ms,1Gbit/s\n")
    (case,) = expand(sweep_file.SweepFile({"name": "s", "reason": "r", "grid": [{"network": stated}]})).cases
    assert f"file:{tmp_path}/links.csv@" in " ".join(case.program(tmp_path))
    assert "/network=file:links.csv@" in case.text


def test_a_report_names_a_list_of_algorithms_in_the_defaults(no_runs):
    content = {"name": "s", "reason": "r", "defaults": {"algorithm": ["d2", "sgp"]}, "grid": [{"seed": 1}]}
    with pytest.raises(Error, match="lists belong in"):
        sweep_cases.load_sweep(sweep_file.SweepFile(content))


def test_only_the_file_of_a_published_split_counts_as_that_split():
    def stated(file):
        return input_names.stated_skew({"skew": f"file:{file}@1234abcd", "seed": "2"})

    assert stated(input_names.split_file("dpa-0.1", 2)) == "split:dpa-0.1"
    for file in (input_names.split_file("dpa-0.1", 3), "hospitals-seed2.h5"):
        assert stated(file) == f"file:{file}@1234abcd"


@pytest.mark.parametrize(
    "edit, overrides, named",
    [
        ({"defaults": {"optimizer": "adam"}}, [], "optimizer was sgd and is adam"),
        ({}, ["skew=label:50"], "skew was iid and is label:50"),
        ({"tune": TUNED["tune"] | {"seed": 8}}, [], "in the trials seed was 9 and is 8"),
        ({"tune": TUNED["tune"] | {"borrow": ["epochs"]}}, ["epochs=1", "batch=8"], r"\(batch was 32 and is 8\)"),
    ],
)
def test_a_learning_rate_of_another_case_is_refused(half_tuned, edit, overrides, named):
    with pytest.raises(Error, match=named):
        expand(sweep_file.SweepFile(TUNED | edit, half_tuned.rates_path, overrides))


def test_each_case_keeps_its_own_learning_rate(half_tuned):
    with_adam = half_tuned.with_overrides(["optimizer=adam"])
    with_adam.save_rate("skew=iid", 0.01)
    assert with_adam.tuned() == {"skew=iid": 0.01}
    assert half_tuned.with_overrides(["device=cuda", "seed=4"]).tuned() == {"skew=iid": 0.2}


@pytest.mark.parametrize("option", ["task={}:width=2", "topology=file:{}"])
def test_a_learning_rate_ends_with_an_edit_of_a_file_of_its_case(half_tuned, tmp_path, option):
    mine = tmp_path / "mine.py"
    mine.write_text("1")
    file = half_tuned.with_overrides([option.format(mine)])
    file.save_rate("skew=iid", 0.5)
    assert file.tuned() == {"skew=iid": 0.5}
    mine.write_text("2")
    assert file.tuned() == {}


def test_a_learning_rate_without_its_case_is_refused(half_tuned):
    half_tuned.rates_path.write_text('"skew=iid" = 0.2')
    with pytest.raises(Error, match="skew=iid.*run `skewbench sweep tune"):
        expand(half_tuned)


def test_a_learning_rate_ends_when_its_task_returns_other_samples(half_tuned, monkeypatch):
    task = user_sources.Source("old", "task", user_sources.TASK, user_sources.TASK)
    half_tuned.save_rate("skew=label:100", 0.5, sources=[task])
    monkeypatch.setattr(current_task, "checksum", lambda case: "old")
    check_tasks(half_tuned)
    assert "0.5" in rates(expand(half_tuned))
    for present in ("new", ""):  # the second cannot be built
        monkeypatch.setattr(current_task, "checksum", lambda case, present=present: present)
        file = half_tuned.with_overrides([])
        check_tasks(file)
        with pytest.raises(Error, match="has changed"):
            expand(file)


def test_a_learning_rate_without_the_drivers_defaults_is_refused(half_tuned):
    half_tuned.rates_path.write_text(re.sub(r"\ndefaults = .*", "", half_tuned.rates_path.read_text()))
    with pytest.raises(Error, match="does not name the driver's defaults"):
        expand(half_tuned)


@pytest.mark.parametrize(
    "algorithm, name",
    [
        ("gaia", "batch"),
        ("gaia", "gaia:threshold"),
        ("gaia", "quadratics:noise"),
        ("skewscout:over=gaia", "gaia:threshold"),
        ("skewscout", "dgc:form"),
    ],
)
def test_a_learning_rate_ends_with_a_change_of_the_drivers_defaults(tmp_path, algorithm, name):
    content = TUNED | {"grid": [{"algorithm": algorithm, "dataset": "quadratics", "topology": "complete", "seed": 1}]}
    file = sweep_file.SweepFile(content, tmp_path / "s.rates.toml")
    (key,) = file.rate_keys()
    ask_defaults(file, file.rate_keys())
    file.save_rate(key, 0.5)
    assert rates(expand(file)) == ["0.5"]
    file.rates_path.write_text(re.sub(rf" {name}=[\w.]+", f" {name}=7", file.rates_path.read_text()))
    with pytest.raises(Error, match=f"the driver's default of {name} was 7 and is"):
        expand(sweep_file.SweepFile(content, file.rates_path))


@pytest.mark.parametrize("is_recorded", [True, False])
@pytest.mark.parametrize(
    "stated, change",
    [
        ({"device": "cpu", "workers": 16, "eval-own": False}, ""),
        ({"workers": 8}, "workers was 16 and is 8"),
        ({"topology": "social_network"}, "default of workers was 16 and is 32"),  # a rule chooses the size of the graph
    ],
)
def test_a_learning_rate_depends_on_values_and_not_on_who_chose_them(half_tuned, is_recorded, stated, change):
    if not is_recorded:  # as if the driver had gained the option since
        half_tuned.rates_path.write_text(half_tuned.rates_path.read_text().replace(" workers=16", ""))
    file = sweep_file.SweepFile(TUNED | {"defaults": stated}, half_tuned.rates_path)
    check_tasks(file)
    assert file.tuned() == ({} if change else {"skew=iid": 0.2})
    assert not change or change in file.why_untuned("skew=iid")


@pytest.mark.parametrize("option", ["algorithm", "model"])
def test_a_learning_rate_ends_with_an_edit_of_its_cpp_sources(half_tuned, option):
    text = half_tuned.rates_path.read_text()
    half_tuned.rates_path.write_text(re.sub(rf" {option}:checksum=\w+", f" {option}:checksum=edited", text))
    assert half_tuned.tuned() == {}
    assert f"the sources of the {option} have changed" in half_tuned.why_untuned("skew=iid")


def test_descriptions_may_have_several_lines(tmp_path):
    text = 'name = "s"\nReason = """\nOne.\r\n\tTwo.\n"""\nbrief = "a\\nb"\ngrid = [{}]\n[[finding]]\n'
    text += 'statement = "c\\nd"\nmetric = "accuracy"\nof = { skew = "iid" }\nabove = 1'
    (tmp_path / "s.toml").write_text(text)
    content = sweep_file.load(tmp_path / "s.toml").content
    assert (content["reason"], content["brief"], content["finding"][0]["statement"]) == ("One. Two.", "a b", "c d")


def test_stating_the_value_of_a_learning_rate_needs_no_driver(half_tuned):
    file = sweep_file.SweepFile(TUNED | {"defaults": {"batch": 32, "gained-since": "off"}}, half_tuned.rates_path)
    assert file.tuned() == {"skew=iid": 0.2}
    assert file.with_overrides(["batch=8"]).tuned() == {}


def test_the_committed_learning_rates_have_the_drivers_defaults():
    files = [file for name in published.table_names() for file in published.sweep_files(name)]
    sweeps = [str(path).replace(".rates", "") for path in paths.ROOT.glob("jobs/[cs]*/*.rates.toml")]
    for file in files + list(map(sweep_file.load, sweeps)):
        tuned = file.tuned()
        check_tasks(file)
        assert file.tuned() == tuned, file.name
        assert all(rate.defaults for rate in file.recorded_rates()), file.name
