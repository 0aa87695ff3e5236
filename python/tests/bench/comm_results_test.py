"""Tests reading, comparing and plotting comm_bench results."""

import itertools
import math

import pytest

from skewbench import Error
from skewbench.bench import codec_costs, comm_figure, comm_overview, comm_report, comm_results, compare_comm, host_links
from tests.bench.comm_rows import row, write
from tests.fixture import FolderTest


class CommResultsTest(FolderTest):
    def compare(self, left, right, **facts):
        return compare_comm.comparison(
            comm_results.read(write(self.folder / "a.h5", left)),
            comm_results.read(write(self.folder / "b.h5", right, **facts)),
        )

    def test_words_follow_from_the_interval_of_the_ratio(self):
        for low, high, word in (
            (0.5, 0.6, "FASTER"),
            (0.94, 0.99, "FASTER"),
            (0.96, 0.99, "SAME"),
            (0.96, 1.04, "SAME"),
            (0.9, 1.01, "UNCLEAR"),
            (1.01, 1.06, "SLOWER"),
            (2, 3, "SLOWER"),
            (float("nan"), float("nan"), "UNCLEAR"),
        ):
            self.assertEqual(compare_comm.classify_ratio(low, high), word, (low, high))
        low, high = compare_comm.ratio_interval(row(2.0, 0.1), row(1.0, 0.1))
        self.assertAlmostEqual(low, 0.9 / 2.2)
        self.assertAlmostEqual(high, 1.1 / 1.8)

    def test_repeats_are_paired_in_order_and_other_methods_not_at_all(self):
        repeats = [row(time, rounds_per_sample=1) for time in (1e-3, 2e-3, 3e-3)]
        self.assertRegex(self.compare(repeats, repeats), "B is 3 SAME$")
        self.assertRegex(self.compare(repeats, [row(rounds_per_sample=64)]), "B is 1 OTHER METHOD$")
        self.assertRegex(self.compare([row()], [row(timing="osu")]), "B is 1 OTHER METHOD$")
        both = self.compare([row(timing="default"), row(timing="osu")], [row(timing="osu")])
        self.assertRegex(both, "(?s)osu timing.*mean over the ranks")
        self.assertNotIn("OTHER METHOD", both)

    def test_rows_are_matched_by_case(self):
        sizes = (4, 1000, 10**6, 64 * 10**6)
        left = [row(bytes=size) for size in sizes]
        right = [row(time, bytes=size) for size, time in zip(sizes[::-1], (5e-4, 1e-3, 2e-3, 1e-3))]
        right[3]["verdict"] = "INCORRECT"
        text = self.compare(left, [*right, row(ranks=1)])
        self.assertRegex(text, r"64 MB +1.00 ms +500 us +0.49-0.51 +FASTER\n")
        self.assertRegex(text, r"1 MB +1.00 ms +1.00 ms +0.98-1.02 +SAME\n")
        self.assertRegex(text, r"1 KB +1.00 ms +2.00 ms +1.96-2.04 +SLOWER\n")
        self.assertRegex(text, r"\n4 B +INCORRECT\n")
        self.assertIn("in one file only: 0 in A, 1 in B", text)
        self.assertIn("B is 1 FASTER, 1 SLOWER, 1 SAME, 1 INCORRECT", text)
        self.assertLessEqual(max(map(len, text.splitlines())), 80)

    def test_sizes_are_exact(self):
        sizes = (4, 1500, 4096, 256_000, 2**20, 16 * 10**6)
        self.assertEqual(
            list(map(comm_results.size_text, sizes)), ["4 B", "1500 B", "4 KiB", "256 KB", "1 MiB", "16 MB"]
        )

    def test_differing_environments_are_listed(self):
        text = self.compare([row()], [row()], latency_s="2.0e-06", mpi="MPICH 4")
        self.assertRegex(text, r"latency_s\n  A  1e-06\n  B  2e-06\nmpi\n  A  -\n  B  MPICH 4\n")
        self.assertNotIn("bandwidth_limit", text)
        self.assertRegex(self.compare([row()], [row(5e-4, oversubscribed=1)]), r"1.00 ms +500 us\* .* UNCLEAR\n")

    def test_rejects_other_files(self):
        for content in (b"", b"text"):
            (self.folder / "x.h5").write_bytes(content)
            self.assertRaises(Error, comm_results.read, self.folder / "x.h5")
        lacking = [{name: value for name, value in row().items() if name != "transport"}]
        self.assertRaisesRegex(
            Error, "its rows have no transport", comm_results.read, write(self.folder / "x.h5", lacking)
        )

    def test_rows_without_bandwidth_are_drawn(self):
        none = {"bandwidth": float("nan"), "limit_share": float("nan"), "hidden_share": 0.5}
        rows = [
            row(bytes=size, operation=operation, **none)
            for operation in ("exchange", "overlap")
            for size in (10**4, 10**6)
        ]
        comm_report.write(comm_results.read(write(self.folder / "comm.h5", rows)), self.folder)
        self.assertIn("exchange hidden", (self.folder / "figures/sizes1.svg").read_text())


