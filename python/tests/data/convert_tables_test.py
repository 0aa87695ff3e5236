"""Tests `skewbench convert` on tables as users save them, and follows every command that its errors offer."""

import csv
import io
import json
import re
import shlex
from pathlib import Path

import h5py
import numpy as np
import pytest
from click.testing import CliRunner

from skewbench import Error
from skewbench.cli import skewbench
from skewbench.data.convert import columns
from skewbench.data.graphs import programs

PINGS = "network --unit ms --round-trip --bandwidth 1Gbit/s"
SPLIT = "partition --dataset synthetic:4x4x1,4,40,8"  # sample i has the label i % 4
SHARDS = [[5, 0, 2, 8, 9], [1, 39, 4, 6, 3]]
PAIRS = [(sample, client) for client, shard in enumerate(SHARDS) for sample in shard]
LINKS = {(0, 1): (1.25, 1000), (0, 2): (3, 1000), (1, 2): (2, 1000)}  # one-way ms, and Mbit/s
KITE = {(0, 1), (0, 2), (1, 2), (2, 3), (3, 4)}


@pytest.fixture(autouse=True)
def in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def output(kind):
    if kind == "topology":
        return {tuple(map(int, line.split())) for line in Path("out").read_text().splitlines() if line[0].isdigit()}
    if kind == "partition":
        with h5py.File("out") as file:
            return [shard.tolist() for shard in np.split(file["indices"][()], file["offsets"][1:-1])]
    links = {}
    for row in csv.DictReader(programs.output("topology", "--network", "file:out", "--workers", 3, "--links").split()):
        if row["latency"] and row["from"][-1] < row["to"][-1]:
            values = float(row["latency"][:-1]) * 1e3, float(row["bandwidth"][:-3]) * 8e-6
            links[int(row["from"][-1]), int(row["to"][-1])] = tuple(round(value, 6) for value in values)
    return links


def follow(words, errors):
    """Returns the output of a command, or else of all that its error offers, in turn."""
    Path("out").unlink(missing_ok=True)
    try:
        result = CliRunner().invoke(skewbench, words, catch_exceptions=False)
    except Error as error:
        assert not Path("out").exists() and len(errors) < 20
        errors.append(str(error))
        offers = re.findall(r"(?m)^  skewbench (.*)", str(error).replace("\\\n", ""))
        return [found for offer in offers for found in follow(shlex.split(offer), errors)]
    assert result.exit_code == 0, result.output
    return [output(words[1])]


def convert(command, content):
    """Returns all outputs that the advice leads to, and the errors on the way."""
    Path("in").write_bytes(content if isinstance(content, bytes) else content.encode())
    errors = []
    return follow(["convert", *command.split(), "in", "--out", "out"], errors), "\n".join(errors)


def as_csv(rows, **dialect):
    text = io.StringIO()
    csv.writer(text, **dialect).writerows(rows)
    return text.getvalue()


def with_decimal_commas(rows):
    return [[re.sub(r"^(\d+)\.(\d+)$", r"\1,\2", str(cell)) for cell in row] for row in rows]


FORMS = {
    "semicolons": lambda rows: as_csv(with_decimal_commas(rows), delimiter=";").encode("utf-8-sig"),
    "tabs": lambda rows: as_csv(rows, delimiter="\t").encode("utf-16"),
    "quotes": lambda rows: as_csv(with_decimal_commas(rows), quoting=csv.QUOTE_ALL, lineterminator="\r"),
    "title": lambda rows: "sep=,\nMeasured in May,,\n,,\n# by hand\n" + as_csv([*rows[:2], ["", ""], *rows[2:]]),
    "reversed": lambda rows: as_csv(row[::-1] for row in [[name.upper() for name in rows[0]], *rows[1:]]),
    "further": lambda rows: as_csv([[*rows[0], "note", ""], *([*row, "see # 4;\n# a, b", ""] for row in rows[1:])]),
}
TABLES = {
    "links": (
        f"{PINGS} --column rtt",
        [["from", "to", "rtt"], ["São", "b, c", 2.5], ["São", "d", 6], ["b, c", "d", 4]],
        LINKS,
    ),
    "latencies": (PINGS, [["", "São", "b", "d"], ["São", 0, 2.5, 6], ["b", 2.5, 0, 4], ["d", 6, 4, 0]], LINKS),
    "edges": ("topology", [["source", "target"], *([f"n {i}", f"n {j}"] for i, j in sorted(KITE))], KITE),
    "adjacency": (
        "topology",
        [["", "a", "b", "c"], ["a", 0, 0.5, 0], ["b", 0.5, 0, 1], ["c", 0, 1, 0]],
        {(0, 1), (1, 2)},
    ),
    "partition": (SPLIT, [["user_id", "image_id", "class"], *([c, s, s % 4] for s, c in PAIRS)], SHARDS),
}


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("table", TABLES)
def test_a_saved_table_gives_the_result_of_the_clean_one(table, form):
    command, rows, expected = TABLES[table]
    assert convert(command, FORMS[form](rows)) == ([expected], "")


