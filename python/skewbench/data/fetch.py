"""Downloads a public dataset, verifies its checksums and puts it where the programs look for it."""

from __future__ import annotations

import gzip
import hashlib
import http.client
import os
import pickle
import re
import tempfile
import urllib.request
import zlib
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import rich.progress

from skewbench import Error
from skewbench.data import archives

CIFAR_AUTHORS = "https://www.cs.toronto.edu/~kriz"
ALGORITHMS = {32: "md5", 40: "sha1", 64: "sha256"}  # by the length of a checksum


@dataclass
class Dataset:
    """A public dataset and its checksums."""

    folder: str  # below the folder of all datasets
    mirror: str
    archive: str  # below the mirror
    archive_checksums: tuple[str, ...]  # of the download, and of CIFAR's Python version
    files: dict[str, str]  # {name: checksum}
    pickled: dict[str, str] = field(default_factory=dict)  # {name without .bin: checksum} of CIFAR's Python version
    label_keys: tuple[str, ...] = ()  # in a pickled batch

    def installed_name(self, path: Path) -> str | None:
        """Returns the one of `files` that a plain, compressed or pickled file holds, if any."""
        name = _plain_name(path)
        if name in self.pickled:
            name += ".bin"
        return name if name in self.files else None


def _plain_name(path: Path) -> str:
    """Some unpackers turn train-images-idx3-ubyte.gz into train-images.idx3-ubyte."""
    return re.sub(r"\.(gz|bz2|xz|zip)$", "", path.name).replace(".idx", "-idx")


# CIFAR: the authors publish the checksums of the archives, MXNet's Gluon those of the binary batches, and torchvision
# those of the pickled ones. Fashion-MNIST: computed from Debian's package and its unzipped files.
DATASETS = {
    "fashion_mnist": Dataset(
        folder="fashion-mnist",
        mirror="https://deb.debian.org/debian",
        archive="pool/main/d/dataset-fashion-mnist/dataset-fashion-mnist_0.0~git20200523.55506a9-1_all.deb",
        archive_checksums=("39e172fe32dd318ebb3e512220c3beea2fa47d7e20bab348fb4e0922d6beefc0",),
        files={
            "train-images-idx3-ubyte": "b9bd999c0106c9b8b4b0cefce58c9a6060f27095",
            "train-labels-idx1-ubyte": "4bccf37222e01638381eaa326bf730337a597267",
            "t10k-images-idx3-ubyte": "880056926db704f9f713097915f99da346f5b1d1",
            "t10k-labels-idx1-ubyte": "958122e8b4b97fd4e71eca2d08ef754ed77c3ad9",
        },
    ),
    "cifar10": Dataset(
        folder="cifar-10",
        mirror=CIFAR_AUTHORS,
        archive="cifar-10-binary.tar.gz",
        archive_checksums=("c32a1d4ab5d03f1284b67883e8d87530", "c58f30108f718f92721af3b95e74349a"),
        files={
            "data_batch_1.bin": "aadd24acce27caa71bf4b10992e9e7b2d74c2540",
            "data_batch_2.bin": "c0ba65cce70568cd57b4e03e9ac8d2a5367c1795",
            "data_batch_3.bin": "1dd00a74ab1d17a6e7d73e185b69dbf31242f295",
            "data_batch_4.bin": "aab85764eb3584312d3c7f65fd2fd016e36a258e",
            "data_batch_5.bin": "26e2849e66a845b7f1e4614ae70f4889ae604628",
            "test_batch.bin": "67eb016db431130d61cd03c7ad570b013799c88c",
        },
        pickled={
            "data_batch_1": "c99cafc152244af753f735de768cd75f",
            "data_batch_2": "d4bba439e000b95fd0a9bffe97cbabec",
            "data_batch_3": "54ebc095f3ab1f0389bbae665268c751",
            "data_batch_4": "634d18415352ddfa80567beed471001a",
            "data_batch_5": "482c414d41f54cd18b22e5b47cb7c3cb",
            "test_batch": "40351d587109b95175f43aff81a1287e",
        },
        label_keys=("labels",),
    ),
    "cifar100": Dataset(
        folder="cifar-100",
        mirror=CIFAR_AUTHORS,
        archive="cifar-100-binary.tar.gz",
        archive_checksums=("03b5dce01913d631647c71ecec9e9cb8", "eb9058c3a382ffc7106e4002c42a8d85"),
        files={
            "train.bin": "e207cd2e05b73b1393c74c7f5e7bea451d63e08e",
            "test.bin": "8fb6623e830365ff53cf14adec797474f5478006",
        },
        pickled={"train": "16019d7e3df5f24257cddd939b257f8d", "test": "f0ef6b0ae62326f3e7ffdfab6717acfc"},
        label_keys=("coarse_labels", "fine_labels"),
    ),
}


def user_folder() -> Path:
    """Returns the user's own folder of datasets, as dataset_places() of data_folder.h does."""
    base = Path(os.environ.get("XDG_DATA_HOME", ""))
    if not base.is_absolute():
        base = Path.home() / ".local/share"
    return base / "skewbench/datasets"


