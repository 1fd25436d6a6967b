"""A miner or a validator of Gasper executes a block once, before it builds on it or votes for it."""

import math
from collections import Counter

import numpy as np
import pytest

from quorbit import Observer, load_scenario, simulate
from quorbit.consensus.protocols.gasper import Gasper
from quorbit.consensus.protocols.longest_chain import LongestChain
from quorbit.consensus.protocols.pbft import Pbft
from quorbit.node.cpu import Processor
from quorbit.scenario.load import changed_scenario
from tests.cases import sample
from tests.ideal import make_scenario

SECOND = 10**9
ON_COMMIT = {"compute.execute": "on_commit"}
ON_ARRIVAL = {"compute.execute": "on_arrival"}
PARAMETERS = {"longest_chain": {"block_interval_s": 15}, "gasper": {"slot_ms": 12_000, "slots_per_epoch": 4}}
both_protocols = pytest.mark.parametrize("protocol", PARAMETERS)


def chain(protocol="longest_chain", blocks=20, count=4, settings=None):
    """Return a scenario in which a block travels for 0.1 s, and is executed for 1 s, which is longer than Δ."""
    tables = {
        "duration_blocks": blocks,
        "consensus": {"protocol": protocol, "parameters": PARAMETERS.get(protocol, {})},
        "workload": {"block_bytes": 10_000, "transaction_bytes": 100},
        "committee": [{"on": "laboratory", "count": count}],
        "network": {"model": "fixed", "delay_ms": 100},
        "compute": {"signatures": "modelled", "execute_us": 10_000},
    }
    return make_scenario(tables, set=settings or {})


def crashes(*windows_s):
    return {"fault": [{"kind": "crash", "target": "replica/0", "window_s": each} for each in windows_s]}


class Seen(Observer):
    def __init__(self):
        self.kinds = Counter()
        self.held_s = {}
        """By replica, when it had each block of the others."""

    def sent(self, now_ns, envelope, due_ns, taken_ns):
        self.kinds[envelope.message.kind] += 1

    def held(self, now_ns, replica, block):
        if block.proposer != replica:
            self.held_s.setdefault(replica, []).append(now_ns / SECOND)

    @property
    def executions(self):
        return sum(map(len, self.held_s.values()))


def observed(scenario):
    seen = Seen()
    result = simulate(scenario, observers=[seen])
    assert result.ok
    return result, seen


def stale_rate(behind_s):
    return behind_s / (15 + behind_s)


@pytest.mark.parametrize("settings", [{}, {"committee.0.name": "all"}], ids=["own blocks", "sample blocks"])
def test_execution_makes_blocks_stale_as_a_delay_does(settings):
    rate = simulate(chain(count=10, settings=settings)).consensus.stale_rate
    assert rate.estimated == pytest.approx(stale_rate(0.9 * 1.1), rel=0.03)
    assert rate.predicted == pytest.approx(stale_rate(0.9 * 1.1), rel=0.03)


@pytest.mark.validate
def test_the_count_agrees_with_the_estimate():
    rate = simulate(chain(blocks=sample(1000, 3000), count=10)).consensus.stale_rate
    assert rate.estimated == pytest.approx(stale_rate(0.9 * 1.1), rel=0.03)
    assert rate.value == pytest.approx(rate.estimated, abs=3 * math.sqrt(rate.estimated / rate.of))


@pytest.mark.validate
def test_a_group_with_slow_execution_loses_what_its_samples_say():
    slow = {"name": "slow", "on": "laboratory", "count": 1, "compute": {"execute_us": 30_000}}
    settings = {"compute.execute_us": 0, "committee": [{"on": "laboratory", "count": 3}, slow]}
    others, own = (
        each.stale_rate for each in simulate(chain(blocks=2000, settings=settings)).consensus.by_committee.values()
    )
    assert own.estimated > 4 * others.estimated
    assert own.value == pytest.approx(own.estimated, abs=3 * math.sqrt(own.estimated / own.of))


def test_samples_do_not_stand_for_blocks_that_queue_for_their_execution():
    result = simulate(chain(settings={"committee.0.name": "all", "compute.execute_us": 60_000}))
    assert any("blocks queue at the miners' CPUs" in each for each in result.warnings)


@pytest.mark.validate
def test_bitcoin_loses_as_much_as_with_the_same_time_to_build():
    settings = {"compute.execute_us": 300, "duration_blocks": 10}
    rate = simulate(load_scenario("bitcoin", set=settings)).consensus.stale_rate
    assert rate.estimated == pytest.approx(0.0025, rel=0.05)


@pytest.fixture
def line(tmp_path):
    """Five hosts that gossip along a line, of which the first mines."""
    (tmp_path / "line.csv").write_text("0,1\n1,2\n2,3\n3,4\n", encoding="utf-8")
    return {
        "committee.0.weight": [1, 0, 0, 0, 0],
        "network.dissemination": "gossip",
        "network.gossip.peers_file": str(tmp_path / "line.csv"),
    }


