"""Tests what the figures draw, by looking at Matplotlib's objects."""

import subprocess
import sys

import numpy as np
import pytest

from skewbench import paths
from skewbench.papers import agreement
from skewbench.report import curves, figure_style, figures, layout, report, table
from skewbench.report.figure_style import plt
from skewbench.report.result_table import Grid
from skewbench.sweep import sweep_file
from tests.report.example_sweep import NAN, ExampleSweep


@pytest.fixture
def runs(tmp_path):
    yield ExampleSweep(tmp_path / "s")
    plt.close("all")


def write_two_seeds(runs, skew="iid"):
    """The means of the seeds are 50 and 60 %. The worst workers have 20 and 40 %, and both best workers 80 %."""
    for seed, last in (("1", [0.2, 0.8]), ("2", [0.4, 0.8])):
        runs.write([[0.1, 0.1], last], {"seed": seed, "skew": skew})


def test_a_band_spans_the_seeds_and_not_the_workers(runs):
    write_two_seeds(runs)
    drawing = figures.by_epochs(runs.grid())
    (panel,) = drawing.figure.axes
    x, y = panel.collections[0].get_paths()[0].vertices.T
    assert (y[x == 1].min(), y[x == 1].max()) == pytest.approx((50, 60))
    assert panel.lines[0].get_ydata() == pytest.approx([10, 55])
    assert "means over 2 seeds; bands span the lowest to the highest seed" in drawing.caption


@pytest.mark.parametrize("draw", [figures.by_epochs, figures.by_bytes, figures.by_time, figures.consensus])
def test_an_unfinished_seed_does_not_shorten_a_curve(runs, draw):
    runs.write([[0.1, 0.1], [0.5, 0.5], [0.9, 0.9]], {"seed": "2"})
    alone = draw(runs.grid()).figure.axes[0].lines[0].get_xydata()
    runs.write(options={"seed": "1"}, state="interrupted")
    drawing = draw(runs.grid())
    np.testing.assert_equal(drawing.figure.axes[0].lines[0].get_xydata(), alone)
    assert "One seed. Unfinished seeds are left out" in drawing.caption


def test_a_caption_counts_the_seeds_of_the_curves_that_are_drawn(runs):
    write_two_seeds(runs)
    runs.write(options={"algorithm": "all_reduce_sgd"}, consensus=[0, 0])
    assert "over 1 to 2 seeds" in figures.by_epochs(runs.grid()).caption
    assert "over 2 seeds" in figures.consensus(runs.grid()).caption


def test_a_diverged_run_has_no_final_value_and_no_consensus(runs):
    runs.write()
    runs.write(options={"algorithm": "no_communication"}, payload_per_step=0, consensus=[0, NAN], verdict="DIVERGED")
    assert "final value" not in figures.by_bytes(runs.grid()).caption
    assert "agree" not in figures.consensus(runs.grid()).caption


@pytest.mark.parametrize("name", ["a$$b", "实验 हिंदी 🙂", "_mine"])
def test_a_name_is_drawn_as_plain_text(runs, tmp_path, name):
    runs.write(options={"algorithm": f"{name}.py@0123abcd"})
    script = """
from skewbench.sweep.sweep_cases import load_folder
from skewbench.report import figures
figures.FIGURES = [figures.by_bytes]
figures.draw_figures(figures.Grid(load_folder("s").cases), figures.Path())
"""
    done = subprocess.run([sys.executable, "-c", script], cwd=tmp_path, capture_output=True, text=True)
    assert done.stderr == ""  # in a process of its own, because pytest resets the filters of warnings
    drawn = (tmp_path / "by_bytes.svg").read_text(encoding="utf-8")
    assert f"<!-- {name} -->" in drawn and "mathdefault" not in drawn


