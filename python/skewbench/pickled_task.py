"""Imported by the files that skewbench.train generates. Their hashes are in case strings, so this name must stay."""

from skewbench.pytorch.pickled_task import _load_code, _set_state, load

__all__ = ["_load_code", "_set_state", "load"]  # pickles of version 1.1 name the first two
