"""The driver accepts other spellings, and its defaults give way to the options that are named."""

import re

import h5py
import numpy as np

from tests.train.helpers import TrainTest, idx, small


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

    def test_a_default_gives_way_to_what_is_named(self):
        graph = self.folder / "Path.txt"
        graph.write_text("0 1\n1 2  # 7 8\n")
        star = self.folder / "star.txt"
        star.write_text("0 1\n0 2\n")
        for named, chosen in [
            ("--algorithm fedavg", "--topology complete"),
            ("--algorithm fedbuff", "--topology star"),
            ("--topology social_network", "--workers 32"),
            ("--topology social_network_tree:3 --algorithm relaysgd", "--workers 32"),
            (f"--topology file:{graph}", "--workers 3"),
            ("--dataset synthetic:4x4x1,3,60,6 --skew label-mod", "--workers 3"),
            ("--sample-time 1,2,3,4 --algorithm diloco", "--workers 4 --topology complete"),
            ("--codec sign", "--algorithm choco"),
            ("--codec qsgd", "--algorithm all_reduce_sgd --topology complete"),
            ("--codec qsgd --topology star", "--algorithm central_sgd"),
            ("--latency 1,2,3", "--workers 3"),
            ("--latency 0,1,2,1,0,3,2,3,0", "--workers 3"),
            ("--latency 1,2,3,4 --bandwidth " + ",".join("9" * 16), "--workers 4"),
            ("--latency " + ",".join("1" * 16), "--workers 16"),
            ("--pixels imagenet", "--dataset cifar10"),
            ("--topology none", "--algorithm no_communication"),
            ("--dataset collaboration:fashion_mnist", "--model mlp --topology star"),
            ("--kernels vendor", "--device cuda"),
            ("--cuda-streams 2", "--device cuda"),
            ("--workers 2000", "--batch 30"),
            ("--workers 2000 --dataset cifar10 --holdout 10000", "--batch 20"),
            ("--dataset pca:samples=100", "--batch 6"),
            ("--epochs 0.001", "--batch 3"),
            ("--epochs 0.001 --algorithm fedavg:fraction=0.5", "--batch 7"),
            ("--epochs 0.003 --algorithm fedavg:fraction=0.5", "--batch 32"),
            ("--dataset synthetic:4x4x1,2,10,4", "--model mlp --workers 10 --batch 1"),
            ("--topology random_regular:20", "--workers 40"),
            ("--algorithm fedbuff:busy=20", "--workers 20"),
            ("--mean-route hub:20", "--workers 21"),
            ("--dataset cifar100 --skew classes:2", "--workers 50"),
            ("--skew label-mod --topology torus", "--workers 9"),
            ("--codec ternary --topology torus --as-published", "--algorithm choco"),
            (f"--codec ternary --topology file:{star}", "--algorithm central_sgd"),
        ]:
            self.assertEqual(self.case(named), self.case(f"{named} {chosen}"))

    def test_a_parameter_gives_way_to_what_is_named(self):
        for named, chosen in [
            ("--algorithm streaming_diloco:every=10", ",fragments=2"),
            ("--algorithm streaming_diloco:every=1", ",fragments=1,delay=0"),
            ("--algorithm streaming_diloco:every=4,fragments=4", ",delay=0"),
            ("--algorithm streaming_diloco:fragments=3", ",every=102"),
            ("--algorithm streaming_diloco:delay=30", ",every=124"),
            ("--topology torus --codec qsgd", ":estimate=contractive --algorithm choco"),
            ("--codec qsgd:feedback=on", ",estimate=contractive"),
            ("--workers 1 --dataset quadratics", ":zeta2=0"),
        ]:
            self.assertEqual(self.case(named), self.case(named + chosen))

    def test_defaults_give_way_to_files_and_the_case_holds_them(self):
        with h5py.File(self.folder / "few.h5", "w") as file:
            for split in ("train", "test"):
                file[f"{split}/images"] = np.arange(240, dtype="uint8").reshape(15, 4, 4, 1)
                file[f"{split}/labels"] = np.arange(15) % 2
            file["train/groups"] = np.arange(15) % 3
        (self.folder / "uneven.txt").write_text("directed\n0 1\n1 2\n2 0\n0 2\n")
        data, saved = f"--data {self.folder}", self.out / "saved.h5"
        line = f"{data} --dataset file:few.h5 --topology file:uneven.txt --pixels 0..1 --save-model average"
        code, output, errors = self.run_train(*line.split(), "--out", str(saved))
        self.assertEqual(code, 0, errors)
        chosen = re.findall("Chosen: (.*?), ", output)
        self.assertEqual(chosen, ["--model mlp", "--workers 3", "--algorithm sgp", "--batch 5"])
        case = output.splitlines()[0]
        self.assertIn("/batch=5", case)
        self.assertEqual(self.case(f"{data} --case {case}").strip(), case)
        self.assertIn("/n3/", self.case(f"{data} --dataset file:few.h5 --skew groups"))
        self.assertRegex(self.case(f"--init file:{saved}"), "/mlp/none/.*/pixels=0..1")

    def test_files_of_absences_and_links_give_the_workers(self):
        path = self.folder / "rows.csv"
        path.write_text("worker,from,until\n19,3,5\n")
        self.assertIn("/n20/", self.case(f"--absence {path}"))
        links = "from,to,latency,bandwidth\na,b,1ms,1GB/s\na,c,1ms,1GB/s\n"
        path.write_text(links)
        self.assert_refused("no row for b,c", "--network", str(path), "--show-case", out=None)
        path.write_text(links + "b,c,1ms,1GB/s\n")
        self.assertIn("/n3/", self.case(f"--network {path}"))
        self.assertIn("/n3/", self.case(f"--network {path} --dataset quadratics"))

    def test_files_in_place_of_fashion_mnist_count_with_their_size(self):
        (self.folder / "train-images-idx3-ubyte").touch()
        (self.folder / "train-labels-idx1-ubyte").write_bytes(idx([64000], bytes(64000)))
        self.assertNotIn("batch", self.case(f"--data {self.folder} --workers 2000"))

    def test_every_rank_gets_a_worker(self):
        options = "--dataset quadratics --epochs 1steps --out".split()
        _, output, errors = self.run_train(*options, f"{self.out}/", ranks=17)
        self.assertIn("Chosen: --workers 17, ", output, errors)

    def test_what_is_named_does_not_give_way(self):
        self.assert_refused("need 128 samples per step, but the training set has 64", *small(batch="32"))
        self.assert_refused("less than one step", *small(epochs="0.1"))
        self.assert_refused("multiple of fragments=4", *small(algorithm="streaming_diloco:every=10,fragments=4"))

    def test_every_algorithm_and_graph_can_be_named_alone(self):
        names = re.findall(r"(?m)^(algorithm|topology)\t(\w+)[\t[]", self.run_train("--list")[1])
        self.assertGreater(len(names), 35)
        for option, name in names:
            self.case(f"--{option} {name}")

    def test_a_default_that_fits_stays(self):
        self.assertIn("/ring/n16/", self.case("--algorithm sgp"))
        self.assertIn("/chain/n16/", self.case("--algorithm relaysgd"))
        self.assertIn("/ring/n3/", self.case("--algorithm fedavg --workers 3"))
        self.assertNotIn("contractive", self.case("--algorithm choco --codec qsgd --as-published"))
        for named in (
            "--workers 1875",
            "--epochs 0.005",
            "--workers 2000 --algorithm fedavg:fraction=0.1",
            "--workers 2000 --algorithm fedbuff:busy=10",
            "--workers 2000 --absence random:5:5",
            "--workers 2000 --model quadratics",
            "--workers 2000 --model pca",
        ):
            self.assertNotIn("batch", self.case(named))

    def test_the_log_says_what_was_chosen(self):
        for algorithm, topology in [("fedavg", "complete"), ("relaysgd", "chain")]:
            _, output, errors = self.run_train(*small(algorithm=algorithm), "--out", f"{self.out}/")
            self.assertIn(f"\nChosen: --topology {topology}, ", output, errors)
