"""Tests reading the output of OSU and nccl-tests, and setting it beside our rows. The samples are made up."""

import math
import re

import pytest

from skewbench import Error
from skewbench.bench import comm_figure, comm_report, compare_peers, peer_results
from tests.bench.comm_rows import row, write

OSU = """
# OSU MPI Allreduce Latency Test v7.4
# Datatype: MPI_FLOAT.
# Size       Avg Latency(us)
4                       2.00
8                       2.50
4096                   10.00
"""
NONBLOCKING = """Dimensions size = 2 3
Time took to create topology graph:12.00 us.

# OSU MPI-CUDA Non-blocking Neighborhood Alltoall Latency Test v7.4
# Overall = Coll. Init + Compute + MPI_Test + MPI_Wait

# Datatype: MPI_CHAR.
# Size           Overall(us)       Compute(us)    Pure Comm.(us)        Overlap(%)        Validation
4                       9.00              5.00              4.00             10.00              Pass
8                       9.50              5.00              4.50             10.00              Pass
"""
NCCL = """# nThread 1 nGpus 1 minBytes 0 maxBytes 4000000 step: 2(factor) warmup iters: 5 iters: 20 validation: 1
#  Rank  0 Group  0 Pid 11 on a device  0 [0x00] GPU
#  Rank  1 Group  0 Pid 12 on a device  1 [0x00] GPU
#  Rank  2 Group  0 Pid 13 on b device  0 [0x00] GPU
#  Rank  3 Group  0 Pid 14 on b device  1 [0x00] GPU
#       size     count    type   redop    root     time   algbw   busbw #wrong     time   algbw   busbw #wrong
#        (B)  (elements)                           (us)  (GB/s)  (GB/s)            (us)  (GB/s)  (GB/s)
           0         0   float     sum      -1     0.20    0.00    0.00      0     0.20    0.00    0.00      0
        4096      1024   float     sum      -1    40.96    0.10    0.15      0    20.48    0.20    0.30      0
     4000000   1000000   float     sum      -1   1000.0    4.00    6.00      0      500    8.00   12.00      0
# Out of bounds values : 0 OK
# Avg bus bandwidth    : 3.1
"""
NAMED = "# Collective test starting: {}\n" + NCCL
OLD_NCCL = re.sub(r"(?<=\.\d\d)      0", "  2e-07", re.sub("root|-1", "", NCCL)).replace("#wrong", "error")
OSU_TIMES = {"osu_allreduce float": {4: 2, 8: 2.5, 4096: 10}}
NCCL_TIMES = {
    "all_reduce_perf float": {4096: 40.96, 4000000: 1000},
    "all_reduce_perf float in place": {4096: 20.48, 4000000: 500},
}


@pytest.fixture
def read(tmp_path):
    def read_text(text, *others):
        (tmp_path / "log.txt").write_bytes(text.encode() if isinstance(text, str) else text)
        return peer_results.read([tmp_path / "log.txt", *others])

    return read_text


def times(result):
    """Returns {series: {size: microseconds, or the verdict of a row without a time}}."""
    found = {}
    for each in result.peer_rows:
        time = each["verdict"] if math.isnan(each["t_mean_s"]) else round(1e6 * each["t_mean_s"], 6)
        found.setdefault(each["peer"], {})[each["bytes"]] = time
    return found


@pytest.mark.parametrize("text, expected", [(OSU, OSU_TIMES), (NCCL, NCCL_TIMES), (OLD_NCCL, NCCL_TIMES)])
@pytest.mark.parametrize(
    "save",
    [
        str,
        str.strip,
        lambda text: text.replace("\n", "\r\n").encode("utf-16"),
        lambda text: re.sub(" +", "\N{NO-BREAK SPACE}", text),
        lambda text: "\0" * 100 + text,
        lambda text: re.sub("(?m)^", " 0: ", text),
        lambda text: re.sub("(?m)^", "[1,0]<stdout>:", text),
        lambda text: "".join(f"10:00:{5 * n} {line}\n" for n, line in enumerate(text.splitlines())),
        lambda text: text.replace("\n", "\n[a:7] 3 more processes have sent a help message\n"),
    ],
)
def test_a_job_log_gives_the_times_of_a_clean_file(read, text, expected, save):
    result = read(save(text))
    assert (times(result), result.peer_notes) == (expected, [])


def test_nccl_has_ranks_hosts_and_its_own_bandwidths(read):
    last = read(NCCL).peer_rows[-1]
    assert (last["ranks"], last["hosts"], last["memory"], last["verdict"]) == (4, 2, "device", "PASSED")
    assert (last["algbw"], last["busbw"]) == pytest.approx((8e9, 12e9))
    split = NCCL.replace("#       size", "#  Rank 4 Group 1 Pid 5 on c device 0\n#  size")
    assert read(split).peer_rows[-1]["ranks"] == 4
    shortened = read(re.sub(".*Rank  [12].*\n", "", NCCL)).peer_rows[-1]
    assert (shortened["ranks"], shortened["busbw"]) == (None, 12e9)


