"""With `propose_empty = false`, a transaction wakes the leader. Latency does not depend on Δ, and other waits hold."""

from copy import replace
from itertools import pairwise

import pytest

from quorbit import simulate
from quorbit.consensus.membership import timestamp_ns
from quorbit.consensus.protocols.hotstuff import HotStuff
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from quorbit.node.transactions.mempool_handover import CommitteeIntake
from quorbit.protocol import (
    Ancestors,
    Broadcast,
    CancelTimer,
    Committed,
    Fetch,
    Group,
    Held,
    Persist,
    Proposal,
    ProposalPace,
    Replica,
    Send,
    SetTimer,
    Settled,
    Timeout,
    Vote,
    Within,
)
from quorbit.world.build import build_world
from tests.ideal import make_scenario
from tests.laboratory import MS
from tests.launch.instant_nodes import InstantNodes
from tests.launch.test_application_on_nodes import submit, transfer
from tests.laws.test_stepped_nodes import assert_same_on_nodes
from tests.simulation.client_runs import FREE, Diary, trace
from tests.simulation.test_epochs import from_file

CAN_WAIT = [name for name in BUILT_IN if "propose_empty" in load_protocol(name).Parameters.__struct_fields__]
WOKEN = [name for name in CAN_WAIT if name != "streamlet"]  # its leader proposes only when its epoch begins
WITH_EPOCHS = [name for name in CAN_WAIT if not load_protocol(name).facts.by_plane]
CLIENT = {"at": "lab/1", "to": "replica/2", "transactions_per_s": 12}
LOADS = {
    "shared": {"workload.transactions_per_s": 12},
    "clients": {"client": [CLIENT], "workload.share_interval_ms": 3},
    "batches": {"workload.transactions_per_s": 12, "workload.batches": {"max_delay_ms": 3}},
    "clients_and_batches": {"client": [CLIENT], "workload.batches": {"max_delay_ms": 3}},
}
UNEQUAL_DELAYS = {"network": {"model": "pairs", "delay_low_ms": 2, "delay_high_ms": 9}}
"""No two messages arrive at once, so that their order is the same on nodes."""
BY_LOAD = pytest.mark.parametrize("load", LOADS)
ONE_OF_EACH_FAMILY = pytest.mark.ci_cases("pbft", "jolteon", "tendermint", "simplex", "raft")


def quiet(protocol, changes, delta_ms=16_000):
    """Four replicas, 5 ms apart. At the default Δ, a leader's first poll comes after the run's end."""
    tables = {
        "duration_s": 0.9,
        "consensus": {"protocol": protocol, "delta_ms": delta_ms, "parameters": {"propose_empty": False}},
        "committee": [{"on": "laboratory", "count": 4}],
        "network": {"model": "fixed", "delay_ms": 5},
        "compute": {"signatures": "modelled"},
    }
    return make_scenario(tables, set=changes)


def latency_ms(result):
    assert result.ok, result.safety.violations
    assert result.consensus.transaction_latency_ms.count >= 5
    return result.consensus.transaction_latency_ms


def proposals_ms(scenario, protocol=None):
    """Return when blocks with transactions were proposed."""
    diary = Diary()
    simulate(scenario, protocol=protocol, observers=[diary])
    return [at_ns / MS for at_ns, block in diary.proposals if block.payload.count]


def one_client(tmp_path, *at_s):
    """Transactions that all replicas have 11 ms after these times, and replica 2 after 5 ms."""
    client = {"at": "lab/1", "to": "replica/2", "trace": trace(tmp_path, *at_s)}
    return {"client": [client], "workload.share_interval_ms": 1, "compute": FREE}


@pytest.mark.quick_cases(1)
@pytest.mark.ci_covers("protocol", "load")
@BY_LOAD
@pytest.mark.parametrize("protocol", WOKEN)
def test_latency_does_not_depend_on_delta(protocol, load):
    short, long = (latency_ms(simulate(quiet(protocol, LOADS[load], delta_ms))) for delta_ms in (1000, 16_000))
    assert short == long
    assert long.max < 15 * 5


