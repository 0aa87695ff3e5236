"""Tests comm_bench's command line: rerunning rows by name, result files and error messages."""

import csv
import json
import shlex
import subprocess
from pathlib import Path

from skewbench.bench import comm_results
from skewbench.launch import launch
from tests.fixture import BUILD, FolderTest

PROGRAM = BUILD / "bin/comm_bench"
SHORT = ("--seconds", "0.001")


class BenchCommTest(FolderTest):
    def run_on(self, ranks, *options, before=""):
        """Returns all exit codes, stdout and stderr. Each rank first runs the shell commands in `before`."""
        codes = self.folder / "codes"
        codes.unlink(missing_ok=True)
        script = f"{before}\n{shlex.join([str(PROGRAM), *options])}; echo $? >>{shlex.quote(str(codes))}"
        command = launch.find_launcher(PROGRAM).start(["bash", "-c", script], ranks, bind=False)
        done = subprocess.run(
            command,
            cwd=self.folder,
            env=launch.environment(),
            text=True,
            capture_output=True,
            timeout=60,
        )
        return [int(code) for code in codes.read_text().split()], done.stdout, done.stderr

    def rejected(self, expected_message, *options, **keywords):
        codes, output, errors = self.run_on(2, *options, **keywords)
        with self.subTest(options=options):
            self.assertEqual(len(codes), 2)
            self.assertNotIn(0, codes)
            self.assertEqual(output, "")
            own = [line for line in errors.splitlines() if line.startswith("comm_bench: ")]
            self.assertEqual(len(own), 1, errors)
            self.assertRegex(own[0], expected_message)

    def test_default_workers_follow_the_ranks_unless_the_graph_has_a_fixed_size(self):
        codes, output, errors = self.run_on(17, "--topologies=ring,social_network", "--sizes=4B", *SHORT)
        self.assertEqual(codes, 17 * [0], errors)
        self.assertIn("ring/n17/r17/", output)
        self.assertIn("social_network/n32/r17/", output)
        self.assertNotIn("SKIPPED", output)

    def test_a_row_runs_again_by_its_name(self):
        out = self.folder / "deeper/rows"
        codes, output, errors = self.run_on(
            2,
            "--workers",
            "4",
            "--ranks",
            "1,2",
            "--sizes",
            "4B,64KB",
            "--operations",
            "gossip,gossip:qsgd:levels=3,norm=two,relay_sum",
            "--out",
            str(out),
            *SHORT,
        )
        self.assertEqual(codes, [0, 0], output + errors)
        self.assertLessEqual(max(map(len, output.splitlines())), 80, output)
        facts, *rows = map(json.loads, Path(f"{out}.jsonl").read_text().splitlines())
        self.assertGreater(facts["latency_s"], 0)
        self.assertRegex(facts["placement"], ": 0-1$")
        verdicts = [row["verdict"].replace("NOISY", "PASSED") for row in rows]  # the machine may be busy
        self.assertEqual(verdicts, 2 * (4 * ["PASSED"] + 2 * ["SKIPPED"]), output)
        self.assertIn("needs a tree", rows[4]["reason"])
        name = "ring/n4/r2/host/auto/gossip:qsgd:levels=3,norm=two/64KB"
        self.assertEqual(rows[9]["case"], name)
        self.assertLessEqual(rows[9]["t_low_s"], rows[9]["t_p50_s"])
        self.assertLess(rows[9]["payload_bytes"], rows[7]["payload_bytes"])
        with open(f"{out}.csv") as file:
            self.assertEqual([row["case"] for row in csv.DictReader(file)], [row["case"] for row in rows])

        codes, output, errors = self.run_on(2, "--case", name, *SHORT)
        self.assertEqual(codes, [0, 0], errors)
        heading = next(line for line in output.splitlines() if line.startswith("# ring"))
        row = next(line for line in output.splitlines() if line.startswith(("PASSED", "NOISY")))
        self.assertEqual(heading.split()[1] + "/" + row.split()[1], name)

    def test_a_range_of_sizes_is_fitted_unless_only_pointers_are_passed(self):
        codes, output, errors = self.run_on(
            2,
            "--workers",
            "2",
            "--sizes",
            "4:1M:64",
            "--transports",
            "mpi,shared",
            "--operations",
            "exchange,overlap",
            "--out",
            "rows",
            *SHORT,
        )
        self.assertEqual(codes, [0, 0], output + errors)
        self.assertLessEqual(max(map(len, output.splitlines())), 80, output)
        _, *rows = map(json.loads, (self.folder / "rows.jsonl").read_text().splitlines())
        self.assertEqual([row["bytes"] for row in rows], 4 * [4, 256, 16384, 2**20])
        self.assertEqual(
            [row["case"] for row in rows if "fit_worst_factor" in row], ["ring/n2/r2/host/mpi/exchange/1048576B"]
        )
        self.assertEqual(output.count("# fit: latency"), 1)
        self.assertEqual(["hidden_share" in row for row in rows], 2 * (4 * [False] + 4 * [True]))
        self.assertRegex(output, r"(PASSED|NOISY ) overlap/1MiB .* \d+% of \S+ hidden")
        self.assertRegex(output.partition("/shared")[2], r"(PASSED|NOISY ) exchange/1MiB( +\S+){4} +- +- ")

    def test_iterations_are_single_rounds_and_a_hundred_give_a_p99(self):
        codes, output, errors = self.run_on(1, "--sizes", "4", "--iterations", "100", "--out", "rows")
        self.assertEqual(codes, [0], errors)
        _, row = map(json.loads, (self.folder / "rows.jsonl").read_text().splitlines())
        self.assertEqual((row["samples"], row["rounds_per_sample"]), (100, 1))
        self.assertGreaterEqual(row["t_p99_s"], row["t_p50_s"])
        self.assertRegex(output, r"gossip/4B +100( +[\d.]+[um]?s){3} ")

    def rows_of(self, ranks, options):
        codes, _, errors = self.run_on(ranks, *options.split(), "--iterations=1", "--out=rows")
        self.assertEqual(codes, ranks * [0], errors)
        return [json.loads(line) for line in (self.folder / "rows.jsonl").read_text().splitlines()[1:]]

    def test_a_vector_that_is_too_short_for_two_trees_is_skipped(self):
        rows = self.rows_of(1, "--topologies double_binary_trees --sizes 4,8 --operations gossip,relay_sum")
        self.assertEqual([row["verdict"] == "SKIPPED" for row in rows], [True, False, True, False])
        self.assertIn("at least 8 B, not 4 B", rows[0]["reason"])

    def test_the_cost_of_a_star_is_that_of_its_hub(self):
        (row,) = self.rows_of(3, "--topologies star --workers 12 --sizes 1KB --transports mpi")
        self.assertEqual((row["busiest_rank_bytes"], row["busiest_link_bytes"]), (4000, 8000))
        self.assertGreater(row["processing_s"], row["mix_s"])  # the maximum and the mean of one sample

    def test_known_limits_are_skipped(self):
        for transport, size, reason in (
            ("baseline", "2.2GB", "below 2 GiB"),
            ("baseline", "4.1GB", "below 2 GiB"),
            ("auto", "100TB", "memory"),
        ):
            codes, output, errors = self.run_on(2, "--workers", "2", "--transports", transport, "--sizes", size)
            self.assertEqual(codes, [0, 0], output + errors)
            self.assertRegex(" ".join(output.split()), f"SKIPPED gossip/.*{reason}")

    def test_a_row_beyond_the_address_limit_does_not_cost_the_others(self):
        options = "--workers 3 --transports mpi --sizes 4KB,200MB,1GB,8KB --iterations 1 --out rows"
        codes, output, errors = self.run_on(2, *options.split(), before="ulimit -v 1500000")
        self.assertEqual(codes, [0, 0], output + errors)
        rows = comm_results.read(self.folder / "rows.h5").rows
        self.assertEqual([comm_results.has_times(row) for row in rows], [True, False, False, True])

    def test_invalid_options(self):
        edges = self.folder / "edges.txt"
        edges.write_text("0 1\n2 3\n")
        self.rejected("does not connect all of 4 workers", "--topologies", f"file:{edges}", "--workers", "4")
        self.rejected("needs a tree", "--operations", "relay_sum")
        self.rejected("would keep -0.2 of its own vector", "--topologies", "ring@edge:0.6")
        self.rejected("multiple of 4 B, not 6B", "--sizes", "6B")
        self.rejected("MIN <= MAX and FACTOR >= 2, not 1M:4", "--sizes", "1M:4")
        self.rejected("transport nccl needs vectors on a CUDA device", "--transports", "nccl")
        self.rejected("did you mean 'neighbours'", "--transports", "neighbour")
        self.rejected("device", "--memory", "device")
        self.rejected("needs 3 ranks, but 2 were started", "--ranks", "3")
        self.rejected("a rank hosts at least one worker", "--workers", "1")
        self.rejected("did you mean 'gossip'", "--operations", "gosip")
        self.rejected("topology complete, not ring", "--case", "ring/n2/r2/host/auto/all_reduce/4B")
        self.rejected("is written TOPOLOGY/nWORKERS", "--case", "ring")

    def test_edge_lists_that_differ_are_found_before_the_first_exchange(self):
        by_rank = "rank=${OMPI_COMM_WORLD_RANK:-$PMI_RANK}; mkdir -p $rank; cd $rank; "
        by_rank += 'printf "0 1\\n1 2\\n%s 3\\n" $rank >edges.txt'
        self.rejected(
            "the ranks see different edges", "--topologies", "file:edges.txt", "--workers", "4", before=by_rank
        )
