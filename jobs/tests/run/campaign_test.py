"""Tests of `make campaign` with "bin/train" on quadratics, in temporary repositories."""

import fcntl
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import unittest

from skewbench import Error
from skewbench.analysis.runs import stored
from skewbench.analysis.sweeps import sweep_file
from skewbench.analysis.tests.fixture import wait_for
from skewbench.jobs.run import campaign_programs, campaign_queue, campaign_report, campaign_run, launch
from skewbench.jobs.tests.run.campaign_fixture import TRAIN, InARepository
from skewbench.partitions.tools import published_splits
from skewbench.paths import ROOT

ENDLESS = "epochs = 1000000\neval-every = 1000000\nworkers = 512"
OTHER_RATE = '[[ $* = *--out* ]] && set -- --lr 0.1 "$@"'  # a program that computes different results


class Queue(InARepository):
    def test_runs_follow_the_queue_and_happen_once(self):
        self.queue("seed = [3, 9, 1]", "seed = [1, 2]", "seed = 4", part="only = 'seed[1-4]'")
        self.assertRegex(self.campaign("--dry-run"), r" 1 0 2 0 0 \S+ \S+ 2 0 1 ")
        self.assertFalse((self.root / "results").exists() or (self.root / "build/campaign").exists())
        self.assertIn("make lost claims docs git add results/campaign", self.campaign("--items=1,2", cores=1))
        self.campaign()
        self.assertEqual(re.findall(r"seed(\d)", str(self.lines("case"))), list("3124"))
        (flags,) = self.root.glob("build/campaign/*/build/flags")
        self.assertEqual(flags.read_text(), f"MARCH={campaign_programs.MARCH} NVCC=\n")
        self.assertIn("no item '7'", self.campaign("--items=7", code=1))

    def test_failures_and_missing_data_do_not_stop_it(self):
        self.revise('[[ $* = *"--seed 1"* ]] && echo "train: broken" && exit 1')
        self.queue("seed = 1", 'dataset = "cifar10"\ndata = "bench"', "sead = 1", "seed = 2")
        output = self.campaign(code=1)
        for sentence in (
            "train: broken; log: ",
            "item 2 skipped: cifar10 is missing; run 'make data DATASET=cifar10'",
            "FAILED: item 3",
        ):
            self.assertIn(sentence, output)
        self.assertEqual((output.count("FAILED"), len(self.lines())), (2, 1))

    def test_an_estimate_names_the_processor_of_the_lines_behind_it(self):
        self.queue("seed = 1", "seed = 2")
        self.campaign("--items=1")
        self.rewrite(cpu="Z80", instruction_set="NEON")
        self.assertIn("item 2: estimated from speeds measured on Z80 with NEON", self.campaign("--dry-run"))

    def test_a_run_that_does_not_fit_is_left_for_one_that_does(self):
        self.queue("seed = 1", "epochs = [40, 10]")
        self.campaign("--items=1")
        self.rewrite(core_seconds="3600")
        self.assertIn("did not fit into the time left: 1", self.campaign("--hours=1.5"))
        self.assertEqual(re.findall(r"epochs=(\d+)", str(self.lines("case"))), ["20", "10"])

    def test_a_search_for_rates_continues_after_a_failed_trial(self):
        self.revise('[[ $* = *--lr* ]] && echo "$0 $*" >>calls; [[ $* = *"--lr 0.8"* && ! -e mended ]] && exit 1')
        self.queue("seed = 1\n[tune]\nlr = [0.4, 0.8, 1.6]\nseed = 9")
        self.campaign(code=1)
        self.write("mended", "")
        self.assertIn("git add jobs/1.rates.toml", self.campaign())
        (rate,) = sweep_file.read_toml(self.root / "jobs/1.rates.toml").values()
        self.assertIn(f"lr={rate}", self.lines("case")[0])
        self.assertEqual(len(re.findall(r"build/campaign/.*--seed 9 --lr 0.4 ", (self.root / "calls").read_text())), 1)
        self.assertEqual(list(self.root.glob("results/runs/campaign/*/tune-*")), [])

    def test_a_cluster_gets_the_neighbouring_rates_with_each_trial(self):
        for name in ("sbatch", "squeue"):
            self.write(name, "#!/bin/sh\n")
            (self.root / name).chmod(0o755)
        self.environment["PATH"] = f"{self.root}:{self.environment['PATH']}"
        self.write("cluster.toml", 'time = "10:00"')
        self.queue("seed = 1\n[tune]\nlr = [0.4, 0.8, 1.6]")
        self.campaign("--cluster=cluster.toml")
        (listed,) = self.root.glob("results/runs/campaign/*/slurm/*.txt")
        self.assertEqual(
            re.findall(r"build/campaign/.* --lr (\S+)", listed.read_text()),
            "0.025 0.05 0.1 0.2 0.4 0.8 1.6 3.2".split(),
        )
        self.assertEqual(list(self.root.glob("results/runs/campaign/*/*.h5")), [])

    def test_different_digits_are_a_failure(self):
        self.revise(f"[[ $* = *run2*seed2* ]] && {OTHER_RATE}")
        self.queue("seed = [1, 2]", one_in=1)
        self.assertRegex(self.campaign(code=1, cores=1), r"1 of 2 repeated .* FAILED: DIFFERENT DIGITS .*/seed2")

    def test_the_digits_of_another_processor_may_differ(self):
        self.queue("seed = 1")
        self.campaign()
        self.rewrite(cpu="another", digest="0")
        self.queue("seed = 1", one_in=1)
        self.assertIn("1 of 1 repeated", self.campaign())
        self.assertEqual(len(self.lines()), 3)