def pings(header, row):
    return header + "".join("\n" + row.format(*link) for link in [("a", "b", 2.5), ("a", "c", 6), ("b", "c", 4)])


def records(label):
    return json.dumps([{"i": sample, "c": client, "Label": label(sample)} for sample, client in PAIRS])


@pytest.mark.parametrize(
    "command, text, message, expected",
    [
        (PINGS, pings("src_region,src_tier,dst_region,dst_tier,avg_rtt,mdev_rtt", "{},x,{},x,{},9"), "--column", LINKS),
        (PINGS, pings("when,fromZone,toZone,gbit_s,delay", "2025-03-01,{},{},7,{}"), "--column", LINKS),
        (PINGS, pings("p,tier,q,tier2,rtt", "{},x,{},x,{}"), "--sites FROM TO", LINKS),
        ("network --bandwidth 1Gbit/s", pings("from,to,rtt_ms", "{},{},{}"), "calls for --round-trip", LINKS),
        (PINGS, "from,to,rtt_us\na,b,2500\na,c,6000\nb,c,4000", "calls for --unit us", LINKS),
        (PINGS, "from,to,rtt\nLa Paz,b,2.5\nlapaz,c,6\nb,c,4", "'La Paz' and 'lapaz'", LINKS),
        ("network", pings("from,to,rtt", "{},{},{}"), "needs --unit", LINKS),
        ("network --unit ms --round-trip", pings("from,to,rtt", "{},{},{}"), "no column of bandwidths", LINKS),
        (
            "network --unit ms --round-trip",
            "from,to,rtt,Bandwidth (MB/s)\na,b,2.5,50\nc,b,4,0.2 Gbps",
            "--shortest-paths",
            {(0, 1): (1.25, 400), (0, 2): (3.25, 200), (1, 2): (2, 200)},
        ),
        (
            "network --unit ms --round-trip --bandwidth-unit Mbit/s",
            "from,to,rtt,speed\na,b,2.5,\na,c,6,20\nb,c,4,30",
            "no bandwidth for a to b",
            {(0, 1): (1.25, 1000), (0, 2): (3, 20), (1, 2): (2, 30)},
        ),
        ("topology", "5\n1 2\n0 2\n0 1 3\n2 4\n3\n", "", KITE),
        ("topology", "% METIS\n5 5\n2 3\n1 3\n1 2 4\n3 5\n4\n", "", KITE),
        ("topology", "1,2\n0,2\n0,1,3\n2,4\n3\n\n", "", KITE),
        ("topology", "6\n1 2\n0 2\n0 1 4\n\n2 5\n4\n", "--largest-component", KITE),
        ("topology", "4\n1 3\n0 2\n1 3\n0 2\n", "", {(0, 1), (1, 2), (2, 3), (0, 3)}),
        ("topology", "u,v,w\na,b,0.5\na,c,1\nb,c,1\nc,d,1\nd,e,1", "", KITE),
        ("topology", "5 5 5\n2 1\n3 1\n3 2\n4 3\n5 4\n", "", KITE),
        ("topology", "5,5,5\n2,1,0.5\n3,1,2\n3,2,2\n4,3,2\n5,4,1\n", "", KITE),
        ("topology", "5 5\n2 1 0.5\n3 1 2\n3 2 2\n4 3 2\n5 4 1\n", "", KITE),
        ("topology", "source,target\nParis,b\nparis ,c\nb,c\nc,d\nd,e", "'Paris' and 'paris'", KITE),
        ("topology", "source,target\n\u00e9,b\ne\u0301,c\nb,c\nc,d\nd,e", "", KITE),
        ("topology --keep-names", "source,target\na,A\na,c\nA,c\nc,d\nd,e", "", KITE),
        ("topology", "date,u,v\nmo,a,b\ntu,a,c\nwe,b,c\nmo,c,d\ntu,d,e", "--columns FROM TO", KITE),
        ("topology", "La Paz,b,c\nb,c\nc,New York\nNew York,e", "--format adjacency-list", KITE),
        (f"{SPLIT} --columns Row who", as_csv([("who", "row"), *((c, s) for s, c in PAIRS)]), "", SHARDS),
        (f"{SPLIT} --columns 0 1", as_csv(PAIRS, delimiter=" "), "", SHARDS),
        (SPLIT, as_csv([("client_0", "client_1"), *zip(*SHARDS)]), "", SHARDS),
        (SPLIT, as_csv(SHARDS), "", SHARDS),
        (SPLIT, "client\n" + "0\n1\n" * 20, "", [list(range(0, 40, 2)), list(range(1, 40, 2))]),
        (SPLIT, "client,sample\nann,0\nAnn,1\nbob,2", "'ann' and 'Ann'", [[0, 1], [2]]),
        (SPLIT, "client,sample,label\n0,1,0\n0,2,1\n1,3,2\n1,4,3", "--one-based", [[0, 1], [2, 3]]),
        (f"{SPLIT} --columns i c", records(lambda sample: "wxyz"[sample % 4]), "", SHARDS),
        (f"{SPLIT} --columns i c --renumbered-classes", records(lambda sample: 3 - sample % 4), "", SHARDS),
        (SPLIT, json.dumps({"test": [[7], [10]], "train": SHARDS}), "--key train", SHARDS),
        (SPLIT, "[[0, 5, 2, 0, 0], [1, 39, 4, 6, 0]]", "--zero-padded", [[0, 5, 2], [1, 39, 4, 6]]),
    ],
)
def test_all_advice_leads_to_the_right_file(command, text, message, expected):
    outputs, errors = convert(command, text)
    assert outputs and all(found == expected for found in outputs), errors
    assert message in errors if message else not errors


