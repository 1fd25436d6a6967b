"""Duplicates: messages that arrive twice, in every model, with every copy in the books and the same blocks at the
end."""

from typing import Any

import numpy as np
import pytest

from quorbit.launch.supported_on_nodes import check_for_nodes
from quorbit.network.arrays import IntArray
from quorbit.network.clock import VirtualClock
from quorbit.network.delivery.channel import Channel, Drop
from quorbit.network.delivery.faults import Duplicate, DuplicatingForwarding, FaultyChannel, Window
from quorbit.network.delivery.forwarding import Direct
from quorbit.scenario import Scenario, ScenarioError
from quorbit.virtual.simulation import simulate
from tests.ideal import make_scenario

ORBIT = {
    "committee": [{"on": "s1", "count": 4}],
    "shell": [{"name": "s1", "planes": 6, "satellites_per_plane": 8, "altitude_km": 1200, "inclination_deg": 70}],
}
LINKS = {"isl_max_range_km": 8000, "isl_grazing_altitude_km": 0}
CASES: dict[str, dict[str, Any]] = {
    "fixed": {"committee": [{"on": "laboratory", "count": 4}], "network": {"model": "fixed", "delay_ms": 20}},
    "latency": {**ORBIT, "network": LINKS},
    "links": {**ORBIT, "network": {"model": "links", **LINKS}},
    "gossip": {**ORBIT, "network": {"dissemination": "gossip", **LINKS}},
}


def scenario(name: str, *faults: dict[str, Any], **tables: Any) -> Scenario:
    made = {"duration_s": 2.0, "consensus": {"protocol": "pbft"}, "compute": {"signatures": "modelled"}}
    return make_scenario({**made, **CASES[name], **tables, "fault": list(faults)})


def duplicate(rate: float, **keys: Any) -> dict[str, Any]:
    return {"kind": "duplicate", "target": "all", "rate": rate, **keys}


def run(made: Scenario) -> dict[str, Any]:
    report = simulate(made).to_dict()
    assert report["safety"]["ok"], report["safety"]["violations"]
    assert "conservation" in {check["name"] for check in report["safety"]["checks"]}
    return report


@pytest.mark.parametrize("name", ["fixed", "latency", "links"])
def test_everything_arrives_twice_and_nothing_else_changes(name: str) -> None:
    """Nothing queues here, so the first copies come when they would have come alone."""
    alone, twice = run(scenario(name)), run(scenario(name, duplicate(1.0)))
    assert twice["consensus"]["committed_blocks"] == alone["consensus"]["committed_blocks"] > 5
    (fault,) = twice["faults"]
    assert fault["effect"] == {"count": fault["effect"]["count"], "unit": "messages"}
    copies = [report["network"]["copies"]["sent"] for report in (alone, twice)]
    assert copies[1] == 2 * copies[0] == 2 * fault["effect"]["count"]


@pytest.mark.validate
def test_a_share_is_doubled_inside_the_window_only() -> None:
    copies = run(scenario("fixed"))["network"]["copies"]["sent"]
    some = run(scenario("fixed", duplicate(0.3)))["faults"][0]["effect"]["count"]
    half = run(scenario("fixed", duplicate(1.0, window_s=[0.5, 1.5])))["faults"][0]["effect"]["count"]
    assert some / copies == pytest.approx(0.3, abs=0.05)
    assert half / copies == pytest.approx(0.5, abs=0.1)


@pytest.mark.validate
def test_gossip_and_clients_bear_it() -> None:
    """Whom a client's transaction reaches has it once; batches and requests between replicas may come twice."""
    clients = [{"at": "sat/s1/02/03", "transactions_per_s": 200}]
    for name in ("gossip", "links"):
        report = run(scenario(name, duplicate(1.0), client=clients))
        assert report["faults"][0]["effect"]["count"] > 0
        assert 0 < report["workload"]["final"] <= report["workload"]["submitted"]


def test_the_second_copy_goes_its_own_way() -> None:
    """Over a channel on which each passage takes longer, it is later; what is lost at once is not doubled."""
    clock = VirtualClock()
    got: list[int] = []
    times_ns = iter([[5, int(Drop.LOSS)], [9]])

    class Slower(Channel):
        def carry(self, source: int, targets: IntArray, size_bytes: int, now_ns: int) -> IntArray:
            return np.array(next(times_ns), dtype=np.int64)

    fault = Duplicate(Window(0), np.ones((3, 3), dtype=np.bool_), 1.0, np.random.default_rng(1))
    transport = DuplicatingForwarding(Direct(clock, FaultyChannel(Slower(), [fault])), [fault])
    actions = [lambda parcel, due_ns: got.append(due_ns)] * 3
    assert transport.carry(0, np.array([1, 2]), 10, "news", actions, 0).tolist() == [5, Drop.LOSS]
    clock.run(100, 100)
    assert got == [5, 9]
    assert fault.affected == 1


def test_real_nodes_refuse_it() -> None:
    with pytest.raises(ScenarioError, match=r'fault\[0\]\.kind = "duplicate": exists in virtual time only'):
        check_for_nodes(scenario("fixed", duplicate(0.5)))
