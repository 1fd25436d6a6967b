"""The notebook in examples/ runs from top to bottom. Its cells are plain Python, or files that they write."""

import json
import sys
from pathlib import Path

import pytest

from tests.cases import sized

NOTEBOOK = Path(__file__).parents[1] / "examples/well_placed_leaders.ipynb"


@pytest.mark.validate
def test_the_notebook_fuzzes_compares_and_attacks_its_variant(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    names = {}
    try:
        for cell in json.loads(NOTEBOOK.read_text(encoding="utf-8"))["cells"]:
            source = "".join(cell["source"])
            if source.startswith("%%writefile "):
                name, _, text = source.removeprefix("%%writefile ").partition("\n")
                Path(name).write_text(text, encoding="utf-8")
            elif cell["cell_type"] == "code":
                exec(compile(source, cell["id"], "exec"), names)
                names["REPEAT"] = sized(1, names.get("REPEAT"))
    finally:
        sys.modules.pop("central", None)
    fuzzed = names["fuzzed"]
    assert fuzzed.returncode == 0, fuzzed.stdout + fuzzed.stderr
    assert "central:Central" in names["compared"].answer
    assert "| Radiation-hardened processors |" in names["compared"].markdown()
    rates = names["attacked"].table().to_pylist()
    assert len(rates) == 8
    assert all(row["low"] <= row["mean"] <= row["high"] for row in rates)
    intact, worst = ([row["mean"] for row in rates if row["fault.0.count"] == count] for count in (0, 12))
    assert intact[0] == intact[1] > max(worst)
    for study in ("compared", "attacked"):
        names[study].plot().savefig(f"{study}.png")
