"""A new voter's application gets its state from the snapshot that an old voter sends."""

from copy import replace
from hashlib import sha256

import msgspec
import pytest

from quorbit import ScenarioError, simulate
from quorbit.application import Application, Reply
from quorbit.consensus.epochs.false_states import near_copies
from quorbit.consensus.epochs.participant import Participant
from quorbit.node.applications.execution import ApplicationError, Executor
from quorbit.node.applications.history import StateTransfer
from quorbit.node.applications.ledger import Account, Ledger
from tests.ideal import make_scenario
from tests.simulation.runs import failed
from tests.simulation.test_epochs import LABORATORY, crash, from_file, run


class Forgetful(Ledger):
    def restore(self, snapshot, position):
        pass


class WithoutSnapshots(Application):
    def apply(self, block):
        return [Reply() for _ in block.transactions]

    def state_root(self):
        return b""


class ReturnsText(Ledger):
    def snapshot(self):
        return "state"


class InOwnOrder(Ledger):
    """Its snapshots differ between replicas."""

    def snapshot(self):
        return bytes([self.context.replica]) + super().snapshot()

    def restore(self, snapshot, position):
        super().restore(snapshot[1:], position)


class Repeating(Ledger):
    """Its clients submit the same five transfers again and again."""

    @classmethod
    def generate(cls, parameters, client, number, size_bytes, rng):
        return super().generate(parameters, client, number % 5, size_bytes, type(rng)(0))


class AmbiguousRoot(Ledger):
    """Its root does not show where an address ends, and it restores any address."""

    def state_root(self):
        entries = sorted(address + account.encode() for address, account in self._accounts.items())
        return sha256(b"".join(entries)).digest()

    def restore(self, snapshot, position):
        self._accounts = {address: Account.decode(each) for address, each in msgspec.msgpack.decode(snapshot).items()}


class CountsBlocks(Ledger):
    """Queries read a counter that neither its root nor its snapshot has."""

    blocks = 0

    def apply(self, block):
        self.blocks += 1
        return super().apply(block)

    def query(self, path, data):
        return Reply(data=b"%d" % self.blocks)


class ListsNoQueries(CountsBlocks):
    sample_queries = Application.sample_queries


class ListsTexts(Ledger):
    def sample_queries(self):
        return [("balance", "alice")]


def two_committees(tmp_path, application="Ledger", **epochs):
    changes = from_file(tmp_path, range(4), range(4, 8), **epochs)
    client = [{"at": "lab/7", "transactions_per_s": 30}]
    return changes | {"application": {"name": f"{__name__}:{application}"}, "client": client, "duration_s": 1.3}


def test_a_new_voter_restores_a_snapshot_and_does_not_apply_the_blocks_before_it(tmp_path, monkeypatch):
    calls = []
    for name, method in (("apply", Ledger.apply), ("restore", Ledger.restore)):

        def spy(self, *arguments, name=name, method=method):
            if self.context.replica == 5:
                calls.append((name, getattr(arguments[-1], "position", arguments[-1])))
            return method(self, *arguments)

        monkeypatch.setattr(Ledger, name, spy)
    run(two_committees(tmp_path))
    (name, restored), *later = calls
    assert name == "restore"
    assert restored > 5
    assert later == [("apply", position) for position in range(restored + 1, restored + 1 + len(later))]
    assert len(later) > 5


def test_a_wrong_restore_fails_the_check_of_state_roots(tmp_path):
    result = simulate(make_scenario(LABORATORY, set=two_committees(tmp_path, "Forgetful")))
    assert "from a snapshot; restore() must rebuild all state" in result.safety.violations[0]


def test_new_voters_refuse_transactions_that_were_committed_before_their_snapshot(tmp_path):
    result = run(two_committees(tmp_path, "Repeating"))
    assert (result.application.succeeded, result.application.failed) == (5, {})
    assert set(result.workload.dropped) == {"duplicate"}


def test_an_application_without_snapshots_is_refused_with_the_methods_to_add(tmp_path):
    with pytest.raises(ScenarioError, match=r"application.name.*add snapshot\(self\) -> bytes and restore\(self, "):
        make_scenario(LABORATORY, set=two_committees(tmp_path, "WithoutSnapshots"))


def test_an_invalid_snapshot_is_blamed_on_the_application(tmp_path):
    with pytest.raises(ApplicationError, match=r"^application .*snapshot at .*returned 'state', which is not bytes"):
        run(two_committees(tmp_path, "ReturnsText"))


LIAR = {"kind": "byzantine", "behaviour": "equivocate", "target": "replica/1"}


@pytest.mark.validate
@pytest.mark.parametrize(
    "faults",
    [[crash(5, 0.7, 0.9)], [crash(5, 0.3, 1.2)], [crash(2, 0.4, 2.0)], [LIAR]],
    ids=["restart after the snapshot", "down during the handover", "old voter returns", "Byzantine old voter"],
)
def test_every_voter_reaches_the_state_despite_faults(tmp_path, monkeypatch, faults):
    reached, apply = {}, Ledger.apply

    def spy(self, block):
        reached[self.context.replica] = block.position
        return apply(self, block)

    monkeypatch.setattr(Ledger, "apply", spy)
    result = run(two_committees(tmp_path) | {"fault": faults, "duration_s": 3.19})
    assert result.epochs.handovers == 3
    assert all(reached[host] >= result.application.position - 3 for host in range(4, 8))
    assert result.application.position == result.consensus.committed_blocks
    assert not result.application.failed


