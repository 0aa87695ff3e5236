"""Waiting times and injected bytes of jobs/sweeps/scadles-streams.toml, against ScaDLES's Figs. 6 and 9."""

from analysis import scadles_streams
from skewbench.paths import ROOT
from skewbench.results import results_file
from skewbench.sweep import sweep_file
from tests.train.helpers import RunTest

SWEEP = ROOT / "jobs/sweeps/scadles-streams.toml"
TWO_MODELS_DIFFER = 0.3  # seconds; the most by which the paper's two curves differ where the stream sets the pace
ONE_SAMPLE_KB = 3


class PublishedStreams(RunTest):
    def run_case(self, stream, algorithm):
        """Runs the sweep's case of this stream and algorithm, and returns its Run."""
        for case in sweep_file.load(SWEEP).stated_cases():
            if case["stream"] == scadles_streams.RATES[stream] and case["algorithm"] == algorithm:
                path = self.folder / f"{stream}-{algorithm}.h5"
                self.run_train({name: str(value) for name, value in case.items()}, 1, path)
                return results_file.read_run(path)
        self.fail(f"the sweep has no case of {algorithm} on {stream}")

    def test_waiting_for_full_batches_takes_the_published_time(self):
        for stream in ("S1", "S1'"):
            with self.subTest(stream):
                ours = scadles_streams.seconds_between_evaluations(self.run_case(stream, "all_reduce_sgd"))
                published = scadles_streams.published_seconds(stream, "DDL", "ResNet-152")
                self.assertAlmostEqual(ours, published, delta=TWO_MODELS_DIFFER)

    def test_one_sender_injects_the_published_least_and_most(self):
        ours = scadles_streams.injected_kb(self.run_case("S1'", scadles_streams.INJECTIONS["0.1"]))
        least, most = scadles_streams.published_kb("S1'", "0.1")
        self.assertAlmostEqual(ours.min(), least, delta=ONE_SAMPLE_KB / 2)
        self.assertAlmostEqual(ours.max(), most, delta=ONE_SAMPLE_KB / 2)

    def test_three_senders_inject_a_mean_within_the_published_range(self):
        ours = scadles_streams.injected_kb(self.run_case("S2'", scadles_streams.INJECTIONS["0.25"]))
        least, most = scadles_streams.published_kb("S2'", "0.25")
        self.assertGreater(ours.mean(), least)
        self.assertLess(ours.mean(), most)
