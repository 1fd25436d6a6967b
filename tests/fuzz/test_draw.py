"""What is drawn: scenarios that exist, that a protocol must bear, and that are never the same twice."""

from collections import Counter
from itertools import combinations, pairwise
from typing import Any

import pytest

from quorbit.consensus.byzantine import BEHAVIOURS
from quorbit.consensus.messages import PeerTip
from quorbit.consensus.protocols.hotstuff import HotStuff
from quorbit.consensus.protocols.longest_chain import LongestChain
from quorbit.consensus.protocols.raft import Raft
from quorbit.fuzz.draw import (
    CHANGING_PEERS,
    committee_size,
    draw,
    draw_for_campaign,
    faulty_replicas,
    is_within_fault_bound,
)
from quorbit.fuzz.trial import attempt
from quorbit.fuzz.twins.enumeration import has_schedules
from quorbit.network.spreading.gossip import regular_peers
from quorbit.node.protocol_registry import PROTOCOLS, load_protocol
from quorbit.protocol import Lottery
from quorbit.scenario import make_scenario
from quorbit.scenario.fault_kinds import FAULTS
from tests.cases import sized

MANY = 120


@pytest.fixture(scope="module", params=list(PROTOCOLS))
def drawn(request: pytest.FixtureRequest) -> tuple[str, list[dict[str, Any]]]:
    return request.param, [draw(request.param, 7, number) for number in range(MANY)]


@pytest.mark.validate
def test_all_are_scenarios_that_the_protocol_must_bear(drawn: tuple[str, list[dict[str, Any]]]) -> None:
    protocol, scenarios = drawn
    facts = load_protocol(protocol).facts
    for tables in scenarios[: sized(15, MANY)]:
        assert make_scenario(tables).consensus.protocol == protocol
        assert is_within_fault_bound(tables, facts)
        heal_s = tables["expect"].get("progress_after_s", tables["duration_s"])
        lasting = {"byzantine", "crash"}
        assert all(fault["kind"] in lasting or fault["window_s"][1] <= heal_s for fault in tables["fault"])
        assert heal_s <= tables["duration_s"]


def test_together_they_try_everything(drawn: tuple[str, list[dict[str, Any]]]) -> None:
    """Every kind of fault, every behaviour that suits, orbits and laboratories, several sizes, f faulty and none.

    Who bears crashes only meets no adversary, but replicas that never come back."""
    protocol, scenarios = drawn
    facts = load_protocol(protocol).facts
    lottery = isinstance(facts.shape, Lottery)
    kinds = {fault["kind"] for tables in scenarios for fault in tables["fault"]}
    byzantine = set() if facts.crashes_only else {"byzantine"}
    assert kinds >= {"crash", "loss", "slow"} | byzantine | (set() if lottery else {"partition"})
    menu_kinds = {name for name, kind in FAULTS.items() if kind.drawn != "never" and not (lottery and kind.divides)}
    assert kinds == menu_kinds | byzantine
    suits = ("all",) if lottery else ("all", "leaders")
    menu = {
        name
        for name, each in BEHAVIOURS.items()
        if each.suits in suits and not each.only_aimed and each.aims_at == "replicas"
    }
    seen = Counter(fault.get("behaviour") for tables in scenarios for fault in tables["fault"])
    assert set(seen) - {None} == (set() if facts.crashes_only else menu)
    orders = {tables["consensus"].get("leaders", "in_turn") for tables in scenarios}
    assert orders == ({"in_turn", "recent_voters", "until_timeout"} if facts.recent_voters else {"in_turn"})
    assert {"shell" in tables for tables in scenarios} == {True, False}
    models = {tables["network"].get("model", "latency") for tables in scenarios}
    assert models == {"latency", "links", "fixed", "uniform", "pairs"}
    assert len({committee_size(tables) for tables in scenarios}) >= 4
    assert {len(faulty_replicas(tables)) for tables in scenarios} >= {0, 1}
    # Checkpoints need to become final again only if no replica stays faulty.
    assert sum("progress_after_s" in tables["expect"] for tables in scenarios) > MANY // (2 + facts.forks_until_final)


def test_delta_allows_for_every_delay_that_a_broadcast_may_take(drawn: tuple[str, list[dict[str, Any]]]) -> None:
    """Gossip announces and is asked before it sends; whoever lacks a part of a compact block asks for it too."""
    orbits = [(tables["network"], tables["consensus"]["delta_ms"] / 150) for tables in drawn[1] if "shell" in tables]
    assert len({delays for _, delays in orbits}) > 1
    for network, delays in orbits:
        asked = 2 * network.get("compact", {"enabled": False})["enabled"]
        assert delays == {"gossip": 3, "shreds": 2}.get(network.get("dissemination", ""), 1) + asked


