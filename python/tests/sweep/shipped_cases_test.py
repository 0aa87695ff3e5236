"""The shipped sweeps, claims, paper tables and leaderboard entries keep the case strings of version 3.0.

shipped_cases_3.0.txt has a digest of each one's strings, which that version computed with digest().
"""

import hashlib
from pathlib import Path

import pytest

from skewbench.leaderboard import rules_file
from skewbench.papers import published
from skewbench.sweep import driver, inputs, sweep_file

RECORDED = [line.split() for line in Path(__file__).with_name("shipped_cases_3.0.txt").read_text().splitlines()]
# These values need data that a test may lack. No default depends on the difference.
STAND_INS = {"skew": ("split:", "iid"), "topology": ("stl_fw", "ring"), "dataset": ("file:", "cifar10")}


def stated_cases(kind, name):
    if kind == "sweep":
        return sweep_file.load(name).stated_cases()
    if kind == "leaderboard":
        rules = rules_file.read_rules()
        settings = [each for entry in rules_file.leaderboard_entries(rules) for each in entry.settings.get(name, [])]
        return [rules.workloads[name].case(setting, seed=1) for setting in settings]
    table, _, variant = name.partition("/")
    return published.sweep_files(table, smoke=kind == "smoke", variant=variant)[0].stated_cases()


def digest(kind, name):
    cases = stated_cases(kind, name)
    for case in cases:
        for option, (prefix, stand_in) in STAND_INS.items():
            if str(case.get(option)).startswith(prefix):
                case[option] = stand_in
    strings = sorted(resolved.case for resolved in driver.resolve(list(map(inputs.driver_options, cases))))
    return hashlib.sha256("\n".join(strings).encode()).hexdigest()[:12]


@pytest.mark.parametrize(("kind", "name", "recorded"), RECORDED)
def test_the_case_strings_are_those_of_version_3(kind, name, recorded):
    assert digest(kind, name) == recorded
