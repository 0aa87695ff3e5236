"""Tests that the report reads a network file whose sites are nodes."""

from unittest.mock import Mock

from skewbench.bench import host_links


def test_the_ranks_of_a_node_are_no_link(tmp_path):
    path = tmp_path / "comm.network.csv"
    rows = ["from,to,latency,bandwidth,ranks", "a,a,1us,800Mbit/s,", "a,b,2us,8Mbit/s,", "a,*,,,2", "b,*,,,1"]
    path.write_text("\n".join(rows))
    assert host_links.read(Mock(network_file=path, is_noisy=False)) == [host_links.Link(("a", "b"), 2e-6, 1e6)]
