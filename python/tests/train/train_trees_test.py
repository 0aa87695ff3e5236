"""Which tree a weight takes with --topology double_binary_trees:pytorch, against NumPy's count of PyTorch's order.

After one step, a coordinate has the value that a run on its tree alone would give it.
"""

import math
import re
import subprocess

import numpy as np
import pytest

from skewbench.launch import launch, mpi_launcher
from skewbench.paths import BUILD
from tests.train.helpers import SECONDS, TRAIN, contents, words

EMULATED = BUILD / "cuda_on_cpu/bin/train"
TREES = "double_binary_trees:pytorch"
WORKERS = 5
CASE = {
    "dataset": "synthetic:16x16x2,3,40,6",
    "model": "lenet5",
    "norm": "none",
    "workers": str(WORKERS),
    "batch": "2",
    "epochs": "1steps",
    "eval-samples": "3",
    "trajectory": "",
}
# LeNet-5's tensors with their channels last. The first linear layer reads an image of 2 x 2 x 16.
SHAPES = [(6, 5, 5, 2), (6,), (16, 5, 5, 6), (16,), (120, 2, 2, 16), (120,), (84, 120), (84,), (3, 84), (3,)]


def packed_like_pytorch(vectors):
    """Reorders [workers, parameters] as torch.cat([p.view(-1) for p in model.parameters()]) would."""
    ends = np.cumsum([math.prod(shape) for shape in SHAPES])
    assert ends[-1] == vectors.shape[1]
    parts = []
    for shape, part in zip(SHAPES, np.split(vectors, ends[:-1], axis=1)):
        if len(shape) == 4:
            part = part.reshape(WORKERS, *shape).transpose(0, 1, 4, 2, 3)
        parts.append(part.reshape(WORKERS, -1))
    return np.concatenate(parts, axis=1)


def start(options, ranks=1, program=TRAIN):
    command = mpi_launcher.find_launcher(program).start([program, *words(options)], ranks, bind=False)
    return subprocess.run(command, env=launch.environment(), text=True, capture_output=True, timeout=SECONDS)


@pytest.fixture
def train(tmp_path):
    def run(options, ranks=1, program=TRAIN):
        out = tmp_path / "run.h5"
        done = start({**CASE, **options, "out": str(out)}, ranks, program)
        assert done.returncode == 0, done.stderr
        arrays, _ = contents(out)
        out.unlink()
        return arrays

    return run


@pytest.fixture
def mirrored_tree(tmp_path):
    path = tmp_path / "mirrored.txt"
    last = WORKERS - 1
    path.write_text("".join(f"{last - worker} {last - worker // 2}\n" for worker in range(1, WORKERS)))
    return f"file:{path}"


@pytest.mark.parametrize(
    "algorithm, ranks, device",
    [("relaysgd", 1, "host"), ("relaysgd", 3, "host"), ("d_psgd", 2, "host"), ("relaysgd", 2, "cuda")],
)
def test_each_weight_takes_the_tree_of_its_index_in_pytorch(train, mirrored_tree, algorithm, ranks, device):
    program = EMULATED if device == "cuda" else TRAIN
    if not program.exists():
        pytest.skip(f"{program} is not built; it needs nvcc")
    options = {"algorithm": algorithm, "device": device}
    first = train({**options, "topology": "binary_tree"}, 1, program)
    second = train({**options, "topology": mirrored_tree}, 1, program)
    both = train({**options, "topology": TREES}, ranks, program)

    on_first, on_second = first["trajectory"][1], second["trajectory"][1]
    is_even = np.arange(on_first.shape[1]) % 2 == 0
    expected = np.where(is_even, packed_like_pytorch(on_first), packed_like_pytorch(on_second))
    by_our_order = packed_like_pytorch(np.where(is_even, on_first, on_second))
    assert (by_our_order != expected).mean() > 0.05, "the case must tell the two orders apart"
    np.testing.assert_array_equal(both["trajectory"][1], expected)
    np.testing.assert_array_equal(both["loss"][0], first["loss"][0])


def test_the_order_alone_changes_no_bit_of_a_longer_run(train):
    options = {"algorithm": "relaysgd", "workers": "2", "epochs": "6steps", "norm": "batch"}  # two equal trees
    native = train({**options, "topology": "double_binary_trees"})
    reordered = train({**options, "topology": TREES})
    for name in ("train_loss", "loss", "loss_of_average", "payload_bytes"):
        np.testing.assert_array_equal(reordered[name], native[name], name)


@pytest.mark.parametrize(
    "options, message",
    [
        ({"topology": "double_binary_trees:torch"}, "only the argument 'pytorch', not 'torch'"),
        ({"topology": TREES, "model": "logistic", "dataset": "synthetic:3x3x1,3,40,6"}, "even length .* 27 elements"),
    ],
)
def test_refusals(tmp_path, options, message):
    done = start({**CASE, **options, "out": str(tmp_path / "run.h5")})
    assert done.returncode != 0
    assert re.search(f"^train: .*{message}", done.stderr, re.MULTILINE), done.stderr
