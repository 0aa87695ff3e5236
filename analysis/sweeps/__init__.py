"""Sweep files, their cases, and the state of each case."""
