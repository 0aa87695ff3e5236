"""Tests job scripts, run by hand against a fake driver, and the validation of cluster files."""

import os
import re
import signal
import subprocess
import time

import pytest

from skewbench import Error, paths
from skewbench.sweep import slurm
from tests.fixture import TIMEOUT, wait_for, write_file
from tests.results.example_results import write_example
from tests.sweep.fake_driver import Workspace

RECORDS_ITS_CALL = '#!/bin/sh\n{ printf "%s\\n" "$@"; env; } >"$0.seen"\n'
# A site that takes $JOB_LIMIT jobs. They are in a hidden partition, and visible only on the cluster that has them.
SITE_SBATCH = r"""#!/bin/bash
[[ $* =~ (--clusters=|-M )([a-z]+) ]]; queue=queue${BASH_REMATCH[2]}
[[ $* =~ --array=1-([0-9]+) ]]; jobs=${BASH_REMATCH[1]}
touch "$queue"
if (($(wc -l <"$queue") + jobs > ${JOB_LIMIT:-99})); then
  printf 'sbatch: error: %s\n' "$REFUSAL" "Batch job submission failed" >&2
  [[ $REFUSAL == *retrying ]] && exec sleep 1000
  exit 1
fi
sleep ${DELAY:-0}
for task in $(seq $jobs); do echo "$$_$task|PENDING|${!#}" >>"$queue"; done
printf 'Welcome to the site\n%s;name\n' $$
"""
SITE_SQUEUE = """#!/bin/bash
[[ $* =~ --clusters=([a-z]+) ]] && echo "CLUSTER: ${BASH_REMATCH[1]}"
[[ $* == *--all* ]] && cat "queue${BASH_REMATCH[1]}"
exit 0
"""


@pytest.fixture
def work(tmp_path):
    """A workspace whose sbatch accepts every job, and whose squeue knows none."""
    work = Workspace(tmp_path)
    for name in ("sbatch", "squeue", "scontrol"):
        write_file(work.bin / name, RECORDS_ITS_CALL, executable=True)
    work.environment["PATH"] = f"{work.bin}:{os.environ['PATH']}"
    return work


@pytest.fixture
def site(work):
    """A workspace with a queue, and a sweep of nine cases."""
    write_file(work.bin / "sbatch", SITE_SBATCH, executable=True)
    write_file(work.bin / "squeue", SITE_SQUEUE, executable=True)
    work.write(f"[[grid]]\nseed = {list(range(9))}\n")
    return work


def array_lengths(work):
    return [len(path.read_text().splitlines()) for path in sorted(work.results.glob("slurm/*.txt"))]


def submit(work, cluster, *options, code=0):
    path = write_file(work.root / "cluster.toml", f'time = "04:00:00"\n{cluster}')
    return work.sweep("submit", "--cluster", str(path), *options, code=code)


def by_hand(work, *lines, **variables):
    command = ["bash", work.results / "slurm/1.sh", *lines]
    return subprocess.run(command, env=work.environment | variables, timeout=TIMEOUT).returncode


def test_a_case_inherits_no_rank_of_an_enclosing_step(work):
    names = "SLURM_STEP_ID SLURM_STEP_NUM_TASKS SLURM_PROCID SLURM_LOCALID PMI_FD PMI_PORT PMI_ID PMI_JOBID PMI_RANK"
    outer = dict.fromkeys(f"{names} PMI_SIZE PMIX_ID PMIX_NAMESPACE PMIX_RANK PMIX_SERVER_URI".split(), "3")
    work.write('[[grid]]\nskew = "iid"\n')
    submit(work, "")
    (driver,) = work.results.glob("slurm/build-*/bin/train")
    driver.unlink()
    write_file(driver, '#!/bin/sh\nenv >"$0.seen"\n', executable=True)
    by_hand(work, **outer)
    assert not outer.keys() & set(re.findall(r"^\w+", driver.with_suffix(".seen").read_text(), re.MULTILINE))


