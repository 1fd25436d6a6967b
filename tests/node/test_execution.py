"""The executor and its history, in a node's SQLite store: duplicates, and a crash after each step of a block."""

import shutil

import pytest

from quorbit.application import Reply, transaction_hash
from quorbit.consensus.messages import GENESIS, Block, Content, LanePayload
from quorbit.node.applications.execution import ApplicationError, Executor
from quorbit.node.applications.registry import ApplicationConfig
from quorbit.node.process.sqlite_store import SqliteStore
from quorbit.node.trace_observers import Trace
from tests.simulation.applications import Journal


def block(height, *transactions, time_ns=0):
    return Block(GENESIS.id, height, height, 0, LanePayload(0, 0, 0, (), Content(time_ns, transactions)))


@pytest.fixture
def start():
    stores = []

    def start(file, application=Journal):
        stores.append(SqliteStore(file))
        executor = Executor(0, ApplicationConfig(name="tests.simulation.applications:Journal"), stores[-1], Trace([]))
        executor.application = application
        executor.start(0)
        return executor

    yield start
    for store in stores:
        store.close()


def commit(executor, *blocks):
    for each in blocks:
        executor.history.append(each)
    executor.apply_through(executor.history.length, 0)


def after_sigkill(folder):
    """Copy a store's files as they are now, without the writes that its process has not committed."""
    return shutil.copytree(folder, folder / "copy") / "store"


def test_blocks_and_transactions_count_once_also_after_a_restart(start, tmp_path):
    executor, heard = start(tmp_path / "store"), []
    executor.listeners.append(heard.append)
    commit(executor, block(1, b"a", b"a", b"bad", time_ns=50), block(2, b"b", b"a", time_ns=20))
    assert [(each.block.time_ns, each.block.transactions) for each in heard] == [(50, (b"a", b"bad")), (51, (b"b",))]

    restarted = start(after_sigkill(tmp_path))
    assert (restarted.position, restarted.root) == (2, executor.root)
    assert [restarted.history.get(position) for position in (0, 1, 2, 3)] == [None, *heard, None]
    assert restarted.history.get(1).replies == (Reply(), Reply(7, "bad"))
    commit(restarted, block(2, b"b", b"a", time_ns=20), block(3, b"b", b"c"))
    assert (restarted.position, restarted.history.get(3).block.transactions) == (3, (b"c",))
    found = [restarted.history.find(transaction_hash(each)) for each in (b"bad", b"b", b"c", b"d")]
    assert found == [(1, 1), (2, 0), (3, 0), None]


@pytest.mark.parametrize(("step", "replayed"), [("apply", [2, 3]), ("before commit", [2, 3]), ("after commit", [3])])
def test_a_durable_application_replays_only_what_it_lacks(step, replayed, start, tmp_path):
    disk, applied = {"last": (0, 0)}, []

    class Durable(Journal):
        dies_at = step

        def last_position(self):
            self.last = disk["last"]
            return self.last[0]

        def apply(self, block):
            applied.append(block.position)
            replies = super().apply(block)
            self.pass_step("apply")
            return replies

        def commit(self):
            self.pass_step("before commit")
            disk["last"] = self.last
            self.pass_step("after commit")

        def pass_step(self, name):
            if (name, self.last[0]) == (self.dies_at, 2):
                raise RuntimeError("killed")

    with pytest.raises(ApplicationError, match="killed"):
        commit(start(tmp_path / "store", Durable), block(1, b"a"), block(2, b"b"), block(3, b"c"))
    applied.clear()
    Durable.dies_at = None
    restarted = start(after_sigkill(tmp_path), Durable)
    assert applied == replayed
    assert [restarted.history.get(position).replies for position in (1, 2, 3)] == [(Reply(),)] * 3


def test_an_application_that_counts_a_block_before_its_commit_is_refused(start, tmp_path):
    class Eager(Journal):
        def last_position(self):
            return 2

    executor = start(tmp_path / "store")
    executor.history.append(block(1, b"a"))
    executor.history.append(block(2, b"b"))
    executor.apply_through(1, 0)
    with pytest.raises(ApplicationError, match="returned 2, but that block was never committed to the application"):
        start(after_sigkill(tmp_path), Eager)


def test_a_log_that_cannot_be_stored_is_blamed_on_the_application(start, tmp_path):
    class Echo(Journal):
        def apply(self, block):
            return [Reply(1, each.decode(errors="surrogateescape")) for each in block.transactions]

    executor = start(tmp_path / "store", Echo)
    commit(executor, block(1, "é😀".encode()))
    with pytest.raises(ApplicationError, match=r"apply\(position 2\).*not a list with one Reply"):
        commit(executor, block(2, b"\xff"))


def test_blocks_that_differ_only_in_their_content_have_different_ids():
    blocks = block(1), block(1, b""), block(1, b"ab"), block(1, b"a", b"b"), block(1, b"ab", time_ns=1)
    assert len({each.id for each in blocks}) == len(blocks)


def test_a_query_cannot_stop_the_replica(start, tmp_path):
    executor = start(tmp_path / "store")
    failure = executor.query("", b"")
    assert (failure.code, "ZeroDivisionError" in failure.log, executor.handling) == (1, True, None)
    assert executor.query("", b"x") == Reply(data=b"0")
    executor.stop()
    assert executor.query("", b"x") == Reply(1, "the replica is down")