@pytest.mark.validate
@pytest.mark.parametrize("protocol", WOKEN)
@ONE_OF_EACH_FAMILY
def test_a_leader_proposes_as_the_transaction_arrives(tmp_path, protocol):
    changes = one_client(tmp_path, 0.3)
    (proposed_ms,) = proposals_ms(quiet(protocol, changes))
    assert proposed_ms in (305, 311)


@pytest.mark.validate
@pytest.mark.parametrize("protocol", WOKEN)
@ONE_OF_EACH_FAMILY
def test_a_transaction_does_not_shorten_the_block_interval(protocol):
    diary, changes = Diary(), {"workload.transactions_per_s": 40, "consensus.parameters.block_interval_ms": 80}
    simulate(quiet(protocol, changes), observers=[diary])
    times_ns = [at_ns for at_ns, _ in diary.proposals]
    assert len(times_ns) >= 6
    assert min(later - earlier for earlier, later in pairwise(times_ns)) >= 80 * MS


@pytest.mark.validate
@pytest.mark.parametrize("protocol", [name for name in WOKEN if name != "tendermint"])
@pytest.mark.ci_cases("pbft", "jolteon", "simplex", "raft")
def test_a_transaction_does_not_shorten_the_wait_of_a_variant(tmp_path, protocol):
    """Its hook asks for one wait, and relies on being called only when that is over. Tendermint calls it earlier."""

    class Patient(load_protocol(protocol)):
        has_waited = False

        def choose_wait_ns(self, waited_ns):
            if self.now_ns < 300 * MS or self.has_waited:
                return 0
            self.has_waited = True
            return 100 * MS

    proposed_ms, *_ = proposals_ms(quiet(protocol, one_client(tmp_path, 0.3, 0.35)), Patient)
    assert proposed_ms in (405, 411)


@pytest.mark.validate
@pytest.mark.parametrize(("sent_s", "after_ms"), [(0.15, 200), (0.45, 0)], ids=["during", "after"])
def test_tendermint_proposes_once_it_has_a_transaction_and_its_commit_wait_is_over(tmp_path, sent_s, after_ms):
    changes = one_client(tmp_path, 0.1, sent_s + 0.1) | {"consensus.parameters.timeout_commit_ms": 200}
    first_ms, second_ms = proposals_ms(quiet("tendermint", changes))
    arrived_ms = [1e3 * sent_s + 100 + delay_ms for delay_ms in (5, 11)]
    assert second_ms in ([first_ms + 3 * 5 + after_ms] if after_ms else arrived_ms)


class InGroup(Within[Proposal | Vote | Timeout | Fetch | Ancestors], frozen=True, array_like=True, tag=True):
    def proposes(self):
        return self.message.proposes()


class Grouped(Replica):
    """A user's protocol around a group. It passes on only the exact types of effects that 1.7.0 had."""

    facts = replace(HotStuff.facts, name="grouped", shape=None, final_phase=None)
    Parameters = HotStuff.Parameters
    messages = (InGroup,)

    def __init__(self, seat):
        super().__init__(seat)
        self.group = Group(HotStuff, range(seat.committee.n), b"all", seat, lambda *fields: InGroup(b"all", *fields))

    def on_start(self, recovered):
        self.forward(self.group.start(recovered, self.now_ns))

    def on_message(self, sender, message):
        self.forward(self.group.receive(sender, message, self.now_ns))

    def on_timer(self, timer):
        self.forward(self.group.fire(timer, self.now_ns))

    def forward(self, effects):
        for effect in effects:
            if type(effect) in (Send, Broadcast, Persist, SetTimer, CancelTimer):
                self.emit(effect)
            elif type(effect) is Settled:
                self.emit(effect, Held(effect.block), Committed(effect.block))


