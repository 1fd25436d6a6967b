"""Whole runs of Autobahn."""

import numpy as np
import pytest

from quorbit import Observer, simulate
from quorbit.consensus.protocols.autobahn import Acknowledge, Autobahn, Tip
from quorbit.protocol import Broadcast, Send
from tests.cases import quickly
from tests.ideal import make_scenario
from tests.laboratory import constant, run_matrix
from tests.simulation.runs import crash, heights, partition

DELAY_MS, DELTA_MS = 10.0, 20.0


@pytest.mark.validate
@pytest.mark.parametrize("length_s", quickly((1.0, 4.0, 16.0), (4.0).__ge__))
@pytest.mark.parametrize("alone", [1, 3], ids=["with a quorum", "without"])
@pytest.mark.ci_cases("without-1.0")
def test_there_is_no_backlog_after_an_outage_however_long_it_was(length_s: float, alone: int) -> None:
    """Lanes grow meanwhile where f+1 replicas hear each other, and few exchanges bring what was missed."""
    cut = partition(list(range(alone)), 1.0, 1.0 + length_s)
    result = run_matrix(
        "autobahn", constant(7, DELAY_MS), 2.0 + length_s, consensus={"delta_ms": DELTA_MS}, fault=[cut]
    )
    assert result.ok
    recovery = result.to_dict()["faults"][0]["recovery"]
    assert recovery["lost_blocks"] == 0
    assert recovery["level_ms"] <= 10 * DELAY_MS


def byzantine(replica):
    """Mark a replica as Byzantine; what it does is in the protocol's class."""
    return {
        "kind": "byzantine",
        "behaviour": "slow",
        "delay_ms": 0.001,
        "target": f"replica/{replica}",
        "window_s": [0],
    }


def run(duration_s, faults, protocol_class=None, delay_ns=None):
    """Run four replicas, of which all honest ones must still commit in the last 0.3 s."""
    result = run_matrix(
        "autobahn",
        constant(4, DELAY_MS) if delay_ns is None else delay_ns,
        duration_s,
        protocol_class=protocol_class,
        consensus={"delta_ms": DELTA_MS},
        fault=faults,
        expect={"progress_after_s": duration_s - 0.3},
    )
    assert result.ok
    return result


def test_a_second_crash_while_catching_up_does_not_strand_a_replica():
    """At the second crash it knows a decision, but not the one that this names."""
    reached = heights(run(1.2, [crash(2, 0.1, 0.5), crash(2, 0.52, 0.7)]))
    assert reached[2] >= max(reached) - 1


class RunsAhead(Autobahn):
    """Replica 0 proposes for its next slot as soon as its last is decided, without waiting for the three between."""

    def _decide(self, source, proven):
        super()._decide(source, proven)
        slot = proven.cut.slot + 4
        view = self._first_view(slot)
        if self.me == 0 == self.leader(view) and slot not in self.decided:
            if slot not in self._slots:
                self._open(slot)
            if self._slots[slot].promise.proposed_in < view:
                self._lead(slot, view, proven.cut.tips)


@pytest.mark.validate
def test_a_leader_that_runs_ahead_costs_no_view_change():
    assert run(0.8, [byzantine(0)], RunsAhead).to_dict()["consensus"]["view_changes"] == 0


class WrongHeight(Autobahn):
    """Replica 3 acknowledges the right batches under a wrong height, and falls silent after 0.1 s."""

    def emit(self, *effects):
        for effect in effects:
            if self.me == 3 and type(effect) in (Send, Broadcast):
                if self.now_ns > 100_000_000:
                    continue
                if type(effect.message) is Acknowledge and effect.to != 3:
                    lane, tip = effect.message.lane, effect.message.tip
                    effect = Send(effect.to, Acknowledge(lane, Tip(tip.height - 1, tip.block)))
            super().emit(effect)


def test_acknowledgements_under_a_wrong_height_stop_no_lane():
    delay_ns = constant(4, DELAY_MS)
    delay_ns[3, :] //= 2  # so that its acknowledgements come first
    assert min(heights(run(0.8, [byzantine(3)], WrongHeight, delay_ns))[:3]) > 25


class CatchingUp(Observer):
    """Adds up the bytes that replica 2 misses and fetches, and notes when the others commit after it has woken."""

    def __init__(self, wakes_ns):
        self.wakes_ns, self.missed_bytes, self.fetched_bytes = wakes_ns, 0, 0
        self.commits_ns = {replica: [wakes_ns] for replica in (0, 1, 3)}

    def sent(self, now_ns, envelope, due_ns, taken_ns):
        if envelope.message.kind == "car" and 2e9 < now_ns < self.wakes_ns:
            self.missed_bytes += envelope.size_bytes
        elif envelope.message.kind in ("batches", "cuts"):
            self.fetched_bytes += envelope.size_bytes

    def committed(self, now_ns, replica, block):
        if replica != 2 and now_ns > self.wakes_ns:
            self.commits_ns[replica].append(now_ns)


@pytest.mark.validate
@pytest.mark.full
def test_a_satellite_that_slept_two_minutes_catches_up_over_thin_links_without_stopping_the_others():
    shell = {"planes": 6, "satellites_per_plane": 11, "phasing": 2, "altitude_km": 780, "inclination_deg": 86.4}
    scenario = {
        "duration_s": 140,
        "consensus": {"protocol": "autobahn", "delta_ms": 250},
        "committee": [{"on": "star", "select": "spread", "count": 4}],
        "shell": [{"name": "star", "pattern": "walker_star", **shell}],
        "network": {"model": "links", "isl_rate_gbps": 0.01},
        "workload": {"transactions_per_s": 300},
        "compute": {"signatures": "modelled"},
        "fault": [crash(2, 2, 122)],
        "expect": {"progress_after_s": 138},
    }
    seen = CatchingUp(122 * 10**9)
    result = simulate(make_scenario(scenario), observers=[seen])
    assert result.ok
    assert 5e6 < seen.fetched_bytes < 2 * seen.missed_bytes
    assert (
        max(np.diff(times_ns).max() for times_ns in seen.commits_ns.values()) < result.consensus.view_timeout_ms * 1e6
    )