def test_a_draw_depends_on_protocol_seed_and_number_only() -> None:
    assert draw("pbft", 1, 2) == draw("pbft", 1, 2)
    others = [draw("pbft", 1, 3), draw("pbft", 2, 2), draw("tendermint", 1, 2)]
    assert all(other["seed"] != draw("pbft", 1, 2)["seed"] for other in others)


def test_a_protocol_that_bears_crashes_only_meets_no_adversary() -> None:
    name = "tests.fuzz.mutants:NemoNemo"
    assert not has_schedules(load_protocol(name))
    scenarios = [draw(name, 1, number) for number in range(30)]
    kinds = {fault["kind"] for tables in scenarios for fault in tables["fault"]}
    assert "crash" in kinds
    assert "byzantine" not in kinds
    # A minority of replicas never comes back.
    assert {len(faulty_replicas(tables)) for tables in scenarios} >= {0, 1, 2}


def test_who_bears_crashes_only_need_not_bear_a_liar_nor_a_majority_that_is_down() -> None:
    def tables(kind: str, *faulty: int) -> dict[str, Any]:
        fault = {"kind": kind, "target": [f"replica/{i}" for i in faulty], "window_s": [0.0]}
        return {"committee": [{"on": "laboratory", "count": 5}], "fault": [fault], "expect": {}}

    assert is_within_fault_bound(tables("crash", 1, 2), Raft.facts)
    assert not is_within_fault_bound(tables("crash", 1, 2, 3), Raft.facts)
    assert not is_within_fault_bound(tables("byzantine", 1), Raft.facts)


def test_hotstuff_is_not_asked_for_what_it_cannot_do() -> None:
    """Three certificates in a row and one to collect the last: with one of four dead, never; with one of five, yes."""

    def tables(n: int, *faulty: int) -> dict[str, Any]:
        fault = {"kind": "byzantine", "behaviour": "silent", "target": [f"replica/{i}" for i in faulty]}
        return {
            "committee": [{"on": "laboratory", "count": n}],
            "fault": [{**fault, "window_s": [0.0]}],
            "expect": {"progress_after_s": 1.0},
        }

    facts = HotStuff.facts
    assert not is_within_fault_bound(tables(4, 1), facts)
    assert is_within_fault_bound(tables(5, 1), facts)
    assert is_within_fault_bound(tables(7, 3, 4), facts)
    assert not is_within_fault_bound(tables(7, 0, 3), facts)
    assert not is_within_fault_bound(tables(7, 3, 4, 5), facts)
    assert is_within_fault_bound({**tables(4, 1), "expect": {}}, facts)
    assert not is_within_fault_bound({**tables(7, 3, 4), "consensus": {"leaders": "recent_voters"}}, facts)


def test_a_campaign_has_a_replica_that_crashes_again_while_it_catches_up() -> None:
    tables = draw_for_campaign("raft", 1, 1)
    windows = [fault["window_s"] for fault in tables["fault"]]
    gaps_ms = [1e3 * (later[0] - earlier[1]) for earlier, later in pairwise(windows)]
    assert 0 < min(gaps_ms) <= max(gaps_ms) < 3.1 * tables["consensus"]["delta_ms"]
    trial = attempt(tables)
    assert not trial.failed
    assert {"restarts", "fetches"} <= trial.features


class TakesTipsForBlocks(LongestChain):
    """Takes the tip that a new peer tells it for a whole block."""

    def on_message(self, sender, message):
        if isinstance(message, PeerTip):
            self.tree.add(message.block)
        super().on_message(sender, message)


@pytest.mark.parametrize("protocol", ["pbft", "raft", "minimmit", "orbitbft", "longest_chain"])
def test_any_two_changing_peers_are_within_delta(protocol: str) -> None:
    for number in range(3, 100, CHANGING_PEERS):
        tables = draw_for_campaign(protocol, 1, number)
        network, n = tables["network"], committee_size(tables)
        assert network["gossip"]["replace_ms"] > 0
        peers = regular_peers(n, network["gossip"]["peers"], number)
        assert all(one in peers[other] or {*peers[one]} & {*peers[other]} for one, other in combinations(range(n), 2))
        longest_ms = network.get("delay_ms") or network["delay_high_ms"]
        assert 2 * 3 * longest_ms <= tables["consensus"]["delta_ms"] + 1e-9


@pytest.mark.validate
def test_changing_peers_expose_a_mistake_that_fixed_ones_do_not() -> None:
    numbers = range(3, 60, CHANGING_PEERS)
    changing = [draw_for_campaign("longest_chain", 1, number) for number in numbers]
    assert not any(attempt(tables).failed for tables in changing)
    assert sum(bool(attempt(tables, TakesTipsForBlocks).failed) for tables in changing) > len(changing) / 2
    assert not any(attempt(draw("longest_chain", 1, number, 0), TakesTipsForBlocks).failed for number in numbers)
