"""Tests `skewbench bench`: its ranks, files and figures, dry runs, and job scripts."""

import math
import os
import re
import shlex
from concurrent.futures import ThreadPoolExecutor

import h5py
import pytest

from skewbench.bench import codec_costs, comm_results, compute, pytorch
from skewbench.bench.target import Target
from skewbench.launch import foreground, mpi_launcher
from skewbench.paths import BUILD
from tests.fixture import capture, write_file
from tools.testing import run_skewbench

ONE_CORE = {"SLURM_JOB_CPUS_PER_NODE": "1"}
PROGRAMS = {
    "comm": r"-np \d+ .*/bin/comm_bench ",
    "kernels": r"/bin/bench_kernels .*--place host",
    "train": r"-np 2 .*/bin/bench_train --training",
    "pytorch": r"pytorch.py \S+/bin/bench_train (host|cuda) 32 15",
    "gpu": r"GPU_DAY_MPIRUN=.*/gpu_day --full",
}


def test_the_quick_table_has_two_ranks_on_one_core_and_says_so(cli, tmp_path):
    output = cli("bench", "comm", "--quick", "--seconds", "0.001", **ONE_CORE).stdout
    assert output.startswith("Median time of one round") and "2 ranks of 1 host" in output
    for transport in ("auto", "neighbours"):
        assert re.search(rf"gossip( \(4\))? +{transport}( +[\d.]+\*){{2}}\n", output), output
    assert "more ranks than cores" in output
    assert "--network" not in output
    assert "the run was disturbed" in (tmp_path / "results/bench/comm-quick.network.csv").read_text()
    assert max(map(len, output.splitlines())) <= 80
    assert len(comm_results.read(tmp_path / "results/bench/comm-quick.h5").rows) == 14


def test_a_node_with_gpus_is_told_how_to_time_them(cli, tmp_path):
    driver = "int cuInit(int flags) { return 0; } int cuDeviceGetCount(int* count) { *count = 4; return 0; }"
    capture([os.environ.get("CC", "gcc"), "-shared", "-xc", "-", "-o", tmp_path / "libcuda.so.1"], input=driver)
    libraries = f"{tmp_path}:{os.environ.get('LD_LIBRARY_PATH', '')}"
    done = cli("bench", "comm", "--quick", "--ranks", "1", "--seconds", "0.001", LD_LIBRARY_PATH=libraries)
    assert done.stdout.endswith("skewbench bench comm --memory device\n")


def test_only_the_quick_result_is_ever_replaced(cli, tmp_path):
    quick = ("bench", "comm", "--quick", "--ranks", "1", "--seconds", "0.001")
    cli(*quick)
    cli(*quick)
    for path, options in (("ring.h5", ["--out", "ring"]), ("results/bench/comm-quick.h5", [])):
        write_file(tmp_path / path, "mine")
        assert "will not be overwritten" in cli(*quick, *options, code=1).stderr
        assert (tmp_path / path).read_text() == "mine"


def test_a_quick_run_that_fails_names_the_row_and_the_cause(cli, tmp_path):
    quick = ("bench", "comm", "--quick", "--ranks", "1", "--seconds", "0.001")
    cli(*quick, "--out", "measured")
    with h5py.File(tmp_path / "measured.h5", "r+") as file:
        changes = {"rows/verdict": [b"INCORRECT", b"SKIPPED"], "rows/reason": [b"element 7 is nan", b"out of memory"]}
        for column, first in changes.items():
            texts = [*first, *file[column][2:]]
            del file[column]  # its texts have a fixed length
            file[column] = texts
    write_file(tmp_path / "build/bin/comm_bench", "#!/bin/sh\ncp measured.h5 failed.h5; exit 1\n", executable=True)
    errors = cli(*quick, "--out", "failed", code=1, SKEWBENCH_BUILD=str(tmp_path / "build")).stderr
    assert errors.endswith("exit code 1\nring/n4/r1/host/auto/gossip/4KiB is INCORRECT: element 7 is nan\n")


ONE_ROW = (
    "--ranks",
    "1",
    "--operations",
    "gossip",
    "--topologies",
    "ring",
    "--transports",
    "auto",
    "--seconds",
    "0.001",
)


