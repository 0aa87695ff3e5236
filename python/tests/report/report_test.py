"""Tests `skewbench report`: what it prints, and that its page is self-contained and covers unfinished sweeps."""

import csv
import errno
import html.parser
import re
import shutil

import numpy as np
import pytest
from click.testing import CliRunner

from skewbench import Error, paths
from skewbench.commands.report import command
from skewbench.report import evaluations, figures, report_folder, tuning
from skewbench.report.result_table import Grid
from skewbench.results import builds, stored
from skewbench.results.results_file import read_run
from skewbench.sweep import sweep_cases
from skewbench.sweep.case import Case
from tests.report.example_sweep import NAN, ExampleSweep

CASES = [{"algorithm": name, "skew": skew} for name in ("d_psgd", "relaysgd") for skew in ("iid", "label:100")]


class Page(html.parser.HTMLParser):
    """All tags, attributes and text of a page."""

    def __init__(self, text):
        super().__init__()
        self.tags, self.attributes, self.text = set(), [], ""
        self.feed(text)

    def handle_starttag(self, tag, attrs):
        self.tags.add(tag)
        self.attributes += attrs

    def handle_data(self, data):
        self.text += data


@pytest.fixture
def runs(tmp_path, monkeypatch):
    monkeypatch.setattr(paths, "BUILD", tmp_path / "absent")  # no driver calls the examples outdated
    monkeypatch.setattr(paths, "WORK", tmp_path)
    monkeypatch.chdir(tmp_path)  # printed paths start at the current folder
    return ExampleSweep(tmp_path / "s")


@pytest.fixture
def no_figures(monkeypatch):
    """Drawing takes most of a report's time."""
    monkeypatch.setattr(figures, "FIGURES", ())


@pytest.fixture
def report_of(monkeypatch):
    """Runs the command on a loaded sweep, and returns the printed text and the page."""

    def run(sweep, *options):
        monkeypatch.setattr(sweep_cases, "load_sweep", lambda _: sweep)
        return report("s.toml", *options), (sweep.folder / "report.html").read_text(encoding="utf-8")

    return run


