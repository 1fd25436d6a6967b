"""The miners of one attack are a pool: splitting an attacker's power over several hosts changes only delays."""

import math
import random
import runpy
from collections import defaultdict
from pathlib import Path

import pytest

from quorbit import Result, simulate
from quorbit.consensus.protocols.longest_chain import LongestChain
from quorbit.launch.stepped.run import simulate_stepped
from quorbit.report.answer.unpublished_lead import describe_unpublished_lead
from quorbit.world.build import build_world
from quorbit.world.run_settings import adversaries_of
from tests.ideal import make_scenario
from tests.laboratory import ZERO_LOAD
from tests.realtime.nodes import starlink
from tests.simulation.test_adversaries import revenue

ATTACKS = ["selfish_mining", "private_attack"]
PERIGEE = runpy.run_path(str(Path(__file__).parents[2] / "examples/own_peers/perigee.py"))["Perigee"]
GOSSIP = {"dissemination": "gossip", "gossip": {"peers": 4}}


def attack(behaviour, *miners, **keys):
    return {"kind": "byzantine", "behaviour": behaviour, "target": [f"replica/{each}" for each in miners], **keys}


def crash(miner, *window_s, **keys):
    return {"kind": "crash", "target": f"replica/{miner}", "window_s": list(window_s), **keys}


def tables(faults, duration_s, count=10, network=None, interval_s=10, **parameters):
    parameters = {"block_interval_s": interval_s, "confirmations": 3, **parameters}
    return {
        "duration_s": duration_s,
        "consensus": {"protocol": "longest_chain", "delta_ms": 100, "parameters": parameters},
        "committee": [{"on": "laboratory", "count": count}],
        "network": {"model": "fixed", "delay_ms": 1, **(network or {})},
        "fault": faults,
        **ZERO_LOAD,
    }


def play(finders, faults, base=LongestChain, more=None, **keys):
    """Let the miners in `finders` find one block each, at 10 s, 20 s and so on."""
    times_s = defaultdict(list)
    for number, miner in enumerate(finders, 1):
        times_s[miner].append(10 * number)

    class Scripted(base):
        def draw_instant(self):
            self._instant_ns = 10**9 * [*times_s[self.me], 10**6][self._instants]
            self._instants += 1
            return self._instant_ns

    result = simulate(make_scenario(tables(faults, 10 * len(finders) + 5, **keys) | (more or {})), protocol=Scripted)
    assert result.ok
    return result


