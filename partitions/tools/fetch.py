"""Downloads a public dataset, verifies its checksums and puts it where the programs look for it (make data)."""

import argparse
import collections
import hashlib
import http.client
import os
import pickle
import shutil
import signal
import sys
import tarfile
import tempfile
import urllib.request
from pathlib import Path

AUTHORS = "https://www.cs.toronto.edu/~kriz"

# `archives`: MD5 of the binary and of the Python version, as published at AUTHORS/cifar.html.
# `batches`: SHA-1 of NAME.bin, as MXNet's Gluon lists it, and MD5 of the pickled NAME, as torchvision lists it.
DataSet = collections.namedtuple("DataSet", "folder archives label_keys batches")
SETS = {
    "cifar10": DataSet(
        "cifar-10",
        ("c32a1d4ab5d03f1284b67883e8d87530", "c58f30108f718f92721af3b95e74349a"),
        ["labels"],
        {
            "data_batch_1": ("aadd24acce27caa71bf4b10992e9e7b2d74c2540", "c99cafc152244af753f735de768cd75f"),
            "data_batch_2": ("c0ba65cce70568cd57b4e03e9ac8d2a5367c1795", "d4bba439e000b95fd0a9bffe97cbabec"),
            "data_batch_3": ("1dd00a74ab1d17a6e7d73e185b69dbf31242f295", "54ebc095f3ab1f0389bbae665268c751"),
            "data_batch_4": ("aab85764eb3584312d3c7f65fd2fd016e36a258e", "634d18415352ddfa80567beed471001a"),
            "data_batch_5": ("26e2849e66a845b7f1e4614ae70f4889ae604628", "482c414d41f54cd18b22e5b47cb7c3cb"),
            "test_batch": ("67eb016db431130d61cd03c7ad570b013799c88c", "40351d587109b95175f43aff81a1287e"),
        },
    ),
    "cifar100": DataSet(
        "cifar-100",
        ("03b5dce01913d631647c71ecec9e9cb8", "eb9058c3a382ffc7106e4002c42a8d85"),
        ["coarse_labels", "fine_labels"],
        {
            "train": ("e207cd2e05b73b1393c74c7f5e7bea451d63e08e", "16019d7e3df5f24257cddd939b257f8d"),
            "test": ("8fb6623e830365ff53cf14adec797474f5478006", "f0ef6b0ae62326f3e7ffdfab6717acfc"),
        },
    ),
}


class FetchError(Exception):
    """An error whose message is shown to the user."""


def user_folder():
    """Returns the per-user entry of dataset_places() in data_folder.h."""
    base = Path(os.environ.get("XDG_DATA_HOME", ""))
    return (base if base.is_absolute() else Path.home() / ".local/share") / "skewbench/datasets"


def verify(name, blocks, algorithm, *published):
    """Raises FetchError unless the concatenated `blocks` have one of the published checksums."""
    checksum = hashlib.new(algorithm, usedforsecurity=False)
    for block in blocks:
        checksum.update(block)
    if checksum.hexdigest() not in published:
        raise FetchError(
            f"{name} has the {algorithm.upper()} checksum {checksum.hexdigest()}, not the published {' or '.join(published)}"
        )


def download(url, file):
    """Copies `url` to an open file."""
    print(f"downloading {url}", flush=True)
    try:
        with urllib.request.urlopen(url, timeout=60) as response:
            shutil.copyfileobj(response, file)
            if file.tell() < (length := int(response.headers.get("Content-Length", 0))):
                raise OSError(f"the connection closed after {file.tell()} of {length} bytes")
    except (OSError, ValueError, http.client.HTTPException) as error:
        raise FetchError(
            f"the download of {url} failed: {getattr(error, 'reason', error)}; retry, or pass a copy as FROM=FILE"
        ) from None
    file.seek(0)


