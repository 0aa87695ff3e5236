"""Datasets and their splits over workers."""
