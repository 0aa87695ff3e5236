"""Checks the repository as `make lint` does, and tests each rule with a file that breaks it and one that does not."""

import shutil
import subprocess

import pytest

from skewbench.paths import BUILD, ROOT
from tests.fixture import write_file
from tools import layers, lint

needs_mypy = pytest.mark.skipif(not lint.find_tool("mypy"), reason="mypy is not installed; `make lint` installs it")


@pytest.fixture
def clone(tmp_path):
    subprocess.run(["git", "init", "-q", tmp_path], check=True)
    return tmp_path


@pytest.fixture(params=["ruff", "clang-format"])
def tool(request):
    if not lint.find_tool(request.param):
        pytest.skip(f"{request.param} is not installed; `make lint` installs it")
    return request.param


@pytest.mark.git
def test_the_repository_follows_its_rules():
    violations = lint.check_rules(ROOT)
    assert not violations, "\n".join(violations)


@pytest.mark.git
def test_the_repository_is_formatted(tool):
    violations = lint.check_with_tool(ROOT, tool)
    assert not violations, "\n".join(violations)


@pytest.mark.git
def test_the_tools_notice_bad_code(clone, tool):
    for name in ("pyproject.toml", ".clang-format"):
        shutil.copy(ROOT / name, clone)
    write_file(clone / "jobs/spaces.py", "a = ( 1 )\n")
    write_file(clone / "jobs/hints.py", "def public(a):\n    return a\n")
    write_file(clone / "comm/spaces.cc", "int   a;\n")
    printed = "\n".join(lint.check_with_tool(clone, tool))
    for name in {"ruff": ["spaces.py", "hints.py"], "clang-format": ["spaces.cc"]}[tool]:
        assert name in printed


@needs_mypy
def test_the_package_has_no_type_errors():
    violations = lint.check_types(ROOT, BUILD / "mypy")
    assert not violations, "\n".join(violations)


@needs_mypy
def test_mypy_notices_wrong_types_and_imports_in_every_part(tmp_path):
    shutil.copy(ROOT / "pyproject.toml", tmp_path)
    write_file(tmp_path / "python/skewbench/__init__.py", "")
    write_file(tmp_path / "python/skewbench/sizes.py", "def double(size: int) -> int: return 2 * size\n")
    wrong_call = "from skewbench.sizes import double\ndef without_hints(): double('one')\n"
    for path in ("python/skewbench/call.py", "tools/gpu/call.py", "python/tests/call_test.py"):
        write_file(tmp_path / path, wrong_call)
    write_file(tmp_path / "jobs/reframe/lost.py", "import skewbench.absent\n")
    (printed,) = lint.check_types(tmp_path, tmp_path / "build/mypy")
    places = {line.partition(": error: ")[0] for line in printed.splitlines() if ": error: " in line}
    assert places == {"python/skewbench/call.py:2", "tools/gpu/call.py:2", "jobs/reframe/lost.py:1"}


@pytest.mark.parametrize(
    "path, header",
    [
        ("kernels/conv2d/conv2d_host.cc", "base/error.h"),
        ("kernels/conv2d/conv2d_host.cc", "kernels/conv2d/conv2d.h"),
        ("comm/gossip/gossip.cc", "comm/exchange/exchange.h"),
        ("comm/gossip/gossip.cc", "comm/topology/topology.h"),  # through the exchange
        ("comm/gossip/gossip.cc", "kernels/mix/mix.h"),
        ("comm/exchange/exchange.cc", "mpi.h"),
        ("bench/train/algorithms/d_psgd.cc", "comm/gossip/gossip.h"),
        ("bench/train/train_main.cc", "bench/train/settings/options.h"),
        ("bench/train/train_main.cc", "partitions/split.h"),
    ],
)
def test_allowed_includes(path, header):
    assert list(layers.check_includes(path, f'#include "{header}"\n')) == []