def test_a_name_that_is_not_utf8_is_drawn(runs, tmp_path):
    write_two_seeds(runs)
    runs.write([[0.1, 0.1]] * 3, {"skew": "label:100"})
    cases = runs.load().cases
    for case in cases:
        case.options["skew"] += "\udcfc"
        case.options["algorithm"] += "\udcfc"
    for draw in (figures.by_epochs, figures.by_skew):
        figure_style.save(draw(Grid(cases)).figure, tmp_path / "figure.svg")
        assert "<!-- iid? -->" in (tmp_path / "figure.svg").read_text(encoding="utf-8")


def test_the_axis_names_a_metric_other_than_the_default(runs):
    write_two_seeds(runs)
    (panel,) = figures.by_epochs(runs.grid(metric="worst")).figure.axes
    assert "worst worker" in panel.get_ylabel()


def test_a_run_that_sends_nothing_is_a_level_against_bytes(runs):
    runs.write([[0.1, 0.1], [0.7, 0.9]])
    runs.write([[0.1, 0.1], [0.2, 0.4]], {"algorithm": "no_communication"}, payload_per_step=0)
    drawing = figures.by_bytes(runs.grid())
    assert drawing.figure.axes[0].lines[-1].get_ydata() == pytest.approx([30, 30])
    assert "horizontal line" in drawing.caption


def write_last(runs, accuracy, skew, workers="2", algorithm="d_psgd", seed="1", **more):
    options = {"skew": skew, "workers": workers, "algorithm": algorithm, "seed": seed}
    runs.write([[0.1], [accuracy]], options, **more)


def test_whiskers_span_the_seeds(runs):
    write_two_seeds(runs)
    write_two_seeds(runs, "label:100")
    (panel,) = figures.by_skew(runs.grid()).figure.axes
    np.testing.assert_allclose(panel.collections[0].get_segments(), [[[0, 50], [0, 60]], [[1, 50], [1, 60]]])


def test_skew_has_a_panel_for_each_worker_count_and_gaps_for_cells_without_a_value(runs):
    for skew, accuracy in (("label:100", 0.6), ("iid", 0.9), ("dirichlet:1", 0.8)):
        write_last(runs, accuracy, skew)
    write_last(runs, 0.85, "iid", "16")
    write_last(runs, 0.5, "dirichlet:1", "16", state="interrupted")
    write_last(runs, 0.4, "label:100", "16")
    write_last(runs, 0.1, "label:100", "16", seed="2", verdict="DIVERGED")
    drawing = figures.by_skew(runs.grid())
    few, many = drawing.figure.axes
    assert (few.get_title(), many.get_title()) == ("2 workers", "16 workers")
    np.testing.assert_allclose([few.lines[0].get_ydata(), many.lines[0].get_ydata()], [[90, 80, 60], [85, NAN, NAN]])
    assert [(line.get_marker(), *line.get_xdata()) for line in many.lines[1:]] == [("x", 2)]
    assert "diverged. Unfinished runs" in drawing.caption


def test_points_are_lost_against_the_same_method_and_workers_on_iid_data(runs):
    for workers, algorithm, on_iid, skewed in (("2", "d2", 0.9, 0.8), ("4", "d2", 0.7, 0.4), ("4", "sgp", 0.5, 0.52)):
        write_last(runs, skewed, "label:100", workers, algorithm)
        assert workers == "4" or figures.points_lost(runs.grid()) is None
        write_last(runs, on_iid, "iid", workers, algorithm)
    write_last(runs, 0.3, "label:100", "2", "sgp")
    panels = figures.points_lost(runs.grid()).figure.axes
    names = [label.get_text() for label in panels[0].get_yticklabels()]
    cells = [{names[text.get_position()[1]]: text.get_text() for text in panel.texts} for panel in panels]
    assert cells == [{"D²": "10.0"}, {"D²": "30.0", "SGP": "-2.0"}]


