"""The pytest plugin of all Python tests; pyproject.toml loads it.

It prepares the environment of child processes, and adds the marks `full`, `cuda` and `git`, and the fixtures `cli`
and `browser_page`.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from skewbench.launch import launch
from skewbench.paths import ROOT

# `make test` sets both variables. Plain pytest assumes that the kernels were built if nvcc is installed.
IS_FULL = bool(os.environ.get("SKEWBENCH_TEST_FULL"))
HAS_CUDA = os.environ.get("SKEWBENCH_TEST_CUDA", "on_cpu" if shutil.which("nvcc") else "none") != "none"
HAS_GIT = bool(shutil.which("git")) and (ROOT / ".git").exists()
TIMEOUT = 200  # seconds; only keeps a broken test from hanging
CHROMIUM_NAMES = ("chromium-headless-shell", "google-chrome", "chromium")
LOCAL_URLS = ("file:", "data:", "blob:", "http://127.0.0.1:")


def run_skewbench(*arguments: object, cwd: Path | None = None, **variables: str) -> subprocess.CompletedProcess:
    """Runs the command with further environment variables. The result has returncode, stdout and stderr."""
    return subprocess.run(
        [sys.executable, "-m", "skewbench", *map(str, arguments)],
        cwd=cwd,
        env={**os.environ, **variables},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        encoding="utf-8",
        errors="replace",
        timeout=TIMEOUT,
    )


@pytest.fixture
def cli(tmp_path: Path) -> Callable[..., subprocess.CompletedProcess]:
    """Runs the command in tmp_path, where its results go too. Fails unless it exits with `code`."""

    def run(*arguments: object, code: int = 0, **variables: str) -> subprocess.CompletedProcess:
        done = run_skewbench(*arguments, cwd=tmp_path, **variables)
        assert done.returncode == code, done.stdout + done.stderr
        return done

    return run


@pytest.fixture(scope="session")
def chromium() -> Iterator[Any]:
    """The system's Chromium, as a headless Playwright Browser."""
    api = pytest.importorskip("playwright.sync_api", reason="Playwright is missing; `make site-tools` installs it")
    executable = next(filter(None, map(shutil.which, CHROMIUM_NAMES)), None)
    if not executable:
        pytest.skip("Chromium is missing; on Debian, install chromium-headless-shell")
    with api.sync_playwright() as playwright:
        yield playwright.chromium.launch(executable_path=executable)


@pytest.fixture
def browser_page(chromium: Any) -> Iterator[Any]:
    """A Playwright Page. The test fails after a JavaScript error or a request to another host."""
    urls, errors = [], []
    with chromium.new_context() as context:
        context.set_default_timeout(1000 * TIMEOUT)
        context.on("request", lambda request: urls.append(request.url))
        page = context.new_page()
        page.on("pageerror", lambda error: errors.append(str(error)))
        yield page
    assert errors == []
    assert [url for url in urls if not url.startswith(LOCAL_URLS)] == []


def pytest_configure(config: pytest.Config) -> None:
    """Lets child processes import this clone's package and start MPI. None of them outlives pytest."""
    config.addinivalue_line("markers", "full: a long test, which only `make test-full` runs")
    config.addinivalue_line("markers", "cuda: needs the CUDA kernels, translated for the CPU")
    config.addinivalue_line("markers", "git: needs git and a clone, not an unpacked archive")
    os.environ.update(launch.environment())
    folders = [str(ROOT / "python"), str(ROOT), os.environ.get("PYTHONPATH")]
    os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, folders))


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Skips the marked tests that this run cannot or should not do."""
    for item in items:
        if item.get_closest_marker("full") and not IS_FULL:
            item.add_marker(pytest.mark.skip(reason="`make test-full` runs it"))
        if item.get_closest_marker("cuda") and not HAS_CUDA:
            item.add_marker(pytest.mark.skip(reason="no nvcc: CUDA kernels are not built"))
        if item.get_closest_marker("git") and not HAS_GIT:
            item.add_marker(pytest.mark.skip(reason="this is not a git clone, or git is not installed"))
