"""A module's state_dict in a result file: --save-model writes it, and load() and --init file:PATH read it.

docs/schema.md describes the format. bench/train/run/saved_model.cc writes the same for the built-in models.
"""

from __future__ import annotations

import collections
import hashlib
import io
import math
import numbers
import os
from collections.abc import Mapping
from typing import TYPE_CHECKING
from urllib.parse import quote, unquote

from skewbench import Error

try:
    import h5py
    import torch

    from skewbench.hdf5_file import create_group, open_hdf5, read_attributes, write_attributes, write_dataset
except ImportError as error:
    raise Error(f"saved models need the package {error.name}; install it, or run `make python` in a clone") from None

if TYPE_CHECKING:
    import pandas

MODELS = "saved_model"
REST = ":rest"  # a dataset with the entries that are not dense tensors. Quoted names have no colon.
LOSS = ":loss"  # a group with the state_dict of a loss module
_NUMPY_TYPES = {
    *(torch.float16, torch.float32, torch.float64, torch.complex64, torch.complex128, torch.bool),
    *(torch.uint8, torch.int8, torch.int16, torch.int32, torch.int64),
}


def load(
    result: str | os.PathLike | pandas.DataFrame | pandas.Series, worker: int | None = None, *, of_loss: bool = False
) -> dict[str, torch.Tensor]:
    """Returns the trained model of a run with --save-model, as a state_dict on the CPU.

    `model.load_state_dict(skewbench.load(result))` gives a task's module the loss of the run's last evaluation. Frozen
    parameters and buffers are included. docs/schema.md has the names and shapes of the built-in models.

    Args:
        result: a result file, or rows of one run from skewbench.train or skewbench.read.
        worker: the number of a worker, after --save-model all. The default is the average of all workers' models,
            whose loss is `loss_of_average`.
        of_loss: return the state_dict of the task's `loss=` instead, if that is a module with a state.

    Raises:
        Error: if the result does not hold that model, or if the rows do not end with its last evaluation.
    """
    path = _result_path(result)
    try:
        with open_hdf5(path, "r") as file:
            group = _model_group(file, worker)
            if hasattr(result, "iloc"):
                _require_last_evaluation(result, file)
            if of_loss and LOSS not in group:
                raise Error(f"the loss of {path} has no parameters or buffers")
            return _read(group[LOSS] if of_loss else group)
    except (OSError, KeyError, RuntimeError) as error:
        raise Error(f"{path} cannot be read as a result: {' '.join(str(error).split())}") from None


def _result_path(result: str | os.PathLike | pandas.DataFrame | pandas.Series) -> str:
    if not isinstance(result, (str, os.PathLike)):
        if not hasattr(result, "iloc"):
            raise Error(f"a result is a file name or rows of skewbench.train, not a {type(result).__name__}")
        if "file" not in result:
            raise Error("these rows name no result file, because they lack the column `file`")
        files = {result["file"]} if result.ndim == 1 else set(result["file"])
        if len(files) != 1:
            raise Error(f"these rows belong to {len(files)} runs; select one, as in rows[rows.case == ...]")
        (result,) = files
    path = os.path.expanduser(result)
    if not os.path.isfile(path):
        raise Error(f"there is no result file {path}")
    if path.endswith((".txt", ".csv")):
        raise Error(f"{path} holds no model; only the file NAME.h5 of a finished run can")
    return path


def _require_last_evaluation(rows: pandas.DataFrame | pandas.Series, file: h5py.File) -> None:
    """Raises Error if the rows describe another model than the file's: an earlier one, or that of a replaced run."""
    if "step" not in rows or "loss_of_average" not in rows:
        return
    if rows.ndim == 1:
        rows = rows.to_frame().T
    last = rows.sort_values("step").iloc[-1]
    step, loss = file["step"][-1], file["loss_of_average"][-1]
    if last["step"] != step:
        raise Error(f"{file.filename} holds only the model after step {step}, but these rows end at {last['step']}")
    if not math.isclose(last["loss_of_average"], loss, rel_tol=1e-9):
        raise Error(
            f"these rows end with the loss {last['loss_of_average']}, but {file.filename} with {loss}; "
            "if the case was trained again, their result is in a folder older-N beside it"
        )


def _model_group(file: h5py.File, worker: int | None) -> h5py.Group:
    if read_attributes(file).get("verdict") == "DIVERGED":
        raise Error(f"{file.filename} holds no model, because its run diverged")
    if MODELS not in file:
        raise Error(f"{file.filename} holds no model; a run stores one with --save-model average")
    if worker is None:
        return file[MODELS]["average"]
    workers = int(file["config"].attrs["workers"])
    if not isinstance(worker, numbers.Integral) or not 0 <= worker < workers:
        raise Error(f"worker must be from 0 to {workers - 1} for {file.filename}, not {worker!r}")
    if f"worker{worker:d}" not in file[MODELS]:
        raise Error(f"{file.filename} holds only the averaged model; --save-model all stores every worker's")
    return file[MODELS][f"worker{worker:d}"]


