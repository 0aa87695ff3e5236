"""Tests the page of `skewbench leaderboard --html` in Chromium, and its interpolated times against the CLI."""

import csv
import random
import statistics

import pytest

from skewbench.leaderboard.page import SLIDERS
from tools.testing import IS_FULL, run_skewbench

WORKLOADS = ["mlp16", "mlp64", "lenet5", "gpt"] if IS_FULL else ["mlp16", "gpt"]
USERS_NAME = "</script> mine"
# This setting has stored runs, so nothing is trained.
USERS_ENTRY = f'["{USERS_NAME}"]\nmlp16 = ["--algorithm all_reduce_sgd --batch 64 --lr 0.2"]\n'
UNIT_SECONDS = {"ms": 1e-3, "s": 1, "min": 60, "h": 3600, "days": 86400}


def leaderboard(folder, *arguments):
    done = run_skewbench("leaderboard", "--entry=mine.toml", "--workload", ",".join(WORKLOADS), *arguments, cwd=folder)
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.fixture(scope="module")
def folder(chromium, tmp_path_factory):
    folder = tmp_path_factory.mktemp("page")
    (folder / "mine.toml").write_text(USERS_ENTRY)
    leaderboard(folder, "--html=page.html")
    return folder


@pytest.fixture
def page(browser_page, folder):
    browser_page.goto((folder / "page.html").as_uri())
    return browser_page


def move_sliders(page, **exponents):
    for name, exponent in exponents.items():
        page.fill(f"#{name}", f"{exponent:g}")


def ranking(page):
    """Returns {name: seconds} as the chart shows them, in its order. A miss is None."""
    names, times = page.evaluate("['y', 'times'].map((axis) => Chart.getChart('ranking').scales[axis].getLabels())")
    seconds = {}
    for name, text in zip(names, times):
        number, _, unit = text.partition(" ")
        seconds[name.removeprefix("★ ")] = None if text == "missed" else float(number) * UNIT_SECONDS[unit]
    return seconds


def test_each_slider_changes_the_ranking(page):
    initial = list(ranking(page))
    for name, slider in SLIDERS.items():
        move_sliders(page, **{name: slider["max"]})
        assert list(ranking(page)) != initial, name
        move_sliders(page, **{name: slider["value"]})
        assert list(ranking(page)) == initial


def test_the_division_and_the_workload_select_the_entries(page):
    assert f"★ {USERS_NAME}" in page.text_content("#ranking-text")
    assert "Averaged Muon" not in ranking(page)
    page.select_option("#division", "open")
    assert page.text_content("#winner") == "Averaged Muon"
    page.select_option("#workload", "gpt")
    assert USERS_NAME not in ranking(page)


def test_a_click_on_a_region_of_the_map_makes_its_entry_the_winner(page):
    bars = page.evaluate("""Chart.getChart('map').getSortedVisibleDatasetMetas()
        .filter((meta) => meta.type === 'bar')
        .flatMap((meta) => meta.data.map((bar) => [meta.label, bar.width, bar.getCenterPoint()]))""")
    centres = {name: centre for name, width, centre in bars if width > 20 and 50 < centre["y"] < 300}  # off the edges
    assert len(centres) > 1
    for name, centre in centres.items():
        page.click("#map", position=centre)
        assert page.text_content("#winner") == name


def test_the_page_fits_a_phone(page):
    page.set_viewport_size({"width": 360, "height": 740})
    page.reload()
    assert page.evaluate("document.documentElement.scrollWidth") == 360


def write_network(path, exponents):
    """Returns the --network of a slider position. The CLI scales the step time by the links' slowdown."""
    latency, bandwidth, size, step = (10 ** exponents[name] for name in ("latency", "bandwidth", "size", "step"))
    rate = f"{bandwidth / 8}B/s"
    path.write_text(f"from,to,latency,bandwidth,slowdown\na,a,{latency}s,{rate}\na,*,,{rate},{step}\n")
    return f"{path.name}:{size:f}x"


def test_the_times_at_20_random_positions_match_the_cli(page, folder):
    generator = random.Random(1)
    page.select_option("#division", "open")
    networks, shown = [], {}
    for index in range(20):
        exponents = {name: generator.randint(20 * each["min"], 20 * each["max"]) / 20 for name, each in SLIDERS.items()}
        networks.append(write_network(folder / f"{index}.csv", exponents))
        move_sliders(page, **exponents)
        for workload in WORKLOADS:
            page.select_option("#workload", workload)
            shown[workload, networks[-1]] = ranking(page)

    errors = []
    for row in csv.DictReader(leaderboard(folder, "--network", ",".join(networks), "--format=csv").splitlines()):
        seconds = shown[row["workload"], row["network"]].pop(row["entry"])
        if row["seconds"]:
            errors.append(abs(seconds / float(row["seconds"]) - 1))
        else:
            assert seconds is None
    assert not any(shown.values())
    print(f"{len(errors)} times: median error {statistics.median(errors):.2%}, maximum {max(errors):.2%}")
    assert statistics.median(errors) < 0.01  # as the page states
    assert all(error < 0.15 for error in errors)