class Revisions(InARepository):
    def test_another_clone_rebuilds_the_first_revision_and_a_later_method_brings_a_second(self):
        old = self.revise("[ $1 = --show-configs ] && exec < <(sed s/relaysgd/unknown/)")
        self.queue("seed = 1", "seed = 2", 'algorithm = "relaysgd"\ntopology = "chain"', one_in=1)
        self.campaign("--items=1")
        self.revise()
        self.clone()
        self.assertIn("2 lines: mean difference +0.00", self.campaign())
        head = self.git("rev-parse", "HEAD")
        for case, revisions in (
            ("d_psgd/seed1", [old, old, head]),
            ("d_psgd/seed2", [old, old, head]),
            ("relaysgd", [head, head]),
        ):
            self.assertCountEqual([line["revision"] for line in self.lines() if case in line["case"]], revisions)

    def test_git_merges_the_lines_of_two_clones(self):
        self.write("results/campaign/.gitattributes", stored.PATH.with_name(".gitattributes").read_text())
        self.queue("seed = 1", "seed = 2")
        first = self.root
        self.clone()
        second = self.root
        for item, self.root in enumerate((first, second), 1):
            self.campaign(f"--items={item}")
            self.commit()
        self.git("pull", "--no-rebase", "--no-edit")
        self.assertEqual(len(set(self.lines("case"))), 2)

    def test_shallow_clones_and_archives_get_advice(self):
        self.queue("seed = 1", "seed = 2")
        self.campaign("--items=1")
        self.clone("--depth=1")
        self.assertIn("git fetch --unshallow", self.campaign(code=1))
        shutil.rmtree(self.root / ".git")
        self.assertIn("use a clone", self.campaign(code=1))

    def test_lines_survive_renamed_and_added_options(self):
        old = self.revise("""if [[ $* != *--out* ]]; then
            sed s/inertia/momentum/ | "$train" "$@" | sed -E 's/momentum([=\\t])/inertia\\1/; /^(option.)?drop/d'; exit
          fi
          [[ $* = *--inertia* && $* != *--drop* ]] && set -- "${@/--inertia/--momentum}" || exit""")
        self.revise()
        self.queue("seed = 1", "seed = 2\ndrop = [0, 0.1]")
        self.campaign("--items=1")
        (line,) = self.lines()
        spelled = {
            key: line[key].replace("momentum=", "inertia=").replace(" drop=0", "") for key in ("case", "options")
        }
        self.rewrite(revision=old, **spelled)
        self.assertIn("renamed.toml", self.campaign(code=1))
        self.write("results/campaign/renamed.toml", '"inertia" = "momentum"')
        self.campaign(cores=1)
        self.assertEqual(self.lines("revision"), [old, old, self.git("rev-parse", "HEAD")])
        report = "from analysis import sweep_cases as s; assert s.load_sweep('jobs/1.toml').cases[0].finished"
        subprocess.run([sys.executable, "-c", report], cwd=self.root, check=True)

    def test_the_check_finds_a_shift(self):
        self.queue("seed = [1, 2, 3]", one_in=1)
        self.campaign()
        self.revise("# the same numbers")
        for _ in range(2):
            self.assertIn("3 lines: mean difference +0.00 [+0.00, +0.00], compatible", self.campaign("--check"))
            self.assertEqual(len(self.lines()), 9)
            self.commit()
        self.write("bench/uncommitted.cc", "")
        self.assertIn("commit them first", self.campaign("--check", code=1))
        self.revise(OTHER_RATE)
        self.assertIn("NOT compatible", self.campaign("--check", code=1))