def test_nccl_rows_survive_debug_lines_and_other_columns(read):
    debug = "a:11:11 [0] NCCL INFO 4096 Bytes -> Algo 1 proto 0 time 7.5\n"
    assert times(read(NCCL.replace("-1", f"-1{debug}{debug}").replace("0.15      0", f"0.15 0{debug}"))) == NCCL_TIMES
    wider = re.sub(r"(\.\d\d      0)", r"\1 7.00 9.00", NCCL).replace("#wrong", "#wrong i_min i_max")
    assert times(read(wider)) == NCCL_TIMES
    first_version = re.sub(r"size +count", "bytes N", OLD_NCCL)  # in milliseconds
    assert times(read(first_version))["all_reduce_perf float"][4096] == 40960


def test_a_nonblocking_call_counts_its_communication_alone(read):
    result = read(NONBLOCKING)
    assert times(result) == {"osu_ineighbor_alltoall char": {4: 4, 8: 4.5}}
    assert [result.peer_rows[0][name] for name in ("operation", "ranks", "memory")] == ["exchange", 6, "device"]


def test_osu_columns_are_found_by_name(read):
    title = "Time took to create topology graph:1.00 us.\n# OSU MPI All-to-Allw Personalized Exchange Latency Test\n"
    header = "# Size  Avg Latency(us)  Min Latency(us)  Max Latency(us)  Iterations  P50 Tail Lat(us)  Transmit Size\n"
    assert times(read(f"{title}{header}64 3.00 1.00 5.00 100 2.00 32\n")) == {"osu_neighbor_alltoallw": {32: 3}}


def test_datatypes_runs_and_programs_of_one_log_stay_apart(read):
    second_type = "# Datatype: MPI_INT.\n# Size  Avg Latency(us)\n4  7.00\n"
    other = "# OSU MPI Bcast Latency Test v7.4\n# Size  Avg Latency(us)\n8192  1.00\n"
    result = read(OSU + second_type + other + OSU + NAMED.format("all_gather_perf") + NAMED.format("all_reduce_perf"))
    assert times(result) == {
        "osu_allreduce float (run 1)": OSU_TIMES["osu_allreduce float"],
        "osu_allreduce int (run 1)": {4: 7},
        "osu_allreduce float (run 2)": OSU_TIMES["osu_allreduce float"],
        **NCCL_TIMES,
    }
    assert result.peer_notes == ["log.txt: other output was left out (OSU MPI Bcast Latency Test, all_gather_perf)."]


@pytest.mark.parametrize(
    "text, message",
    [
        ("# OSU MPI Bandwidth Test v5.6\n# Size  Bandwidth (MB/s)\n4  7.50\n", "output of OSU MPI Bandwidth Test"),
        (OSU.replace("Allreduce", "Allgather"), "output of OSU MPI Allgather"),
        (OSU.replace("Allreduce", "All-to-Allw Personalized Exchange"), "output of OSU MPI All-to-Allw"),
        (OSU.partition("v7.4")[2], "without its title line"),
        (OSU.partition("4    ")[0], "osu_allreduce has no whole row"),
        (OSU.replace(".", ","), "no whole row; line 5 is cut off, damaged"),
        (NAMED.format("reduce_scatter_perf"), "output of reduce_scatter_perf"),
        (NCCL.partition("size")[0], "ended before its table"),
        (NCCL.replace("time", "cputime"), "times only the launches"),
        (NCCL.replace("sum", "none"), "not those of an all-reduce"),  # all_gather
        (NCCL.replace("-1", "0"), "not those of an all-reduce"),  # reduce
        (NCCL.replace("1000000", "250000"), "not those of an all-reduce"),  # reduce_scatter
        (NCCL.replace("0\n", "N/A\n"), "not those of an all-reduce"),  # sendrecv
        ("size,time\n4,2.00\n", "neither the HDF5 result"),
    ],
)
def test_other_output_is_refused(read, text, message):
    with pytest.raises(Error, match=message):
        read(text)


@pytest.mark.parametrize(
    "text, failed",
    [
        (NONBLOCKING.replace("Pass", "Fail", 1), [4]),
        (NONBLOCKING + "DATA VALIDATION ERROR: osu exited with status 1 on message size 8.\n", [8]),
        (NCCL.replace("12.00      0", "12.00  1e+06").replace("0 OK", "1 FAILED"), [4000000]),
        (OLD_NCCL.replace("0 OK", "2 FAILED"), [4096, 4096, 4000000, 4000000]),
    ],
)
def test_a_failed_validation_leaves_no_time(read, text, failed):
    result = read(text)
    assert [each["bytes"] for each in result.peer_rows if math.isnan(each["t_mean_s"])] == failed
    assert "validation FAILED" in comm_report.answer(result)[0]


@pytest.mark.parametrize("text, expected", [(OSU, OSU_TIMES), (NCCL, NCCL_TIMES)])
def test_a_file_that_is_cut_anywhere_gives_no_wrong_time(read, text, expected):
    for end in range(text.index("4096") + 1, text.find("values") if "values" in text else len(text) - 1):
        try:
            result = read(text[:end])
        except Error:
            continue
        assert all(found.items() <= expected[name].items() for name, found in times(result).items())
        assert "incomplete" in result.facts and result.peer_notes, end


