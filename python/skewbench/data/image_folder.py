"""Lists the images of a folder with their classes and groups.

    train/CLASS/*, val/CLASS/* (or test/)                         ImageNet, with its validation images in class folders
    train/CLASS/images/*, val/images/*, val/val_annotations.txt   Tiny ImageNet
    CLASS/*                                                       photographs: every tenth of a class is a test image
    train_data_batch_1.npz to _10.npz, val_data.npz               ImageNet-32, also one folder further down

A folder inside a class folder names a group, such as a user or a place.
"""

from __future__ import annotations

import codecs
import collections
import itertools
import os
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from skewbench import Error
from skewbench.data.image_pixels import ARCHIVE_CLASSES, SUFFIXES, archive_labels

TRAIN_FOLDERS = ("train", "training")
TEST_FOLDERS = ("val", "valid", "validation", "test", "testing")
TRAIN_ARCHIVES = [f"train_data_batch_{number}.npz" for number in range(1, 11)]
TEST_ARCHIVE = "val_data.npz"
ANNOTATIONS = "val_annotations.txt"
SYSTEM_NAMES = {
    "__macosx",
    "__pycache__",
    "@eadir",
    "@recycle",
    "#recycle",
    "#snapshot",
    "$recycle.bin",
    "recycler",
    "lost+found",
    "system volume information",
    "thumbs.db",
    "desktop.ini",
}


@dataclass
class LabelledImage:
    path: str  # relative to the folder
    label: int
    group: int = -1
    index: int | None = None  # the position in an archive; None if the file is the image


