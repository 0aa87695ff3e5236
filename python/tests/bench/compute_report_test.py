"""Tests `report` and `bench compare` on the results of `bench kernels`, `bench train` and `bench gpu`.

The GPU's numbers are made up. Its rows have the form of bench/kernels/row.cc and bench/throughput/device_speed.cc.
"""

import csv
import json
import os
import sys

import h5py
import pytest

import skewbench
from skewbench import Error
from skewbench.bench import compare_compute, compute_figure, compute_report, compute_results, compute_tables
from skewbench.paths import ROOT
from tests.fixture import BUILD, capture, write_file

FACTS = {
    "schema": 1,
    "cpu": "Some CPU",
    "device": "Some GPU",
    "host_peak_bytes_per_second": 2e10,
    "host_peak_flops_per_second": 1e11,
    "device_peak_bytes_per_second": 1e12,
    "device_peak_flops_per_second": 2e13,
    "device_peak_tensor_flops_per_second": 1e14,
}
STEPS = """\
$ "$build"/bin/bench_train --device cuda --model resnet20
# Some GPU
# d_psgd on a ring, batch 32, kernels {kernels}, fp32, graph on
# Measured peaks: 20000 GFLOP/s, 1000 GB/s; medians of 25, per worker and step
# status  model                  workers       ms  samples/s  GFLOP/s   roofline
PASSED resnet20/group 32x32x3          1    {ms:.3f}      {samples:.0f}     3900   19.5 % c
#      95 % interval of a step: {ms:.4f} to {high:.4f} ms
INVALID resnet20/group 32x32x3, 16 workers: 120.0 % of the peak: the measured peak is too low
#      streams: 4; graph launches: 900
"""
PYTORCH = """\
# Some GPU; PyTorch 2.5.1 in two layouts
# one thread each, batch 32, alternating, medians of 15
# samples/s                      here        eager  ratio   CUDA graph  ratio
resnet20/group        fp32      16000         4000   4.00        20000   0.80
"""


def kernel(name, us, idea="", verdict="PASSED", layer="conv16", **others):
    """Returns a row as 3.0 wrote it, with a ratio that the report must not use."""
    place, _, rest = name.partition("/")
    back_end, _, version = rest.partition(".")
    seconds = us * 1e-6
    return {
        **{"case": f"conv2d/forward/resnet20.{layer}/n:32/{name}/hot", "verdict": verdict, "reason": verdict.lower()},
        **{"operation": "conv2d/forward", "shape": f"resnet20.{layer}", "dimensions": "h32", "n": 32, "place": place},
        **{"back_end": back_end, "version": version, "idea": idea, "cache": "hot", "flops": 1e8},
        **{"least_bytes_read": 10**6, "least_bytes_written": 10**6, "gflops": 0.1 / seconds, "gbps": 0.002 / seconds},
        **{"t_min_s": 0.99 * seconds, "t_p50_s": seconds, "t_p95_s": 1.01 * seconds, "roofline": 5e-6 / seconds},
        **{"ratio": 77.0, "ratio_to": "vendor", "note": "", "instructions": 0, "bytes_read": 0, "bytes_written": 0},
        **others,
    }


def as_lines(*rows):
    return "".join(json.dumps(record) + "\n" for record in (FACTS, *rows))


def steps(kernels, ms, spread=1.01):
    return STEPS.format(kernels=kernels, ms=ms, samples=32e3 / ms, high=spread * ms)


@pytest.fixture
def save(tmp_path):
    def write(name, text):
        write_file(tmp_path / name, text)
        return tmp_path / name

    return write


def answer(*files):
    return " ".join(compute_report.findings(compute_results.read(files)))


def table(name, *files):
    block = compute_tables.tables(compute_results.read(files))[name]
    return [dict(zip(block.header, row)) for row in block.rows]


def test_each_version_faces_the_fastest_baseline_that_is_as_precise(save):
    rows = [
        kernel("device/vendor", 40, "cudnn"),
        kernel("device/vendor.fastest", 20, "cudnn_fastest"),
        kernel("device/vendor.tf32", 10, "cudnn_tf32"),
        kernel("device/hand.v1", 80, "direct"),
        kernel("device/hand.v2", 40, "register_tiles"),
        kernel("device/hand.v4", 16, "3xtf32"),
        kernel("device/hand.v5", 5, "tf32"),
        kernel("device/vendor", 80, "cudnn", layer="conv32"),
        kernel("device/hand.v2", 10, "register_tiles", layer="conv32"),
    ]
    path = save("k.jsonl", as_lines(*rows))
    assert [line["speed-up"] for line in table("kernels", path)] == ["0.25", "2.00", "1.25", "2.00"]
    assert answer(path).startswith(
        "On Some GPU, the fastest versions of our float32 kernels have 2.00x the speed of cuDNN (geometric mean of 2 "
        "cases). They are slower in 1 case, down to 0.50x in conv2d/forward of resnet20.conv16 at batch 32. "
        "In 3xtf32, the mean speed-up is 1.25x. In tf32, the mean speed-up is 2.00x."
    )


