"""Bytes, simulated time and reproducibility of --codec bf16, int8 and int4, and the warning of large messages."""

import math

import numpy as np

from skewbench.results.results_file import read_run
from tests.train.helpers import ALL_REDUCE, SMALL, RunTest, contents

MLP = {"dataset": "synthetic:28x28x1,10,256,20", "skew": "iid", "epochs": "1steps", "eval-workers": "1"}
LINKS = {"sample-time": "0", "latency": "1", "bandwidth": "1000"}
LENGTH = 101_776  # of the MLP's flat vector


class Costs(RunTest):
    def one_step(self, algorithm, topology, codec):
        options = {"algorithm": algorithm, "topology": topology, "codec": codec, "workers": "64"}
        return read_run(self.result(1, *(MLP | LINKS | options).items()))

    def test_each_of_64_workers_sends_a_half_or_a_quarter(self):
        for method in (("all_reduce_sgd", "complete"), ("d_psgd", "ring"), ("relaysgd", "double_binary_trees")):
            float32 = self.one_step(*method, "none").rows["payload_bytes"][-1]
            for codec, least, most in (("bf16", 0.49, 0.51), ("int8", 0.25, 0.27)):
                ratios = self.one_step(*method, codec).rows["payload_bytes"][-1] / float32
                self.assertTrue(least < ratios.min() and ratios.max() < most, (method, codec, ratios))

    def test_an_all_reduce_takes_two_rounds_of_slices(self):
        run = self.one_step("all_reduce_sgd", "complete", "int8")
        slice_bytes = 1600 + 7 * 4
        self.assertAlmostEqual(run.recorded["virtual_seconds"][-1].max(), 2 * (1 + 63 * slice_bytes / 1000))
        self.assertEqual(run.mean_route, "direct")

    def test_groups_first_exchange_float32_slices(self):
        run = self.one_step("all_reduce_sgd", "complete", "int8:group=4")
        plain, encoded = 4 * 1600, 1600 + 7 * 4
        sent = 48 * plain + 16 * encoded + 63 * encoded
        self.assertAlmostEqual(run.recorded["virtual_seconds"][-1].max(), 3 + sent / 1000)
        np.testing.assert_allclose(run.rows["payload_bytes"][-1].max(), sent, rtol=0.01)

    def test_int4_sends_an_eighth_and_the_scales(self):
        sent = self.one_step("d_psgd", "ring", "int4").rows["payload_bytes"][-1]
        np.testing.assert_array_equal(sent, 2 * (LENGTH // 2 + 4 * math.ceil(LENGTH / 256)))

    def test_a_sampled_worker_uploads_and_downloads_one_encoded_vector(self):
        run = self.one_step("fedavg:every=1,fraction=0.01", "complete", "bf16")
        self.assertEqual(run.rows["payload_bytes"][-1].sum(), (2 + 2) * LENGTH)
        self.assertAlmostEqual(run.recorded["virtual_seconds"][-1].max(), 2 + (2 + 2) * LENGTH / 1000)

    def test_sampled_workers_send_a_quarter(self):
        float32, int8 = (self.one_step("diloco:every=1,fraction=0.25", "complete", codec) for codec in ("none", "int8"))
        ratio = int8.rows["payload_bytes"][-1].sum() / float32.rows["payload_bytes"][-1].sum()
        self.assertTrue(0.25 < ratio < 0.27, ratio)

    def test_a_run_warns_if_its_codec_sends_more_than_float32(self):
        for method, codec in ((ALL_REDUCE, "top_k:share=0.2"), ([("algorithm", "choco")], "top_k:share=0.6")):
            float32, large = read_run(self.result(1, *method)), read_run(self.result(1, *method, ("codec", codec)))
            ratio = large.rows["payload_bytes"][-1].sum() / float32.rows["payload_bytes"][-1].sum()
            self.assertIn(f"sends {ratio:.2f} times the bytes of float32", large.environment["warning"])
        log = self.run_train(SMALL | dict(ALL_REDUCE) | {"codec": "top_k:share=0.1"}, 1, self.folder / "small.h5")
        self.assertNotIn("bytes of float32", log)


class ClientSampling(RunTest):
    def test_clients_start_from_the_rounded_model_and_the_server_keeps_the_exact_one(self):
        options = {"algorithm": "fedavg:every=2,fraction=0.4", "codec": "bf16", "lr": "1e-30", "trajectory": ""}
        models = contents(self.result(1, ("epochs", "4steps"), *options.items()))[0]["trajectory"].astype(np.float32)
        models = models[:, :, models[0, 0] != 0]  # steps this small change only zeros
        is_bf16 = (models.view(np.uint32) & 0xFFFF == 0).all(axis=2)
        self.assertEqual(is_bf16[1].sum(), 3)
        np.testing.assert_allclose(models[1], models[0], rtol=2**-8)
        np.testing.assert_array_equal(models[-1], models[0])


class Divergence(RunTest):
    def test_rounding_hides_no_nan(self):
        for algorithm, codec in (("d_psgd", "int4"), ("relaysgd", "int4"), ("all_reduce_sgd", "int8:group=3")):
            _, attributes = contents(self.result(1, ("algorithm", algorithm), ("codec", codec), ("lr", "1e20")))
            self.assertEqual(attributes["verdict"], "DIVERGED", algorithm)


class BatchNorm(RunTest):
    def test_int8_is_bit_identical_on_other_rank_counts(self):
        shared = {"dataset": "synthetic:12x12x1,4,84,40", "model": "lenet5", "norm": "batch", "codec": "int8"}
        for algorithm, topology, statistics in (
            ("all_reduce_sgd", "complete", "local"),
            ("all_reduce_sgd", "complete", "mixed"),
            ("diloco:every=2,fraction=0.5", "complete", "mixed"),
            ("relaysgd", "double_binary_trees", "mixed"),
            ("qg_dsgdm_n", "ring", "mixed"),
            ("sgp", "exponential_one_peer", "mixed"),
        ):
            options = shared | {"algorithm": algorithm, "topology": topology, "running-stats": statistics}
            with self.subTest(algorithm=algorithm, statistics=statistics):
                on_one, on_three = (contents(self.result(ranks, *options.items()))[0] for ranks in (1, 3))
                self.assertTrue(np.isfinite(on_one["loss"]).all())
                self.assert_bit_identical(on_three, on_one)
