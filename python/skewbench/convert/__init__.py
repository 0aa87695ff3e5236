"""Converts the graph, latency and partition files of other programs. README.md lists the formats."""
