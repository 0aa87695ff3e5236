"""The defaults that keep a comparison fair: which cases get them, and what they do."""

import numpy as np

from tests.train.helpers import TrainTest, contents, small

FEDERATED = ("fedavg", "diloco", "scaffold")
GOSSIP = ("d_psgd", "choco", "sgp", "local_relaysgd")
DATA = "synthetic:4x4x1,10,2000,1000"


class FairDefaults(TrainTest):
    def case(self, options):
        code, case, errors = self.run_train(*options.split(), "--show-case")
        self.assertEqual(code, 0, errors)
        return case.strip()

    def train(self, *options):
        """Returns the datasets and attributes of the result, and the log."""
        path = self.out / f"{len(list(self.out.iterdir()))}.h5"
        code, log, errors = self.run_train(*options, "--out", str(path))
        self.assertEqual(code, 0, log + errors)
        return *contents(path), log

    def test_affected_cases_spell_out_the_safe_value_and_old_strings_keep_their_meaning(self):
        for options, option, safe, old in [
            ("--algorithm d2 --topology social_network", "weights", "lazy", "metropolis"),
            ("--algorithm dpa --topology torus", "weights", "lazy", "metropolis"),
            ("--algorithm fedavg:fraction=0.1 --norm batch", "running-stats", "mixed", "local"),
            ("--algorithm fedbuff:busy=2 --norm batch_renorm", "running-stats", "mixed", "local"),
            ("--algorithm ad_psgd --sample-time uniform:0.001:0.1 --norm batch", "running-stats", "mixed", "local"),
            ("--algorithm fedavg:epochs=1 --skew quantity:1 --norm batch", "running-stats", "mixed", "local"),
            ("--absence random:5:50 --norm batch", "running-stats", "mixed", "local"),
            ("--skew label:80", "shard-order", "random", "sequential"),
            ("--skew label-mod --workers 5", "shard-order", "random", "sequential"),
            ("--skew classes:2", "class-split", "exact", "fitted"),
            ("--algorithm diloco", "last-round", "average", "open"),
            ("--algorithm slowmo --epochs 48steps", "last-round", "average", "open"),
            ("--algorithm fedavg:epochs=1 --epochs 100steps", "last-round", "average", "open"),
            ("--algorithm skewscout:over=fedavg --epochs 1000steps", "last-round", "average", "open"),
            ("--algorithm fedavg --epochs 100steps --stop-at 80%", "last-round", "average", "open"),
            ("--stop-at 80%", "stop-on", "full", "subset"),
        ]:
            with self.subTest(options):
                new, former = self.case(options), self.case(f"{options} --{option} {old}")
                self.assertEqual(new.replace(f"/{option}={safe}", ""), former)
                self.assertNotEqual(new, former)
                self.assertEqual(self.case(f"--case {former}"), former)

    def test_other_cases_keep_their_strings(self):
        old = "--weights metropolis --running-stats local --shard-order sequential"
        for options in [
            "--skew dirichlet:0.1 --norm batch",
            "--algorithm d2 --workers 15",
            "--algorithm fedavg:fraction=0.1 --epochs 100steps",
            "--algorithm slowmo --epochs 49steps",
            "--algorithm skewscout",
            "--algorithm ad_psgd --norm batch",
            "--algorithm no_communication --absence random:5:50 --norm batch",
            "--dataset quadratics --stop-at 1e-6",
        ]:
            with self.subTest(options):
                case = self.case(options)
                self.assertEqual(case, self.case(f"{options} {old} --last-round open --stop-on subset"))
                self.assertEqual(case, self.case(f"{options} --last-round average --stop-on full --class-split exact"))
        self.assertNotIn("stop-on", self.case("--stop-at 80% --eval-full 0"))

    def test_a_case_without_a_safe_default_is_refused_until_the_user_chooses(self):
        for algorithm in ("d2", "decentlam", "qg_gutm"):
            for topology in ("exponential", "exponential_one_peer", "base"):
                options = f"--algorithm {algorithm} --topology {topology}"
                self.assert_refused("state --weights metropolis", *options.split())
                self.assertIn(topology, self.case(f"{options} --weights metropolis"))

    def test_every_site_of_a_network_file_gets_a_worker(self):
        path = self.folder / "links.csv"
        links = "".join(f"s{i},s{j},1ms,1GB/s\n" for i in range(17) for j in range(i))
        path.write_text("from,to,latency,bandwidth\n" + links)
        self.assertIn("/n17/", self.case(f"--network {path}"))
        self.assertIn("/n16/", self.case(f"--network {path} --workers 16"))

    def test_a_round_that_is_cut_short_ends_like_a_round_of_that_length(self):
        names = [f"{name}:every={{}}" for name in FEDERATED + GOSSIP]
        names += ["fedavg:every={},fraction=0.5", "slowmo:every={},fires=last"]
        names += ["streaming_diloco:every={},fragments=1,delay=0"]
        for name in names:
            with self.subTest(name):
                cut, _, log = self.train(*small(algorithm=name.format(5), epochs="3steps"), "--trajectory")
                whole, _, _ = self.train(*small(algorithm=name.format(3), epochs="3steps"), "--trajectory")
                for dataset in ("step", "trajectory", "payload_bytes"):
                    self.assertEqual(cut[dataset].tobytes(), whole[dataset].tobytes(), dataset)
                self.assertNotRegex(log, "WARNING.*average")

    def test_only_the_last_step_changes_and_it_makes_the_models_equal(self):
        for name in [
            "fedavg:every=4",
            "fedavg:epochs=2",
            "slowmo:every=4",
            "streaming_diloco:every=8,fragments=2,alpha=0.5",
            "skewscout:over=fedavg",
        ]:
            with self.subTest(name):
                options = [*small(algorithm=name, epochs="7steps", skew="dirichlet:0.5"), "--trajectory"]
                new = self.train(*options)[0]["trajectory"]
                old = self.train(*options, "--last-round", "open")[0]["trajectory"]
                self.assertEqual(new[:-1].tobytes(), old[:-1].tobytes())
                self.assertEqual([len(np.unique(models[-1], axis=0)) for models in (new, old)], [1, 4])
                if name == "fedavg:every=4":
                    np.testing.assert_allclose(new[-1, 0], old[-1].mean(axis=0), atol=1e-6)

    def test_a_target_must_hold_on_the_whole_test_set(self):
        options = small(dataset=DATA, model="logistic", lr="0.01", epochs="400steps")
        options += ["--eval-every", "1steps", "--stop-at", "85%"]  # 7 of the 8 samples of the subset
        for seed in range(1, 10):
            subset = self.train(*options, "--seed", str(seed), "--stop-on", "subset")[0]
            rows = self.train(*options, "--seed", str(seed))[0]
            self.assertEqual((subset["evaluated_samples"][-1], rows["evaluated_samples"][-1]), (8, 1000))
            self.assertEqual(np.flatnonzero(rows["accuracy_of_average"] >= 0.85).tolist(), [len(rows["step"]) - 1])
            if rows["step"][-1] > subset["step"][-1]:
                return
        self.fail("no subset met the target before the whole test set")

    def test_a_target_that_is_met_within_a_round_ends_the_run_with_that_round(self):
        options = small(dataset=DATA, model="logistic", algorithm="fedavg:every=25", epochs="400steps")
        options += ["--eval-every", "11steps", "--stop-at", "30%"]
        rows, _, log = self.train(*options)
        self.assertIn("has met the target of 30% after step 25", log)
        self.assertEqual(rows["step"].tolist(), [0, 11, 22, 25])
        self.assertEqual(len(set(rows["loss"][-1])), 1)
        self.assertEqual(self.train(*options, "--last-round", "open")[0]["step"].tolist(), [0, 11])

    def test_a_target_makes_streaming_diloco_average_all_fragments(self):
        options = small(dataset=DATA, model="logistic", algorithm="streaming_diloco:every=20,fragments=2")
        rows = self.train(*options, "--eval-every", "13steps", "--stop-at", "30%")[0]
        self.assertEqual(rows["step"].tolist(), [0, 13, 20])
        self.assertEqual(len(set(rows["loss"][-1])), 1)

    def test_the_log_names_a_sample_of_the_workers(self):
        log = self.train(*small(), "--eval-workers", "3")[2]
        self.assertIn("worst of 3 of 4 workers", log)
        self.assertNotIn("worst worker", log)
        self.assertIn("worst worker", self.train(*small())[2])