def test_a_script_works_by_hand_and_leaves_out_what_is_done(work):
    work.write('[[grid]]\nskew = ["iid", "fail", "label"]\n')
    cluster = 'partition = "cpu"\nranks-per-node = 32\nthreads-per-rank = 2\nat-once = 8\nsbatch = ["--exclusive"]\n'
    submit(work, cluster)
    assert set((work.results / "slurm/1.sh").read_text().splitlines()) >= {
        "#SBATCH --job-name=trial --array=1-2%4",
        "#SBATCH --partition=cpu",
        "#SBATCH --exclusive",
        "#SBATCH --nodes=1 --ntasks-per-node=32 --time=04:00:00",
        "#SBATCH --requeue --open-mode=append --signal=B:USR1@120",
        "#SBATCH --cpus-per-task=2",
    }
    by_hand(work, "1", "2")
    assert work.starts() == ["iid", "fail"]
    assert (work.bin / "ranks").read_text().split() == ["16", "16"], "at most the workers"
    status = work.sweep("status")
    assert set(re.findall(r"\b1 ([a-z]+)", status.splitlines()[-1])) == {"finished", "failed", "missing"}
    assert "train: the data ran away" in status

    by_hand(work)
    assert work.starts() == ["iid", "fail", "fail", "label"]
    submit(work, cluster)
    assert "--array=1-1%8" in (work.results / "slurm/2.sh").read_text()
    line = (work.results / "slurm/2.txt").read_text()
    assert re.fullmatch(r"mpirun -np 16 --bind-to none .* --threads 2 .*\n", line)


