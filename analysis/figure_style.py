"""The style of figures: distinct lines, a fixed colour per algorithm, and labels next to the lines instead of a legend."""

import logging
import os

# Figures ignore the user's settings. Matplotlib reads its settings on import, so other modules take `plt` and `ticker` from here.
os.environ.update(MPLBACKEND="agg", MATPLOTLIBRC=os.devnull)
logging.getLogger("matplotlib").setLevel(logging.ERROR)  # hides a harmless warning about an unwritable HOME

import matplotlib.pyplot as plt
from matplotlib import ticker

plt.rcdefaults()  # a matplotlibrc in the current folder has been read anyway

INK, QUIET = "#24292f", "#8c959f"  # the report replaces both by its own text colours, light or dark

STYLE = {
    "font.size": 9.5, "axes.titlesize": 10, "axes.labelsize": 9.5, "axes.titlelocation": "left", "axes.titleweight": "bold",
    "text.color": INK, "axes.labelcolor": INK, "axes.titlecolor": INK, "xtick.color": INK, "ytick.color": INK,
    "axes.edgecolor": QUIET, "axes.spines.top": False, "axes.spines.right": False, "axes.linewidth": 0.8,
    "axes.grid": True, "grid.color": QUIET, "grid.alpha": 0.25, "grid.linewidth": 0.6, "axes.axisbelow": True,
    "xtick.major.size": 3, "ytick.major.size": 3, "figure.facecolor": "white", "axes.facecolor": "none",
    "svg.hashsalt": "skewbench", "svg.fonttype": "path",
    "pdf.fonttype": 42,  # TrueType, which journals ask for, instead of Type 3
    "savefig.bbox": "tight",  # include labels outside the axes, however long
}

# Distinguishable with red-green blindness and in grey print; each has at least 3:1 contrast on white and on near-black.
COLOURS = {
    "all_reduce_sgd": "#6e7781",  # the reference stays neutral
    "d_psgd": "#d55e00",
    "qg_dsgdm_n": "#b5478f",
    "relaysgd": "#0b7bc0",
}
MORE_COLOURS = ("#00936b", "#a87800", "#2a9db8", "#8a63d2", "#c2453c", "#5f8a00", "#5b6fc9", "#96694c")
DASHES = ("-", (0, (4, 2)), (0, (1, 1.5)), (0, (6, 2, 1, 2)), (0, (8, 2)))
MARKERS = "os^DvPX"


def looks_of(algorithms):
    """Returns distinct plot() arguments per series. An algorithm's first series has its fixed colour; reused colours get other dashes."""
    palette = (*COLOURS.values(), *MORE_COLOURS)
    own = {algorithm: (0, colour) for algorithm, colour in COLOURS.items() if algorithm in algorithms}
    free = [look for turn in range(1 + len(algorithms) // len(palette))
            for colour in palette if (look := (turn, colour)) not in own.values()]
    chosen = [own.pop(algorithm) if algorithm in own else free.pop(0) for algorithm in algorithms]
    return [{"color": colour, "linestyle": DASHES[turn % len(DASHES)], "linewidth": 1.8, "marker": MARKERS[turn % len(MARKERS)],
             "markersize": 4}
            for turn, colour in chosen]


def panels(count, x_label="", columns=None, width=2, height=2.4, gap=0.3, **share):
    """Returns (figure, axes, columns) for `count` panels that share the x axis. Sizes are in inches and exclude labels."""
    columns = columns or (count if count <= 3 else 2 if count == 4 else 3)
    rows, between = -(-count // columns), 0.7
    figure, axes = plt.subplots(rows, columns, sharex=True, squeeze=False, **share,
                                figsize=(columns * width + (columns - 1) * gap, rows * height + (rows - 1) * between),
                                gridspec_kw={"left": 0, "right": 1, "bottom": 0, "top": 1, "wspace": gap / width,
                                             "hspace": between / height})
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
            axis.annotate("", xy=(x_share, y_share), xytext=(1.045, height), xycoords="axes fraction", textcoords="axes fraction",
                          arrowprops={"arrowstyle": "-", "color": colour, "linewidth": 0.9, "linestyle": ":", "alpha": 0.8, "shrinkA": 0,
                                      "shrinkB": 2})
        axis.plot([1.06], [height], color=colour, marker=look["marker"], markersize=4, transform=axis.transAxes, clip_on=False)
        axis.annotate(name, xy=(1.06, height), xycoords="axes fraction", xytext=(6, 0), textcoords="offset points", va="center", ha="left",
                      color=colour, fontsize=NAME_SIZE, annotation_clip=False)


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
