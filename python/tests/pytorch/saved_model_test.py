"""Tests of --save-model, skewbench.load and --init file:PATH."""

import collections

import h5py
import numpy as np
import pandas
import pytest
import torch
from torch import nn

import skewbench
from skewbench.paths import program
from skewbench.pytorch import saved_model
from skewbench.results.results_file import read_run
from tests.fixture import capture

SHORT = dict(workers=3, batch=4, epochs="6steps", progress=False)
TASK = """
import skewbench, torch
from torch import nn

class Net(nn.Module):
    def __init__(self):
        super().__init__()
        self.frozen = nn.Conv2d(2, 3, 2).requires_grad_(False)
        self.conv = nn.Conv2d(3, 4, 2).to(memory_format=torch.channels_last)
        self.norm = nn.BatchNorm2d(4)
        self.first, self.tied = nn.Linear(4, 4), nn.Linear(4, 4)
        self.tied.weight = self.first.weight
        self.gain = nn.Parameter(torch.tensor(1.0, dtype=torch.float64))
        self.register_buffer("order", torch.randperm(4))

    def forward(self, x):
        x = self.norm(self.conv(self.frozen(x))).mean((2, 3))
        return self.tied(self.first(x[:, self.order]).tanh()) * self.gain.float()

IMAGES = torch.randn(80, 2, 4, 4, generator=torch.Generator().manual_seed(0))
LABELS = IMAGES[:, 0, 0].argmax(1)

def task(data):
    samples = list(zip(IMAGES, LABELS))
    return skewbench.TorchTask(Net(), nn.functional.cross_entropy, samples[:60], samples[60:])
"""


def datasets(path, name):
    with h5py.File(path) as file:
        return file[name][:]


def loss_of(module, state, images, labels):
    module.load_state_dict(state)
    return nn.functional.cross_entropy(module.eval()(images), labels).item()


def refusal(*arguments):
    """Returns the error message with which the driver ends, on one rank."""
    code, output = capture([program("train"), *arguments])
    assert code == 1
    return output


@pytest.fixture(scope="module")
def trained(tmp_path_factory):
    """The task's file, its names, and the rows of a run that has saved all models as they were before mixing."""
    file = tmp_path_factory.mktemp("with a blank") / "net.py"
    file.write_text(TASK)
    names = {}
    exec(TASK, names)
    options = dict(SHORT, ranks=2, skew="label:100", eval_point="before_mixing", save_model="all")
    return file, names, skewbench.train(file, out=file.with_name("first.h5"), **options)


def test_a_loaded_module_has_the_reported_loss(trained):
    _, names, rows = trained
    test_set = names["IMAGES"][60:], names["LABELS"][60:]
    losses = [loss_of(names["Net"](), skewbench.load(rows, worker), *test_set) for worker in (None, 0, 1, 2)]
    reported = [rows.loss_of_average.iloc[-1], *datasets(rows.file[0], "loss")[-1]]
    assert losses == pytest.approx(reported, rel=1e-6)
    assert len(set(reported)) == 4
    expected = [(name, tensor.dtype) for name, tensor in names["Net"]().state_dict().items()]
    assert [(name, tensor.dtype) for name, tensor in skewbench.load(rows).items()] == expected


def test_rows_of_another_model_are_refused(trained):
    _, _, rows = trained
    assert skewbench.load(rows.iloc[-1]).keys() == skewbench.load(rows[["file"]]).keys()
    with pytest.raises(skewbench.Error, match="only the model after step 6, but these rows end at 0"):
        skewbench.load(rows.iloc[0])
    with pytest.raises(skewbench.Error, match="trained again"):
        skewbench.load(rows.assign(loss_of_average=rows.loss_of_average + 1e-6))


def test_a_task_starts_from_the_average_with_its_frozen_part(trained):
    file, _, first = trained
    rows = skewbench.train(file, init=f"file:{first.file[0]}", seed=2, ranks=1, **SHORT)
    assert rows.loss[0] == pytest.approx(first.loss_of_average.iloc[-1], rel=1e-6)
    assert "/init=file:first.h5@" in rows.case[0]
    with pytest.raises(skewbench.Error, match="save-model"):
        skewbench.load(rows)


def test_a_task_validates_only_on_what_the_initial_model_has_not_seen(trained, tmp_path):
    file, _, first = trained
    options = dict(holdout=12, ranks=1, **SHORT)
    with pytest.raises(skewbench.Error, match="its run had --holdout 0, not 12"):
        skewbench.train(file, init=f"file:{first.file[0]}", **options)
    start = f"file:{tmp_path}/start.h5"
    skewbench.train(file, save_model="average", out=tmp_path / "start.h5", **options)
    edited = tmp_path / "edited.py"
    edited.write_text(TASK + "# the same data")
    assert len(skewbench.train(edited, init=start, **options))
    edited.write_text(TASK.replace("samples[:60]", "samples[59::-1]"))
    with pytest.raises(skewbench.Error, match="its task had other data"):
        skewbench.train(edited, init=start, **options)


def test_a_model_that_is_not_there_is_refused(trained):
    path = trained[2].file[0]
    with pytest.raises(skewbench.Error, match="worker must be from 0 to 2"):
        skewbench.load(path, 3)
    with pytest.raises(skewbench.Error, match="belong to 2 runs"):
        skewbench.load(pandas.DataFrame({"file": [path, "other.h5"]}))
    with pytest.raises(skewbench.Error, match="holds another model: Missing key"):
        saved_model.start_from(path, nn.Linear(2, 2), None)


