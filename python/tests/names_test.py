"""Names in any letter case, and hints for those that are misspelt."""

import pytest

from skewbench import Error, names

KNOWN = ["ring", "star", "social_network_tree", "social_network", "top_k", "lr", "batch", "running-stats"]


@pytest.mark.parametrize(
    ("typed", "hint"),
    [
        ("rng", "ring"),
        ("rnig", "ring"),
        ("TopK", "top_k"),
        ("socal_netwrk", "social_network"),
        ("social", "social_network"),
        ("rang_", "ring"),
        ("rung2", None),
        ("socl_netwrk", "social_network"),
        ("st", None),
        ("alpha", None),
        ("learning-rate", None),
        ("--", None),
    ],
)
def test_a_hint_is_near_or_contains_the_text(typed, hint):
    assert names.nearest(typed, KNOWN) == hint


def test_letter_case_does_not_matter():
    assert names.choose("graph", "RING", KNOWN) == "ring"
    assert names.choose("graph", "a", ["A", "a"]) == "a"


def test_without_a_hint_all_names_are_listed():
    with pytest.raises(Error, match="^unknown graph 'torus'; known: ring, star$"):
        names.choose("graph", "torus", ["star", "ring"])
