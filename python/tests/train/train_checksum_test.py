"""Cases are named by the content of their data, and damage to the files that we write is detected."""

import contextlib
import gzip
import hashlib
import os
import shutil
import zlib
from pathlib import Path

import h5py
import numpy as np
import pytest

from skewbench import file_checksum, paths
from skewbench.data import fetch, published_splits
from skewbench.hdf5_file import read_attributes
from skewbench.sweep import driver, expansion, inputs, sweep_file
from skewbench.sweep.case import Case
from tests.fixture import capture, write_file
from tests.train.helpers import TRAIN, TrainTest, contents, idx, small

PREPARED = {
    "train/labels": np.arange(64, dtype=np.int32) % 4,
    "test/labels": np.arange(16, dtype=np.int32) % 4,
    "train/images": np.random.default_rng(1).integers(256, size=(64, 8, 8, 3), dtype=np.uint8),
    "test/images": np.random.default_rng(2).integers(256, size=(16, 8, 8, 3), dtype=np.uint8),
}
SPLIT = {"indices": np.arange(64), "offsets": np.arange(0, 65, 4)}
FILES = {name: list(dataset.files) for name, dataset in fetch.DATASETS.items()} | {"ag_news": ["train.csv", "test.csv"]}


def named(value, data, option="dataset"):
    (resolved,) = driver.resolve([{option: value, "data": data}])
    assert isinstance(resolved, driver.Resolved), resolved
    return resolved.config[option]


def write_idx(folder, shift=0):
    for part in ("train", "t10k"):
        write_file(folder / f"{part}-images-idx3-ubyte", idx([64, 28, 28], bytes(range(256)) * 196))
        write_file(folder / f"{part}-labels-idx1-ubyte", idx([64], bytes((i + shift) % 10 for i in range(64))))


def write_with_checksum(path, arrays):
    checksum = f"{zlib.crc32(b''.join(array.tobytes() for array in arrays.values())):08x}"
    with h5py.File(path, "w") as file:
        file.update(arrays)
        file.attrs["content_crc32"] = checksum
    return checksum


def edit_keeping_mtime(path):
    before = path.stat()
    while path.stat().st_ctime_ns == before.st_ctime_ns:
        with open(path, "r+b") as file:
            file.write(b"edited")
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


@pytest.mark.parametrize("dataset", FILES)
def test_every_file_of_a_public_dataset_counts_but_not_its_compression(tmp_path, dataset):
    assert named(dataset, tmp_path) == dataset
    files = [write_file(tmp_path / name, b"old") for name in FILES[dataset]]
    names = [dataset, named(dataset, tmp_path)]
    for file in files:
        file.write_bytes(b"new")
        names.append(named(dataset, tmp_path))
    assert len(set(names)) == len(names)
    files[0].write_bytes(gzip.compress(b"ne") + gzip.compress(b"w"))
    assert named(dataset, tmp_path) == names[-1]
    assert named(names[-1], tmp_path / "absent") == names[-1]
    assert named(f"collaboration:{dataset}", tmp_path) == f"collaboration:{names[-1]}"


def test_an_unzipped_copy_of_the_published_files_has_no_checksum(tmp_path):
    files = list(Path("/usr/share/datasets/fashion-mnist").glob("*.gz"))
    if not files:
        pytest.skip("Debian's Fashion-MNIST is not installed")
    for file in files:
        (tmp_path / file.stem).write_bytes(gzip.decompress(file.read_bytes()))
    assert named("fashion_mnist", tmp_path) == "fashion_mnist"


@pytest.mark.parametrize("length", [0, 55, 56, 64, 1_000_003])
def test_cifar100_is_recognised_by_the_sha1_that_fetch_checks(tmp_path, length):
    content = np.random.default_rng(1).bytes(length)
    for name, published in fetch.DATASETS["cifar100"].files.items():
        assert f'"{name}", "{published}"' in (paths.ROOT / "partitions/datasets/dataset_name.cc").read_text()
        write_file(tmp_path / name, content)
    expected = zlib.crc32(2 * hashlib.sha1(content).hexdigest().encode())
    assert named("cifar100", tmp_path) == f"cifar100@{expected:08x}"


@pytest.mark.parametrize("array", [*PREPARED, *SPLIT, "train/groups", "test/groups"])
def test_a_stored_checksum_holds_only_until_the_file_is_edited(tmp_path, array):
    option, arrays = ("skew", SPLIT) if array in SPLIT else ("dataset", PREPARED)
    name = "file:x.h5@" + write_with_checksum(tmp_path / "x.h5", arrays)
    assert named("file:x.h5", tmp_path, option) == name
    with h5py.File(tmp_path / "x.h5", "r+") as file:
        if array in file:
            file[array][-1] ^= 1
        else:
            file[array] = PREPARED[array.replace("groups", "labels")]
    assert named("file:x.h5", tmp_path, option) != name


