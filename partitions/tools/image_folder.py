"""Lists the images of a folder with their classes and groups.

    train/CLASS/*, val/CLASS/* (or test/)                         ImageNet, with its validation images in class folders
    train/CLASS/images/*, val/images/*, val/val_annotations.txt   Tiny ImageNet
    CLASS/*                                                       photographs: every tenth of a class is a test image
    train_data_batch_1.npz to _10.npz, val_data.npz               ImageNet-32, also one folder further down

A folder inside a class folder names a group, such as a user or a place.
"""

import codecs
import collections
import itertools
import os
from pathlib import Path

from skewbench.partitions.tools.image_pixels import ARCHIVE_CLASSES, SUFFIXES, DataError, archive_labels

TRAIN_FOLDERS, TEST_FOLDERS = ("train", "training"), ("val", "valid", "validation", "test", "testing")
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

# `path` is relative to the folder. `index` is the position in an archive, or None if the file is the image.
Sample = collections.namedtuple("Sample", "path label group index", defaults=(-1, None))


def _split_folders(names):
    """Returns the training and test folders, each None if absent. Longer names must form a pair, such as seg_train and seg_test."""
    folders = {name.lower(): name for name in names}
    for test, train, name in itertools.product(TEST_FOLDERS, TRAIN_FOLDERS, sorted(folders, key=len)):
        if train in name and name.replace(train, test) in folders:
            return folders[name], folders[name.replace(train, test)]
    return next((folders[name] for name in TRAIN_FOLDERS if name in folders), None), None


class ImageFolder:
    """Holds the sorted names `classes` and `groups`, the Samples `train` and `test`, and the paths `left_out` by reason."""

    def __init__(self, root, archive_side):
        if not root.is_dir():
            raise DataError(f"there is no folder {root}")
        self.root, self.groups, self.train, self.test, self.left_out = root, [], [], [], collections.defaultdict(list)
        if not self._add_archives(archive_side):
            self._add_images()

    def _add_archives(self, side):
        names = [f"train_data_batch_{number}.npz" for number in range(1, 11)] + ["val_data.npz"]
        folders = ["", *sorted(name for name in os.listdir(self.root) if not name.startswith("."))]

        def find(name):
            return next(
                (os.path.join(folder, name) for folder in folders if os.path.isfile(self.root / folder / name)), None
            )

        if not any(find(name) or find(Path(name).stem) for name in (names[0], names[-1])):
            return False
        self.classes = [str(label + 1) for label in range(ARCHIVE_CLASSES)]
        for name in names:
            if not (path := find(name)):
                raise DataError(f"{self.root} has no {name}: ImageNet-32 must be in npz format, not pickled")
            samples = self.test if name == names[-1] else self.train
            samples += [
                Sample(path, label, index=index) for index, label in enumerate(archive_labels(self.root / path, side))
            ]
        return True

    def _walk(self, prefix, ancestors):
        """Returns the images below root/prefix. Follows links, except those that lead back up."""
        images = []
        for entry in list(os.scandir(self.root / prefix)):
            path, suffix = prefix + entry.name, os.path.splitext(entry.name)[1].lower()
            if entry.name.startswith((".", "~$")) or entry.name.lower() in SYSTEM_NAMES:
                self.left_out["hidden or system files and folders"].append(path)
            elif entry.is_symlink() and not os.path.exists(entry):
                self.left_out["broken links"].append(path)
            elif entry.is_dir():
                real = Path(entry).resolve()
                if any(ancestor.is_relative_to(real) for ancestor in ancestors):
                    self.left_out["links to an enclosing folder"].append(path)
                elif found := self._walk(path + "/", [*ancestors, real]):
                    images += found
                else:
                    self.left_out["folders without images"].append(path)
            elif entry.is_file() and suffix in SUFFIXES:
                images.append(path)
            elif entry.name != "val_annotations.txt":
                self.left_out[f"other files (*{suffix})" if suffix[1:].isalpha() else "other files"].append(path)
        return images

    def _by_folder(self, paths, depth):
        folders = collections.defaultdict(list)
        for path in paths:
            parts = path.split("/")
            (
                folders[parts[depth]] if len(parts) > depth + 1 else self.left_out["images outside the class folders"]
            ).append(path)
        return dict(sorted(folders.items()))

    def _add_images(self):
        top = self._by_folder(sorted(self._walk("", [self.root.resolve()])), 0)
        train, test = _split_folders(top)
        if train and not test:
            if len(top) == 1 or all(path.count("/") > 1 for path in top[train]):
                raise DataError(
                    f"{self.root} has a folder {train}, but no images in val or test; --from {self.root / train} splits it"
                )
            train = None  # a class, as in bus/, car/, train/
        classes, depth = (self._by_folder(top[train], 1), 2) if train else (top, 1)
        if not classes:
            raise DataError(
                "; ".join([f"{self.root / (train or '')} has no class folders with images", *self.omissions()])
            )
        group_of = {
            path: path.split("/")[depth] for paths in classes.values() for path in paths if path.count("/") > depth
        }
        self.classes, self.groups = list(classes), sorted(set(group_of.values()))
        labels, groups = ({name: number for number, name in enumerate(names)} for names in (self.classes, self.groups))
        for name, paths in classes.items():
            for count, path in enumerate(paths, 1):
                (self.train if train or count % 10 else self.test).append(
                    Sample(path, labels[name], groups.get(group_of.get(path), -1))
                )
        if train:
            self.left_out[f"folders beside {train} and {test}"] += top.keys() - {train, test}
            for path, name in self._test_classes(test, top[test]):
                if name not in labels:
                    raise DataError(f"{self.root / path} is of class {name!r}, which has no training images")
                self.test.append(Sample(path, labels[name]))
        if not self.test:
            reason = (
                f"{self.root / test} needs the same class folders as {train}" if train else "no class has ten images"
            )
            raise DataError("; ".join([f"{self.root} has no images for testing: {reason}", *self.omissions()]))

    def _test_classes(self, folder, paths):
        """Returns (path, class name) of each test image."""
        annotations = self.root / folder / "val_annotations.txt"
        if not annotations.exists() or not any(path.startswith(f"{folder}/images/") for path in paths):
            return [(path, name) for name, members in self._by_folder(paths, 1).items() for path in members]
        data = annotations.read_bytes()
        text = data.decode(
            "utf-16" if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) else "utf-8-sig", "replace"
        )
        names, present = {}, set(paths)
        for line in filter(str.strip, text.splitlines()):
            if len(words := line.split()) < 2 or "\0" in line:
                raise DataError(f"{annotations} has the line {line[:60]!a}, expected a file name and a class")
            names[f"{folder}/images/{words[0]}"] = words[1]
        self.left_out["annotated images that are missing"] += names.keys() - present
        self.left_out["images without an annotation"] += present - names.keys()
        return [(path, name) for path, name in names.items() if path in present]

    def omissions(self):
        """Returns a line for each kind of entry that was left out, with a count and an example."""
        return [
            f"left out: {len(paths)} {reason}, such as {min(paths)}"
            for reason, paths in sorted(self.left_out.items())
            if paths
        ]
