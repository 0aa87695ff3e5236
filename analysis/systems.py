"""The tables and figures of SkewScout, quantised data and ScaDLES, from the stored runs of their claims."""

from __future__ import annotations

import math
from pathlib import Path
from typing import NamedTuple

import click
import numpy as np

from skewbench import Error
from skewbench.paths import ROOT
from skewbench.report import figure_style, layout, metrics
from skewbench.report.colours import algorithm_colour
from skewbench.results import stored
from skewbench.results.run import Run

ALL_REDUCE = "all_reduce_sgd"


def values(sweep: str, metric: str, **options: str) -> np.ndarray:
    """Returns a metric of each stored run that has these options. Raises Error if there is none."""
    runs: list[Run] = [run for run in stored.runs(sweep) if options.items() <= run.config.items()]
    if not runs:
        raise Error(f"results/stored/{sweep}.csv has no run with {options}")
    return np.array([metrics.metric_value(run, metric) for run in runs])


def accuracy(sweep: str, **options: str) -> float:
    """Returns the mean over the seeds, in %."""
    return values(sweep, "accuracy", **options).mean()


def cost(sweep: str, metric: str, **options: str) -> float:
    """Returns the geometric mean over the seeds, as the claims do. It is infinite if one misses its target."""
    return math.exp(np.log(values(sweep, metric, **options)).mean())


# --- SkewScout ---

SKEWS = (20, 60, 100)
BEST_FIXED = "MLP: DGC with the best fixed density"
FULL_SCALE = "skewscout_full"
SKEWSCOUT_MODELS = {
    FULL_SCALE: "GN-LeNet, CIFAR-10, full scale",
    "skewscout": "MLP",
    "skewscout_lenet": "GN-LeNet-5",
    "skewscout_cifar": "GN-LeNet-5, CIFAR-10",
}
CONTROLLERS = {
    "our hill climbing, over Gaia": "skewscout:over=gaia,controller=climb,travel=20,probe=100,updates=mean",
    "ours, over Gaia": "skewscout:over=gaia,updates=mean",
    "ours, over FedAvg": "skewscout:over=fedavg",
}


class Saving(NamedTuple):
    """A method against all-reduce."""

    factor: float  # of bytes
    lost: float  # points of accuracy


def saving(sweep: str, algorithm: str, skew: int) -> Saving:
    """Compares a method with all-reduce at a skew in %."""
    own = {"algorithm": algorithm, "skew": f"label:{skew}"}
    if sweep == FULL_SCALE and skew == 100:
        own["skew"] = "label-mod"  # the authors' split
    baseline = own | {"algorithm": ALL_REDUCE}
    factor = cost(sweep, "payload", **baseline) / cost(sweep, "payload", **own)
    return Saving(factor, accuracy(sweep, **baseline) - accuracy(sweep, **own))


def best_fixed_density(skew: int) -> Saving:
    """Returns the cheapest DGC of the MLP that ends within a point of all-reduce."""
    tried = {run.config["algorithm"] for run in stored.runs("skewscout") if run.config["skew"] == f"label:{skew}"}
    fixed = [saving("skewscout", algorithm, skew) for algorithm in tried if algorithm.startswith("dgc")]
    return max(each for each in fixed if each.lost < 1)


def savings() -> dict[str, list[Saving]]:
    """Returns each method's saving at the three skews."""
    rows = {
        f"{name}: ours": [saving(sweep, "skewscout", skew) for skew in SKEWS]
        for sweep, name in SKEWSCOUT_MODELS.items()
    }
    rows[BEST_FIXED] = [best_fixed_density(skew) for skew in SKEWS]
    for name, algorithm in CONTROLLERS.items():
        rows[f"MLP: {name}"] = [saving("skewscout", algorithm, skew) for skew in SKEWS]
    return rows


def skewscout_table() -> layout.Block:
    """Returns the savings and the change in accuracy."""
    rows = []
    for name, by_skew in savings().items():
        rows.append([name, *(f"{each.factor:.1f} ({-each.lost:+.1f})" for each in by_skew)])
    title = "Times fewer bytes than all-reduce, and in brackets the change of accuracy in points"
    return layout.Block(title, ["model and controller", *(f"{skew} % skew" for skew in SKEWS)], rows)


