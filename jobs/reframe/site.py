"""An example site configuration for ReFrame. `host` needs no scheduler, and `cluster` uses Slurm.
ReFrame picks the first system that matches the host name."""

site_configuration = {
    "systems": [
        {
            "name": "cluster",
            "hostnames": ["login[0-9]+"],
            "partitions": [
                {
                    "name": "cpu",
                    "scheduler": "squeue",  # Slurm; on clusters with accounting, `slurm` uses sacct instead
                    "launcher": "mpirun",  # or srun, if it supports your MPI library
                    "access": ["--partition=cpu", "--account=my_project"],
                    "environs": ["skewbench"],
                    "processor": {"num_cpus": 64, "num_cpus_per_core": 2},  # per node; the checks run one rank per core
                    # References: (value, lower tolerance, upper tolerance), as fractions or None for no limit.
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
                    "features": ["gpu"],  # enables the kernel benchmark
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
                    "max_jobs": 1,  # parallel checks would disturb each other's timings
                    "launcher": "local",  # the checks count the cores and choose mpirun themselves
                    "environs": ["skewbench"],
                }
            ],
        },
    ],
    # The modules used for the build. The system's `modules_system` loads them.
    "environments": [{"name": "skewbench", "modules": []}],
}