@pytest.mark.validate
@pytest.mark.ci_cases("clients")
@BY_LOAD
def test_the_leader_of_a_group_is_woken(load):
    scenario = quiet("hotstuff", LOADS[load] | {"compute": FREE})
    assert latency_ms(simulate(scenario, protocol=Grouped)) == latency_ms(simulate(scenario))


@pytest.mark.validate
@pytest.mark.parametrize("load", ["shared", "clients"])
@pytest.mark.parametrize("protocol", ["pbft", "jolteon", "tendermint", "simplex", "raft"])
@pytest.mark.ci_covers("protocol", "load")
def test_leaders_are_woken_in_each_epoch(tmp_path, protocol, load):
    changes = LOADS[load] | from_file(tmp_path, range(4), *[(3, 2, 1, 0)] * 2, length_s=0.45, lead_s=0.2)
    if load == "clients":
        changes["client"] = [CLIENT | {"to": "nearest"}]
    short, long = (simulate(quiet(protocol, changes, delta_ms)) for delta_ms in (4000, 16_000))
    assert latency_ms(short) == latency_ms(long)
    assert latency_ms(long).count >= long.workload.submitted - 1


def quiet_handover(tmp_path, protocol, changes=(), delta_ms=16_000):
    """Return a scenario with new voters from 0.3 s on. The only transaction goes to these, at 0.31 s."""
    keys = from_file(tmp_path, range(4), range(4, 8), length_s=0.3, lead_s=0.2) | {
        "client": [{"at": "lab/1", "trace": trace(tmp_path, 0.31)}],
        "committee.count": 8,
        "compute": FREE,
        "workload.share_interval_ms": 1,
        "duration_s": 0.59,
    }
    return quiet(protocol, keys | dict(changes), delta_ms)


def assert_hands_over_in_time(result):
    assert result.ok, result.safety.violations
    assert 0.3 < result.epochs.schedule[1].began_s < 0.4
    assert result.workload.final == 1


@pytest.mark.parametrize("protocol", [*WITH_EPOCHS, "quorbit.starter.my_protocol:MyProtocol"])
def test_an_epochs_end_wakes_a_quiet_leader(tmp_path, protocol):
    diary = Diary()
    scenario = quiet_handover(tmp_path, protocol, delta_ms=16_000 if protocol in WOKEN else 10)
    assert_hands_over_in_time(simulate(scenario, observers=[diary]))
    stamps_ns = [timestamp_ns(block) for _, block in diary.proposals if timestamp_ns(block) > 100 * MS]
    assert 300 * MS <= stamps_ns[0] <= (300 if protocol in WOKEN else 340) * MS


@pytest.mark.parametrize("protocol", ["pbft", "raft"])
def test_an_epochs_end_fills_no_window_with_empty_blocks(tmp_path, protocol):
    changes = {"consensus.parameters.window": 64, "compute.sign_us": 50}
    result = simulate(quiet_handover(tmp_path, protocol, changes))
    assert_hands_over_in_time(result)
    assert result.epochs.schedule[1].handover.discarded_blocks == 0


def test_an_epochs_end_wakes_a_subclass_that_builds_its_own_seat(tmp_path):
    class Smaller(HotStuff):
        def __init__(self, seat):
            super().__init__(replace(seat, block_max_bytes=1000))

    assert_hands_over_in_time(simulate(quiet_handover(tmp_path, "hotstuff"), protocol=Smaller))


def test_a_pace_that_a_user_builds_from_its_four_fields_waits_as_before():
    pace = ProposalPace(0, False, 80, 5)
    assert [pace.wait_ns(now_ns, 0, 0, False) for now_ns in (1, 79, 80)] == [5, 5, 0]


def test_a_users_subclass_of_the_pace_may_add_a_field():
    class Jittered(ProposalPace, frozen=True):
        jitter_ns: int

    assert Jittered(0, False, 80, 5, 7).jitter_ns == 7


