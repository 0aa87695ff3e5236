"""Tests what a job asks of Slurm, and where its launcher puts the ranks on a synthetic node. Starts no job."""

import os
import re
import shutil
import subprocess

import pytest

from skewbench import Error
from skewbench.launch import launch, mpi_launcher
from skewbench.sweep.cluster_file import read_cluster
from tests.fixture import TIMEOUT, write_file
from tests.train.helpers import TRAIN

FOUR_GPUS = "ranks-per-node = 4\ngpus-per-rank = 1\n"


@pytest.fixture
def cluster(tmp_path):
    return lambda text: read_cluster(write_file(tmp_path / "cluster.toml", f'time = "9"\n{text}'))


def header(cluster, ranks, nodes=None):
    return cluster.header(cluster.allocation(ranks, nodes), [])


def on_synthetic_node(command, sockets, cores, **variables):
    variables["HWLOC_SYNTHETIC"] = f"package:{sockets} numa:2 core:{cores // 2} pu:1"
    environment = launch.environment() | variables
    return subprocess.run([*command, "true"], env=environment, capture_output=True, text=True, timeout=TIMEOUT).stdout


@pytest.mark.parametrize(
    ("text", "ranks", "sockets", "expected"),
    [
        (FOUR_GPUS, 4, 2, "0011"),
        (FOUR_GPUS + 'binding = "socket"', 4, 2, "0011"),
        (FOUR_GPUS + 'launcher = "mpirun -mca pml ob1"', 4, 2, "0011"),
        (FOUR_GPUS, 4, 4, "0123"),
        (FOUR_GPUS + "threads-per-rank = 8", 4, 2, "0011"),
        ('ranks-per-node = 8\nsbatch = ["--gres=gpu:8"]', 8, 2, "00001111"),
        ('ranks-per-node = 8\ngpus-per-rank = 1\nsbatch = ["--ntasks-per-socket=4"]', 6, 2, "000011"),
    ],
)
def test_open_mpi_puts_consecutive_ranks_on_one_socket(cluster, text, ranks, sockets, expected):
    if not cluster(text).find_launcher(TRAIN).is_orte:
        pytest.skip("needs Open MPI 4")
    command = [*cluster(text).launch_prefix(TRAIN, ranks), "--display-map", "--do-not-launch"]
    bound = re.findall(r"Process rank: (\d) Bound: socket (\d)", on_synthetic_node(command, sockets, 16))
    assert "".join(socket for _, socket in sorted(bound)) == expected


def test_open_mpi_5_gets_no_option_that_it_rejects():
    launcher = mpi_launcher.Launcher(["mpirun", "--oversubscribe"], mpi_launcher.OPENMPI)
    command = launcher.job_prefix(3, "socket", 1, False, mpi_launcher.GpuBlocks(cores_per_rank=8, ranks_per_socket=2))
    assert " ".join(command[2:]) == "-np 3 --bind-to socket:overload-allowed --map-by socket"


