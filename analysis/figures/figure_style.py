"""The style of figures: distinct lines, a fixed colour per algorithm, and labels next to the lines instead of a legend."""

import collections
import colorsys
import logging
import math
import os
import zlib

# Figures ignore the user's settings. Matplotlib reads its settings on import, so other modules take `plt` and `ticker` from here.
os.environ.update(MPLBACKEND="agg", MATPLOTLIBRC=os.devnull)
logging.getLogger("matplotlib").setLevel(logging.ERROR)  # hides a harmless warning about an unwritable HOME

import matplotlib.pyplot as plt
from matplotlib import colors, ticker

plt.rcdefaults()  # a matplotlibrc in the current folder has been read anyway

INK, QUIET = "#24292f", "#8c959f"  # the report replaces both by its own text colours, light or dark

STYLE = {
    "font.size": 9.5,
    "axes.titlesize": 10,
    "axes.labelsize": 9.5,
    "axes.titlelocation": "left",
    "axes.titleweight": "bold",
    "text.color": INK,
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
    "figure.facecolor": "white",
    "axes.facecolor": "none",
    "svg.hashsalt": "skewbench",
    "svg.fonttype": "path",
    "pdf.fonttype": 42,  # TrueType, which journals ask for, instead of Type 3
    "savefig.bbox": "tight",  # include labels outside the axes, however long
}

# Each colour has at least 3:1 contrast on white and on near-black. The first four are distinguishable with red-green blindness, and the
# others are spread as widely as possible in Oklab. Markers, which follow this order, separate similar ones.
COLOURS = {
    "all_reduce_sgd": "#6e7781",  # the reference stays neutral
    "d_psgd": "#d55e00",
    "qg_dsgdm_n": "#b5478f",
    "relaysgd": "#0b7bc0",
    "gradient_tracking": "#00936b",
    "d2": "#7242d8",
    "sgp": "#a29600",
    "fedavg": "#c6002a",
    "relaysgd_grad": "#24a2ba",
    "choco": "#666600",
    "slowmo": "#a27efc",
    "gaia": "#00a800",
    "dgc": "#96543c",
    "dpa": "#fc5484",
    "qg_gutm": "#006c78",
    "decentlam": "#ba84a2",
    "scaffold": "#3696fc",
    "diloco": "#de5ad2",
    "skewscout": "#185ae4",
    "central_sgd": "#725496",
    "scadles": "#a84ed2",
    "data_quantization": "#007e00",
    "splitnn": "#7e78c0",
}
DASHES = ("-", (0, (4, 2)), (0, (1, 1.5)), (0, (6, 2, 1, 2)), (0, (8, 2)))
MARKERS = "os^DvPX"


def look_of(algorithm, variant=0):
    """Returns the plot() arguments of an algorithm's series number `variant`. A name outside COLOURS gets a hue from its hash."""
    number = list(COLOURS).index(algorithm) if algorithm in COLOURS else zlib.crc32(algorithm.encode(errors="replace"))
    colour = COLOURS.get(algorithm) or colors.to_hex(
        colorsys.yiq_to_rgb(0.44, 0.2 * math.cos(number), 0.2 * math.sin(number))
    )
    return {
        "color": colour,
        "linestyle": DASHES[variant % len(DASHES)],
        "linewidth": 1.8,
        "marker": MARKERS[(number + variant) % len(MARKERS)],
        "markersize": 4,
    }


def looks_of(algorithms):
    """Returns plot() arguments per series. The colour depends on the algorithm's name alone; its series differ in dashes and markers."""
    seen, looks = collections.Counter(), []
    for name in (algorithm.partition(":")[0] for algorithm in algorithms):
        looks.append(look_of(name, seen[name]))
        seen[name] += 1
    return looks


