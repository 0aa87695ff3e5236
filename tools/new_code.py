"""The stricter checks of files that are new since version 3.0: clang-tidy, and full type annotations.

older_files.txt lists the others, so the rule needs no history. A listed file may be edited, and moved to another
folder. If you rename one, rename it in the list. Never add a line.
"""

from __future__ import annotations

from collections import Counter
from pathlib import Path, PurePosixPath

OLDER_FILES = "tools/older_files.txt"
# CI has no CUDA toolkit, whose headers these need.
CUDA_CODE = ("_cuda.cc", "_cudnn.cc", "_nccl.cc")
CUDA_FOLDER = "tools/emulator/tests/"


def new_files(root: Path, paths: list[str]) -> list[str]:
    """Returns those of the repository's `paths` that are neither listed nor moved.

    A file was moved if a listed one of its name is gone, and no other new file has that name.
    """
    listed = set((root / OLDER_FILES).read_text(encoding="utf-8").splitlines())
    gone = Counter(PurePosixPath(path).name for path in listed.difference(paths))
    names = {path: PurePosixPath(path).name for path in paths if path not in listed}
    appeared = Counter(names.values())
    return [path for path, name in names.items() if appeared[name] > gone[name]]


def is_tidied(path: str) -> bool:
    return path.endswith((".cc", ".h")) and not path.endswith(CUDA_CODE) and not path.startswith(CUDA_FOLDER)


def needs_annotations(path: str) -> bool:
    return path.endswith(".py") and not path.startswith("python/tests/")
