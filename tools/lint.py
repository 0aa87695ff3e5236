"""Checks the formatting, the types, the layers, new code and the paths that pages name: `make lint`."""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import click

from skewbench.launch import processors, repository
from skewbench.paths import BUILD, ROOT
from tools import layers, new_code

TOP_FOLDERS = (
    "base",
    "kernels",
    "comm",
    "bench",
    "partitions",
    "jobs",
    "tools",
    "results",
    "analysis",
    "python",
    "docs",
)
TOP_FILES = ("Makefile", "CMakeLists.txt", "README.md", "LICENSE", "CITATION.cff", "pyproject.toml")
CPP_SUFFIXES = (".cc", ".h", ".cu", ".cuh")
MAX_COLUMNS = 120

# A path from the top in backticks. Capitals mark a placeholder, as in jobs/sweeps/NAME.toml.
NAMED_FILE = re.compile(rf"`((?:{'|'.join(TOP_FOLDERS)})/[a-z0-9_./-]*(?:README\.md)?)`")
# Commands create these.
CREATED_FOLDERS = ("results/runs", "results/tuning", "results/splits", "results/comparison", "results/bench")
TEST_IMPORT = re.compile(r"\s*(from|import) tests\b.*_test\b")


def list_files(root: Path, suffix: str | tuple[str, ...] = "") -> list[str]:
    """Returns the files that git does not ignore. In an unpacked archive, these are all files in the top folders."""
    if (root / ".git").exists():
        return repository.files(root, suffix)
    found = (path for folder in TOP_FOLDERS for path in (root / folder).rglob("*") if path.is_file())
    return sorted(str(path.relative_to(root)) for path in found if path.name.endswith(suffix))


def check_top_level(paths: list[str]) -> Iterator[str]:
    """Yields what does not belong at the top of the repository."""
    for name in sorted({path.split("/")[0] for path in paths}):
        if name not in TOP_FOLDERS + TOP_FILES and not name.startswith("."):
            yield f"{name}: does not belong at the top of the repository"


def check_columns(path: str, text: str) -> Iterator[str]:
    """Yields the lines of C++ or CUDA that are too long. clang-format lets long comments pass."""
    for number, line in enumerate(text.splitlines(), 1):
        if len(line) > MAX_COLUMNS:
            yield f"{path}:{number}: has {len(line)} columns, but the limit is {MAX_COLUMNS}"


def check_named_files(root: Path, path: str, text: str) -> Iterator[str]:
    """Yields the paths in backticks that do not exist. `make site` checks the links."""
    page = root / path
    for number, line in enumerate(text.splitlines(), 1):
        for name in NAMED_FILE.findall(line):
            exists = (root / name).exists() or (page.parent / name).exists()
            if not exists and not name.startswith(CREATED_FOLDERS):
                yield f"{path}:{number}: there is no {name}"


def check_test_imports(path: str, text: str) -> Iterator[str]:
    """Yields the lines that import a test. import-linter has no pattern for the end of a name."""
    for number, line in enumerate(text.splitlines(), 1):
        if TEST_IMPORT.match(line):
            yield f"{path}:{number}: imports a test; move what is shared to a helper module"


def check_rules(root: Path) -> list[str]:
    """Returns the violations of the repository's own rules, in all files that git does not ignore."""
    paths = list_files(root)
    sources = [path for path in paths if path.endswith((*CPP_SUFFIXES, ".py", ".md"))]
    texts = {path: (root / path).read_text(encoding="utf-8") for path in sources}
    violations = list(check_top_level(paths))
    for path, text in texts.items():
        if path.endswith(CPP_SUFFIXES):
            violations += layers.check_includes(path, text)
            violations += check_columns(path, text)
        elif path.endswith(".md"):
            violations += check_named_files(root, path, text)
        else:
            violations += check_test_imports(path, text)
    return violations


def find_tool(name: str) -> str | None:
    """Returns a program of this Python environment, whose version is pinned."""
    return shutil.which(name, path=Path(sys.executable).parent)


