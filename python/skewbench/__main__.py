"""The entry point of the command `skewbench` and of `python -m skewbench`."""

import codecs
import io
import os
import sys

_ASCII = {"±": "+-", "‡": "!", "†": "+", "→": "->", "↑": "^", "↓": "v", "·": ".", "×": "x", "−": "-", "µ": "u"}
_ASCII.update({"θ": "theta", "α": "alpha", "ζ": "zeta", "²": "2", "…": "...", "≠": "!="})


def _to_ascii(error):
    """Replaces a character that the output's encoding lacks. Undecodable bytes of a path pass through."""
    character = error.object[error.start]
    if "\udc80" <= character <= "\udcff":
        return os.fsencode(character), error.start + 1
    return _ASCII.get(character, "?"), error.start + 1


def _search_foreign_folders_last():
    """Demotes the current folder and PYTHONPATH, where cluster modules often add a NumPy built for another Python."""
    folders = [os.curdir, *os.environ.get("PYTHONPATH", "").split(os.pathsep)]
    foreign = {os.path.abspath(folder) for folder in folders}
    sys.path.sort(key=lambda folder: os.path.abspath(folder) in foreign)


def _limit_blas_threads():
    """NumPy and SciPy each start a thread per core on import, which can exceed a login node's process limit.

    putenv() leaves os.environ as it is. Runs get their environment from that, so a user's task keeps its threads.
    """
    if not os.environ.get("OPENBLAS_NUM_THREADS"):
        os.putenv("OPENBLAS_NUM_THREADS", "1")


def main() -> None:
    """Runs the command, shielded from the user's import path and locale."""
    _limit_blas_threads()
    _search_foreign_folders_last()
    codecs.register_error("to_ascii", _to_ascii)
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(errors="to_ascii")

    from skewbench import cli

    cli.main()


if __name__ == "__main__":
    main()
