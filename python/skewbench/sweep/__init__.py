"""A sweep file, its cases and their state; running, tuning and submitting them to Slurm."""