def distinct_looks(count):
    """Returns plot() arguments for series that are not algorithms. None is grey."""
    names = list(COLOURS)[1:]
    return [look_of(names[number % len(names)], number // len(names)) for number in range(count)]


def panels(count, x_label="", columns=None, width=2, height=2.4, gap=0.3, **share):
    """Returns (figure, axes, columns) for `count` panels that share the x axis. Sizes are in inches and exclude labels."""
    columns = columns or (count if count <= 3 else 2 if count == 4 else 3)
    rows, between = -(-count // columns), 0.7
    figure, axes = plt.subplots(
        rows,
        columns,
        sharex=True,
        squeeze=False,
        **share,
        figsize=(columns * width + (columns - 1) * gap, rows * height + (rows - 1) * between),
        gridspec_kw={"left": 0, "right": 1, "bottom": 0, "top": 1, "wspace": gap / width, "hspace": between / height},
    )
    for number, axis in enumerate(axes.flat):
        if number >= count:
            axis.axis("off")
        elif number + columns >= count:
            axis.set_xlabel(x_label)
            axis.tick_params(labelbottom=True)
    return figure, list(axes.flat[:count]), columns


def log_ticks(axis):
    """Labels a logarithmic axis with plain numbers: 1, 2, 5, 10 if it spans less than two decades, else powers of ten."""
    low, high = axis.get_view_interval()
    axis.set_major_locator(ticker.LogLocator(subs=(1, 2, 5) if high < 100 * low else (1,)))
    axis.set_major_formatter(ticker.FuncFormatter(lambda value, _: f"{value:g}"))
    axis.set_minor_formatter(ticker.NullFormatter())


def fixed_ticks(axis, values):
    """Labels exactly the given values of an axis, as plain numbers."""
    axis.set_major_locator(ticker.FixedLocator(values))
    axis.set_minor_locator(ticker.NullLocator())
    axis.set_major_formatter(ticker.ScalarFormatter())


NAME_SIZE, NAME_HEIGHT = 9, 1.25 * 9 / 72  # points; inches from one name to the next


def name_lines(axis, ends):
    """Labels the line ends (x, y, name, look) to the right of the axes, without overlaps. x is None for lines in other panels only."""
    figure = axis.figure
    figure.canvas.draw()  # the scales must be settled before positions are read
    spacing = NAME_HEIGHT / (axis.get_position().height * figure.get_figheight())  # as a share of the axes
    to_share = axis.transAxes.inverted()
    places = [to_share.transform(axis.transData.transform((1 if x is None else x, y))) for x, y, _, _ in ends]
    heights = spread([place[1] for place in places], spacing)
    for (x_share, y_share), height, (x, _, name, look) in zip(places, heights, ends):
        colour = look["color"]
        if x is not None:
            axis.annotate(
                "",
                xy=(x_share, y_share),
                xytext=(1.045, height),
                xycoords="axes fraction",
                textcoords="axes fraction",
                arrowprops={
                    "arrowstyle": "-",
                    "color": colour,
                    "linewidth": 0.9,
                    "linestyle": ":",
                    "alpha": 0.8,
                    "shrinkA": 0,
                    "shrinkB": 2,
                },
            )
        axis.plot(
            [1.06], [height], color=colour, marker=look["marker"], markersize=4, transform=axis.transAxes, clip_on=False
        )
        axis.annotate(
            name,
            xy=(1.06, height),
            xycoords="axes fraction",
            xytext=(6, 0),
            textcoords="offset points",
            va="center",
            ha="left",
            color=colour,
            fontsize=NAME_SIZE,
            annotation_clip=False,
        )


def spread(wanted, spacing):
    """Returns positions in [0, 1] that keep the order of `wanted`, are at least `spacing` apart, and move as little as possible."""
    order = sorted(range(len(wanted)), key=lambda i: wanted[i])
    groups = []  # (centre, members): members are `spacing` apart around their centre
    for i in order:
        groups.append((wanted[i], [i]))
        while len(groups) > 1:
            (low, below), (high, above) = groups[-2:]
            if high - low >= spacing * (len(below) + len(above)) / 2:
                break
            centre = (low * len(below) + high * len(above)) / (len(below) + len(above))
            groups[-2:] = [(centre, below + above)]
    positions = [0.0] * len(wanted)
    for centre, members in groups:
        half = spacing * (len(members) - 1) / 2
        centre = max(half, min(1 - half, centre)) if 2 * half <= 1 else 0.5
        for place, i in enumerate(members):
            positions[i] = centre - half + place * spacing
    return positions
