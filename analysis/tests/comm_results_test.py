"""Tests reading, comparing and plotting comm_bench results."""

from pathlib import Path

import h5py
import numpy as np

from skewbench import Error
from skewbench.analysis.comm import comm_figure, comm_results, compare_comm
from skewbench.analysis.tests.fixture import FolderTest


def row(time=1e-3, spread=0.01, **given):
    """Returns a row whose median has an interval of +- spread."""
    found = {
        "topology": "ring",
        "workers": 16,
        "ranks": 2,
        "operation": "gossip",
        "transport": "shared",
        "memory": "host",
        "bytes": 10**6,
        "verdict": "PASSED",
        "reason": "",
        "t_p50_s": time,
        "t_low_s": time * (1 - spread),
        "t_high_s": time * (1 + spread),
        "oversubscribed": 0,
        "limit_share": 0.5,
        **given,
    }
    found.setdefault("bandwidth", 2.0 * found["bytes"] / time)
    found["case"] = "comm:" + "/".join(str(found[axis]) for axis in comm_results.AXES)
    return found


def write(path, rows, **facts):
    with h5py.File(path, "w") as file:
        file.attrs.update({"bandwidth_limit": "9e9", "latency_s": "1.00000001e-06", **facts})
        for name in rows[0]:
            file[f"rows/{name}"] = [one[name] for one in rows]
    return path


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
            self.assertEqual(compare_comm.word_for(low, high), word, (low, high))
        low, high = compare_comm.ratio_of(row(2.0, 0.1), row(1.0, 0.1))
        self.assertAlmostEqual(low, 0.9 / 2.2)
        self.assertAlmostEqual(high, 1.1 / 1.8)

    def test_rows_are_matched_by_case(self):
        sizes = (4, 1000, 10**6, 64 * 10**6)
        left = [row(bytes=size) for size in sizes]
        right = [row(time, bytes=size) for size, time in zip(sizes[::-1], (5e-4, 1e-3, 2e-3, 1e-3))]
        right[3]["verdict"] = "INCORRECT"
        text = self.compare(left, [*right, row(ranks=1)])
        self.assertRegex(text, r"64 MB +1.00 ms +500 us +0.49-0.51 +FASTER\n")
        self.assertRegex(text, r"1 MB +1.00 ms +1.00 ms +0.98-1.02 +SAME\n")
        self.assertRegex(text, r"1 kB +1.00 ms +2.00 ms +1.96-2.04 +SLOWER\n")
        self.assertRegex(text, r"\n4 B +INCORRECT\n")
        self.assertIn("in one file only: 0 in A, 1 in B", text)
        self.assertIn("B is 1 FASTER, 1 SLOWER, 1 SAME, 1 INCORRECT", text)
        self.assertLessEqual(max(map(len, text.splitlines())), 80)

    def test_sizes_are_exact(self):
        sizes = (4, 1500, 4096, 256_000, 2**20, 16 * 10**6)
        self.assertEqual(
            list(map(comm_results.size_text, sizes)), ["4 B", "1500 B", "4 KiB", "256 kB", "1 MiB", "16 MB"]
        )

    def test_differing_environments_are_listed(self):
        text = self.compare([row()], [row()], latency_s="2.0e-06", mpi="MPICH 4")
        self.assertRegex(text, r"latency_s\n  A  1e-06\n  B  2e-06\nmpi\n  A  -\n  B  MPICH 4\n")
        self.assertNotIn("bandwidth_limit", text)
        self.assertRegex(self.compare([row()], [row(5e-4, oversubscribed=1)]), r"1.00 ms +500 us\* .* UNCLEAR\n")
        self.assertIn("no case is in both files", self.compare([row()], [row(workers=3)]))

    def test_rejects_other_files(self):
        for content in (b"", b"text"):
            (self.folder / "x.h5").write_bytes(content)
            self.assertRaises(Error, comm_results.read, self.folder / "x.h5")
        lacking = [{name: value for name, value in row().items() if name != "transport"}]
        self.assertRaisesRegex(
            Error, "its rows have no transport", comm_results.read, write(self.folder / "x.h5", lacking)
        )

    def test_rows_without_bandwidth_are_drawn_and_named(self):
        none = {"bandwidth": float("nan"), "limit_share": float("nan"), "touched_bytes": 0, "hidden_share": 0.5}
        rows = [
            row(bytes=size, operation=operation, **none)
            for operation in ("exchange", "overlap")
            for size in (10**4, 10**6)
        ]
        exchange, overlap = comm_figure.draw(
            comm_results.read(write(self.folder / "comm.h5", rows)), self.folder / "comm"
        )
        self.assertIn("shared (passes pointers)", Path(exchange).read_text())
        self.assertIn("exchange hidden behind", Path(overlap).read_text())

    def test_a_figure_for_each_operation(self):
        rows = [
            row(1e-6 + size / speed, bytes=size, transport=transport, operation=operation)
            for size in 4 ** np.arange(1, 14, 4)
            for transport, speed in (("shared", 8e9), ("collective", 4e9))
            for operation in ("gossip", "exchange")
        ]
        rows.append(row(operation="relay_sum"))
        result = comm_results.read(write(self.folder / "comm.h5", rows))
        drawn = comm_figure.draw(result, self.folder / "comm")
        self.assertEqual([Path(name).name for name in drawn], ["comm_gossip.svg", "comm_exchange.svg"])
        self.assertTrue((self.folder / "comm_gossip.png").stat().st_size > 10_000)
