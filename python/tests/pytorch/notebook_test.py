"""Executes the example notebook. Its cells run as `__main__` and without source files, as in a kernel."""

import json
import sys

import skewbench
from skewbench.paths import ROOT
from tests.fixture import capture

CHECKS = """
assert table.index[0] == "clipped:tau=0.1 on ring"
assert table.shape == (4, 5) and (table["averaged model"] > 50).all(), table
assert table["MB sent per worker"].iloc[0] == table["MB sent per worker"].iloc[1]
assert table["mean worker"].nunique() == 4
assert [len(panel.lines) for panel in axes] == [4, 4]
"""


def test_the_notebook_trains_four_cases(tmp_path, monkeypatch):
    notebook = json.loads((ROOT / "python/examples/clipped_gossip.ipynb").read_text(encoding="utf-8"))
    cells = [cell for cell in notebook["cells"] if cell["cell_type"] == "code"]
    assert not any(cell["outputs"] for cell in cells)
    sources = ["".join(cell["source"]) for cell in cells]
    monkeypatch.setenv("MPLBACKEND", "agg")
    script = f"for cell in {[*sources, CHECKS]!r}: exec(cell)"
    code, output = capture([sys.executable, "-c", script], cwd=tmp_path)
    assert code == 0, output
    assert [path.suffix for path in (tmp_path / "runs").glob("[!.]*")] == [".h5"] * 4
    assert set(skewbench.read(tmp_path / "runs").state) == {"PASSED"}
