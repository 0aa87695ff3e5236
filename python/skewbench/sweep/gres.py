"""Slurm's generic resources. sbatch keeps only the last --gres, so a job must name them all in one."""

from __future__ import annotations

import re
import shlex
from dataclasses import dataclass

GPU_TYPE = re.compile(r"[A-Za-z0-9][\w.+-]*", re.ASCII)  # h100, or 1g.10gb for MIG
_OPTION = re.compile(r"--gres(=|$)")
_OTHER_GPU_OPTION = re.compile(r"--gpus|-G")


@dataclass
class Request:
    """A cluster file's `sbatch` list, split into its generic resources and the rest."""

    resources: list[str]  # NAME[:TYPE][:COUNT]
    other_options: list[str]
    gpu_option: str  # the resource or the other option that asks for GPUs, or ""

    @property
    def gpus(self) -> int:
        """The number of GPUs per node among the resources."""
        counts = [resource.rpartition(":")[2] for resource in self.resources if _name(resource) == "gpu"]
        return sum(int(count) if count.isdecimal() else 1 for count in counts)

    @property
    def has_other_resources(self) -> bool:
        return any(_name(resource) != "gpu" for resource in self.resources)

    def options(self, gpus: int, gpu_type: str) -> list[str]:
        """Returns the one --gres of a job, if it needs any. It gets `gpus` per node, unless the list asks for GPUs."""
        resources = list(self.resources)
        if gpus and not self.gpu_option:
            resources.insert(0, f"gpu:{gpu_type}:{gpus}" if gpu_type else f"gpu:{gpus}")
        if len(resources) > 1:
            resources = [resource for resource in resources if resource.lower() != "none"]
        return [f"--gres={shlex.quote(','.join(resources))}"] if resources else []


def read_request(sbatch: list[str]) -> Request:
    """Splits an `sbatch` list. A later --gres replaces the resources of the same name."""
    request = Request([], [], "")
    for line in sbatch:
        words = iter(shlex.split(line, comments=True))
        others, has_gres = [], False
        for word in words:
            if not _OPTION.match(word):
                others.append(word)
                continue
            has_gres = True
            named = list(filter(None, (word.partition("=")[2] or next(words, "")).split(",")))
            request.resources = [old for old in request.resources if _name(old) not in map(_name, named)] + named
        if others or not has_gres:
            request.other_options.append(shlex.join(others) if has_gres else line)
        request.gpu_option = next(filter(_OTHER_GPU_OPTION.match, others), request.gpu_option)
    for resource in request.resources:
        if _name(resource) == "gpu":
            request.gpu_option = f"--gres={resource}"
    return request


def _name(resource: str) -> str:
    return resource.partition(":")[0].removeprefix("gres/")