def test_commands_that_start_together_show_only_their_own_result(tmp_path):
    assert Target("comm").stem != Target("comm").stem

    def run(size):
        return run_skewbench("bench", "comm", *ONE_ROW, "--sizes", size, "--out", "same", cwd=tmp_path)

    with ThreadPoolExecutor() as pool:
        first, second = sorted(pool.map(run, ["4", "8"]), key=lambda done: done.returncode)
    assert (first.returncode, second.returncode) == (0, 1)
    assert "result: same.h5" in first.stdout and "result:" not in second.stdout
    assert not list(tmp_path.glob(".*"))


@pytest.mark.parametrize("fits", [0, 1])
def test_a_full_disk_frees_the_name_and_keeps_whole_rows(tmp_path, fits):
    """A limit on the size of files stands for the disk."""

    def run(limit, out, sizes):
        line = shlex.join(map(str, [BUILD / "bin/comm_bench", *ONE_ROW, "--sizes", sizes, "--out", out]))
        return capture(["sh", "-c", f"trap '' XFSZ; exec prlimit --fsize={limit} {line}"], cwd=tmp_path)

    if mpi_launcher.mpi_library(BUILD / "bin/comm_bench") != mpi_launcher.OPENMPI:
        pytest.skip("MPICH's shared memory needs larger files")
    assert run("unlimited", "one", "4")[0] == 0
    limit = (tmp_path / "one.h5").stat().st_size + (1000 if fits else -1000)
    code, output = run(limit, "b", ",".join(str(4 * count) for count in range(1, 40)))
    assert code != 0 and "cannot be written" in output
    left = sorted(path.name for path in tmp_path.iterdir() if path.stem != "one")
    assert left == [f"b.incomplete-1.{suffix}" for suffix in ("csv", "h5", "jsonl") if fits]
    if fits:
        rows = comm_results.read(tmp_path / "b.incomplete-1.h5").rows
        assert len((tmp_path / "b.incomplete-1.csv").read_text().splitlines()) == 1 + len(rows)
    assert run("unlimited", "b", "4")[0] == 0


def test_only_rows_on_the_same_edges_are_compared(cli, tmp_path):
    for name, edges in (("a", "0 1\n1 2\n"), ("b", "0 1\n0 2\n")):
        write_file(tmp_path / "graph.txt", edges)
        options = (
            f"--topologies file:graph.txt,ring --transports auto --workers 3 --sizes 4 --iterations 1 --out {name}"
        )
        assert capture([BUILD / "bin/comm_bench", *options.split()], cwd=tmp_path)[0] == 0
    assert cli("bench", "compare", "a.h5", "b.h5").stdout.endswith(", 1 OTHER GRAPH\n")


def test_a_result_is_drawn_and_can_be_compared(cli):
    output = cli("bench", "comm", *"--operations all_reduce --ranks 1,2 --sizes 4,4K --seconds 0.001".split()).stdout
    result = re.search(r"^result: (results/bench/comm-\S+)\.h5$", output, re.MULTILINE)[1]
    assert f"report: {result}-report/report.html" in output
    assert output.startswith("Median time of one round") and output.count(" status\n") == 2
    comparison = cli("bench", "compare", f"{result}.h5", f"{result}.h5").stdout
    assert len(re.findall(r"^4 (?:Ki)?B .*(SAME|UNCLEAR)$", comparison, re.MULTILINE)) == 4, comparison


def test_the_output_ends_with_a_command_that_uses_the_network_and_an_older_one_is_kept(cli, tmp_path):
    older = tmp_path / "my rows.network.csv"
    older.write_text("older")
    rows = ("--operations", "all_reduce", "--sizes", "4", "--seconds", "0.001", "--out", "my rows")
    cli("bench", "comm", "--ranks", "2", *rows)
    with h5py.File(tmp_path / "my rows.h5", "r+") as file:  # as on an idle machine
        file["rows/verdict"][0] = "PASSED"
        file["rows/reason"][0] = ""
        file["rows/oversubscribed"][0] = 0
    output = cli("report", "my rows.h5").stdout
    assert older.read_text() == "older"
    assert re.match(r"from,to,latency,bandwidth,ranks\n(.+),\1,", (tmp_path / "my rows.network-2.csv").read_text())
    program, *words = shlex.split(output.rpartition(":\n")[2].replace("\\\n", ""))
    assert program == "skewbench"
    assert "16 workers with 40.0 MB each, on my rows.network-2.csv" in cli(*words).stdout

    output = cli("bench", "comm", "--ranks", "1", *rows[:-1], "alone").stdout
    assert output.endswith("no network file: a link needs two ranks\n")
    assert len(list(tmp_path.glob("*.network*"))) == 2


