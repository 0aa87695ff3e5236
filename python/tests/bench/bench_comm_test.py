"""Tests comm_bench's command line: rerunning rows by name, result files and error messages."""

import csv
import json
import shlex
import subprocess
from pathlib import Path

from skewbench.bench import comm_results
from skewbench.launch import launch, mpi_launcher
from tests.fixture import BUILD, FolderTest

PROGRAM = BUILD / "bin/comm_bench"
SHORT = ("--seconds", "0.001")


class BenchCommTest(FolderTest):
    def run_on(self, ranks, *options, before=""):
        """Returns all exit codes, stdout and stderr. Each rank first runs the shell commands in `before`."""
        codes = self.folder / "codes"
        codes.unlink(missing_ok=True)
        script = f"{before}\n{shlex.join([str(PROGRAM), *options])}; echo $? >>{shlex.quote(str(codes))}"
        command = mpi_launcher.find_launcher(PROGRAM).start(["bash", "-c", script], ranks, bind=False)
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

    def rows_of(self, ranks, options):
        """Returns the rows of a run that must succeed, and its output."""
        codes, output, errors = self.run_on(ranks, *options.split(), "--iterations=1", "--out=rows")
        self.assertEqual(codes, ranks * [0], output + errors)
        self.assertLessEqual(max(map(len, output.splitlines())), 80, output)
        return [json.loads(line) for line in (self.folder / "rows.jsonl").read_text().splitlines()[1:]], output

    def test_the_default_run_has_a_block_for_each_series_on_each_rank_count(self):
        rows, output = self.rows_of(3, "--ranks 2,3 --sizes 8,4K")
        self.assertEqual(output.count(" status\n"), len(rows) / 2)
        self.assertIn("# all_reduce_library on complete, transport auto\n# 4 workers on 3 ranks (up to 2 per", output)
        self.assertIn("social_network, transport neighbours\n# 32 workers on 3 ranks (up to 11 per rank)", output)
        for row in rows:
            self.assertIn(row["verdict"], ("PASSED", "NOISY"))
            self.assertEqual("codec_error" in row, ":" in row["operation"])
            self.assertAlmostEqual(row["algbw"] * row["t_mean_s"], row["bytes"])
            self.assertEqual((row["hosts"], row["busiest_host_bytes"]), (1, 0))

    def test_an_impossible_combination_is_dropped_with_one_line(self):
        options = "--topologies double_binary_trees,social_network --workers 4 --operations gossip,relay_sum"
        rows, output = self.rows_of(1, f"{options} --transports mpi --sizes 4,8,16")
        self.assertEqual([row["bytes"] for row in rows], [8, 16, 8, 16])
        self.assertEqual(output.count("# dropped: "), 2, output)
        self.assertRegex(output.replace("\n#", ""), "at least 8 B, not 4 B")

    def test_a_row_runs_again_by_its_name(self):
        out = self.folder / "deeper/rows"
        options = "--ranks 1,2 --sizes 4B,64KB --transports auto --operations gossip,gossip:qsgd:levels=3,norm=two"
        codes, output, errors = self.run_on(2, *options.split(), "--out", str(out), *SHORT)
        self.assertEqual(codes, [0, 0], output + errors)
        facts, *rows = map(json.loads, Path(f"{out}.jsonl").read_text().splitlines())
        self.assertGreater(facts["latency_s"], 0)
        self.assertRegex(facts["placement"], ": 0-1$")
        name = "ring/n4/r2/host/auto/gossip:qsgd:levels=3,norm=two/64KB"
        self.assertEqual(rows[7]["case"], name)
        self.assertLessEqual(rows[7]["t_low_s"], rows[7]["t_p50_s"])
        self.assertLess(rows[7]["payload_bytes"], rows[3]["payload_bytes"])
        with open(f"{out}.csv") as file:
            self.assertEqual([row["case"] for row in csv.DictReader(file)], [row["case"] for row in rows])

        (again,), _ = self.rows_of(2, f"--case {name}")
        self.assertEqual((again["case"], again["payload_bytes"]), (name, rows[7]["payload_bytes"]))

    def test_a_range_of_sizes_is_fitted_unless_it_is_noisy_or_passes_only_pointers(self):
        rows, output = self.rows_of(2, "--sizes 4:1M:64 --transports mpi,shared --operations exchange,overlap")
        self.assertEqual([row["bytes"] for row in rows], 4 * [4, 256, 16384, 2**20])
        is_quiet = all(row["verdict"] == "PASSED" for row in rows[:4])
        fitted = ["ring/n2/r2/host/mpi/exchange/1MiB"] if is_quiet else []
        self.assertEqual([row["case"] for row in rows if "fit_worst_factor" in row], fitted)
        self.assertEqual(output.count("# fit: latency"), len(fitted))
        self.assertEqual(["hidden_share" in row for row in rows], 8 * [False] + 8 * [True])
        self.assertRegex(output, r"p99 compute +hidden status")
        self.assertRegex(output.partition("transport shared")[2], r"1 MiB +1( +[\d.]+){2}( +-){4} ")

    def test_iterations_are_single_rounds_and_a_hundred_give_a_p99(self):
        options = "--operations all_reduce --sizes 4 --iterations 100 --out rows"
        codes, output, errors = self.run_on(1, *options.split())
        self.assertEqual(codes, [0], errors)
        _, row = map(json.loads, (self.folder / "rows.jsonl").read_text().splitlines())
        self.assertEqual((row["samples"], row["rounds_per_sample"]), (100, 1))
        self.assertGreaterEqual(row["t_p99_s"], row["t_p50_s"])
        self.assertRegex(output, r"4 B +100( +[\d.]+){3} ")

    def test_rows_name_their_timing(self):
        (row,), output = self.rows_of(2, "--timing OSU --operations all_reduce_library --sizes 4K")
        self.assertEqual((row["case"], row["timing"]), ("complete/n2/r2/host/auto/all_reduce_library/4KiB/osu", "osu"))
        self.assertAlmostEqual(row["busbw"] * row["t_mean_s"], 4096)
        self.assertIn("transport auto, timing osu\n", output)
        self.rejected("did you mean 'nccl-tests'", "--timing", "nccl")

    def test_the_cost_of_a_star_is_that_of_its_hub(self):
        (row,), _ = self.rows_of(3, "--topologies star --workers 12 --sizes 1KB --transports mpi")
        self.assertEqual((row["busiest_rank_bytes"], row["busiest_link_bytes"]), (4000, 8000))
        self.assertGreater(row["processing_s"], row["mix_s"])  # the maximum and the mean of one sample

    def test_known_limits_are_skipped(self):
        for transport, size, reason in (
            ("baseline", "2.2GB", "below 2 GiB"),
            ("baseline", "4.1GB", "below 2 GiB"),
            ("auto", "100TB", "memory"),
        ):
            codes, output, errors = self.run_on(2, "--case", f"ring/n2/r2/host/{transport}/gossip/{size}")
            self.assertEqual(codes, [0, 0], output + errors)
            self.assertRegex(" ".join(output.split()), f"SKIPPED .*{reason}")

    def test_a_row_beyond_the_address_limit_does_not_cost_the_others(self):
        options = "--topologies ring --workers 3 --transports mpi --sizes 4KB,200MB,1GB,8KB --iterations 1 --out rows"
        codes, output, errors = self.run_on(2, *options.split(), before="ulimit -v 1500000")
        self.assertEqual(codes, [0, 0], output + errors)
        rows = comm_results.read(self.folder / "rows.h5").rows
        self.assertEqual([comm_results.has_times(row) for row in rows], [True, False, False, True])

    def test_invalid_options(self):
        edges = self.folder / "edges.txt"
        edges.write_text("0 1\n2 3\n")
        self.rejected("does not connect all of 4 workers", "--topologies", f"file:{edges}", "--workers", "4")
        self.rejected("needs a tree", "--case", "ring/n4/r2/host/auto/relay_sum/4B")
        self.rejected("would keep -0.2 of its own vector", "--topologies", "ring@edge:0.6")
        self.rejected("unknown option '--quik'; did you mean '--quick'", "--quik")
        self.rejected("--iterations: Value 0 not in range", "--iterations", "0")
        self.rejected("multiple of 4 B, not 6B", "--sizes", "6B")
        self.rejected("MIN <= MAX and FACTOR >= 2, not 1M:4", "--sizes", "1M:4")
        self.rejected("transport nccl needs vectors on a CUDA device", "--transports", "nccl")
        self.rejected("did you mean 'neighbours'", "--transports", "mpi,neighbour")
        self.rejected("device", "--memory", "device")
        self.rejected("needs 3 ranks, but 2 were started", "--ranks", "3")
        self.rejected("a rank hosts at least one worker", "--workers", "1")
        self.rejected("did you mean 'gossip'", "--operations", "all_reduce,gosip")
        self.rejected("did you mean 'sign'", "--operations", "gossip,gossip:sing")
        self.rejected("did you mean 'ring'", "--topologies", "star,spanning_tree:rnig")
        self.rejected("did you mean 'lazy'", "--topologies", "star@edge:0.1,ring@lazzy")
        self.rejected("cannot be combined with --sizes", "--case", "ring/n2/r2/host/auto/gossip/4B", "--sizes", "8")
        self.rejected("topology complete, not ring", "--case", "ring/n2/r2/host/auto/all_reduce/4B")
        self.rejected("is written TOPOLOGY/nWORKERS", "--case", "ring")

    def test_edge_lists_that_differ_are_found_before_the_first_exchange(self):
        by_rank = "rank=${OMPI_COMM_WORLD_RANK:-$PMI_RANK}; mkdir -p $rank; cd $rank; "
        by_rank += 'printf "0 1\\n1 2\\n%s 3\\n" $rank >edges.txt'
        self.rejected(
            "the ranks see different edges", "--topologies", "file:edges.txt", "--workers", "4", before=by_rank
        )
