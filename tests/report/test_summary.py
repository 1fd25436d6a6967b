"""The short terminal summary of a run, and the assumptions and terms on its page."""

import re
from io import StringIO

import pytest
from rich.console import Console

from quorbit import load_scenario, simulate
from quorbit.commands.terminal import warn
from quorbit.network.spreading import DISSEMINATIONS
from quorbit.report.answer.stall_sentences import has_stalled
from quorbit.report.page.glossary import Glossary
from quorbit.report.run_tables import cells, times_table
from quorbit.report.summary import render_summary, summary_table
from quorbit.scenario.assumptions import list_assumptions
from tests.ideal import make_scenario
from tests.laboratory import constant, run_matrix


def printed(result, **options):
    text = StringIO()
    Console(file=text, width=120).print(render_summary(result, **options))
    return text.getvalue()


def assumptions(example, *settings):
    return {each.topic: each.text for each in list_assumptions(load_scenario(example, settings))}


def test_a_recovery_claims_nothing_of_hosts_that_do_not_vote():
    tables = {
        "duration_s": 1,
        "consensus": {"protocol": "pbft", "parameters": {"block_interval_ms": 100}},
        "committee": [{"on": "laboratory", "count": 4}],
        "network": {"model": "fixed", "delay_ms": 5},
        "fault": [{"kind": "crash", "target": "replica/3", "window_s": [0.2, 0.4]}],
    }
    assert "final at all replicas" in printed(simulate(make_scenario(tables)))
    with_epochs = tables["consensus"] | {"epochs": {"length_s": 1, "count": 4}}
    for changes in ({"follower": [{"on": "laboratory", "count": 1}]}, {"consensus": with_epochs}):
        summary = printed(simulate(make_scenario(tables | changes)))
        assert "final at all voters" in summary
        assert "all replicas" not in summary


def test_the_summary_has_six_measurements_and_the_leader_and_counts_the_checks():
    result = run_matrix("pbft", constant(4, 10), 0.5, workload={"transactions_per_s": 1000})
    rows = dict(cells(summary_table(result)))
    assert list(rows) == [
        "Finality",
        "Propagation to 90 %",
        "Stale blocks",
        "Throughput",
        "Transaction latency",
        "Leader",
        "Traffic",
    ]
    assert rows["Finality"] == "median 30 ms, max 30 ms"
    assert rows["Stale blocks"] == "0 of 16"
    assert f"All {sum(check.applies for check in result.safety.checks)} checks passed." in printed(result)
    assert "Digest" not in printed(result)
    assert result.digest[:16] in printed(result, verbose=True)
    assert not has_stalled(result)


def test_a_run_without_blocks_prints_no_empty_table():
    result = run_matrix("pbft", constant(4, 10), 0.005)
    assert summary_table(result).row_count == 0
    assert "p50" not in printed(result, verbose=True)
    assert "FAILED progress" in printed(result)
    assert has_stalled(result)


@pytest.mark.parametrize("delay_ms", [0.02, 0.7, 45])
def test_short_latencies_keep_their_digits(delay_ms):
    result = run_matrix("pbft", constant(4, delay_ms), delay_ms / 50)
    rows = {label: times for label, *times in cells(times_table(result))}
    assert rows["Propagation to all"] == [f"{delay_ms} ms"] * 5


def test_warnings_are_wrapped_only_on_a_terminal(capsys, monkeypatch):
    monkeypatch.setenv("COLUMNS", "40")
    warn(["word " * 20])
    assert capsys.readouterr().err.count("\n") == 1
    monkeypatch.setattr("sys.stderr.isatty", lambda: True)
    warn(["word " * 20])
    assert max(map(len, capsys.readouterr().err.splitlines())) <= 40


def test_the_assumptions_follow_the_scenario():
    assert assumptions("smoke")["Link rates"] == "Between satellites 100 Gbit/s."
    assert assumptions("smoke", "network.isl_rate_gbps=inf")["Link rates"] == "Between satellites unlimited."
    assert "queue at every link" in assumptions("smoke")["Queues"]
    assert "do not queue" in assumptions("smoke", "network.model=latency")["Queues"]
    assert "queue at every link" in assumptions("smoke", "network.model=links")["Queues"]
    assert "Antennas" not in assumptions("smoke")
    assert "; uplinks 20 Mbit/s;" in assumptions("clients_hotstuff", "network.gsl_rate_mbps.up=20")["Link rates"]
    best = assumptions("clients_hotstuff", "network.gsl_policy=best", "network.gsl_best=2")
    assert "at most 2 of" in best["Antennas"]
    assert assumptions("booked_passes")["Antennas"].startswith("Each ground station links to at most 1 of the")
    mixed = assumptions("five_satellites", "ground_station.0.antennas=2")["Antennas"]
    assert mixed == "Some ground stations link to at most 2 of the satellites in view at once, and the others to all."
    assert assumptions("fibre_pbft")["Link rates"] == "Fibre 10 Gbit/s."
    assert "No orbits" in assumptions("internet_gossip")["Delays"]


def test_every_dissemination_is_described():
    texts = {
        assumptions("smoke", "network.model=links", f"network.dissemination={name}")["Broadcasts"]
        for name in DISSEMINATIONS
    }
    assert len(texts) == len(DISSEMINATIONS)


def test_terms_are_linked_once_and_other_text_stays_text():
    glossary = Glossary()
    html = glossary.link("<b>Replicas</b> & a replica reach a quorum finally")
    assert re.findall(r'href="#([\w-]+)"', html) == ["term-replica", "term-quorum"]
    assert "<b>" not in html
    assert [term.name for term in glossary.used_terms()] == ["Quorum", "Replica"]


def test_the_transport_is_named_and_its_cost_is_shown():
    assert "ideal" in assumptions("smoke", "network.transport.kind=none")["Transport"]
    tcp = assumptions("smoke", "network.transport.warm=false")["Transport"]
    assert tcp == "TCP with CUBIC. Connections start cold, with a handshake. Idle connections return to slow start."
    assert "keep their windows" in assumptions("smoke", "network.transport.kind=quic")["Transport"]
    assert "start warm" in assumptions("smoke")["Transport"]
    result = simulate(load_scenario("smoke", ["duration_s=1", "network.transport.warm=false"]))
    assert dict(cells(summary_table(result)))["Transport"].endswith("of its delay), 0.0 MB retransmitted")


def test_a_transport_that_adds_next_to_nothing_has_no_row():
    settings = ["duration_s=1", "network.transport={kind='tcp',warm=true,restart_after_idle=false}"]
    result = simulate(load_scenario("smoke", settings))
    assert result.network.transport.share < 0.01
    assert "Transport" not in dict(cells(summary_table(result)))
