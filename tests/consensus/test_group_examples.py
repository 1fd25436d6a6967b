"""The manual's wrapper around a `Group`, and the two protocols of `examples/groups/`."""

import re
import sys
from copy import replace
from pathlib import Path

import msgspec
import pytest

from quorbit import Observer, load_scenario, run_study, simulate
from quorbit.launch.launcher import Options
from quorbit.launch.stepped.run import simulate_stepped
from quorbit.node.protocol_registry import BUILT_IN, load_protocol, protocol_of
from quorbit.node.protocol_source import unload_modules
from quorbit.protocol import GENESIS, Block, Dag, Vote
from quorbit.report.answer.compose import answer, other_warnings
from quorbit.world.build import build_world
from tests.cases import quickly
from tests.consensus.stage import seat
from tests.ideal import make_scenario
from tests.simulation.runs import crash

ROOT = Path(__file__).parents[2]
EXAMPLE = ROOT / "examples/groups"
DELAY_MS = 20
N, SHARDS, SEATS = 16, 4, 7
TIERS = {"protocol": "tiers:Tiers", "parameters": {"shards": SHARDS}}
ELECTED = {"protocol": "elected:Elected", "parameters": {"seats": SEATS}}
BOTH = pytest.mark.parametrize("consensus", [TIERS, ELECTED], ids=["tiers", "elected"])


def scenario_of(consensus, folder=EXAMPLE, n=N, **tables):
    usual = {
        "duration_s": 2,
        "network": {"model": "fixed", "delay_ms": DELAY_MS},
        "consensus": consensus | {"delta_ms": 2 * DELAY_MS},
        "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
        "workload": {} if "client" in tables else {"transactions_per_s": 300},
        "committee": [{"on": "laboratory", "count": n}],
    }
    return make_scenario(usual | tables, folder=folder)


def byzantine(behaviour, *replicas, **keys):
    return {"kind": "byzantine", "behaviour": behaviour, "target": [f"replica/{each}" for each in replicas], **keys}


# The manual's wrapper

GROUPABLE = [
    name for name in BUILT_IN if not (isinstance((facts := load_protocol(name).facts).shape, Dag) or facts.forks)
]
LIARS = [byzantine("equivocate", 4, 5, victims="replica/6"), byzantine("double_vote", 4, 5)]


class Settlements(Observer):
    def __init__(self):
        self.heights = {}

    def settled(self, now_ns, replica, members, group, block):
        self.heights[group, replica] = block.height


@pytest.fixture
def shards(tmp_path):
    """A function that saves the manual's wrapper around a built-in protocol, and returns a scenario of two shards."""
    *_, shown = re.findall(r"^```py\n(.*?)^```$", (ROOT / "docs/variants.md").read_text("utf-8"), re.S | re.M)

    def around(name, **tables):
        inner = "import " + BUILT_IN[name].replace(":", "\nINNER = {}.").format(BUILT_IN[name].partition(":")[0])
        assert shown.count("INNER = Pbft") == 1
        (tmp_path / "manual_shards.py").write_text(shown.replace("INNER = Pbft", inner))
        tables = {"duration_s": 0.6, "expect": {"progress": False}} | tables
        return scenario_of({"protocol": "manual_shards:Shards"}, tmp_path, 8, **tables)

    yield around
    unload_modules(tmp_path)


