"""The run as a user meets it: progress, Ctrl-C, artefacts, the table."""

import gc
import json
import math
import os
import signal
import weakref
from collections.abc import Iterator
from copy import replace
from functools import partial
from io import StringIO
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow.parquet as pq
import pytest
from rich.console import Console

from quorbit.bounds.prediction import scenario_bound
from quorbit.consensus.protocols.pbft import Pbft
from quorbit.network.clock import TimeStandsStillError
from quorbit.protocol import Seat
from quorbit.report.number_format import format_percent, number
from quorbit.report.run_tables import bound_table
from quorbit.report.summary import render_summary
from quorbit.result.model import TABLES, EngineMetrics, LatenessPercentiles, Result
from quorbit.result.schema import result_schema
from quorbit.scenario import load_scenario
from quorbit.virtual import event_loop
from quorbit.virtual.assemble import assemble
from quorbit.virtual.event_loop import Progress, result_of, run_events
from quorbit.virtual.simulation import simulate
from quorbit.world.build import build_world
from tests.cases import validated
from tests.ideal import make_scenario
from tests.interrupted import interrupted_run
from tests.laboratory import MS, constant, run_matrix

LABORATORY: dict[str, Any] = {
    "title": "four replicas [in a laboratory]",
    "duration_s": 5,
    "committee": [{"on": "laboratory", "count": 4}],
    "consensus": {"protocol": "pbft", "delta_ms": 250},
    "network": {"model": "fixed", "delay_ms": 100},
    "workload": {"transactions_per_s": 50},
}


def text_of(renderable: Any) -> str:
    out = StringIO()
    Console(file=out, width=100).print(renderable)
    return out.getvalue()