def test_one_rank_is_timed_only_on_request_and_with_a_note(cli):
    assert "one rank sends no messages" in cli("bench", "comm", "--ranks", "1", "--dry-run").stderr
    assert " -np 2 " in cli("bench", "comm", "--dry-run", **ONE_CORE).stdout


def test_a_failure_of_the_program_is_the_exit_code(cli):
    assert "did you mean 'gossip'" in cli("bench", "comm", "--operations", "gosip", code=1).stderr


def test_kernels_are_timed_from_any_folder(cli, tmp_path):
    output = cli("bench", "kernels", "--only", "relu/forward/lenet.relu1/n:8/.*own/hot", "--min-time", "0.001").stdout
    assert re.search(r"^(PASSED|NOISY) ", output, re.MULTILINE), output
    assert len(list(tmp_path.glob("results/bench/kernels-*.h5"))) == 1


@pytest.mark.parametrize("where", [(), ("--cluster", "jobs/clusters/cpu.toml")], ids=["here", "cluster"])
@pytest.mark.parametrize("name", PROGRAMS)
def test_a_dry_run_needs_no_build_and_writes_nothing(cli, tmp_path, name, where):
    output = cli("bench", name, "--dry-run", *where, SKEWBENCH_BUILD=str(tmp_path / "build")).stdout
    assert re.search(PROGRAMS[name], output), output
    assert ("#SBATCH" in output) == bool(where)
    assert os.listdir(tmp_path) == []


@pytest.mark.parametrize(
    "options, allocation, line",
    [
        ("", "--nodes=1 --ntasks-per-node=32", "--ntasks=32 .*comm_bench --out"),
        ("--nodes 4 --sizes 1MB", "--nodes=4 --ntasks-per-node=32", "--ntasks=128 .*comm_bench --sizes 1MB --out"),
        ("--nodes 4 --ranks 4", "--nodes=4 --ntasks-per-node=1", "--ntasks=4 .*comm_bench --out"),
        ("--ranks 40,2", "--nodes=2 --ntasks-per-node=20", "--ntasks=40 .* --ranks=40,2"),
        ("--nodes 1,2,8", "--nodes=8 --ntasks-per-node=32", "--ntasks=256 .* --ranks=32,64,256"),
        ("--nodes 1,2,4 --workers 16", "--nodes=4 --ntasks-per-node=4", "--ntasks=16 .* --ranks=4,8,16"),
        ("--nodes 2 --workers 8,64", "--nodes=2 --ntasks-per-node=4", "--ntasks=8 .* --workers 8,64 --out"),
    ],
)
def test_a_job_reserves_and_starts_the_ranks(cli, tmp_path, options, allocation, line):
    write_file(tmp_path / "cluster.toml", 'time = "10:00"\nranks-per-node = 32\nlauncher = "srun"\n')
    script = cli("bench", "comm", "--cluster", "cluster.toml", "--dry-run", *options.split()).stdout
    assert f"#SBATCH {allocation} " in script
    assert re.search(f"^srun {line}", script, re.MULTILINE), script


@pytest.mark.parametrize(
    "options, line",
    [
        ("", "comm_bench --memory=device --out"),
        ("--nodes 1,2", "comm_bench --memory=device --ranks=4,8 --out"),
        ("--transports staged", "staged --memory=device --out"),
        ("--quick", "--quick .*--memory=device"),
        ("--transports shared", "shared --memory=host --out"),
        ("--memory host", "comm_bench --memory host --out"),
    ],
)
def test_a_job_uses_all_reserved_gpus_or_warns(cli, tmp_path, options, line):
    write_file(
        tmp_path / "gpu.toml", 'time = "9"\nnodes = 2\nranks-per-node = 2\ngpus-per-rank = 2\nlauncher = "srun"\n'
    )
    done = cli("bench", "comm", "--cluster", "gpu.toml", "--dry-run", *options.split())
    assert "#SBATCH --gres=gpu:4" in done.stdout
    assert re.search(f"^srun --ntasks=8 .*{line}", done.stdout, re.MULTILINE), done.stdout
    assert ("reserves GPUs" in done.stderr) == ("host" in line)


