"""Figures name a client by its place, and a weight by its share. What programs read stays."""

import msgspec
import pytest

from quorbit.study.analysis import reanalyse
from quorbit.study.design.figure_names import find_client_places
from quorbit.study.design.run_labels import label_variant
from quorbit.study.findings import Findings
from quorbit.study.output.chart import chart
from quorbit.study.output.tables import FORMATS
from quorbit.study.plan import plan_study
from quorbit.study.runs.job_runner import run_jobs
from tests.ideal import make_scenario

GROUP = {"on": "terrestrial", "cities": {"London": 1}}
TABLES = {
    "duration_s": 0.5,
    "consensus": {"protocol": "tendermint"},
    "compute": {"signatures": "modelled"},
    "ground_stations": ["New York", "Paris"],
    "committee": [GROUP | {"cities": {"Chicago": 1}, "count": 6}, GROUP | {"name": "pool"}],
    "client": [{"at": at, "transactions_per_s": 50} for at in ("net/new-york", "net/paris")],
}
LATENCIES = [f"running.by_client.{number}.latency_ms.p50" for number in (0, 1)]
WEIGHTS = "committee.pool.weight=2.571,4"


def study(*vary, tables=TABLES, **given):
    """Return the findings as they are read from a file, and the rows."""
    plan = plan_study(make_scenario(tables), {"vary": vary, **given})
    rows = run_jobs(plan.jobs(1))
    return msgspec.convert(plan.analyse(rows).to_dict(), Findings), rows


@pytest.mark.validate
def test_only_the_figure_has_places_and_shares():
    stored, rows = study(WEIGHTS)
    findings = reanalyse(stored, rows, LATENCIES)
    (axes,) = chart(findings).axes
    assert axes.get_xlabel() == 'Share of "pool" in the total weight (%)'
    assert [each.get_text() for each in axes.get_xticklabels()] == ["30", "40"]
    legend = [each.get_text() for each in axes.get_legend().get_texts()]
    assert legend == ["Median latency at New York", "Median latency at Paris"]
    assert "Paris" in chart(reanalyse(stored, rows, LATENCIES[1:])).axes[0].get_ylabel()
    assert list(findings.columns) == [f"Median latency of client {number} (ms)" for number in (0, 1)]
    assert [level.number for level in findings.design.axis.levels] == [2.571, 4]
    assert not any(word in FORMATS["csv"](findings) for word in ("Paris", "Share"))


@pytest.mark.validate
def test_a_group_is_found_by_its_number_after_a_dropped_one():
    tables = TABLES | {"committee": [GROUP | {"count": 0}, TABLES["committee"][0], GROUP]}
    findings, _ = study("committee.2.weight=2.571,4", tables=tables)
    assert [level.text for level in findings.design.for_figures().axis.levels] == ["30 %", "40 %"]


@pytest.mark.validate
@pytest.mark.parametrize(
    ("vary", "labels"),
    [
        ([WEIGHTS, "committee.0.count=5,6"], {}),
        (["committee.pool.weight=4,4.0001"], {}),
        ([WEIGHTS], {"committee.pool.weight": "Coins"}),
    ],
)
def test_a_weight_stays_if_it_does_not_decide_the_share_or_has_a_label(vary, labels):
    findings, _ = study(*vary, labels=labels)
    assert findings.design.for_figures() == findings.design


def test_the_legend_of_a_varied_client_has_its_place():
    design = plan_study(make_scenario(TABLES), {"vary": ["client.1.transactions_per_s=4,7"]}).design
    assert label_variant(design, "transactions_per_s 4") == "Load of the client at Paris 4 tx/s"
    assert design.label("transactions_per_s 4") == "4 tx/s for client 1"


def test_a_place_that_does_not_identify_its_client_is_not_used():
    usual = make_scenario(TABLES)
    assert find_client_places([make_scenario(TABLES, ["client.0.at=net/paris"])]) == {}
    assert find_client_places([usual, make_scenario(TABLES, ["client.0.at=net/london"])]) == {"1": "Paris"}
