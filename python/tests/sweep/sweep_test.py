"""Tests `skewbench sweep run` and `status` against the fake driver: resuming, failures, signals, jobs, bad files."""

import os
import re
import resource
import signal
import subprocess
import sys

import pytest

from skewbench import Error, paths
from skewbench.launch import mpi_launcher, processors
from skewbench.sweep import sweep_file
from skewbench.sweep.expansion import expand
from skewbench.sweep.runner import Runner, Settings, Task
from tests.fixture import TIMEOUT, capture, processes, wait_for
from tests.results.example_results import write_example
from tests.sweep.fake_driver import TRAIN, Workspace, stem

MPI_AXES = """
[mpi.shared]
[mpi.tcp]
OMPI_MCA_btl = "self,tcp"
UCX_TLS = "tcp"
build = "build-other"
[[grid]]
ranks = [1, 2]
mpi = ["shared", "tcp"]
"""


@pytest.fixture
def work(tmp_path, monkeypatch):
    monkeypatch.setattr(paths, "BUILD", tmp_path / "build")
    return Workspace(tmp_path)


def test_a_list_is_an_axis_and_equal_cases_are_merged(work):
    work.write('[[grid]]\nskew = ["iid", "label"]\nlr = [0.1, 0.2]\n[[grid]]\nskew = "iid"\nlr = 0.1\n')
    output = work.sweep("run", "--dry-run")
    expected = [("iid", "0.1"), ("iid", "0.2"), ("label", "0.1"), ("label", "0.2")]
    assert re.findall(r"--skew (\w+) --lr (\S+)", output) == expected
    assert "merged 1 repeated" in output


def test_a_progress_line_names_only_the_options_that_it_needs(work):
    work.write('[[grid]]\nskew = "iid"\nlr = 0.1\n[[grid]]\nskew = "label"\nlr = 0.2\n')
    assert re.findall(r"%  (.*)", work.sweep("run"))[:2] == ["iid", "label"]
    work.write("[[grid]]\nlr = [0.3, 0.4]\n")
    assert re.findall(r"%  (.*)", work.sweep("run"))[:2] == ["lr=0.3", "lr=0.4"]


def test_finished_cases_are_skipped(work):
    work.write('[[grid]]\nskew = ["iid", "label"]\n')
    output = work.sweep("run")
    assert re.search(r"\[1/2\] finished .* 85\.0 %  iid\n\[2/2\] finished .* label\ntrial: 2 finished in ", output)
    assert sorted(os.listdir(work.results))[:2] == [f"{stem('iid')}.h5", f"{stem('iid')}.log"]
    work.write('[[grid]]\nskew = ["iid", "label", "third"]\n')
    assert re.findall(r"--skew (\w+)", work.sweep("run", "--dry-run")) == ["third"]
    assert re.search(r"(?s)2 with a result, 1 to run.*3 finished, after .* the 1 remaining case\n", work.sweep("run"))
    assert "trial: 3 finished; there was nothing to run\n" in work.sweep("run")
    assert work.starts() == ["iid", "label", "third"]


def test_more_cases_need_no_more_listings_and_readers(work):
    script = """import runpy, sys
from skewbench.sweep import runner
runner.LISTING_SECONDS_PER_FILE = float("inf")
sys.addaudithook(lambda event, values: print("EVENT", event, *values) if event in ("os.fork", "os.listdir") else None)
runpy.run_module("skewbench", run_name="__main__")"""

    def events(verb):
        code, output = capture(
            [sys.executable, "-c", script, *work.command(verb)[3:]], cwd=work.root, env=work.environment
        )
        assert code == 0, output
        return output

    listings = []
    for seeds in ([1], [2, 3, 4, 5]):
        work.write(f"[[grid]]\nseed = {seeds}\n")
        listings.append(len(re.findall(r"EVENT os.listdir \S*trial$", events("run"), re.MULTILINE)))
    assert listings[0] == listings[1] > 0
    for verb in ("status", "run"):
        output = events(verb)
        assert "4 finished" in output
        assert output.count("EVENT os.fork") == 1