@pytest.mark.parametrize(
    "later, facts, error",
    [
        ([row(1.11e-3), row(9e-3, bytes=4, verdict="NOISY", reason="busy")], {}, ""),
        ([row(2e-3, spread=0.5)], {}, ""),
        ([row(1.13e-3), row(bytes=4)], {}, "slower by more than 10 % in 1 of 2 rows"),
        ([row(), row(bytes=4, verdict="INCORRECT")], {}, "a time in A, but none in B"),
        ([row()], {"dropped": "no NCCL"}, "B lacks 1 of A's timed rows, and has dropped combinations: no NCCL"),
        ([row()], {"incomplete": "yes"}, "is unfinished"),
        ([row(verdict="NOISY", reason="busy")], {}, "only 0 of B's 1 timed rows can be judged"),
        ([row(), row(9e-3, bytes=4, verdict="NOISY", reason="busy"), row(bytes=8)], {}, "only 1 of B's 3 timed rows"),
        ([row(workers=3), row(hosts=2)], {}, "no rows match"),
    ],
)
def test_a_comparison_guards_a_later_run(cli, tmp_path, later, facts, error):
    write(tmp_path / "a.h5", [row(), row(bytes=4)])
    write(tmp_path / "b.h5", later, **facts)
    assert error in cli("bench", "compare", "a.h5", "b.h5", "--tolerance", "10", code=1 if error else 0).stderr


def test_an_older_file_gets_the_newer_columns_and_matches_a_newer_one(tmp_path):
    older = {name: value for name, value in row(bytes=2**20).items() if name not in ("hosts", "codec_error")}
    old = comm_results.read(write(tmp_path / "a.h5", [older | {"case": "1048576B"}], placement="a: 0, b: 1"))
    new = comm_results.read(write(tmp_path / "b.h5", [row(bytes=2**20, hosts=2)]))
    assert compare_comm.comparison(old, new).endswith("B is 1 SAME")
    table = comm_report.tables(old)["rows"]
    cells = dict(zip(table.header, table.rows[0]))
    assert [cells[name] for name in ("hosts", "mean", "algbw", "busbw")] == ["-", "-", "-", "2.1 GB/s"]


def test_operations_share_their_axes_against_size_and_ranks(tmp_path):
    rows = [
        row(operation=operation, ranks=ranks, workers=ranks, bytes=size)
        for operation in ("gossip", "all_reduce")
        for ranks in (2, 4)
        for size in (4, 4096)
    ]
    drawings = dict(comm_figure.drawings(comm_results.read(write(tmp_path / "comm.h5", rows))))
    drawn = {name: [list(line.get_xdata()) for line in each.figure.axes[0].lines] for name, each in drawings.items()}
    comm_figure.plt.close("all")
    assert drawn == {"sizes1": 2 * [[4, 4096]], "sizes2": 2 * [[4, 4096]], "ranks": 2 * [[2, 4]]}


def test_a_noisy_row_is_hollow_in_time_and_in_bandwidth(tmp_path):
    rows = [row(), row(bytes=4, verdict="NOISY", reason="busy")]
    figure = dict(comm_figure.drawings(comm_results.read(write(tmp_path / "comm.h5", rows))))["sizes1"].figure
    comm_figure.plt.close("all")
    for panel in figure.axes:
        assert [list(line.get_xdata()) for line in panel.lines if line.get_markerfacecolor() == "white"] == [[4]]


def test_both_panels_against_size_are_of_the_mean_time(tmp_path):
    rows = [row(1e-3, bytes=size, t_mean_s=4e-3, busbw=2 * size / 4e-3) for size in (10**6, 2 * 10**6)]
    figure = dict(comm_figure.drawings(comm_results.read(write(tmp_path / "comm.h5", rows))))["sizes1"].figure
    comm_figure.plt.close("all")
    assert [list(panel.lines[0].get_ydata()) for panel in figure.axes] == [[4e-3, 4e-3], [0.5, 1]]


def series(times, **given):
    return [row(1e-6 * time, bytes=size, **given) for size, time in zip((4, 2**20), times)]


