"""Tests the arithmetic and the figure of the page on communication."""

import math

from analysis import communication
from tests.fixture import FolderTest


class CommunicationTest(FolderTest):
    def test_a_codec_pays_below_the_bandwidth_at_which_both_rounds_take_as_long(self):
        plain = communication.read()[0]._replace(workers=8, seconds=0.008, payload_bytes=8_000_000)
        coded = plain._replace(seconds=0.024, payload_bytes=1_000_000)
        self.assertAlmostEqual(communication.break_even(plain, coded), 7e6 / 0.002, delta=1)
        self.assertEqual(communication.break_even(plain, coded._replace(seconds=0.007)), math.inf)

    def test_a_ratio_to_a_peer_is_taken_within_each_turn(self):
        times = {"ours": {1: 2, 2: 30, 3: 4}, "theirs": {3: 8, 2: 10, 1: 1}}
        rows = [
            communication.PeerTiming(turn, series, 4, seconds, "", "", 2, "")
            for series, by_turn in times.items()
            for turn, seconds in by_turn.items()
        ]
        self.assertEqual(communication.peer_ratio(rows, "ours", "theirs", 4), 2)  # the medians have a ratio of 0.5

    def test_the_record_has_every_line_of_the_figure(self):
        communication.draw_figure(communication.read(), self.folder)
        drawn = (self.folder / "communication_transports.svg").read_text()
        for transport in communication.TRANSPORTS:
            self.assertIn(f"<!-- {transport} -->", drawn)