@pytest.mark.parametrize(
    "path, header",
    [
        ("kernels/base/error.cc", "kernels/mix/mix.h"),
        ("kernels/conv2d/conv2d_host.cc", "kernels/mix/mix.h"),
        ("kernels/conv2d/conv2d_host.cc", "mpi.h"),
        ("comm/topology/topology.cc", "comm/exchange/exchange.h"),
        ("comm/topology/topology.cc", "mpi.h"),
        ("comm/codec/codec.cc", "mpi.h"),
        ("comm/codec/codec.cc", "comm/exchange/exchange.h"),
        ("comm/gossip/gossip.cc", "comm/relaysum/relaysum.h"),
        ("comm/gossip/gossip.cc", "partitions/split.h"),
        ("bench/train/settings/settings.h", "bench/train/step/context.h"),
        ("bench/train/tasks/make_task.cc", "bench/train/parsing/case_string.h"),
        ("bench/train/io/trace.cc", "bench/train/run/trainer.h"),
        ("comm/gossip/gossip_test.cc", "bench/train/step/context.h"),
        ("partitions/split.cc", "comm/topology/topology.h"),
        ("partitions/split.cc", "mpi.h"),
    ],
)
def test_forbidden_includes(path, header):
    (violation,) = layers.check_includes(path, f"#include <vector>\n#include <{header}>\n")
    assert violation.startswith(f"{path}:2: ")
    assert f"must not include {header}" in violation


def test_an_include_starts_at_the_top():
    (violation,) = layers.check_includes("comm/gossip/gossip.cc", '#include "gossip.h"\n')
    assert "relative to the top" in violation


@pytest.mark.parametrize(
    "path, line, message",
    [
        ("python/skewbench/papers/a.py", "from skewbench.sweep import b", None),
        ("python/skewbench/papers/a.py", "from skewbench import Error, results", None),
        ("python/tests/report/a_test.py", "from tools import testing", None),
        ("python/skewbench/sweep/a.py", "import skewbench.papers.b", "sweep must not import papers"),
        ("python/skewbench/launch/a.py", "def f(): from skewbench import sweep", "launch must not import sweep"),
        ("python/skewbench/papers/a.py", "from skewbench.bench.b import c", "papers must not import bench"),
        ("python/skewbench/bench/a.py", "from skewbench.papers.b import c", "bench must not import papers"),
        ("python/skewbench/results/a.py", "import subprocess", "results must not start programs"),
        ("python/skewbench/bench/a.py", "from tools import b", "must not import tools"),
        ("python/skewbench/__init__.py", "import analysis.b", "must not import analysis"),
        ("python/skewbench/cli.py", "from tests.fixture import b", "must not import tests"),
        ("python/skewbench/new/a.py", "", "add new to IMPORTS"),
        ("python/tests/a_test.py", "from tests.sweep.b_test import c", "b_test is a test"),
        ("python/tests/a_test.py", "from tests.sweep import b_test", "b_test is a test"),
    ],
)
def test_imports(path, line, message):
    violations = layers.check_imports({path: line})
    assert [message in violation for violation in violations] == ([True] if message else [])


def test_an_import_cycle_is_found_even_inside_a_function():
    sources = {"tools/a.py": "from tools import b", "tools/b.py": "def f(): from tools.a import g"}
    (violation,) = layers.check_imports(sources)
    assert violation.startswith("import cycle: tools.")


@pytest.mark.git
@pytest.mark.parametrize("path", ["comm/gossip/gossip.h", "kernels/mix/mix.cu"])
def test_long_lines_are_rejected(clone, path):
    longest = "// " + "x" * 117
    write_file(clone / path, f"{longest}\n{longest}x\n")
    assert lint.check_rules(clone) == [f"{path}:2: has 121 columns, but the limit is 120"]


@pytest.mark.parametrize(
    "text, message",
    [
        ("`jobs/b.md`, `jobs/NAME.toml` and `results/runs/first`", None),
        ("`jobs/c.py`", "there is no jobs/c.py"),
    ],
)
def test_named_files_exist(tmp_path, text, message):
    write_file(tmp_path / "jobs/b.md", "")
    assert list(lint.check_named_files(tmp_path, "jobs/a.md", text)) == ([f"jobs/a.md:1: {message}"] if message else [])


@pytest.mark.git
def test_untracked_files_are_checked_unless_ignored(clone):
    write_file(clone / ".gitignore", "build/\n")
    write_file(clone / "build/notes.md", "")
    assert lint.check_rules(clone) == []
    write_file(clone / "notes.md", "")
    assert lint.check_rules(clone) == ["notes.md: does not belong at the top of the repository"]
