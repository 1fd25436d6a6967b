"""A right number must stand under right words: its statistic, its table, and the rivals that a verdict leaves out."""

import json
import re
import shlex

import pytest

from quorbit import load_scenario, simulate
from quorbit.cli import main
from quorbit.report.answer.compose import answer
from quorbit.report.figures.latency_curves import propagation
from quorbit.report.number_format import time_text
from quorbit.scenario.assumptions import list_assumptions
from quorbit.scenario.unused.keys import unused_key_warnings
from quorbit.study.analysis import analyse
from quorbit.study.design.variants import design_of, variants_of
from quorbit.study.metrics.defaults import FINALITY
from quorbit.study.runs.row import Row
from quorbit.world.build import build_world
from tests.ideal import make_scenario

LABORATORY = {
    "duration_s": 3,
    "network": {"model": "fixed", "delay_ms": 5},
    "committee": [{"on": "laboratory", "count": 4}],
    "workload": {"transactions_per_s": 0},
    "compute": {"signatures": "modelled"},
}
CHAIN = LABORATORY | {"real_chain": {"name": "Mine", "nodes": 4}}
SHORT_ETHEREUM = ["committee.0.count=4", "consensus.parameters.slots_per_epoch=8"]


def test_the_pace_is_the_mean_so_that_a_crashed_leader_shows():
    consensus = {"protocol": "tendermint", "timeout_ms": 300, "parameters": {"timeout_commit_ms": 100}}
    result = simulate(
        make_scenario(CHAIN | {"consensus": consensus, "fault": [{"kind": "crash", "target": "replica/1"}]})
    )
    interval_ms = result.consensus.block_interval_ms
    assert interval_ms.mean > 1.5 * interval_ms.p50
    assert f"A block comes every {time_text(interval_ms.mean)} on average." in answer(result).details


def test_the_pace_of_a_dag_is_that_of_its_rounds():
    consensus = {"protocol": "mysticeti", "parameters": {"round_interval_ms": 200}}
    result = simulate(make_scenario(CHAIN | {"consensus": consensus}))
    assert result.consensus.round_interval_ms.mean == pytest.approx(200, rel=0.01)
    assert "A round comes every 200 ms on average." in answer(result).details


LAB_TABLE = {"on": "laboratory", "count": 2}
CLIENT = {"at": "lab/0", "transactions_per_s": 5}


@pytest.mark.parametrize(
    ("tables", "varied", "heading", "phrase"),
    [
        ({}, "committee.0.count=4,7", "Committee size", "4 replicas"),
        (
            {"committee": [LAB_TABLE] * 2},
            "committee.0.count=4,7",
            "Committee size of host group 0",
            "4 replicas in host group 0",
        ),
        (
            {"committee": [LAB_TABLE | {"count": 0}, LAB_TABLE | {"name": "a"}, LAB_TABLE | {"name": "b"}]},
            "committee.1.count=4,7",
            'Committee size of "a"',
            '4 replicas in "a"',
        ),
        (
            {"workload": {}, "client": [CLIENT] * 2},
            "client.1.transactions_per_s=4,7",
            "Load of client 1 (tx/s)",
            "4 tx/s for client 1",
        ),
    ],
)
def test_a_label_names_one_table_among_several(tables, varied, heading, phrase):
    variants = variants_of([varied])
    scenarios = [make_scenario(LABORATORY | tables, each.settings) for each in variants]
    axis = design_of(variants, scenarios=scenarios).axis
    assert (axis.label.heading, axis.levels[0].phrase) == (heading, phrase)


@pytest.mark.parametrize("name", [{"name": "mine"}, {}])
def test_a_printed_option_changes_the_table_that_the_study_changed(name):
    own = {"on": "terrestrial", "count": 10, "weight": 1, "cities": {"Frankfurt": 1}}
    tables = {"chain": "cardano", "committee": [{"name": "producers", "count": 0}, own | name, own | {"count": 2}]}
    alternatives = (one for each in list_assumptions(make_scenario(tables)) for one in each.alternatives)
    settings = next(each.settings for each in alternatives if each.name == "more hosts")
    assert settings[0] == f"committee.{name.get('name', 1)}.count=15"
    assert [table.count for table in make_scenario(tables, settings).committee] == [15, 2]


