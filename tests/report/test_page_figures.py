"""Each row of a run's page is the terminal's, and has the values of the JSON."""

import re
from functools import cache
from html import unescape
from pathlib import Path
from unittest.mock import patch

import pytest

from quorbit import load_scenario
from quorbit.bounds.prediction import scenario_bound
from quorbit.report.number_format import time_text
from quorbit.report.page.run_page import report_page
from quorbit.report.run_tables import STATISTICS, bound_table, cells, facts_table, times_table
from quorbit.report.summary import summary_table
from tests.shipped_runs import partitioned_miners, selfish_miners, shipped_run

pytestmark = pytest.mark.validate

RUNS = {
    "pbft": lambda: shipped_run("small_pbft"),
    "partition": partitioned_miners,
    "selfish": selfish_miners,
    "lead-in": lambda: shipped_run(
        "orbit_forks", "at_s=100", "duration_s=3", "consensus.parameters.block_interval_s=0.08", "committee.0.count=6"
    ),
    "gasper": lambda: shipped_run("smoke", "consensus.protocol=gasper", "duration_s=100"),
    "dag": lambda: shipped_run("smoke", "consensus.protocol=mysticeti", "duration_s=2"),
}
KEYS = {
    "Steady finality": "running.finality_ms",
    "Steady transaction latency": "running.transaction_latency_ms",
    "Final at the first replica": "consensus.finality_first_ms",
    "Final at the median replica": "consensus.finality_ms",
    "Final at a quorum": "consensus.finality_quorum_ms",
    "Final at the last replica": "consensus.finality_last_ms",
    "Block interval": "consensus.block_interval_ms",
    "Round interval": "consensus.round_interval_ms",
    "Transaction latency": "consensus.transaction_latency_ms",
    "Propagation to 50 %": "propagation.t50_ms",
    "Propagation to 90 %": "propagation.t90_ms",
    "Propagation to all": "propagation.t100_ms",
}
"""The JSON's key for each row of the table of times."""


@cache
def page_of(name):
    with patch("quorbit.report.page.run_page.figures_of", return_value=[]):  # drawing takes seconds
        return report_page(RUNS[name](), Path("run"))


def rows_of(name, kind):
    """The cells of the page's table or list with the class `kind`, row by row."""
    html = re.search(rf'class="{kind}">(.*?)</(table|dl)>', page_of(name), re.DOTALL)[1]
    rows = [re.split("<t[hd](?: [^>]*)?>|<dd>", row) for row in re.split("<tr>|<dt>", html)[1:]]
    texts = [[" ".join(unescape(re.sub("<[^>]*>", "", cell)).split()) for cell in row] for row in rows]
    return texts if kind == "measured" else [row[1:] for row in texts]


@pytest.mark.parametrize("name", RUNS)
def test_every_row_is_the_terminals(name):
    result = RUNS[name]()
    first = rows_of(name, "measured")
    assert len(first) >= 3
    assert first == cells(summary_table(result))[: len(first)]
    assert rows_of(name, "times")[1:] == cells(times_table(result))
    assert rows_of(name, "facts") == cells(facts_table(result))


@pytest.mark.parametrize("name", RUNS)
def test_every_time_is_the_jsons_as_the_answer_writes_it(name):
    report = RUNS[name]().to_dict()
    times = {label.partition(" (")[0]: texts for label, *texts in rows_of(name, "times")[1:]}
    for label, texts in times.items():
        part, key = KEYS[label].split(".")
        assert texts == [time_text(report[part][key][statistic]) for statistic in STATISTICS], label
    times["Finality"] = times.get("Steady finality", times["Final at the median replica"])
    times["Transaction latency"] = times.get("Steady transaction latency", times.get("Transaction latency"))
    for label, text in cells(summary_table(RUNS[name]())):
        if label in times:
            _, median, _, p99, most = times[label]
            assert text.startswith((f"median {median}, p99 {p99}", f"median {median}, max {most}"))


@pytest.mark.parametrize("name", RUNS)
def test_the_counts_of_blocks_add_up(name):
    consensus = RUNS[name]().consensus
    made, fates = dict(rows_of(name, "facts"))["Blocks"].partition(";")[0].split(": ")
    counts = {fate: int(count) for count, fate in re.findall(r"(\d+) ([^,]+)", fates)}
    assert made.startswith(f"{consensus.proposed_blocks} proposed")
    assert sum(map(int, re.findall(r"\d+", made))) == sum(counts.values())
    assert counts["final"] == consensus.committed_blocks - (consensus.reversed_blocks or 0)
    assert counts["stale"] == consensus.stale_blocks
    assert (
        counts["final"] + counts.get("not final yet on the main chain", 0) + counts["stale"] == consensus.stale_rate.of
    )


def test_reversed_blocks_are_among_the_stale_and_a_count_has_one_interval():
    consensus, rows = partitioned_miners().consensus, rows_of("partition", "facts")
    assert consensus.reversed_blocks > 5
    assert [
        "",
        f"{consensus.committed_blocks} were committed, but {consensus.reversed_blocks} of these went stale",
    ] in rows
    counts = f"{consensus.stale_blocks} of {consensus.stale_rate.of} blocks"
    assert [label for label, text in rows if counts in text] == ["Stale rate"]
    assert dict(rows)["Reversed, 1 deep"].startswith("the stale blocks")
    (group,) = consensus.by_committee.values()
    assert (group.stale_rate.low, group.stale_rate.high) == (consensus.stale_rate.low, consensus.stale_rate.high)


def test_the_table_of_lower_bounds_rounds_no_row_to_tens():
    found = scenario_bound(load_scenario("smoke"))
    rows = {label: texts for label, *texts in cells(bound_table(found).renderables[-1])}
    expected = [getattr(found.finality_ms, statistic) for statistic in STATISTICS]
    assert list(map(float, rows["Final at the median replica"])) == pytest.approx(expected, abs=0.05)
