"""Sweep files, the states of their cases, and tables, figures and reports of result files (results/schema.md).

Every Python program of the suite imports this package first. The import shields it from the user's PYTHONPATH and locale.
"""

import codecs
import os
import sys

_ASCII = {"±": "+-", "‡": "!", "†": "+", "→": "->", "↑": "^", "↓": "v", "·": ".", "×": "x", "−": "-", "µ": "u", "θ": "theta", "α": "alpha"}


def _to_ascii(error):
    """Replaces a character that the output's encoding lacks. Undecodable bytes of a path pass through."""
    character = error.object[error.start]
    return os.fsencode(character) if "\udc80" <= character <= "\udcff" else _ASCII.get(character, "?"), error.start + 1


codecs.register_error("to_ascii", _to_ascii)
if sys.__stdout__:
    sys.__stdout__.reconfigure(errors="to_ascii")

# Search PYTHONPATH last: cluster modules often add a NumPy that was built for another Python.
_foreign = {os.path.abspath(entry) for entry in os.environ.get("PYTHONPATH", "").split(os.pathsep)} - {os.path.dirname(__path__[0])}
sys.path.sort(key=_foreign.__contains__)