def test_external_arrays_are_read_and_hashed(tmp_path):
    write_with_checksum(tmp_path / "all.h5", PREPARED)
    with h5py.File(tmp_path / "links.h5", "w") as file:
        for part in ("train", "test"):
            file[part] = h5py.ExternalLink("all.h5", part)
    losses = []
    for name in ("all.h5", "links.h5"):
        code, text = capture([TRAIN, *small(dataset=f"file:{tmp_path / name}"), "--out", tmp_path / f"of_{name}"])
        assert code == 0, text
        losses.append(contents(tmp_path / f"of_{name}")[0]["loss"].tolist())
    assert losses[0] == losses[1]
    before = named("collaboration:file:links.h5", tmp_path)
    with h5py.File(tmp_path / "all.h5", "r+") as file:
        file["train/labels"][0] = 1
    assert named("collaboration:file:links.h5", tmp_path) != before


@pytest.fixture
def cache(tmp_path, monkeypatch):
    folder = tmp_path / "skewbench/checksums"
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setattr(file_checksum, "_CHECKSUM_CACHE", str(folder))
    return folder


def test_the_driver_and_python_share_the_checksum_of_a_large_file_until_its_ctime_changes(tmp_path, cache):
    path = write_file(tmp_path / "large", b"")
    os.truncate(path, 10**9)

    def checksums():
        return {file_checksum.checksum(str(path)), named("file:large", tmp_path)[-8:]}

    (first,) = checksums()
    (entry,) = cache.iterdir()
    entry.write_text("1a2b3c4d")
    assert checksums() == {"1a2b3c4d"}
    edit_keeping_mtime(path)
    (edited,) = checksums()
    assert edited not in (first, "1a2b3c4d")
    path.unlink()


def test_the_cached_checksum_of_all_bytes_does_not_replace_that_of_the_arrays(tmp_path, cache):
    path = tmp_path / "x.h5"
    write_with_checksum(path, PREPARED)
    of_arrays = named("file:x.h5", tmp_path)
    os.truncate(path, 10**9)
    of_bytes = file_checksum.checksum(str(path))
    assert named("file:x.h5", tmp_path) == of_arrays
    assert file_checksum.checksum(str(path)) == of_bytes != of_arrays[-8:]
    path.unlink()


@pytest.mark.parametrize("dataset", ["fashion_mnist", "file:x.h5"])
def test_a_tuned_learning_rate_holds_only_for_its_data(tmp_path, dataset):
    data = tmp_path / "data"
    data.mkdir()
    write_with_checksum(data / "x.h5", PREPARED)
    text = f'name = "s"\nreason = "r"\n[tune]\nlr = [0.1, 0.2]\n[[grid]]\ndataset = "{dataset}"\ndata = "{data}"\n'
    file = sweep_file.load(write_file(tmp_path / "s.toml", text + "workers = 2"))
    (key,) = file.rate_keys()
    for shift in (1, 2):  # from the published files to others, and then between those
        expansion.ask_defaults(file, file.rate_keys())
        file.save_rate(key, 0.1)
        assert expansion.expand(file, untuned="skip").cases
        write_idx(data, shift)
        write_with_checksum(data / "x.h5", PREPARED | {"test/labels": np.full(16, shift)})
        assert not expansion.expand(file, untuned="skip").cases


