"""The recorder: which messages are kept of a run, and that they are told as they were sent."""

from typing import Any

import numpy as np
import pytest

from quorbit import load_scenario, simulate
from quorbit.result.model import Result
from tests.laboratory import MS, constant, run_matrix
from tests.simulation.runs import crash


def pbft(n: int = 4, protocol: str = "pbft", **tables: Any) -> Result:
    """A second over 10 ms between all."""
    return run_matrix(protocol, constant(n, 10), 1.0, **tables)


def rows(result: Result, *columns: str) -> set[tuple[Any, ...]]:
    return set(zip(*(result.messages[column].to_pylist() for column in columns), strict=True))


def test_all_messages_of_a_short_run_are_kept() -> None:
    result = pbft()
    messages = result.messages
    assert result.recorded.messages == result.recorded.of == result.network.messages == len(messages)
    assert result.recorded.blocks == result.consensus.proposed_blocks
    assert result.blocks["recorded"].to_pylist() == [True] * len(result.blocks)
    due_ns = [sent_ns + 10 * MS for sent_ns in messages["sent_ns"].to_pylist()]
    assert messages["due_ns"].to_pylist() == [each if each <= 1000 * MS else None for each in due_ns]
    first = messages.filter(np.array(messages["block"].to_pylist()) == 0)
    assert {kind: first["kind"].to_pylist().count(kind) for kind in first["kind"].unique().to_pylist()} == {
        "pre_prepare": 3,
        "prepare": 12,
        "commit": 12,
    }


def test_lost_messages_have_no_time_of_arrival() -> None:
    result = pbft(network={"model": "fixed", "delay_ms": 1.0, "loss": 0.2})
    assert result.messages["due_ns"].null_count == result.network.drops["loss"] > 0


def test_arrivals_are_known_where_messages_go_from_link_to_link() -> None:
    """With links of unlimited rate they are those of the routes."""
    unlimited = ["duration_s=1", "network.isl_rate_gbps=inf", "network.gsl_rate_mbps={up=inf,down=inf}"]
    routed = simulate(load_scenario("smoke", unlimited))
    linked = simulate(load_scenario("smoke", [*unlimited, 'network.model="links"']))
    columns = ("sender", "target", "kind", "view", "sent_ns", "due_ns")
    assert {row for row in rows(linked, *columns) if row[-1] is not None} <= rows(routed, *columns)
    assert linked.network.copies is not None
    assert linked.messages["due_ns"].null_count == linked.network.copies.under_way


def test_the_slowest_the_typical_and_the_first_block_are_kept_before_others(monkeypatch: pytest.MonkeyPatch) -> None:
    delay_ns = constant(4, 10)
    delay_ns[1] += 3 * MS  # blocks of replica 1 are the slowest
    whole = run_matrix("tendermint", delay_ns, 1.0)
    monkeypatch.setattr("quorbit.measure.message_recorder.MAX_STORED", 150)
    some = run_matrix("tendermint", delay_ns, 1.0)
    assert some.digest == whole.digest
    assert some.recorded.messages == len(some.messages) <= 150 < some.recorded.of
    columns = ("sender", "target", "kind", "view", "sent_ns", "due_ns")
    assert rows(some, *columns) < rows(whole, *columns)
    finality = some.blocks["finality_ns"].to_pylist()
    recorded = [took for took, kept in zip(finality, some.blocks["recorded"].to_pylist(), strict=True) if kept]
    known = sorted(took for took in finality if took is not None)
    assert len(recorded) == some.recorded.blocks >= 3
    assert {known[-1], known[(len(known) - 1) // 2], finality[0]} <= set(recorded)


def test_a_long_run_forgets_messages_while_it_lasts(monkeypatch: pytest.MonkeyPatch) -> None:
    whole = pbft()
    monkeypatch.setattr("quorbit.measure.message_recorder.MAX_BUFFERED", 200)
    some = pbft()
    assert 0 < len(some.messages) < len(whole.messages)
    assert some.recorded.of == len(whole.messages)
    columns = ("sender", "target", "kind", "view", "sent_ns", "due_ns")
    assert rows(some, *columns) < rows(whole, *columns)


def test_of_many_replicas_some_stand_for_all(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("quorbit.measure.message_recorder.MAX_RECORDED_REPLICAS", 5)
    result = pbft(10)
    lanes = {0, 2, 4, 6, 8}
    assert result.recorded.replicas == 5
    assert {target for _, target in rows(result, "sender", "target")} == lanes
    assert {sender for sender, kind in rows(result, "sender", "kind") if kind != "pre_prepare"} == lanes
    votes = pbft(10, "hotstuff")
    leaders = {target for target, kind in rows(votes, "target", "kind") if kind == "vote"}
    assert leaders > lanes  # what a lane tells its leader is kept, whoever leads


def test_crashes_and_view_changes_are_events() -> None:
    result = pbft(fault=[crash(0, 0.1, 0.5)], consensus={"delta_ms": 20})
    events = result.events.to_pylist()
    assert [event["at_ns"] for event in events] == sorted(event["at_ns"] for event in events)
    found = {(event["event"], event["at_ns"]) for event in events if event["replica"] == 0}
    assert {("crash", 100 * MS), ("restart", 500 * MS)} <= found
    changes = [event for event in events if event["event"] == "view change"]
    assert len({event["view"] for event in changes}) == result.consensus.view_changes > 0
