"""`skewbench data fetch` against a server on 127.0.0.1, and the search for dataset folders."""

import dataclasses
import gzip
import hashlib
import http.server
import io
import os
import pickle
import re
import shutil
import signal
import subprocess
import tarfile
import threading
from pathlib import Path

import numpy as np
import pytest
from click.testing import CliRunner

from skewbench import Error, paths
from skewbench.commands import data
from skewbench.data import fetch
from tests.fixture import capture, write_file
from tests.train.helpers import idx

RECORDS = np.random.default_rng(1).integers(0, 100, (3, 3074), np.uint8)
BINARY = RECORDS.tobytes()
PICKLED = pickle.dumps(
    {"coarse_labels": RECORDS[:, 0].tolist(), "fine_labels": RECORDS[:, 1].tolist(), "data": RECORDS[:, 2:]}, 2
)
INSTALLED = {"train.bin": BINARY, "test.bin": BINARY}


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    folder = tmp_path / "a home"
    folder.mkdir()
    monkeypatch.chdir(folder)
    monkeypatch.setenv("HOME", str(folder))
    monkeypatch.setenv("XDG_DATA_HOME", "")
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    handler = signal.getsignal(signal.SIGTERM)  # the command sets its own
    yield folder
    signal.signal(signal.SIGTERM, handler)


@pytest.fixture
def archive(monkeypatch):
    """Writes both versions of a tiny CIFAR-100, as folders and archives. Returns the bytes of the binary archive."""
    archives = []
    for folder, suffix, content in (("cifar-100-binary", ".bin", BINARY), ("cifar-100-python", "", PICKLED)):
        for name in ("train", "test"):
            write_file(Path(folder, name + suffix), content)
        archives.append(Path(shutil.make_archive(folder, "gztar", base_dir=folder)).read_bytes())
    tiny = dataclasses.replace(
        fetch.DATASETS["cifar100"],
        archive_checksums=[hashlib.md5(content).hexdigest() for content in archives],
        files=dict.fromkeys(INSTALLED, hashlib.sha1(BINARY).hexdigest()),
        pickled=dict.fromkeys(("train", "test"), hashlib.md5(PICKLED).hexdigest()),
    )
    monkeypatch.setitem(fetch.DATASETS, "cifar100", tiny)
    return archives[0]


def serve(body, length=None, status=200):
    """Answers one request for the archive with `body`. Returns the option that names the server."""
    answer = f"HTTP/1.0 {status} Status {status}\r\nContent-Length: {length or len(body)}\r\n\r\n".encode() + body

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.wfile.write(answer if self.path == "/cifar-100-binary.tar.gz" else b"")

    def answer_once():
        with server:
            server.handle_request()

    server = http.server.HTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=answer_once, daemon=True).start()
    return f"--mirror=http://127.0.0.1:{server.server_port}"


def run_fetch(*options, name="cifar100"):
    return CliRunner().invoke(data.command, ["fetch", name, *options], catch_exceptions=False).output


def contents(folder):
    return {path.name: path.read_bytes() for path in folder.iterdir()}


def test_the_right_file_is_downloaded_once(archive):
    mirror, target = serve(archive), fetch.user_folder() / "cifar-100"
    assert f"cifar100 is in {target}" in run_fetch(mirror)
    assert contents(target) == INSTALLED
    assert "is already in" in run_fetch(mirror)
    (target / "test.bin").write_bytes(b"edited")
    with pytest.raises(Error, match="cannot be used .*test.bin.*move it away"):
        run_fetch(mirror)


def test_into_bypasses_home_and_accepts_an_unpacked_archive(archive):
    target = Path("scratch/cifar-100")
    run_fetch(serve(archive), "--into=scratch")
    assert contents(target) == INSTALLED
    assert not fetch.user_folder().exists()
    shutil.rmtree(target)
    shutil.copytree("cifar-100-binary", target / "cifar-100-binary")
    assert "is already in" in run_fetch("--into=scratch")


def test_failures_leave_nothing(archive):
    Path("cifar-100-python/test").write_bytes(pickle.dumps("other content"))
    Path("cifar-100-binary/test.bin").write_bytes(BINARY[::-1])
    for message, option in [
        ("tar.gz has the MD5 checksum .*, not ", serve(archive[::-1])),
        (f"closed after 100 of {len(archive)} bytes", serve(archive[:100], len(archive))),
        ("failed: Status 404", serve(b"", status=404)),
        ("test has the MD5 checksum", "--from=cifar-100-python"),
        ("test.bin has the SHA1 checksum", "--from=cifar-100-binary"),
        ("has no train.bin", "--from=.local"),
        ("No such file.*nothing", "--from=nothing"),
    ]:
        with pytest.raises((Error, FileNotFoundError), match=message):
            run_fetch(option)
        assert os.listdir(fetch.user_folder()) == []


@pytest.mark.parametrize(
    "source", ["", "cifar-100-binary", "cifar-100-binary.tar.gz", "cifar-100-python", "cifar-100-python.tar.gz"]
)
def test_archives_and_folders_of_both_versions(archive, source):
    run_fetch(f"--from=~/{source}")
    assert contents(fetch.user_folder() / "cifar-100") == INSTALLED


def packed(kind, folder="cifar-100-binary"):
    return Path(shutil.make_archive("packed/download", kind, base_dir=folder))


