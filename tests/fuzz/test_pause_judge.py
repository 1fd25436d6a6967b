"""Attacks with well-formed messages: each finds the fault for which it was written, and spares the mended protocol."""

import random
from copy import replace

import pytest

from quorbit import make_scenario, simulate
from quorbit.commands.fuzz_findings import Destination, first_failure
from quorbit.consensus.chain import ChainReplica
from quorbit.consensus.protocols import autobahn, mysticeti, pbft, streamlet, tendermint
from quorbit.fuzz.attack_scenarios import ATTACKS, BY_TWO, draw_attack
from quorbit.fuzz.campaign import Campaign, _interleave_tasks
from quorbit.fuzz.pauses import LONGEST_PAUSE, judge_attack
from tests.consensus.broken_fetcher import count_unasked_answers
from tests.simulation.runs import crash, failed
from tests.simulation.test_epochs import LABORATORY


class Trusting(pbft.Pbft):
    def has_valid_payload(self, block, parent):
        return True


class Patient(pbft.Pbft):
    """Gives each missing parent a new request, unless its child's was under way."""

    def _pass_fetch_down(self, kept):
        if kept[0].fetcher.in_flight:
            ChainReplica._pass_fetch_down(self, kept)


class Generous(pbft.Pbft):
    def __init__(self, seat):
        super().__init__(replace(seat, route_bytes_per_s=lambda peer: None))


class GenerousStreamlet(streamlet.Streamlet):
    def __init__(self, seat):
        super().__init__(replace(seat, route_bytes_per_s=lambda peer: None))


def judged(behaviour, protocol):
    return judge_attack(draw_attack(random.Random(1), "pbft", behaviour), protocol).failed


@pytest.mark.validate
@pytest.mark.parametrize(
    ("behaviour", "mutant", "check"),
    [
        ("drip", Patient, LONGEST_PAUSE),
        ("ask_for_everything", Generous, LONGEST_PAUSE),
        ("forge_content", Trusting, "validity"),
    ],
)
def test_an_attack_finds_the_missing_rule(behaviour, mutant, check):
    assert check in judged(behaviour, mutant)


@pytest.mark.validate
def test_fixed_epochs_fail_bulk_requests_only_without_a_limit_on_answers():
    tables = draw_attack(random.Random(1), "streamlet", "ask_for_everything" + BY_TWO)
    assert not judge_attack(tables, streamlet.Streamlet).failed
    assert LONGEST_PAUSE in judge_attack(tables, GenerousStreamlet).failed
    # A chain that an honest pause stops for good would say nothing about the attack.
    partition = {"kind": "partition", "target": ["replica/1", "replica/2", "replica/3"], "window_s": [5, 10]}
    assert simulate(make_scenario(tables | {"fault": [partition]})).consensus.longest_pause_ms < 8000


@pytest.mark.validate
def test_two_attackers_find_a_fetcher_that_counts_unasked_answers(monkeypatch):
    count_unasked_answers(monkeypatch)
    tables = draw_attack(random.Random(2), "tendermint", "drip" + BY_TWO)
    assert LONGEST_PAUSE in judge_attack(tables, tendermint.Tendermint).failed


@pytest.mark.validate
@pytest.mark.parametrize("behaviour", ATTACKS)
@pytest.mark.ci_cases("drip", "ask_for_everything", "propose_in_advance", "forge_content")
def test_pbft_withstands(behaviour):
    assert not judged(behaviour, pbft.Pbft)


@pytest.mark.validate
def test_the_default_campaign_finds_a_missing_watermark_and_writes_its_scenario(monkeypatch, tmp_path):
    monkeypatch.setattr(pbft, "WATERMARK_WINDOWS", 10**6)
    campaign = Campaign("pbft", 1)
    tasks = [task for task in _interleave_tasks(campaign, 0, 150, 0) if task.kind == "attack"]
    assert len(tasks) == len(ATTACKS)
    task = tasks[ATTACKS.index("propose_in_advance")]
    campaign.take(0, task, task.do(*task.arguments))
    found = first_failure(campaign, Destination(tmp_path))
    assert found["checks"] == [LONGEST_PAUSE]
    assert 'behaviour = "propose_in_advance"' in (tmp_path / found["scenario"]).read_text(encoding="utf-8")


@pytest.mark.parametrize("protocol", [pbft.Pbft, Trusting])
def test_forged_transactions_never_count_as_final(protocol):
    forger = {"kind": "byzantine", "behaviour": "forge_content", "target": "replica/0", "window_s": [0.2, 0.39]}
    changes = {"committee.0.count": 4, "client": [{"at": "lab/1", "transactions_per_s": 50}], "fault": [forger]}
    result = simulate(make_scenario(LABORATORY, set=changes | {"duration_s": 0.9}), protocol=protocol)
    assert failed(result) == ({"validity", "transaction uniqueness"} if protocol is Trusting else set())
    assert 0 < result.workload.final <= result.workload.submitted


