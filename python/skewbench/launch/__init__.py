"""Starts one MPI program: launchers, processors, signals and progress."""
