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


def runs_with(sweep: str, **options: str) -> list[Run]:
    """Returns the stored runs of a sweep that have these options."""
    return [run for run in stored.runs(sweep) if options.items() <= run.config.items()]


def values(sweep: str, metric: str, **options: str) -> np.ndarray:
    """Returns a metric of each stored run that has these options. Raises Error if there is none."""
    runs = runs_with(sweep, **options)
    if not runs:
        raise Error(f"results/stored/{sweep}.csv has no run with {options}")
    return np.array([metrics.metric_value(run, metric) for run in runs])


def accuracy(sweep: str, **options: str) -> float:
    """Returns the mean over the seeds, in %."""
    return values(sweep, "accuracy", **options).mean()


def cost(sweep: str, metric: str, **options: str) -> float:
    """Returns the geometric mean over the seeds, as the claims do. It is infinite if one misses its target."""
    return math.exp(np.log(values(sweep, metric, **options)).mean())


def factor_text(baseline: float, own: float) -> str:
    """Returns the ratio of two costs as a cell of a table."""
    if math.isinf(baseline) or math.isinf(own):
        return "missed"
    factor = round(baseline / own, 2)
    decimals = 0 if factor >= 10 else 1 if factor >= 1 else 2
    return f"{baseline / own:.{decimals}f}x"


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
TEN_EPOCHS = "quantised_ten_epochs"
SAMPLES = {
    "3-bit samples": "data_quantization:bits=3",
    "3-bit samples, each sent once": "data_quantization:bits=3,cache=on",
    "lossless samples, each sent once": "data_quantization:bits=8,cache=on",
}


class Model(NamedTuple):
    """A model on CIFAR-10, and the sweeps that have its runs."""

    parameters: int
    sweep: str  # a name, or a pattern of names


MODELS = {
    "logistic": Model(30_730, "data_quantization"),
    "mlp": Model(394_634, "data_quantization"),
    "vgg11_half": Model(2_310_186, "quantised_data"),
    "resnet18": Model(11_173_962, "quantised_resnet*"),
}
RESNET_TARGETS = range(20, 38)  # up to the highest that all runs reach


def has_run(model: str, codec: str) -> bool:
    """Returns whether the model's sweep has this kind of message. Raises Error if it lacks the model."""
    sweep = MODELS[model].sweep
    codecs = {run.config["codec"] for run in runs_with(sweep, model=model)}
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


def upload_factors_table() -> layout.Block:
    """Returns the factors on ResNet-18 at some targets, and their range over all targets."""

    def sent(codec: str, target: int) -> float:
        return cost(MODELS["resnet18"].sweep, f"payload_up@{target}", codec=codec)

    shown = (20, 25, 30, 35)
    rows = []
    for codec, name in reversed(UPLOADS.items()):
        if codec == "none":
            continue
        costs = {target: (sent(codec, target), sent("none", target)) for target in RESNET_TARGETS}
        least, *_, most = sorted(costs.values(), key=lambda pair: pair[0] / pair[1])
        extremes = f"{factor_text(*least)} to {factor_text(*most)}"
        rows.append([name, *(factor_text(*costs[target]) for target in shown), extremes])
    every = f"every target from {RESNET_TARGETS[0]} to {RESNET_TARGETS[-1]} %"
    header = ["gradients", *(f"{target} %" for target in shown), every]
    return layout.Block("Upload of gradients over that of samples, until ResNet-18 reaches an accuracy", header, rows)


def ten_epochs_accuracy(**options: str) -> str:
    """Returns ResNet-18's final accuracy as a cell of the table."""
    if not runs_with(TEN_EPOCHS, model="resnet18", **options):
        return "not run"
    return f"{accuracy(TEN_EPOCHS, model='resnet18', **options):.1f} %"


def ten_epochs_table() -> layout.Block:
    """Returns the upload at equal steps. A sparse gradient has a fixed size, which the short runs have measured."""
    short = MODELS["resnet18"].sweep
    steps = cost(TEN_EPOCHS, "steps")
    methods = []
    for codec in ("top_k", "top_k:share=0.001", "top_k:share=0.0001"):
        per_step = cost(short, "payload_up", codec=codec) / cost(short, "steps", codec=codec)
        methods.append((steps * per_step, f"{UPLOADS[codec]} gradients", ten_epochs_accuracy(codec=codec)))
    for name, algorithm in SAMPLES.items():
        cached = algorithm.removesuffix(",cache=on") + ",cache=on"  # the cache does not change the training
        sent = cost(TEN_EPOCHS, "payload_up", algorithm=algorithm)
        methods.append((sent, name, ten_epochs_accuracy(algorithm=cached)))
    rows = [[name, layout.bytes_text(sent), reached] for sent, name, reached in sorted(methods, reverse=True)]
    title = f"ResNet-18 after ten epochs, or {steps:,.0f} steps"
    return layout.Block(title, ["message", "a worker's upload", "accuracy"], rows)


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
COMPRESSED = f"{SCADLES},delta=0.3"  # as published


class Stream(NamedTuple):
    """The rates of the 16 workers, and the sweep that has their runs."""

    rates: str
    sweep: str
    description: str