def test_the_opening_table_and_sentence_compare_equal_worker_counts(tmp_path):
    rows = [
        *series([1, 1], operation="all_reduce", workers=2),
        *series([2, 900]),
        *series([3, 600], transport="mpi"),
        *series([50, 5000], topology="social_network", workers=32),
        *series([8, 400], operation="all_reduce"),
        *series([4, 800], operation="all_reduce_library"),
    ]
    result = comm_results.read(write(tmp_path / "comm.h5", rows))
    table = comm_overview.table(result)
    assert table.title == "Median time of one round in microseconds: 16 workers on 2 ranks of 1 host"
    assert [table.header, *table.rows] == [
        ["operation", "transport", "4 B", "1 MiB"],
        ["gossip", "shared", "2.00", "900"],
        ["gossip", "mpi", "3.00", "600"],
        ["all_reduce", "shared", "8.00", "400"],
        ["all_reduce_library", "shared", "4.00", "800"],
    ]
    assert "takes 0.50x the time of an all-reduce at 4 B, and 1.50x at 1 MiB" in comm_overview.finding(result)
    result.rows[2].update(verdict="NOISY", reason="busy")
    assert "takes 1.50x the time of an all-reduce at 1 MiB (" in comm_overview.finding(result)
    result.rows[5].update(verdict="NOISY", reason="busy")
    assert "These rows are noisy" in comm_overview.finding(result)
    del result.rows[8:]
    assert "different numbers of workers" in comm_overview.finding(result)
    assert [cells[0] for cells in comm_overview.table(result).rows][:2] == ["all_reduce (2)", "gossip on ring (16)"]


def codec_rows(**given):
    """Returns float32, and a codec that saves 1.5 MB for 3 ms more computation."""
    plain = row(0.02, busiest_link_bytes=2_000_000, payload_bytes=400, processing_s=0.001, **given)
    sent = {"busiest_link_bytes": 500_000, "payload_bytes": 100}
    return [plain, row(0.008, operation="gossip:sign", processing_s=0.004, codec_error=0.6, **sent, **given)]


def compute_costs(rows):
    return codec_costs.compute_costs(comm_results.CommResult(None, {}, rows))


def test_a_codec_is_compared_with_float32_of_the_same_settings():
    costs = compute_costs([codec_rows(bytes=4)[0], *codec_rows(), codec_rows(transport="mpi")[1]])
    assert codec_costs.table(costs).rows == [
        ["gossip", "100 %", "-", "-", "20.0 ms", "-", "-"],
        ["gossip:sign", "25 %", "0.60", "3.00 ms", "8.00 ms", "2.50x", "4 Gbit/s"],
    ]
    assert "gossip:sign, is 2.50x faster" in codec_costs.finding(costs)
    assert codec_costs.break_even(saved_bytes=-8, extra_seconds=-1) == 0


def test_gossip_between_groups_is_no_codec_and_has_its_own_float32():
    plain, encoded = codec_rows()
    operations = ("gossip:int8", "gossip:int8:group=4", "all_reduce:int8:group=4")
    rows = [plain | {"operation": name} for name in ("gossip", "gossip:group=4", "all_reduce")]
    rows += [encoded | {"operation": name} for name in operations]
    pairs = {cost.row["operation"]: cost.plain["operation"] for cost in compute_costs(rows) if cost.has_codec}
    assert pairs == dict(zip(operations, ("gossip", "gossip:group=4", "all_reduce")))


def test_on_several_hosts_only_their_links_count():
    plain, encoded = codec_rows(hosts=4)
    _, cost = compute_costs([plain | {"busiest_host_bytes": 100}, encoded | {"busiest_host_bytes": 200}])
    assert (cost.bytes_fraction, cost.break_even) == (2, 0)


def test_compression_does_not_pay_on_one_rank_or_always_if_it_was_slower():
    assert "One rank sends nothing" in codec_costs.finding(compute_costs(codec_rows(ranks=1)))
    plain, encoded = codec_rows()
    free = encoded | {"processing_s": 0.0009}
    assert compute_costs([plain, free])[1].break_even == math.inf
    assert math.isnan(compute_costs([plain, free | {"t_p50_s": 0.03}])[1].break_even)


def test_a_noisy_float32_row_gives_no_winner():
    plain, encoded = codec_rows()
    costs = compute_costs([plain | {"verdict": "NOISY", "reason": "busy"}, encoded])
    assert "too uncertain" in codec_costs.finding(costs)
    assert codec_costs.table(costs).rows[1][-2:] == ["2.50x*", "4 Gbit/s*"]


def test_an_unverified_codec_is_marked_and_wins_nothing():
    plain, encoded = codec_rows()
    result = comm_results.CommResult(None, {}, [plain, encoded | {"verdict": "UNVERIFIED"}])
    assert codec_costs.table(codec_costs.compute_costs(result)).rows[1][0] == "gossip:sign?"
    compression, _, trust = comm_report.findings(result)
    assert "no verified codec" in compression
    assert "1 of 2 rows were timed and verified. UNVERIFIED: 1" in trust


