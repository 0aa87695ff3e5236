"""Alternative spellings of options, defaults that depend on other options, and the advice of errors."""

import re

from tests.train.helpers import TrainTest, small


class SpellingsAndDefaults(TrainTest):
    def case(self, options):
        code, case, errors = self.run_train(*options.split(), "--show-case")
        self.assertEqual(code, 0, errors)
        return case

    def test_other_spellings_give_the_same_case(self):
        for typed, listed in [
            ("--device gpu", "--device cuda"),
            ("--device CPU", ""),
            ("--algorithm FedAvg:Every=5,nova=ON", "--algorithm fedavg:every=5,nova=on"),
            ("--algorithm QG-DSGDm-N --Optimizer AdamW", "--algorithm qg_dsgdm_n --optimizer adamw"),
            ("--dataset CIFAR-10 --model ResNet-20 --norm Batch", "--dataset cifar10 --model resnet20 --norm batch"),
            ("--topology Torus --skew Dirichlet:0.1", "--topology torus --skew dirichlet:0.1"),
        ]:
            self.assertEqual(self.case(typed), self.case(listed))

    def test_topology_workers_and_device_follow_other_options(self):
        graph = self.folder / "Path.txt"
        graph.write_text("0 1\n1 2  # 7 8\n")
        for named, chosen in [
            ("--algorithm fedavg", "--topology complete"),
            ("--algorithm fedbuff", "--topology star"),
            ("--topology social_network", "--workers 32"),
            ("--topology social_network_tree:3 --algorithm relaysgd", "--workers 32"),
            (f"--topology file:{graph}", "--workers 3"),
            ("--kernels vendor", "--device cuda"),
            ("--cuda-streams 2", "--device cuda"),
        ]:
            self.assertEqual(self.case(named), self.case(f"{named} {chosen}"))

    def test_other_conflicts_with_a_default_get_advice(self):
        for options, advice in [
            ("--codec sign", "--codec int8, or one of the algorithms .*choco"),
            ("--codec qsgd --algorithm choco", "estimate=contractive"),
            ("--topology none", "--algorithm no_communication"),
            ("--mean-route ring", "--algorithm all_reduce_sgd"),
            ("--latency 1,2,3", "3 values for 16 workers.*--workers"),
        ]:
            self.assert_refused(advice, *options.split(), "--show-case", out=None)

    def test_data_that_does_not_suit_a_default_gets_advice(self):
        data = ["--dataset", "synthetic:4x4x1,3,60,6"]
        self.assert_refused("try --model mlp", *data)
        self.assert_refused("need 512 samples per step, .* has 60; lower --batch", *data, "--model", "mlp")
        self.assert_refused("try --workers 3", *data, "--skew", "label-mod")

    def test_a_network_without_links_inside_its_sites_gets_advice(self):
        path = self.folder / "links.csv"
        path.write_text("from,to,latency,bandwidth\na,b,1ms,1GB/s\n")
        self.assert_refused("no row for a,a.*try --workers 2", "--network", str(path), "--show-case", out=None)
        self.assertIn("/n2/", self.case(f"--network {path} --workers 2"))

    def test_every_rank_gets_a_worker(self):
        options = "--dataset quadratics --epochs 1steps --out".split()
        _, output, errors = self.run_train(*options, f"{self.out}/", ranks=17)
        self.assertIn("Chosen: --workers 17, ", output, errors)

    def test_inconsistent_lengths_are_rejected(self):
        self.assert_refused("less than one step", *small(epochs="0.1"))
        self.assert_refused("multiple of fragments=4", *small(algorithm="streaming_diloco:every=10,fragments=4"))

    def test_every_algorithm_and_graph_can_be_named_alone(self):
        names = re.findall(r"(?m)^(algorithm|topology)\t(\w+)[\t[]", self.run_train("--list")[1])
        self.assertGreater(len(names), 35)
        for option, name in names:
            if name != "none":  # this topology needs --algorithm no_communication
                self.case(f"--{option} {name}")

    def test_a_default_that_fits_stays(self):
        self.assertIn("/ring/n16/", self.case("--algorithm sgp"))
        self.assertIn("/chain/n16/", self.case("--algorithm relaysgd"))
        self.assertIn("/ring/n3/", self.case("--algorithm fedavg --workers 3"))

    def test_the_log_says_what_was_chosen(self):
        for algorithm, topology in [("fedavg", "complete"), ("relaysgd", "chain")]:
            _, output, errors = self.run_train(*small(algorithm=algorithm), "--out", f"{self.out}/")
            self.assertIn(f"\nChosen: --topology {topology}, ", output, errors)