@pytest.mark.validate
def test_a_transaction_that_is_handed_over_wakes_the_next_epochs_leader(tmp_path, monkeypatch):
    """Each block takes one transaction, so most are left over. They arrive after the new epoch has begun."""
    send = CommitteeIntake._send_parcel
    monkeypatch.setattr(CommitteeIntake, "_send_parcel", lambda *args: send(*args[:-1], args[-1] + 100 * MS))
    changes = from_file(tmp_path, range(4), *[range(4, 8)] * 2, length_s=0.45, lead_s=0.2) | {
        "client": [{"at": "lab/1", "trace": trace(tmp_path, *[0.42] * 8)}],
        "committee.count": 8,
        "workload": {"transaction_bytes": 250, "block_max_bytes": 250, "share_interval_ms": 1},
    }
    assert simulate(quiet("pbft", changes)).workload.final == 8


@pytest.mark.validate
@pytest.mark.parametrize("behaviour", ["twins", "clock_skew", "amnesia", "equivocate"])
@pytest.mark.ci_cases("twins", "clock_skew")
def test_a_byzantine_leader_is_woken_too(behaviour):
    fault = {"kind": "byzantine", "target": "replica/0", "behaviour": behaviour}
    changes = LOADS["shared"] | {"fault": [fault], "consensus.parameters.window": 8}
    assert proposals_ms(quiet("pbft", changes))[0] == proposals_ms(quiet("pbft", changes | {"fault": []}))[0]


@pytest.mark.validate
@pytest.mark.parametrize("load", ["shared", "clients"])
@pytest.mark.parametrize("protocol", ["pbft", "tendermint"])
@pytest.mark.ci_covers("protocol", "load")
def test_batched_votes_give_the_digest_of_the_general_engine(monkeypatch, protocol, load):
    scenario = quiet(protocol, LOADS[load] | UNEQUAL_DELAYS | {"committee.count": 7}, 1000)
    general = simulate(scenario)
    monkeypatch.setattr("quorbit.virtual.assemble.BATCH_VOTES_FROM", 2)
    fast = simulate(scenario)
    assert (fast.engine.name, general.engine.name) == ("batched_votes", "events")
    assert latency_ms(fast).max < 62
    assert fast.digest == general.digest


@pytest.mark.validate
@pytest.mark.parametrize("load", ["shared", "clients"])
@pytest.mark.parametrize("protocol", WOKEN)
@pytest.mark.ci_cases("raft-clients", "jolteon-shared")
async def test_the_code_of_real_time_nodes_gives_the_latency_of_virtual_time(protocol, load):
    scenario = quiet(protocol, LOADS[load] | UNEQUAL_DELAYS)
    assert latency_ms(InstantNodes(scenario, [(0, 2), (1,), (3,)]).run()) == latency_ms(simulate(scenario))


@pytest.mark.validate
@pytest.mark.parametrize("replica", range(2), ids=["at_the_leader", "at_a_follower"])
async def test_a_transaction_from_outside_wakes_the_leader_of_a_served_chain(replica):
    changes = {"application": {}, "client": [], "workload.share_interval_ms": 3}
    nodes = InstantNodes(quiet("pbft", changes | {"compute": FREE}), [(each,) for each in range(4)])
    submit(nodes, [], 0.3, replica, transfer(0))
    assert nodes.run().consensus.transaction_latency_ms.max == 3 * 5 + replica * (3 + 5)


@pytest.mark.validate
@pytest.mark.falls_behind
@pytest.mark.parametrize(("protocol", "load"), [("raft", "shared"), ("jolteon", "clients"), ("pbft", "batches")])
@pytest.mark.ci_cases("raft-shared")
def test_stepped_nodes_give_the_result_of_virtual_time(protocol, load):
    scenario = quiet(protocol, LOADS[load])
    assert latency_ms(assert_same_on_nodes(build_world(scenario), simulate(scenario))).max < 15 * 5
