"""Reads the suite's TOML files: sweeps, published tables, clusters and GPUs."""

from pathlib import Path

try:
    import tomllib
except ImportError:  # before Python 3.11
    import tomli as tomllib


class SweepError(Exception):
    """An error in a sweep or its inputs. The message is one sentence for the user."""


def read_toml(path):
    """Returns the contents of a TOML file. Raises SweepError if it is unreadable or invalid."""
    try:
        return tomllib.loads(Path(path).read_bytes().decode("utf-8-sig"))
    except OSError as error:
        raise SweepError(f"{path} cannot be read: {error.strerror}") from None
    except ValueError as error:  # not UTF-8, or not TOML
        raise SweepError(f"{path} is not valid TOML: {error}") from None