def final_blocks(result):
    """Name each final block by its place among the `finders`."""
    return [each["proposed_ns"] // 10**10 - 1 for each in result.blocks.to_pylist() if each["final"]]


def drawn(count):
    """Draw finders: the attackers 0 to 3 have 40 % of the power, and miner 9 has the rest, so that it decides all ties.

    Miner 9 also finds the first block after each window. Until then, an attacker stays on its branch.
    """
    finders = random.Random(1).choices(range(10), k=count)
    return [each if each < 4 and number % 50 != 40 else 9 for number, each in enumerate(finders)]


@pytest.mark.parametrize("behaviour", ATTACKS)
@pytest.mark.parametrize(
    ("keys", "fault_keys"),
    [
        pytest.param({}, {}, id="direct"),
        pytest.param({"network": GOSSIP}, {}, id="gossip", marks=pytest.mark.validate),
        pytest.param({"base": PERIGEE}, {}, id="relaying", marks=pytest.mark.validate),
        pytest.param({"build_ms": 100}, {}, id="building", marks=pytest.mark.validate),
        pytest.param({}, {"window_s": [105, 405], "every_s": 500}, id="windows", marks=pytest.mark.validate),
        pytest.param({"network": GOSSIP}, {"window_s": [105, 905]}, id="gossip-window", marks=pytest.mark.validate),
    ],
)
def test_a_pool_makes_the_chain_of_one_miner_with_its_power(behaviour, keys, fault_keys):
    finders = drawn(300 if keys or fault_keys else 100)
    pool = play(finders, [attack(behaviour, 0, 1, 2, 3, **fault_keys)], **keys)
    # The other three mine nothing, and are honest.
    single = play([0 if each < 4 else each for each in finders], [attack(behaviour, 0, **fault_keys)], **keys)
    assert single.consensus.max_reorg_depth >= 3
    assert final_blocks(pool) == final_blocks(single)
    assert pool.consensus.stale_rate.count == single.consensus.stale_rate.count
    assert pool.consensus.fork_rate.count == single.consensus.fork_rate.count


@pytest.mark.validate
@pytest.mark.parametrize(("tie_break", "gamma"), [("first_seen", 0.0), ("uniform", 0.5)])
def test_a_selfish_pool_earns_what_eyal_and_sirer_say(tie_break, gamma):
    result = simulate(make_scenario(tables([attack("selfish_mining", 0, 1, 2, 3)], 30_000, tie_break=tie_break)))
    found, expected = result.consensus.byzantine_revenue_total, revenue(0.4, gamma)
    # Blocks come in streaks: twice the error of as many independent ones.
    assert abs(found.value - expected) < 3 * 2 * math.sqrt(expected * (1 - expected) / found.of)
    assert found.low > 0.4
    assert f"The 4 attackers mined {100 * found.value:.0f} % of the final blocks" in result.answer
    # The theory is for one miner, so it must not give each of the four the revenue of all.
    assert [each.revenue.predicted for each in result.consensus.byzantine_revenue] == [None] * 4


HONEST_END = [9] * 5


@pytest.mark.parametrize("behaviour", ATTACKS)
def test_miners_of_separate_faults_are_rivals(behaviour):
    finders = [0, 1, 0, 1, 9, 9, 9, *HONEST_END]
    assert final_blocks(play(finders, [attack(behaviour, 0, 1)]))[:4] == [0, 1, 2, 3]
    rivals = play(finders, [attack(behaviour, 0), attack(behaviour, 1)])
    assert len({finders[each] for each in final_blocks(rivals)} - {9}) < 2


@pytest.mark.parametrize("behaviour", ATTACKS)
@pytest.mark.parametrize("down", [0, 1, 2])
def test_a_pool_publishes_the_blocks_of_a_miner_that_has_crashed(behaviour, down):
    result = play([0, 1, 0, 2, 9, 9, 9, *HONEST_END], [attack(behaviour, 0, 1, 2), crash(down, 45)])
    assert final_blocks(result)[:5] == [0, 1, 2, 3, 7]


@pytest.mark.parametrize("behaviour", ATTACKS)
@pytest.mark.parametrize("window_s", [(5, 25), (25, 26)], ids=["missed", "forgot"])
def test_a_restarted_miner_returns_to_the_secret_branch(behaviour, window_s):
    result = play([0, 0, 0, 1, 9, 1, 9, 9, 9, *HONEST_END], [attack(behaviour, 0, 1), crash(1, *window_s)])
    assert final_blocks(result)[:5] == [0, 1, 2, 3, 5]


def test_a_restarted_miner_stays_on_a_branch_that_is_behind():
    given_up = [9] * 4
    result = play([*given_up, 0, 9, 9, 1, 1, 1, 9, *HONEST_END], [attack("private_attack", 0, 1), crash(1, 55, 56)])
    assert final_blocks(result)[4:8] == [4, 7, 8, 9]


def test_a_miner_that_missed_a_victory_keeps_the_next_branch_secret():
    won, second = [0, 1, 0, 0, 9, 9, 9, 9], [1, 1, 9, 9, 1, 1, 9]
    result = play([*won, 0, *second, *HONEST_END], [attack("private_attack", 0, 1), crash(1, 25, 75)])
    single = play([0 if each == 1 else each for each in [*won, 0, *second, *HONEST_END]], [attack("private_attack", 0)])
    assert final_blocks(result) == final_blocks(single)
    assert result.consensus.reversed_blocks == single.consensus.reversed_blocks > 0


def test_a_miner_follows_an_accomplice_that_gave_up_a_race_which_it_had_not_heard_of():
    cut = {"kind": "loss", "rate": 1.0, "target": "replica/1", "window_s": [9, 11]}
    result = play([0, 9, 1, 0, 9, *HONEST_END], [attack("selfish_mining", 0, 1), cut])
    assert final_blocks(result)[:3] == [1, 2, 3]
    assert result.network.by_kind.keys() <= {"mined", "peertip"}, "it had hidden the parent, and need not fetch it"


@pytest.mark.validate
@pytest.mark.parametrize("behaviour", ATTACKS)
def test_a_miner_outside_its_own_window_gets_no_secrets(behaviour):
    """Gossip would spread them from there. Only the satellites in the shadow attack."""
    in_shadow = attack(behaviour, *range(9), during="shadow")
    orbit = {"shell": starlink("longest_chain", 10, 1)["shell"], "committee": [{"on": "s1", "count": 10}]}
    orbit["network"] = {"model": "latency", **GOSSIP}
    scenario = make_scenario(tables([in_shadow], 1505) | orbit)
    adversaries = adversaries_of(build_world(scenario), LongestChain)
    one, other, *_ = (each.replicas[0] for each in adversaries if each.active(0) and each.active(70 * 10**9))
    assert any(each.begin_ns > 70 * 10**9 for each in adversaries)
    result = play([one, other, one, other, *[9] * 146], [in_shadow], more=orbit)
    assert final_blocks(result)[:5] == [0, 1, 2, 3, 7]
    assert result.consensus.max_reorg_depth == 3


def on_nodes(behaviour):
    faults = [attack(behaviour, 0, 1), crash(1, 4, 4.5)]
    network = {"delay_ms": 40}
    return tables(faults, 6, count=4, network=network, interval_s=0.2, confirmations=2)


@pytest.mark.validate
@pytest.mark.parametrize("behaviour", ATTACKS)
def test_a_pool_on_stepped_nodes_is_that_of_virtual_time(behaviour):
    scenario = make_scenario(on_nodes(behaviour) | {"mqtt": {"clock": "stepped"}})
    result = simulate_stepped(build_world(scenario))
    assert (result.engine.clock, result.invalid) == ("stepped", None)
    assert result.digest == simulate(make_scenario(on_nodes(behaviour))).digest
    assert builds_on_accomplices(result)


def builds_on_accomplices(result):
    """Return True if one attacker extended the other's block before any honest miner had it."""
    blocks, arrivals = result.blocks.to_pylist(), result.arrivals.to_pylist()
    public_ns = {blocks[each["row"]]["block"]: each["held_ns"] or math.inf for each in arrivals if each["replica"] == 3}
    miners = {each["block"]: each["proposer"] for each in blocks}
    return any(
        {each["proposer"], miners.get(each["parent"])} == {0, 1}
        and each["proposed_ns"] + 10**8 < public_ns[each["parent"]]
        for each in blocks
    )


# A lead at the end


def play_lead(pool, *faults):
    """End with a secret branch of 12 blocks against 8 public ones, of which 6 are final, after 5 common ones."""
    return play([*HONEST_END, *pool * (12 // len(pool)), *[9] * 8], [attack("selfish_mining", *pool), *faults])


@pytest.mark.parametrize("pool", [[0], [0, 1]])
def test_revenue_counts_an_unpublished_lead_and_the_answer_tells_of_it(pool, tmp_path):
    result = play_lead(pool)
    total = result.consensus.byzantine_revenue_total
    assert (total.count, total.of) == (6, 11)
    assert [each.revenue.count for each in result.consensus.byzantine_revenue] == [6 // len(pool)] * len(pool)
    told = "counts an unpublished lead; the tables show the public chain, on which it has 0 of 11 final blocks."
    assert told in result.answer
    result.write(tmp_path)
    assert told in Result.read(tmp_path).answer


def test_a_secret_branch_that_is_only_as_long_as_the_public_one_earns_nothing():
    cut_off = {"kind": "outage", "target": "replica/0", "window_s": [55, 214]}
    result = play([*HONEST_END, *[0] * 8, *[9] * 8], [attack("selfish_mining", 0), cut_off])
    assert result.consensus.byzantine_revenue_total.count == 0


@pytest.mark.parametrize("window_s", [[252], [252, 255]])
def test_an_attacker_that_is_down_at_the_end_earns_nothing_from_its_lead(window_s):
    result = play_lead([0], crash(0, *window_s))
    assert result.consensus.byzantine_revenue_total.count == 0
    assert "leaves out an unpublished lead of 4 blocks, whose branch would replace 6 of the 11" in result.answer


def test_an_attacker_earns_nothing_from_its_lead_if_all_miners_are_down():
    result = play_lead([0], *(crash(miner, 252) for miner in range(10)))
    total = result.consensus.byzantine_revenue_total
    assert (total.count, total.of) == (0, 11)


@pytest.mark.parametrize("kind", ["outage", "partition"])
@pytest.mark.parametrize(("window_s", "earned"), [([252], 0), ([252, 255], 0), ([251, 252], 6)], ids=str)
def test_an_attacker_that_is_cut_off_at_the_end_earns_nothing_from_its_lead(kind, window_s, earned):
    result = play_lead([0], {"kind": kind, "target": "replica/0", "window_s": window_s})
    assert result.consensus.byzantine_revenue_total.count == earned


@pytest.mark.parametrize(("pool", "fault"), [([0], crash(0, 251, 252)), ([0, 1], crash(1, 252))], ids=["back", "pool"])
def test_one_miner_that_is_up_at_the_end_can_publish_the_lead(pool, fault):
    assert play_lead(pool, fault).consensus.byzantine_revenue_total.count == 6


@pytest.mark.validate
@pytest.mark.parametrize(("faults", "share"), [([], 1), ([crash(0, 500)], 0)], ids=["up", "down"])
def test_a_selfish_majority_earns_nearly_all_blocks_unless_it_crashes_for_good(faults, share):
    miners = [{"on": "laboratory", "count": 5, "weight": [80, 5, 5, 5, 5]}]
    result = simulate(make_scenario(tables([attack("selfish_mining", 0), *faults], 1500) | {"committee": miners}))
    assert result.consensus.byzantine_revenue_total.value == pytest.approx(share, abs=0.05)
    assert ("The attacker mined all " in result.answer) == bool(share)
    assert result.plot.propagation().axes[0].lines


@pytest.mark.parametrize(
    ("behaviour", "ending"),
    [
        ("selfish_mining", [0] * 5),
        ("selfish_mining", [*[0] * 9, *[9] * 8]),
        ("private_attack", [*[0] * 12, *[9] * 8]),
        ("silent", [*[9] * 8, *[0] * 12]),
    ],
    ids=["no rival", "published", "private", "never to be published"],
)
def test_a_lead_that_would_reverse_nothing_is_not_told(behaviour, ending):
    result = play([*HONEST_END, *ending], [attack(behaviour, 0)])
    assert result.consensus.byzantine_revenue_total.of
    assert not list(describe_unpublished_lead(result))


# Clocks


@pytest.mark.parametrize("parameters", [{}, {"slot_ms": 1000}, {"build_ms": 500}], ids=["work", "slots", "building"])
@pytest.mark.parametrize("keys", [{}, {"delay_ms": 60_000, "window_s": [100, 300]}], ids=["always", "jump"])
def test_a_fast_clock_wins_no_more_blocks(parameters, keys):
    skewed, honest = (
        simulate(make_scenario(tables(faults, 500, count=3, **parameters))).blocks.select(["proposer", "proposed_ns"])
        for faults in ([attack("clock_skew", 0, **keys)], [])
    )
    assert honest["proposer"].to_pylist().count(0) > 10
    assert skewed == honest