@pytest.mark.parametrize("changes", [{}, {"follower": [{"on": "laboratory", "count": 1}]}], ids=["alone", "followers"])
def test_snapshots_need_not_have_equal_bytes(tmp_path, changes):
    result = run(two_committees(tmp_path, "InOwnOrder") | changes)
    assert result.epochs.handovers == 1


def test_false_states_are_rejected_whether_requested_or_not(tmp_path, monkeypatch):
    receive, reasons = Participant.receive, set()

    def spy(self, *event):
        effects = receive(self, *event)
        reasons.update(each.reason.name for each in effects if hasattr(each, "reason"))
        return effects

    monkeypatch.setattr(Participant, "receive", spy)
    result = run(two_committees(tmp_path) | {"fault": [LIAR | {"behaviour": "forge_content"}], "duration_s": 1.5})
    assert reasons == {"UNREQUESTED", "WRONG_STATE"}
    assert result.epochs.handovers == 1
    assert result.application.position == result.consensus.committed_blocks


@pytest.mark.parametrize(
    "change",
    [{"position": 10**9}, {"hashes": b""}, {"time_ns": 1}, {"snapshot": b"\x80"}, {"snapshot": b"\xc1"}, None],
    ids=str,
)
def test_a_changed_state_is_refused_and_leaves_the_application_as_it_was(tmp_path, monkeypatch, change):
    adopt, outcomes = Executor.adopt, []

    def forge_first(self, state, state_hash, now_ns):
        true, root = msgspec.msgpack.decode(state, type=StateTransfer), self._instance.state_root()
        forged = b"\xc1" if change is None else msgspec.msgpack.encode(replace(true, **change))
        outcomes.append((adopt(self, forged, state_hash, now_ns), self._instance.state_root() == root))
        return adopt(self, state, state_hash, now_ns)

    monkeypatch.setattr(Executor, "adopt", forge_first)
    run(two_committees(tmp_path) | {"duration_s": 0.85})
    assert set(outcomes) == {(False, True)}


def test_a_state_at_another_position_than_the_chains_fails_the_check_of_state_roots(tmp_path, monkeypatch):
    export = Executor.snapshot

    def claim_later_blocks(self, position, now_ns):
        state = msgspec.msgpack.decode(export(self, position, now_ns), type=StateTransfer)
        return msgspec.msgpack.encode(replace(state, position=10**9))

    monkeypatch.setattr(Executor, "snapshot", claim_later_blocks)
    monkeypatch.setattr(Executor, "adopt", lambda *_: True)
    result = simulate(make_scenario(LABORATORY, set=two_committees(tmp_path) | {"duration_s": 0.85}))
    assert "restored a state at position 1000000000, but its block is at position" in result.safety.violations[0]


def restored_states(result):
    return next(check for check in result.safety.checks if check.name == "restored states")


def handover(tmp_path, application, **changes):
    return simulate(
        make_scenario(LABORATORY, set=two_committees(tmp_path, application) | {"duration_s": 0.85} | changes)
    )


def test_a_restored_state_with_the_true_root_must_also_give_the_true_answers(tmp_path):
    result = handover(tmp_path, "CountsBlocks")
    assert failed(result) == {"restored states"}
    assert "answers the sample queries differently than replica" in result.safety.violations[0]


def test_without_sample_queries_restored_states_have_not_passed(tmp_path):
    check = restored_states(handover(tmp_path, "ListsNoQueries"))
    assert (check.applies, check.detail) == (
        False,
        "not applicable: the application's sample_queries() gave no queries",
    )


def test_invalid_sample_queries_are_blamed_on_the_application(tmp_path):
    with pytest.raises(ApplicationError, match=r"sample_queries at .* not a list of pairs of a path \(str\)"):
        handover(tmp_path, "ListsTexts")


@pytest.mark.parametrize(("application", "fails"), [("AmbiguousRoot", {"restored states"}), ("Ledger", set())])
def test_a_forger_starts_from_the_true_state_and_finds_an_ambiguous_root(tmp_path, application, fails):
    result = handover(tmp_path, application, fault=[LIAR | {"behaviour": "forge_content"}], duration_s=1.0)
    assert failed(result) - {"state roots"} == fails
    assert restored_states(result).applies
    assert result.ok == (not fails)


@pytest.mark.parametrize("codec", [msgspec.msgpack, msgspec.json])
def test_near_copies_reach_into_an_encoded_snapshot(codec):
    true = {"ab": "cd", "count": 2**64 - 1, "flags": [True, None, 0.5]}
    copies = [codec.decode(each) for each in [*near_copies(codec.encode(true))][:-4]]
    assert true not in copies
    assert {"abc": "d", "count": 2**64 - 1, "flags": [True, None, 0.5]} in copies
    assert true | {"flags": [False, None, 0.5]} in copies
