"""Tells which benchmark wrote a file, and which functions `report` and `bench compare` call for it."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from skewbench import Error
from skewbench.bench import (
    comm,
    comm_report,
    compare_comm,
    compare_compute,
    compare_peers,
    compute_report,
    compute_results,
    compute_tables,
    peer_results,
)
from skewbench.hdf5_file import open_hdf5
from skewbench.launch.progress import note
from skewbench.report import layout


@dataclass(frozen=True)
class Kind:
    """Results that can share a report, and be compared. The functions raise Error for a file that they cannot read."""

    name: str
    find: Callable[[Path], list[Path]]  # the results of this kind in a file or folder
    tables: Callable[[list[Path]], dict[str, layout.Block]]  # by their names for --table, the main one first
    report: Callable[[list[Path], Path | None, Sequence[str]], None]  # takes --out and --figures
    compare: Callable[[Path, Path, float | None], None]  # takes --tolerance


def _comm_tables(files: list[Path]) -> dict[str, layout.Block]:
    blocks = comm_report.tables(peer_results.read(files))
    main = next(name for name in ("peers", "codecs", "rows") if name in blocks)
    return {main: blocks[main], **blocks}


def _compare_comm(a: Path, b: Path, tolerance: float | None) -> None:
    results = peer_results.read([a]), peer_results.read([b])
    if any(result.peer_rows for result in results):
        layout.show(compare_peers.comparison(*results))
        require_within = compare_peers.require_within
    else:
        layout.show(compare_comm.comparison(*results))
        compare_comm.require_comparable(*results)
        require_within = compare_comm.require_within
    if tolerance is not None:
        layout.show(layout.wrap(require_within(*results, tolerance)))


COMM = Kind(
    "`bench comm`",
    find=peer_results.find,
    tables=_comm_tables,
    report=lambda files, out, formats: comm.report(peer_results.read(files), out, formats),
    compare=_compare_comm,
)
COMPUTE = Kind(
    "`bench kernels`, `train` or `gpu`",
    find=compute_results.find,
    tables=lambda files: compute_tables.tables(compute_results.read(files)),
    report=compute_report.report,
    compare=compare_compute.compare,
)
KINDS = (COMM, COMPUTE)
TABLE_NAMES = ("overview", "peers", "codecs", "links", "rows", "peer-rows", *compute_tables.NAMES)  # of all kinds


def identify(sources: Iterable[Path]) -> tuple[Kind, list[Path]] | None:
    """Returns the kind of the benchmark results among files and folders, and their files.

    Returns None if there is no such result, or if there are training runs too. A source that no kind knows stays among
    the files, so that the kind's reader says what is wrong with it. Of a folder, the first kind counts.
    Raises Error if the sources differ in their kind.
    """
    examples: dict[Kind, Path] = {}
    files = []
    for source in sources:
        if _has_training_runs(source):
            return None
        found = [(kind, paths) for kind in KINDS if (paths := kind.find(source))]
        for kind, paths in found[1:]:
            note(f"{source} also has results of {kind.name}, such as {paths[-1]}; name those for their own report")
        examples |= {kind: paths[-1] for kind, paths in found[:1]}
        files += found[0][1] if found else [source]
    if len(examples) > 1:
        kinds = " and of ".join(f"{kind.name} ({path})" for kind, path in examples.items())
        raise Error(f"these are results of {kinds}: name files of one kind")
    return (next(iter(examples)), files) if examples else None


def _has_training_runs(source: Path) -> bool:
    for path in sorted(source.glob("*.h5")) if source.is_dir() else [source]:
        try:
            with open_hdf5(path, "r") as file:
                if "suite" in file.attrs:
                    return True
        except (OSError, KeyError, RuntimeError):  # a reader explains what is wrong
            continue
    return False