def test_a_runner_finds_a_result_that_one_with_other_axes_has_made_meanwhile(work):
    work.write('[[grid]]\nskew = ["wait", "iid"]\n')
    first = work.start("run")
    wait_for((work.bin / "waits").exists)
    work.write('[[grid]]\nskew = "iid"\nseed = [1, 2]\n')
    work.sweep("run")
    (work.bin / "go").touch()
    assert "2 finished" in first.communicate(timeout=TIMEOUT)[0]
    assert work.starts() == ["wait", "iid", "iid"]  # one for each seed


def test_a_failed_case_is_reported_and_the_others_run(work):
    work.write('[[grid]]\nskew = ["fail", "crash", "silent", "diverge", "iid"]\n')
    output = work.sweep("run", code=1)
    assert work.starts() == ["fail", "crash", "silent", "diverge", "iid"]
    assert "1 diverged, 3 failed, 1 finished" in output
    for reason in ("train: the data ran away", "SIGSEGV", "exit code 0, but no result file"):
        assert reason in output
    log = re.search(r"log:\s+(\S*fail\S*)", output)[1]
    assert "train: the data ran away" in (work.root / log).read_text()
    status = work.sweep("status")
    assert "the data ran away" in status
    assert "trial: 1 diverged, 3 failed, 1 finished\n" in status
    work.sweep("run", code=1)
    assert work.starts()[5:] == ["fail", "crash", "silent"], "failed cases run again, finished ones do not"


def test_a_case_is_killed_at_the_time_limit(work):
    work.write('[[grid]]\nskew = ["hang", "fail"]\n')
    output = work.sweep("run", "--timeout", "2", code=1)
    assert "still running after 2 s" in output
    assert work.hanging()[0] not in processes()
    assert work.starts() == ["hang", "fail"]


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGUSR1])
def test_an_interrupted_sweep_saves_checkpoints_and_resumes(work, number):
    work.write('[[grid]]\nskew = "iid"\n[[grid]]\nskew = "hang"\nseed = [1, 2]\n[[grid]]\nskew = "label"\n')
    process = work.start("run", "--jobs", "2")
    work.hanging(2)
    assert "1 finished, 2 interrupted, 1 missing" in work.interrupt(process, number)
    assert (work.bin / "stopped").read_text() == "saved\nsaved\n", "both drivers were asked for a checkpoint"
    assert "2 interrupted" in work.sweep("status")
    assert "4 finished" in work.sweep("run")
    assert work.starts()[3:] == ["hang", "hang", "label"]


def test_no_driver_outlives_a_killed_runner(work):
    work.write('[[grid]]\nskew = "hang"\nseed = [1, 2, 3]\n')
    with work.start("run", "--jobs", "2") as process:
        drivers = work.hanging(2)
        process.kill()
    wait_for(lambda: processes().keys().isdisjoint(drivers))
    assert work.starts() == ["hang", "hang"]


def test_two_runners_of_a_sweep_share_its_cases(work):
    work.write('[[grid]]\nskew = ["wait", "iid"]\n')
    first = work.start("run")
    wait_for((work.bin / "waits").exists)
    output = work.sweep("run")
    assert re.search(r"running .* wait\n  process \d+ on ", output)
    assert "1 finished, 1 running" in output
    (work.bin / "go").touch()
    output, _ = first.communicate(timeout=TIMEOUT)
    assert first.returncode == 0, output
    assert "2 finished" in output
    assert work.starts() == ["wait", "iid"]


def test_outdated_results_are_marked_and_replaced_on_request(work):
    work.write('[[grid]]\nskew = ["iid", "label"]\n')
    work.sweep("run")
    (work.bin / "built").write_text("second")
    assert re.search(r"2 with a result, 0 to run.*\ntrial: 2 outdated", work.sweep("run"))
    assert "1 finished, 1 outdated" in work.sweep("run", "--again", "label")
    assert os.listdir(work.results / "older-1") == [f"{stem('label')}.h5"]
    assert "2 finished" in work.sweep("run", "--again", "all")
    assert work.starts() == ["iid", "label", "label", "iid"]


