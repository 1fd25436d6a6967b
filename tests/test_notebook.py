"""The notebook in examples/ runs from top to bottom, and shows what it prints.

`QUORBIT_REWRITE=1 pytest tests/test_notebook.py` stores its outputs anew.
"""

import ast
import json
import os
import sys
from base64 import b64encode
from contextlib import redirect_stdout
from io import StringIO
from pathlib import Path

import pytest

from tests.cases import sized

NOTEBOOK = Path(__file__).parents[1] / "examples/well_placed_leaders.ipynb"
REWRITE = bool(os.environ.get("QUORBIT_REWRITE"))


def run_cell(cell, names):
    """Run a cell as Jupyter would, and return its outputs. It writes a file, or is Python that may end in a figure."""
    source = "".join(cell["source"])
    if source.startswith("%%writefile "):
        name, _, text = source.removeprefix("%%writefile ").partition("\n")
        Path(name).write_text(text, encoding="utf-8")
        return []
    *body, last = ast.parse(source).body
    with redirect_stdout(StringIO()) as text:
        exec(compile(ast.Module(body, []), cell["id"], "exec"), names)
        figure = eval(compile(ast.Expression(last.value), cell["id"], "eval"), names)
    outputs = [{"name": "stdout", "output_type": "stream", "text": text.getvalue().splitlines(keepends=True)}]
    if figure is not None:
        image, size = figure._repr_png_()
        data = {"image/png": b64encode(image).decode()}
        outputs.append({"data": data, "metadata": {"image/png": size}, "output_type": "display_data"})
    return outputs


def printed(cells):
    return ["".join(line for output in cell["outputs"] for line in output.get("text", ())) for cell in cells]


@pytest.mark.validate
def test_the_notebook_fuzzes_compares_and_attacks_its_variant(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    notebook, names = json.loads(NOTEBOOK.read_text(encoding="utf-8")), {}
    cells = [cell for cell in notebook["cells"] if cell["cell_type"] == "code"]
    stored, is_whole = printed(cells), REWRITE or sized(False, True)
    try:
        for cell in cells:
            cell["outputs"] = run_cell(cell, names)
            if not is_whole:
                names["REPEAT"] = 1
    finally:
        sys.modules.pop("central", None)
    if REWRITE:
        NOTEBOOK.write_text(json.dumps(notebook, indent=1, ensure_ascii=False) + "\n", encoding="utf-8")
    elif is_whole:
        assert printed(cells) == stored
    else:  # the last cell has fewer repetitions
        assert printed(cells)[:-1] == stored[:-1]
    fuzzed = names["fuzzed"]
    assert fuzzed.returncode == 0, fuzzed.stdout + fuzzed.stderr
    assert "central:Central" in names["compared"].answer
    assert "| Radiation-hardened processors |" in names["compared"].markdown()
    rates = names["attacked"].table().to_pylist()
    assert len(rates) == 8
    assert all(row["low"] <= row["mean"] <= row["high"] for row in rates)
    intact, worst = ([row["mean"] for row in rates if row["fault.0.count"] == count] for count in (0, 12))
    assert intact[0] == intact[1] > max(worst)
