"""Reads and judges: sweep files, result files, reports, figures and published tables."""