class Stopping(InARepository):
    def log(self):
        return "".join(path.read_text() for path in self.root.glob("results/runs/campaign/*/*.log"))

    def test_every_signal_leaves_a_checkpoint_and_no_process(self):
        self.queue(ENDLESS)
        step = 0

        def latest():
            return max(
                map(int, re.findall(r"step-(\d+)", str(list(self.root.glob("results/runs/campaign/*/*"))))), default=0
            )

        for number, code in ((signal.SIGKILL, -9), (signal.SIGINT, 130), (signal.SIGTERM, 143)):
            process = self.start()
            wait_for(lambda: latest() > step)
            self.assertEqual(f"resuming after step {step} " in self.log(), step > 0)
            (rank,) = (
                pid for pid, (name, parent, _) in launch.processes().items() if (name, parent) == ("train", process.pid)
            )
            if not step:
                self.assertIn(f"already running in this clone (process {process.pid}", self.campaign(code=1))
            process.send_signal(number)
            self.finish(process, code)
            wait_for(lambda: rank not in launch.processes())
            self.assertEqual("stopped on request" in self.log(), code > 0)
            step = latest()
            self.revise(f"# {number}")

    def test_a_paused_build_is_reported(self):
        self.queue("seed = 1")
        (self.folder / "pause").mkdir()
        self.addCleanup(os.close, lock := os.open(self.folder / "pause", os.O_RDONLY))
        fcntl.flock(lock, fcntl.LOCK_SH)
        self.write("Makefile", "build/bin/train:\n\tsleep 60\n")
        self.commit()
        output = self.start("--hours=0.02").stdout
        self.assertRegex(output.readline() + output.readline(), "building .*\npaused")

    def test_the_time_limit_stops_a_run_without_an_estimate(self):
        self.queue(ENDLESS)
        self.assertIn("stopped; the same command continues", self.campaign("--hours=0.0003"))

    def test_changes_in_the_working_tree_do_not_reach_it(self):
        self.revise(
            "[[ $* = *run1* ]] && for file in build/bin/train bench/train.sh jobs/2.toml jobs/*.py; do echo broken >$file; done"
        )
        self.queue("seed = [1, 2]", "seed = 3\n[tune]\nlr = [0.4, 0.8, 1.6]")
        self.campaign(cores=1)
        self.assertEqual(len(self.lines()), 3)

    def interrupt_a_long_run(self):
        stop_at_once = "import os, signal as s, sys; s.pthread_sigmask(0, [s.SIGUSR1]); os.kill(os.getpid(), s.SIGUSR1)"
        self.revise(
            f'[[ $PWD = */first && $* = *"--seed 2"* ]] && '
            f'exec "{sys.executable}" -c "{stop_at_once}; os.execv(sys.argv[1], sys.argv[1:])" "$train" "$@"'
        )
        self.queue("seed = 1", "seed = 2")
        self.campaign("--items=1")
        self.rewrite(core_seconds="40000")
        self.environment["MPIRUN"] = " ".join(launch.find_launcher(TRAIN).command)
        self.campaign(code=1)

    def test_a_long_run_takes_all_cores_and_continues_in_another_clone(self):
        self.interrupt_a_long_run()
        self.queue("seed = 2", one_in=1)
        self.clone()
        cost, checkpoint = sorted(self.root.glob("results/campaign/checkpoints/*/*"))
        cost.write_text(json.dumps(dict.fromkeys(json.loads(cost.read_text()), 5000)))
        self.assertIn("1 of 1 repeated", self.campaign(cores=1))
        self.assertIn(f"so far: {min(2, launch.cores())} ranks", self.log())
        self.assertGreaterEqual(float(self.lines("core_seconds")[1]), 5000)
        self.assertFalse(cost.exists() or checkpoint.exists())

    def test_a_checkpoint_that_is_too_large_for_git_stays_local(self):
        script = self.root / "jobs/run/campaign_run.py"
        script.write_text(script.read_text().replace("LARGEST_SHARED = 50e6", "LARGEST_SHARED = 100"))
        self.interrupt_a_long_run()
        self.assertTrue(list(self.root.glob("results/runs/campaign/*/*.checkpoint")))
        self.assertFalse(list(self.root.glob("results/campaign/checkpoints/*/*")))


