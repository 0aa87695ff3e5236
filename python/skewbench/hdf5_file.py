"""Opens HDF5 files, also on shared file systems that have no locks, and writes them with checksums.

It follows base/hdf5_handles.h.
"""

from __future__ import annotations

import os
from typing import BinaryIO

import h5py
import numpy as np

NATIVE_TYPES = {float: h5py.h5t.NATIVE_DOUBLE, int: h5py.h5t.NATIVE_INT64}


def open_hdf5(path: os.PathLike | str | BinaryIO, mode: str = "r") -> h5py.File:
    """Like h5py.File. It raises BlockingIOError if another program holds the lock, and ignores other lock errors."""
    version = None if mode == "r" else ("v110", "v110")  # the first format in which all metadata have checksums
    try:
        return h5py.File(path, mode, libver=version)
    except OSError as error:
        if isinstance(error, BlockingIOError) or "unable to lock" not in str(error):
            raise
    return h5py.File(path, mode, libver=version, locking=False)


class Dataset:
    """An open dataset. A result has 30 small ones, for which h5py.Dataset takes several times as long as HDF5."""

    def __init__(self, identifier: h5py.h5d.DatasetID):
        self.id = identifier
        self.shape = identifier.shape
        self.dtype = identifier.dtype

    def astype(self, kind: type) -> np.ndarray:
        """Reads all values as `float` or `int`."""
        values: np.ndarray = np.empty(self.shape, kind)
        self.id.read(h5py.h5s.ALL, h5py.h5s.ALL, values, NATIVE_TYPES[kind])
        return values


def open_datasets(group: h5py.Group) -> dict[str, Dataset]:
    """Returns the datasets among the members of a group. HDF5 can crash here if the file is damaged."""
    names: list[bytes] = []
    group.id.links.iterate(names.append)
    members = {name.decode(): h5py.h5o.open(group.id, name) for name in names}
    return {name: Dataset(member) for name, member in members.items() if isinstance(member, h5py.h5d.DatasetID)}


def read_attributes(node: h5py.Group | h5py.Dataset, datasets: dict[str, Dataset] | None = None) -> dict:
    """Returns the attributes, with strings as str. Among them are the texts that were long enough to be a dataset.

    A caller that has the result of open_datasets() passes it.
    """
    attributes, identifier = node.attrs, node.id
    values = {}
    for name in attributes:
        attribute = h5py.h5a.open(identifier, name.encode())
        element = attribute.get_type()
        size = element.get_size()
        is_fixed_string = isinstance(element, h5py.h5t.TypeStringID) and not element.is_variable_str()
        if is_fixed_string and attribute.get_storage_size() == size:  # twice as fast as attributes[name]
            text = np.empty((), f"S{size}")
            attribute.read(text, element)
            values[name] = text.item()
        else:
            values[name] = attributes[name]
    members = node if datasets is None and isinstance(node, h5py.Group) else datasets or {}
    for name in members:
        member = members[name]
        if isinstance(member, (h5py.Dataset, Dataset)) and member.dtype.kind == "S":
            values[name] = node[name][0]
    for name, value in values.items():
        if isinstance(value, bytes):
            values[name] = value.decode(errors="surrogateescape")  # as h5py decodes variable-length strings
    return values


def write_attributes(node: h5py.Group | h5py.Dataset, **values: object) -> None:
    """Writes attributes. Strings get a fixed length, because variable-length ones have no checksum."""
    for name, value in values.items():
        node.attrs[name] = np.bytes_(value.encode(errors="surrogateescape")) if isinstance(value, str) else value


def create_group(parent: h5py.Group, name: str) -> h5py.Group:
    """Creates a group, and its missing parents, whose members keep their order.

    It copies the root's properties, by which the driver keeps links in the header. h5py cannot set those.
    """
    properties = parent["/"].id.get_create_plist()
    properties.set_link_creation_order(h5py.h5p.CRT_ORDER_TRACKED | h5py.h5p.CRT_ORDER_INDEXED)
    with_parents = h5py.h5p.create(h5py.h5p.LINK_CREATE)
    with_parents.set_create_intermediate_group(True)
    return h5py.Group(h5py.h5g.create(parent.id, name.encode(), with_parents, properties))


def write_dataset(group: h5py.Group, name: str, values: np.ndarray) -> h5py.Dataset:
    """Writes an array with a Fletcher-32 checksum. A scalar takes no filter, so the header's checksum covers it."""
    if values.ndim > 0:
        return group.create_dataset(name, data=values, fletcher32=values.size > 0)
    in_header = h5py.h5p.create(h5py.h5p.DATASET_CREATE)
    in_header.set_layout(h5py.h5d.COMPACT)
    element = h5py.h5t.py_create(values.dtype, logical=True)
    scalar = h5py.h5s.create(h5py.h5s.SCALAR)
    dataset = h5py.Dataset(h5py.h5d.create(group.id, name.encode(), element, scalar, dcpl=in_header))
    dataset[()] = values
    return dataset
