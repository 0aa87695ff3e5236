"""Graphs that are chosen for a network or for a split. comm/topology/networks.md shows their use."""
