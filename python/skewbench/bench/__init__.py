"""Starts the micro-benchmarks, and reports their results."""
