"""Tests the GPT on a made-up handbook, in which each language repeats letters of its own."""

from types import SimpleNamespace

import pytest
import torch

import skewbench
from examples import gpt
from skewbench.leaderboard import rules_file
from skewbench.paths import program
from skewbench.results import results_file
from skewbench.sweep import driver
from tests.fixture import capture

ENGLISH = "this paragraph was left in English by the translators of the book"


def write_handbook(folder, pages=3):
    for number, language in enumerate(gpt.LANGUAGES):
        word = "".join(chr(ord("A") + 3 * number + offset) for offset in range(3))
        (folder / language).mkdir()
        for page in range(pages):
            paragraphs = [f"<em>{word}</em> " * (40 + page), ENGLISH * (page > 0), "too short"]
            text = "".join(f'<div class="para">{paragraph}</div>' for paragraph in paragraphs)
            (folder / language / f"{page}.html").write_text(text)


def test_a_score_depends_on_earlier_bytes_only():
    first, second = gpt.GPT(context=4, width=8, layers=2, heads=2)(torch.tensor([[0, 1, 2, 3], [0, 1, 4, 3]]))
    assert ((first - second).abs().amax(1) > 1e-5).tolist() == [False, False, True, True]


def test_whole_pages_are_held_out_and_untranslated_paragraphs_are_left_out(tmp_path):
    write_handbook(tmp_path)
    train, test = gpt.read(tmp_path, gpt.LANGUAGES[1])
    assert [line.split() for line in train.splitlines()] == [[b"DEF"] * 41, [b"DEF"] * 42]
    assert test.split() == [b"DEF"] * 40
    assert ENGLISH.encode() in gpt.read(tmp_path, gpt.ORIGINAL)[0]


def test_each_language_has_as_many_windows_which_share_no_byte():
    samples, languages = gpt.cut([b"abcdefg", b"ABCDEFGHIJKL"], context=2)
    texts = [(bytes(given.tolist()), bytes(following.tolist())) for given, following in samples]
    assert texts == [(b"ab", b"bc"), (b"AB", b"BC"), (b"de", b"ef"), (b"GH", b"HI")]
    assert languages.tolist() == [0, 1, 0, 1]


def test_a_missing_text_names_its_package(tmp_path):
    with pytest.raises(skewbench.Error, match="install the package debian-handbook"):
        gpt.task(SimpleNamespace(folder=str(tmp_path)))


def test_the_leaderboard_workload_gives_each_worker_one_language_and_stops_at_a_loss(tmp_path):
    write_handbook(tmp_path)
    workload = rules_file.read_rules().workloads["gpt"]
    options = workload.case({"algorithm": "all_reduce_sgd", "batch": 4, "lr": 0.02}, seed=1) | {
        "task": f"{gpt.__file__}:context=8,width=16,layers=1",
        "data": tmp_path,
        "out": tmp_path / "result.h5",
    }
    code, output = capture([program("train"), *driver.arguments(options)])
    assert code == 0, output
    run = results_file.read_run(tmp_path / "result.h5")
    assert (run.class_histogram > 0).tolist() == torch.eye(8, dtype=torch.bool).tolist()
    losses = run.rows["loss_of_average"]
    assert losses[-1] <= workload.target.value < losses[:-1].min()