@pytest.mark.parametrize("kind", ["tar", "gztar", "bztar", "xztar", "zip"])
def test_only_the_checksums_of_the_files_inside_count(archive, kind):
    write_file(Path("cifar-100-binary/.DS_Store"), b"packed again")
    misnamed = packed(kind).rename("packed/cifar-100-binary.tar.gz")
    nested = shutil.make_archive("nested", "zip", base_dir="packed")
    for number, source in enumerate([misnamed, misnamed.parent, nested]):
        run_fetch(f"--from={source}", f"--into={number}")
        assert contents(Path(f"{number}/cifar-100")) == INSTALLED

    Path("cut").write_bytes(misnamed.read_bytes()[: misnamed.stat().st_size // 2])
    Path("cifar-100-binary/test.bin").write_bytes(BINARY[::-1])
    wrong = packed(kind).rename("wrong")
    Path("cifar-100-binary/test.bin").unlink()
    for source, message in (("cut", "is damaged"), (wrong, "test.bin has the SHA1"), (packed(kind), "has no test.bin")):
        with pytest.raises(Error, match=message):
            run_fetch(f"--from={source}")
        assert os.listdir(fetch.user_folder()) == []


def test_idx_files_in_any_state_are_found_beside_those_of_mnist(monkeypatch):
    dataset = fetch.DATASETS["fashion_mnist"]
    expected = {name: name.encode() for name in dataset.files}
    checksums = {name: hashlib.sha1(content).hexdigest() for name, content in expected.items()}
    monkeypatch.setitem(fetch.DATASETS, "fashion_mnist", dataclasses.replace(dataset, files=checksums))
    plain, misnamed, dotted, twice = expected
    for name in expected:
        write_file(Path("all/digits", name), b"MNIST")
    write_file(Path("all/my/own", plain), expected[plain])
    write_file(Path("all/my/own", f"{misnamed}.gz"), expected[misnamed])
    write_file(Path("all/my/own", dotted.replace("-idx", ".idx")), expected[dotted])
    write_file(Path("all/my/own", f"{twice}.gz"), gzip.compress(gzip.compress(expected[twice])))
    for number, source in enumerate(["all", packed("zip", "all")]):
        run_fetch(f"--from={source}", f"--into={number}", name="fashion_mnist")
        assert contents(Path(f"{number}/fashion-mnist")) == expected


@pytest.mark.parametrize("source", ["images.deb", "torchvision"])
def test_fashion_mnist_comes_from_debians_package_or_from_torchvision(monkeypatch, source):
    dataset = fetch.DATASETS["fashion_mnist"]
    expected = {name: name.encode() for name in dataset.files}
    for name, content in expected.items():
        write_file(Path(f"torchvision/FashionMNIST/raw/{name}.gz"), gzip.compress(content))
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w:xz") as tar:
        tar.add("torchvision/FashionMNIST/raw", "./usr/share/datasets/fashion-mnist")
    members = {"debian-binary": b"2.0\n", "data.tar.xz": packed.getvalue()}
    package = b"!<arch>\n"
    for name, content in members.items():
        package += f"{name:48}{len(content):<10}`\n".encode() + content
    Path("images.deb").write_bytes(package)
    tiny = dataclasses.replace(
        dataset,
        archive_checksums=[hashlib.sha256(package).hexdigest()],
        files={name: hashlib.sha1(content).hexdigest() for name, content in expected.items()},
    )
    monkeypatch.setitem(fetch.DATASETS, "fashion_mnist", tiny)
    run_fetch("--from", source, name="fashion_mnist")
    assert contents(fetch.user_folder() / "fashion-mnist") == expected


@pytest.fixture
def partition(home):
    """Runs a moved copy of the program through a link, and returns its output."""
    (home / "moved/bin").mkdir(parents=True)
    (home / "link").symlink_to(shutil.copy(paths.program("partition"), home / "moved/bin"))
    return lambda *options: capture([home / "link", *options], stdin=subprocess.DEVNULL)[1]


def test_order_of_the_default_folders(home, partition, monkeypatch):
    places = [fetch.user_folder(), home / "xdg/skewbench/datasets", home.resolve() / "moved/share/datasets"]
    for place in places:  # each takes precedence over those before it
        for name, dataset in fetch.DATASETS.items():
            path = write_file(place / dataset.folder / next(iter(dataset.files)), b"")
            assert f"{path} is truncated" in partition("--dataset", name)
        monkeypatch.setenv("XDG_DATA_HOME", str(home / "xdg"))
    assert fetch.user_folder() == places[1]


@pytest.mark.parametrize(
    "pattern", ["{0}.{1}", "FashionMNIST/raw/{0}-{1}", "data/fashion/{0}-{1}.gz", "{0}-{1}/{0}.{1}"]
)
def test_usual_names(partition, pattern):
    for part in ("train", "t10k"):
        write_file(Path("own", pattern.format(f"{part}-images", "idx3-ubyte")), idx([16, 28, 28], bytes(16 * 784)))
        write_file(Path("own", pattern.format(f"{part}-labels", "idx1-ubyte")), idx([16], bytes(16)))
    write_file(Path("own/._train-images.idx3-ubyte"), b"resource fork")
    assert "over 16 workers" in partition("--data", "own")


def test_split_runs_the_program_whose_error_lists_the_folder(home, cli):
    write_file(home / "data/cifar-10-batches-py/data_batch_1", b"")
    done = cli("data", "split", "--dataset", "cifar10", "--data", home / "data", code=1)
    assert re.search("contains cifar-10-batches-py.*data fetch cifar10.*--from .*Python version", done.stderr)
