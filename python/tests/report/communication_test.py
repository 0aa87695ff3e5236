"""Tests the arithmetic and the figures of the page on communication."""

import math

from analysis import communication
from tests.fixture import FolderTest


class CommunicationTest(FolderTest):
    def test_a_codec_pays_below_the_bandwidth_at_which_both_rounds_take_as_long(self):
        plain = communication.read()[0]._replace(workers=8, seconds=0.008, payload_bytes=8_000_000)
        coded = plain._replace(seconds=0.024, payload_bytes=1_000_000)
        self.assertAlmostEqual(communication.break_even(plain, coded), 7e6 / 0.002, delta=1)
        self.assertEqual(communication.break_even(plain, coded._replace(seconds=0.007)), math.inf)

    def test_the_record_has_every_line_of_the_figures(self):
        communication.draw_figures(communication.read(), self.folder)
        communication.draw_simulation(self.folder)
        drawn = {path.stem: path.read_text() for path in self.folder.glob("*.svg")}
        for name, labels in (
            ("transports", communication.TRANSPORTS),
            ("codecs", ("no codec", "qsgd", "random_k")),
            ("steps", communication.METHODS.values()),
            ("simulated", communication.SIMULATED.values()),
        ):
            for label in labels:
                self.assertIn(f"<!-- {label} -->", drawn[f"communication_{name}"])