@pytest.fixture
def submit(cli, tmp_path):
    """Runs `bench ... --cluster` where MPI cannot start. The programs of the compute nodes must not be started."""
    (tmp_path / "build").symlink_to(BUILD)
    for name in ("train", "comm_bench", "bench_kernels", "bench_train"):
        write_file(tmp_path / "build-v3/bin" / name, "#!/bin/sh\nexit 1\n", executable=True)
    write_file(tmp_path / "bin/sbatch", "#!/bin/sh\ntouch submitted; echo 7\n", executable=True)
    write_file(tmp_path / "gpu.toml", 'time = "9"\nranks-per-node = 4\ngpus-per-rank = 1\nmarch = "v3"\n')
    variables = {
        "SKEWBENCH_BUILD": str(tmp_path / "build"),
        "PATH": f"{tmp_path}/bin:{os.environ['PATH']}",
        "OMPI_MCA_pml": "none",
    }
    return lambda words, code=0: cli("bench", *words.split(), "--cluster", "gpu.toml", code=code, **variables)


@pytest.mark.parametrize(
    "words, error",
    [
        ("comm --nodes 8 --sizes banana", "banana"),
        ("comm --operations gosip --dry-run", "did you mean 'gossip'"),
        ("comm --second 1", "unknown option '--second'"),
        ("comm --nodes 8 --topologies social_network --workers 64", "32"),
        ("kernels --models lenet --only nothing --place host", "no row matches"),
        ("train --only training --ranks 1", "at least 2 ranks"),
        ("train --only memory --ranks 32", "at most 16 ranks"),
        ("pytorch lenett", "did you mean 'lenet'"),
        ("gpu --phases kernel", "unknown phase"),
    ],
)
def test_a_job_with_wrong_options_is_not_submitted(submit, tmp_path, words, error):
    done = submit(words, code=1)
    assert error in done.stderr
    assert not done.stdout
    assert not (tmp_path / "submitted").exists()


@pytest.mark.parametrize(
    "words",
    [
        "comm --nodes 8 --topologies torus --workers 36 --transports nccl --sizes 64G",
        "kernels --models lenet --only device/vendor --needs-gpu",
        "pytorch lenet",
        "gpu",
    ],
)
def test_a_job_needs_cuda_in_its_build_but_no_gpu_here(submit, tmp_path, words):
    records = [tmp_path / f"build-v3/bin/.{name}.cuda" for name in ("comm_bench", "bench_kernels", "bench_train")]
    for record in records:
        record.write_text("\n")
    assert re.search("without CUDA.*`make build", submit(words, code=1).stderr)
    done = submit(f"{words} --dry-run")
    assert done.stderr.startswith("warning: build-v3/bin/")
    assert "#SBATCH" in done.stdout
    assert not (tmp_path / "submitted").exists()
    for record in records:
        record.write_text("-lcudart_static\n")
    assert "warning" not in submit(words).stderr
    assert (tmp_path / "submitted").exists()


def test_the_version_needs_no_job(submit, cli, tmp_path):
    assert submit("comm --version").stdout == cli("--version").stdout
    assert not (tmp_path / "submitted").exists()


def test_bench_gpu_uses_the_clusters_launcher_and_lists_without_a_job(submit, tmp_path):
    write_file(tmp_path / "gpu.toml", 'time = "9"\nlauncher = "srun --mpi=pmix"\nmarch = "v3"\n')
    assert re.search(r"^srun --mpi=pmix .*--overcommit -n 2 ", submit("gpu --phases comm --list").stdout, re.M)
    assert not (tmp_path / "submitted").exists()
    assert "has no 'gpus-per-rank'" in submit("gpu").stderr


def test_a_job_draws_nothing_and_explains_its_oversubscription(cli, tmp_path):
    script = cli("bench", "comm", "--cluster", "jobs/clusters/cpu.toml", "--dry-run").stdout
    assert re.search(r"^echo .*skewbench report results/bench/comm-\S+\.h5'\n.*comm_bench .*\nexit", script, re.M)
    assert ("\n# mpirun's --oversubscribe" in script) == bool(re.search(r"-np .*--oversubscribe", script))


