"""No submission is ordered twice: the check, and the rule of the DAG protocols that it guards."""

from copy import replace

import pytest

from quorbit import simulate
from quorbit.checks.transaction_uniqueness import TransactionUniqueness
from quorbit.consensus.effects import Broadcast, SetTimer
from quorbit.consensus.messages import GENESIS, Block, LanePayload, Payload
from quorbit.consensus.ordered_transactions import OrderedTransactions
from quorbit.consensus.protocols.autobahn import Autobahn
from quorbit.consensus.protocols.autobahn_messages import Car
from quorbit.consensus.protocols.mysticeti import Mysticeti, Vertex
from quorbit.measure.dag_as_chain import as_child_of
from tests.ideal import make_scenario
from tests.simulation.runs import crash, failed
from tests.simulation.test_epochs import LABORATORY

LIAR = 1
FORK_NS = 150_000_000


def block_with(*spans, view=1):
    count = sum(count for _, _, count in spans)
    return Block(GENESIS.id, 1, view, 0, LanePayload(0, count, count, spans))


def verdict_on(*branches):
    """Commit each list of blocks as one branch from genesis."""
    check = TransactionUniqueness()
    for replica, branch in enumerate(branches):
        last = GENESIS
        for block in branch:
            check.committed(0, replica, last := as_child_of(last, block))
    return check.verdict()


@pytest.mark.parametrize(
    ("second", "ok"),
    [
        *[(span, True) for span in [(0, 10, 5), (0, 0, 5), (1, 5, 5), (0, 7, 0)]],
        *[(span, False) for span in [(0, 5, 5), (0, 9, 5), (0, 0, 6), (0, 6, 1), (0, 0, 20)]],
    ],
)
def test_any_overlap_within_a_lane_fails(second, ok):
    assert verdict_on([block_with((0, 5, 5)), block_with(second, view=2)]).ok == ok


def test_one_block_at_two_heights_fails():
    block = replace(block_with(), payload=Payload(0, 3, 3))
    assert verdict_on([block, block]).violations == (
        "replica 0 committed height 2, in which replica 0 repeats transactions of height 1",
    )


def test_each_branch_is_judged_by_itself():
    first, rival, later = block_with((0, 0, 5)), block_with((0, 0, 9), view=2), block_with((0, 5, 5), view=3)
    assert verdict_on([first], [rival], [first, later]).ok
    assert not verdict_on([first], [block_with(view=4)], [first, block_with((0, 4, 1))]).ok


def test_a_transaction_counts_once_for_all_replicas_and_empty_blocks_prove_nothing():
    assert verdict_on(*[[block_with((0, 0, 5))]] * 3).detail == "5 committed transactions"
    assert not verdict_on([block_with()]).applies


def test_a_skipped_block_uses_up_none_of_its_lanes():
    ordered = OrderedTransactions()
    blocks = [((4, 0, 5),), ((0, 0, 3), (4, 4, 2)), ((0, 0, 3), (4, 0, 0)), ((4, 5, 1),), ((4, 5, 1),)]
    assert [ordered.admit(block_with(*spans)) for spans in blocks] == [True, False, True, True, False]


class StartsAgain(Mysticeti):
    """The liar lists its own previous vertex last, so that each of its blocks is a child of genesis."""

    def _make_for(self, number):
        if self.me != LIAR or self._last is None:
            return super()._make_for(number)
        before = [vertices[0] for author, vertices in self.graph.at(number - 1).items() if author != self.me]
        block = Block(GENESIS.id, 1, number, self.me, self.payload_for(GENESIS))
        self._last = Vertex(block, tuple(each.name for each in (*before, self._last)))
        return self.emit(Broadcast(self._last))


class ForksItsLane(Autobahn):
    """The liar sends two replicas a batch with its transactions, and continues from an empty one."""

    next_ns = FORK_NS

    def _grow(self):
        if self.me == LIAR and self.now_ns < self.next_ns:
            self.emit(SetTimer("lane", self.next_ns - self.now_ns))
        else:
            super()._grow()

    def _send_last(self):
        if self.me != LIAR or self._repeats:
            return super()._send_last()
        full, self.next_ns = self._last, self.now_ns + FORK_NS
        self._last = Car(replace(full.block, payload=full.block.payload.emptied()), full.before)
        return self.emit(Broadcast(full, (0, 2)), Broadcast(self._last, (1, 3)), SetTimer("lane", FORK_NS))


def attacked_by(protocol, *faults):
    marked = {"kind": "byzantine", "behaviour": "slow", "delay_ms": 0.001, "target": f"replica/{LIAR}"}
    changes = {"committee.0.count": 4, "consensus.protocol": protocol.facts.name, "fault": [marked, *faults]}
    changes |= {"workload.transactions_per_s": 400, "duration_s": 1.2}
    return simulate(make_scenario(LABORATORY, set=changes), protocol=protocol)


@pytest.mark.parametrize("protocol", [StartsAgain, ForksItsLane])
def test_the_check_fails_unless_the_protocol_skips_what_is_ordered(protocol, monkeypatch):
    result = attacked_by(protocol, crash(3, 0.9, 0.95))
    assert not failed(result)
    assert 0 < result.workload.final < result.workload.submitted
    monkeypatch.setattr(OrderedTransactions, "admit", lambda self, block: True)
    assert failed(attacked_by(protocol)) == {"transaction uniqueness"}


@pytest.mark.validate
def test_a_failed_run_is_stored_with_its_cause_although_some_blocks_have_no_place_yet(monkeypatch, tmp_path):
    monkeypatch.setattr(OrderedTransactions, "admit", lambda self, block: True)
    attacked_by(StartsAgain).write(tmp_path / "run")
    assert "repeats transactions" in (tmp_path / "run" / "result.json").read_text(encoding="utf-8")
