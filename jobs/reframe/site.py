"""A site's configuration for ReFrame, to copy: `host` needs no scheduler, `cluster` stands for one.
ReFrame takes the first system that knows the host's name."""

site_configuration = {
    "systems": [
        {
            "name": "cluster",
            "hostnames": ["login[0-9]+"],
            "partitions": [
                {
                    "name": "cpu",
                    "scheduler": "squeue",  # Slurm; `slurm` asks sacct instead, where the cluster keeps accounts
                    "launcher": "mpirun",  # or srun, where it starts your MPI's ranks
                    "access": ["--partition=cpu", "--account=my_project"],
                    "environs": ["skewbench"],
                    "processor": {"num_cpus": 64, "num_cpus_per_core": 2},  # of a node: a rank on each core
                    # What is expected: value, how far below, how far above, as shares; None: as far as it likes.
                    "extras": {
                        "comm_bench": {"latency": (0.5, None, 0.2), "bandwidth": (8.0, -0.1, None)},
                        "bench_train": {"resnet20/group": (740, -0.05, None)},
                    },
                },
                {
                    "name": "gpu",
                    "scheduler": "squeue",
                    "launcher": "mpirun",
                    "access": ["--partition=gpu", "--account=my_project"],
                    "environs": ["skewbench"],
                    "processor": {"num_cpus": 64, "num_cpus_per_core": 1},
                    "features": ["gpu"],  # adds the kernels
                    "resources": [{"name": "_rfm_gpu", "options": ["--gres=gpu:{num_gpus_per_node}"]}],
                },
            ],
        },
        {
            "name": "host",
            "hostnames": [".*"],
            "partitions": [
                {
                    "name": "cores",
                    "scheduler": "local",
                    "max_jobs": 1,  # side by side they would disturb each other
                    "launcher": "local",  # the checks count the cores and choose mpirun themselves
                    "environs": ["skewbench"],
                }
            ],
        },
    ],
    "environments": [{"name": "skewbench", "modules": []}],  # with which the programs were built; `modules_system` of the system loads them
}
