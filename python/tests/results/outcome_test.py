"""Tests how the values of options are compared."""

import pytest

from skewbench.option_values import same_value
from skewbench.results.outcome import CHOSEN_BY_CASE
from skewbench.sweep import driver


@pytest.mark.parametrize(
    ("left", "right", "is_same"),
    [
        ("0.10", "0.1", True),
        ("nan", "0", False),
        (None, "0", False),
        ("ring", "chain", False),
        ("a.py@1234:n=1", "folder/a.py:n=1", True),
        ("a.py@1234:n=1", "folder/a.py", False),
        ("a.py@1234:n=1", "folder/ba.py:n=1", False),
        ("a.py@1234:n=1", "a.py@5678:n=1", False),
    ],
)
def test_values_are_compared_as_numbers_and_tasks_by_name(left, right, is_same):
    assert same_value(left, right) == is_same


def test_a_result_without_an_option_has_the_value_of_the_drivers_table():
    assert CHOSEN_BY_CASE.items() <= driver.table_values().items()