class OtherFiles(TrainTest):
    def test_a_case_runs_only_on_its_own_data(self):
        write_idx(self.folder / "own")
        write_idx(self.folder / "other", shift=1)
        shutil.copytree(self.folder / "own", self.folder / "copy")
        for data, expected in (("absent", "published"), ("own", r"\w{8}")):
            options = small(dataset="fashion_mnist", data=f"{self.folder}/{data}")
            case = self.run_train(*options, "--show-case")[1].strip()
            message = f"other are fashion_mnist@.*, not fashion_mnist@{expected};"
            self.assert_refused(message, "--case", case, f"--data={self.folder}/other")
        code, _, errors = self.run_train("--case", case, f"--data={self.folder}/copy", f"--out={self.out}/x.h5")
        self.assertEqual(code, 0, errors)
        self.assertEqual(contents(self.out / "x.h5")[1]["case"], case)

    def use_a_data_folder_per_rank(self):
        script = f'#!/bin/sh\nexec "{TRAIN}" "$@" --data {self.folder}/${{OMPI_COMM_WORLD_RANK:-$PMI_RANK}}\n'
        self.program = write_file(self.folder / "train", script)
        self.program.chmod(0o755)

    def test_ranks_compare_their_data_without_preflight(self):
        for rank in range(2):
            write_idx(self.folder / str(rank), shift=rank)
        self.use_a_data_folder_per_rank()
        self.assert_refused("rank 1 on .* has different files", *small(dataset="fashion_mnist"), ranks=2)

    def test_preflight_compares_the_samples_even_if_the_cases_agree(self):
        crc32_polynomial = bytes.fromhex("410671db01")  # has the checksum of five zeros
        for rank, first_pixels in enumerate((bytes(5), crc32_polynomial)):
            write_idx(self.folder / str(rank))
            images = idx([64, 28, 28], first_pixels.ljust(64 * 28 * 28))
            write_file(self.folder / str(rank) / "train-images-idx3-ubyte", images)
        self.use_a_data_folder_per_rank()
        self.assert_refused("rank 1 on .* has read other data", *small(dataset="fashion_mnist"), "--preflight", ranks=2)

    def test_ranks_compare_their_edges_even_if_their_cases_agree(self):
        chain = "0 1\n1 2\n2 3\n# 9b03c0d9\n"
        star = "0 1\n0 2\n0 3\n# eba9940b\n"
        self.assertEqual(zlib.crc32(chain.encode()), zlib.crc32(star.encode()), "the comments make the checksums equal")
        for rank, edges in enumerate((chain, chain, star)):
            (self.folder / str(rank)).mkdir()
            (self.folder / str(rank) / "edges.txt").write_text(edges)
        self.use_a_data_folder_per_rank()
        self.assert_refused("the ranks disagree about the edges", *small(topology="file:edges.txt"), ranks=3)


@pytest.mark.parametrize("is_published", [False, True])
def test_a_waiting_case_rejects_other_files_of_a_named_dataset(tmp_path, is_published):
    if not is_published:  # missing files count as the published ones
        write_idx(tmp_path)
    options = {"data": tmp_path, "workers": 2}
    (resolved,) = driver.resolve([options])
    command = Case(resolved.case, options, resolved.config).program(tmp_path)
    assert command[-2] == "--out", "a job script expects the result last"
    assert capture([*command, "--show-case"], cwd=paths.WORK) == (0, f"{resolved.case}\n")
    write_idx(tmp_path, shift=1)
    code, output = capture(command, cwd=paths.WORK)
    assert code == 1
    assert f"the files in {tmp_path} are fashion_mnist@" in output


def test_every_published_dataset_is_pinned():
    assert set(inputs.PUBLISHED_DATASETS) == set(fetch.DATASETS)


def everything_in(path):
    """Returns all attributes and arrays of an HDF5 file."""
    with h5py.File(path) as file:
        names = ["/"]
        file.visit(names.append)
        arrays = [file[name][()].tobytes() for name in names if isinstance(file[name], h5py.Dataset)]
        return names, [read_attributes(file[name]) for name in names], arrays


@pytest.mark.parametrize(
    "command",
    [
        "train --dataset synthetic:3x3x1,3,64,8 --model logistic --workers 2 --epochs 2steps --save-model average",
        "partition --dataset synthetic:3x3x1,3,60,12 --workers 4",
        "comm_bench --operations all_reduce --sizes 4,8 --iterations 1",
        "python",
    ],
    ids=lambda command: command.split()[0],
)
def test_a_flipped_bit_gives_an_error_or_the_same_contents(tmp_path, command):
    path = tmp_path / "x.h5"
    program, *options = command.split()
    if program == "python":
        published_splits.write_shards(path, np.split(np.arange(60), 4), np.arange(60) % 3, "mine", "mine", seed=1)
    else:
        out = path.with_suffix("") if program == "comm_bench" else path
        code, output = capture([paths.program(program), *options, "--out", out])
        assert code == 0, output
    good, expected = path.read_bytes(), everything_in(path)
    positions = np.flatnonzero(np.frombuffer(good, np.uint8))  # most zeros are padding
    for position in positions[:: max(1, len(positions) // 100)]:
        damaged = bytearray(good)
        damaged[position] ^= 1 << position % 8
        path.write_bytes(damaged)
        with contextlib.suppress(OSError, KeyError, RuntimeError):
            assert everything_in(path) == expected, f"byte {position}"
