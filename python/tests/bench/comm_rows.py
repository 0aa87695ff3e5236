"""Makes up rows and result files of comm_bench."""

import math

import h5py

from skewbench.bench import comm_results


def row(time=1e-3, spread=0.01, **given):
    """Returns a row whose median has an interval of +- spread."""
    found = {
        "topology": "ring",
        "workers": 16,
        "ranks": 2,
        "hosts": 1,
        "operation": "gossip",
        "transport": "shared",
        "memory": "host",
        "bytes": 10**6,
        "verdict": "PASSED",
        "reason": "",
        "t_p50_s": time,
        "t_low_s": time * (1 - spread),
        "t_high_s": time * (1 + spread),
        "oversubscribed": 0,
        "limit_share": 0.5,
        "busiest_host_bytes": 0,
        "codec_error": math.nan,
        **given,
    }
    found.setdefault("bandwidth", 2.0 * found["bytes"] / time)
    found["case"] = "comm:" + "/".join(str(found[axis]) for axis in comm_results.AXES)
    return found


def write(path, rows, **facts):
    with h5py.File(path, "w") as file:
        file.attrs.update({"bandwidth_limit": "9e9", "latency_s": "1.00000001e-06", **facts})
        for name in rows[0]:
            file[f"rows/{name}"] = [one[name] for one in rows]
    return path
