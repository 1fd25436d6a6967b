"""A sentence names a cause only if it is large enough for the effect. Each run has something tiny or harmless."""

import pytest

from quorbit import make_scenario, simulate
from quorbit.network.delivery.faults import NETWORK_FAULTS, Duplicate, Slow
from quorbit.report.answer import answer
from quorbit.scenario.fault_kinds import FAULTS
from quorbit.virtual.reruns.sample_checks import drops_samples
from tests.laboratory import ZERO_LOAD
from tests.report.test_answer import crash

FIXED = {"model": "fixed", "delay_ms": 20}
LEADER_CRASH = crash([0], 0.5)
ONLY_THE_LEADER = " on: replica 0 was down, and 1 view timed out."


def scenario_with(*faults, n=4, **tables):
    defaults = {"duration_s": 2, "committee": [{"on": "laboratory", "count": n}], "network": FIXED, **ZERO_LOAD}
    defaults |= {"consensus": {"protocol": "pbft", "delta_ms": 100}, "fault": list(faults)}
    return make_scenario(defaults | tables)


def run(*faults, **tables):
    return simulate(scenario_with(*faults, **tables))


@pytest.mark.parametrize(("kind", "values"), [(Slow, {"delay_ms": 0.01}), (Duplicate, {"rate": 0.5})])
def test_a_new_kind_of_fault_is_judged_by_what_it_does(monkeypatch, kind, values):
    another = type("Another", (kind,), {"name": "another"})
    for registry in (FAULTS, NETWORK_FAULTS):
        monkeypatch.setitem(registry, kind.name, another)
    monkeypatch.setattr(kind, "name", "former")
    name = next(name for name, each in FAULTS.items() if each is another)
    result = run(LEADER_CRASH, crash([2], 0, kind=name, **values))
    assert result.faults[1].effect.count
    assert answer(result).headline.endswith(ONLY_THE_LEADER)
    assert not drops_samples(result.scenario)


@pytest.mark.parametrize(("delay_ms", "is_named"), [(0.01, False), (500, True)])
def test_a_byzantine_delay_is_judged_like_the_networks(delay_ms, is_named):
    result = run(LEADER_CRASH, crash([5], 0, kind="byzantine", behaviour="slow", delay_ms=delay_ms), n=7)
    assert ('"slow" hit replica 5' in answer(result).headline) == is_named
