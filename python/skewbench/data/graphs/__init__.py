"""Topologies optimised for a network or a data partition. See docs/networks.md."""
