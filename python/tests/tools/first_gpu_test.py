"""Tests what the owner of a GPU meets first: the last step of `make run`, and the notebook."""

import json
import os
import shutil
import sys
import zipfile
from types import SimpleNamespace

import pytest

from skewbench import Error
from skewbench.paths import BUILD, ROOT
from tests.fixture import capture, write_file
from tools.gpu import first_run

SMALL = "--model mlp --dataset synthetic:6x6x1,3,60,20 --batch 5 --eval-samples 10 --epochs 2steps --eval-every 1steps"


@pytest.fixture
def check(tmp_path):
    """Runs the check with the emulated driver, and returns its output."""

    def run(nvidia_smi="echo 7.5", **variables):
        write_file(tmp_path / "nvidia-smi", f"#!/bin/sh\n{nvidia_smi}\n", executable=True)
        environment = os.environ | {
            "PATH": f"{tmp_path}:{os.environ['PATH']}",
            "CUDA_VISIBLE_DEVICES": "",
            "SKEWBENCH_BUILD": str(BUILD / "cuda_on_cpu"),
            "SKEWBENCH_CUDA_CHECKS": "0",
        }
        command = [sys.executable, "-m", first_run.__name__, *SMALL.split()]
        code, text = capture(command, cwd=tmp_path, env=environment | variables)
        assert code == 0, text
        return text

    return run


def test_the_check_is_silent_without_a_gpu(check):
    assert check(nvidia_smi="echo No devices were found; exit 6") == ""


@pytest.mark.cuda
def test_the_devices_agree_and_a_later_failure_is_reported(check):
    srun_shell = {"SLURM_JOBID": "5", "SLURM_JOB_ID": "5", "SLURM_STEP_ID": "0", "SLURM_STEPID": "0"}
    text = check(**srun_shell, SLURM_NODELIST=os.uname().nodename, SLURM_TASKS_PER_NODE="1", SLURM_PROCID="0")
    assert "they agree" in text and "samples/s" not in text
    assert max(map(len, text.splitlines())) <= 80
    text = check(SKEWBENCH_CUDA_DRIVER="11.0")
    assert "GPU check FAILED: --device cuda: the NVIDIA driver supports CUDA 11.0" in text
    assert "agree" not in text


def test_only_an_agreeing_gpu_gets_a_speed(capsys):
    def run(loss, seconds):
        rows = {"train_loss": [0, loss], "step": [0, 20], "samples": [0, 50, 150], "seconds_total": [0, 9, 9 + seconds]}
        return SimpleNamespace(rows=rows, environment={"device": "Tesla T4"})

    first_run.compare(run(2, 1), run(2.001, 0.25))
    assert "one CPU core 100, GPU 400 samples/s (4.0x)" in capsys.readouterr().out
    for wrong in (2.1, float("nan")):
        with pytest.raises(Error, match="the losses differ"):
            first_run.compare(run(2, 1), run(wrong, 0.25))
        assert "speed" not in capsys.readouterr().out


@pytest.mark.cuda
def test_the_notebook_packs_its_log_even_if_a_step_fails(tmp_path, monkeypatch):
    """The real make and skewbench get the cells' commands, but only plan them."""
    scripts = {
        "nvidia-smi": "echo 7.5",
        "make": f'{shutil.which("make")} -n -C "{ROOT}" "$@" >/dev/null && echo planned $1\n[ $1 != test-gpu ]',
        "upload/skewbench/build/bin/skewbench": f'SKEWBENCH_BUILD="{BUILD}/cuda_on_cpu" "{sys.executable}" '
        '-m skewbench "$@" --list',
    }
    for name, text in scripts.items():
        write_file(tmp_path / name, f"#!/bin/sh\n{text}\n", executable=True)
    shutil.make_archive(tmp_path / "skewbench", "gztar", tmp_path / "upload")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.delenv("MAKEFLAGS", raising=False)
    variables = {}
    for cell in json.loads((ROOT / "jobs/gpu/hosted_gpu.ipynb").read_text())["cells"]:
        if cell["cell_type"] == "code":
            exec("".join(cell["source"]), variables)
    log = zipfile.ZipFile("skewbench-gpu.zip").read("notebook.log").decode()
    for expected in ("planned run", "planned test-gpu", "bench_train --device cuda", "device/hand.v4/hot"):
        assert expected in log
    assert log.count("FAILED with exit code") == 1
