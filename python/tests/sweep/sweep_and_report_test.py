"""A sweep from its file to its report, with the real driver. sweep_test.py tries the details on a fake one."""

import h5py

SWEEP = """
name = "small"
reason = "to try the whole way"

[defaults]
dataset = "synthetic:8x8x1,4,160,40"
model = "mlp"
batch = 20
epochs = "6steps"

[[grid]]
skew = ["iid", "label:100"]
workers = [4, 8]
"""


def test_a_sweep_runs_once_and_its_report_has_the_accuracies(cli, tmp_path):
    (tmp_path / "small.toml").write_text(SWEEP)
    log = cli("sweep", "run", "small.toml").stdout
    assert "small: 4 finished" in log
    assert "4 with a result, 0 to run" in cli("sweep", "run", "small.toml").stdout

    table = cli("report", "small.toml").stdout
    (page,) = tmp_path.rglob("*.html")
    results = list(tmp_path.glob("results/runs/small/*.h5"))
    assert len(results) == 4
    for result in results:
        with h5py.File(result) as file:
            accuracy = f"{100 * file['accuracy'][-1].mean():.1f}"
        assert accuracy in table
        assert accuracy in page.read_text(encoding="utf-8")


def test_the_command_in_a_report_tunes_a_shared_learning_rate(cli, tmp_path):
    defaults = SWEEP.partition("[[grid]]")[0] + "lr = 0.005\n"  # too low, so that tuning changes it
    sweep = defaults + '[[grid]]\nworkers = 4\nalgorithm = ["d_psgd", "relaysgd"]\nseed = 1'
    (tmp_path / "small.toml").write_text(sweep)
    cli("sweep", "run", "small.toml")
    command = "sweep tune small.toml"
    assert f"\n  skewbench {command}\n" in cli("report", "small.toml").stdout
    assert command in (tmp_path / "results/runs/small/report.html").read_text(encoding="utf-8")

    cli("sweep", "tune", "small.toml", "--holdout", 16, "--set", "lr=0.1", code=1)
    assert (tmp_path / "small.toml").read_text() == sweep
    for _ in range(2):  # the same command resumes
        assert "2 of 2 learning rates" in cli(*command.split(), "--ranks", 1).stdout
    cli("sweep", "run", "small.toml")
    report = cli("report", "small.toml").stdout
    assert "sweep tune" not in report
    assert "2 cases: 2 finished" in report and "at other or expired learning rates" in report
