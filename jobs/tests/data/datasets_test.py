"""Tests make data against a server on 127.0.0.1, and the search for dataset folders."""

import contextlib
import hashlib
import http.server
import io
import os
import pickle
import shutil
import subprocess
import tarfile
import tempfile
import threading
import unittest
from pathlib import Path
from unittest import mock

import numpy as np

from skewbench.jobs.tests.train.train_cli_test import TRAIN, idx
from skewbench.partitions.tools import fetch

PARTITION = TRAIN.parents[1] / "bin/partition"
RECORDS = np.random.default_rng(1).integers(0, 100, (3, 3074), np.uint8)
BINARY = RECORDS.tobytes()
PICKLED = pickle.dumps(
    {"coarse_labels": RECORDS[:, 0].tolist(), "fine_labels": RECORDS[:, 1].tolist(), "data": RECORDS[:, 2:]}, 2
)


class TemporaryHome(unittest.TestCase):
    def setUp(self):
        self.stack = contextlib.ExitStack()
        self.addCleanup(self.stack.close)
        self.home = Path(self.stack.enter_context(tempfile.TemporaryDirectory(" home")))
        self.stack.enter_context(
            mock.patch.dict(os.environ, HOME=str(self.home), XDG_DATA_HOME="", no_proxy="127.0.0.1")
        )

    def write(self, name, content):
        (self.home / name).parent.mkdir(parents=True, exist_ok=True)
        (self.home / name).write_bytes(content)


class Fetch(TemporaryHome):
    def setUp(self):
        super().setUp()
        archives = []
        for folder, suffix, content in (("cifar-100-binary", ".bin", BINARY), ("cifar-100-python", "", PICKLED)):
            for name in ("train", "test"):
                self.write(f"{folder}/{name}{suffix}", content)
            with tarfile.open(self.home / f"{folder}.tar.gz", "w:gz") as archive:
                archive.add(self.home / folder, folder)
            archives.append((self.home / f"{folder}.tar.gz").read_bytes())
        checksums = hashlib.sha1(BINARY).hexdigest(), hashlib.md5(PICKLED).hexdigest()
        small = fetch.SETS["cifar100"]._replace(
            archives=[hashlib.md5(archive).hexdigest() for archive in archives],
            batches={"train": checksums, "test": checksums},
        )
        self.stack.enter_context(mock.patch.dict(fetch.SETS, cifar100=small))
        self.archive, self.target = archives[0], fetch.user_folder() / "cifar-100"

    def fetch(self, *options):
        with contextlib.redirect_stdout(io.StringIO()) as output:
            fetch.main(["cifar100", *options])
        self.assertEqual(
            {path.name: path.read_bytes() for path in self.target.iterdir()}, {"train.bin": BINARY, "test.bin": BINARY}
        )
        return output.getvalue()

    def serve(self, body, status=200):
        """Starts a server that announces the archive's length and sends `body`. Returns the option that names it."""
        answer = f"HTTP/1.0 {status} Status {status}\r\nContent-Length: {len(self.archive)}\r\n\r\n".encode() + body

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                self.wfile.write(answer if self.path == "/cifar-100-binary.tar.gz" else b"")

        server = self.stack.enter_context(http.server.HTTPServer(("127.0.0.1", 0), Handler))
        threading.Thread(target=server.handle_request, daemon=True).start()
        return f"--mirror=http://127.0.0.1:{server.server_port}"

    def test_the_right_file_is_downloaded_once(self):
        mirror = self.serve(self.archive)
        self.assertIn(f"cifar100 is in {self.target}", self.fetch(mirror))
        self.assertIn("is already in", self.fetch(mirror))
        self.write(self.target / "test.bin", b"edited")
        self.assertRaisesRegex(SystemExit, "cannot be used .*test.bin.*move it away", self.fetch, mirror)

    def test_into_bypasses_home_and_accepts_an_unpacked_archive(self):
        self.target, into = self.home / "scratch/cifar-100", f"--into={self.home}/scratch"
        self.fetch(self.serve(self.archive), into)
        self.assertFalse(fetch.user_folder().exists())
        shutil.rmtree(self.target)
        shutil.copytree(self.home / "cifar-100-binary", self.target / "cifar-100-binary")
        with contextlib.redirect_stdout(io.StringIO()) as output:
            fetch.main(["cifar100", into])
        self.assertIn("is already in", output.getvalue())

    def test_failures_leave_nothing(self):
        self.write("cifar-100-python/test", pickle.dumps("other content"))
        self.write("cifar-100-binary/test.bin", BINARY[::-1])
        for sentence, option in [
            ("tar.gz has the MD5 checksum .*, not the published", self.serve(self.archive[::-1])),
            (f"closed after 100 of {len(self.archive)} bytes", self.serve(self.archive[:100])),
            ("failed: Status 404", self.serve(b"", 404)),
            ("test has the MD5 checksum", f"--from={self.home}/cifar-100-python"),
            ("test.bin has the SHA1 checksum", f"--from={self.home}/cifar-100-binary"),
            ("has neither train.bin nor train", f"--from={self.home}/.local"),
            ("nothing: No such file", f"--from={self.home}/nothing"),
        ]:
            self.assertRaisesRegex(SystemExit, sentence, self.fetch, option)
            self.assertEqual(os.listdir(self.target.parent), [])

    def test_archives_and_folders_of_both_versions(self):
        for source in (
            "",
            "cifar-100-binary",
            "cifar-100-binary.tar.gz",
            "cifar-100-python",
            "cifar-100-python.tar.gz",
        ):
            self.fetch(f"--from=~/{source}")
            shutil.rmtree(self.target)


class Search(TemporaryHome):
    def setUp(self):
        super().setUp()
        (self.home / "moved/bin").mkdir(parents=True)
        (self.home / "link").symlink_to(shutil.copy(PARTITION, self.home / "moved/bin"))

    def partition(self, *options):
        return subprocess.run(
            [self.home / "link", *options], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        ).stdout

    def test_order_of_the_default_folders(self):
        places = [
            fetch.user_folder(),
            self.home / "xdg/skewbench/datasets",
            self.home.resolve() / "moved/share/datasets",
        ]
        for place in places:  # each takes precedence over those before it
            for name, dataset in fetch.SETS.items():
                path = place / dataset.folder / f"{next(iter(dataset.batches))}.bin"
                self.write(path, b"")
                self.assertIn(f"{path} is truncated", self.partition("--dataset", name))
            os.environ["XDG_DATA_HOME"] = str(self.home / "xdg")
        self.assertEqual(fetch.user_folder(), places[1])

    def test_usual_names(self):
        for number, pattern in enumerate(
            ("{0}.{1}", "FashionMNIST/raw/{0}-{1}", "data/fashion/{0}-{1}.gz", "{0}-{1}/{0}.{1}")
        ):
            for part in ("train", "t10k"):
                self.write(
                    f"{number}/" + pattern.format(f"{part}-images", "idx3-ubyte"), idx([16, 28, 28], bytes(16 * 784))
                )
                self.write(f"{number}/" + pattern.format(f"{part}-labels", "idx1-ubyte"), idx([16], bytes(16)))
            self.write(f"{number}/._train-images.idx3-ubyte", b"resource fork")
            self.assertIn("over 16 workers", self.partition("--data", self.home / str(number)))

    def test_the_error_lists_the_folder_contents(self):
        self.write("data/cifar-10-batches-py/data_batch_1", b"")
        self.assertRegex(
            self.partition("--dataset", "cifar10", "--data", self.home / "data"),
            "contains cifar-10-batches-py.*make data DATASET=cifar10.*FROM=.*Python version",
        )
