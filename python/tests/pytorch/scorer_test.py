"""Tests that loss, accuracy and metrics are those of the whole test set, or that there is no number."""

import math
from pathlib import Path
from types import MappingProxyType

import pytest
import torch
from click.testing import CliRunner
from torch import nn
from torch.nn import functional as F
from torch.utils.data import TensorDataset

import skewbench
from skewbench import Error, TorchTask
from skewbench.commands import report
from skewbench.pytorch.tasks.task_runner import TaskRunner

COUNT, CLASSES = 40, 6  # sequences are as long as there are classes
torch.manual_seed(2)
TABLE = 3 * torch.eye(CLASSES).roll(1, 1) + torch.randn(CLASSES, CLASSES) / 2
TOKENS = torch.randint(CLASSES, (COUNT, CLASSES))
LABELS = torch.where(torch.rand(COUNT, CLASSES) < 0.7, (TOKENS + 1) % CLASSES, TOKENS)
PADDED = LABELS.masked_fill(torch.arange(CLASSES) >= torch.arange(COUNT)[:, None] // 5 - 1, -100)  # the first 10: all
WEIGHTS = torch.tensor([1.0, 90, 2, 5, 0.5, 3])


class Net(nn.Module):
    """Returns function(scores [N, length, classes], further inputs)."""

    def __init__(self, function=lambda scores: scores, scale=1):
        super().__init__()
        self.table, self.function = nn.Parameter(scale * TABLE), function

    def forward(self, tokens, *others):
        return self.function(self.table[tokens], *others)


def start(model, loss, target, **options):
    data = target if isinstance(target, list) else TensorDataset(TOKENS, target)
    runner = TaskRunner(TorchTask(model, loss, data, data, **options))
    runner.place([0])
    x = torch.empty(CLASSES * CLASSES)
    runner.initial_parameters(x)
    return runner, x


def evaluate(runner, x, size):
    """Returns the loss, the accuracy and the metrics, from batches of `size`."""
    for first in range(0, COUNT, size):
        sums = runner.evaluate(x, runner.batch("test", range(COUNT)[first : first + size]), first + size >= COUNT)
    loss_sum, correct, _, weight, targets, *metrics = sums
    return loss_sum / weight, correct / targets if runner.has_accuracy else None, *metrics


def entropy(scores, target, **options):
    return F.cross_entropy(scores.flatten(0, 1), target.flatten(), **options)


def by_hand(scores, target, power=0):
    own = scores.log_softmax(-1).gather(-1, target.clamp(min=0)[..., None])[..., 0]
    return -((1 - own.exp()) ** power * own * (target >= 0)).sum() / (target >= 0).sum()


def distilled(scores, target):
    teacher = (9 * F.one_hot(torch.zeros_like(target), CLASSES)).float().softmax(-1)
    return 0.1 * entropy(scores, target) + F.kl_div(scores.log_softmax(-1), teacher, reduction="batchmean")


def same(scores):
    return scores


# name: (the model's output for its scores, the loss)
WITH_ACCURACY = {
    "classes last": (same, entropy),
    "classes second": (lambda s: s.mT, F.cross_entropy),
    "features first": (lambda s: (s.flip(2), s), lambda out, y: entropy(out[1], y)),
    "unused logits": (lambda s: {"logits": -s, "head": s}, lambda out, y: entropy(out["head"], y)),
    "smoothing and weights": (same, lambda s, y: entropy(s, y, label_smoothing=0.2, weight=WEIGHTS)),
    "log-probabilities": (lambda s: s.log_softmax(-1).mT, F.nll_loss),
    "module": (lambda s: s.mT, nn.CrossEntropyLoss(WEIGHTS, label_smoothing=0.1)),
    "log_softmax in the loss": (same, lambda s, y: F.nll_loss(s.log_softmax(-1).mT, y, WEIGHTS)),
    "in chunks": (
        same,
        lambda s, y: sum(entropy(s[:, k::2], y[:, k::2], reduction="sum") for k in (0, 1)) / (y >= 0).sum(),
    ),
    "masked": (same, lambda s, y: F.cross_entropy(s[y >= 0], y[y >= 0])),
    "time-major": (lambda s: s.transpose(0, 1), lambda s, y: entropy(s, y.t())),
    "by hand": (same, by_hand),
    "map": (lambda s: s.mT.unflatten(2, (2, 3)), lambda s, y: F.cross_entropy(s, y.unflatten(1, (2, 3)))),
}


def model_and_loss(output, loss, is_inside, scale=1):
    if is_inside:
        return Net(lambda s, y: (loss(out := output(s), y), out), scale), None
    return Net(output, scale), loss


def accuracy_of(scores, target, ignored=-100):
    return (scores.argmax(-1) == target)[target != ignored].double().mean().item()


@pytest.mark.parametrize("is_inside", [False, True])
@pytest.mark.parametrize("name", WITH_ACCURACY)
def test_loss_and_accuracy_are_those_of_one_large_batch(name, is_inside):
    output, loss = WITH_ACCURACY[name]
    runner, x = start(*model_and_loss(output, loss, is_inside), PADDED)
    expected = loss(output(TABLE[TOKENS]), PADDED).item(), accuracy_of(TABLE[TOKENS], PADDED)
    assert runner.notes == []
    for size in (3, 32):
        assert evaluate(runner, x, size) == pytest.approx(expected, rel=1e-5)


@pytest.mark.parametrize("scale", [0, 1, 300])
def test_a_shift_inside_the_model_with_another_ignored_target_at_any_saturation(scale):
    def loss(scores, target):
        return entropy(scores[:, :-1], target[:, 1:], ignore_index=2, label_smoothing=0.1)

    target = LABELS.roll(1, 1)
    runner, x = start(Net(lambda s, y: {"loss": loss(s, y), "logits": s.detach()}, scale), None, target)
    scores = scale * TABLE[TOKENS]
    expected = loss(scores, target).item(), accuracy_of(scores[:, :-1], target[:, 1:], ignored=2)
    assert evaluate(runner, x, 7) == pytest.approx(expected, rel=1e-5)


WITHOUT_ACCURACY = {
    "regression": (same, lambda s, y: F.mse_loss(s.softmax(-1) @ torch.arange(6.0), y.float())),
    "several labels": (lambda s: s[:, 0], lambda s, y: F.binary_cross_entropy_with_logits(s, (y > 3).float())),
    "distances": (lambda s: -s, lambda s, y: entropy(-s, y)),
    "equal heads": (lambda s: (s, s.flip(2)), lambda out, y: entropy(out[0], y) + entropy(out[1], y)),
    "features": (same, lambda s, y: entropy(F.linear(s, TABLE), y)),
    "some classes": (lambda s: torch.cat([s, 2 * s], 2), lambda s, y: entropy(s[..., :CLASSES], y)),
    "auxiliary head": (lambda s: (s.flip(2), s), lambda out, y: 0.4 * entropy(out[0], y) + entropy(out[1], y)),
    "temperature and prior": (same, lambda s, y: entropy(s / 4 + WEIGHTS.log(), y)),
    "margin": (same, lambda s, y: entropy(s - F.one_hot(y, CLASSES), y)),
    "other labels": (same, lambda s, y: entropy(s, (y + 2) % CLASSES)),
    "nll_loss of logits": (lambda s: s.mT, F.nll_loss),
    "focal": (same, lambda s, y: by_hand(s, y, power=2)),
    "distillation": (same, distilled),
    "hardest": (same, lambda s, y: entropy(s, y, reduction="none").view(y.shape).topk(2).values.mean()),
}


@pytest.mark.parametrize("is_inside", [False, True])
@pytest.mark.parametrize("name", WITHOUT_ACCURACY)
def test_another_loss_gives_advice_and_no_accuracy(name, is_inside):
    output, loss = WITHOUT_ACCURACY[name]
    runner, x = start(*model_and_loss(output, loss, is_inside), LABELS)
    assert "mean over batches" in runner.notes[0] and "metrics=" in runner.notes[1]
    assert evaluate(runner, x, 7) == (pytest.approx(loss(output(TABLE[TOKENS]), LABELS).item(), rel=1e-5), None)


def test_a_summed_cross_entropy_is_reported_per_label():
    runner, x = start(Net(), lambda s, y: entropy(s, y, reduction="sum"), PADDED)
    expected = entropy(TABLE[TOKENS], PADDED).item(), accuracy_of(TABLE[TOKENS], PADDED)
    assert evaluate(runner, x, 7) == pytest.approx(expected)
    assert "per label" in runner.notes[0]


def test_the_mean_over_batches_weights_by_size_and_skips_empty_batches():
    runner, x = start(Net(), masked_regression, PADDED)
    parts = list(zip(TABLE[TOKENS].split(7), PADDED.split(7)))[1:]
    total = sum(len(target) * masked_regression(scores, target).item() for scores, target in parts)
    assert evaluate(runner, x, 7)[0] == pytest.approx(total / (COUNT - 7))


@pytest.mark.parametrize("loss", [entropy, lambda s, y: entropy(s.float(), y), lambda s, y: entropy(s, y).float()])
def test_bfloat16_logits_have_an_accuracy(loss):
    runner, x = start(Net(torch.Tensor.bfloat16), loss, PADDED)
    assert evaluate(runner, x, 32)[1] == accuracy_of(TABLE[TOKENS], PADDED)


def test_padding_that_counts_as_targets_is_named():
    def collate(samples):
        return [F.pad(torch.stack(column), (0, len(samples))) for column in zip(*samples)]

    assert "the accuracy depend on eval_batch" in start(Net(), entropy, LABELS, collate=collate)[0].notes[-1]


def test_labels_from_one_labels_as_floats_and_scores_that_the_model_has_shifted():
    for output, loss, target in (
        (same, lambda s, y: entropy(s, y - 1), LABELS + 1),
        (same, lambda s, y: entropy(s, y.long()), LABELS.float()),
        (lambda s: s[:, :-1], lambda s, y: entropy(s, y[:, 1:]), LABELS.roll(1, 1)),
    ):
        scores = output(TABLE[TOKENS])
        assert evaluate(*start(Net(output), loss, target), 7)[1] == accuracy_of(scores, LABELS[:, : scores.shape[1]])


def test_a_loss_that_stops_being_the_cross_entropy_loses_its_accuracy():
    model = Net(scale=0)
    runner, _ = start(model, lambda s, y: entropy(s + model.table[0], y), LABELS)
    with pytest.warns(UserWarning, match="mean over batches"):
        assert math.isnan(evaluate(runner, TABLE.flatten(), 7)[1])


def test_one_hot_targets_and_a_model_that_uses_vmap():
    def forward(scores, target):
        return torch.func.vmap(F.cross_entropy)(scores, target).mean(), scores

    runner, x = start(Net(forward), None, F.one_hot(LABELS).float())
    assert evaluate(runner, x, 7)[1] == accuracy_of(TABLE[TOKENS], LABELS)


def test_a_loop_over_samples_weights_them_equally_even_if_all_start_with_the_same_loss():
    def loss(scores, target):
        return sum(map(F.cross_entropy, scores, target)) / len(target)

    target = torch.where(torch.arange(CLASSES) == 0, LABELS, PADDED)
    runner, _ = start(Net(scale=0), loss, target)
    with pytest.warns(UserWarning, match="mean over batches"):
        assert evaluate(runner, TABLE.flatten(), 7)[0] == pytest.approx(loss(TABLE[TOKENS], target).item())


def masked_regression(scores, target):
    return (scores[..., 0] - target)[target >= 0].square().mean()


def stacked(scores, target):
    return torch.stack([entropy(scores, target, weight=WEIGHTS), 0 * scores.mean()]).sum()


@pytest.mark.parametrize("loss", [entropy, masked_regression, stacked])
def test_a_batch_without_targets_has_no_loss_but_a_true_nan_stays(loss):
    runner, x = start(Net(), loss, PADDED)
    out = torch.ones_like(x)
    assert runner.gradient(x, runner.batch("train", range(4)), out, (1, 0, 0)) is None
    assert not out.any()
    assert math.isnan(runner.gradient(x * math.nan, runner.batch("train", range(20)), out, (1, 0, 0)))
    assert math.isnan(evaluate(runner, x * math.nan, 7)[0])


class Median:
    def reset(self):
        self.values = []

    def update(self, output, target):
        self.values.append(output[target >= 0])

    def compute(self):
        return torch.cat(self.values).median()


def test_metrics_see_the_whole_test_set_however_its_batches_are_padded():
    def collate(samples):
        tokens, target = map(torch.stack, zip(*samples))
        length = max(1, (target >= 0).sum(1).max())
        return tokens[:, :length], target[:, :length]

    metrics = {"perplexity": lambda s, y: entropy(s, y).exp(), "accuracy": lambda s, y: 0.25, "median": Median()}
    runner, x = start(Net(), entropy, PADDED, metrics=metrics, collate=collate)
    loss = entropy(TABLE[TOKENS], PADDED).item()
    expected = loss, 0.25, math.exp(loss), TABLE[TOKENS][PADDED >= 0].median().item()
    assert (runner.metric_names, runner.evaluations_add_up) == (["perplexity", "median"], False)
    for size in (3, 32):
        assert evaluate(runner, x, size) == pytest.approx(expected, rel=1e-5)


def test_metrics_get_the_whole_batch_if_it_has_no_target_and_none_for_what_is_not_per_sample():
    def check(output, batch):
        assert output["loss"] is None and torch.equal(output["scores"], TABLE[TOKENS])
        return batch["name"] == [str(i) for i in range(COUNT)]

    samples = [{"tokens": tokens, "name": str(i)} for i, tokens in enumerate(TOKENS)]
    model = Net(lambda s: {"loss": s.square().mean(), "scores": s})
    assert evaluate(*start(model, None, samples, metrics={"check": check}), 8)[2] == 1


@pytest.mark.parametrize(
    "metrics, message",
    [
        (entropy, "must be a dict"),
        ({"top 1": entropy}, "must be a letter"),
        ({"worst": entropy}, "choose another"),
        ({"median": Median}, "must be a function or an object"),
        ({"all": lambda s, y: s}, "must return one number"),
        ({"accuracy": lambda s, y: 80}, "fraction from 0 to 1, but returned 80"),
    ],
)
def test_bad_metrics_are_rejected(metrics, message):
    with pytest.raises(Error, match=message):
        evaluate(*start(Net(), entropy, LABELS, metrics=metrics), 32)


def test_a_run_reports_the_same_for_any_batches_and_blocks_and_its_metrics_reach_the_tables(tmp_path, capsys):
    def train(arguments, **options):
        task = f"{Path(__file__).with_name('scorer_fixture.py')}:{arguments}"
        return skewbench.train(task, workers=4, eval_workers=3, batch=1, epochs=1, lr=0.1, **options)

    blocks = train("eval_batch=50", ranks=2)
    whole = train("eval_batch=600,with_metrics=True", ranks=1, out=tmp_path / "whole.h5")
    assert set(blocks.state) == {"PASSED"} and 0 < blocks.train_loss[1] < 3
    for column in ("loss", "accuracy", "loss_of_average", "accuracy_of_average"):
        assert list(blocks[column]) == pytest.approx(list(whole[column]), rel=1e-6)
    last = whole.iloc[-1]
    assert last.perplexity_of_average == pytest.approx(math.exp(last.loss_of_average), rel=1e-6)
    assert (last.metric_precision, last.precision) == (-2, "fp32")
    assert f"perplexity {last.perplexity:.4g} (average {last.perplexity_of_average:.4g})" in capsys.readouterr().out
    table = CliRunner().invoke(report.command, [str(tmp_path), "--metric", "perplexity"]).output
    assert f"{last.perplexity:.4g}" in table and f"{last.perplexity_of_average:.4g}" in table


def test_class_shares_are_those_of_the_counted_targets():
    runner, x = start(Net(), entropy, PADDED)
    evaluate(runner, x, 7)
    sizes = PADDED[PADDED >= 0].bincount().tolist()
    assert runner.class_shares == sorted({size / sum(sizes) for size in sizes})
    is_hit = TABLE[TOKENS].argmax(2) == PADDED
    assert sorted(runner.class_counts) == [(c, size, is_hit[PADDED == c].sum()) for c, size in enumerate(sizes)]


@pytest.mark.parametrize("margin", [0, 0.5])
def test_scores_that_depend_on_their_target_give_no_accuracy(margin):
    def with_loss(scores, target):
        shifted = scores[:, 0] - margin * F.one_hot(target, CLASSES)
        return F.cross_entropy(shifted, target), shifted

    runner, _ = start(Net(with_loss), None, LABELS[:, 0])
    assert runner.has_accuracy == (margin == 0)


def test_a_read_only_mapping_as_output_scores_like_a_dict():
    def loss(output, target):
        return F.cross_entropy(output["scores"].mT, target)

    plain = start(Net(lambda scores: {"scores": scores}), loss, LABELS)
    read_only = start(Net(lambda scores: MappingProxyType({"scores": scores})), loss, LABELS)
    assert evaluate(*read_only, COUNT) == evaluate(*plain, COUNT)


def time_major_entropy(scores, target):
    return F.cross_entropy(scores.reshape(-1, CLASSES), target.t().flatten())


@pytest.mark.parametrize("layout", [lambda s: s.transpose(0, 1), lambda s: s.transpose(0, 1).flatten(0, 1)])
def test_time_major_scores_are_not_joined_for_a_metric(layout):
    runner, x = start(Net(layout), time_major_entropy, LABELS, metrics={"m": time_major_entropy})
    length = LABELS.shape[1]  # batches of this size have the shape of batch-major ones
    runner.evaluate(x, runner.batch("test", range(length)), is_last=False)
    with pytest.raises(Error, match="the output is not batch-first"):
        runner.evaluate(x, runner.batch("test", range(length, 2 * length)))


def test_a_time_major_part_stops_only_the_metric_that_reads_it():
    def loss(output, target):
        return F.cross_entropy(output[0], target.flatten())

    def started(metric):
        net = Net(lambda s: (s.flatten(0, 1), s.transpose(0, 1).flatten(0, 1)))
        return start(net, loss, LABELS, metrics={"m": metric})

    assert evaluate(*started(loss), 8) == pytest.approx(evaluate(*started(loss), COUNT))
    with pytest.raises(Error, match=r"output\[1\] is not batch-first"):
        evaluate(*started(lambda output, target: time_major_entropy(output[1], target)), 8)
