"""`[workload.batches]`: when batches are sealed, what blocks wait for, and that faults lose no transaction."""

from collections import Counter, defaultdict
from copy import replace
from itertools import pairwise

import pytest

from quorbit import simulate
from quorbit.consensus.messages import GENESIS, LanePayload
from quorbit.consensus.replica import Dag
from quorbit.launch.supported_on_nodes import check_for_nodes
from quorbit.node.connection_lanes import BLOCKS, VOTES, lane_of
from quorbit.node.protocol_registry import PROTOCOLS, load_protocol
from quorbit.node.trace_observers import Observer
from quorbit.node.transactions.batch_exchange import (
    FETCH_WINDOW,
    Acknowledgement,
    BatchRequest,
    FetchedBatch,
    SealedBatch,
)
from quorbit.node.transactions.batches import DIGEST_BYTES, BatchedLanes
from quorbit.scenario import ScenarioError
from quorbit.virtual.assemble import assemble
from quorbit.world.build import build_world
from tests.ideal import make_scenario

MS = 1_000_000
TABLES = {
    "duration_s": 2,
    "consensus": {"protocol": "jolteon", "delta_ms": 25},
    "committee": [{"on": "laboratory", "count": 4}],
    "network": {"model": "fixed", "delay_ms": 10},
    "workload": {"transactions_per_s": 400, "transaction_bytes": 1000, "batches": {}},
    "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
}
WITH_LEADERS = [
    name for name in PROTOCOLS if not (isinstance((facts := load_protocol(name).facts).shape, Dag) or facts.forks)
]


class Witness(Observer):
    """Records what each replica commits, and checks that it has a block's batches when it holds the block."""

    def __init__(self):
        self.pool = None
        self.commits = defaultdict(Counter)
        self.first_proposed_ns = {}
        self.sent = defaultdict(list)

    def held(self, now_ns, replica, block):
        for lane, first, count in block.payload.lanes:
            assert not count or self.pool.bounds[lane][self.pool.stored[replica][lane]] >= first + count

    def proposed(self, now_ns, replica, block, message):
        if block.payload.count:
            self.first_proposed_ns.setdefault(replica, now_ns)

    def committed(self, now_ns, replica, block):
        spans = block.payload.lanes
        self.commits[replica].update((lane, first + k) for lane, first, count in spans for k in range(count))

    def carried(self, now_ns, source, target, kind, size_bytes, due_ns):
        self.sent[kind].append((now_ns, source, target, size_bytes))


def scenario(*settings):
    return make_scenario(TABLES, settings)


def watch(*settings):
    witness = Witness()
    machine = assemble(build_world(scenario(*settings)), observers=[witness])
    witness.pool = machine.mempool
    machine.clock.run(machine.setup.config.duration_ns, 10**7)
    return witness


def assert_committed_once(witness, until_ms, replicas=range(4)):
    """Each of these replicas has committed no transaction twice, and all that entered by `until_ms`."""
    lanes = witness.pool.lanes
    due = {(number, k) for number, lane in lanes.items() for k in range(lane.entered_by(until_ms * MS))}
    assert due
    for replica in replicas:
        assert due - witness.commits[replica].keys() == set()
        assert set(witness.commits[replica].values()) == {1}


def one_transaction(tmp_path):
    """Settings for a single transaction, which enters at replica 1 after 110 ms and is sent at once."""
    (tmp_path / "one.csv").write_text("at_s\n0.1\n")
    client = f'client=[{{at="lab/2",to="replica/1",trace="{tmp_path / "one.csv"}"}}]'
    return ["workload={batches={max_bytes=1}}", client]


def test_a_batch_that_is_not_full_is_sealed_by_a_timer_of_random_phase():
    pool = watch().pool
    for lane, sealed_ns in enumerate(pool.sealed_ns):
        assert {later - earlier for earlier, later in pairwise(sealed_ns)} == {100 * MS}
        assert pool.bounds[lane][1:] == [pool.lanes[lane].entered_by(at_ns) for at_ns in sealed_ns]
    assert len({sealed_ns[0] for sealed_ns in pool.sealed_ns}) == 4


@pytest.mark.parametrize(("max_bytes", "count", "filled_by"), [(3000, 3, 3), (3500, 3, 4), (10, 1, 1)])
def test_a_full_batch_is_sealed_at_once_and_never_exceeds_its_limit_unless_alone(max_bytes, count, filled_by):
    pool = watch(f"workload.batches={{max_bytes={max_bytes},max_delay_ms=1e6}}", "duration_s=0.5").pool
    assert len(pool.sealed_ns[0]) > 10
    assert pool.bounds[0] == list(range(0, count * len(pool.bounds[0]), count))
    assert pool.sealed_ns[0] == [pool.lanes[0].entered_ns[first + filled_by - 1] for first in pool.bounds[0][:-1]]