def test_a_write_error_fails_only_its_own_case(work):
    work.write('[[grid]]\nskew = ["iid", "label", "third"]\n')
    blocked_log, full_log = (work.results / f"{stem(skew)}.log" for skew in ("iid", "label"))
    blocked_log.mkdir(parents=True)
    limit = 1 << 20
    full_log.write_bytes(bytes(limit))
    output = work.sweep("run", code=1, preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_FSIZE, (limit, limit)))
    assert re.search(r"iid-\w{8}\.log: Is a directory\n", output)
    assert "1 failed, 2 finished" in output
    blocked_log.rmdir()
    with open("/dev/full", "w") as full:
        subprocess.run(
            work.command("run"), cwd=work.root, env=work.environment, stdout=full, timeout=TIMEOUT, check=True
        )
    assert "3 finished" in work.sweep("status")


def test_a_foreign_file_is_reported_and_not_overwritten(work):
    work.write('[[grid]]\nskew = "iid"\n')
    work.sweep("run")
    (result,) = work.results.glob("*.h5")
    result.write_text("not HDF5")
    assert "is not an HDF5 file" in " ".join(work.sweep("run", code=1).split())
    assert result.read_text() == "not HDF5"
    write_example(work.results, {"skew": "other"}, accuracy=[[0.1]]).rename(result)
    assert re.search(r"holds another case:\s+train:\S*/other/", work.sweep("run", code=1))


def test_ranks_are_at_most_the_workers_and_a_dry_run_writes_nothing(work):
    work.write("ranks = 3\n[[grid]]\nworkers = [2, 16]\n")
    assert re.findall(r"-np (\d+)", work.sweep("run", "--dry-run")) == ["2", "3"]
    output = work.sweep("run", "--dry-run", "--ranks", "1", "--set", "lr=0.5")
    assert re.findall(r"-np (\d+) .* --lr 0.5", output) == ["1", "1"]
    assert not (work.root / "results").exists()


def test_skip_leaves_out_some_of_the_selected_cases(work):
    work.write("[[grid]]\nseed = [1, 2, 3]\n")
    assert re.findall(r"--seed (\d)", work.sweep("run", "--dry-run", "--only", "seed[12]", "--skip", "SEED1")) == ["2"]
    assert "sweep.toml is left by --skip 'seed'" in work.sweep("status", "--skip", "seed", code=1)


def test_bad_options_are_named(work):
    work.write('[[grid]]\nskew = "iid"\n')
    assert "sweep.toml matches 'nothing'" in work.sweep("run", "--only", "nothing", code=1)
    assert "'(' is not a regular expression" in work.sweep("run", "--only", "(", code=2)
    assert "expected OPTION=VALUE" in work.sweep("run", "--set", "lr", code=2)
    assert "contains a control character" in work.sweep("run", "--set", "skew=a\nb", code=1)
    work.environment["MPIRUN"] = "no_such_mpirun"
    assert work.sweep("run", code=1).endswith("skewbench: MPIRUN=no_such_mpirun is not a command\n")


def test_each_combination_of_ranks_and_mpi_settings_runs_once(work):
    (work.root / "build-other").symlink_to("build")
    work.write(MPI_AXES)
    shared, tcp, *note = work.sweep("run", "--dry-run", "--only", "ranks=2").splitlines()
    assert re.fullmatch("not checked.*which launcher +build-other needs", " ".join(note))
    assert re.match(r"\S*mpirun -np 2 [-\w ]+ build/bin/train --variant ranks=2,mpi=shared --json --out ", shared)
    assert "env OMPI_MCA_btl=self,tcp UCX_TLS=tcp build-other/bin/train --variant ranks=2,mpi=tcp --json --out " in tcp
    assert "4 finished" in work.sweep("run")
    names = sorted(path.stem[:-9] for path in work.results.glob("*.h5"))
    assert names == ["ranks1-shared", "ranks1-tcp", "ranks2-shared", "ranks2-tcp"]
    assert (work.bin / "ranks").read_text().split() == ["1", "1", "2", "2"]
    work.write(MPI_AXES.replace("[1, 2]", "[1, 2, 3]"))
    assert "trial: 4 finished, 2 missing" in work.sweep("status")