def test_codec_times_on_a_gpu_come_from_one_rank_and_never_from_phases():
    rows = codec_rows(memory="device")
    assert math.isnan(compute_costs(rows)[1].break_even)
    alone = [each | {"ranks": 1, "t_p50_s": time} for each, time in zip(rows, (0.001, 0.003))]
    _, cost = compute_costs(rows + alone)
    assert cost.break_even == pytest.approx(1.5e6 / 0.001)
    assert math.isnan(compute_costs(rows + [each | {"workers": 4} for each in alone])[1].break_even)


def write_with_links(folder, hosts, special):
    lines = ["from,to,latency,bandwidth", "a,a,0.3us,90000Mbit/s"]
    for first, second in itertools.combinations(hosts, 2):
        lines.append(f"{first},{second},{special.get(first + second, '20us,100Mbit/s')}")
    (folder / "comm.network.csv").write_text("\n".join([*lines, "# a remark"]))
    return write(folder / "comm.h5", codec_rows(t_p99_s=1.0), network="comm.network.csv", ranks="2", placement="a: 0")


@pytest.mark.parametrize(
    "hosts, special, expected",
    [
        ("abcd", {"bd": "20us,10Mbit/s"}, "1 of 6 links is slow: b - d (10 Mbit/s, 20.0 us). A typical link"),
        ("abcd", {"ac": "90us,100Mbit/s"}, "1 of 6 links is slow: a - c"),
        ("abcd", {"ac": "40us,60Mbit/s"}, "None of the 6 links"),
        ("abcd", {"ac": "2us,900Mbit/s"}, "None of the 6 links"),
        ("abcde", {"ac": "20us,900Mbit/s"}, "much slower than a - c"),
        ("abcdef", dict.fromkeys(["ab", "cd", "ef"], "2us,900Mbit/s") | {"af": "20us,9Mbit/s"}, "1 of 15 links"),
        ("abcde", dict.fromkeys(["ab", "ac", "bc"], "20us,900Mbit/s"), "All links of d, e are slow"),
        ("abc", {"ac": "20us,10Mbit/s", "bc": "20us,10Mbit/s"}, "All links of c are slow"),
        ("ab", {}, "The only link is a - b"),
        ("a", {}, "one host"),
    ],
)
def test_outlying_links_are_named(tmp_path, hosts, special, expected):
    result = comm_results.read(write_with_links(tmp_path, hosts, special))
    assert expected in host_links.finding(result, host_links.read(result))


@pytest.mark.parametrize(
    "slow_ranks, expected",
    [
        ([], "None of the 8 ranks has a slow link"),
        (["b:3"], "Check the network adapter of b:3, whose"),
        (["a:2", "a:3"], "Check the network adapter of a:2, a:3, whose"),
    ],
)
def test_the_rank_with_a_bad_adapter_is_named(tmp_path, slow_ranks, expected):
    pairs = [(f"a:{rank}", f"b:{(rank + shift) % 4}") for rank in range(4) for shift in (0, 2)]
    lines = [f"{a},{b},20us,{10 if {a, b} & set(slow_ranks) else 100}Mbit/s" for a, b in pairs]
    (tmp_path / "comm.rank_links.csv").write_text("\n".join(["from,to,latency,bandwidth", *lines]))
    result = comm_results.read(write(tmp_path / "comm.h5", codec_rows(), rank_links="comm.rank_links.csv"))
    assert expected in " ".join(comm_report.findings(result))


def test_the_report_repeats_that_ranks_were_far_from_their_gpus(tmp_path):
    result = comm_results.read(write(tmp_path / "comm.h5", codec_rows(), gpu_affinity="ranks on another NUMA node"))
    assert "There were ranks on another NUMA node." in comm_report.findings(result)[-1]


def test_a_disturbed_run_blames_no_link_for_its_latency(tmp_path):
    result = comm_results.read(write_with_links(tmp_path, "abcd", {"ac": "600us,100Mbit/s", "bd": "20us,10Mbit/s"}))
    result.rows[0].update(verdict="NOISY", reason="busy")
    assert [link.name for link in host_links.slow_links(host_links.read(result))] == ["b - d"]
    assert "a - c has a latency of 600 us" in host_links.finding(result, host_links.read(result))


def test_report_opens_a_result(cli, tmp_path):
    write_with_links(tmp_path, "abcd", {"bd": "20us,10Mbit/s"})
    output = cli("report", "comm.h5").stdout
    assert max(map(len, output.splitlines())) <= 80
    page = (tmp_path / "comm-report/report.html").read_text()
    assert page.count("<svg") == 2
    assert output.startswith("Median time of one round") and page.index("Median time") < page.index("<svg")
    for text in ("4 Gbit/s", "b - d"):
        assert text in output and text in page
