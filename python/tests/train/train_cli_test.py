"""Invalid input to the driver gives one error line and a non-zero exit code on every rank, and leaves no file."""

import gzip
import os
import platform
import re
import subprocess
from unittest import mock

from skewbench.launch import launch
from skewbench.paths import ROOT
from tests.train.helpers import TRAIN, TrainTest, idx, small, write_images


class NamesAndSizes(TrainTest):
    def refuse_all(self, table):
        """Uses --show-case, which validates the options without starting MPI."""
        for expected_message, options in table:
            self.assert_refused(expected_message, *options.split(), "--show-case", out=None)

    def test_sparse_statistics_need_an_algorithm_that_selects_them(self):
        self.refuse_all(
            [
                ("sparse needs one of dgc, gaia", "--running-stats sparse --algorithm fedavg"),
                ("its messages hold gradients only", "--running-stats sparse --algorithm dgc:form=official"),
            ]
        )

    def test_unknown_names_suggest_the_nearest(self):
        self.refuse_all(
            [
                ("'fashion_mnits'; did you mean 'fashion_mnist'", "--dataset fashion_mnits"),
                ("'lenett'; did you mean 'lenet'", "--model lenett"),
                ("'grup'; did you mean 'group'", "--norm grup"),
                ("'rng'; did you mean 'ring'", "--topology rng"),
                ("'metropols'; did you mean 'metropolis'", "--weights metropols"),
                ("'labl'; did you mean 'label'", "--skew labl:100"),
                ("'d_pgsd'; did you mean 'd_psgd'", "--algorithm d_pgsd"),
                ("'top_n'; did you mean 'top_k'", "--codec top_n"),
                ("'mnist'; did you mean 'fashion_mnist'", "--dataset mnist"),
                ("'social'; did you mean 'social_network'", "--topology social"),
                ("'mesh'. Known: ring", "--topology mesh"),
                ("'--alpha'. See --help-all", "--alpha 0.1"),
                ("'--learning-rate'. See --help-all", "--learning-rate 0.1"),
                ("'hots'; did you mean 'host'", "--device hots"),
                ("'rfe'; did you mean 'ref'", "--kernels rfe"),
                ("'ncl'; did you mean 'nccl'", "--exchange ncl"),
                ("'locl'; did you mean 'local'", "--running-stats locl"),
                ("'egde'; did you mean 'edge'", "--network egde"),
                ("'--wrkers'; did you mean '--workers'", "--wrkers 4"),
                ("warmpu", "--lr-schedule warmpu:1"),
                ("miror", "--augment miror"),
                ("stray", "stray"),
                ("--lr needs a value", "--lr"),
                ("--variant needs a value", "--variant --lr 0.1"),
                ("--trajectory must be true or false, not 'yes'", "--trajectory=yes"),
                ("unknown option '--wrkers'; did you", "--wrkers=4"),
                ("--lr is given twice: 0.1, 0.2", "--lr 0.1 --lr 0.2"),
                ("--trajectory takes no value, but 'true' follows it", "--trajectory true"),
            ]
        )

    def test_impossible_combinations(self):
        self.refuse_all(
            [
                ("tree", "--algorithm relaysgd --topology complete"),
                ("try --topology spanning_tree:social_network", "--algorithm relaysgd --topology social_network"),
                ("try --topology spanning_tree:ring", "--algorithm local_relaysgd --topology ring"),
                ("torus of 5", "--topology torus --workers 5"),
                ("32", "--topology social_network --workers 16"),
                ("at most 0.5", "--weights edge:0.6"),
                ("sgp does not use the topology's mixing weights", "--algorithm sgp --weights lazy"),
                ("d_psgd does not average by all-reduce; all_reduce_sgd, ", "--algorithm d_psgd --all-reduce library"),
                (
                    "cannot sum the messages of --codec sign",
                    "--algorithm all_reduce_sgd --topology complete --codec sign --all-reduce library",
                ),
                ("group", "--norm group:0"),
                ("d_psgd does not support it; .*choco", "--algorithm d_psgd --codec sign"),
                ("d_psgd does not support it; .*diloco", "--codec int8:group=2"),
                ("omit its group or fraction", "--algorithm fedavg:fraction=0.5 --codec int8:group=2"),
                ("sgp does not support it; .*d_psgd", "--algorithm sgp --codec int4"),
                ("int4 sends differences.*exponential_one_peer", "--codec int4 --topology exponential_one_peer"),
                ("int4 sends differences.*random:4:3", "--codec int4 --absence random:4:3"),
                ("scaffold does not support compression; .*fedavg", "--algorithm scaffold --codec int8"),
                ("--codec int8 has no rule for lost messages", "--codec int8 --drop 0.1"),
                ("cannot sum the messages of --codec bf16", "--algorithm diloco --codec bf16 --all-reduce library"),
                ("always takes the direct route", "--algorithm fedavg --codec int8 --mean-route ring"),
                ("not contractive.*--as-published", "--algorithm choco --codec qsgd:estimate=unbiased"),
                (
                    "not contractive.*--as-published",
                    "--algorithm all_reduce_sgd --topology complete --codec qsgd:estimate=unbiased,feedback=on",
                ),
                ("built-in error feedback", "--algorithm choco --codec sign:feedback=on"),
                ("requires --device cuda", "--device cpu --kernels vendor"),
                ("requires --device cuda", "--device cpu --precision tf32"),
                ("3xtf32", "--precision fp16"),
                ("not available in cuDNN", "--device cuda --kernels vendor --precision 3xtf32"),
                ("does not apply to --kernels ref", "--device cuda --kernels ref --precision tf32"),
                ("both choose the version of linear", "--device cuda --kernels hand:linear=direct --precision tf32"),
                ("requires --device cuda", "--device cpu --kernels hand:mix=strided"),
                ("nccl needs vectors on a CUDA device", "--device cpu --exchange nccl"),
                (
                    "at most 16777216 edges",
                    "--topology complete --algorithm all_reduce_sgd --workers 5000 --eval-gossip 1",
                ),
                ("did you mean 'neighbours'", "--exchange neighbour"),
                ("quadratics are in double", "--dataset quadratics --device cuda"),
                ("requires --optimizer sgd", "--optimizer adam --momentum-kind heavy_ball"),
                ("did you mean 'adamw'", "--optimizer adamww"),
                ("did you mean 'zeta2'", "--dataset quadratics:zeta=1"),
                (
                    "all_reduce_sgd .*no rule for lost messages; .*d_psgd",
                    "--algorithm all_reduce_sgd --topology complete --drop 0.1",
                ),
                ("pca must be both", "--dataset pca --model mlp"),
                (
                    "data_quantization works on images; pca has none",
                    "--dataset pca --algorithm data_quantization --topology star",
                ),
                ("every function of quadratics is needed", "--dataset quadratics --holdout 5"),
                (r"noise of quadratics must be in \[0, inf\), not -1", "--dataset quadratics:noise=-1"),
            ]
        )

    def test_impossible_splits_and_algorithms(self):
        for expected_message, changes in [
            ("dirichlet.* not 0", {"skew": "dirichlet:0"}),
            ("dirichlet.* ALPHA", {"skew": "dirichlet"}),
            ("label.* not 101", {"skew": "label:101"}),
            ("iid.* no argument", {"skew": "iid:3"}),
            ("classes", {"skew": "label-mod", "workers": "5"}),
            ("samples", {"workers": "65"}),
            ("all_reduce_sgd: .*complete", {"algorithm": "all_reduce_sgd", "topology": "ring"}),
            ("relaysgd: .*tree", {"algorithm": "relaysgd", "topology": "complete"}),
            ("8x8 .* 9 pixels of padding: the maximum is 8", {"augment": "crop:9"}),
            ("mlp", {"norm": "batch"}),
            ("every of fedavg .* not 1000000001", {"algorithm": "fedavg:every=1000000001", "topology": "complete"}),
        ]:
            self.assert_refused(expected_message, *small(**changes))

    def test_zero_negative_and_malformed_numbers(self):
        self.refuse_all(
            [
                (f"--{name}", f"--{name} {value}")
                for name, values in {
                    "workers": "0 -4 1.5 many",
                    "batch": "0 -1",
                    "epochs": "0 -1 nan 0steps 1.5steps",
                    "eval-every": "0 0steps 1.5steps steps",
                    "eval-samples": "0 -5",
                    "eval-full": "-1",
                    "eval-workers": "0",
                    "holdout": "-1 1.5",
                    "drop": "-0.1 1",
                    "seed": "-1 x",
                    "lr": "-0.1 nan inf 1e 0,1",
                    "momentum": "-0.1 1",
                    "weight-decay": "-1 inf",
                    "eval-gossip": "-1 x",
                    "stop-at": "0 x 0% 101% x%",
                    "pixels": "0.1",
                    "eval-point": "before",
                }.items()
                for value in values.split()
            ]
        )
        self.refuse_all(
            [
                ("decay", "--lr-schedule decay:1"),
                ("warmup", "--lr-schedule warmup:-1"),
                ("decay", "--lr-schedule decay:1:x"),
                ("empty part", "--lr-schedule ,"),
            ]
        )

    def test_options_that_do_not_apply(self):
        self.refuse_all(
            [
                (f"{option} .* quadratics has none", f"--dataset quadratics {option}")
                for option in ("--pixels 0..1", "--init pytorch", "--eval-gossip 5", "--norm batch")
            ]
        )
        self.refuse_all(
            [
                (
                    "gradient_tracking keeps no model .* d_psgd",
                    "--algorithm gradient_tracking --eval-point before_mixing",
                ),
                ("needs to know the last step", "--stop-at 0.1 --eval-gossip 5"),
                ("all 16 functions", "--dataset quadratics --eval-samples 4"),
                ("one function, so omit --batch 8", "--dataset quadratics --batch 8"),
                ("inverse twice", "--lr-schedule inverse:1,inverse:1000"),
                ("true or false", "--preflight=no"),
            ]
        )
        for algorithm in ("fedavg:epochs=1,every=5", "skewscout:over=fedavg,epochs=1"):
            self.assert_refused("by every, so omit epochs", *small(algorithm=algorithm, topology="complete"))

    def test_absence_needs_symmetric_weights(self):
        graph = self.folder / "triangle.txt"
        graph.write_text("directed\nweighted\n0 1 0.4\n1 2 0.4\n2 0 0.4\n1 0 0.2\n2 1 0.2\n0 2 0.2\n")
        self.refuse_all([("symmetric weights", f"--workers 3 --topology file:{graph} --absence random:5:2")])

    def test_a_single_own_test_sample_has_no_batch_statistics(self):
        options = small(dataset="synthetic:8x8x1,2,64,2", model="resnet18", norm="evo_norm_first", workers="2")
        self.assert_refused("--eval-own: .* one sample", *options, "--eval-own")

    def test_cases(self):
        self.refuse_all(
            [
                ("train:", "--case trian:x"),
                ("case", "--case train:fashion_mnist/lenet"),
                ("'lrr'; did you mean 'lr'", "--case train:fashion_mnist/lenet/group/ring/n16/iid/d_psgd/seed1/lrr=1"),
            ]
        )

    def test_show_case_round_trips(self):
        options = (
            "--workers 8 --topology binary_tree --algorithm relaysgd --skew dirichlet:0.1 --lr 0.02 --epochs 2".split()
        )
        code, case, _ = self.run_train(*options, "--show-case")
        self.assertEqual(
            (code, case),
            (0, "train:fashion_mnist/lenet/group/binary_tree/n8/dirichlet:0.1/relaysgd/seed1/epochs=2/lr=0.02\n"),
        )
        self.assertEqual(self.run_train("--case", case.strip(), "--show-case")[:2], (0, case))
        self.assertEqual(
            self.run_train(
                *options, *"--as-published --codec none --seed=01 --momentum 9e-1 --norm group:2".split(), "--show-case"
            )[:2],
            (0, case),
        )
        self.assertIn("/base/", self.run_train("--topology", "base:2", "--show-case")[1])
        self.assertIn("/chain/", self.run_train("--algorithm", "relaysgd", "--topology", "ring", "--show-case")[1])

    def test_the_list_has_a_description_for_every_name(self):
        code, output, _ = self.run_train("--list")
        self.assertEqual(code, 0)
        lines = [line.split("\t") for line in output.splitlines()]
        self.assertEqual([line for line in lines if len(line) != 3 or not all(line)], [])
        self.assertLessEqual(
            {"d_psgd", "ring", "dirichlet-published:ALPHA", "lenet", "group", "lr-schedule", "fashion_mnist"},
            {re.sub(r"\[.*", "", line[1]) for line in lines},
        )

    def test_a_listed_method_is_the_case_of_its_options(self):
        methods = re.findall(r"(?m)^method\t(.*)\t(.*)$", self.run_train("--list")[1])
        self.assertLessEqual({"DSGD", "DDP", "exact diffusion", "GUT", "FedProx"}, set(dict(methods)))
        lines = []
        for name, advice in methods:
            lines += ["--algorithm\t" + re.sub("[ -]", "_", name.lower()), advice.partition(" (")[0].replace(" ", "\t")]
        answers = subprocess.run(
            [TRAIN, "--show-configs"], input="\n".join(lines), capture_output=True, text=True
        ).stdout.split("\n\n")
        for number, (name, _) in enumerate(methods):
            self.assertRegex(answers[2 * number], "^case\t", name)
            self.assertEqual(answers[2 * number], answers[2 * number + 1])
        self.refuse_all([("for DSGD, use --algorithm d_psgd --momentum 0$", "--algorithm dsgd --momentum 0.9")])


