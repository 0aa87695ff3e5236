"""Ranks algorithms by simulated time: rules, runs, replay, scores, map and page."""
