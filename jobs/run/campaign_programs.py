"""The campaign's programs: the driver of each committed revision, built in a git worktree, and the revision that runs a case."""

import os
import platform
import re
import shutil
import subprocess
import threading

from skewbench import Error
from skewbench.analysis.runs import stored
from skewbench.analysis.sweeps import sweep_file
from skewbench.jobs.run import idle, launch
from skewbench.paths import ROOT

MARCH = "x86-64-v3" if platform.machine() == "x86_64" else "native"
SOURCES = ["Makefile", "jobs/setup/build.mk", "bench", "comm", "kernels", "partitions", ":!*.md", ":!*.py"]
RESULTS = ROOT / "results/runs/campaign"  # with a folder for each revision
CHECKPOINTS = stored.PATH.parent / "checkpoints"  # likewise, but tracked
SHORT = 12  # digits of a revision in folder names and messages


class NoProgram(Error):
    """A revision cannot be built, so the queue cannot go on."""


def git(*words, folder=ROOT):
    """Returns the output of a git command, or None if it fails."""
    done = shutil.which("git") and subprocess.run(
        ["git", "--no-optional-locks", "-C", folder, *words], capture_output=True
    )
    return os.fsdecode(done.stdout).strip() if done and done.returncode == 0 else None


class Programs:
    """The revisions in order of preference: those of `lines`, those with unfinished runs, then HEAD. `train` is the current driver."""

    def __init__(self, lines, train, build, control):
        self.train, self.folder, self.control = train, build / "campaign", control
        self.lock, self.known_options = threading.Lock(), {}
        head = git("rev-parse", "--verify", "HEAD") if (ROOT / ".git").exists() else None
        begun = sorted([*RESULTS.glob("*/*.checkpoint"), *RESULTS.glob("*/slurm")], key=os.path.getmtime)
        names = [path.parent.name for path in sorted(CHECKPOINTS.glob("*/*.checkpoint"))]
        names += [
            path.parent.name
            for path in begun
            if git("merge-base", "--is-ancestor", path.parent.name, "HEAD") is not None
        ]
        known = list(
            dict.fromkeys([*(line["revision"] for line in lines), *(self._resolve(name) or name for name in names)])
        )
        # A commit that changes only results or documentation does not count as a new program.
        self.head = head and next(
            (one for one in known if self._resolve(one) and git("diff", one, head, "--", *SOURCES) == ""), head
        )
        self.revisions = list(dict.fromkeys([*known, self.head]))

    @staticmethod
    def _resolve(revision):
        return re.fullmatch("[0-9a-f]+", revision) and git("rev-parse", "--verify", f"{revision}^{{commit}}")

    def build(self, revision):
        """Returns the build folder of a revision, after bringing it up to date once. Raises NoProgram."""
        if not self.head:
            raise NoProgram(
                f"the campaign builds committed revisions, but git finds none in {ROOT}; use a clone, not an archive"
            )
        tree = self.folder / revision[:SHORT]
        with self.lock:
            if revision not in self.known_options or not (tree / "build/bin/train").exists():
                self._check_out(revision, tree)
                self._make(tree)
                self.known_options[revision] = sweep_file.option_names(tree / "build/bin/train")
        return tree / "build"

    def _check_out(self, revision, tree):
        if not self._resolve(revision):
            advice = (
                "run 'git fetch --unshallow'"
                if git("rev-parse", "--is-shallow-repository") == "true"
                else "fetch its branch"
            )
            raise NoProgram(
                f"the campaign continues with revision {revision[:SHORT]}, which this clone lacks; {advice}"
            )
        if not (tree / ".git").exists() or git("diff", revision, "--", folder=tree) != "":
            shutil.rmtree(tree, ignore_errors=True)
            if git("worktree", "add", "--force", "--force", "--detach", tree, revision) is None:
                raise NoProgram(f"'git worktree add --detach {sweep_file.relative(tree)} {tree.name}' failed")

    def _make(self, tree):
        log = tree.with_suffix(".log")
        if not (tree / "build/bin/train").exists():
            self.control.say(f"building {sweep_file.relative(tree)} for {MARCH}")
        environment = {
            name: value for name, value in launch.environment().items() if not name.startswith(("MAKE", "MFLAGS"))
        }
        command = [
            "make",
            f"-j{launch.cores()}",
            "BUILD=build",
            f"MARCH={MARCH}",
            "NVCC=",
            "SANITIZE=",
            "build/bin/train",
        ]
        make = idle.Process(command, log, environment, tree)
        make.watch(lambda: self.control.report_pause() or self.control.must_stop())
        launch.end(make.process, grace=2)
        self.control.raise_if_stopped()
        if make.process.returncode:
            raise NoProgram(f"revision {tree.name} does not build; see {sweep_file.relative(log)}")

    def pin(self, case, only=None):
        """Returns the first revision that accepts a case, and the sweep_file.Case with its option names. `only` forces one revision.

        Raises Error if there is none.
        """
        for revision in [only] if only else self.revisions:
            build = self.build(revision)
            known = self.known_options[revision]
            spellings = [
                {name: value for name, value in options.items() if name in known}
                for stated in (case.options, stored.as_options(case.config) | case.options)  # defaults may have changed
                for options in stored.spellings(stated)
            ]
            for options, answer in zip(
                spellings, sweep_file.show_configs(build / "bin/train", list(map(sweep_file.arguments, spellings)))
            ):
                if isinstance(answer, Error):
                    continue
                text, build_hash, config = answer
                # An option that the revision lacks must have its default value.
                if config == case.config or stored.present_names(self.train, [stored.renamed(config)]) == [case.text]:
                    return revision, sweep_file.Case(text, options, config, build_hash, build=build)
        raise Error(
            f"revision {only[:SHORT]} does not accept this case"
            if only
            else "no committed revision accepts this case; commit the sources that it needs"
        )