def archive_batches(dataset, name, file):
    """Verifies an open archive and yields (path, content) of its batches."""
    verify(name, iter(lambda: file.read(1 << 20), b""), "md5", *dataset.archives)
    file.seek(0)
    with tarfile.open(fileobj=file) as archive:
        for member in archive:
            if member.isfile() and Path(member.name).name.removesuffix(".bin") in dataset.batches:
                yield Path(member.name), archive.extractfile(member).read()


def batches(dataset, source, mirror=None, scratch=None):
    """Yields (path, content) of each batch in a folder, in an archive or, without a `source`, in a download into `scratch`."""
    if source is None:
        url = f"{mirror.rstrip('/')}/{dataset.folder}-binary.tar.gz"
        with tempfile.TemporaryFile(dir=scratch) as file:
            download(url, file)
            yield from archive_batches(dataset, url, file)
    elif source.is_dir():
        for name in dataset.batches:
            patterns = (
                f"{below}{name}{suffix}" for suffix in (".bin", "") for below in ("", "[cC]*/", "[cC]*/cifar*/")
            )
            if not (
                path := next(
                    (path for pattern in patterns for path in sorted(source.glob(pattern)) if path.is_file()), None
                )
            ):
                raise FetchError(
                    f"{source} has neither {name}.bin nor {name}; FROM= takes an archive or the folder unpacked from it"
                )
            yield path, path.read_bytes()
    else:
        with source.open("rb") as file:
            yield from archive_batches(dataset, source, file)


def binary_records(dataset, path, content):
    """Verifies a batch and returns it in the binary format. Unpickling can run code, so the checksum comes first."""
    binary, pickled = dataset.batches[path.stem]
    if path.suffix:
        verify(path, [content], "sha1", binary)
        return content
    verify(path, [content], "md5", pickled)
    batch = pickle.loads(content, encoding="latin1")
    return b"".join(
        bytes(labels) + image.tobytes()
        for image, *labels in zip(batch["data"], *(batch[key] for key in dataset.label_keys))
    )


def fetch(name, source, mirror, into):
    """Installs a dataset atomically and prints its location."""
    if name not in SETS:
        raise FetchError(
            f"DATASET must be {' or '.join(SETS)}"
            + f", not '{name}'; see partitions/datasets.md for others" * bool(name)
        )
    dataset = SETS[name]
    target = Path(into or user_folder()) / dataset.folder
    if is_present := target.exists() and any(target.iterdir()):
        try:
            for path, content in batches(dataset, target):
                binary_records(dataset, path, content)
                if not path.suffix:
                    raise FetchError(f"{path} is the Python version, which FROM= converts")
        except (FetchError, OSError) as error:
            raise FetchError(f"{target} cannot be used ({error}): move it away and try again") from None
    else:
        target.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(prefix=".partial-", dir=target.parent) as private:
            staged = Path(private) / dataset.folder  # gets the user's usual permissions
            staged.mkdir()
            for path, content in batches(dataset, source, mirror, private):
                (staged / f"{path.stem}.bin").write_bytes(binary_records(dataset, path, content))
            staged.rename(target)
    options = f"--dataset {name}" + (f" --data {into}" if into else "")
    print(f"{name} is {'already ' * is_present}in {target}, with its checksums verified; {options} finds it there")


def main(arguments):
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("dataset", help=" or ".join(SETS))
    parser.add_argument(
        "--from", dest="source", help="local archive or unpacked folder to install (binary or Python version)"
    )
    parser.add_argument("--mirror", help=f"URL of the folder with the archives [{AUTHORS}]")
    parser.add_argument("--into", help=f"folder to install datasets in [{user_folder()}]".replace("%", "%%"))
    options = parser.parse_args(arguments)
    try:
        fetch(
            options.dataset,
            Path(os.path.expanduser(options.source)) if options.source else None,
            options.mirror or AUTHORS,
            options.into,
        )
    except FetchError as error:
        sys.exit(f"data: {error}")
    except OSError as error:
        sys.exit(f"data: {error.filename or user_folder()}: {error.strerror or error}")
    except KeyboardInterrupt:
        sys.exit(130)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    sys.stdout.reconfigure(errors="backslashreplace")
    main(sys.argv[1:])
