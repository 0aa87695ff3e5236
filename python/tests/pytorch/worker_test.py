"""Tests the worker `w` that an algorithm in Python receives: its model, its states and its error messages."""

import pytest

from skewbench import Error
from tests.pytorch.source_steps import take_steps


@pytest.mark.parametrize(
    "body",
    [
        "old = w.x; w.x = old + 1; w.x += w.x - old",
        "w.x.data = w.x + 2",
        "x = w.x; w.x += 1; x += 1",
        "kept = w.x + 1; w.x = kept; w.x += kept; w.x *= kept",
    ],
)
def test_the_model_changes_as_any_tensor_would(body):
    worker = take_steps(f"def algorithm(w): {body}")._workers[0]
    assert worker._model.tolist() == [2] * 16


def test_a_state_that_starts_as_an_integer_holds_fractions():
    worker = take_steps("def algorithm(w): w.x.fill_(w.state('s', 0).fill_(0.5))")._workers[0]
    assert worker._model.tolist() == [0.5] * 16


@pytest.mark.parametrize(
    "body",
    ["m = m + 1; w.state('m').copy_(m)", "old = m; m = m + 1; old.copy_(m)", "m = 2 * m.add_(1)", "m = m[:]; m += 1"],
)
def test_a_state_may_be_updated_through_another_name(body):
    assert take_steps(f"def algorithm(w): m = w.state('m'); {body}", 2)._workers[0]._state["m"].tolist() == [2] * 16


def test_only_states_that_no_step_writes_count_as_unchanged():
    body = "w.state('lost', 1.0); w.state('reset').zero_(); w.state('raw').data += 1; w.state('mask', torch.rand(3))"
    assert take_steps(f"def algorithm(w): {body}").unchanged("0") == ["w.state('lost')"]


@pytest.mark.parametrize(
    "body, message",
    [
        ("w.x = torch.zeros(1)", r"w.x must be float32\[16\], not float32\[1\]"),
        ("w.gradient(torch.zeros(4, 4))", r"must be float32\[16\], not float32\[4, 4\]"),
        ("w.local_step(0.5)", "not a value of type float"),
        ("w.local_step(), w.local_step()", "a step has one batch"),
        ("w.gradient(), w.gradient()", "a step has one batch"),
        ("a, m = 1, w.state('m'); m = 0.9 * m + w.x", r"`m = 0.9 \* m \+ w.x` does not change w.state\('m'\)"),
        ("w.momentum = 0", r"w.state\('momentum'\)"),
        ("w.log('norm', 1)", r"algorithm.logs = \['norm'\]"),
        ("return w.local_step()", "assign the model to w.x"),
        ("yield", "must yield dense tensors"),
        ("yield w.x, 1.0", "not a value of type float"),
        ("yield w.x[:0]", "at least one value"),
        ("yield w.mean(torch.arange(3))", r"not int64\[3\]"),
    ],
)
def test_a_mistake_gets_an_error_message(body, message):
    with pytest.raises(Error, match=message):
        take_steps(f"def algorithm(w): {body}")
