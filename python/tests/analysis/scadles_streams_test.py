"""Checks what results/summaries/scadles.md says about the paper's buffer sizes."""

import pytest

from analysis import scadles_streams
from skewbench.results import stored


def test_table_2_agrees_once_the_used_samples_are_added():
    rows = scadles_streams.table2(stored.runs("scadles-buffers")).rows
    assert len(rows) == 12
    for *_, published, ours, with_used in rows:
        assert 0.455 < float(ours) / float(published) < 0.94
        assert float(with_used) == pytest.approx(float(published), rel=0.03)


def test_table_4_agrees_only_on_slow_streams():
    rows = scadles_streams.table4(stored.runs("scadles-buffers")).rows
    assert len(rows) == 8
    for stream, *_, ratio in rows:
        least, most = (0.78, 1.22) if stream.startswith("S1") else (1.45, 3.15)
        assert least <= float(ratio) <= most
