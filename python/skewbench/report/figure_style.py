"""The style of all figures: fonts, the lines of algorithms, panels, ticks and legends."""

from __future__ import annotations

import collections
import logging
import math
import os
import re
import textwrap
import warnings
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Literal, NamedTuple

# Figures ignore the user's settings. Matplotlib reads them on import, so other modules take `plt` from here.
os.environ.update(MPLBACKEND="agg", MATPLOTLIBRC=os.devnull)
logging.getLogger("matplotlib").setLevel(logging.ERROR)  # hides a harmless warning about an unwritable HOME
# A character that the font lacks is drawn as a box.
warnings.filterwarnings("ignore", r"Glyph \d+ .*missing from|Matplotlib currently does not support \w+ natively")

import matplotlib.pyplot as plt  # noqa: E402
from matplotlib import axis, colors, patches, ticker, transforms  # noqa: E402, F401

from skewbench import atomic_file  # noqa: E402
from skewbench.report.colours import COLOURS, algorithm_colour, algorithm_name, algorithm_number  # noqa: E402

plt.rcdefaults()  # a matplotlibrc in the current folder has been read anyway

INK, QUIET = "#24292f", "#8c959f"  # the report replaces both by its own text colours, light or dark

STYLE: dict = {
    "font.size": 9.5,
    "axes.titlesize": 10,
    "axes.labelsize": 9.5,
    "axes.titlelocation": "left",
    "axes.titleweight": "bold",
    "text.color": INK,
    "text.parse_math": False,  # names may contain $; so logarithmic axes need log_ticks() or another plain formatter
    "axes.labelcolor": INK,
    "axes.titlecolor": INK,
    "xtick.color": INK,
    "ytick.color": INK,
    "axes.edgecolor": QUIET,
    "axes.spines.top": False,
    "axes.spines.right": False,
    "axes.linewidth": 0.8,
    "axes.grid": True,
    "grid.color": QUIET,
    "grid.alpha": 0.25,
    "grid.linewidth": 0.6,
    "axes.axisbelow": True,
    "xtick.major.size": 3,
    "ytick.major.size": 3,
    "legend.frameon": False,
    "legend.fontsize": 9,
    "legend.handlelength": 3,  # long enough to show the dashes beside the marker
    "figure.facecolor": "white",
    "axes.facecolor": "none",
    "svg.hashsalt": "skewbench",
    "svg.fonttype": "path",
    "pdf.fonttype": 42,  # TrueType, which journals ask for, instead of Type 3
}
FILE_OPTIONS: dict[str, dict] = {
    ".svg": {"metadata": {"Date": None}},
    ".pdf": {"metadata": {"CreationDate": None}},
    ".png": {"dpi": 200},
}

DASHES = ("-", (0, (4, 2)), (0, (1, 1.5)), (0, (6, 2, 1, 2)), (0, (8, 2)))
MARKERS = "os^DvPX"
TITLE_CHARACTER = 0.08  # inches


@dataclass
class Drawing:
    """A figure with its texts."""

    figure: plt.Figure
    title: str
    caption: str


def algorithm_style(algorithm: str, variant: int = 0) -> dict:
    """Returns the plot() arguments of an algorithm's series number `variant`."""
    number = algorithm_number(algorithm)
    return {
        "color": algorithm_colour(algorithm),
        "linestyle": DASHES[variant % len(DASHES)],
        "linewidth": 1.5,
        "marker": MARKERS[(number + variant) % len(MARKERS)],
        "markersize": 3.5,
    }


def algorithm_styles(algorithms: list[str]) -> list[dict]:
    """Returns plot() arguments for each series. Those of one algorithm share a colour and differ in dashes."""
    seen: collections.Counter[str] = collections.Counter()
    styles = []
    for algorithm in algorithms:
        name = algorithm_name(algorithm)
        styles.append(algorithm_style(name, seen[name]))
        seen[name] += 1
    return styles