def check_with_tool(root: Path, name: str) -> list[str]:
    """Returns the errors of "ruff" or "clang-format"."""
    tool = find_tool(name)
    if not tool:
        return [f"{name} is not installed; run `make setup`"]
    if name == "ruff":
        python_files = list_files(root, ".py")
        commands = [["check", "--output-format=concise"], ["format", "--check"]]
        commands = [[*command, "--no-cache", *python_files] for command in commands]
    else:
        commands = [["--dry-run", "--Werror", "--ferror-limit=1", *list_files(root, CPP_SUFFIXES)]]
    violations = []
    for arguments in commands:
        done = subprocess.run([tool, *arguments], cwd=root, stdin=subprocess.DEVNULL, capture_output=True, text=True)
        if done.returncode != 0:
            violations.append(f"{done.stdout}{done.stderr}{name} failed; `make format` fixes the formatting")
    return violations


def check_types(root: Path, cache: Path) -> list[str]:
    """Returns mypy's errors in the files that pyproject.toml lists."""
    if not find_tool("mypy"):
        return ["mypy is not installed; run `make setup`"]
    command = [sys.executable, "-m", "mypy", f"--cache-dir={cache}"]
    done = subprocess.run(command, cwd=root, capture_output=True, text=True)
    return [f"{done.stdout}{done.stderr}mypy failed"] if done.returncode else []


def run_checker(root: Path, name: str, *arguments: str) -> list[str]:
    """Returns the output of a tool of this environment if it fails. It finds the package in `root`."""
    tool = find_tool(name)
    if not tool:
        return [f"{name} is not installed; run `make lint` with Python 3.10 or later"]
    environment = {**os.environ, "PYTHONPATH": str(root / "python")}
    done = subprocess.run([tool, *arguments], cwd=root, env=environment, capture_output=True, text=True)
    return [f"{done.stdout}{done.stderr}{name} failed"] if done.returncode else []


def check_imports(root: Path) -> list[str]:
    """Returns the broken contracts of pyproject.toml."""
    return run_checker(root, "lint-imports", "--no-cache")


def check_new_python(root: Path) -> list[str]:
    """Returns the missing type annotations in new files."""
    paths = [path for path in new_code.new_files(root, list_files(root)) if new_code.needs_annotations(path)]
    options = ["--no-cache", "--output-format=concise", "--select=ANN", "--ignore=ANN401"]  # Any is an annotation
    return run_checker(root, "ruff", "check", *options, *paths) if paths else []


def check_new_cpp(root: Path) -> list[str]:
    """Returns clang-tidy's findings in new files. A header gets the options of a source near it."""
    database = root / "compile_commands.json"
    if not database.exists():
        return ["clang-tidy needs `make compile_commands.json`"]
    # A header must not get the options of nvcc, which clang does not know.
    commands = [each for each in json.loads(database.read_text(encoding="utf-8")) if not each["file"].endswith(".cu")]
    # clang-tidy comes without omp.h and the standard library, so it takes those of the compiler.
    compiler = shlex.split(commands[0]["command"])[0]
    headers = subprocess.check_output([compiler, "-print-file-name=include"], text=True).strip()
    gcc = Path(subprocess.check_output([compiler, "-print-file-name=crtbegin.o"], text=True).strip()).parent
    paths = [path for path in new_code.new_files(root, list_files(root)) if new_code.is_tidied(path)]
    with tempfile.TemporaryDirectory() as folder, ThreadPoolExecutor(processors.cores()) as pool:
        Path(folder, database.name).write_text(json.dumps(commands), encoding="utf-8")
        options = ["--quiet", "-p", folder, f"--extra-arg-before=-idirafter{headers}"]
        options.append(f"--extra-arg-before=--gcc-install-dir={gcc}")
        results = pool.map(lambda path: run_checker(root, "clang-tidy", *options, path), paths)
        return sorted({violation for result in results for violation in result})


@click.command()
def main() -> None:
    """Check the formatting, the types and the rules of the repository."""
    click.echo("lint: checking rules, formatting, types and new code")
    violations = check_rules(ROOT) + check_with_tool(ROOT, "ruff") + check_with_tool(ROOT, "clang-format")
    violations += check_types(ROOT, BUILD / "mypy") + check_imports(ROOT) + check_new_python(ROOT) + check_new_cpp(ROOT)
    click.echo("\n".join([*violations, f"{len(violations)} violations"]))
    sys.exit(1 if violations else 0)


if __name__ == "__main__":
    main()