class CommittedQueue(unittest.TestCase):
    def configs(self, item):
        """Returns the options of the cases of an item, in the order of its parts."""
        tables = [table for table in campaign_queue.load()["part"] if table["item"] == item]
        parts = [campaign_queue.Part(table, sweep_file.SweepFile(ROOT / table["sweep"], TRAIN)) for table in tables]
        return [case.config for part in parts for case in part.cases + [case for _, _, case in part.untuned]]

    def test_the_items_of_the_papers_have_their_cases(self):
        self.assertEqual([len(self.configs(item)) for item in (5, 6, 7, 8)], [4 + 1, 2 * 2 * 3 * 3, 8, 4 * 2])
        self.assertEqual([config["skew"] for config in self.configs(7)], ["label-mod"] * 4 + ["iid"] * 4)
        self.assertEqual({config["algorithm"] for config in self.configs(7) if config["norm"] == "batch"}, {"fedavg"})

    def test_figure_4_has_two_runs_in_the_authors_set_up(self):
        try:
            published_splits.read_labels("cifar10", build=TRAIN.parent.parent)
        except ValueError as error:
            self.skipTest(str(error))
        found = [
            [
                config[name].partition("@")[0]
                for name in ("model", "pixels", "algorithm", "skew", "lr", "momentum", "epochs")
            ]
            for config in self.configs(9)
        ]
        self.assertEqual(
            found,
            [
                ["vgg11_relaysum", "relaysum", "all_reduce_sgd", "iid", "0.1", "0.9", "1940steps"],
                ["vgg11_relaysum", "relaysum", "relaysgd", "file:relaysum-0.01-seed1.h5", "0.15", "0.9", "1940steps"],
            ],
        )

    def test_one_case_in_twenty_is_drawn(self):
        ledger = campaign_queue.Ledger([], TRAIN, campaign_queue.load()["repeat-one-in"])
        self.assertAlmostEqual(sum(ledger.is_drawn(f"train:seed{seed}") for seed in range(20000)), 1000, delta=100)

    def test_a_status_line_fits_80_columns(self):
        config = {
            "model": "lenet5",
            "norm": "none",
            "algorithm": "gradient_tracking:form=qg",
            "topology": "ring",
            "workers": "16",
            "skew": "file:dpa-0.1-seed0.h5@dc012345",
            "seed": "0",
        }
        self.assertRegex(
            campaign_report.status_line("PASSED", config, "5 s"),
            "lenet5 gradient_tracking ring n16 dpa-0.1 seed 0 +5 s$",
        )
        self.assertEqual(
            len(campaign_report.status_line("DIFFERENT DIGITS", config | {"topology": "x" * 99}, "12 h 05 min")), 80
        )

    def test_a_network_without_a_measured_speed_is_estimated_from_those_of_similar_size(self):
        ledger = campaign_queue.Ledger([], TRAIN, 1)
        answers = sweep_file.show_configs(
            TRAIN, [["--model", model] for model in ("lenet5", "lenet5_unpadded", "lenet")]
        )
        measured, similar, large = (ledger.estimate(config).seconds for *_, config in answers)
        self.assertTrue(large / 10 < measured and 0.5 < similar / measured < 2, (similar, measured, large))

    def test_the_driver_accepts_every_line_and_every_part_has_cases_with_estimates(self):
        ledger = campaign_queue.Ledger(stored.read(), TRAIN, 1)
        if advice := campaign_run.missing_data(TRAIN, "fashion_mnist", False):
            self.skipTest(advice)
        unchecked = []
        for table in campaign_queue.load()["part"]:
            file = sweep_file.SweepFile(ROOT / table["sweep"], TRAIN)
            try:
                part = campaign_queue.Part(table, file)
            except Error as error:
                if "cannot be made: the training labels" not in str(error):  # naming a published split needs labels
                    raise
                unchecked.append(f"{table['sweep']}: {error}")
                continue
            for case in [*part.cases, *(case for *_, case in part.untuned)]:
                self.assertTrue(
                    case.config["model"] == "quadratics" or ledger.estimate(case.config).seconds > 0, case.text
                )
        if unchecked:
            self.skipTest(f"all parts pass but {len(unchecked)}, such as {unchecked[0]}")
