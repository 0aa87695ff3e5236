"""Starts processes: the command, the runner, benchmarks and Slurm jobs."""
