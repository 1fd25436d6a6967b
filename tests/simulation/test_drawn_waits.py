"""Drawn runs on few satellites, with all kinds of trouble: whatever waits where, no promise is broken."""

import random
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorbit.scenario import Scenario
from quorbit.virtual.simulation import simulate
from tests.cases import drawn
from tests.few_satellites import POLAR, five_satellites

PROTOCOLS = (
    "pbft", "hotstuff", "tendermint", "simplex", "minimmit", "alpenglow", "mysticeti", "monadbft", "jolteon",
    "hotstuff2", "streamlet", "raft", "autobahn", "orbitbft", "longest_chain",
)  # fmt: skip
DAY_S = 86_400.0


def trouble(dice: random.Random, n: int) -> dict[str, Any]:
    """One fault of the network or of a replica, for a part of the day."""
    kind = dice.choice(["partition", "one_way_partition", "crash", "outage", "loss", "slow", "duplicate"])
    begin_s = dice.uniform(0, 0.5 * DAY_S)
    places = [f"gs/{name}" for name in POLAR] if kind == "outage" else []
    own = {"loss": {"rate": 0.3}, "duplicate": {"rate": 0.3}, "slow": {"delay_ms": 600_000.0}}.get(kind, {})
    window_s = [begin_s, begin_s + dice.uniform(60, 0.5 * DAY_S)]
    return {"kind": kind, "target": dice.choice([f"replica/{dice.randrange(n)}", *places]), "window_s": window_s, **own}


def scenario(protocol: str, seed: int) -> Scenario:
    dice = random.Random(f"{protocol}/{seed}")
    n, planes = dice.choice([(4, 1), (5, 1), (6, 2), (7, 7)])
    shell = {"name": "s", "planes": planes, "satellites_per_plane": n // planes, "phasing": 0}
    shell |= {"altitude_km": dice.choice([500, 600, 1200]), "inclination_deg": dice.choice([70, 90, 98])}
    network: dict[str, Any] = {"hybrid": dice.random() < 0.5}
    if dice.random() < 0.3:
        network |= {"storage_mb": dice.choice([0.01, 0.1, 1.0])}
    if dice.random() < 0.3:
        network |= {"message_lifetime_s": dice.choice([600.0, 6000.0])}
    if dice.random() < 0.3:
        network |= {"gsl_rate_mbps": {"up": 0.001, "down": 0.01}}
    return five_satellites(
        seed=seed,
        shell=[shell | {"isl": dice.choice(["none", "plus_grid"])}],
        network=network,
        consensus={"protocol": protocol, "parameters": {}},
        fault=[trouble(dice, n) for _ in range(dice.randrange(3))],
    )


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("protocol", PROTOCOLS)
@drawn(1, 10)
@given(seed=st.integers(0, 10_000))
@pytest.mark.ci_cases("tendermint", "raft", "longest_chain")
def test_nothing_is_lost_early_or_decided_twice(protocol: str, seed: int) -> None:
    result = simulate(scenario(protocol, seed))
    broken = [each for each in result.safety.violations if not each.startswith(("progress", "something happened"))]
    assert broken == []
    assert result.bound.ok is not False, result.bound.check
    copies = result.network.copies
    assert copies is not None
    assert copies.sent == copies.delivered + copies.dropped + copies.under_way
    # What is sent is the same for whoever repeats it.
    assert simulate(result.scenario).digest == result.digest