def _read(group: h5py.Group) -> dict[str, torch.Tensor]:
    state = collections.OrderedDict()
    for name in group:
        if name in (REST, LOSS):
            continue
        dataset = group[name]
        tensor = torch.as_tensor(dataset[...])
        is_bfloat16 = read_attributes(dataset).get("dtype") == "torch.bfloat16"
        state[unquote(name)] = tensor.bfloat16() if is_bfloat16 else tensor
    if REST in group:
        others, versions = _unpack(group[REST][...].tobytes())
        state.update(others)
        vars(state)["_metadata"] = versions  # where load_state_dict() looks
    return state


def _is_dense(value: object) -> bool:
    if not isinstance(value, torch.Tensor):
        return False
    if type(value) not in (torch.Tensor, torch.nn.Parameter) or value.layout != torch.strided:
        return False
    return value.dtype in _NUMPY_TYPES or value.dtype == torch.bfloat16


def _pack_rest(state: Mapping) -> bytes:
    """Returns the entries that are not dense tensors, and the layers' versions, which load_state_dict() reads."""
    others = {name: value for name, value in state.items() if not _is_dense(value)}
    packed = io.BytesIO()
    torch.save((others, getattr(state, "_metadata", None)), packed)
    return packed.getvalue()


def _unpack(packed: bytes) -> tuple[dict, dict | None]:
    return torch.load(io.BytesIO(packed), map_location="cpu", weights_only=True)  # a file must not run code


def require_savable(module: torch.nn.Module, prefix: str, statistics: set[str]) -> None:
    """Raises Error unless load() could restore a module. `statistics` names the buffers that training changes."""
    state = module.state_dict(prefix=prefix and f"{prefix}.")
    for name in sorted(statistics - state.keys()):
        if not prefix and not name.startswith("loss."):
            raise Error(f"--save-model: training changes {name}, so register it as a buffer with a first value")
    for name, value in state.items():
        if _is_dense(value):
            continue
        try:
            _unpack(_pack_rest({name: value}))
        except Exception:  # an object's own __reduce__ may raise anything
            raise Error(
                f"--save-model: {name} in the state_dict is a {type(value).__name__} that only code could restore; "
                "use tensors, numbers, strings, lists and dicts"
            ) from None


class Writer:
    """Adds models to an unfinished result file. Equal tensors, such as frozen and tied ones, are stored once."""

    def __init__(self, path: str) -> None:
        self._path = path
        self._stored: dict[tuple, str] = {}  # the names of datasets, by their content

    def write(self, name: str, modules: dict[str, torch.nn.Module]) -> None:
        """Adds the group `name` for the modules {"": model, "loss": loss, if it is one}. Raises Error if that fails."""
        model = modules[""].state_dict()
        loss = modules["loss"].state_dict() if "loss" in modules else None
        try:
            with open_hdf5(self._path, "r+") as file:
                group = self._write_group(file, name, model)
                if loss:
                    self._write_group(group, LOSS, loss)
        except (OSError, RuntimeError) as error:
            raise Error(f"cannot write {name}: {' '.join(str(error).split())}") from None

    def _write_group(self, parent: h5py.Group, name: str, state: Mapping) -> h5py.Group:
        group = create_group(parent, name)
        for key, value in state.items():
            if _is_dense(value):
                self._write_tensor(group, quote(key, safe=""), value)
        self._write_tensor(group, REST, torch.frombuffer(bytearray(_pack_rest(state)), dtype=torch.uint8))
        return group

    def _write_tensor(self, group: h5py.Group, name: str, tensor: torch.Tensor) -> None:
        dtype = str(tensor.dtype)
        tensor = tensor.detach().cpu().contiguous()
        values = (tensor.float() if tensor.dtype == torch.bfloat16 else tensor).numpy()
        content = dtype, values.shape, hashlib.sha256(values.tobytes()).digest()
        if content in self._stored:
            group[name] = group[self._stored[content]]  # a hard link
            return
        dataset = write_dataset(group, name, values)
        write_attributes(dataset, dtype=dtype)
        self._stored[content] = dataset.name


def start_from(path: str, model: torch.nn.Module, loss: object) -> None:
    """Gives a task's modules the averaged model of a result. Raises Error if it has none, or another one."""
    parts = [(model, False)]
    if isinstance(loss, torch.nn.Module) and any(tensor.requires_grad for tensor in loss.parameters()):
        parts.append((loss, True))
    for module, is_loss in parts:
        try:
            module.load_state_dict(load(path, of_loss=is_loss))
        except Error as error:
            raise Error(f"--init: {error}") from None
        except RuntimeError as error:
            first_difference = str(error).split("\n\t")[:2][-1].strip()
            raise Error(f"--init: {path} holds another model: {first_difference[:200]}") from None
        for name, tensor in module.named_parameters():
            if tensor.requires_grad and not tensor.isfinite().all():
                position = (~tensor.isfinite()).nonzero()[0].tolist()
                raise Error(f"--init: {name} of {path} is not finite at {position}")
