"""Tests PyTorch's rows in `bench kernels`: they are verified like ours, and our rows refer to the fastest library."""

import json
import os
import subprocess
import sys

import pytest

from skewbench.paths import PACKAGE
from tests.fixture import BUILD, ROOT, TIMEOUT, write_file

pytest.importorskip("torch")
PROGRAM = BUILD / "bin/bench_kernels"
pytestmark = pytest.mark.skipif(not PROGRAM.exists(), reason="Google Benchmark is missing")

SHAPES = """
conv2d     a h6w4c3k16r3s3stride1pad1
conv2d     b h6w4c16k24r1s1stride2pad0
group_norm a pixels16c8groups2affine1relu1add1
group_norm b pixels6c6groups3affine0relu0add0
batch_norm a pixels1024c24relu1
batch_norm b pixels6c3relu0
"""


def run(folder, *options):
    write_file(folder / "tiny.txt", SHAPES)
    command = [PROGRAM, "--shapes", folder, "--place=host", "--batches=4", "--min-time=1e-5", "--out", folder / "rows"]
    environment = os.environ | {"SKEWBENCH_PYTHON": sys.executable}
    done = subprocess.run([*command, *options], cwd=ROOT, env=environment, capture_output=True, timeout=TIMEOUT)
    _, *rows = map(json.loads, (folder / "rows.jsonl").read_text().splitlines())
    return done.returncode, rows


def test_every_row_refers_to_the_fastest_verified_library(tmp_path):
    code, rows = run(tmp_path, "--only", "hot$|batch_norm/backward/tiny.a/.*/(onednn.blocked|pytorch|own)/cold")
    assert code == 0, [row for row in rows if row["reason"]]
    ours = [row for row in rows if row["back_end"] in ("own", "suite")]
    assert len(ours) == 2 * (3 + 2 + 4) + 1
    for row in ours:
        same = [other for other in rows if all(other[key] == row[key] for key in ("operation", "shape", "cache"))]
        pytorch = [other for other in same if other["back_end"] == "pytorch"]
        assert pytorch and all("t_p50_s" in other or other["reason"].startswith("right, but") for other in pytorch)
        times = [other["t_p50_s"] for other in same if other is not row and other["verdict"] != "SKIPPED"]
        assert row["ratio"] == pytest.approx(min(times, default=0) / row["t_p50_s"])


def test_a_call_that_is_mostly_overhead_is_no_baseline(tmp_path):
    script = (PACKAGE / "bench/pytorch_kernels.py").read_text()
    write_file(tmp_path / "bench/pytorch_kernels.py", script.replace("statistics.median(seconds)", "1e9"))
    code, rows = run(tmp_path, "--package", tmp_path, "--only", "group_norm/forward/tiny.a/.*(pytorch|own)/hot")
    assert (code, rows[0]["verdict"], rows[1]["ratio"]) == (0, "SKIPPED", 0)


def test_a_wrong_baseline_is_caught(tmp_path):
    script = (PACKAGE / "bench/pytorch_kernels.py").read_text()
    write_file(tmp_path / "bench/pytorch_kernels.py", script.replace("y.add_(a.residual)", "pass"))
    code, rows = run(tmp_path, "--package", tmp_path, "--only", "group_norm/forward/tiny.a/.*(pytorch|own)/hot")
    assert code == 1
    assert rows[0]["verdict"] == "INCORRECT" and rows[0]["reason"].startswith("y: element")
    assert rows[1]["ratio"] == 0