def test_participation_shows_shares_staleness_and_classes(runs):
    recorded = {"share_of_updates": ("", [[NAN] * 3, [0.2, 0.2, 0.6]]), "staleness": ("", [[NAN] * 3, [NAN, 10, 2]])}
    by_class = [[0.1] * 10, [NAN, 0.2] + [0.9] * 8]
    runs.write([[0.1], [0.6]], {"workers": "3"}, recorded=recorded, by_class=by_class)
    drawings = dict(figures._drawings(runs.grid()))
    assert "recorded_1" not in drawings
    panels = drawings["participation_1"].figure.axes
    assert [[bar.get_height() for bar in panel.patches] for panel in panels] == [[20, 20, 60], [10, 2], [20] + [90] * 8]
    assert [panel.lines[-1].get_ydata()[0] for panel in panels] == pytest.approx([100 / 3, 4, 60])
    assert [list(panel.lines[0].get_xdata()) for panel in panels[1:]] == [[0], [0]], "crosses"


def test_a_legend_names_the_methods_and_every_line_is_data(runs):
    for algorithm in ("d_psgd", "qg_dsgdm_n"):
        runs.write(options={"algorithm": algorithm})
    figure = figures.by_epochs(runs.grid()).figure
    assert [text.get_text() for text in figure.legends[0].texts] == ["D-PSGD", "QG-DSGDm-N"]
    (panel,) = figure.axes
    assert (len(panel.lines), len(panel.texts)) == (2, 0)


def test_names_beside_a_panel_follow_the_lines_and_draw_no_leaders(runs):
    _, (panel,), _ = figure_style.panels(1)
    low, high = figure_style.distinct_styles(2)
    figure_style.name_lines(panel, [figure_style.LineEnd(0.2, "low", low), figure_style.LineEnd(0.9, "high", high)])
    assert [text.get_text() for text in panel.get_legend().texts] == ["high", "low"]
    assert (len(panel.lines), len(panel.texts)) == (0, 0)


def test_rounding_does_not_stretch_the_consensus_axis(runs):
    accuracy = [[0.5, 0.5]] * 3
    runs.write(accuracy, {"algorithm": "all_reduce_sgd"}, consensus=[4e-7, 4e-7, 3e-6])
    runs.write(accuracy, consensus=[4e-7, 0.5, 0.1])
    drawing = figures.consensus(runs.grid())
    low, high = drawing.figure.axes[0].get_ylim()
    assert high / low < 10
    assert drawing.caption.endswith("agree up to rounding: All-reduce.")


def test_small_distances_in_double_are_no_rounding(runs):
    runs.write([[NAN, NAN]] * 3, {"model": "quadratics"}, consensus=[1e-15, 1e-3, 1e-9])
    assert figures.consensus(runs.grid()).figure.axes[0].lines[0].get_ydata() == pytest.approx([1e-3, 1e-9])


def test_a_diverged_curve_ends_in_a_cross(runs):
    runs.write(verdict="DIVERGED")
    drawing = figures.by_epochs(runs.grid())
    assert drawing.figure.axes[0].lines[-1].get_marker() == "x"
    assert "diverged" in drawing.caption


def test_scaling_needs_several_worker_counts(runs):
    runs.write()
    assert figures.by_workers(runs.grid()) is None
    runs.write([[0.1] * 4, [0.7] * 4], {"workers": "4"})
    line = figures.by_workers(runs.grid()).figure.axes[0].lines[0]
    np.testing.assert_allclose(line.get_xydata(), [[2, 90], [4, 70]])


def test_scaling_has_no_panel_without_data(runs):
    for workers in ("2", "4"):
        runs.write(options={"workers": workers}, old_clock=True)
        runs.write(options={"workers": workers, "skew": "label:100"}, old_clock=True, verdict="DIVERGED")
    (panel,) = figures.by_workers(runs.grid(clock="simulated")).figure.axes
    assert (panel.get_title(), panel.get_ylabel()) == ("IID", "test accuracy (%)")


def test_speed_up_is_drawn_where_ranks_are_stated(runs):
    for ranks in (1, 2):
        runs.write(options={"seed": str(ranks)}, ranks=ranks).rename(runs.folder / f"{ranks}.h5")
    assert figures.by_ranks(runs.grid()) is None
    for ranks in (1, 2):
        (runs.folder / f"{ranks}.h5").unlink()
        runs.write(options={"ranks": str(ranks)}, ranks=ranks)
    efficiency = figures.by_ranks(runs.grid()).figure.axes[1].lines[-1]
    np.testing.assert_allclose(efficiency.get_xydata(), [[1, 100], [2, 50]])