@pytest.mark.parametrize(
    "command, text, readings",
    [
        (
            f"{PINGS} --column rtt",
            "from;to;rtt\na;b;2,500\na;c;6\nb;c;4",
            [LINKS, LINKS | {(0, 1): (1250, 1000)}],
        ),
        (
            "topology",
            "5\n1 4\n0 2\n1 3\n2 4\n0 3\n",
            [{(1, 4), (0, 2), (1, 3), (2, 4), (0, 3)}, {(0, 1), (1, 2), (2, 3), (3, 4), (0, 4)}],
        ),
    ],
)
def test_a_file_with_two_meanings_offers_both(command, text, readings):
    assert convert(command, text)[0] == readings


@pytest.mark.parametrize(
    "command, text, message",
    [
        (f"{PINGS} --column rtt", "from,to,rtt\na,b,2\n#N/A,c,3", "line 3, column 'from': #N/A is a spreadsheet's"),
        (f"{PINGS} --column rtt", "from,to,rtt\na,b,2\na,c,#DIV/0!", "line 3, column 'rtt': #DIV/0!"),
        (f"{PINGS} --column rtt", "from,to,rtt\na,b,2\na,c,3,5", "line 3 has 4 values"),
        (f"{PINGS} --column rtt", 'from,to,rtt\n"a,b,2\na,c,3', "line 2 has a quote"),
        (f"{PINGS} --column rtt", "a,b,2\nfrom,to,rtt\na,c,3", "line 1 looks like a row"),
        (f"{PINGS} --column rtt", "net,p,q,rtt\nx,a,b,2\ny,a,b,3\ny,b,c,3", "--sites FROM TO must name"),
        ("network --unit ms --one-way --column t", "from,to,t,speed\na,b,2,5", "no unit; pass --bandwidth-unit"),
        (PINGS, ",a,b\na,0,#REF!\nb,1,0", "row a, column b: #REF!"),
        ("topology", "0,1\n#N/A,2\n1,2", "line 2, column '1': #N/A"),
        ("topology --format adjacency-list", "0 1 #N/A\n1 2 0", "line 1, column 3: #N/A"),
        ("topology", "5 5 7\n2 1\n3 1\n3 2\n", "promises 7 entries, but 3 follow"),
        ("topology", ",A,B,C,D\nA,,x,,x\nB,x,,x,\nC,,x,,x\nD,x,,x,\n", "from A to B is 'x'"),
        ("topology", "3 3 2\n2 1\n4 1\n", "line 3, '4 1', is outside the 3 nodes"),
        (SPLIT, "client,sample\n0,0\n1,2.5", "line 3, column 'sample': '2.5' is not a sample index"),
        (SPLIT, "client;sample\n0;0\n1;1.000", "may be 1 or 1000"),
        (SPLIT, "client,sample\n0,0\n1,2\nTotal,3", "line 4 is a row of totals"),
        (SPLIT, as_csv(PAIRS), "--columns SAMPLE CLIENT must name"),
        (SPLIT, json.dumps(PAIRS), "needs --columns"),
        (SPLIT, "client,sample,digit_class\n0,0,0\n0,1,1\n1,2,0\n1,6,3", "sample 2 the label 0.* another order"),
        (f"{SPLIT} --columns i c", records(lambda sample: "ab"[sample > 4]), "another order"),
        (SPLIT, '[{"idx": [0, 1], "y": [0, 1]}, {"idx": [2, 6], "y": [2, 0]}]', "sample 6 the label 0"),
        (SPLIT, json.dumps({"indices": SHARDS, "labels": [0, 0, 1, 3] * 10}), "sample 1 the label 0"),
        (f"{SPLIT} --columns i c", records(lambda sample: 3 - sample % 4), "pass --renumbered-classes"),
        (f"{SPLIT} --columns i c --renumbered-classes", records(lambda sample: int(sample > 4)), "another order"),
        (SPLIT, "[" * 5000 + "]" * 5000, "limit of 100 levels"),
        (SPLIT, "[" * 101 + "]" * 101, "limit of 100 levels"),
        ("topology", "graph [ " + "a [ " * 5000 + "]" * 5001, "limit of 100 levels"),
        (SPLIT, f"[[0], [{'9' * 5000}]]", "thousands of digits|not a sample index"),
        ("topology", "a,b\nsource,target\nb,source\ntarget,a", "line 1 looks like a row"),
        ("topology", "1000000000 1000000000 1\n1 2", "limit of 65,536"),
        (PINGS, "1000000000\n0 1\n1 0", "limit of 4,096"),
        (f"{PINGS} --column t", "from,to,t\n" + "".join(f"{i},{i + 1},1\n" for i in range(4096)), "limit of 4,096"),
    ],
    ids=lambda value: value[:40],
)
def test_a_bad_file_is_named_and_no_advice_converts_it(command, text, message):
    outputs, errors = convert(command, text)
    assert not outputs and re.search(message, errors), errors


