"""Helpers shared by the Python tests of all folders."""

import contextlib
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

import psutil

from skewbench import paths

ROOT = paths.ROOT
BUILD = paths.BUILD.resolve()
TIMEOUT = 200  # seconds; only keeps a broken test from hanging


class FolderTest(unittest.TestCase):
    """Gives each test an empty temporary `folder` whose name starts with `prefix`."""

    prefix = None

    def setUp(self):
        temporary = tempfile.TemporaryDirectory(prefix=self.prefix)
        self.addCleanup(temporary.cleanup)
        self.folder = Path(temporary.name).resolve()


def write_file(path, content, executable=False):
    """Writes text or bytes, creating the parent folders, and returns the path."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content.encode() if isinstance(content, str) else content)
    if executable:
        path.chmod(0o755)
    return path


def capture(command, **options):
    """Runs a command and returns its exit code and its combined output."""
    done = subprocess.run(
        command,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        encoding="utf-8",
        errors="replace",
        timeout=TIMEOUT,
        **options,
    )
    return done.returncode, done.stdout


def processes():
    """Returns {pid: name} for all live processes."""
    table = [process.info for process in psutil.process_iter(["pid", "name", "status"])]
    return {info["pid"]: info["name"] for info in table if info["status"] != psutil.STATUS_ZOMBIE}


def wait_for(condition):
    """Polls condition() and returns its first true value."""
    deadline = time.monotonic() + TIMEOUT
    while time.monotonic() < deadline:
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if value := condition():
                return value
        time.sleep(0.02)
    raise AssertionError("the condition never became true")