@pytest.mark.parametrize(("acknowledged_by", "stored_ms"), [("none", 110), ("quorum", 130)])
def test_an_author_stores_its_batch_after_a_round_trip_to_a_quorum(acknowledged_by, stored_ms, tmp_path):
    settings = [*one_transaction(tmp_path), f"workload.batches.acknowledged_by={acknowledged_by}"]
    settings.append("consensus.parameters.block_interval_ms=150")
    stored = [watch(*settings, f"duration_s={(stored_ms + step) / 1e3}").pool.stored[1][1] for step in (-1, 1)]
    assert stored == [0, 1]


def test_blocks_carry_digests_and_the_result_counts_transactions():
    result = simulate(scenario())
    assert result.ok
    blocks, kinds = result.blocks.to_pydict(), result.network.by_kind
    assert blocks["payload_bytes"] == [1000 * count for count in blocks["transactions"]]
    assert result.workload.submitted == simulate(scenario("workload={transactions_per_s=400}")).workload.submitted
    assert result.workload.goodput_bytes_per_s == 1000 * result.consensus.transactions_per_s > 350_000
    assert kinds["proposal"].bytes / kinds["proposal"].messages < 1000
    assert kinds["batch"].bytes > 3 * 1000 * result.workload.final
    assert "batch_reminder" not in kinds
    assert simulate(scenario()).digest == result.digest


def test_block_max_bytes_limits_the_number_of_batches_and_the_oldest_go_first():
    pool = BatchedLanes(2, None)
    pool.deal([1, 2, 3, 4, 5, 6], 10, [0, 1])
    for lane, now_ns in ((1, 2), (0, 3), (1, 6), (0, 7)):
        pool.seal(lane, now_ns, 100)
    pool.stored[0] = [2, 2]
    payload = pool.payloads(0)(9, 4 * DIGEST_BYTES - 1, GENESIS)
    assert payload == LanePayload(0, 5, 3 * DIGEST_BYTES, ((0, 0, 2), (1, 0, 3)))
    assert pool.valid(payload, GENESIS, 6)
    parent = replace(GENESIS, payload=payload)
    assert pool.payloads(0)(9, 1000, parent) == LanePayload(5, 1, DIGEST_BYTES, ((0, 2, 1), (1, 3, 0)))
    assert not pool.valid(payload, parent, 9), "the same batches again"
    assert not pool.valid(LanePayload(0, 1, DIGEST_BYTES, ((0, 0, 1),)), GENESIS, 9), "half a batch"
    assert not pool.valid(LanePayload(0, 3, 2 * DIGEST_BYTES, ((0, 0, 3),)), GENESIS, 6), "not sealed yet"


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("protocol", WITH_LEADERS)
def test_loss_and_a_restart_lose_no_transaction_and_repeat_none(protocol):
    faults = '[{kind="loss",rate=0.2,target="all",window_s=[0,1]},{kind="crash",target="replica/2",window_s=[0.3,0.9]}]'
    witness = watch(f"consensus.protocol={protocol}", f"fault={faults}", "duration_s=4")
    assert_committed_once(witness, until_ms=2500)
    assert witness.sent["batch_request"]


def test_a_lost_last_batch_reaches_a_stable_leader_after_a_reminder(tmp_path):
    lost = 'fault=[{kind="outgoing_loss",rate=1,target="replica/1",window_s=[0.105,0.115]}]'
    witness = watch(*one_transaction(tmp_path), "consensus.protocol=pbft", lost, "duration_s=0.6")
    assert [target for _, _, target, _ in witness.sent["batch_reminder"]] == [0, 2, 3]
    assert_committed_once(witness, until_ms=600)


def test_a_batch_whose_author_has_crashed_is_fetched_from_the_leader(tmp_path):
    lost = '{kind="incoming_loss",rate=1,target="replica/3",window_s=[0.109,0.111]}'
    faults = f'fault=[{lost},{{kind="crash",target="replica/1",window_s=[0.115]}}]'
    witness = watch(*one_transaction(tmp_path), "consensus.protocol=pbft", faults, "duration_s=0.6")
    assert [(source, target) for _, source, target, _ in witness.sent["batch_request"]] == [(3, 0)]
    assert_committed_once(witness, until_ms=600, replicas=(0, 2, 3))


