"""Tests of `make python`, with small modules in the place of PyTorch and packages from a local folder."""

import re
import shutil
import sys
import zipfile

import pytest

from tools.setup import python_setup


def write_wheel(folder, name, version, needs=""):
    """Writes a package whose module prints its name and version."""
    info = f"{name}-{version}.dist-info"
    with zipfile.ZipFile(folder / f"{name}-{version}-py3-none-any.whl", "w") as wheel:
        wheel.writestr(f"{name}.py", f"print('{name} {version}')")
        wheel.writestr(f"{info}/METADATA", f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n{needs}")
        wheel.writestr(f"{info}/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\n")
        wheel.writestr(f"{info}/RECORD", "")


def test_packages_are_added_once_and_none_is_replaced(clone, call, path_with_gpu, monkeypatch):
    monkeypatch.setenv("PATH", path_with_gpu("No devices were found"))
    pytest.importorskip("ensurepip")
    write_wheel(clone, "torch", 1, "Requires-Dist: nvidia-cudnn\n")
    write_wheel(clone, "pandas", 2, "Requires-Dist: numpy>=2\n")
    for name, version in (("pandas", 1), ("numpy", 1), ("numpy", 2)):
        write_wheel(clone, name, version)
    for name, wanted in (("requirements", "numpy==1"), ("pytorch", "torch==1"), ("pytorch_tasks", "pandas")):
        (clone / f"tools/setup/{name}.txt").write_text(wanted)
    call("make", "python", f"PYTHON3={sys.executable}", PIP_NO_INDEX="1", PIP_FIND_LINKS=clone.as_uri())
    assert "installing" not in call("make", "python", PIP_NO_INDEX="1")
    assert call("build/bin/python", "-c", "import skewbench, torch, numpy, pandas") == "torch 1\nnumpy 1\npandas 1\n"

    # With a GPU, NVIDIA's libraries replace the stubs. An old driver gets another build.
    write_wheel(clone, "nvidia_cudnn", 9)
    stub = next(clone.glob("build/venv/lib/*/site-packages")) / "nvidia/cu13/lib/libcudnn.so.9"
    stub.parent.mkdir(parents=True)
    stub.symlink_to("none.so")
    for driver, version in (("580.65.06", "1"), ("550.54.15", f"{python_setup.CUDA_12_RELEASE}+cu126")):
        write_wheel(clone, "torch", version, "Requires-Dist: nvidia-cudnn\n")
        path = path_with_gpu("7.5", driver)
        assert "cannot use the GPU" in call(
            "make", "python", PATH=path, PIP_NO_INDEX="1", PIP_FIND_LINKS=clone.as_uri()
        )
        assert call("build/bin/python", "-c", "import torch, nvidia_cudnn") == f"torch {version}\nnvidia_cudnn 9\n"
        assert not stub.is_symlink()


@pytest.mark.parametrize(
    "architecture, installed, wanted",
    [("", "", ""), ("", "CUDA 13", "CUDA 13"), ("8.0", "", "CUDA 13"), ("70 90", "", "CUDA 12")],
)
def test_a_login_node_follows_cuda_arch_and_keeps_gpu_support(monkeypatch, architecture, installed, wanted):
    monkeypatch.setattr(python_setup, "query_gpus", lambda _: [])
    monkeypatch.setenv("CUDA_ARCH", architecture)
    assert python_setup.cuda_version(installed) == wanted


@pytest.mark.parametrize(
    "architecture, installed, warns",
    [("70 120", "", True), ("120", "CUDA 12", True), ("120", "", False), ("70 90", "", False), ("", "CUDA 12", False)],
)
def test_a_gpu_that_is_too_new_for_cuda_12_gets_a_warning(monkeypatch, capsys, architecture, installed, warns):
    monkeypatch.setattr(python_setup, "query_gpus", lambda _: [])
    monkeypatch.setenv("CUDA_ARCH", architecture)
    python_setup.cuda_version(installed)
    assert ("does not support" in capsys.readouterr().out) == warns


def test_the_pytorch_of_a_cluster_module_is_kept(clone, call):
    (clone / "modules").mkdir()
    (clone / "modules/torch.py").write_text("print('of the cluster')")
    call("make", "python", "PIP=no", f"PYTHON3={sys.executable}", PYTHONPATH=str(clone / "modules"))
    moved = (clone / "build").rename(clone / "moved")
    assert call(moved / "bin/python", "-c", "import skewbench, torch") == "of the cluster\n"


def test_without_pytorch_there_is_no_interpreter_for_tasks(clone, call, python):
    next(clone.glob("build/venv/lib/*/site-packages/their_packages.pth")).unlink()
    (clone / "build/bin/python").touch()
    assert re.match(r"python: there is no PyTorch, and PIP=no", call("make", "python", fails=True))
    assert not (clone / "build/bin/python").exists()


@pytest.mark.skipif(not shutil.which("gcc"), reason="there is no gcc")
def test_the_stub_replaces_a_library_of_nvidias(folder, call):
    (folder / "torch/lib").mkdir(parents=True)
    (folder / "cuda.c").write_text("int cudaMalloc(void) { return 0; }")
    (folder / "torch.c").write_text("int cudaMalloc(void); int allocate(void) { return cudaMalloc(); }")
    call(*"gcc -shared -fPIC cuda.c -Wl,--default-symver,-soname,libcudart.so.13 -o cuda.so".split())
    call(*"gcc -shared -fPIC torch.c cuda.so -o torch/lib/libtorch.so".split())
    python_setup.build_cuda_stub(folder)
    script = "import ctypes; print(ctypes.CDLL('torch/lib/libtorch.so').allocate())"
    assert call(sys.executable, "-c", script, LD_LIBRARY_PATH="nvidia/cu13/lib") == "100\n"
