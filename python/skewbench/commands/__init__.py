"""The subcommands of `skewbench`, one module each."""