def test_a_replica_that_is_down_gets_no_transactions_and_later_fetches_each_batch_about_once():
    down = 'fault=[{kind="crash",target="replica/3",window_s=[0.2,1.7]}]'
    witness = watch("consensus.protocol=pbft", "workload.batches.max_bytes=1000", down, "duration_s=2.5")
    lane = witness.pool.lanes[3]
    assert lane.entered_by(1700 * MS) == lane.entered_by(200 * MS) > 0
    assert_committed_once(witness, until_ms=2200)
    missed = sum(200 * MS < at_ns + 10 * MS < 1700 * MS for times in witness.pool.sealed_ns for at_ns in times)
    assert missed > 3 * 2 * FETCH_WINDOW
    assert missed <= sum(target == 3 for _, _, target, _ in witness.sent["batch"]) < 1.2 * missed


@pytest.mark.validate
@pytest.mark.parametrize("loss", [0, 0.2])
def test_answers_that_wait_for_a_slow_uplink_are_not_requested_again_and_lost_ones_are(loss):
    """Replica 3 misses 15 batches of 100 kB from each peer, whose uplink needs several timeouts for one broadcast."""
    faults = '{kind="crash",target="replica/3",window_s=[0.5,8]}'
    faults += f',{{kind="incoming_loss",target="replica/3",rate={loss},window_s=[8,12]}}' * (loss > 0)
    load = "workload.transactions_per_s=6", "workload.transaction_bytes=100000", "workload.batches.max_bytes=100000"
    pace = "consensus.protocol=raft", "consensus.timeout_ms=20000", "consensus.parameters.block_interval_ms=500"
    links = "committee.0.uplink_mbps=6", f"network.transport.kind={'none' if loss else 'tcp'}"
    witness = watch("duration_s=25", f"fault=[{faults}]", *load, *pace, *links)
    assert_committed_once(witness, until_ms=15_000)
    missed = sum(500 * MS < at_ns < 7500 * MS for times in witness.pool.sealed_ns for at_ns in times)
    assert missed <= sum(target == 3 for _, _, target, _ in witness.sent["batch"]) < 2 * missed


def test_after_lost_requests_one_cut_answer_leads_to_all_other_batches():
    """Replica 3 misses ten batches from each peer. One batch per timeout would take over ten seconds."""
    faults = '{kind="crash",target="replica/3",window_s=[0.5,5]}'
    faults += ',{kind="outgoing_loss",target="replica/3",rate=1,window_s=[5,6.5]}'
    load = "workload.transactions_per_s=7", "workload.transaction_bytes=100000", "workload.batches.max_bytes=100000"
    pace = "consensus.protocol=raft", "consensus.delta_ms=500", "consensus.parameters.block_interval_ms=500"
    assert_committed_once(watch("duration_s=11", f"fault=[{faults}]", *load, *pace), until_ms=8000)


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize(
    "setting",
    [
        'fault=[{kind="byzantine",behaviour="equivocate",target="replica/1"}]',
        "network.dissemination=gossip",
        'fault=[{kind="byzantine",behaviour="twins",target="replica/1"}]',
        'fault=[{kind="duplicate",rate=0.5,target="all"}]',
        'committee=[{on="laboratory",count=3,weight=2},{on="laboratory",count=3}]',
        'network={model="uniform",delay_low_ms=0,delay_high_ms=20}',
        "network.dissemination=shreds",
        "compute.hash_us_per_mb=50000",
    ],
)
def test_all_checks_hold_beside_other_features(setting):
    result = simulate(scenario(setting))
    assert result.ok
    assert result.workload.final_share > 0.7


@pytest.mark.parametrize(
    ("setting", "key"),
    [
        ("consensus.protocol=mysticeti", "workload.batches: cannot be combined with mysticeti"),
        ("consensus.protocol=longest_chain", "workload.batches: .* needs a protocol with a quorum"),
        ("workload={block_bytes=1000,batches={}}", "leaves no transactions"),
        ("network.compact.enabled=true", "network.compact.enabled"),
        ("workload.block_max_bytes=31", "must be at least 32"),
        ('fault=[{kind="byzantine",behaviour="censor",target="replica/1"}]', "cannot leave single clients out"),
    ],
)
def test_what_cannot_go_with_batches_is_refused_by_key(setting, key):
    with pytest.raises(ScenarioError, match=key):
        scenario(setting)


def test_real_nodes_refuse_batches():
    with pytest.raises(ScenarioError, match=r"workload\.batches: exists in virtual time only"):
        check_for_nodes(scenario())


def test_each_kind_of_batch_message_has_its_own_connection():
    parcels = SealedBatch(0, 0), FetchedBatch(0, 0), Acknowledgement(1, 1), BatchRequest(1, 0, (0,))
    assert len({VOTES, BLOCKS, *map(lane_of, parcels)}) == 6
