"""Starts the benchmarks."""
