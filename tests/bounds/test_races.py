"""Races between branches against published formulae, and runs against the races."""

import tracemalloc

import pytest

from quorbit import simulate
from quorbit.bounds.reorg_theory import RULES, race
from quorbit.consensus.byzantine.mining import PrivateAttack, SelfishMining
from quorbit.measure.statistics import Rate
from tests.ideal import make_scenario
from tests.simulation.test_adversaries import mine, revenue

SELFISH, PRIVATE = RULES[SelfishMining.name], RULES[PrivateAttack.name]


@pytest.mark.parametrize("share", [0.1, 1 / 3, 0.45])
def test_a_selfish_miner_earns_what_eyal_and_sirer_say(share: float) -> None:
    """FC 2014, equation 8, where the pool loses all ties; a third of the power is worth a third of the blocks."""
    found = race(SELFISH, share, confirmations=6, deepest=1)
    assert found is not None
    assert found.revenue == pytest.approx(revenue(share, 0.0), abs=1e-6)


def test_a_private_attack_on_one_confirmation_by_hand() -> None:
    """Two blocks of the attacker's against a public one, in any of three orders, or it gives up two blocks behind."""
    share = 1e-3
    found = race(PRIVATE, share, confirmations=1, deepest=2)
    assert found is not None
    assert found.reversed[0] == pytest.approx(3 * share**2 / 2, rel=0.01)


@pytest.mark.validate
def test_who_has_half_of_the_power_races_without_end() -> None:
    assert race(SELFISH, 0.5, confirmations=6, deepest=1) is None


def test_depths_that_no_branch_reaches_take_no_room():
    tracemalloc.start()
    found = race(SELFISH, 0.3, confirmations=6, deepest=100_000)
    peak = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    assert peak < 20_000_000
    few = race(SELFISH, 0.3, confirmations=6, deepest=3)
    assert found.reversed[:3] == pytest.approx(few.reversed)
    assert (found.reversed[:-1] >= found.reversed[1:]).all()


def agrees(rate: Rate) -> bool:
    """True if the prediction lies within twice the 95 % interval: four standard errors."""
    assert rate.value is not None
    assert rate.low is not None
    assert rate.high is not None
    assert rate.predicted is not None
    return 2 * rate.low - rate.value <= rate.predicted <= 2 * rate.high - rate.value


@pytest.mark.validate
@pytest.mark.parametrize(
    ("behaviour", "share", "confirmations"), [("selfish_mining", 0.35, 6), ("private_attack", 0.35, 2)]
)
def test_runs_reverse_blocks_as_often_as_the_race_says(behaviour: str, share: float, confirmations: int) -> None:
    found = mine(behaviour, share, blocks=1500, confirmations=confirmations).consensus
    assert found.reversals is not None
    assert found.byzantine_revenue is not None
    assert all(agrees(each.rate) for each in found.reversals[:4])
    (miner,) = found.byzantine_revenue
    assert miner.power == pytest.approx(share)
    assert agrees(miner.revenue)
    # The prediction is not just wide enough for anything: the same of a smaller miner is wrong.
    smaller = race(RULES[behaviour], share / 2, confirmations, 1)
    assert smaller is not None
    assert found.reversals[0].rate.low is not None
    assert smaller.reversed[0] < found.reversals[0].rate.low


@pytest.mark.parametrize("share", [0.2, 0.3, 0.4])
def test_withholding_is_no_delay_of_the_network(share: float) -> None:
    """Blocks with a size make the theory use measured delays. These are negligible against ten minutes."""
    tables = {
        "duration_blocks": 60,
        "consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": 600}},
        "workload": {"block_bytes": 1000},
        "compute": {"signatures": "modelled"},
        "fault": [{"kind": "byzantine", "behaviour": "selfish_mining", "target": "committee/pool"}],
        "committee": [
            {"on": "terrestrial", "cities": {"London": 1, "Tokyo": 1}},
            {"name": "pool", "on": "terrestrial", "cities": {"Frankfurt": 1}, "weight": 2 * share / (1 - share)},
        ],
    }
    found = simulate(make_scenario(tables)).consensus
    assert found.stale_blocks
    assert found.byzantine_revenue_total.predicted == pytest.approx(revenue(share, 0), abs=0.001)