STREAMS = {
    "S1": Stream("50,38,12,36,34,13,82,40,50,38,12,36,34,13,82,40", "stream_controls", "12 to 82"),
    "S1'": Stream("92,38,62,42,48,88,90,22,44,28,92,38,62,42,48,88", "stream_controls", "22 to 92"),
    "equal": Stream("38", "stream_controls", "38"),
    "S2": Stream("uniform300", "streams", "106 to 494"),
    "S2'": Stream("270,218,300,246,232,284,284,236,274,228,270,218,300,246,232,284", "streams", "218 to 300"),
}
FULL_BATCH = {"algorithm": ALL_REDUCE, "batch": "64"}
TRUNCATED = {"algorithm": SCADLES}
SPEED_UPS = [  # the streams, a label, and the options of the baseline and of ScaDLES
    ("S1", "against batches of 64", FULL_BATCH, TRUNCATED),
    ("S1", "against batches of 12", {"batch": "12", "lr": "0.1"}, TRUNCATED),
    ("equal", "against batches of 64", FULL_BATCH, TRUNCATED),
    ("S1'", "against batches of 64", FULL_BATCH, TRUNCATED),
    ("S1'", "against batches of 24", {"batch": "24"}, TRUNCATED),
    ("S1'", "with the published compression, against batches of 64", FULL_BATCH, {"algorithm": COMPRESSED}),
    ("S2", "against batches of 64", FULL_BATCH, TRUNCATED),
    ("S2'", "against batches of 64", FULL_BATCH, TRUNCATED),
]
SPLITS = {
    "sorted by label, hardest class on a slow worker": {"skew": "label:100", "shard-order": "sequential"},
    "sorted by label, shards in random order": {"skew": "label:100", "shard-order": "random"},
    "Dirichlet α = 0.1": {"skew": "dirichlet:0.1"},
}
WITH_SKEW = {
    "batches of 12": ALL_REDUCE,
    "ScaDLES": SCADLES,
    "ScaDLES with data injection": f"{SCADLES},sharers=0.25,shared=0.25",
}
COMPRESSIONS = {
    "dense": (SCADLES, 1),
    "top-10 %, as published": (COMPRESSED, 0.1),
    "top-3 %, with error feedback": (f"{SCADLES},delta=0.3,share=0.03,form=code", 0.03),
}
INJECTIONS = {
    "none": "scadles",
    "as published": "scadles:sharers=0.25,shared=0.25",
    "counted once": "scadles:sharers=0.25,shared=0.25,count=once",
}


def seconds_until(target: int, stream: str, options: dict[str, str]) -> float:
    """Returns the simulated seconds of a method until an accuracy, as cost() does."""
    return cost(STREAMS[stream].sweep, f"virtual_seconds@{target}", stream=STREAMS[stream].rates, **options)


def streams_table() -> layout.Block:
    """Returns the speed-ups at several targets. From 85 % on, most methods miss the target on some seed."""
    targets = (75, 80, 83, 84)
    rows = []
    for stream, name, baseline, own in SPEED_UPS:
        factors = [factor_text(seconds_until(at, stream, baseline), seconds_until(at, stream, own)) for at in targets]
        rows.append([stream, name, *factors])
    header = ["streams", "comparison", *(f"{target} %" for target in targets)]
    return layout.Block("Speed-up of ScaDLES until an accuracy", header, rows, labels=2)


def buffers_table() -> layout.Block:
    """Returns the buffers at the end of the runs."""
    methods = {
        "waiting for 64 samples": FULL_BATCH,
        "waiting for 12 samples": {"algorithm": ALL_REDUCE, "batch": "12"},
        "ScaDLES": TRUNCATED,
        "ScaDLES without truncation": {"algorithm": "scadles"},
    }
    rows = []
    for name, options in methods.items():
        rows.append([name, f"{cost('streams', 'buffered_samples', stream=STREAMS['S1'].rates, **options):,.0f}"])
    return layout.Block("Mean buffer size after 160 steps on S1", ["method", "samples"], rows)


def skew_table() -> layout.Block:
    """Returns the accuracy over all classes, and the mean and the range of the seeds on the worst class."""
    rows = []
    for name, split in SPLITS.items():
        for method, algorithm in WITH_SKEW.items():
            overall = accuracy("streams_with_skew", algorithm=algorithm, **split)
            worst = values("streams_with_skew", "worst_class", algorithm=algorithm, **split)
            rows.append(
                [name, method, f"{overall:.1f}", f"{worst.mean():.0f} ({worst.min():.0f} to {worst.max():.0f})"]
            )
    header = ["split", "method", "all classes", "worst class (range of the seeds)"]
    return layout.Block("Accuracy in % after 201 simulated seconds on S1", header, rows, labels=2)


def draw_streams(path: Path) -> None:
    """Draws the seconds to the target as bars."""
    figure, (axis,), _ = figure_style.panels(1, width=5.4, height=2.4)
    places = np.arange(len(STREAMS))
    for shift, name, options in ((-0.19, "waiting for batches of 64", FULL_BATCH), (0.19, "ScaDLES", TRUNCATED)):
        seconds = [seconds_until(83, stream, options) for stream in STREAMS]
        bars = axis.bar(places + shift, seconds, 0.36, color=algorithm_colour(options["algorithm"]), label=name)
        axis.bar_label(bars, fmt="%.0f")
    axis.set_xticks(places, [f"{name}\n{stream.description}" for name, stream in STREAMS.items()])
    axis.set(title="Simulated seconds until 83 % accuracy", xlabel="streams, and their samples per second")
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
    "upload-factors": upload_factors_table,
    "ten-epochs": ten_epochs_table,
    "streams": streams_table,
    "skew": skew_table,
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