def test_status_run_and_submit_agree_on_damaged_diverged_and_outdated_results(work):
    work.write('[[grid]]\nskew = ["iid", "label", "diverge"]\n')
    work.sweep("run")
    (result,) = work.results.glob("iid*.h5")
    os.truncate(result, result.stat().st_size // 2)
    (work.bin / "built").write_text("second")
    for output in (work.sweep("status"), work.sweep("run", code=1), submit(work, "")):
        assert "1 diverged, 1 outdated, 1 unreadable" in output
        assert f"{result.name} cannot be read" in output


def test_a_running_case_is_submitted_only_once_its_job_has_left_the_queue(work):
    work.write('[[grid]]\nskew = "iid"\n')
    now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    running = write_example(work.results, {"skew": "iid"}, accuracy=[[0.1]], state="running", started=now)
    assert "nothing to submit; 1 running" in submit(work, ""), "it was started by hand"
    log = running.with_name(running.name.replace("running.txt", "log"))
    log.write_text(f"# {now} start pid 1 on n1, job 7_1: train\n")
    assert "1 interrupted" in work.sweep("status")
    assert "1 case\n" in submit(work, "")


def test_a_module_that_cannot_be_loaded_fails_the_case(work):
    work.write('[[grid]]\nskew = "iid"\n')
    submit(work, 'modules = ["no_such_module"]')
    assert by_hand(work) == 1
    assert work.starts() == []
    assert "the modules of the cluster file cannot be loaded" in work.sweep("status")


def test_a_job_runs_the_driver_that_was_submitted(work):
    work.write('[[grid]]\nskew = "fail"\n')
    submit(work, "")
    submit(work, "")
    assert len(list(work.results.glob("slurm/*/bin/train"))) == 1
    (work.bin / "train").write_text("#!/bin/sh\n")
    by_hand(work)
    assert work.starts() == ["fail"]


@pytest.mark.parametrize(
    ("option", "name", "text"),
    [
        ('network = "{}"', "links.csv", "from,to,latency,bandwidth\nsite,site,{}ms,1Gbit/s\n"),
        ('topology = "spanning_tree:file:{}"', "edges.txt", "0 1\n1 2\n{} 3\n"),
    ],
)
def test_a_job_rejects_an_input_that_changed_in_the_queue(work, option, name, text):
    work.environment["SKEWBENCH_BUILD"] = str(paths.BUILD)
    file = write_file(work.root / name, text.format(1))
    work.write(f'[[grid]]\ndataset = "quadratics"\nworkers = 4\nepochs = "2steps"\n{option.format(file)}\n')
    submit(work, f'launcher = "{work.bin}/mpirun"')
    file.write_text(text.format(2))
    assert by_hand(work) == 1
    assert f"{name} does not match" in " ".join(work.sweep("status").split())
    file.write_text(text.format(1))
    assert by_hand(work) == 0


@pytest.mark.parametrize("config", ["MaxArraySize    = 5", "SchedulerParameters = bf_interval=1,max_array_tasks=4"])
def test_arrays_are_no_longer_than_the_site_allows(site, config):
    write_file(site.bin / "scontrol", f"#!/bin/sh\necho '{config}'\n", executable=True)
    assert re.match(r"trial: job \d+, ", submit(site, ""))
    assert array_lengths(site) == [4, 4, 1]


@pytest.mark.parametrize(
    ("array_size", "at_once", "dependencies"),
    [(0, 4, [""] * 4 + ["1:2:3:4"] * 4 + ["5:6:7:8"]), (5, 2, ["", "1", "2"]), (5, 8, ["", "", "1:2"])],
)
def test_at_once_is_reached_but_not_exceeded_across_jobs(site, array_size, at_once, dependencies):
    write_file(site.bin / "scontrol", f"#!/bin/sh\necho 'MaxArraySize = {array_size}'\n", executable=True)
    write_file(site.bin / "sbatch", '#!/bin/sh\necho "$*" >>"$0.seen"; wc -l <"$0.seen"\n', executable=True)
    submit(site, f"at-once = {at_once}")
    calls = (site.bin / "sbatch.seen").read_text().splitlines()
    assert ["".join(re.findall(r"afterany:(\S+)", call)) for call in calls] == dependencies


@pytest.mark.parametrize("refusal", ["QOSMaxSubmitJobPerUserLimit", "Slurm job queue full, sleeping and retrying"])
def test_a_submission_stops_at_the_job_limit_and_the_next_adds_the_rest(site, refusal):
    site.environment |= {"REFUSAL": refusal, "JOB_LIMIT": "0"}
    assert refusal.partition(",")[0] in submit(site, "", code=1)
    site.environment["JOB_LIMIT"] = "6"
    assert "Not submitted: 3 cases" in " ".join(submit(site, "").split())
    site.environment["JOB_LIMIT"] = "99"
    assert "skipping 6 queued" in submit(site, "")
    assert array_lengths(site) == [5, 1, 3]


@pytest.mark.parametrize(("cluster", "variable"), [('sbatch = ["-M other"]', ""), ("", "other")])
def test_jobs_on_another_cluster_are_not_submitted_twice(site, cluster, variable):
    site.environment["SBATCH_CLUSTERS"] = variable
    submit(site, cluster)
    assert (site.root / "queueother").exists()
    del site.environment["SBATCH_CLUSTERS"]
    assert "nothing to submit; 9 queued" in submit(site, "")


def test_concurrent_submissions_queue_each_case_once(site):
    site.environment["DELAY"] = "1"
    cluster = write_file(site.root / "cluster.toml", 'time = "04:00:00"')
    for process in [site.start("submit", "--cluster", str(cluster)) for _ in range(2)]:
        output, _ = process.communicate(timeout=TIMEOUT)
        assert process.returncode == 0, output
    assert len((site.root / "queue").read_text().splitlines()) == 9


def test_the_cluster_file_sets_the_warning(work):
    work.write('[[grid]]\nskew = ["iid"]\n')
    assert " --signal=B:USR1@900\n" in submit(work, "warning-seconds = 900", "--dry-run")
    assert "120 s less than 'time'" in submit(work, "warning-seconds = 14281", code=1)


def test_a_dry_run_writes_nothing_and_prints_what_is_submitted(work):
    work.write('[[grid]]\nskew = ["iid", "label"]\n')
    printed = submit(work, "ranks-per-node = 4", "--dry-run")
    assert not (work.root / "results").exists()
    assert not (work.bin / "sbatch.seen").exists()
    submit(work, "ranks-per-node = 4")
    script = (work.results / "slurm/1.sh").read_text()
    lines = (work.results / "slurm/1.txt").read_text()
    assert lines.count("mpirun -np 4 ") == 2
    assert printed.startswith(script)
    assert lines.splitlines()[0] in printed.replace("\n#   ", " ")
    assert "2 cases in 2 jobs of 1 node x 4 ranks" in printed
    assert len(printed.splitlines()) < 25


@pytest.mark.parametrize("example", ["jobs/clusters/cpu.toml", "jobs/clusters/gpu.toml"])
def test_an_example_takes_the_users_build(work, example):
    work.write('[[grid]]\nskew = "iid"\n')
    assert not re.search("note:|warning:", work.sweep("submit", "--cluster", example, "--dry-run"))
    work.sweep("submit", "--cluster", example)
    assert re.search(r"/build-\w{8}/bin/train ", (work.results / "slurm/1.txt").read_text())


@pytest.mark.parametrize("command", ["sweep submit jobs/sweeps/first.toml", "bench comm"])
def test_without_slurm_one_line_says_so(cli, tmp_path, command):
    done = cli(*command.split(), "--cluster", "jobs/clusters/cpu.toml", code=1, PATH=str(tmp_path))
    assert done.stderr.endswith("skewbench: this machine has no Slurm (no sbatch); --dry-run prints the job\n")
    assert os.listdir(tmp_path) == []


def test_only_a_dry_run_does_without_the_build_for_the_nodes(work):
    work.write('[[grid]]\nskew = "iid"\n')
    advice = "is not built; run `make build BUILD=build-znver3 MARCH=znver3`"
    printed = submit(work, 'march = "znver3"', "--dry-run")
    assert advice in " ".join(printed.split())
    assert "mpirun -np 1 --bind-to core build-znver3/bin/train " in printed
    assert submit(work, 'march = "znver3"', code=1).endswith(f"skewbench: build-znver3/bin/train {advice}\n")
    assert not (work.root / "build-znver3").exists()


@pytest.mark.parametrize("option, threads", [("seed = 1", ["2"]), ('device = "cuda"', [])])
def test_the_clusters_threads_go_only_to_cases_that_accept_them(work, option, threads):
    work.write(f"[[grid]]\n{option}\n")
    submit(work, "threads-per-rank = 2")
    assert re.findall(r"--threads (\d+)", (work.results / "slurm/1.txt").read_text()) == threads


def test_a_job_on_gpus_needs_cuda_in_the_build_for_the_nodes(work):
    work.write('[[grid]]\nskew = "iid"\n')
    for build in ("build", "build-v3"):
        write_file(work.root / build / "bin/.train.cuda", "\n")
    write_file(work.root / "build-v3/bin/train", "#!/bin/sh\ntouch started\n", executable=True)
    cluster = 'gpus-per-rank = 1\nmarch = "v3"'
    error = r"build-v3/bin/train was built without CUDA.* `make build BUILD=build-v3 MARCH=v3`"
    assert re.search(f"warning: {error}", " ".join(submit(work, cluster, "--dry-run").split()))
    assert re.search(error, submit(work, cluster, code=1))
    assert not (work.bin / "sbatch.seen").exists()
    submit(work, cluster, "--set", "device=cpu")
    write_file(work.root / "build-v3/bin/.train.cuda", "-lcudart_static\n")
    submit(work, cluster)
    assert not (work.root / "started").exists()


def test_an_example_is_found_from_any_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert slurm.read_cluster("jobs/clusters/cpu.toml").gpus_per_rank == 0
    assert slurm.read_cluster("jobs/clusters/gpu.toml").gpus_per_rank == 1


@pytest.mark.parametrize(
    "stated, cluster, jobs, wanted",
    [
        ("", "", "1-2", "-per-node=128 "),
        ("workers = 10", "", "1-2", "-per-node=80 "),  # 8 + 8 cases, not 12 + 4
        ("", "gb-per-case = 50\ngb-per-node = 240", "1-4", "--mem=200G"),
        ("", "at-once = 4", "1-4%1", "-per-node=64 "),
        ("", 'sbatch = ["--mem=0", "--mem-bind=local"]', "1-2", "-per-node=128 "),
        ("", 'sbatch = ["--mem=9G"]', "1-16", "--mem=9G limits each job to one case"),
        ("", 'sbatch = ["--mem=9G"]\ncases-per-node = 2', "1-8", "-per-node=32 "),
        ("ranks = 4", "", "1-16", "-per-node=4 "),
        ("workers = 130", "nodes = 2", "1-16", "--nodes=2 --ntasks-per-node=65 "),
    ],
)
def test_a_job_takes_as_many_cases_as_fit(work, stated, cluster, jobs, wanted):
    work.write(f"[[grid]]\nseed = {list(range(16))}\n{stated}")
    output = submit(work, f"ranks-per-node = 128\n{cluster}", "--dry-run")
    assert f"--array={jobs}\n" in output
    assert wanted in output


@pytest.mark.parametrize(
    "request_gpus, jobs",
    [
        ("gpus-per-rank = 1", 3),
        ('sbatch = ["--gres=gpu:a100:1"]', 9),
        ('gpus-per-rank = 1\nsbatch = ["--gres=gpu:a100:2"]', 5),
    ],
)
def test_reserved_gpus_run_one_case_each(site, request_gpus, jobs):
    cluster = f"nodes = 2\nranks-per-node = 4\n{request_gpus}"
    submit(site, cluster)
    assert len(re.findall(r"-np 1 .* --device cuda ", (site.results / "slurm/1.txt").read_text())) == 9
    assert f"--array=1-{jobs}\n" in (site.results / "slurm/1.sh").read_text()
    assert "9 queued" in site.sweep("status").lower()
    assert "9 cases with device=cpu will leave" in submit(site, cluster, "--set", "device=cpu", "--dry-run")


@pytest.mark.parametrize("threads", [8, 1])  # with 1, the job has more cores than it asked for, as on a whole node
def test_cases_of_a_job_get_their_own_cores_and_gpus(work, threads):
    # The node has 256 cores with two hardware threads each, numbered alternately by socket. The job has half of them.
    node = "".join(f"{cpu % 2},{cpu % 2},{cpu % 256},{cpu}\n" for cpu in range(512))
    tools = {
        "lscpu": f"echo '# Node,Socket,Core,CPU\n{node}'",
        "scontrol": "",
        "taskset": 'if [ $1 = -cp ]; then echo "list: 8,9-135,264-391"; else shift 2; exec "$@"; fi',
    }
    for name, text in tools.items():
        write_file(work.bin / name, f"#!/bin/sh\n{text}\n", executable=True)
    work.write(f'[[grid]]\nskew = "fail"\nworkers = 2\nseed = {list(range(8))}\n')
    submit(work, f"ranks-per-node = 16\nthreads-per-rank = {threads}\ngpus-per-rank = 1\ngpus-per-case = 2\n")
    job = {
        "SLURM_ARRAY_JOB_ID": "7",
        "SLURM_ARRAY_TASK_ID": "1",
        "SLURM_CPUS_ON_NODE": "128",
        "SLURM_CPUS_PER_TASK": str(threads),
        "CUDA_VISIBLE_DEVICES": ",".join(map(str, range(4, 20))),
    }
    for restarts in ("", "1"):  # a requeued job leaves out the cases that failed
        assert by_hand(work, **job, SLURM_RESTART_COUNT=restarts) == 1
    logs = "".join(path.read_text() for path in sorted(work.results.glob("*.log")))
    cores = [f"{core},{core + 256}" for core in (*range(8, 136, 2), *range(9, 136, 2))]
    expected = [(",".join(cores[16 * slot :][:16]), f"{4 + 2 * slot},{5 + 2 * slot}") for slot in range(8)]
    assert re.findall(r"taskset -c (\S+) env CUDA_VISIBLE_DEVICES=(\S+)", logs) == expected


def test_a_stopped_case_is_not_over_where_the_launcher_forgets_its_exit_code(work):
    driver = work.bin / "train"
    driver.write_text(driver.read_text().replace("exit 42", "exit 0"))
    work.write('[[grid]]\nskew = "hang"\n')
    submit(work, "")
    with subprocess.Popen(["bash", work.results / "slurm/1.sh"], env=work.environment) as script:
        work.hanging()
        script.send_signal(signal.SIGUSR1)
    assert script.returncode == 42
    assert (work.bin / "stopped").exists()


@pytest.mark.parametrize("cases", [1, 2])
@pytest.mark.parametrize(
    ("number", "state", "is_requeued"),
    [
        (signal.SIGUSR1, "RUNNING PreemptTime=None", True),
        (signal.SIGTERM, "RUNNING PreemptTime=2025-01-01T00:00:00", True),
        (signal.SIGTERM, "RUNNING PreemptTime=None", False),
        (signal.SIGTERM, "COMPLETING", False),
        (signal.SIGUSR1, "COMPLETING PreemptTime=2025-01-01T00:00:00", False),
    ],
)
def test_a_signalled_job_saves_and_is_requeued_unless_it_was_cancelled(work, cases, number, state, is_requeued):
    write_file(work.bin / "scontrol", f'#!/bin/sh\necho "$@" >>"$0.seen"; echo JobState={state}\n', executable=True)
    hangs = write_file(work.bin / "hangs", "")
    work.write(f'ranks = 1\n[[grid]]\nskew = "hang"\nseed = {list(range(cases))}\n')
    submit(work, "ranks-per-node = 2")
    job = {"SLURM_ARRAY_JOB_ID": "7", "SLURM_ARRAY_TASK_ID": "1"}
    with subprocess.Popen(["bash", work.results / "slurm/1.sh"], env=work.environment | job) as script:
        wait_for(lambda: len(hangs.read_text().split()) == cases)
        script.send_signal(number)
    assert (work.bin / "stopped").read_text() == "saved\n" * cases
    assert ("requeue 7_1" in (work.bin / "scontrol.seen").read_text()) == is_requeued
    assert not any(work.results.glob("slurm/*.failed"))


def test_each_kind_of_job_has_its_script_and_its_mpi_setting(work):
    for name in ("build-mpich", "build-v3"):
        (work.root / name).symlink_to(work.root / "build")
    work.write(
        """
        [mpi.tcp]
        UCX_TLS = "tcp,self"
        [mpi.other]
        build = "build-mpich"
        launcher = "srun --mpi=pmi2"
        [[grid]]
        ranks = [1, 8, 2, 16]
        mpi = "tcp"
        [[grid]]
        nodes = [1, 2]
        mpi = "other"
        [[grid]]
        workers = [4, 32]
        """
    )
    submit(work, 'nodes = 2\nranks-per-node = 8\ngpus-per-rank = 1\ngpus-per-case = 16\nmarch = "v3"\n')
    scripts = list(work.results.glob("slurm/*.sh"))
    assert len(scripts) == 5, "cases that need the same share a job array"
    jobs = {}
    for script in scripts:
        nodes, ranks = re.search(r"--nodes=(\d) --ntasks-per-node=(\d) ", script.read_text()).groups()
        assert f"#SBATCH --gres=gpu:{ranks}\n" in script.read_text()
        for line in script.with_suffix(".txt").read_text().splitlines():
            name = re.search(r"([^/]*)-\w{8}\.h5", line)[1]
            with_original_build = re.sub(r"\S*/slurm/(\S+)-\w{8}/", r"\1/", line)
            jobs[name] = f"{nodes}x{ranks} " + re.split(" --(device|variant|workers)", with_original_build)[0]
    tcp = "--bind-to core env UCX_TLS=tcp,self build-v3/bin/train"
    blocks = "--cpu-bind=cores --distribution=block:block"
    assert jobs == {
        "n16-ranks1-tcp": f"1x1 mpirun -np 1 {tcp}",
        "n16-ranks8-tcp": f"1x8 mpirun -np 8 {tcp}",
        "n16-ranks2-tcp": f"1x2 mpirun -np 2 {tcp}",
        "n16-ranks16-tcp": f"2x8 mpirun -np 16 {tcp}",
        "n16-nodes1-other": f"1x8 srun --mpi=pmi2 --ntasks=8 {blocks} build-mpich/bin/train",
        "n16-nodes2-other": f"2x8 srun --mpi=pmi2 --ntasks=16 {blocks} build-mpich/bin/train",
        "n4": "1x4 mpirun -np 4 --bind-to core build-v3/bin/train",
        "n32": "2x8 mpirun -np 16 --bind-to core build-v3/bin/train",
    }


def test_variables_of_the_shell_do_not_override_the_cluster_file(work):
    work.write('[[grid]]\nskew = "iid"\n')
    (work.results / "slurm").mkdir(parents=True)
    for name in ("SBATCH_TIMELIMIT", "SLURM_CPUS_PER_TASK", "SRUN_CPUS_PER_TASK", "SQUEUE_PARTITION", "SLURM_CONF"):
        work.environment[name] = "1"
    assert "SBATCH_TIMELIMIT" in submit(work, "sbatch = [\"--comment='a b'\"]\n")
    sbatch = set((work.bin / "sbatch.seen").read_text().splitlines())
    assert sbatch >= {"--time=04:00:00", "--comment=a b", "--threads-per-core=1", "SLURM_CONF=1"}
    assert not sbatch & {"SLURM_CPUS_PER_TASK=1", "SRUN_CPUS_PER_TASK=1"}
    assert "SQUEUE_PARTITION=1" not in (work.bin / "squeue.seen").read_text().splitlines()

    (work.bin / "squeue").write_text("#!/bin/sh\nexit 1\n")
    assert "squeue does not answer" in submit(work, "", code=1)


@pytest.mark.parametrize(
    "text, message",
    [
        ('tme = "1:00"', "unknown option in .* 'tme'; did you mean 'time'"),
        ('time = "1:00\\ntouch x"', "contains a control character"),
        ('time = "1:00"\nsbatch = ["--comment=it\'s"]', "has an unclosed quote"),
        ('time = "1:00"\nmarch = "a/b"', "'march' must name a processor"),
        ("nodes = 1", "needs 'time'"),
        ('time = "1:00"\nnodes = "two"', "'nodes' must be a non-negative integer, not 'two'"),
        ('time = "1:00"\nranks-per-node = 0', "'ranks-per-node' must be at least 1"),
        ('time = "1:00"\ngb-per-case = 9\ngb-per-node = 8', r"'gb-per-case' \(9\) must be from 1 to"),
    ],
)
def test_a_bad_cluster_file_is_refused_by_name(tmp_path, text, message):
    with pytest.raises(Error, match=message):
        slurm.read_cluster(write_file(tmp_path / "cluster.toml", text))


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('time = "9:00"\nwarning-seconds = 0', "'warning-seconds' must be from 1 to 65535, not 0"),
        ('time = "2-0"\nwarning-seconds = 65536', "'warning-seconds' must be from 1 to 65535, not 65536"),
        ('time = "2"', r"'warning-seconds' \(120\) must be at least 120 s less than 'time' \(2, or 120 s\)"),
        ('time = "10:00"\nwarning-seconds = 481', "or 600 s"),
        ('time = "10:00"\nsbatch = ["--time=3"]', "or 180 s"),
        ('time = "10:00"\nsbatch = ["--time-min 3:30"]', r"--time-min \(3:30, or 210 s"),
        ('time = "9:30"\nwarning-seconds = 600', "or 570 s"),
        ('time = "1:02:03"\nwarning-seconds = 9000', "or 3723 s"),
        ('time = "0-1:02"\nwarning-seconds = 9000', "or 3720 s"),
        ('time = "9:00"\nsbatch = ["--signal=B:USR1@10"]', "--signal=B:USR1@10 would replace .* 'warning-seconds'"),
    ],
)
def test_a_warning_that_cannot_work_is_refused(tmp_path, text, message):
    path = write_file(tmp_path / "cluster.toml", text)
    with pytest.raises(Error, match=message):
        slurm.check_warning(slurm.read_cluster(path), path)