def is_installed(dataset: Dataset, target: Path) -> bool:
    """Returns whether the folder `target` holds the dataset. Raises Error if it holds anything else."""
    if not target.exists() or not any(target.iterdir()):
        return False
    try:
        for path, content in _installed_files(dataset, target):
            if path.name in dataset.pickled:
                raise Error(f"{path} is the Python version, which --from converts")
            _verified_content(dataset, path, gzip.decompress(content) if path.suffix == ".gz" else content)
    except (Error, OSError, EOFError, zlib.error) as error:
        raise Error(f"{target} cannot be used ({error}): move it away and try again") from None
    return True


def install(dataset: Dataset, target: Path, source: Path | None = None, mirror: str | None = None) -> None:
    """Creates the folder `target` atomically, from a local archive or folder, or else from a download.

    Only the checksums of the dataset's own files count, whatever they are packed in. Raises Error if one is wrong.
    """
    target.parent.mkdir(parents=True, exist_ok=True)
    if source is None:
        files = _downloaded_files(dataset, f"{(mirror or dataset.mirror).rstrip('/')}/{dataset.archive}")
    elif source.is_dir():
        files = _verified_files(dataset, source, archives.files_in_folder(source, dataset.installed_name))
    else:
        files = _verified_files(dataset, source, archives.files_in(source, source.read_bytes(), dataset.installed_name))
    with tempfile.TemporaryDirectory(prefix=".partial-", dir=target.parent) as private:
        staged = Path(private) / target.name  # gets the user's usual permissions
        staged.mkdir()
        for name, content in files.items():
            (staged / name).write_bytes(content)
        try:
            staged.rename(target)
        except OSError:
            if not is_installed(dataset, target):  # by a second command
                raise


def _download(url: str) -> bytes:
    print(f"downloading {url}", flush=True)
    content = bytearray()
    try:
        with urllib.request.urlopen(url, timeout=60) as response:
            length = int(response.headers.get("Content-Length", 0))
            with rich.progress.wrap_file(response, length, description="") as reader:
                for block in iter(lambda: reader.read(1 << 16), b""):
                    content += block
        if len(content) < length:
            raise OSError(f"the connection closed after {len(content)} of {length} bytes")
    except (OSError, ValueError, http.client.HTTPException) as error:
        reason = getattr(error, "reason", error)
        raise Error(f"the download of {url} failed: {reason}; try again, or pass a copy with --from") from None
    return bytes(content)


def _verified_files(dataset: Dataset, source: Path | str, candidates: archives.Files) -> dict[str, bytes]:
    """Returns {name: content} of all files. Skips others of the same name, such as MNIST's, by their checksums."""
    verified = {}
    errors: dict[str | None, Error] = {}  # under None: a broken archive
    for path, content in candidates:
        name = dataset.installed_name(path)
        if isinstance(content, Error):
            errors.setdefault(name, content)
        elif name and name not in verified:
            try:
                verified[name] = _verified_content(dataset, path, content)
            except Error as error:
                errors.setdefault(name, error)
        if len(verified) == len(dataset.files):
            return verified
    missing = next(name for name in dataset.files if name not in verified)
    not_found = Error(f"{source} has no {missing}; --from takes an archive or a folder with all files of the dataset")
    raise errors.get(missing) or errors.get(None) or not_found


def _downloaded_files(dataset: Dataset, url: str) -> dict[str, bytes]:
    content = _download(url)
    try:
        return _verified_files(dataset, url, archives.files_in(Path(dataset.archive), content, dataset.installed_name))
    except Error:
        _verify(url, content, *dataset.archive_checksums)  # a wrong download gets the clearer error
        raise


def _installed_files(dataset: Dataset, folder: Path) -> Iterator[tuple[Path, bytes]]:
    """Looks where the programs do: in the folder itself, and in the subfolders of archives and torchvision."""
    candidates = []
    for pattern in ("*", "[cCfF]*/*", "[cC]*/cifar*/*", "raw/*", "[fF]*/raw/*"):
        candidates += sorted(path for path in folder.glob(pattern) if path.is_file())
    candidates.sort(key=lambda path: path.name in dataset.pickled)  # the binary version first
    for name in dataset.files:
        found = [path for path in candidates if dataset.installed_name(path) == name]
        if not found:
            raise Error(f"{folder} has no {name}")
        yield found[0], found[0].read_bytes()


def _verified_content(dataset: Dataset, path: Path, content: bytes) -> bytes:
    """Returns a file in the format that the programs read. Unpickling can run code, so the checksum comes first."""
    if _plain_name(path) in dataset.pickled:
        _verify(path, content, dataset.pickled[_plain_name(path)])
        batch = pickle.loads(content, encoding="latin1")
        labels = zip(*(batch[key] for key in dataset.label_keys))
        return b"".join(bytes(label) + image.tobytes() for label, image in zip(labels, batch["data"]))
    _verify(path, content, dataset.files[_plain_name(path)])
    return content


def _verify(name: Path | str, content: bytes, *expected: str) -> None:
    algorithm = ALGORITHMS[len(expected[0])]
    checksum = hashlib.new(algorithm, content, usedforsecurity=False).hexdigest()
    if checksum not in expected:
        raise Error(f"{name} has the {algorithm.upper()} checksum {checksum}, not {' or '.join(expected)}")
