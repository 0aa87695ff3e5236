"""Tests the replay of stored runs on a grid of networks."""

from unittest.mock import Mock

import pytest

from skewbench import Error
from skewbench.data.graphs import programs
from skewbench.leaderboard import replay, rules_file, training

RULES = rules_file.read_rules()


def test_a_grid_takes_a_process_per_thread_and_gives_the_times_of_single_networks(tmp_path, monkeypatch):
    entries = rules_file.leaderboard_entries(RULES)[:3]
    group = training.LeaderboardRuns.for_entries(RULES.workloads["mlp16"], entries, RULES)
    monkeypatch.setattr(training.processors, "pool_size", lambda: 2)
    monkeypatch.setattr(programs, "output", Mock(wraps=programs.output))
    grid = training.simulate_grid(group, [0.001, 0.01, 0.1], [8e6, 8e9], "best", RULES)
    assert programs.output.call_count == 2

    links = tmp_path / "links.csv"
    links.write_text("from,to,latency,bandwidth\nsite,site,0.01s,1e9B/s\n")
    single = training.simulate(group, [str(links)], "best", RULES)
    for in_grid, alone in zip(grid.entries, single.entries):
        assert in_grid.seconds(grid.networks[3]) == alone.seconds(str(links))
    assert len(set(map(grid.reference.seconds, grid.networks))) == 6


def test_a_grid_without_a_successful_run_has_no_times():
    assert replay.seconds_on_uniform_links([], [(0.1, 8e6), (1, 8e6)], 4, "best") == [[], []]


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ([], "needs --network or --uniform"),
        (["--uniform", "1ms"], "not '1ms'"),
        (["--uniform", "1ms,0B/s"], "bandwidth"),
    ],
)
def test_invalid_networks_are_rejected(options, message):
    with pytest.raises(Error, match=message):
        programs.output("topology", "--replay", "--workers", 4, *options)