@pytest.mark.cuda
def test_mpi_and_nccl_are_verified_on_emulated_gpus(tmp_path):
    program = str(BUILD / "cuda_on_cpu/bin/comm_bench")
    options = (
        "--memory device --transports mpi,nccl --topologies chain --workers 4 --ranks 1,2 --sizes 1KB --iterations 1"
    )
    operations = "--operations=gossip,gossip:sign,relay_sum,all_reduce,all_reduce_library"
    command = [program, *options.split(), operations, f"--out={tmp_path}/rows"]
    assert foreground.run(mpi_launcher.find_launcher(program).start(command, 2, bind=False)) == 0
    result = comm_results.read(tmp_path / "rows.h5")
    assert [comm_results.has_times(row) for row in result.rows] == 20 * [True]
    labels = [
        cost.label for cost in codec_costs.compute_costs(result) if cost.has_codec and math.isfinite(cost.codec_seconds)
    ]
    assert labels == ["gossip:sign mpi", "gossip:sign nccl"]


@pytest.mark.cuda
def test_queued_calls_are_verified_on_emulated_gpus(tmp_path):
    program = str(BUILD / "cuda_on_cpu/bin/comm_bench")
    options = "--timing nccl-tests --memory device --transports mpi,nccl --sizes 1KB --iterations 1"
    command = [program, *options.split(), f"--out={tmp_path}/rows"]
    assert foreground.run(mpi_launcher.find_launcher(program).start(command, 2, bind=False)) == 0
    rows = comm_results.read(tmp_path / "rows.h5").rows
    assert [(comm_results.has_times(row), row["rounds_per_sample"]) for row in rows] == 8 * [(True, 20)]


def test_each_ratio_is_to_the_better_layout_of_pytorch_at_the_same_precision():
    turn = {"fp32": 0.002, "tf32": 0.001}
    for precision in ("fp32", "tf32"):
        for layout in pytorch.LAYOUTS:
            turn[layout, "eager", precision] = turn[layout, "graph", precision] = 0.1
        turn["channels_last", "graph", precision] = 0.001
    turn["contiguous_format", "eager", "fp32"] = 0.008
    turn["channels_last", "eager", "tf32"] = 0.005
    rows = pytorch.rows("lenet", {"norm": "group"}, [turn], "cuda", 32)
    assert [" ".join(row.split()) for row in rows] == [
        "lenet/group fp32 16000 4000 4.00 32000 0.50",
        "lenet/group tf32 32000 6400 5.00 32000 1.00",
    ]


@pytest.mark.full
@pytest.mark.skipif(compute.task_python() != str(BUILD / "bin/python"), reason="no PyTorch: make python")
def test_a_network_is_timed_beside_pytorch(cli):
    models = ["lenet5", "lenet5/batch", "lenet5/evo_norm"]
    output = cli("bench", "pytorch", *models, "--device", "host", "--repetitions", "1", "--no-compile").stdout
    row = r"^lenet5/(\w+)(?: +[\d.]+){2} +- +[\d.]+(?: +[\d.-]+){3}$"
    assert re.findall(row, output, re.MULTILINE) == ["none", "batch", "evo_norm"], output


def test_the_ratios_on_a_cpu_are_to_the_fastest_mode_of_each_precision():
    turn = {"fp32": 0.01}
    for layout, seconds in zip(pytorch.LAYOUTS, ((0.04, 0.05, 0.02), (0.08, 0.032, 0.016))):
        turn.update(zip(((layout, "eager", "fp32"), (layout, "compiled", "fp32"), (layout, "eager", "bf16")), seconds))
    (row,) = pytorch.rows("lenet/batch", {"norm": "batch", "flops": 1, "peak": 6400}, [turn], "host", 32)
    assert " ".join(row.split()) == "lenet/batch 3200.0 800.0 1000.0 3.20 2000.0 1.60 50"


def test_a_refused_option_gives_one_line_without_the_launchers_report(cli):
    errors = cli("bench", "comm", "--sizes", "3B", code=1).stderr
    assert "comm_bench: a vector's size must be" in errors
    assert "non-zero" not in errors