def test_relaying_does_not_wait_for_the_execution(line):
    result = simulate(chain(count=5, settings=line | {"network.delay_ms": 1, "compute.execute_us": 14_400}))
    assert result.propagation.t100_ms.p50 == pytest.approx(1444, abs=1)


@pytest.mark.validate
def test_the_news_of_a_fetched_block_travels_on_after_its_execution(line):
    fault = {"kind": "crash", "target": "replica/1", "window_s": [1, 3000]}
    settings = line | {
        "fault": [fault],
        "consensus.parameters.block_interval_s": 1000,
        "network.gossip.replace_ms": 30_000,
    }
    result, seen = observed(chain(blocks=12, count=5, settings=settings))
    next_block_s = min(each for each in result.blocks["proposed_ns"].to_pylist() if each > 3000 * SECOND) / SECOND
    assert 3004 < seen.held_s[4][0] < next_block_s


def test_validators_that_execute_in_time_lose_nothing():
    result, seen = observed(chain("gasper", 24))
    assert result.consensus.committed_blocks
    assert result.consensus.stale_blocks == result.consensus.heads.wrong_vote_share == 0
    assert seen.kinds["fetch"] == 0, "the proposer's vote names a block that the others are still executing"


def test_validators_vote_at_the_deadline_while_they_execute():
    late = {"compute.execute_us": 6000, "consensus.parameters.publish_ms": 3420}
    late["consensus.parameters.overrule_late_blocks"] = False
    result = simulate(chain("gasper", 24, 8, late))
    assert result.consensus.heads.wrong_vote_share == pytest.approx(7 / 8 * 23 / 24, abs=0.03), "slot 0 has no block"


def test_a_parent_that_waits_for_its_execution_is_not_fetched():
    _, seen = observed(chain(blocks=40, settings={"compute.execute_us": 80_000}))
    assert seen.executions > 80
    assert seen.kinds["fetch"] == 0


@both_protocols
def test_each_block_is_executed_once(protocol):
    result, seen = observed(
        chain(protocol, settings={"fault": [{"kind": "duplicate", "target": "replica/0", "rate": 1}]})
    )
    assert result.faults[0].effect.count
    work = result.compute.work_ms
    assert 0 < seen.executions <= work.execute / 1000 <= 3 * len(result.blocks)
    busiest_s = max(map(len, seen.held_s.values()))
    assert result.compute.busiest.utilisation * result.scenario.duration_s == pytest.approx(busiest_s, abs=1)


def test_an_overloaded_cpu_is_busy_at_most_all_the_time():
    result = simulate(chain(settings={"compute.execute_us": 1e6, "compute.verify_us": 5e6}))
    assert 0.8 < result.compute.busiest.utilisation <= 1
    assert result.compute.work_ms.undone > 100_000


@both_protocols
@pytest.mark.quick_cases(1)
def test_fetched_blocks_are_executed_in_turn_also_across_a_crash(protocol):
    _, whole = observed(chain(protocol, 36, settings=crashes([1, 250])))
    assert whole.kinds["ancestors"]
    assert np.diff(whole.held_s[0][:8]) == pytest.approx(1, abs=0.01)

    crash_s = whole.held_s[0][2] + 0.25
    result, cut = observed(chain(protocol, 36, settings=crashes([1, 250], [crash_s, crash_s + 0.5])))
    assert cut.held_s[0][3:8] == pytest.approx(crash_s + 1.5 + np.arange(5), abs=0.01)
    assert len(cut.held_s[0]) == len(whole.held_s[0])
    assert cut.kinds["ancestors"] <= whole.kinds["ancestors"] + 1, "only the proposal that waited was not stored"
    assert result.compute.work_ms.undone >= 749


@both_protocols
@pytest.mark.quick_cases(1)
def test_empty_blocks_take_no_time_but_wait_for_their_parents(protocol):
    settings = crashes([1, 250]) | {"workload": {"transactions_per_s": 0.04}, "compute.execute_us": 1e6}
    result = simulate(chain(protocol, 36, settings=settings))
    blocks = result.blocks.to_pylist()
    held_ns = dict(zip(result.blocks["block"].to_pylist(), result.arrivals["held_ns"].to_pylist()[::4], strict=True))
    fetched = [each for each in blocks if each["proposed_ns"] < 250 * SECOND and each["height"] > 1]
    fetched = [each for each in fetched if held_ns[each["block"]]]
    assert {0, 1} <= {each["transactions"] for each in fetched}
    for block in fetched:
        taken_s = (held_ns[block["block"]] - held_ns[block["parent"]]) / SECOND
        assert taken_s == pytest.approx(block["transactions"], abs=0.01)


class Forgetful(LongestChain):
    """Replica 0 drops its block at height 2 once, as a full quota would, while the child waits for its execution."""

    dropped = False

    def on_timer(self, timer):
        if self.me == 0 and self.tip.height == 2 and not self.dropped:
            self.dropped = True
            dropped = self.tip
            self._follow(self.tree.parent(dropped))
            del self.tree._open[dropped.id]
        super().on_timer(timer)