@pytest.mark.parametrize("tendermint_ms", [[100, 130, 70], [150, 150, 150]])
def test_a_verdict_without_one_leader_names_the_protocol_that_is_never_ahead(tendermint_ms):
    variants = variants_of(["consensus.protocol=pbft,tendermint,hotstuff", "network.delay_ms=50,100"])
    times_ms = {"pbft": [100] * 3, "tendermint": [100] * 3, "hotstuff": [200] * 3}
    rows = [
        Row(key="", variant=each.name, repetition=number, ok=True, numbers={FINALITY: time_ms})
        for each in variants
        for number, time_ms in enumerate(
            tendermint_ms if each.name == "tendermint delay_ms 100" else times_ms[each.name.split()[0]], start=1
        )
    ]
    verdict = " ".join(analyse(rows, FINALITY, (), design_of(variants)).sentences)
    assert re.search(r"HotStuff is slower than \w+: .*factor of 2\.00", verdict)


@pytest.mark.parametrize("on", ["orbit", "terrestrial"])
def test_the_advice_for_unused_stations_gives_them_a_route(on):
    tables = {
        "ground_station": [{"name": "Oslo", "latitude_deg": 60, "longitude_deg": 11, "elevation_mask_deg": 8}],
        "committee": [{"on": on} | ({"count": 4} if on == "orbit" else {"cities": {"Paris": 4}})],
    } | ({"constellation": "iridium"} if on == "orbit" else {})
    (warning,) = unused_key_warnings(make_scenario(tables))
    advised = {"on": re.search(r'on = "(\w+)"', warning)[1], "select": ["gs/Oslo" if on == "orbit" else "net/Oslo"]}
    world = build_world(make_scenario(tables | {"committee": [*tables["committee"], advised]}))
    assert world.delays.at(0).reachable.all()


@pytest.mark.validate
@pytest.mark.parametrize(("faults", "scale"), [([], "linear"), ([[10, 30]], "log")])
def test_the_median_propagation_stays_visible_after_a_partition(faults, scale):
    consensus = {"protocol": "longest_chain", "parameters": {"block_interval_s": 1}}
    fault = [{"kind": "partition", "target": "replica/0", "window_s": window_s} for window_s in faults]
    result = simulate(make_scenario(LABORATORY | {"duration_s": 100, "consensus": consensus, "fault": fault}))
    (axes,) = propagation(result).axes
    assert axes.get_xscale() == scale


@pytest.mark.validate
def test_a_run_and_a_study_that_are_too_short_for_finality_show_their_propagation(monkeypatch, tmp_path, capsys):
    monkeypatch.chdir(tmp_path)
    settings = [*SHORT_ETHEREUM, "duration_s=60"]
    result = simulate(load_scenario("ethereum", settings))
    assert f"of the run's 4 blocks was {time_text(result.propagation.pooled_ms.p50)}" in answer(result).text
    sweep = ["sweep", "ethereum", "--set", *settings, "--repeat", "2", "--workers", "1", "--metric"]
    assert main([*sweep, "propagation.pooled_ms.p50"]) == 0
    printed = capsys.readouterr()
    assert re.search(r"- Median propagation time is \d", printed.out)
    assert "failed run" not in printed.err
    assert main([*sweep, "consensus.transactions_per_s"]) == 1
    assert "Median propagation time (ms)" in capsys.readouterr().out
    assert main(sweep[:-1]) == 0
    assert re.search(r"- Median propagation time is \d", capsys.readouterr().out)


@pytest.mark.validate
@pytest.mark.parametrize(("protocol", "has_failed"), [("longest_chain", False), ("pbft", True)])
def test_a_run_that_was_only_too_short_has_not_failed(protocol, has_failed, tmp_path, capsys):
    crash = ['fault=[{kind="crash", target=["replica/0", "replica/1"], window_s=[0]}]'] * has_failed
    settings = [f"consensus.protocol={protocol}", "duration_s=2", *crash]
    main(["sweep", "smoke", "--set", *settings, "--repeat", "1", "--workers", "1", "--out", str(tmp_path)])
    printed = capsys.readouterr()
    assert ("repeat a failed run" in printed.err) == any(tmp_path.glob("failed-*.toml")) == has_failed
    assert ("try --set duration_s=" in printed.out) != has_failed


@pytest.mark.validate
def test_the_suggested_study_of_a_chain_with_slots_judges_propagation(monkeypatch, tmp_path, capsys):
    monkeypatch.chdir(tmp_path)
    assert main(["run", "ethereum", "--set", *SHORT_ETHEREUM]) == 0
    (line,) = (each for each in capsys.readouterr().err.splitlines() if "--sensitivity" in each)
    suggested = shlex.split(line.rpartition(": quorbit ")[2])
    assert main([*suggested, "--repeat", "1", "--workers", "1"]) == 0
    assert json.loads((tmp_path / "studies/ethereum-sensitivity/study.json").read_text())["metric"].startswith("propag")
    assert "too short, because" not in capsys.readouterr().err
