"""Runs cases, here or through Slurm."""
