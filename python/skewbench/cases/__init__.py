"""Turns a sweep file into cases, and finds the state and the result of each."""
