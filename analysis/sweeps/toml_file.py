"""Reads the suite's TOML files: sweeps, published tables, clusters and GPUs."""

from pathlib import Path

from skewbench import Error

try:
    import tomllib
except ImportError:  # before Python 3.11
    import tomli as tomllib


def read_toml(path):
    """Returns the contents of a TOML file. Raises Error if it is unreadable or invalid."""
    try:
        return tomllib.loads(Path(path).read_bytes().decode("utf-8-sig"))
    except OSError as error:
        raise Error(f"{path} cannot be read: {error.strerror}") from None
    except ValueError as error:  # not UTF-8, or not TOML
        raise Error(f"{path} is not valid TOML: {error}") from None