def test_a_model_that_is_not_finite_is_refused(trained, tmp_path):
    path = tmp_path / "edited.h5"
    path.write_bytes(trained[0].with_name("first.h5").read_bytes())
    with h5py.File(path, "r+") as file:
        file["saved_model/average/first.bias"][2] = np.inf
    with pytest.raises(skewbench.Error, match=r"first.bias of .* is not finite at \[2\]"):
        saved_model.start_from(str(path), trained[1]["Net"](), None)


class Unusual(nn.Module):
    _version = 7

    def __init__(self):
        super().__init__()
        self.layers = nn.ModuleDict({"a/b": nn.Linear(2, 2).bfloat16()})
        self.register_buffer("mask", torch.rand(5) > 0.5)
        self.register_buffer("empty", torch.zeros(0, 2))
        self.register_buffer("graph", torch.rand(3, 3).to_sparse())
        self.extra = {"level": torch.rand(()).item()}

    def get_extra_state(self):
        return self.extra

    def set_extra_state(self, state):
        self.extra = state


def test_any_state_dict_comes_back_and_equal_tensors_are_stored_once(tmp_path):
    path, model, loss = tmp_path / "a.h5", Unusual(), nn.Linear(1, 1)
    h5py.File(path, "w").close()
    writer = saved_model.Writer(path)
    for group in ("average", "worker0"):
        writer.write(f"saved_model/{group}", {"": model, "loss": loss})
    state, other = skewbench.load(path), Unusual()
    other.load_state_dict(state)
    assert state._metadata[""]["version"] == 7 and other.extra == model.extra
    for name, tensor in model.state_dict().items():
        if torch.is_tensor(tensor):
            assert state[name].dtype == tensor.dtype and torch.equal(state[name].to_dense(), tensor.to_dense())
    assert torch.equal(skewbench.load(path, of_loss=True)["weight"], loss.weight)
    with h5py.File(path) as file:
        assert file["saved_model/average/mask"] == file["saved_model/worker0/mask"]


def test_state_that_would_be_lost_is_refused():
    model = Unusual()
    model.register_buffer("mean", None)
    with pytest.raises(skewbench.Error, match="changes mean, so register it as a buffer"):
        saved_model.require_savable(model, "", {"mean"})
    model.extra = np.random.default_rng()
    with pytest.raises(skewbench.Error, match="_extra_state in the state_dict is a Generator"):
        saved_model.require_savable(model, "", set())


def lenet5():
    def conv_norm(*sizes, padding=0):
        parts = dict(conv=nn.Conv2d(*sizes, 5, padding=padding, bias=False), norm=nn.BatchNorm2d(sizes[1]))
        return nn.Sequential(collections.OrderedDict(**parts, relu=nn.ReLU(), pool=nn.MaxPool2d(2)))

    layers = dict(stage1=conv_norm(3, 6, padding=2), stage2=conv_norm(6, 16), flatten=nn.Flatten())
    layers |= dict(hidden1=nn.Linear(64, 120), relu1=nn.ReLU(), hidden2=nn.Linear(120, 84), relu2=nn.ReLU())
    return nn.Sequential(collections.OrderedDict(**layers, output=nn.Linear(84, 2)))


@pytest.mark.parametrize(
    "method",
    [["--algorithm=splitnn", "--topology=star"], ["--algorithm=relaysgd", "--topology=double_binary_trees:pytorch"]],
)
def test_a_built_in_network_comes_out_as_pytorch_would_hold_it(method, tmp_path):
    images = torch.randint(256, (40, 16, 16, 3), dtype=torch.uint8, generator=torch.Generator().manual_seed(0))
    labels = torch.arange(40) % 2
    with h5py.File(tmp_path / "images.h5", "w") as file:
        for part, pixels in (("train", 255 - images), ("test", images)):
            file[f"{part}/images"], file[f"{part}/labels"] = pixels.numpy(), labels.numpy()
    first, second, third = (tmp_path / f"{number}.h5" for number in range(3))
    case = [f"--dataset=file:{tmp_path}/images.h5", "--pixels=0..1", "--workers=4", "--batch=4", "--epochs=3steps"]
    network = [*case, "--model=lenet5", "--norm=batch"]
    assert capture([program("train"), *network, *method, "--save-model=average", f"--out={first}"])[0] == 0
    loss = loss_of(lenet5(), skewbench.load(first), images.permute(0, 3, 1, 2) / 255, labels)
    assert loss == pytest.approx(datasets(first, "loss_of_average")[-1], rel=1e-5)

    assert capture([program("train"), *network, f"--init=file:{first}", f"--out={second}"])[0] == 0
    assert datasets(second, "loss_of_average")[0] == pytest.approx(loss, rel=1e-5)
    assert [read_run(first).lacks_model(wanted) for wanted in ("none", "average", "all")] == [False, False, True]
    with pytest.raises(skewbench.Error, match="only the averaged model"):
        skewbench.load(first, 0)
    assert "holds no model" in refusal(*network, f"--init=file:{second}", f"--out={third}")
    group_norm = [*case, "--model=lenet5", "--norm=group"]
    assert "with --norm batch, not group" in refusal(*group_norm, f"--init=file:{first}", f"--out={third}")
    standard_pixels = [option.replace("--pixels=0..1", "--pixels=standard") for option in network]
    assert "with --pixels 0..1, not standard" in refusal(*standard_pixels, f"--init=file:{first}", f"--out={third}")