class TakesFromReplicaTwo:
    """Replica 1 proposes the transactions of replica 2, whose own blocks come later in the order."""

    def payload_for(self, parent):
        return self._seat.payloads.func(2 if self.me == 1 else self.me, self.now_ns, 10**6, parent)


def run_dag(protocol, **changes):
    changes = {"committee.0.count": 4, "consensus.protocol": protocol.facts.name, "duration_s": 0.5} | changes
    return simulate(make_scenario(LABORATORY, set=changes), protocol=protocol)


@pytest.mark.parametrize("honest", [mysticeti.Mysticeti, autobahn.Autobahn])
@pytest.mark.parametrize("checks", [True, False])
def test_a_dag_does_not_repeat_the_transactions_of_another_replica(honest, checks):
    rules = {} if checks else {"has_valid_payload": Trusting.has_valid_payload}
    result = run_dag(
        type("Taking", (TakesFromReplicaTwo, honest), rules),
        client=[{"at": "lab/2", "transactions_per_s": 100}],
        fault=[{"kind": "byzantine", "behaviour": "slow", "delay_ms": 0.001, "target": "replica/1"}],
    )
    assert failed(result) == (set() if checks else {"validity"})
    assert 0 < result.workload.final <= result.workload.submitted


@pytest.mark.parametrize("skips", [True, False])
def test_autobahn_skips_an_invalid_tip_that_was_decided_without_a_certificate(skips):
    class Ordering(autobahn.Autobahn):
        """Orders every batch, but still acknowledges only valid ones."""

        def _is_valid(self, block):
            return block.height <= self.lanes.ordered[block.proposer] or super()._is_valid(block)

    result = run_dag(
        autobahn.Autobahn if skips else Ordering,
        workload={"transactions_per_s": 100},
        fault=[{"kind": "byzantine", "behaviour": "forge_content", "target": "replica/1", "window_s": [0.1]}],
    )
    assert failed(result) == (set() if skips else {"validity"})
    assert result.workload.final > 0


@pytest.mark.validate
def test_a_large_state_on_thin_links_does_not_stop_the_chain():
    tables = draw_attack(random.Random(1), "pbft", "ask_for_everything") | {
        "fault": [],
        "workload": {"transactions_per_s": 10},
        "duration_s": 22,
    }
    tables["committee"] = [{"on": "s", "select": "all"}]
    tables["consensus"] |= {"parameters": {"block_interval_ms": 500}}
    tables["consensus"]["epochs"] = {"length_s": 20, "lead_s": 18, "count": 4, "state_bytes": 4_000_000}
    result = simulate(make_scenario(tables))
    assert result.epochs.handovers == 1
    assert result.epochs.longest_pause_ms.max < 1000  # in one message, the state would occupy a link for 3.2 s


@pytest.mark.validate
def test_the_watermark_does_not_silence_a_replica_that_has_lost_messages(monkeypatch):
    faults = [{"kind": "loss", "rate": 0.1, "target": "replica/3"}, crash(2, 8)]
    changes = {"seed": 2, "committee.0.count": 4, "consensus.delta_ms": 60, "network.delay_ms": 30, "fault": faults}
    scenario = make_scenario(LABORATORY, set=changes | {"workload.transactions_per_s": 50, "duration_s": 12})
    final = simulate(scenario).workload.final
    monkeypatch.setattr(pbft, "WATERMARK_WINDOWS", 10**6)
    assert final == simulate(scenario).workload.final > 0


class RotatingMahiMahi(mysticeti.MahiMahi):
    @classmethod
    def choose_leaders(cls, committee, forecast, parameters):
        return lambda turn: turn % committee.n


@pytest.mark.validate
@pytest.mark.parametrize(
    ("protocol", "family", "stalls"),
    [
        (RotatingMahiMahi, "mahi_mahi_4", True),
        (RotatingMahiMahi, "mahi_mahi_5", False),
        (mysticeti.MahiMahi, "mahi_mahi_4", False),
    ],
)
def test_only_rotating_leaders_stall_mahi_mahi_if_each_wave_has_the_same_distant_leader(protocol, family, stalls):
    delays_ms = {"lab/0~lab/1": 6, "lab/0~lab/3": 40, "lab/1~lab/3": 43}
    faults = [{"kind": "slow", "target": f"link/{link}", "delay_ms": each} for link, each in delays_ms.items()]
    changes = {"consensus.parameters": {"family": family}, "network.delay_ms": 2, "consensus.delta_ms": 50}
    result = run_dag(protocol, fault=faults, duration_s=1, **changes)
    assert (result.consensus.longest_pause_ms > 800) == stalls