class Launches(TrainTest):
    def test_every_rank_fails_and_one_prints(self):
        self.assert_refused("did you mean 'd_psgd'", *small(algorithm="d_pgsd"), ranks=2)
        self.assert_refused("missing", *small(dataset="fashion_mnist", data=str(self.folder / "nowhere")), ranks=2)

    def test_more_ranks_than_workers(self):
        self.assert_refused("3 ranks", *small(workers="2", topology="chain"), ranks=3)

    def test_a_clusters_network_is_left_alone(self):
        def chosen(**variables):
            with mock.patch.dict(os.environ, variables, clear=True):
                return {
                    name
                    for name in launch.environment()
                    if "_MCA_" in name and name not in (*variables, *launch.PLACES)
                }

        self.assertIn("OMPI_MCA_btl_vader_single_copy_mechanism", chosen())
        for name, value in {
            "SLURM_JOB_ID": "7",
            "PBS_NODEFILE": "nodes",
            "OMPI_MCA_orte_default_hostfile": "hosts",
            "MPIRUN": "mpirun -H a,b",
        }.items():
            self.assertEqual(chosen(**{name: value}), set(), name)

    def test_a_launch_that_produced_singletons(self):
        for variables in (
            {"OMPI_COMM_WORLD_SIZE": "2"},
            {"PMI_SIZE": "2"},
            {"SLURM_STEP_NUM_TASKS": "2", "SLURM_PROCID": "0"},
        ):
            self.assert_refused("2 processes .* MPI sees one", *small(), environment=variables)


