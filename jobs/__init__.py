"""Launchers for runs, sweeps and tests."""

import analysis  # shields the program from the user's PYTHONPATH and locale
