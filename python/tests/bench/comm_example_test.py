"""Runs the C++ example of docs/comm_cpp.md."""

from skewbench.launch import launch, mpi_launcher
from tests.fixture import BUILD, ROOT, capture


def test_the_example_averages_on_a_chain_of_three():
    program = str(BUILD / "bin/comm_example")
    code, output = capture(
        mpi_launcher.find_launcher(program).start([program], 3, bind=False), env=launch.environment()
    )
    assert code == 0, output
    assert sorted(line for line in output.splitlines() if line.startswith("worker")) == [
        "worker 0: gossip 0.333, RelaySum 1.000, QSGD 0.333",
        "worker 1: gossip 1.000, RelaySum 1.000, QSGD 1.000",
        "worker 2: gossip 1.667, RelaySum 1.000, QSGD 1.667",
    ]


def test_the_page_shows_the_whole_example():
    source = (ROOT / "comm/example/comm_example_main.cc").read_text(encoding="utf-8")
    assert source in (ROOT / "docs/comm_cpp.md").read_text(encoding="utf-8")