@pytest.mark.parametrize("bad", [0, 1], ids=["baseline", "ours"])
@pytest.mark.parametrize(
    "change",
    [{"verdict": word} for word in ("INCORRECT", "INVALID", "MISTRUSTED", "FAILED", "NOISY")]
    + [{"note": "not a GPU timing"}, {"t_p50_s": 0.0}],
    ids=str,
)
def test_a_bad_row_gives_no_valid_time_or_speed_up(save, bad, change):
    rows = [kernel("device/vendor", 30, "cudnn"), kernel("device/hand.v2", 10)]
    good = save("good.jsonl", as_lines(*rows))
    rows[bad] |= change
    path = save("k.jsonl", as_lines(*rows))
    is_noisy = change == {"verdict": "NOISY"}
    lines = table("rows", path)
    assert lines[bad]["status"] not in ("PASSED", "MISTRUSTED")
    assert lines[bad]["p50"] == (["30.0 us*", "10.0 us*"][bad] if is_noisy else "-")
    assert lines[1].get("speed-up") == ("3.00*" if is_noisy else None)
    assert "3.00x" in answer(good) and "the speed of" not in answer(path)
    with pytest.raises(Error):
        compare_compute.compare(save("one.jsonl", as_lines(kernel(rows[bad]["case"][36:-4], 50))), path, 5)


def test_figures_draw_noisy_rows_hollow_and_failed_rows_not_at_all(save):
    rows = [kernel("host/onednn", 40), kernel("host/suite", 20), kernel("host/own", 1, verdict="INCORRECT")]
    rows += [kernel("host/onednn", 40, layer="stem"), kernel("host/suite", 10, verdict="NOISY", layer="stem")]
    drawings = dict(compute_figure.drawings(compute_results.read([save("k.jsonl", as_lines(*rows))])))

    def marks(name, axis):
        lines = [line for line in drawings[name].figure.axes[0].lines if line.get_linestyle() == "None"]
        return {(round(point[axis]), line.get_mfc() == "none") for line in lines for point in line.get_xydata()}

    assert marks("host-conv2d", 0) == {(2, False), (4, True)}
    assert marks("host-roofline", 1) == {(2500, False), (5000, False), (10000, True)}
    assert "host/suite: skewbench's layer where it calls oneDNN" in drawings["host-conv2d"].caption


def test_rows_of_different_runs_are_not_paired_and_the_last_repeat_counts(save):
    first = save("a.jsonl", as_lines(kernel("host/onednn", 40), kernel("host/own", 20)))
    second = save("b.txt", as_lines(kernel("host/own", 1, layer="stem")) + as_lines(kernel("host/own", 5))[:-30])
    assert "have 2.00x" in answer(first, second) and f"the unfinished {second}" in answer(first, second)
    third = save("c.jsonl", as_lines(kernel("host/own", 1)))
    assert "the speed of" not in answer(first, third)
    assert [line["file"] for line in table("rows", first, third)] == [str(first), str(first), str(third)]


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_steps_are_read_from_a_log_with_windows_line_ends(tmp_path, encoding):
    text = steps("hand", 2) + "srun: a message\n" + steps("vendor", 3) + PYTORCH
    (tmp_path / "job.out").write_bytes(text.replace("\n", "\r\n").encode(encoding))
    found = answer(tmp_path)
    assert found.startswith("2 rows failed")
    assert "resnet20/group trains 16000 samples/s" in found and "1.50x the speed of those with cuDNN" in found
    assert "0.80x the speed of PyTorch" in found
    assert [line["step"] for line in table("steps", tmp_path)] == ["2.00 ms", "-", "3.00 ms", "-"]


def test_steps_on_a_busy_machine_are_noisy(save):
    text = (ROOT / "results/timings/train.txt").read_text()

    def verdicts(text):
        rows = compute_results.read([save("train.out", text)]).steps
        return "".join(row["verdict"][0] for row in rows)

    assert verdicts(text) == "P" * 15
    assert verdicts(text.replace("100.0 % of the time.", "50.0 % of the time: NOISY")) == "N" * 4 + "P" * 11
    assert verdicts(text.replace("not oversubscribed", "oversubscribed")) == "N" * 8 + "P" * 6 + "N"
    assert verdicts(text.partition("# Each rank")[0]) == "N" * 4
    assert verdicts(steps("hand", 2, spread=2)) == "NI"
    assert "trains" not in answer(save("noisy.out", steps("hand", 2, spread=2)))


