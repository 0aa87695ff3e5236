"""Installs packages from conda-forge on a system without a conda client: conda_client.py PREFIX PACKAGE..."""

import asyncio
import sys
from pathlib import Path

import rattler


async def install(prefix: Path, packages: list[str]) -> None:
    """Adds the packages to the environment. Rattler would remove every package that is not asked for."""
    present = [rattler.PrefixRecord.from_path(path) for path in prefix.glob("conda-meta/*.json")]
    wanted = [*packages, *(record.name.normalized for record in present)]
    system = rattler.VirtualPackage.detect()
    records = await rattler.solve(["conda-forge"], wanted, locked_packages=present, virtual_packages=system)
    await rattler.install(records, prefix, show_progress=False)


if __name__ == "__main__":
    asyncio.run(install(Path(sys.argv[1]), sys.argv[2:]))
