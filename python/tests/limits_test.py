"""Input beyond a limit of docs/limits.md is refused before it is built, and names cannot break a job script."""

import resource
import subprocess
import sys

import pytest

from skewbench import Error, limits, paths
from skewbench.launch import launch
from skewbench.leaderboard import rules_file
from skewbench.papers import published
from skewbench.sweep import cluster_file, grid
from skewbench.sweep.sweep_file import SweepFile
from skewbench.toml_file import read_toml

THOUSAND = list(range(1, 1001))
BILLION = dict.fromkeys(("seed", "batch", "epochs"), THOUSAND)
SWEEP = 'name = "s"\n[[grid]]\ndataset = "synthetic:8x8x1,4,84,40"\nmodel = "logistic"\n'
ON_CLUSTER = ("--cluster", "c.toml", "--dry-run")


def refusal(folder, *words):
    """Returns the message of a command that must fail within 1 GB."""
    (folder / "s.toml").write_text(SWEEP)
    (folder / "c.toml").write_text('time = "01:00:00"\nranks-per-node = 32\n')
    done = subprocess.run(
        [sys.executable, "-m", "skewbench", *words],
        cwd=folder,
        capture_output=True,
        text=True,
        preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_AS, (10**9, 10**9)),
    )
    assert done.returncode in (1, 2) and "Traceback" not in done.stderr and not done.stdout, done
    return done.stderr


TOML_FILES = {
    "lists": ("a = " + "[" * 5000 + "]" * 5000, "32 levels"),
    "one list too many": ("a = " + "[" * 33 + "]" * 33, "32 levels"),
    "tables": ("a = " + "{a = " * 5000 + "1" + "}" * 5000, "32 levels"),
    "dotted key": ("a" + ".a . 'b'.\"c\"" * 2000 + " = 1", "32 levels"),
    "header": ("[a" + ".a" * 5000 + "]", "32 levels"),
    "integer": (f"a = [{10**400}]", "64 bits"),
    "size": ("#" * 2_000_001, "2 MB"),
}


@pytest.mark.parametrize("kind", TOML_FILES)
def test_toml_files(tmp_path, kind):
    text, message = TOML_FILES[kind]
    (tmp_path / "a.toml").write_text(text)
    with pytest.raises(Error, match=f"a.toml .*{message}"):
        read_toml(tmp_path / "a.toml")


def test_the_limits_themselves_are_allowed(tmp_path):
    (tmp_path / "a.toml").write_text("a = " + "[" * 32 + "]" * 32 + "\n# " + "." * 80)
    assert list(read_toml(tmp_path / "a.toml")) == ["a"]
    grids = [{"seed": THOUSAND}] * (limits.MAX_CASES // 1000)
    assert len(SweepFile({"name": "s", "grid": grids}).choices) == limits.MAX_CASES
    with pytest.raises(Error, match="50,001 cases"):
        SweepFile({"name": "s", "grid": [*grids, {}]})


def test_grids_and_findings_are_counted():
    finding = {"statement": "", "metric": "accuracy", "of": {}, "above": 0}
    for content in ({"grid": [BILLION]}, *({"finding": [finding | {key: BILLION}]} for key in ("of", "each"))):
        with pytest.raises(Error, match="1,000,000,000 cases, and the limit is 50,000"):
            SweepFile({"name": "s", "grid": [{}]} | content)


def test_the_arguments_of_train_are_counted(tmp_path):
    for options, cases in [(BILLION, None), ({"seed": range(10**30)}, None), ({}, iter(dict, None))]:
        with pytest.raises(Error, match="limit .* 50,000"):
            grid.expand(options, cases, tmp_path)


def test_the_seeds_of_a_published_table_are_counted(monkeypatch):
    content = read_toml(published.TABLES / "relaysum-table2.toml")
    for seeds in (10**12, 40_000):
        monkeypatch.setattr(published, "read_toml", lambda _, seeds=seeds: content | {"seeds": seeds})
        with pytest.raises(Error, match="limit is 50,000"):
            published.load_table("relaysum-table2")


def test_the_entries_of_the_leaderboard_are_counted(monkeypatch):
    entries = dict.fromkeys(map(str, range(17_000)), {"mlp16": ["--algorithm d_psgd"]})
    rules = rules_file.read_rules()
    monkeypatch.setattr(rules_file, "read_toml", lambda _: entries)
    with pytest.raises(Error, match="limit is 50,000"):
        rules_file.read_entries("mine.toml", rules)


@pytest.mark.parametrize("key", cluster_file.COUNTS)
def test_the_counts_of_a_cluster_file(tmp_path, key):
    (tmp_path / "c.toml").write_text(f'time = "1:00:00"\n{key} = 65537\n')
    with pytest.raises(Error, match=f"'{key}' must be at most 65,536"):
        cluster_file.read_cluster(tmp_path / "c.toml")


def test_the_counts_of_options(tmp_path):
    assert "4096" in refusal(tmp_path, "sweep", "run", "s.toml", "--jobs", "1000000000")
    assert "65536" in refusal(tmp_path, "bench", "comm", "--nodes", "1,1000000", *ON_CLUSTER)
    assert "1,920,000 ranks" in refusal(tmp_path, "bench", "comm", "--nodes", "1,60000", *ON_CLUSTER)


def test_the_rows_of_a_benchmark_are_counted():
    counts = ",".join(map(str, THOUSAND))
    with pytest.raises(Error, match="rows, and the limit is 10000"):
        launch.output(paths.program("comm_bench"), "--check=2", "--workers", counts, "--ranks", counts)


def test_a_line_break_in_a_name_never_reaches_a_job_script(tmp_path):
    assert "newline" in refusal(tmp_path, "bench", "comm", "--out", "a\n#SBATCH --wrap=b", *ON_CLUSTER)
    folder = tmp_path / "a\necho b #"
    folder.mkdir()
    assert "newline" in refusal(folder, "sweep", "submit", "s.toml", *ON_CLUSTER)