def test_a_branch_that_is_dropped_during_its_execution_is_fetched_again():
    settings = crashes([1, 150]) | {"committee.0.weight": [0, 1], "consensus.protocol": f"{__name__}:Forgetful"}
    seen = Seen()
    simulate(
        chain(blocks=30, count=2, settings=settings | {"consensus.parameters.block_interval_s": 15}), observers=[seen]
    )
    assert len(seen.held_s[0]) > 15


def test_no_check_blames_the_protocol_for_the_execution_of_a_backlog():
    result = simulate(chain(blocks=130, settings=crashes([50, 1000]) | {"compute.execute_us": 90_000}))
    (check,) = (each for each in result.safety.checks if each.name == "catching up")
    assert check.applies
    assert check.ok


@pytest.mark.parametrize(
    ("protocol", "behaviour"),
    [
        *(("longest_chain", each) for each in ("selfish_mining", "clock_skew", "equivocate")),
        *(("gasper", each) for each in ("twins", "amnesia", "replay")),
    ],
)
@pytest.mark.quick_cases(2)
def test_byzantine_replicas_follow_the_chain(protocol, behaviour):
    fault = {"kind": "byzantine", "behaviour": behaviour, "target": "replica/0"}
    if behaviour == "amnesia":  # by default it forgets every Δ, before any execution ends
        fault["delay_ms"] = 20_000
    result, _ = observed(chain(protocol, 30, 5, {"fault": [fault]}))
    assert bool(result.faults[0].effect.count) == (behaviour != "clock_skew"), "a miner's clock stays true"
    blocks = {each["block"]: each for each in result.blocks.to_pylist()}
    children = (each for each in blocks.values() if each["proposer"] == 0 and each["height"] > 1)
    assert any(blocks[each["parent"]]["proposer"] != 0 for each in children)


class OwnMiner(LongestChain):
    def choose_tip(self, block):
        return block if block.height >= self.tip.height else self.tip


class OwnGasper(Gasper):
    pass


class OwnPbft(Pbft):
    pass


@pytest.mark.parametrize("variant", [OwnMiner, OwnGasper])
def test_variants_execute_on_arrival(variant):
    result = simulate(chain(variant.facts.name), protocol=variant)
    assert result.propagation.t100_ms.p50 == pytest.approx(1100, abs=2)
    assert not any("compute.execute" in each for each in result.warnings)


@pytest.mark.parametrize(
    ("protocol", "settings"),
    [
        ("pbft", {"compute.execute_us": 100}),
        (f"{__name__}:OwnPbft", {"compute.execute_us": 100}),
        ("longest_chain", {"compute.execute_us": 0} | crashes([1, 100])),
        ("gasper", {"workload": {"transactions_per_s": 0}} | crashes([1, 100])),
    ],
)
@pytest.mark.quick_cases(1)
def test_the_key_is_named_where_it_changes_nothing(protocol, settings):
    given, default = (simulate(chain(protocol, settings=each | settings)) for each in (ON_ARRIVAL, {}))
    assert given.digest == default.digest
    assert any("compute.execute " in each and "no effect" in each for each in given.warnings)


@pytest.mark.parametrize(("settings", "reach_ms"), [({}, 1100), (ON_ARRIVAL, 1100), (ON_COMMIT, 100)])
def test_only_a_written_on_commit_postpones_the_execution(settings, reach_ms):
    result = simulate(chain(blocks=8, settings=settings))
    assert result.propagation.t100_ms.p50 == pytest.approx(reach_ms, abs=2)


@pytest.mark.parametrize("way", ["override", "stored", "class"])
def test_a_miner_that_replaces_another_protocol_executes_on_arrival(way, tmp_path):
    pbft = chain("pbft", settings={"duration_s": 60, "workload.block_bytes": 1000})
    (stored := tmp_path / "scenario.toml").write_text(pbft.toml(), encoding="utf-8")
    swap = ["consensus.protocol=longest_chain"]
    if way == "class":
        result = simulate(pbft, protocol=OwnMiner)
    else:
        result = simulate(load_scenario(stored, swap) if way == "stored" else changed_scenario(pbft, swap))
    assert result.propagation.t100_ms.p50 == pytest.approx(200, abs=2)


def test_an_adversary_executes_blocks_on_its_processor(monkeypatch):
    costs_ns, execute = [], Processor.execute_on_second_core

    def record(self, cost_ns, now_ns):
        costs_ns.append(cost_ns)
        return execute(self, cost_ns, now_ns)

    monkeypatch.setattr(Processor, "execute_on_second_core", record)
    fault = {"kind": "byzantine", "target": "replica/1", "behaviour": "clock_skew"}
    settings = {"committee.0.weight": [1, 0], "fault": [fault]}
    simulate(chain(blocks=8, count=2, settings=settings))
    assert set(costs_ns) == {SECOND}