def report(*arguments):
    result = CliRunner().invoke(command, list(map(str, arguments)), catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return result.stdout  # a slow machine reports its progress on stderr


def read_csv(path):
    return list(csv.DictReader(path.read_text(encoding="utf-8").splitlines()))


def test_a_mixed_sweep_gives_every_case_and_figure_in_one_page(runs, report_of):
    runs.write(options=CASES[0], warning="<script>x")
    runs.write([[0.1, 0.1], [0.3, 0.2]], CASES[1], histogram=np.array([[8, 0], [0, 8]]))
    runs.write(options=CASES[2], state="running")
    (runs.folder / "bad.h5").write_bytes(b"x")
    sweep = runs.load(*CASES)
    printed, text = report_of(sweep)
    page = Page(text)
    for word in ("1 missing, 1 running, 2 finished", "bad.h5", "<script>x"):
        assert word in printed
        assert word in page.text
    assert all(case.case in page.text for case in sweep.cases)
    assert "s/report.html" in printed

    # The page is self-contained, its ids are unique, and its references resolve.
    assert not re.search(r"https?:|//\w+\.\w", re.sub(r"base64,[^\"]*", "", text))
    assert not {"link", "script", "iframe", "img"} & page.tags
    ids = [f"#{value}" for name, value in page.attributes if name == "id"]
    assert len(ids) == len(set(ids)) > 100
    links = {value for name, value in page.attributes if name in ("href", "src") and not value.startswith("data:")}
    assert links | set(re.findall(r"url\((#[^)]+)\)", text)) <= set(ids)

    names = ("by_skew", "points_lost", "by_bytes", "by_time", "consensus", "classes")
    expected = {f"{name}.svg" for name in names}
    assert {path.name for path in (runs.folder / "figures").iterdir()} == expected | {".drawn"}


def test_other_formats_of_figures_are_written_on_request(runs, report_of, monkeypatch):
    monkeypatch.setattr(figures, "FIGURES", (figures.by_epochs,))
    runs.write()
    report_of(runs.load(), "--figures", "pdf", "--figures", "png")
    assert {path.suffix for path in runs.folder.glob("figures/by_epochs.*")} == {".svg", ".pdf", ".png"}


def test_the_page_opens_with_the_answer_and_the_graphs(runs, report_of, monkeypatch):
    monkeypatch.setattr(figures, "FIGURES", (figures.graphs,))
    runs.write(options={"topology": "file:pair.txt@1"}, edges=[[0, 0, 0, 1], [0, 0, 1, 0]])
    body = report_of(runs.load())[1].partition("<body>")[2]
    places = [body.index(text) for text in ("an accuracy of 90.0", "The communication graphs", "<table", "lr 0.05")]
    assert places == sorted(places)


@pytest.mark.parametrize("skew, title", [("iid", "Scaling with the number"), ("label:100", "Accuracy against skew")])
def test_the_first_figure_shows_what_the_sweep_varies(runs, report_of, monkeypatch, skew, title):
    monkeypatch.setattr(figures, "FIGURES", (figures.by_workers, figures.by_skew))
    runs.write()
    runs.write(options={"workers": "4", "skew": skew})
    page = report_of(runs.load())[1]
    assert page.index(title) < page.index("<table") and page.count(title) == 1


def test_a_brief_report_is_one_table_the_answer_and_the_next_command(runs, report_of, no_figures):
    for options, accuracy in zip(CASES, ([0.8, 0.8], [0.2, 0.4], [0.8, 0.8], [0.78, 0.8])):
        runs.write([[0.1, 0.1], accuracy], options, payload_per_step=1_000_000)
    sweep = runs.load(*CASES)
    sweep.brief = "A caption."
    printed, _ = report_of(sweep)
    heading, _, rows, ranking, skew, caution, tuning, end = printed.split("\n\n")
    assert heading.endswith("A caption.")
    assert rows.splitlines()[:3] == [
        "method     iid  label:100  worst   sent",
        "RelaySGD  80.0       79.0   78.0  10 MB",
        "D-PSGD    80.0       30.0   20.0  10 MB",
    ]
    assert ranking.startswith("At the skew label:100, RelaySGD has the highest accuracy: 79.0 %.")
    assert skew.startswith("From iid to label:100, D-PSGD loses the most: 50.0 points.")
    assert "one seed" in caution
    assert "skewbench sweep tune" in tuning
    assert end.startswith("report:")
    assert max(map(len, printed.splitlines())) <= 80


def test_long_tables_are_left_to_the_page(runs, report_of, no_figures):
    for number in range(15):
        runs.write(options={"algorithm": f"method{number}"})
    printed, page = report_of(runs.load())
    assert len(re.findall(r"^method14 +90\.0", printed, re.MULTILINE)) == 1
    assert "Bytes sent per worker" in page and "Bytes sent per worker" not in printed
    assert "The report has more tables" in printed


def test_the_settings_say_what_the_times_are(runs, report_of, no_figures):
    runs.write()
    assert "Ranks: 2 on a CPU" in report_of(runs.load())[1]
    shutil.rmtree(runs.folder)
    runs.write(options={"latency": "0.02", "bandwidth": "1250000", "sample-time": "uniform:1:2", "stream": "64"})
    printed, page = report_of(runs.load())
    for fact in ("latency of 20 ms", "bandwidth of 1.25 MB/s", "uniform:1:2 per sample", "rate of 64"):
        assert fact in " ".join(printed.partition("Accuracy")[0].split())
        assert fact in page.partition("<h2>Settings")[2]


def test_cases_and_columns_can_be_selected(runs):
    for options in CASES:
        runs.write([[0.1, 0.1], [0.9, 0.7]], options)
    printed = report(runs.folder, "--only", "label", "--skip", "RELAY", "--format", "markdown")
    assert "| mean worker: 100 % sorted by label |" in printed and "IID" not in printed and "Relay" not in printed
    assert "- 1 of 4 cases, selected by `--only 'label' --skip 'RELAY'`" in printed
    group = [runs.folder, "--skip", "relay", "--columns", "worst worker", "--no-notes", "--format"]
    assert report(*group, "markdown") == (
        "**Accuracy in % (worst worker)**\n\n"
        "| method | IID | 100 % sorted by label |\n|---|--:|--:|\n| D-PSGD | 70.0 | 70.0 |\n"
    )
    assert report(*group, "csv").startswith("method,worst worker: iid,worst worker: label:100\n")
    assert report(runs.folder, "--brief", "--columns", "iid,sent").splitlines()[2].split() == ["method", "iid", "sent"]
    with pytest.raises(Error, match="no case matches 'gaia'; the names look like 'train:fashion_mnist/"):
        report(runs.folder, "--only", "gaia")


@pytest.mark.parametrize("column", ["iid", "worst", "sent"])
def test_the_notes_of_a_column_leave_with_it(runs, column):
    runs.write([[0.1] * 3, [0.9] * 3], {"topology": "star", "workers": "3"})
    printed = report(runs.folder, "--brief", "--columns", column)
    assert ("worst worker" in printed) == (column == "worst")
    assert ("bytes per worker" in printed) == ("includes the centre" in printed) == (column == "sent")
    assert "one seed" in printed


def test_no_notes_keeps_the_warnings(runs):
    runs.write(warning="the clock was wrong")
    notes = re.findall("(?m)^- (.*)", report(runs.folder, "--no-notes"))
    assert notes == ["WARNING: the clock was wrong"]


def test_a_format_prints_one_table_and_writes_nothing(runs, tmp_path):
    runs.write([[0.1, 0.1], [0.9, 0.7]], average=[0.1, 0.85])
    before = set(tmp_path.rglob("*"))
    assert report(runs.folder, "--format", "csv").splitlines()[1:] == ["D-PSGD,80.0,70.0,85.0"]
    assert "| D-PSGD | 80.0 | 70.0 | 10 kB |" in report(runs.folder, "--brief", "--format", "markdown")
    assert r"D-PSGD & 10 kB \\" in report(runs.folder, "--table", "traffic", "--format", "latex")
    assert report(runs.folder, "--table", "cost", "--target", "50").startswith(
        "Cost until the mean worker accuracy reaches 50"
    )
    assert set(tmp_path.rglob("*")) == before
    with pytest.raises(Error, match="no table 'speed-up', only accuracy, cost, traffic"):
        report(runs.folder, "--table", "speed-up")


def test_recorded_values_are_drawn_for_the_first_seed_and_listed_for_all(runs, report_of, no_figures):
    for seed in ("1", "2"):
        runs.write(options={"algorithm": "x", "seed": seed}, recorded={"theta": ("θ in force", [[0, 0], [1, 2]])})
    runs.write()  # records only the clock
    _, page = report_of(runs.load({"algorithm": "x"}, {"algorithm": "x", "seed": "2"}, {}))
    assert [path.name for path in (runs.folder / "figures").glob("*.svg")] == ["recorded_1.svg"]
    assert "x at IID, seed 1" in page
    rows = read_csv(runs.folder / "evaluations.csv")
    assert [row["theta"] for row in rows] == ["0.0", "1.5", "0.0", "1.5", "", ""]
    assert [row["virtual_seconds"] for row in rows] == ["0.0", "2.0"] * 3


def test_the_seeds_of_a_folder_stay_together_if_another_repeats_one(runs, tmp_path, no_figures):
    first = runs.write([[0.1, 0.1], [0.7, 0.7]], {"seed": "1"})
    runs.write([[0.1, 0.1], [0.9, 0.9]], {"seed": "2"})
    (tmp_path / "again").mkdir()
    copy = shutil.copy(first, tmp_path / "again/renamed.h5")
    text = report(runs.folder, copy, "--out", tmp_path / "out")
    assert re.search(r"(?m)^s +80.0±14.1$", text) and re.search(r"(?m)^again +70.0 \(n=1\)$", text), text


def test_a_comparison_shows_every_option_that_differs(runs, tmp_path, no_figures):
    few = runs.write([[0.1, 0.1], [0.9, 0.7]], {"lr": "0.1"})
    many = ExampleSweep(tmp_path / "elsewhere").write([[0.1] * 4, [0.5] * 4], {"workers": "4", "skew": "label:100"})
    again = shutil.copytree(runs.folder, tmp_path / "again") / few.name
    lines = [line.split() for line in report(few, many.parent, again, few, "--out", tmp_path / "out").splitlines()]
    assert ["workers", "file", "lr", "iid", "label:100"] in lines
    assert ["2", "s", "0.1", "80.0", "·"] in lines
    assert ["2", "again", "0.1", "80.0", "·"] in lines
    assert ["4", "0.05", "·", "50.0"] in lines
    rows = [row for row in read_csv(tmp_path / "out/evaluations.csv") if row["epoch"] == "1.0"]
    numbers = [(row["workers"], row["accuracy"], row["accuracy_worst"]) for row in rows]
    assert numbers == [("2", "0.8", "0.7"), ("4", "0.5", "0.5"), ("2", "0.8", "0.7")]


def test_an_empty_sweep_nan_and_divergence_give_a_report(runs, report_of):
    printed, page = report_of(runs.load(*CASES))
    assert "4 missing" in printed
    assert page.count("<details>") == 4
    runs.write([[NAN, NAN]] * 2)
    runs.write([[0.1, 0.1]], {"skew": "label:100"}, verdict="DIVERGED")
    assert re.search(r"D-PSGD +nan +diverged", report_of(runs.load())[0])


def test_tasks_without_accuracy_are_reported_by_their_loss(runs, report_of):
    for task, skew in (("a.py@1", "iid"), ("b.py@2", "label:9")):
        options = {"dataset": "own", "model": task, "task": task, "skew": skew}
        runs.write([[NAN, NAN]] * 2, options, loss_of_average=[-1, -2.5])
    printed, page = report_of(runs.load())
    assert re.search(r"\na\.py@1 +-2\.5 ", printed)
    assert "Loss against bytes" in page


def test_stored_runs_give_a_page_without_unmeasured_values(runs, tmp_path, no_figures):
    report(paths.ROOT / "results/stored/distilbert.csv")
    page = Page((tmp_path / "results/comparison/report.html").read_text(encoding="utf-8"))
    assert "No times for 4 of 4 runs" in page.text
    assert "simulated time" not in page.text.lower()
    assert not re.search(r"\bnan\b", page.text)


@pytest.mark.parametrize("content", [b"name = ", b"", b"\xff", b'name = "s"\nreason = "r"\n[grid]\nskew = "iid"\n'])
def test_a_bad_sweep_file_is_named(tmp_path, content):
    (tmp_path / "bad.toml").write_bytes(content)
    with pytest.raises(Error, match="bad.toml"):
        report(tmp_path / "bad.toml")


def test_arguments_without_results_are_refused(tmp_path):
    with pytest.raises(Error, match="there is no result in"):
        report(tmp_path)
    with pytest.raises(Error, match="must be the only argument"):
        report("a.toml", "b.toml")


def test_a_missing_sweep_file_ends_with_one_line(cli):
    assert re.fullmatch(r"skewbench: .*absent.toml.*\n", cli("report", "absent.toml", code=1).stderr)


def test_the_simulated_clock_can_be_chosen(runs):
    runs.write()
    assert "simulated time" in report(runs.folder, "--table", "cost", "--clock", "simulated")


@pytest.mark.parametrize("stated, lr, is_ranked", [((), "0.05", False), (["lr"], "0.05", True), ((), "0.1", True)])
def test_methods_at_the_default_learning_rate_have_no_winner(runs, no_figures, stated, lr, is_ranked):
    for options, accuracy in zip(CASES, (0.8, 0.3, 0.8, 0.7)):
        runs.write([[0.1, 0.1], [accuracy] * 2], options | {"lr": lr}, stated=stated)
    latex = report("s", "--brief", "--format", "latex")
    assert ("textbf" in latex) == is_ranked
    assert (latex.index("RelaySGD") < latex.index("D-PSGD")) == is_ranked
    assert bool(re.search("highest|the most", report("s"))) == is_ranked
    for format in ("markdown", "latex", "csv"):
        assert ("skewbench sweep tune" in report("s", "--table", "traffic", "--format", format)) != is_ranked


def test_a_sweep_that_states_the_default_learning_rate_has_a_winner(runs):
    cases = [Case(run.case, {}, run.config, stated={"lr": "0.05"}) for run in write_untuned(runs)]
    assert not tuning.is_ranked(runs.grid())
    assert tuning.is_ranked(Grid(sweep_cases.collect("s", runs.folder, cases).cases))


def write_untuned(runs):
    return [read_run(runs.write(options=options, stated=())) for options in CASES]


def test_the_worst_of_a_sample_is_named_so_everywhere(runs, report_of, monkeypatch):
    monkeypatch.setattr(figures, "FIGURES", [figures.by_epochs])
    runs.write(options={"workers": "16"})
    for text in (*report_of(runs.load(), "--metric", "worst"), report("s", "--brief", "--format", "csv")):
        assert "worst of 2" in text and "worst worker" not in text
    row = read_csv(runs.folder / "evaluations.csv")[-1]
    assert (row["accuracy_worst"], row["evaluated_workers"]) == ("0.9", "2") and "worst of 2" in row["warning"]


def test_exports_carry_the_warnings_of_their_rows(runs, report_of, no_figures):
    runs.write(options=CASES[0], warning="at chance level")
    runs.write(options=CASES[2])
    for name in ("accuracy", "cost", "traffic"):
        rows = csv.DictReader(report("s", "--table", name, "--format", "csv").splitlines())
        assert [row["warning"] for row in rows] == ["at chance level", ""]
        assert "at chance level" in report("s", "--table", name, "--format", "markdown")
    report_of(runs.load())
    assert {row["warning"] for row in read_csv(runs.folder / "evaluations.csv")} == {"at chance level", ""}


def test_two_builds_share_no_row_unless_both_made_our_stored_runs(runs):
    ours = sorted(builds.stored_builds())[:2]
    for seed, build in enumerate([*ours, "edited"]):
        runs.write(options={"seed": str(seed)}, build=build)
    runs.write(options={"algorithm": "sgp"}, build="another")
    rows = [row[:2] for row in csv.reader(report("s", "--brief", "--format", "csv").splitlines())]
    assert sorted((name, "±" in value) for name, value in rows[1:]) == [
        ("D-PSGD (build@edited)", False),
        ("D-PSGD (build@stored)", True),
        ("SGP", False),
    ]


def test_all_builds_of_our_stored_runs_are_listed():
    found = {run.environment["build"] for path in stored.SHIPPED.glob("*.csv") for run in stored.read(path)}
    assert found == builds.stored_builds()


def files_in(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def test_a_full_disk_leaves_the_earlier_report(runs, monkeypatch, tmp_path):
    def write_half(_, path, for_spreadsheets):
        path.write_text("case,sta")
        raise OSError(errno.ENOSPC, "")

    monkeypatch.setattr(figures, "FIGURES", [figures.classes])
    runs.write()
    report("s", "--out", "out")
    before = files_in(tmp_path / "out")
    monkeypatch.setattr(figures, "FIGURES", [])
    monkeypatch.setattr(evaluations, "write_csv", write_half)
    with pytest.raises(OSError, match="No space left.*out/report.html"):
        report("s", "--out", "out")
    assert files_in(tmp_path / "out") == before


def test_of_two_reports_in_one_folder_the_later_one_stays_whole(tmp_path):
    with report_folder.replacing(tmp_path) as later:
        (later / "figures/later.svg").write_text("later")
        with report_folder.replacing(tmp_path) as earlier:
            for name in ("figures/earlier.svg", "report.html", "evaluations.csv"):
                (earlier / name).write_text("earlier")
        for name in ("report.html", "evaluations.csv"):
            (later / name).write_text("later")
    assert [text for path, text in files_in(tmp_path).items() if path.name[0] != "."] == [b"later"] * 3