def draw_skewscout(path: Path) -> None:
    """Draws both against the skew, without our controller over other algorithms."""
    shown = {name: by_skew for name, by_skew in savings().items() if "ours, over" not in name}
    algorithms = ["dgc" if name == BEST_FIXED else "skewscout" for name in shown]
    styles = dict(zip(shown, figure_style.algorithm_styles(algorithms)))
    figure, (factors, losses), _ = figure_style.panels(2, "label skew (%)", width=3, gap=0.7)
    for name, by_skew in shown.items():
        styles[name]["markersize"] = 5
        factors.plot(SKEWS, [each.factor for each in by_skew], **styles[name])
        losses.plot(SKEWS, [each.lost for each in by_skew], **styles[name])
    factors.set(title="Times fewer bytes than all-reduce", yscale="log", xticks=SKEWS)
    factors.axhline(1, color=figure_style.QUIET)
    figure_style.log_ticks(factors.yaxis)
    losses.set(title="Points of accuracy lost")
    losses.axhline(0, color=figure_style.QUIET)
    figure_style.legend_below(figure, styles)
    figure_style.save(figure, path)


# --- Quantised data ---

UPLOADS = {  # by codec
    "none": "samples",
    "qsgd": "QSGD",
    "sign": "signs",
    "top_k": "top-1 %",
    "top_k:share=0.001": "top-0.1 %",
    "top_k:share=0.0001": "top-0.01 %",
}


class Model(NamedTuple):
    """A model on CIFAR-10, and the sweep that has its runs."""

    parameters: int
    sweep: str


MODELS = {
    "logistic": Model(30_730, "data_quantization"),
    "mlp": Model(394_634, "data_quantization"),
    "vgg11_half": Model(2_310_186, "quantised_data"),
    "resnet18": Model(11_173_962, "quantised_resnet"),
}


def has_run(model: str, codec: str) -> bool:
    """Returns whether the model's sweep has this kind of message. Raises Error if it lacks the model."""
    sweep = MODELS[model].sweep
    codecs = {run.config["codec"] for run in stored.runs(sweep) if run.config["model"] == model}
    if not codecs:
        raise Error(f"results/stored/{sweep}.csv has no run of {model}")
    return codec in codecs


def upload(model: str, codec: str, target: int) -> float:
    """Returns the median over the seeds of a worker's bytes until the accuracy is `target`. A miss is infinite."""
    return float(np.median(values(MODELS[model].sweep, f"payload_up@{target}", model=model, codec=codec)))


def upload_text(model: str, codec: str, target: int) -> str:
    """Returns upload() as a cell of the table."""
    if not has_run(model, codec):
        return "not run"
    sent = upload(model, codec, target)
    return "not reached" if math.isinf(sent) else layout.bytes_text(sent)


def upload_table() -> layout.Block:
    """Returns the numbers of the figure, and those at the target of the claim on VGG."""
    columns = [*((model, 30) for model in MODELS), ("vgg11_half", 35)]
    rows = []
    for codec, name in UPLOADS.items():
        rows.append([name, *(upload_text(model, codec, target) for model, target in columns)])
    header = ["message", *(f"{model} to {target} %" for model, target in columns)]
    return layout.Block("A worker's upload until an accuracy on CIFAR-10, the median of the seeds", header, rows)


def draw_upload(path: Path) -> None:
    """Draws the upload against the size of the model."""
    figure, (axis,), _ = figure_style.panels(1, "parameters (millions)", width=4.4, height=2.8)
    millions = {name: model.parameters / 1e6 for name, model in MODELS.items()}
    ends = []
    algorithms = ["data_quantization" if codec == "none" else "central_sgd" for codec in UPLOADS]
    for (codec, name), style in zip(UPLOADS.items(), figure_style.algorithm_styles(algorithms)):
        style |= {"linewidth": 3} if codec == "none" else {"markersize": 5}
        models = [model for model in MODELS if has_run(model, codec)]
        megabytes = [upload(model, codec, 30) / 1e6 for model in models]
        axis.plot([millions[model] for model in models], megabytes, **style)
        ends.append(figure_style.LineEnd(megabytes[-1], name, style))
    axis.set(title="A worker's upload until 30 % on CIFAR-10", ylabel="MB", xscale="log", yscale="log")
    axis.set_xticks(list(millions.values()), [f"{size:.2g}\n{model}" for model, size in millions.items()])
    figure_style.log_ticks(axis.yaxis)
    figure_style.name_lines(axis, ends)
    figure_style.save(figure, path)


# --- ScaDLES ---

SCADLES = "scadles:buffer=truncated"
STREAMS = {"S1": "50,", "S1'": "92,", "S2": "uniform300", "S2'": "270,"}  # how the option begins
ON_STREAMS = {
    "waiting for 64 samples": {"algorithm": ALL_REDUCE, "batch": "64"},
    "waiting for 12 samples": {"algorithm": ALL_REDUCE, "batch": "12"},
    "ScaDLES": {"algorithm": SCADLES},
}
COMPRESSIONS = {
    "dense": (SCADLES, 1),
    "top-10 %, as published": (f"{SCADLES},delta=0.3", 0.1),
    "top-3 %, with error feedback": (f"{SCADLES},delta=0.3,share=0.03,form=code", 0.03),
}
INJECTIONS = {
    "none": "scadles",
    "as published": "scadles:sharers=0.25,shared=0.25",
    "counted once": "scadles:sharers=0.25,shared=0.25,count=once",
}