class Preflight(TrainTest):
    def assert_refused_as(self, script, expected_message, *options, ranks=None):
        """Wraps the program in a shell script, in which $RANK is the rank and "$@" the program's command line."""
        stand_in = self.folder / "train"
        stand_in.write_text(
            f'#!/bin/bash\nRANK=${{OMPI_COMM_WORLD_RANK:-$PMI_RANK}}\nset -- "{TRAIN.absolute()}" "$@"\n{script}\n'
        )
        stand_in.chmod(0o755)
        with mock.patch.object(self, "program", stand_in):
            self.assert_refused(expected_message, *options, "--preflight", ranks=ranks)

    def test_a_rank_with_another_program(self):
        content = TRAIN.read_bytes()  # it holds a line "HASH  PATH" for each of its sources
        other = self.folder / "other"
        other.write_bytes(content.replace(b"  base/random.cc\n", b"  base/rondam.cc\n"))
        other.chmod(0o755)
        self.assert_refused_as(
            f'[ $RANK = 0 ] || {{ shift; set -- {other} "$@"; }}; exec "$@"',
            "rank 1 on .* was built from other sources than rank 0",
            *small(),
            ranks=2,
        )

    def test_a_disk_without_room(self):
        if subprocess.run(["unshare", "-rm", "true"], stderr=subprocess.DEVNULL).returncode != 0:
            self.skipTest("no mount namespaces here, so no small disk")
        self.assert_refused_as(
            f'exec unshare -rm sh -c \'mount -t tmpfs -o size=1m none {self.out} && exec "$0" "$@"\' "$@"',
            r"out has 1\.05 MB free; the result and three checkpoints take 16\.\d MB",
            *small(),
        )

    def test_a_processor_without_the_instructions(self):
        if platform.machine() != "x86_64":
            self.skipTest("the test knows x86-64 processors only")
        program = self.folder / "other"
        subprocess.run(
            [
                os.environ.get("CXX", "g++"),
                "-march=bdver4",
                '-DBUILT_FOR="bdver4"',
                "-x",
                "c++",
                "base/processor.cc",
                "-",
                "-o",
                program,
            ],
            cwd=ROOT,
            input="int main() {}",
            text=True,
            check=True,
        )
        for rank, said in (
            (
                "0",
                r"^other: it was built with MARCH=bdver4 and uses .*xop, which the processor of \S+ lacks: build with "
                r"MARCH=x86-64\S*\n$",
            ),
            ("1", "^$"),
        ):
            done = subprocess.run(
                [program], env={"OMPI_COMM_WORLD_LOCAL_RANK": rank}, stderr=subprocess.PIPE, text=True
            )
            self.assertEqual(done.returncode, 1)
            self.assertRegex(done.stderr, said)