def test_the_units_in_the_names_of_bandwidth_columns():
    names = ["gbit_s", "Mbps", "rate [MB/s]", "Kb/s", "bytes_per_sec", "mb_s", "bitrate_Bps", "speed"]
    assert list(map(columns.bandwidth_unit, names)) == ["Gbit/s", "Mbit/s", "MB/s", "kbit/s", "B/s", None, None, None]


def test_the_commands_that_the_driver_advises_convert_the_file():
    Path("in.csv").write_text("Title\nSource;Target\n" + as_csv(sorted(KITE), delimiter=";"))
    with pytest.raises(Error) as error:
        programs.output("topology", "file:in.csv", "--workers", 5)
    assert follow([*re.search("`skewbench (.*)`", str(error.value))[1].split(), "--out", "out"], []) == [KITE]
    Path("in.csv").write_text(pings("src,dst,rtt_ms,gbit_s", "{},{},{},1"))
    with pytest.raises(Error) as error:
        programs.output("topology", "--network", "in.csv", "--workers", 3, "--links")
    assert follow([*re.search("`skewbench (.*)`", str(error.value))[1].split(), "--out", "out"], []) == [LINKS] * 2
    Path("in.csv").write_text("from,to,latency,bandwidth\na,b,1250us,1Gbit/s\nb,c,2ms,25MB/s\n")
    with pytest.raises(Error) as error:
        programs.output("topology", "--network", "in.csv", "--workers", 3, "--links")
    advised = re.search("`skewbench (.*)`", str(error.value))[1].split()
    assert follow([*advised, "--out", "out"], []) == [{(0, 1): (1.25, 1000), (0, 2): (3.25, 200), (1, 2): (2, 200)}]
