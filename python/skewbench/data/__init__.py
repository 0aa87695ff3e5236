"""Datasets, and other people's graphs, networks and partitions."""