def test_a_timed_case_runs_alone(work):
    work.write('[[grid]]\nskew = ["hang", "iid"]\nranks = 1\n')
    process = work.start("run", "--jobs", "2")
    work.hanging()
    assert "1 interrupted, 1 missing" in work.interrupt(process, signal.SIGTERM)


def test_several_nodes_are_left_to_slurm(work):
    work.write("[[grid]]\nranks = 2\nnodes = [1, 2]\n")
    output = work.sweep("run")
    assert "1 cases need several nodes; run them with `skewbench sweep submit`" in output
    assert "1 finished, 1 missing" in output


@pytest.fixture
def launch_lines(work, monkeypatch, capsys):
    """Returns the launch lines of three cases on a machine with eight cores and four GPUs."""
    monkeypatch.setenv("MPIRUN", str(work.bin / "mpirun"))
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "4,5,6,7")
    monkeypatch.setattr(processors, "cores", lambda: 8)
    monkeypatch.setattr(processors, "gpus", lambda: 4)
    monkeypatch.setattr(processors, "default_ranks", lambda on_device, _threads: 4 if on_device else 8)
    monkeypatch.setattr(mpi_launcher, "cores", lambda: 8)
    monkeypatch.setattr(mpi_launcher, "owns_cpuset", lambda: True)
    work.write("[[grid]]\nseed = [1, 2, 3]\n")

    def lines(jobs, device="host", ranks=None):
        cases = expand(sweep_file.load(work.file)).cases
        for case in cases:
            case.config["device"] = device
        Runner(Settings(jobs)).print_commands([Task(case, work.results, ranks) for case in cases])
        return capsys.readouterr().out

    return lines


def test_jobs_share_the_cores_and_are_not_pinned(launch_lines):
    pattern = r"-np (\d+) .*--bind-to (\w+)"
    assert re.findall(pattern, launch_lines(jobs=None)) == [("8", "core")] * 3
    assert re.findall(pattern, launch_lines(jobs=3)) == [("2", "none")] * 3
    assert re.findall(pattern, launch_lines(jobs=9)) == [("1", "none")] * 3


def test_each_job_has_gpus_of_its_own(launch_lines):
    def ranks_and_gpus(**options):
        return re.findall(r"-np (\d) .* CUDA_VISIBLE_DEVICES=(\S+)", launch_lines(device="cuda", **options))

    assert ranks_and_gpus(jobs=None) == [("1", "4"), ("1", "5"), ("1", "6")]
    assert ranks_and_gpus(jobs=None, ranks=2) == [("2", "4,5"), ("2", "6,7"), ("2", "4,5")]
    assert ranks_and_gpus(jobs=2) == [("1", "4,5"), ("1", "6,7"), ("1", "4,5")]
    with pytest.raises(Error, match="--jobs 5 needs a GPU for each job, but only 4"):
        launch_lines(jobs=5, device="cuda")


def test_a_terminal_shows_bars_within_its_width(work):
    work.write(f'[[grid]]\nskew = "hang"\n[[grid]]\nskew = "fail"\nlr = 0.{"1" * 70}\n')
    spawn = "import os, pty, sys; sys.exit(os.waitstatus_to_exitcode(pty.spawn(sys.argv[1:])))"
    done = subprocess.run(
        [sys.executable, "-c", spawn, *work.command("run", "--timeout", "3")],
        cwd=work.root,
        env=work.environment | {"COLUMNS": "50", "LINES": "24", "TERM": "xterm", "PYTHONUTF8": "1"},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        timeout=TIMEOUT,
    )
    assert done.returncode == 1
    erased = done.stdout.decode().replace("\x1b[2K", "\n")
    plain = re.sub(r"\x1b\[[\d;?]*[a-zA-Z]", "", erased)
    bars = [line for line in plain.splitlines() if "━" in line]
    assert any("hang" in line for line in bars) and any("0 of 2 cases" in line for line in bars), plain
    assert max(map(len, bars)) <= 50
    assert re.search(r"(?m)^\[1/2\] failed", plain)