def on_stream(stream: str, metric: str, options: dict[str, str]) -> float:
    """Returns a method's cost() on one of the paper's streams."""
    known = (run.config["stream"] for run in stored.runs("streams"))
    return cost("streams", metric, stream=next(each for each in known if each.startswith(STREAMS[stream])), **options)


def streams_table() -> layout.Block:
    """Returns the seconds to the target."""
    rows = []
    for name, options in ON_STREAMS.items():
        rows.append([name, *(f"{on_stream(stream, 'virtual_seconds@83', options):.0f}" for stream in STREAMS)])
    return layout.Block("Simulated seconds until 83 %", ["method", *STREAMS], rows)


def buffers_table() -> layout.Block:
    """Returns the buffers at the end of the runs."""
    methods = ON_STREAMS | {"ScaDLES without truncation": {"algorithm": "scadles"}}
    rows = [[name, f"{on_stream('S1', 'buffered_samples', options):,.0f}"] for name, options in methods.items()]
    return layout.Block("Mean buffer size after 160 steps on S1", ["method", "samples"], rows)


def draw_streams(path: Path) -> None:
    """Draws the seconds to the target as bars."""
    figure, (axis,), _ = figure_style.panels(1, width=5, height=2.4)
    places = np.arange(len(STREAMS))
    for shift, hatch, (name, options) in zip((-0.27, 0, 0.27), ("", "///", ""), ON_STREAMS.items()):
        colour = algorithm_colour(options["algorithm"])
        seconds = [on_stream(stream, "virtual_seconds@83", options) for stream in STREAMS]
        bars = axis.bar(places + shift, seconds, 0.25, color=colour, hatch=hatch, edgecolor="white", label=name)
        axis.bar_label(bars, fmt="%.0f")
    axis.set_xticks(places, [f"{stream}, {'slow' if '1' in stream else 'fast'}" for stream in STREAMS])
    axis.set(title="Simulated seconds until 83 % accuracy", xlabel="stream")
    axis.xaxis.grid(False)
    axis.legend()
    figure_style.save(figure, path)


def compression_table() -> layout.Block:
    """The paper counts each value once, without its index and whatever the number of receivers."""
    sweep = "adaptive_compression"
    rows = []
    for name, (algorithm, share) in COMPRESSIONS.items():
        sparse = 0.0
        if share < 1:
            sparse = np.mean(
                values(sweep, "steps_cut", algorithm=algorithm) / values(sweep, "steps", algorithm=algorithm)
            )
        floats = 1 - sparse + sparse * share
        sent = cost(sweep, "payload", algorithm=algorithm) / cost(sweep, "payload", algorithm=SCADLES)
        rows.append([name, f"{floats:.2f}", f"{sent:.2f}", f"{accuracy(sweep, algorithm=algorithm):.1f}"])
    header = ["gradients", "floats, as the paper counts", "bytes sent", "accuracy in %"]
    return layout.Block("Traffic as a fraction of that of dense gradients", header, rows)


def injection_table() -> layout.Block:
    """Returns the accuracy with and without batch norm."""
    rows = []
    for name, algorithm in INJECTIONS.items():
        by_norm = [accuracy("injection", algorithm=algorithm, norm=norm) for norm in ("batch", "none")]
        rows.append([name, *(f"{each:.1f}" for each in by_norm)])
    header = ["injection", "LeNet-5 with batch norm", "MLP without normalisation"]
    return layout.Block("Accuracy in %, with one class per worker", header, rows)


TABLES = {
    "skewscout": skewscout_table,
    "upload": upload_table,
    "streams": streams_table,
    "buffers": buffers_table,
    "compression": compression_table,
    "injection": injection_table,
}
FIGURES = {"skewscout": draw_skewscout, "quantised_data": draw_upload, "scadles": draw_streams}


@click.command()
@click.argument("name", type=click.Choice([*TABLES, "figures"]))
def main(name: str) -> None:
    """Print a table as Markdown, or redraw the figures in results/summaries."""
    if name in TABLES:
        layout.show(TABLES[name](), format="markdown")
        return
    with figure_style.plt.rc_context(figure_style.STYLE):
        for page, draw in FIGURES.items():
            draw(ROOT / f"results/summaries/{page}.svg")


if __name__ == "__main__":
    main()