def test_recorded_values_have_a_panel_each(runs):
    values = [[0, 0], [1, 2]]
    runs.write(recorded={"held": ("samples held", values), "theta": ("θ in force", values), "x": ("", [[NAN] * 2] * 2)})
    grid = runs.grid()
    drawing = figures.recorded_values(grid, curves.all_curves(grid)[0])
    titles = [panel.get_title() for panel in drawing.figure.axes]
    assert titles == ["samples held", "θ in force", "payload sent by a worker (MB)"]


def test_a_long_list_of_disagreements_stays_below_the_legend(runs, monkeypatch):
    monkeypatch.setattr(figure_style, "save", lambda figure, path: None)
    agreement.draw([agreement.Point("paper", "cell", 80, ours, 0, 3) for ours in range(20)], None)
    panel = plt.gca()
    assert panel.texts[-1].get_window_extent().y1 < panel.get_legend().get_window_extent().y0


def test_no_two_lines_look_the_same():
    styles = figure_style.algorithm_styles(["x", "relaysgd", *["d_psgd"] * 30])
    assert len({(style["color"], style["linestyle"], style["marker"]) for style in styles}) == 32


def test_an_algorithm_has_its_own_colour_in_any_company():
    names = [*figure_style.COLOURS, "mine", "yours"]
    colours = [style["color"] for style in figure_style.algorithm_styles(names)]
    assert len(set(colours)) == len(names)
    for name, colour in zip(names, colours):
        assert [style["color"] for style in figure_style.algorithm_styles([f"{name}:mu=0", name])] == [colour] * 2


def test_a_python_algorithm_keeps_its_colour_when_it_is_edited_or_moved():
    names = ["mine.py@0123abcd", "mine.py@4567abcd:mu=1", "some/folder/mine.py"]
    assert len({figure_style.algorithm_colour(name) for name in names}) == 1


def test_the_first_sweep_has_curves_of_eight_points_and_bands():
    cases = sweep_file.load(paths.ROOT / "jobs/sweeps/first.toml").stated_cases()
    for case in cases:
        steps, between = (int(case[option].removesuffix("steps")) for option in ("epochs", "eval-every"))
        assert steps // between >= 8  # without the start, which a logarithmic axis of bytes cannot show
    assert len({case["seed"] for case in cases}) >= 2


def test_earlier_figures_go_and_the_users_files_stay(runs, tmp_path, monkeypatch):
    write_two_seeds(runs)
    folder = tmp_path / "figures"
    monkeypatch.setattr(figures, "FIGURES", [figures.by_epochs])
    report.write(runs.load(), runs.grid(), [], tmp_path, formats=["pdf"])
    (folder / "mine.png").write_text("added")
    (folder / "by_epochs.svg").write_text("edited")
    monkeypatch.setattr(figures, "FIGURES", [])
    report.write(runs.load(), runs.grid(), [], tmp_path)
    assert {path.name for path in folder.glob("[a-z]*")} == {"mine.png", "by_epochs.svg"}


def test_figures_spell_a_skew_as_the_tables_do(runs):
    for skew in ("iid", "dirichlet:0.1"):
        runs.write([[0.1, 0.1], [0.5, 0.5], [0.9, 0.9]], {"skew": skew})
    ticks = figures.by_skew(runs.grid()).figure.axes[0].get_xticklabels()
    titles = [panel.get_title() for panel in figures.by_epochs(runs.grid()).figure.axes]
    assert [" ".join(tick.get_text().split()) for tick in ticks] == titles == ["IID", "Dirichlet α = 0.1"]
    assert "| mean worker: IID | mean worker: Dirichlet α = 0.1 |" in layout.as_markdown(
        table.all_blocks(runs.load(), runs.grid())["accuracy"]
    )