class ImageFolder:
    """The images below `root`. Archives must hold images of `archive_side` pixels. Raises Error."""

    def __init__(self, root: Path, archive_side: int):
        if not root.is_dir():
            raise Error(f"there is no folder {root}")
        self.root = root
        self.classes: list[str] = []  # names, in the order of their labels
        self.groups: list[str] = []
        self.train: list[LabelledImage] = []
        self.test: list[LabelledImage] = []
        self.left_out: dict[str, list[str]] = collections.defaultdict(list)  # {reason: paths}
        # The pickled version has the same names without .npz, and gets a message of its own.
        marker_files = (TRAIN_ARCHIVES[0], TEST_ARCHIVE)
        if any(self._find(name) or self._find(name.removesuffix(".npz")) for name in marker_files):
            self._add_archives(archive_side)
        else:
            self._add_images()

    def summary(self) -> list[str]:
        """Returns lines that let the user check what was found."""
        counts = (
            f"{len(self.train)} images for training and {len(self.test)} for testing, in {len(self.classes)} classes"
        )
        if len(self.groups) > 1:
            counts += f" and {len(self.groups)} groups"
        shown = self.classes if len(self.classes) <= 6 else [*self.classes[:6], "..."]
        lines = [counts, *self._omissions(), f"classes: {', '.join(shown)}"]
        untested = {sample.label for sample in self.train} - {sample.label for sample in self.test}
        if untested:
            example = self.classes[min(untested)]
            lines.append(f"WARNING: no test image for {len(untested)} of the classes, such as {example}")
        if len(self.classes) == 1:
            lines.append(f"WARNING: {self.classes[0]} is the only class; --from should name the folder of all classes")
        return lines

    def _omissions(self) -> list[str]:
        found = sorted(self.left_out.items())
        return [f"left out: {len(paths)} {reason}, such as {min(paths)}" for reason, paths in found if paths]

    def _error(self, message: str) -> Error:
        return Error("; ".join([message, *self._omissions()]))

    def _find(self, name: str) -> str | None:
        """Returns the relative path of a file in the root or one folder further down."""
        for folder in ["", *sorted(os.listdir(self.root))]:
            if not folder.startswith(".") and os.path.isfile(self.root / folder / name):
                return os.path.join(folder, name)
        return None

    def _add_archives(self, side: int) -> None:
        self.classes = [str(label + 1) for label in range(ARCHIVE_CLASSES)]
        for name in (*TRAIN_ARCHIVES, TEST_ARCHIVE):
            path = self._find(name)
            if not path:
                raise Error(f"{self.root} has no {name}: ImageNet-32 must be in npz format, not pickled")
            labels = archive_labels(self.root / path, side)
            samples = self.test if name == TEST_ARCHIVE else self.train
            samples += [LabelledImage(path, label, index=index) for index, label in enumerate(labels)]

    def _add_images(self) -> None:
        top = self._by_folder(sorted(self._walk("", [self.root.resolve()])), depth=0)
        train, test = _split_folders(top)
        if train and test:
            self._add_split_folders(top, train, test)
            return
        # A lone folder train/ may be a class, as in bus/, car/, train/.
        if train and (len(top) == 1 or all(path.count("/") > 1 for path in top[train])):
            raise Error(
                f"{self.root} has a folder {train}, but no images in val or test; --from {self.root / train} splits it"
            )
        for samples in self._label(top, self.root, depth=1):
            self.train += [sample for count, sample in enumerate(samples, 1) if count % 10]
            self.test += samples[9::10]
        if not self.test:
            raise self._error(f"{self.root} has no images for testing: no class has ten images")

    def _add_split_folders(self, top: dict[str, list[str]], train: str, test: str) -> None:
        for samples in self._label(self._by_folder(top[train], depth=1), self.root / train, depth=2):
            self.train += samples
        self.left_out[f"folders beside {train} and {test}"] += top.keys() - {train, test}
        labels = {name: label for label, name in enumerate(self.classes)}
        for path, name in self._test_classes(test, top[test]).items():
            if name not in labels:
                raise Error(f"{self.root / path} is of class {name!r}, which has no training images")
            self.test.append(LabelledImage(path, labels[name]))
        if not self.test:
            raise self._error(
                f"{self.root} has no images for testing: {self.root / test} needs the same class folders as {train}"
            )

    def _label(self, by_class: dict[str, list[str]], folder: Path, depth: int) -> list[list[LabelledImage]]:
        """Sets `classes` and `groups`, and returns the samples of each class. Group folders are at `depth`."""
        if not by_class:
            raise self._error(f"{folder} has no class folders with images")
        all_paths = itertools.chain(*by_class.values())
        group_names = {path: path.split("/")[depth] for path in all_paths if path.count("/") > depth}
        self.classes = list(by_class)
        self.groups = sorted(set(group_names.values()))
        numbers = {name: number for number, name in enumerate(self.groups)}
        group_ids = {path: numbers[name] for path, name in group_names.items()}
        samples = []
        for label, paths in enumerate(by_class.values()):
            samples.append([LabelledImage(path, label, group_ids.get(path, -1)) for path in paths])
        return samples

    def _walk(self, prefix: str, ancestors: list[Path]) -> list[str]:
        """Returns the images below root/prefix. Follows links, except those that lead back up."""
        images = []
        for entry in list(os.scandir(self.root / prefix)):
            path = prefix + entry.name
            suffix = os.path.splitext(entry.name)[1].lower()
            if entry.name.startswith((".", "~$")) or entry.name.lower() in SYSTEM_NAMES:
                self.left_out["hidden or system files and folders"].append(path)
            elif entry.is_symlink() and not os.path.exists(entry):
                self.left_out["broken links"].append(path)
            elif entry.is_dir():
                images += self._enter(path, ancestors)
            elif entry.is_file() and suffix in SUFFIXES:
                images.append(path)
            elif entry.name != ANNOTATIONS:
                reason = f"other files (*{suffix})" if suffix[1:].isalpha() else "other files"
                self.left_out[reason].append(path)
        return images

    def _enter(self, folder: str, ancestors: list[Path]) -> list[str]:
        real = (self.root / folder).resolve()
        if any(ancestor.is_relative_to(real) for ancestor in ancestors):
            self.left_out["links to an enclosing folder"].append(folder)
            return []
        images = self._walk(f"{folder}/", [*ancestors, real])
        if not images:
            self.left_out["folders without images"].append(folder)
        return images

    def _by_folder(self, paths: list[str], depth: int) -> dict[str, list[str]]:
        """Groups paths by their folder at `depth`, sorted by its name."""
        folders = collections.defaultdict(list)
        for path in paths:
            if path.count("/") > depth:
                folders[path.split("/")[depth]].append(path)
            else:
                self.left_out["images outside the class folders"].append(path)
        return dict(sorted(folders.items()))

    def _test_classes(self, folder: str, paths: list[str]) -> dict[str, str]:
        """Returns {path: name of its class} for the test images."""
        annotations = self.root / folder / ANNOTATIONS
        if not annotations.exists() or not any(path.startswith(f"{folder}/images/") for path in paths):
            return {path: name for name, members in self._by_folder(paths, depth=1).items() for path in members}
        names = {f"{folder}/images/{file}": name for file, name in _read_annotations(annotations).items()}
        present = set(paths)
        self.left_out["annotated images that are missing"] += names.keys() - present
        self.left_out["images without an annotation"] += present - names.keys()
        return {path: name for path, name in names.items() if path in present}


def _split_folders(names: Iterable[str]) -> tuple[str | None, str | None]:
    """Returns the training and the test folder. Longer names must form a pair, such as seg_train and seg_test."""
    folders = {name.lower(): name for name in names}
    for test, train, name in itertools.product(TEST_FOLDERS, TRAIN_FOLDERS, sorted(folders, key=len)):
        if train in name and name.replace(train, test) in folders:
            return folders[name], folders[name.replace(train, test)]
    for train in TRAIN_FOLDERS:
        if train in folders:
            return folders[train], None
    return None, None


def _read_annotations(path: Path) -> dict[str, str]:
    """Returns {file name: class} from Tiny ImageNet's list, which Windows editors may have saved as UTF-16."""
    content = path.read_bytes()
    encoding = "utf-16" if content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) else "utf-8-sig"
    classes = {}
    for line in filter(str.strip, content.decode(encoding, "replace").splitlines()):
        words = line.split()
        if len(words) < 2 or "\0" in line:
            raise Error(f"{path} has the line {line[:60]!a}, expected a file name and a class")
        classes[words[0]] = words[1]
    return classes
