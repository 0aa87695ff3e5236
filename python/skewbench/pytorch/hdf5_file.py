"""Opens HDF5 files, also on shared file systems that have no locks."""

from __future__ import annotations

import os

import h5py


def open_hdf5(path: os.PathLike | str, mode: str = "r") -> h5py.File:
    """Like h5py.File. It raises BlockingIOError if another program holds the lock, and ignores other lock errors."""
    try:
        return h5py.File(path, mode)
    except OSError as error:
        if isinstance(error, BlockingIOError) or "unable to lock" not in str(error):
            raise
    return h5py.File(path, mode, locking=False)