class Files(TrainTest):
    def test_out_is_needed_and_never_overwritten(self):
        self.assert_refused("--out", *small(), out=None)
        self.assert_refused("(folder|directory|written|created|missing)", *small(), out="no/such/folder/x.h5")
        (self.out / "x.h5").write_text("mine")
        self.assert_refused("exists", *small())
        self.assert_refused("exists", *small(), ranks=2)

    def test_a_run_leaves_only_its_result_and_a_second_run_is_rejected(self):
        code, output, errors = self.run_train(*small(), "--out", str(self.out / "x.h5"), ranks=2)
        self.assertEqual(code, [0, 0], errors)
        self.assertRegex(output, r"\n100% +1\.00( +[\d.e-]+){5} KB +\d+:\d\d\n")
        self.assertNotIn("\r", output, "plain lines in a log")
        self.assertEqual([path.name for path in self.out.iterdir()], ["x.h5"])
        self.assert_refused("exists", *small())

    def test_missing_and_corrupt_data(self):
        good = gzip.compress(idx([60000], bytes(i % 10 for i in range(60000))), 1)
        cases = [
            ("missing", {"train_images": None}),
            ("t10k-labels.*missing", {"t10k_labels": None}),
            ("truncated", {"train_labels": good[: len(good) // 2]}),
            ("train-labels.*(corrupt|truncated|magic|label)", {"train_labels": good[:200] + b"\xff" * 50 + good[250:]}),
            ("magic", {"train_labels": gzip.compress(idx([60000], bytes(60000), magic=0x803))}),
            ("(magic|truncated)", {"train_labels": b"not compressed at all"}),
            ("truncated", {"train_labels": gzip.compress(idx([60000], bytes(59999)))}),
            ("too long", {"train_labels": gzip.compress(idx([60000], bytes(60001)))}),
            ("59999", {"train_labels": gzip.compress(idx([59999], bytes(59999)))}),
            ("label 10", {"t10k_labels": gzip.compress(idx([10000], bytes(9999) + b"\x0a"))}),
            ("28x28", {"t10k_images": gzip.compress(idx([10000, 28, 27], bytes(10000 * 28 * 27)), 1)}),
        ]
        options = ["--workers", "4", "--epochs", "1", "--data", str(self.folder / "data")]
        (self.folder / "data").mkdir()
        for expected_message, changes in cases:
            for path in (self.folder / "data").iterdir():
                path.unlink()
            write_images(self.folder / "data", **changes)
            self.assert_refused(expected_message, *options)
        self.assert_refused("(missing|directory|folder)", "--data", str(self.folder / "nowhere"))
