"""Tables and exports hold measured values or null, never a placeholder for "never", and no rounded integer."""

import csv
import json
import zipfile
from functools import cache

import pytest
from pyarrow import compute, types

from quorbit import load_scenario, simulate
from quorbit.report.exports.formats import export_run
from quorbit.report.globe.page import globe_page
from quorbit.report.page.run_page import report_page
from quorbit.result.model import TABLES

RUNS = {
    "routes": ("smoke", "duration_s=0.5"),
    "queues": ("smoke", "duration_s=0.5", "network.model=links"),
    "partition": ("smoke", "duration_s=0.5", 'fault=[{kind="partition",target="replica/3"}]'),
    "crash": ("smoke", "duration_s=0.5", 'fault=[{kind="crash",target="replica/3",window_s=[0.1]}]'),
    "mined": ("smoke", "duration_s=0.5", "consensus={protocol='longest_chain',parameters={block_interval_s=0.05}}"),
    "contacts": ("five_satellites", "duration_s=9000"),
    "no block": ("five_satellites", "duration_s=60", "consensus.protocol=simplex"),
}


@cache
def run(name):
    scenario, *settings = RUNS[name]
    return simulate(load_scenario(scenario, settings))


@pytest.mark.quick_cases(5)
@pytest.mark.parametrize("name", RUNS)
def test_no_table_holds_a_placeholder(name):
    result = run(name)
    end_ns = round(result.engine.virtual_s * 1e9)
    # A modelled CPU may finish just after the end, and the last window of loads may reach beyond it.
    latest = {"due_ns": end_ns, "end_ns": 2 * end_ns + 10**9}
    for table in (getattr(result, each) for each in TABLES):
        for field in table.schema:
            if types.is_integer(field.type) or types.is_floating(field.type):
                ends = compute.min_max(table[field.name]).as_py()
                most = latest.get(field.name, end_ns + 10**9 if field.name.endswith("_ns") else 10**12)
                assert ends["min"] is None or 0 <= ends["min"] <= ends["max"] <= most, field.name


@pytest.mark.parametrize("name", ["routes", "contacts"])
def test_messages_under_way_have_no_arrival_in_any_export(name, tmp_path):
    result = run(name)
    under_way = result.messages["due_ns"].null_count
    assert under_way == result.network.copies.under_way > 0
    export_run(result, tmp_path / "a.trace.json")
    events = json.loads((tmp_path / "a.trace.json").read_text())["traceEvents"]
    assert max(event.get("ts", 0) for event in events) <= result.engine.virtual_s * 1e6 + 1e3
    export_run(result, tmp_path / "messages.csv")
    rows = csv.DictReader((tmp_path / "messages.csv").read_text().splitlines())
    assert sum(row["due_ns"] == "" for row in rows) == under_way


@pytest.mark.validate
def test_a_run_with_contacts_and_no_block_has_its_pages(tmp_path):
    result = run("no block")
    assert len(result.blocks) == 0
    assert "contacts_ms" in globe_page(result)
    assert "no block was proposed" in report_page(result, tmp_path).lower()


@pytest.mark.parametrize("seed", [2**53 + 1, 1798224584040123457, 10**15 + 1])
def test_a_workbook_has_all_digits_of_a_seed(seed, tmp_path):
    export_run(simulate(load_scenario("smoke", ["duration_s=0.1"], seed=seed)), tmp_path / "a.xlsx")
    with zipfile.ZipFile(tmp_path / "a.xlsx") as book:
        assert f"<t>{seed}</t>" in book.read("xl/worksheets/sheet1.xml").decode()