@pytest.mark.parametrize("name", quickly(GROUPABLE, lambda name: name == "pbft"))
def test_the_manuals_wrapper_works_with_every_protocol_that_a_group_accepts(name, shards):
    settlements = Settlements()
    assert simulate(shards(name), observers=[settlements]).ok
    assert settlements.heights.keys() == {(b"shard %d" % (replica // 4), replica) for replica in range(8)}
    assert min(settlements.heights.values()) >= 3


def test_the_answer_warns_of_a_forked_group_once_and_the_run_passes(shards):
    result = simulate(shards("pbft", fault=LIARS, duration_s=0.3))
    assert result.ok
    (line,) = [each for each in answer(result).details if "forked" in each]
    assert 'of "shard 1" (replicas 4, 5, 6, 7) settled different blocks, first at its height 2;' in line
    assert ["forked" in each for each in result.warnings].count(True) == 1
    assert not any("forked" in each for each in other_warnings(result))


@pytest.mark.validate
def test_liars_that_fork_nothing_get_no_warning(shards):
    result = simulate(shards("pbft", fault=[byzantine("double_vote", 4, 5)]))
    assert result.faults[0].effect.count > 0
    assert "forked_group" not in [each.kind for each in result.caveats]


@pytest.mark.validate
def test_a_protocol_that_votes_by_plane_gets_no_warning(shards):
    scenario = shards("pbft", fault=LIARS, duration_s=0.3)
    base = load_protocol("manual_shards:Shards")
    by_plane = type("ByPlane", (base,), {"facts": replace(base.facts, by_plane=True)})
    assert load_protocol("orbitbft").facts.by_plane
    assert "forked_group" in [each.kind for each in simulate(scenario).caveats]
    assert "forked_group" not in [each.kind for each in simulate(scenario, protocol=by_plane).caveats]


# The hand model of the README


def round_messages(size):
    return 2 * size**2 - size - 1


HAND_MODELS = {
    "tiers": (
        9.5,
        SHARDS * round_messages(N // SHARDS) + SHARDS * (SHARDS - 1) + round_messages(SHARDS) + SHARDS * (N - 1),
    ),
    "elected": (5.5, round_messages(SEATS) + SEATS * (N - 1)),
}


def assert_hand_model(result):
    delays, messages = HAND_MODELS[result.scenario.consensus.protocol.partition(":")[0]]
    assert result.ok
    assert result.consensus.stale_blocks == 0
    assert result.consensus.finality_ms.p50 == pytest.approx(4 * DELAY_MS, rel=0.05)
    assert result.consensus.transaction_latency_ms.mean == pytest.approx(delays * DELAY_MS, rel=0.05)
    assert result.running.messages_per_block == pytest.approx(messages, rel=0.05)


@pytest.mark.validate
@BOTH
def test_the_hand_model_holds(consensus):
    assert_hand_model(simulate(scenario_of(consensus, duration_s=3)))


@pytest.mark.validate
@pytest.mark.ci_cases("tiers")
@BOTH
def test_the_hand_model_holds_on_stepped_nodes(consensus):
    scenario = scenario_of(consensus)
    stepped = simulate_stepped(build_world(scenario), Options(processes=1))
    assert_hand_model(stepped)
    assert stepped.digest == simulate(scenario).digest


@pytest.mark.validate
@pytest.mark.parametrize(("consensus", "blocks"), [(TIERS, SHARDS), (ELECTED, 1)], ids=["tiers", "elected"])
def test_the_capacity_is_that_of_the_hand_model(consensus, blocks):
    workload = {"transactions_per_s": 5000, "transaction_bytes": 250, "block_max_bytes": 10_000}
    result = simulate(scenario_of(consensus, workload=workload, duration_s=3))
    final = [block for block in result.blocks.to_pylist() if block["final"]][5:]
    elapsed_s = (final[-1]["proposed_ns"] - final[0]["proposed_ns"]) / 1e9
    carried_per_s = sum(block["transactions"] for block in final[1:]) / elapsed_s
    assert carried_per_s == pytest.approx(blocks * 40 / (3 * DELAY_MS / 1e3), rel=0.05)


# Clients and faults

CLIENTS = [{"at": "lab/5", "transactions_per_s": 200}, {"at": "lab/10", "transactions_per_s": 100}]
TROUBLES = {
    "clients": {"client": CLIENTS},
    "full blocks": {"workload": {"block_bytes": 10_000}},
    "a head restarts": {"fault": [crash(0, 0.3, 0.8)]},
    "a member misses terms": {"fault": [crash(5, 0.1, 1.3)]},
    "all restart": {"fault": [{"kind": "crash", "target": "all", "window_s": [0.5, 0.7]}]},
    "a head equivocates": {"fault": [byzantine("equivocate", 0)]},
}


@pytest.mark.validate
@BOTH
@pytest.mark.parametrize("trouble", TROUBLES)
def test_every_honest_replica_goes_on_to_commit_the_transactions(consensus, trouble):
    result = simulate(scenario_of(consensus, **TROUBLES[trouble]))
    assert result.ok
    assert result.workload.final > 0.8 * result.workload.submitted > 0
    late = [row for row, block in enumerate(result.blocks.to_pylist()) if block["final"]][-3]
    committed = [each for each in result.arrivals.to_pylist() if each["row"] == late and each["committed_ns"]]
    assert {each["replica"] for each in committed} >= set(range(1, N))


@pytest.mark.validate
@BOTH
@pytest.mark.parametrize("lie", ["SkipsAHeight", "TakesFutureTransactions"])
def test_a_council_does_not_vote_for_an_invalid_carried_block(consensus, lie):
    fault = byzantine(f"tests.consensus.carried_lies:{lie}", 0)
    result = simulate(scenario_of(consensus, n=8 if consensus is TIERS else SEATS, fault=[fault]))
    assert result.ok
    assert result.faults[0].effect.count > 0
    assert result.network.rejected["invalid_transactions"] > 0
    assert result.workload.final > 0.8 * result.workload.submitted


@pytest.mark.validate
def test_a_silent_head_holds_up_all_transactions_but_forks_nothing():
    result = simulate(scenario_of(TIERS, fault=[byzantine("silent", 4)]))
    assert result.ok
    assert result.workload.final == 0 < result.workload.submitted


@pytest.mark.validate
def test_reputation_ends_the_stalls_that_silent_members_cause():
    def late_blocks(by_reputation):
        consensus = ELECTED | {"parameters": {"seats": SEATS, "by_reputation": by_reputation}}
        result = simulate(scenario_of(consensus, fault=[byzantine("silent", 0, 1)], duration_s=5))
        assert result.ok
        return sum(block["final"] and block["proposed_ns"] > 3e9 for block in result.blocks.to_pylist())

    assert late_blocks(True) == pytest.approx(2000 / (3 * DELAY_MS), rel=0.05)
    assert late_blocks(False) < 0.8 * late_blocks(True)


def test_a_council_of_one_may_commit_before_it_announces():
    result = simulate(scenario_of(TIERS | {"parameters": {"shards": 1}}, n=4, duration_s=0.5))
    assert result.ok, result.safety.violations
    assert result.consensus.committed_blocks > 2


@pytest.mark.validate
def test_a_group_that_outlives_its_epoch_is_not_taken_for_the_next_epochs():
    result = simulate(scenario_of(TIERS | {"epochs": {"length_s": 0.4}}, duration_s=0.8))
    assert result.consensus.committed_blocks > 0
    assert next(check for check in result.safety.checks if check.name == "agreement").ok


def test_a_replica_keeps_a_bounded_amount_for_what_it_cannot_use_yet():
    protocol = protocol_of("tiers:Tiers", EXAMPLE)
    delegated = sys.modules["delegated"]
    replica = protocol(seat(1, protocol.Parameters(), N))
    replica.start({}, 0)
    honest = delegated.Said(b"next", Vote("prepare", 0, 1, GENESIS.id))
    replica.receive(2, honest, 0)
    for number in range(400):
        replica.receive(3, delegated.Said(b"%d" % number, Vote("x" * 100, 0, 1, GENESIS.id)), 0)
        replica.receive(3, delegated.Decided((Block(GENESIS.id, number % 200, number, 3, GENESIS.payload),)), 0)
    assert replica.early[2] == [honest]
    assert delegated.EARLY_BYTES / 2 < len(msgspec.msgpack.encode(replica.early[3])) <= delegated.EARLY_BYTES
    assert sum(map(len, replica.announced.values())) == delegated.HEIGHTS_AHEAD


# The shipped files


@pytest.mark.validate
def test_the_study_shows_what_its_scenario_expects(tmp_path):
    study = run_study(EXAMPLE / "study.toml", set={"duration_s": 1.5}, repeat=1, out=tmp_path, workers=1)
    tiers, flat = study.runs.to_pylist()
    assert (tiers["variant"], tiers["ok"], flat["ok"]) == ("Two tiers", True, True)
    assert tiers["running.messages_per_block"] < flat["running.messages_per_block"] / 2
    assert tiers["consensus.transaction_latency_ms.mean"] > flat["consensus.transaction_latency_ms.mean"]


@pytest.mark.validate
def test_the_council_of_satellites_commits():
    result = simulate(load_scenario(EXAMPLE / "council.toml", set={"duration_s": 2.5}))
    assert result.ok
    assert result.consensus.committed_blocks > 0
