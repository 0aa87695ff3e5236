"""Graphs that are chosen for a network or for a split. docs/networks.md shows their use."""
