"""Checks the repository as `make lint` does, and tests each rule with a file that breaks it and one that does not."""

import json
import re
import shutil
import subprocess

import click
import pytest

from skewbench.paths import BUILD, ROOT
from tests.fixture import write_file
from tools import layers, lint, new_code


def needs(name):
    return pytest.mark.skipif(not lint.find_tool(name), reason=f"{name} is not installed; `make lint` installs it")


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


@needs("mypy")
def test_the_package_has_no_type_errors():
    violations = lint.check_types(ROOT, BUILD / "mypy")
    assert not violations, "\n".join(violations)


@needs("mypy")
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
        ("kernels/base/layout.cc", "kernels/mix/mix.h"),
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
        ("partitions/datasets/dataset.cc", "partitions/partition.h"),
    ],
)
def test_forbidden_includes(path, header):
    (violation,) = layers.check_includes(path, f"#include <vector>\n#include <{header}>\n")
    assert violation.startswith(f"{path}:2: ")
    assert f"must not include {header}" in violation


def test_an_include_starts_at_the_top():
    (violation,) = layers.check_includes("comm/gossip/gossip.cc", '#include "gossip.h"\n')
    assert "relative to the top" in violation


@pytest.mark.parametrize("name", ["a.cc", "a_test.cc"])
def test_nothing_below_bench_includes_it(name):
    for folder in (pattern.replace("*", "new") for pattern in layers.INCLUDES if not pattern.startswith("bench")):
        for header in ("bench/harness/a.h", "bench/train/settings/a.h", f"{folder}/../bench/a.h"):
            assert list(layers.check_includes(f"{folder}/{name}", f'#include "{header}"')), (folder, header)


def test_base_includes_only_itself():
    for folder in layers.INCLUDES:
        assert bool(list(layers.check_includes("base/a.h", f'#include "{folder}/b.h"'))) == (folder != "base")


def test_a_folder_without_a_rule_is_rejected():
    (violation,) = layers.check_includes("jobs/new/a.cc", "")
    assert "add its folder to INCLUDES" in violation


@needs("lint-imports")
def test_the_package_keeps_its_layers():
    violations = lint.check_imports(ROOT)
    assert not violations, "\n".join(violations)


@needs("lint-imports")
@pytest.mark.parametrize(
    "files, contract",
    [
        ({"sweep/a.py": "import skewbench.papers"}, "only lower layers"),
        ({"launch/a.py": "def f(): from skewbench import sweep"}, "only lower layers"),
        ({"papers/a.py": "from skewbench import bench"}, "only lower layers"),
        ({"worker.py": "from skewbench import launch\nimport skewbench.pytorch.rank"}, "only lower layers"),
        ({"new.py": ""}, "only lower layers"),
        ({"data/a.py": "from skewbench.data import b", "data/b.py": "def f(): import skewbench.data.a"}, "a cycle"),
        ({"bench/a.py": "from tools import b"}, "installed with it"),
        ({"results/a.py": "import subprocess"}, "start no programs"),
    ],
)
def test_forbidden_imports(tmp_path, files, contract):
    shutil.copy(ROOT / "pyproject.toml", tmp_path)
    package = shutil.copytree(ROOT / "python/skewbench", tmp_path / "python/skewbench")
    for path, text in files.items():
        write_file(package / path, text)
    (printed,) = lint.check_imports(tmp_path)
    assert f"{contract} BROKEN" in click.unstyle(printed)


@pytest.mark.parametrize(
    "line, count",
    [
        ("from tests.sweep.b_test import c", 1),
        ("from tests.sweep import b_test", 1),
        ("from tests.fixture import b", 0),
    ],
)
def test_no_file_imports_a_test(line, count):
    assert len(list(lint.check_test_imports("python/tests/a_test.py", line))) == count


@needs("ruff")
def test_new_python_has_annotations():
    violations = lint.check_new_python(ROOT)
    assert not violations, "\n".join(violations)


@needs("clang-tidy")
def test_new_cpp_passes_clang_tidy():
    violations = lint.check_new_cpp(ROOT)
    assert not violations, "\n".join(violations)


SLOPPY_CPP = "inline double half(int a) { return 1.5 * (a / 2); }\n"


@pytest.mark.parametrize(
    "check, suffix, text",
    [
        pytest.param(lint.check_new_python, ".py", "def _half(a): return a / 2\n", marks=needs("ruff")),
        pytest.param(lint.check_new_cpp, ".cc", SLOPPY_CPP, marks=needs("clang-tidy")),
        pytest.param(lint.check_new_cpp, ".h", SLOPPY_CPP, marks=needs("clang-tidy")),
    ],
)
def test_only_new_files_get_the_stricter_checks(tmp_path, check, suffix, text):
    """The folder has no history, as an unpacked archive."""
    for name in ("pyproject.toml", ".clang-tidy"):
        shutil.copy(ROOT / name, tmp_path)
    entry = {"directory": str(tmp_path), "file": "comm/a.cc", "command": "c++ -std=c++23 -fopenmp -c comm/a.cc"}
    write_file(tmp_path / "compile_commands.json", json.dumps([entry]))
    write_file(tmp_path / new_code.OLDER_FILES, f"comm/kept{suffix}\ncomm/moved{suffix}\n")
    for name in ("comm/kept", "tools/moved"):
        write_file(tmp_path / f"{name}{suffix}", text)
    write_file(tmp_path / "python/tests/new_test.py", "def test(a): assert a\n")
    write_file(tmp_path / "comm/threads.h", "#include <omp.h>\n")
    assert check(tmp_path) == []

    for name in ("comm/new", "tools/kept"):
        write_file(tmp_path / f"{name}{suffix}", text)
    printed = "\n".join(check(tmp_path))
    assert set(re.findall(rf"(\w+/\w+)\{suffix}:1:", printed)) == {"comm/new", "tools/kept"}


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
