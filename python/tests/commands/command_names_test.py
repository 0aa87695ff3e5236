"""Commands, options and keys in any letter case, hints for wrong ones, and advice that can be pasted."""

import re
import shlex

import pytest
from click.testing import CliRunner

from skewbench import Error, cli, paths
from skewbench.launch import launch, progress
from skewbench.sweep.sweep_file import SweepFile


def skewbench(line):
    return CliRunner().invoke(cli.skewbench, line.split(), prog_name="skewbench", catch_exceptions=False).output


def test_commands_options_and_choices_work_in_any_letter_case():
    assert skewbench("Paper SHOW QGM-CIFAR10 --Details --Format CSV").startswith(",skew,published")


@pytest.mark.parametrize(
    ("line", "ending"),
    [
        ("paper lst", "Did you mean `skewbench paper list`?"),
        ("paper stats", "Did you mean `skewbench paper status`?"),
        ("sweep begin", "run, status, submit, tune"),
        ("sweep run a.toml --dry", "Did you mean --dry-run?"),
        ("sweep run a.toml --quiet-mode", "No such option: --quiet-mode"),
        ("--verison", "Did you mean --version?"),
    ],
)
def test_only_a_near_name_is_a_hint(line, ending):
    def words(text):  # versions of click differ in their punctuation
        return text.translate(str.maketrans("", "", "':.")).strip()

    assert words(skewbench(line)).endswith(words(ending))


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("report a.h5 --out --brief", "--out needs a value, but is followed by the option --brief."),
        ("sweep run a.toml --only --dryrun", "--only needs a value"),
        ("convert topology a.csv --columns from --directed", "--columns needs a value"),
        ("train --ranks 1 --Ranks=2 --dry-run", "--ranks is given twice: 1, 2."),
        ("paper show a --format csv --format text", "--format is given twice: csv, text."),
        ("bench comm --out --quick --dry-run", "--out needs a value"),
        ("train --rank 2 --dry-run", "No such option: --rank. Did you mean --ranks?"),
        ("bench comm --dry_run --dry-run", "Did you mean --dry-run?"),
    ],
)
def test_a_missing_repeated_or_misspelt_option_is_refused(line, message):
    if line.startswith(("bench", "train --rank ")) and not (paths.BUILD / "bin/comm_bench").exists():
        pytest.skip("needs the programs")
    assert message in skewbench(line)


@pytest.mark.parametrize(
    "line",
    [
        "sweep run absent.toml --only -0.1 --skip=--x --set a=1 --set b=2 --jobs 2 --jobs 2",
        "sweep run --dry-run --dry-run -- --absent.toml",
    ],
)
def test_values_with_dashes_and_options_that_may_be_repeated_pass(line):
    with pytest.raises((Error, OSError), match="absent.toml"):
        skewbench(line)


@pytest.mark.parametrize("name", ["comm_bench", "bench_kernels", "bench_train", "topology", "partition"])
def test_the_help_of_a_program_has_one_layout_with_every_cli11(name):
    if not (paths.BUILD / "bin" / name).exists():
        pytest.skip("needs the programs")
    text = launch.output(paths.program(name), "--help")
    assert text.splitlines()[1].startswith("Usage: ")
    assert re.search(r"\n\nOptions:\n  -h,--help {19}Print.*\n  --version {19}Display", text)
    assert name != "comm_bench" or "\nTransports:\n  auto        Shared" in text


def test_the_table_of_local_accuracy_can_be_printed_alone():
    assert "90.7±0.4" in skewbench("report results/stored/personalization.csv --table own --format markdown")


def test_the_keys_of_a_sweep_work_in_any_letter_case():
    content = {"Name": "a", "reason": "b", "Defaults": {"LR": 0.1}, "grid": [{"Seed": [1]}]}
    assert SweepFile(content, overrides=["Batch=4"]).stated_cases() == [{"lr": 0.1, "seed": 1, "batch": "4"}]
    with pytest.raises(Error, match="'name' is given twice"):
        SweepFile(content | {"name": "c"})


def test_only_paths_below_the_current_folder_become_relative():
    assert paths.relative(f"file:{paths.WORK}/a and /mnt{paths.WORK}/b") == f"file:a and /mnt{paths.WORK}/b"


def test_long_advice_is_broken_as_a_shell_allows(capsys):
    arguments = ["train", "--topology", "file:my graph.txt", *["--skew", "dirichlet:0.01"] * 6]
    progress.advise("To train", arguments)
    purpose, *lines = capsys.readouterr().out.splitlines()
    assert purpose == "To train:" and max(map(len, lines)) <= 80
    assert shlex.split("\n".join(lines).replace("\\\n", "")) == ["skewbench", *arguments]