HEAD = 'name = "trial"\nreason = "r"\n'
GRID = '[[grid]]\nskew = "iid"\n'


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (HEAD + '[[grid]]\nskw = "iid"\n', "unknown option in .* 'skw'; did you mean 'skew'"),
        (HEAD + "[defaults]\nworker = 3\n" + GRID, "'worker'; did you mean 'workers'"),
        (HEAD + "rank = 2\n" + GRID, "unknown key in .* 'rank'; did you mean 'ranks'"),
        ('paper = "RelaySum"\n', "is a published table; use `skewbench paper run`"),
        (HEAD + "ranks = 0\n" + GRID, "'ranks' must be positive"),
        (HEAD + 'ranks = "two"\n' + GRID, "'ranks' has the wrong type"),
        (HEAD + '[[grid]]\nout = "x"\n', "'out' cannot be set"),
        (HEAD + "[[grid]]\nlr = []\n", "'lr' must be a string"),
        (HEAD + "[defaults]\nlr = [0.1, 0.2]\n" + GRID, "'lr' must be a string"),
        (HEAD + '[[grid]]\nskew = ["iid", "impossible"]\n', "train: the skew 'impossible' is impossible .in --skew"),
        (HEAD + "[[grid]]\nranks = [1, 17]\n", "'ranks' must be from 1 to 16 for 16 workers, not 17"),
        (HEAD + '[[grid]]\nranks = "two"\n', "not two"),
        (HEAD + "[[grid]]\nranks = 2\nnodes = 3\n", "'nodes' must be from 1 to 2"),
        (HEAD + '[mpi.tcp]\n[[grid]]\nmpi = "tcpp"\n', "'tcpp'; did you mean 'tcp'"),
        (HEAD + "[mpi.1]\n[[grid]]\nmpi = 1\n", "'mpi' must be the name of an .* in quotes, not 1"),
        (HEAD + '[[grid]]\nskew = ["iid", "a\\nb"]\n', "contains a control character"),
        (HEAD + '[mpi.tcp]\n"A\\rB" = "1"\n' + GRID, "contains a control character"),
        (HEAD + "[tune]\nlr = 0.1\n" + GRID, "'lr' must be a grid"),
        (HEAD + "[tune]\nlr = [0.2, 0.1]\n" + GRID, "'lr' must be a grid"),
        (HEAD + "[tune]\nlr = [0.1, 0.2]\nepoch = 1\n" + GRID, "did you mean 'epochs'"),
        (HEAD + "[target]\niid = 800\n" + GRID, "must be an accuracy in %, not 800"),
        (HEAD, "needs 'grid'"),
        (HEAD + '[grid]\nskew = "iid"\n', r"'grid' must be tables, \[\[grid\]\]"),
        ("", "needs 'name'"),
        ('name = "\udcff"\n' + GRID, "not valid TOML: .*utf-8"),
        (GRID, "needs 'name'"),
        ('name = "../x"\nreason = "r"\n' + GRID, "is not a valid folder name"),
        ("name = trial\n", "not valid TOML"),
    ],
)
def test_an_invalid_sweep_file_is_rejected(work, text, message):
    work.write(text, head="")
    with pytest.raises(Error, match=message):
        expand(sweep_file.load(work.file), untuned="skip")


def test_a_character_that_the_locale_lacks_does_not_stop_the_runner(work):
    work.write('[[grid]]\nskew = ["fail", "iid"]\n')
    (work.bin / "train").write_text(TRAIN.replace("ran away", r"ran $(printf '\303\244')way"))
    work.environment["PYTHONIOENCODING"] = "ascii"
    assert "1 failed, 1 finished" in work.sweep("run", code=1)


def test_a_file_without_a_verb_is_an_error(cli, tmp_path):
    assert "skewbench sweep run" in cli("sweep", tmp_path / "mine.toml", code=2).stderr
