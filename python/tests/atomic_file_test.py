"""Tests atomic_file.py."""

import errno
import os
import resource

import pytest

from skewbench import Error, atomic_file


@pytest.mark.parametrize("overwrite", [False, True])
def test_a_failed_write_names_the_file_and_leaves_nothing(tmp_path, overwrite):
    path = tmp_path / "graph.txt"
    with pytest.raises(OSError) as raised, atomic_file.writing(path, overwrite=overwrite) as partial:
        partial.write_text("0 1\n")
        raise OSError(errno.ENOSPC, "full")
    assert (raised.value.errno, raised.value.filename) == (errno.ENOSPC, str(path))
    assert os.listdir(tmp_path) == []


def test_of_two_writers_only_the_first_to_finish_gets_the_name(tmp_path):
    path = tmp_path / "new/graph.txt"
    with pytest.raises(Error, match="already exists"), atomic_file.writing(path, overwrite=False) as partial:
        partial.write_text("slow")
        atomic_file.write_text(path, "fast", overwrite=False)
    assert path.read_text() == "fast"
    assert os.listdir(path.parent) == ["graph.txt"]


def test_a_line_that_does_not_fit_is_not_cut(tmp_path):
    path = tmp_path / "rates.toml"
    atomic_file.append_text(path, "a = 0.1\n")
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (16, limits[1]))
    try:
        with pytest.raises(OSError, match="rates.toml"):
            atomic_file.append_text(path, "b = 0.025\n")
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
    assert path.read_text() == "a = 0.1\n"


def test_overwriting_keeps_links_and_pipes(tmp_path):
    link, pipe = tmp_path / "link", tmp_path / "pipe"
    link.symlink_to("file")
    atomic_file.write_text(link, "text", overwrite=True)
    assert link.is_symlink() and (tmp_path / "file").read_text() == "text"
    os.mkfifo(pipe)
    reader = os.open(pipe, os.O_RDONLY | os.O_NONBLOCK)
    atomic_file.write_text(pipe, "text", overwrite=True)
    assert os.read(reader, 10) == b"text"
    os.close(reader)