@pytest.mark.skipif(not shutil.which("mpiexec.hydra"), reason="needs MPICH")
@pytest.mark.parametrize("binding", ["core", "socket"])
def test_mpich_puts_consecutive_ranks_on_one_socket(binding):
    launcher = mpi_launcher.Launcher(["mpiexec.hydra"], mpi_launcher.MPICH)
    command = launcher.job_prefix(4, binding, 1, False, mpi_launcher.GpuBlocks(cores_per_rank=8))
    bound = re.findall(r"process (\d) binding: (0*)1", on_synthetic_node(command, 2, 16, HYDRA_TOPO_DEBUG="1"))
    assert [len(unused) // 16 for _, unused in sorted(bound)] == [0, 0, 1, 1]


@pytest.mark.parametrize(
    ("text", "options"),
    [
        ('launcher = "srun"\nsbatch = ["-c 8"]', "--cpu-bind=cores --distribution=block:block --cpus-per-task=8"),
        ('launcher = "srun -m cyclic"\nsbatch = ["-c 8"]', "--cpu-bind=cores"),
        ('launcher = "srun"\nbinding = "none"', "--cpu-bind=none"),
        (
            'launcher = "srun -C h100"\nsbatch = ["-c 8"]',
            "--cpu-bind=cores --distribution=block:block --cpus-per-task=8",
        ),
    ],
)
def test_srun_gives_each_rank_a_block_of_cores_unless_the_user_places_them(cluster, text, options):
    assert " ".join(cluster(FOUR_GPUS + text).launch_prefix(TRAIN, 8)).endswith(f"--ntasks=8 {options}")


def test_ranks_per_socket_cannot_overfill_the_first_of_several_nodes():
    example = read_cluster("jobs/clusters/gpu.toml")
    assert "ppr:" not in " ".join(example.launch_prefix(TRAIN, 4, nodes=2))


def test_no_reserved_node_stays_empty(cluster):
    wide = cluster("ranks-per-node = 32")
    assert "export SLURM_TASKS_PER_NODE='2(x2),1(x2)'" in header(wide, 6, nodes=4)
    assert "--nodes=4" in cluster('launcher = "srun"').launch_prefix(TRAIN, 6, nodes=4)
    assert "SLURM_TASKS_PER_NODE" not in header(wide, 7, nodes=4)
    with pytest.raises(Error, match="4 nodes need at least 4 ranks, not 3"):
        wide.allocation(3, 4)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", "gpu:3"),
        ('gpu-type = "1g.10gb"', "gpu:1g.10gb:3"),
        ('sbatch = ["--gres=gpu:h100:4"]', "gpu:h100:4"),
        ('sbatch = ["--gres gpu:2", "--gres=\'gpu:h100:4\' --gres-flags=enforce-binding"]', "gpu:h100:4"),
        ('gpu-type = "h100"\nsbatch = ["--gres=tmp:9G", "--gres=nic:1  # --gres=gpu:1"]', "gpu:h100:3,tmp:9G,nic:1"),
        ('sbatch = ["--gres=none"]', "gpu:3"),
        ('sbatch = ["--gpus-per-node=4", "--gres=gpumem:20g"]', "gpumem:20g"),
    ],
)
def test_a_job_has_one_gres(cluster, text, expected):
    script = header(cluster(FOUR_GPUS + text), 3)
    assert re.findall(r"--gres[= ](\S+)", script) == [expected]
    for other in re.findall(r"--gres-flags=[\w-]+|--gpus-per-node=4", text):
        assert f"#SBATCH {other}\n" in script


def test_variables_reach_the_job_as_text(cluster, tmp_path):
    text = f"$(touch {tmp_path}/ran) `id` $HOME; it's \\ #SBATCH *"
    variables = f"[environment]\nNCCL_IB_HCA = '''{text}'''\nOMPI_MCA_btl = ''\nno_proxy = 1"
    script = header(cluster(variables), 1) + "printenv NCCL_IB_HCA OMPI_MCA_btl no_proxy"
    assert subprocess.check_output(["bash", "-c", script], text=True, timeout=TIMEOUT) == f"{text}\n\n1\n"
    assert os.listdir(tmp_path) == ["cluster.toml"]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('gpu-type = "h100"', "'gpu-type' needs 'gpus-per-rank'"),
        (FOUR_GPUS + 'gpu-type = "h100 --exclusive"', "'gpu-type' must be one name"),
        (FOUR_GPUS + 'gpu-type = "gpu:h100:4"', "'gpu-type' must be one name"),
        (FOUR_GPUS + 'gpu-type = "h100"\nsbatch = ["--gres=gpu:4"]', "'gpu-type' and --gres=gpu:4 both request"),
        ('environment = ["A=b"]', "'environment' must be a table"),
        ('[environment]\n"A;id" = "b"', "'A;id' is not the name of an environment variable"),
        ('[environment]\nA = "b\\nid"', "contains a control character"),
        ("[environment]\nA = true", "'A' must be a string or an integer"),
        ('[environment]\nPATH = "/opt/bin:${PATH}"', "'PATH' would lose its value"),
        ('[environment]\nstatus = "0"', "'status' is reserved"),
        ('[environment]\nSLURM_CPUS_PER_TASK = "a[$(id)]"', "'SLURM_CPUS_PER_TASK' is reserved"),
        ("[environment]\ngpus-per-rank = 1", "'gpus-per-rank' is a key of the cluster file, so it must come before"),
    ],
)
def test_a_bad_gpu_type_or_variable_is_refused_by_name(cluster, text, message):
    with pytest.raises(Error, match=message):
        cluster(text)