def test_compare_judges_kernels_and_steps_by_their_intervals(save, capsys):
    def run(name, us, ms):
        return save(name, as_lines(kernel("host/own", us)) + steps("hand", ms).partition("INVALID")[0])

    compare_compute.compare(run("a", 10, 2), run("b", 10, 1), 5)
    assert "B is 1 FASTER, 1 SAME" in capsys.readouterr().out
    for slower in (run("c", 12, 2), run("d", 10, 3)):
        with pytest.raises(Error, match="slower by more than 5 % in 1 of 2 rows"):
            compare_compute.compare(run("a", 10, 2), slower, 5)
    with pytest.raises(Error, match="no rows match"):
        compare_compute.compare(run("a", 10, 2), save("e", as_lines(kernel("host/own", 10, dimensions="h8"))), None)


def test_a_data_frame_has_no_time_of_an_invalid_row(save):
    pytest.importorskip("pandas")
    rows = [kernel("host/onednn", 40), kernel("host/suite", 20), kernel("host/own", 1, verdict="MISTRUSTED")]
    frame = skewbench.read(save("k.jsonl", as_lines(*rows)))
    assert frame["speed_up"].fillna(0).tolist() == [0, 2, 0]
    assert frame["t_p50_s"].isna().tolist() == [False, False, True]


def test_a_phase_that_ran_out_of_time_is_named_first(save):
    log = save("tests.txt", "phase: tests      TIMEOUT    12 s  1 unfinished, 3 passed\n")
    assert answer(log).startswith("These phases of the GPU test did not pass: tests (TIMEOUT).")


def test_other_files_get_an_error_that_names_them(save):
    good = save("k.jsonl", as_lines(kernel("host/own", 1)))
    for path, message in (
        (save("notes.txt", "hello"), "no result of"),
        (save("old.csv", "case,verdict,reason,operation,shape,dimensions\n"), "name the .h5"),
        (save("edited.jsonl", as_lines({"case": "x"})), "lacks 'verdict'"),
        (save("text.jsonl", as_lines(kernel("host/own", 1, t_p50_s="fast"))), "'fast'"),
    ):
        with pytest.raises(Error, match=f"{path.name}.*{message}"):
            compute_results.read([good, path])


def test_bench_kernels_ends_in_a_report_that_its_files_give_again(cli, tmp_path):
    only = "^relu/forward/lenet.relu1/n:8/host/(onednn|own)/hot"
    assert (
        "report: k-report/report.html" in cli("bench", "kernels", "--only", only, "--min-time=.001", "--out=k").stdout
    )
    page = (tmp_path / "k-report/report.html").read_text()
    assert "figures/host-roofline.svg" in page and "figures/host-relu.svg" in page
    with h5py.File(tmp_path / "k.h5") as file:
        baseline, ours = file["rows/t_p50_s"][:]
    lines = list(csv.DictReader(cli("report", "k.h5", "k.csv", "--table=rows", "--format=csv").stdout.splitlines()))
    assert [line["speed-up"].rstrip("*") for line in lines] == ["-", f"{baseline / ours:.2f}"]
    assert "host/onednn/hot" in cli("bench", "compare", "k.h5", "k.jsonl").stdout
    assert "name files of one kind" in cli("report", "k.h5", ROOT / "results/timings/comm.h5", code=1).stderr


def test_the_output_of_bench_train_is_read(save):
    code, text = capture([BUILD / "bin/bench_train", "--model=logistic", "--repetitions=6"])
    (row,) = compute_results.read([save("train.out", text)]).steps
    assert code == 0 and row["name"] == "logistic/none 28x28x1"
    assert 0.99 * row["t_low_s"] <= row["t_p50_s"] <= 1.01 * row["t_high_s"]  # rounded in print


def test_bench_gpu_ends_in_a_report(tmp_path):
    lines = as_lines(kernel("device/vendor", 30, "cudnn"), kernel("device/hand.v2", 10))
    programs = {
        "bench_kernels": f'[ "$3" != --out ] || cat >"$4.jsonl" <<\'END\'\n{lines}END',
        "bench_train": f"cat <<'END'\n{steps('hand', 2).partition('INVALID')[0]}END",
        "train": "",
    }
    for name, text in programs.items():
        write_file(tmp_path / "bin" / name, f"#!/bin/sh\n{text}\n", executable=True)
    environment = os.environ | {"SKEWBENCH_BUILD": str(tmp_path)}
    with_gpu = (
        "from skewbench import cli; from skewbench.launch import processors; processors.gpus = lambda: 1; cli.main()"
    )
    command = [sys.executable, "-c", with_gpu, "bench", "gpu", "--phases=kernels,steps", "--only=place|lenet$"]
    code, text = capture(command, cwd=tmp_path, env=environment)
    assert code == 0 and text.endswith("report: results/bench/gpu/report/report.html\n"), text
    page = (tmp_path / "results/bench/gpu/report/report.html").read_text()
    for expected in ("3.00x the speed of cuDNN", "device-roofline.svg", "device-conv2d.svg", "device-steps.svg"):
        assert expected in page
