"""Makes `python -m skewbench` the same as the command `skewbench`."""

from skewbench.jobs.cli import main

main()