def our_file(tmp_path, timing="osu", **given):
    """Our all-reduce has the medians 1 and 10 us, and means that are 1.5 and 2 times those of OSU."""
    settings = {"operation": "all_reduce", "topology": "complete", "workers": 2, "timing": timing} | given
    rows = [
        row(median, bytes=size, t_mean_s=mean, algbw=size / mean, busbw=size / mean, **settings)
        for size, median, mean in ((4, 1e-6, 3e-6), (4096, 1e-5, 2e-5))
    ]
    return write(tmp_path / "ours.h5", rows, ranks="2", placement="a: 0-1")


def test_peers_share_our_axes_and_their_means_meet_ours(read, tmp_path):
    result = read(OSU + NONBLOCKING, our_file(tmp_path))
    times_panel, speed_panel = dict(comm_figure.drawings(result))["sizes1"].figure.axes
    comm_figure.plt.close("all")
    drawn = [[round(1e6 * time, 6) for time in line.get_ydata()] for line in times_panel.lines]
    assert drawn == [[3, 20], [2, 2.5, 10], [4, 4.5]]
    assert speed_panel.get_ylabel() == "algbw (GB/s)"
    assert speed_panel.lines[1].get_ydata()[-1] == pytest.approx(0.4096)
    tables = comm_report.tables(result)
    assert [cells[2:] for cells in tables["overview"].rows] == [["3.00", "20.0"], ["2.00", "10.0"], ["4.00", "-"]]
    assert tables["peers"].rows == [["osu_allreduce float", "all_reduce, shared, osu timing", "1.50x", "2.00x"]]


@pytest.mark.parametrize(
    "text, given, percent, message",
    [
        (OSU, {}, 60, "slower by more than 60 % in 1 of 2 rows: all_reduce, shared, osu timing at 4 KiB"),
        (OSU, {"verdict": "NOISY", "reason": "busy"}, 500, "only 0 of 2 matching rows"),
        (OSU, {"verdict": "INCORRECT"}, 500, "a time in A, but none in B"),
        (OSU, {"workers": 4}, 500, "4 workers on 2 ranks"),
        (NCCL, {}, 500, "device and host memory, 4 and 2 ranks"),
    ],
)
def test_a_tolerance_needs_reliable_rows_of_like_settings(read, tmp_path, text, given, percent, message):
    with pytest.raises(Error, match=message):
        compare_peers.require_within(read(text), peer_results.read([our_file(tmp_path, **given)]), percent)


def test_an_exchange_of_pointers_is_compared_with_no_peer():
    peer = {"operation": "exchange", "memory": "host", "ranks": None, "hosts": None}
    settings = {"operation": "exchange", "timing": "osu", "hosts": 1, "t_mean_s": 1e-6}
    rows = [row(transport="auto", busbw=math.nan, **settings), row(transport="neighbours", busbw=1e9, **settings)]
    assert peer_results.counterparts(peer, rows) == [rows[1:]]


def test_the_csv_of_a_benchmark_stands_for_its_result(tmp_path):
    result = our_file(tmp_path)
    result.with_suffix(".csv").write_text("case,verdict\n")
    assert peer_results.find(result.with_suffix(".csv")) == [result]


def test_a_folder_of_logs_is_refused_with_advice(tmp_path):
    with pytest.raises(Error, match="name the logs of OSU or nccl-tests one by one"):
        peer_results.read([tmp_path])


def test_two_peers_are_compared_series_by_series(read):
    a, b = read(NCCL), read(NCCL.replace("float", "int32"))
    assert [[each["peer"] for each in pair.rows[0]] for pair in compare_peers.pairs(a, b)] == [
        ["all_reduce_perf float", "all_reduce_perf int32"],
        ["all_reduce_perf float in place", "all_reduce_perf int32 in place"],
    ]
    with pytest.raises(Error, match="may be unfinished"):
        compare_peers.require_within(read(OSU), read(OSU.partition("4096")[0]), 10)
    with pytest.raises(Error, match="no rows match"):
        compare_peers.comparison(read(OSU), read(NONBLOCKING))


def test_the_commands_take_a_peer_alone_or_beside_our_result(cli, tmp_path):
    name = "<img src=x>$a$.txt"
    (tmp_path / name).write_text(OSU)
    output = cli("report", name, "--out", "alone").stdout
    assert re.search(r"osu_allreduce float +2.00 +2.50 +10.0\n", output)
    page = (tmp_path / "alone/report.html").read_text()
    assert "&lt;img src=x&gt;" in page and "<img" not in page and page.count("<svg") == 1

    our_file(tmp_path, timing="default")
    output = cli("bench", "compare", "ours.h5", name, "--tolerance", "0").stdout
    assert re.search(r"4 KiB +20.0 us +10.0 us +0.50x\n", output)
    assert "--timing osu" in output and "2 of 2 matching rows" in output
    assert max(map(len, output.splitlines())) <= 80
    assert "osu_allreduce float" in cli("report", "ours.h5", name, "--format", "markdown").stdout
    assert "write no files" in cli("report", name, "--format", "latex", "--out", "table.tex", code=1).stderr
