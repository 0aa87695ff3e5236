"""Converts the graph, latency and partition files of other programs. docs/convert.md lists the formats."""