def test_progress_comes_in_order_and_ends_at_the_end(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("quorbit.virtual.event_loop._SLICE", 20)
    seen: list[Progress] = []
    simulate(make_scenario({**LABORATORY, "duration_s": 2}), progress=seen.append)
    assert len(seen) > 1
    assert [step.virtual_s for step in seen] == sorted(step.virtual_s for step in seen)
    assert (seen[-1].virtual_s, seen[-1].duration_s) == (2, 2)


@pytest.mark.validate
def test_ctrl_c_keeps_what_was_measured_and_says_partial() -> None:
    """The handler of before is back afterwards, so that a second Ctrl-C stops the program."""
    before = signal.getsignal(signal.SIGINT)

    def interrupt(progress: Progress) -> None:
        os.kill(os.getpid(), signal.SIGINT)

    result = interrupted_run(make_scenario({**LABORATORY, "duration_s": 4000}), progress=interrupt)
    report = result.to_dict()
    assert result.partial
    assert 0 < report["engine"]["virtual_s"] < 4000
    assert report["consensus"]["committed_blocks"] > 0
    assert "PARTIAL" in text_of(render_summary(result, verbose=True))
    assert signal.getsignal(signal.SIGINT) is before


def test_a_partial_run_is_a_prefix_of_the_whole_one(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("quorbit.virtual.event_loop._SLICE", 100)

    def interrupt(progress: Progress) -> None:
        os.kill(os.getpid(), signal.SIGINT)

    scenario = make_scenario({**LABORATORY, "duration_s": 15})
    partial, whole = interrupted_run(scenario, progress=interrupt), simulate(scenario)
    rows = len(partial.blocks)
    columns = ["block", "height", "proposed_ns"]
    assert 0 < rows < len(whole.blocks)
    assert partial.blocks.select(columns).to_pylist() == whole.blocks.select(columns).slice(0, rows).to_pylist()


def test_the_artefacts_say_what_the_result_says(tmp_path: Path) -> None:
    result = simulate(make_scenario(LABORATORY))
    result.write(tmp_path / "run")
    folder = tmp_path / "run"
    tables = {f"{name}.parquet" for name in TABLES}
    assert {file.name for file in folder.iterdir()} == {".quorbit-files.json", "result.json", "scenario.toml", *tables}
    report = json.loads((folder / "result.json").read_text(encoding="utf-8"))
    assert report == result.to_dict()
    assert simulate(load_scenario(folder / "scenario.toml")).digest == result.digest
    blocks, arrivals = pq.read_table(folder / "blocks.parquet"), pq.read_table(folder / "arrivals.parquet")
    assert len(blocks) == report["consensus"]["proposed_blocks"]
    assert len(arrivals) == 4 * len(blocks)
    assert sum(blocks["final"].to_pylist()) == report["consensus"]["committed_blocks"]


def test_arrivals_are_what_propagation_is_made_of() -> None:
    """Constant delay δ: the proposer holds its block at once, everybody else δ later."""
    result = run_matrix("pbft", constant(4, 100), 2)
    proposed = result.blocks["proposed_ns"].to_pylist()
    rows = result.arrivals.to_pylist()
    after = [(row["held_ns"] - proposed[row["row"]]) for row in rows if row["held_ns"] is not None]
    assert set(after) == {0, 100_000_000}
    assert after.count(0) == len(proposed)


def differences(value: Any, schema: dict[str, Any], where: str = "result") -> Iterator[str]:
    """Where a value is not what its JSON Schema says; a key that the schema does not have is a difference too."""
    if "$ref" in schema:
        schema = result_schema()["$defs"][schema["$ref"].removeprefix("#/$defs/")]
    if "anyOf" in schema:
        found = [list(differences(value, each, where)) for each in schema["anyOf"]]
        yield from () if [] in found else found[0]
    elif "const" in schema:
        yield from () if value == schema["const"] else [f"{where} is {value!r}"]
    elif type(value) not in JSON_TYPES[schema["type"]]:
        yield f"{where} is {value!r}"
    elif isinstance(value, list):
        for place, entry in enumerate(value):
            yield from differences(entry, schema["items"], f"{where}[{place}]")
    elif isinstance(value, dict) and "properties" in schema:
        yield from (f"{where} has no {key}" for key in schema["required"] if key not in value)
        yield from (f"{where}.{key} is not defined" for key in value if key not in schema["properties"])
        for key, defined in schema["properties"].items():
            if key in value:
                yield from differences(value[key], defined, f"{where}.{key}")
    elif isinstance(value, dict) and "additionalProperties" in schema:
        for key, entry in value.items():
            yield from differences(entry, schema["additionalProperties"], f"{where}.{key}")


JSON_TYPES = {
    "object": (dict,),
    "array": (list,),
    "string": (str,),
    "boolean": (bool,),
    "integer": (int,),
    "number": (float, int),
    "null": (type(None),),
}


@pytest.mark.validate
@pytest.mark.parametrize("protocol", ["pbft", "longest_chain"])
def test_every_key_of_a_result_is_defined_and_every_definition_is_used(protocol: str) -> None:
    """`quorbit schema result` and `result.json` say the same, for BFT and for longest chain."""
    report = simulate(make_scenario({**LABORATORY, "consensus": {"protocol": protocol}})).to_dict()
    assert list(differences(report, result_schema())) == []


@pytest.mark.validate
def test_what_only_some_runs_report_is_defined_too() -> None:
    """Satellites and a station, with queues on links and gossip between members."""
    station = {"name": "kiruna", "latitude_deg": 67.86, "longitude_deg": 20.22}
    tables = {
        "duration_s": 3,
        "shell": [{"name": "s1", "pattern": "walker_star", "planes": 6, "satellites_per_plane": 11, "phasing": 2}
                  | {"inclination_deg": 86.4, "altitude_km": 780}],
        "ground_station": [station],
        "committee": [{"on": "s1", "count": 4}, {"on": "ground"}],
        "consensus": {"protocol": "pbft", "delta_ms": 500},
        "network": {"model": "links", "dissemination": "gossip"},
    }  # fmt: skip
    result = simulate(make_scenario(tables))
    assert list(differences(result.to_dict(), result_schema())) == []
    network = result.network
    assert None not in (network.copies, network.egress_mbps, network.delays_ms, network.by_link_class, network.gossip)
    assert None not in (result.consensus.plane_share, result.propagation.by_place)


def test_what_only_real_nodes_report_is_defined_too() -> None:
    """A message that never came is infinitely late; a valid run says so with a null."""
    schema = result_schema()["properties"]["engine"]
    common: dict[str, Any] = {"virtual_s": 1.0, "wall_s": 1.0, "cpu_s": 0.0, "deliveries": 5, "deliveries_per_s": None}
    common |= {"signatures_verified": 5, "peak_rss_mb": 9.0}
    assert "invalid" not in EngineMetrics(bus="virtual", **common).to_dict()
    engine = EngineMetrics(
        bus="mqtt",
        **common,
        name="nodes",
        lead_in_s=0.5,
        counted_blocks=20,
        broker="amqtt",
        clock="model",
        time_scale=1.0,
        lateness_ms=LatenessPercentiles(p50=0.1, p99=2.0, max=math.inf),
        undelivered=1,
        frames_refused={"unsigned": 2},
        frames_resent=0,
        broker_outages_s=[(0.5, 0.75)],
        node_deaths=0,
        workers=[],
        processes=2,
        node_events=5,
        failure="a node died",
    )
    report = engine.to_dict()
    assert list(differences(report, schema)) == []
    assert set(report) == set(schema["properties"]) - {"ruled_out", "out_of_memory", "scenario_file"}
    assert (report["invalid"], report["lateness_ms"]["max"]) == (None, "inf")


@pytest.mark.validate
def test_a_result_with_a_key_too_many_or_too_few_is_noticed() -> None:
    report = simulate(make_scenario(LABORATORY)).to_dict()
    del report["engine"]["bus"]
    report["safety"] |= {"ok": "yes", "more": 1}
    assert list(differences(report, result_schema())) == [
        "result.engine has no bus",
        "result.safety.more is not defined",
        "result.safety.ok is 'yes'",
    ]


def test_the_table_names_units_and_what_failed() -> None:
    """A network that loses everything: no progress, said in words."""
    result = simulate(make_scenario({**LABORATORY, "network": {"model": "fixed", "delay_ms": 100, "loss": 0.9999}}))
    table = text_of(render_summary(result, verbose=True))
    assert not result.ok
    assert "FAILED progress: nothing was committed" in table
    assert "four replicas [in a laboratory]" in table
    assert "loss" in table


def test_numbers_as_people_read_them() -> None:
    assert [number(value) for value in (None, 0.123456, 12.3456, 1234.56, 1234567, "text")] == [
        "–",
        "0.123",
        "12.35",
        "1,234.6",
        "1,234,567",
        "text",
    ]
    assert (format_percent(None), format_percent(0.04893)) == ("–", "4.89 %")


@pytest.mark.parametrize("protocol", ["pbft", "hotstuff", "simplex", "streamlet", "minimmit", "longest_chain"])
def test_a_committee_of_one(protocol: str) -> None:
    """Nobody to talk to, and still blocks become final."""
    tables = {**LABORATORY, "committee": [{"on": "laboratory", "count": 1}]}
    tables["consensus"] = {"protocol": protocol, "parameters": {"block_interval_ms": 100}}
    if protocol == "longest_chain":
        tables["consensus"] = {"protocol": protocol, "parameters": {"block_interval_s": 0.1}}
    result = simulate(make_scenario(tables))
    assert result.ok, result.to_dict()["safety"]
    assert result.to_dict()["network"]["messages"] == 0


@pytest.mark.parametrize(
    ("protocol", "quorum", "why"),
    [
        ("pbft", 3, "unsafe for n = 6: any two quorums share an honest replica from 4"),
        ("minimmit", 4, "unsafe for n = 6: a quorum and any certificate share an honest replica from 5"),
        ("minimmit", 6, "larger than needed for n = 6: a quorum and any certificate share an honest replica from 5"),
    ],
)
def test_a_quorum_of_ones_own_is_warned_of(protocol: str, quorum: int, why: str) -> None:
    tables = {**LABORATORY, "committee": [{"on": "laboratory", "count": 6}]}
    tables["consensus"] = {"protocol": protocol, "quorum": quorum}
    result = simulate(make_scenario(tables))
    assert result.to_dict()["warnings"] == [f"consensus.quorum = {quorum} is {why}"]


def test_programs_that_do_not_run_are_warned_of() -> None:
    result = simulate(make_scenario({**LABORATORY, "program": [{"command": ["etcd"]}]}))
    (warning,) = result.to_dict()["warnings"]
    assert "programs did not run in this simulation, and quorbit emulate runs them" in warning


def bound_text(tables: dict[str, Any]) -> str:
    return text_of(bound_table(scenario_bound(make_scenario(tables))))


def test_the_bound_command_knows_every_shape() -> None:
    assert "300.0" in bound_text(LABORATORY)
    assert "each leader counts once, and proposes at the start" in " ".join(bound_text(LABORATORY).split())
    assert "700.0" in bound_text({**LABORATORY, "consensus": {"protocol": "hotstuff"}})
    assert "300.0" in bound_text({**LABORATORY, "consensus": {"protocol": "simplex"}})
    assert "200.0" in bound_text({**LABORATORY, "consensus": {"protocol": "minimmit"}})
    streamlet = {"protocol": "streamlet", "delta_ms": 150}
    assert "500.0" in bound_text({**LABORATORY, "consensus": streamlet})
    slower = {**streamlet, "timeout_ms": 350}
    assert "550.0" in bound_text({**LABORATORY, "consensus": slower})
    paced = {**slower, "parameters": {"block_interval_ms": 400}}
    assert "600.0" in bound_text({**LABORATORY, "consensus": paced})
    assert "fork rate" in bound_text({**LABORATORY, "consensus": {"protocol": "longest_chain"}})
    normal = {"model": "normal", "delay_mean_ms": 250, "delay_std_ms": 50}
    assert "draws" in bound_text({**LABORATORY, "network": normal})


def test_the_result_is_a_value(tmp_path: Path) -> None:
    """Two runs of one scenario are equal but for what they cost."""
    scenario = make_scenario(LABORATORY)
    one, other = simulate(scenario), simulate(scenario)
    costs = ("wall_s", "cpu_s", "deliveries_per_s", "peak_rss_mb")

    def essence(result: Result) -> dict[str, Any]:
        report = dict(result.to_dict())
        report["engine"] = {key: value for key, value in report["engine"].items() if key not in costs}
        return report

    assert essence(one) == essence(other)
    assert one.blocks.equals(other.blocks)
    assert one.arrivals.equals(other.arrivals)


@pytest.mark.parametrize(
    ("n", "protocol", "limit"),
    [(4, "pbft", 2_000), *validated([(1, name, event_loop._STANDSTILL) for name in ("pbft", "hotstuff")])],
)
def test_a_network_without_any_delay_is_a_mistake_not_a_hang(n: int, protocol: str, limit: int, monkeypatch) -> None:
    """Zero delay, zero CPU, zero interval: blocks without end at one instant."""
    monkeypatch.setattr(event_loop, "_STANDSTILL", limit)
    monkeypatch.setenv("QUORBIT_LIMITS", "off")  # the estimate of the run's cost would refuse it earlier
    tables = {
        **LABORATORY,
        "committee": [{"on": "laboratory", "count": n}],
        "consensus": {"protocol": protocol},
        "network": {"model": "fixed", "delay_ms": 0},
        "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
    }
    with pytest.raises(TimeStandsStillError, match=r"stands still at 0 s: .*block_interval_ms"):
        simulate(make_scenario(tables))


@pytest.mark.validate
def test_much_that_is_due_at_one_instant_is_no_standstill(monkeypatch):
    """Two thousand shreds of each message, all of them equally long on their way."""
    monkeypatch.setattr(event_loop, "_STANDSTILL", 100)
    network = {"model": "fixed", "delay_ms": 20, "dissemination": "shreds"}
    shreds = {"data": 2000, "parity": 2000, "whole_below_bytes": 0}
    tables = {"consensus": {"protocol": "pbft"}, "network": {**network, "shreds": shreds}, "duration_s": 0.2}
    assert simulate(make_scenario({**LABORATORY, **tables})).consensus.committed_blocks


@pytest.mark.validate
def test_time_that_passes_only_at_one_replica_passes() -> None:
    """A committee of one that signs for 50 µs a block makes 20,000 blocks a second, more than any event may cause."""
    tables = {**LABORATORY, "duration_s": 1, "committee": [{"on": "laboratory", "count": 1}]}
    result = simulate(make_scenario({**tables, "compute": {"signatures": "modelled", "sign_us": 50, "verify_us": 0}}))
    assert result.ok
    assert 5_000 < result.to_dict()["consensus"]["committed_blocks"] < 20_001


def test_who_is_down_from_the_start_is_in_no_base() -> None:
    """No block waits for a replica that never was there, not even the one proposed in the first nanosecond."""
    crash = {"kind": "crash", "target": "replica/3", "window_s": [0]}
    report = run_matrix("pbft", constant(4, 10), 3, fault=[crash]).to_dict()
    assert report["consensus"]["finality_last_ms"]["max"] == 30.0
    assert report["consensus"]["pending_blocks"] == 0
    assert report["propagation"]["t100_ms"]["max"] == 10.0


def test_a_crash_within_a_crash_has_no_effect_of_its_own() -> None:
    outer = {"kind": "crash", "target": "replica/3", "window_s": [1, 4]}
    inner = {"kind": "crash", "target": "replica/3", "window_s": [2, 3]}
    report = run_matrix("pbft", constant(4, 10), 5, fault=[outer, inner]).to_dict()
    assert [fault["effect"]["count"] for fault in report["faults"]] == [1, 0]
    assert report["safety"]["ok"]
    assert (
        "fault crash of replica/3 changed nothing: its target was down because of another fault" in report["warnings"]
    )


def test_a_run_faster_than_possible_fails() -> None:
    """Replicas that decide one vote early: safe here by luck, and exposed by the bound."""

    class Hasty(Pbft):
        def __init__(self, seat: Seat) -> None:
            super().__init__(replace(seat, committee=replace(seat.committee, quorum=seat.committee.quorum - 1)))

    delay_ns = constant(4, 100)
    delay_ns[3, :], delay_ns[:, 3], delay_ns[2, :], delay_ns[:, 2] = 300 * MS, 300 * MS, 200 * MS, 200 * MS
    np.fill_diagonal(delay_ns, 0)
    result = run_matrix("pbft", delay_ns, 5, protocol_class=Hasty)
    assert not result.ok
    assert any(sentence.startswith("zero-load bound: ") for sentence in result.to_dict()["safety"]["violations"])


def test_a_run_that_was_cut_short_is_not_told_to_be_shorter():
    crash = {"kind": "crash", "target": "replica/0", "window_s": [0.3]}
    tables = {"duration_s": 600, "committee": [{"on": "laboratory", "count": 4}], "fault": [crash]}
    world = build_world(
        make_scenario(tables | {"consensus": {"protocol": "pbft"}, "network": {"model": "fixed", "delay_ms": 10}})
    )
    machine = assemble(world)
    machine.clock.before(10**9, lambda *_: machine.clock.stop())
    outcome = result_of(machine, run_events(machine, None, None, 10, None)).outcome
    assert (outcome.kind, outcome.remedy) == ("undecided", "repeat it, and let it run to its end")


def test_a_finished_run_is_freed_without_a_full_collection(request, monkeypatch):
    request.addfinalizer(partial(gc.set_threshold, *gc.get_threshold()))
    gc.set_threshold(700)
    replicas, on_start = [], Pbft.on_start

    def note(replica, recovered):
        replicas.append(weakref.ref(replica))
        on_start(replica, recovered)

    monkeypatch.setattr(Pbft, "on_start", note)  # a subclass would be the user's code, which runs with the collector
    simulate(load_scenario("smoke", ["duration_s=0.2", "consensus.protocol=pbft"]))
    gc.collect(0)
    assert {each() for each in replicas} == {None}
