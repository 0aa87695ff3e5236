"""Serves the tasks and algorithms that users write with PyTorch. README.md describes the protocol."""
