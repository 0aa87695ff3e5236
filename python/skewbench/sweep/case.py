"""One case of a sweep: its name, and the command that runs it."""

from __future__ import annotations

import os
import re
from dataclasses import dataclass, field
from pathlib import Path

from skewbench import file_names, paths, user_sources
from skewbench.results.outcome import CHOSEN_BY_CASE
from skewbench.sweep import driver, inputs


@dataclass
class Case:
    """A run that a sweep asks for."""

    text: str  # the case string; empty if the driver could not be asked
    options: dict  # the driver's options as the sweep states them
    config: dict = field(default_factory=dict)  # every option as text, as in a result file, and the LAUNCH keys
    build_hash: str = ""  # of the sources that affect this case
    checksums: dict[str, str] = field(default_factory=dict)  # as in driver.Resolved
    stated: dict[str, str] = field(default_factory=dict)  # the options as the sweep file spells them
    label: str = ""  # the parts of the name that differ within the sweep
    build: Path = field(default_factory=lambda: paths.BUILD)  # its driver is bin/train in this folder
    names_build: bool = False  # its MPI setting has chosen that folder
    environment: dict = field(default_factory=dict)  # variables that its MPI setting gives every rank
    launcher: str = ""  # the launcher that its MPI setting requires under Slurm
    stem: str = ""  # file name without suffix; case_state.Folder.find() replaces it with that of existing files
    shares_id: bool = False  # another case of the sweep has the same ID by chance
    working_folder: Path = field(default_factory=lambda: paths.WORK)  # where its ranks start

    def __post_init__(self):
        self.stem = self.stem or file_names.stem(self.name, self.config)

    @property
    def name(self) -> str:
        return file_names.full_name(self.text, self.config)

    @property
    def chosen_options(self) -> list[str]:
        """The options that the sweep leaves to the driver, and for which it chooses another value than its table's."""
        return [name for name in CHOSEN_BY_CASE if name not in self.options and f"/{name}=" in self.text]

    @property
    def name_with_table_values(self) -> str:
        """The name that the case has if the driver chooses none of these values."""
        return re.sub(rf"/({'|'.join(self.chosen_options)})=\w+", "", self.name)

    @property
    def id(self) -> str:
        return file_names.run_id(self.name)

    @property
    def variant(self) -> str:
        return file_names.variant(self.config)

    @property
    def on_device(self) -> bool:
        return self.config.get("device") == "cuda"

    @property
    def ranks(self) -> int | None:
        return int(self.config["ranks"]) if "ranks" in self.config else None

    @property
    def nodes(self) -> int | None:
        return int(self.config["nodes"]) if "nodes" in self.config else None

    @property
    def runs_user_code(self) -> bool:
        return ".py@" in self.text

    @property
    def saves_checkpoints(self) -> bool:
        return not self.options.get("trajectory")

    @property
    def search_folders(self) -> dict[str, list[str]]:
        """Where its run will look for the user's modules."""
        return user_sources.search_folders(self.options, self.working_folder)

    @property
    def train(self) -> Path:
        return self.build / "bin/train"

    def train_for_launcher(self, dry_run: bool) -> Path:
        """Returns the driver whose MPI library decides the launcher.

        Finding that starts the mpirun beside the library, so a dry run avoids a build that the sweep file names.
        """
        return paths.BUILD / "bin/train" if dry_run and self.names_build else self.train

    def program(self, folder: Path) -> list[str]:
        """Returns the command of one rank, which writes its result to `folder`."""
        options = self.options | self._pinned_files() | self._pinned_dataset()
        options["variant"] = self.options.get("variant") or self.variant or False
        options["json"] = True
        options["out"] = self._relative(folder / f"{self.stem}.h5")
        command = [self._relative(self.train)]
        for word in driver.arguments(options):
            command.append(os.fsdecode(word.encode(errors="surrogateescape")))  # the same bytes in every locale
        if not self.environment:
            return command
        # Launchers differ in the variables that they forward, so each rank sets its own.
        variables = [f"{name}={value}" for name, value in self.environment.items()]
        return ["env", *variables, *command]

    def _relative(self, path: Path) -> str:
        return str(path).removeprefix(f"{self.working_folder}/")

    def _pinned_files(self) -> dict[str, str]:
        """Returns the data files as file:PATH@CHECKSUM. The driver then rejects one that changed while it waited."""
        pinned = {}
        for name in inputs.DATA_FILES:
            file = re.search(r"file:.*(?P<checksum>@[0-9a-f]{8})$", self.config.get(name, ""))
            if file and name in self.options:
                pinned[name] = self.options[name].removesuffix(file["checksum"]) + file["checksum"]
        return pinned

    def _pinned_dataset(self) -> dict[str, str]:
        """Does the same for a named dataset. Without a checksum in the case, it means the published files."""
        dataset = self.config.get("dataset", "")
        if "file:" in dataset or "case" in self.options:
            return {}
        if dataset.removeprefix("collaboration:") in inputs.PUBLISHED_DATASETS:
            return {"dataset": f"{dataset}@published"}
        return {"dataset": dataset} if "@" in dataset else {}
