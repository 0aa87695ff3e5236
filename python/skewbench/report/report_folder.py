"""Replaces the files of a report together, so that neither a failure nor a second report leaves a mix of two."""

from __future__ import annotations

import contextlib
import shutil
from collections.abc import Iterator
from pathlib import Path

from skewbench import atomic_file, file_checksum
from skewbench.results import liveness

DRAWN = ".drawn"  # in the folder of figures: a line "CHECKSUM NAME" for each figure of the last report


@contextlib.contextmanager
def replacing(folder: Path) -> Iterator[Path]:
    """Yields an empty folder for report.html, figures/ and other files. If the block succeeds, they move to `folder`.

    The figures of the earlier report are removed, unless the user has edited them.
    """
    with contextlib.ExitStack() as lock, atomic_file.writing(folder / "report.html", overwrite=True) as page:
        draft = page.parent
        (draft / "figures").mkdir()
        yield draft
        lines = [f"{file_checksum.checksum(str(file))} {file.name}\n" for file in sorted(draft.glob("figures/*"))]
        (draft / "figures" / DRAWN).write_text("".join(lines), encoding="utf-8")
        (folder / "figures").mkdir(exist_ok=True)
        lock.enter_context(liveness.exclusive_lock(folder / ".report.lock"))  # until the page has moved too
        _remove_earlier_figures(folder / "figures")
        for file in sorted(draft.rglob("*")):
            if file.is_file() and file != page:
                shutil.move(file, folder / file.relative_to(draft))


def _remove_earlier_figures(folder: Path) -> None:
    if not (folder / DRAWN).exists():
        return
    for line in (folder / DRAWN).read_text(encoding="utf-8", errors="replace").splitlines():
        checksum, _, name = line.partition(" ")
        file = folder / Path(name).name
        if file.is_file() and file_checksum.checksum(str(file)) == checksum:
            file.unlink(missing_ok=True)