def distinct_styles(count: int) -> list[dict]:
    """Returns plot() arguments for series that are not algorithms. None is grey."""
    names = list(COLOURS)[1:]
    return [algorithm_style(names[number % len(names)], number // len(names)) for number in range(count)]


def panels(
    count: int,
    x_label: str = "",
    columns: int | None = None,
    width: float = 2,
    height: float = 2.4,
    gap: float = 0.3,
    sharey: bool | Literal["row"] = False,
    sharex: bool = True,
) -> tuple[plt.Figure, list[plt.Axes], int]:
    """Returns the figure, the axes and the number of columns. Sizes are in inches and exclude labels."""
    if columns is None:
        columns = 2 if count == 4 else min(count, 3)
    rows = math.ceil(count / columns)
    row_gap = 0.7
    size = (columns * (width + gap) - gap, rows * (height + row_gap) - row_gap)
    spacing = {"left": 0, "right": 1, "bottom": 0, "top": 1, "wspace": gap / width, "hspace": row_gap / height}
    figure, grid = plt.subplots(
        rows, columns, sharex=sharex, sharey=sharey, squeeze=False, figsize=size, gridspec_kw=spacing
    )
    axes = list(grid.flat[:count])
    for unused in grid.flat[count:]:
        unused.axis("off")
    for lowest in axes[-columns:]:
        lowest.set_xlabel(x_label)
        lowest.tick_params(labelbottom=True)
    return figure, axes, columns


def log_ticks(scale: axis.Axis) -> None:
    """Labels a logarithmic axis with plain numbers: 1, 2, 5, 10 if it spans under two decades, else powers of ten."""
    low, high = scale.get_view_interval()
    scale.set_major_locator(ticker.LogLocator(subs=(1, 2, 5) if high < 100 * low else (1,)))
    scale.set_major_formatter(ticker.FuncFormatter(lambda value, _: f"{value:g}"))
    scale.set_minor_formatter(ticker.NullFormatter())


def fixed_ticks(scale: axis.Axis, values: Sequence[float]) -> None:
    """Labels exactly the given values of an axis, as plain numbers."""
    scale.set_major_locator(ticker.FixedLocator(values))
    scale.set_minor_locator(ticker.NullLocator())
    scale.set_major_formatter(ticker.ScalarFormatter())


class LineEnd(NamedTuple):
    """Where a line ends, and what the legend shows for it."""

    height: float
    name: str
    style: dict


def drawable(text: str) -> str:
    """Replaces the bytes of a file name that is not UTF-8, which Matplotlib rejects."""
    return text.encode(errors="replace").decode()


def wrapped(text: str, characters: int) -> str:
    """Breaks a text into lines. "α = 0.1", "100 %" and "8 workers" stay whole."""
    kept = re.sub(r"(?<==) | (?=[=%]|workers?\b)", "\0", drawable(text))
    return textwrap.fill(kept, characters, break_on_hyphens=False).replace("\0", " ")


def panel_title(text: str, inches: float) -> str:
    """Breaks a title into lines that fit above a panel."""
    return wrapped(text, int(inches / TITLE_CHARACTER))


def tight_box(figure: plt.Figure) -> transforms.Bbox:
    """Makes a figure's texts drawable, and returns its extent in inches, with the labels outside the axes."""
    for text in figure.findobj(plt.Text):
        assert isinstance(text, plt.Text)
        text.set_text(drawable(text.get_text()))
    return figure.get_tightbbox()


def legend(owner: plt.Figure | plt.Axes, handles: Sequence[plt.Artist], **placement: Any) -> None:
    """Adds a legend of the handles' labels. Matplotlib alone would drop those that start with an underscore."""
    texts = owner.legend(handles, [""] * len(handles), **placement).get_texts()
    for text, handle in zip(texts, handles):
        text.set_text(handle.get_label())


def name_lines(panel: plt.Axes, ends: list[LineEnd]) -> None:
    """Puts a legend to the right of a panel. The line that ends highest comes first."""
    ends = sorted(ends, key=lambda end: -end.height)
    handles = [plt.Line2D([], [], label=end.name, **end.style) for end in ends]
    legend(panel, handles, loc="center left", bbox_to_anchor=(1.02, 0.5))


def legend_below(figure: plt.Figure, styles: dict[str, dict]) -> None:
    """Puts a legend of {name: style} below the whole figure, in as many columns as fit."""
    handles = [plt.Line2D([], [], label=name, **style) for name, style in styles.items()]
    column_inches = 0.6 + 0.065 * max(map(len, styles))
    columns = max(1, int((figure.get_figwidth() + 0.7) / column_inches))
    bottom = tight_box(figure).y0 / figure.get_figheight()
    legend(figure, handles, loc="upper center", bbox_to_anchor=(0.5, bottom), ncols=columns)


def save(figure: plt.Figure, *files: Path | str, margin: float = 0.1) -> None:
    """Writes a figure to SVG, PDF or PNG files, and closes it. The same figure gives the same bytes."""
    box = tight_box(figure).padded(margin)  # measured once for all files
    for file in files:
        with atomic_file.writing(Path(file), overwrite=True) as partial:
            figure.savefig(partial, bbox_inches=box, **FILE_OPTIONS.get(Path(file).suffix, {}))
    plt.close(figure)
