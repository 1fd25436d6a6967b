"""Derives from block arrival times when each miner adopts and commits each block, and reports this to the observers.

A miner adopts a block when the block becomes the head of its chain. Observers get the same information, in the same
order, as in an event-by-event simulation. There are two shortcuts:

- Arrivals are passed to the block log and the trace hash as whole arrays.
- The safety checks see only enough replicas to cover every step from one chain head to the next.
"""

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

import numpy as np
import numpy.typing as npt

from quorbit.checks.observers import Watch
from quorbit.consensus.messages import GENESIS
from quorbit.consensus.types import ReplicaId
from quorbit.measure.block_log import NOT_YET
from quorbit.measure.digest import pack_block_events
from quorbit.measure.message_recorder import ListeningRecorder
from quorbit.network.arrays import FAR_NS, BoolArray, IntArray
from quorbit.virtual.batched_mining.arrival_table import ArrivalTable
from quorbit.virtual.batched_mining.mined_blocks import MinedBlock

_DIGEST_CHUNK: Final = 50_000
"""Number of arrivals that are added to the digest in one chunk."""


class Commits(NamedTuple):
    """A table of commits in chronological order. Each field is an integer array with one entry per commit."""

    by: IntArray
    """Index, in the sequence of all arrivals, of the arrival that causes each commit."""
    row: IntArray
    replica: IntArray


class Replay:
    """Reconstructs the events of a longest-chain run from the table of when each block reached each miner."""

    def __init__(self, known: ArrivalTable, done_ns: IntArray, confirmations: int, end_ns: int) -> None:
        """Work out when each miner switches to a new chain head and commits blocks.

        `known` says when each block reaches each miner. `done_ns[block, miner]` is when the miner has finished
        processing that block.
        """
        self._known = known
        self._n = done_ns.shape[1]
        self._height = np.array([block.height for block in known.blocks], np.int64)
        self._parent = np.array(known.parents, np.int64)
        self._confirmations = confirmations
        self._end_ns = end_ns
        joined_ns, by = np.stack(known.joined_ns), np.stack(known.by)
        self.held_ns = np.where(joined_ns <= end_ns, np.take_along_axis(done_ns, by, axis=0), FAR_NS)
        cells = np.flatnonzero(joined_ns <= end_ns)
        self._row, self._replica = self._in_order(cells, joined_ns, by)
        """The block and the replica of each arrival, in the order in which they happen."""
        self._place = np.full(joined_ns.shape, FAR_NS)
        """Index of each arrival in the sequence of all arrivals, int64[blocks, replicas]."""
        self._place[self._row, self._replica] = np.arange(len(cells))
        self._ids = np.frombuffer(b"".join(block.id for block in known.blocks), "V32")
        self._adopted = self._adopt()
        self._kept = self._prefer_own_blocks()
        """Like `_adopted`, but each miner's last head at each height."""
        self._commits, self._undone = self._commit()

    def _in_order(self, cells: IntArray, joined_ns: IntArray, by: IntArray) -> tuple[IntArray, IntArray]:
        cells = cells[np.argsort(joined_ns.ravel()[cells], kind="stable")]
        row, replica = np.divmod(cells, self._n)
        at_ns = joined_ns[row, replica]
        if (at_ns[1:] == at_ns[:-1]).any():
            turns = np.stack(self._known.turns)[by[row, replica], replica]
            order = np.lexsort((self._height[row], replica, turns, at_ns))
            row, replica = row[order], replica[order]
            self._sort_orphans(row, replica, by)
        return row, replica

    def _sort_orphans(self, row: IntArray, replica: IntArray, by: IntArray) -> None:
        """Sort blocks that had to wait for a missing ancestor into the order in which their miners accept them.

        Entry i is the block `row[i]` at the miner `replica[i]`; `row` is sorted in place. `by[block, miner]` is the
        awaited ancestor.
        """
        # Only blocks of equal height that waited for the same ancestor at the same replica compete with each other.
        cause, height = by[row, replica], self._height[row]
        follows = (cause[1:] == cause[:-1]) & (replica[1:] == replica[:-1]) & (height[1:] == height[:-1])
        alike = np.split(np.arange(len(row)), np.flatnonzero(~follows) + 1) if follows.any() else []
        for places in alike:
            if len(places) > 1:
                miner = int(replica[places[0]])
                row[places] = sorted(row[places].tolist(), key=lambda each: self._known.order(each, miner))

    def _adopt(self) -> IntArray:
        """Return which block each miner first takes as its chain head at each height, indexed [height, miner].

        Blocks are numbered in mining order. An entry is -1 if the miner's head was never at that height.
        """
        by_height = np.split(np.argsort(self._height, kind="stable"), np.cumsum(np.bincount(self._height))[:-1])
        adopted = np.full((len(by_height), self._n), -1)
        for height, rows in enumerate(by_height[1:], 1):
            places = self._place[rows]
            adopted[height] = np.where(places.min(axis=0) < FAR_NS, rows[places.argmin(axis=0)], -1)
        return adopted

    def _prefer_own_blocks(self) -> IntArray:
        """Return `_adopted` after miners have switched to blocks that they found while they were checking a rival."""
        kept = self._adopted.copy()
        for row, block in enumerate(self._known.blocks):
            miner = block.proposer
            above = self._adopted[block.height + 1, miner] if block.height + 1 < len(kept) else -1
            if above < 0 or self._place[row, miner] < self._place[above, miner]:
                kept[block.height, miner] = row
        return kept

    def _new_heads(self, lowest: int) -> Iterator[IntArray]:
        """Yield the miners' successive heads from the height `lowest` on, with -1 for a miner that keeps its head."""
        for first, last in zip(self._adopted[lowest:], self._kept[lowest:], strict=True):
            yield first
            if (first != last).any():
                yield np.where(first != last, last, -1)

    def _adopts(self, row: IntArray, replica: IntArray) -> BoolArray:
        """Return for each of these arrivals whether its block becomes the miner's head."""
        height = self._height[row]
        adopts: BoolArray = (self._adopted[height, replica] == row) | (self._kept[height, replica] == row)
        return adopts

    def _commit(self) -> tuple[Commits, set[int]]:
        """Return all commits, and the set of replicas that reversed a commit."""
        deep = np.arange(len(self._parent))
        for _ in range(self._confirmations - 1):
            deep = np.where(deep >= 0, self._parent[deep], -1)
        final, replicas = np.full(self._n, -1), np.arange(self._n)
        found: list[tuple[IntArray, IntArray, IntArray]] = []
        undone: set[int] = set()
        for tips in self._new_heads(self._confirmations):
            ready = replicas[tips >= 0]
            fresh, by = deep[tips[ready]], self._place[tips[ready], ready]
            straight = self._parent[fresh] == final[ready]
            for replica, row, place in zip(*(each[~straight].tolist() for each in (ready, fresh, by)), strict=True):
                path = self._path(row, int(final[replica]))
                found.append((np.full(len(path), place), np.array(path, np.int64), np.full(len(path), replica)))
                undone.add(replica)
            found.append((by[straight], fresh[straight], ready[straight]))
            final[ready] = fresh
        by, row, replica = (np.concatenate(each) for each in zip(*found, strict=True)) if found else [deep[:0]] * 3
        order = np.argsort(by, kind="stable")
        return Commits(by[order], row[order], replica[order]), undone

    def _path(self, row: int, final: int) -> list[int]:
        """Return the blocks, oldest first, that a miner commits when its last committed block changes from `final` to
        `row`.

        Blocks are numbered in mining order.
        """
        # The list starts just above the two blocks' common ancestor and ends with `row`.
        path = []
        while row != final:
            if final < 0 or (row >= 0 and self._height[row] >= self._height[final]):
                path.append(row)
                row = int(self._parent[row])
            else:
                final = int(self._parent[final])
        return path[::-1]

    # Reporting to observers

    def tell(self, watch: Watch, mined_blocks: Sequence[MinedBlock]) -> None:
        """Report the run's reconstructed events to all observers in `watch`."""
        self._report_in_order(watch, mined_blocks)
        committed_ns = np.full_like(self.held_ns, FAR_NS)
        commits = self._commits
        at_ns = self.held_ns[self._row[commits.by], commits.replica]
        np.minimum.at(committed_ns, (commits.row, commits.replica), at_ns)
        held_ns = self.held_ns.copy()
        for row, mined_block in enumerate(mined_blocks):  # a proposer has a block before it has signed it
            held_ns[row, mined_block.envelope.sender] = mined_block.found_ns
        watch.block_log.set_all_times(*(np.where(each < FAR_NS, each, NOT_YET) for each in (held_ns, committed_ns)))
        self._report_to_checks(watch)
        heads = self._kept[(self._adopted >= 0).sum(axis=0), np.arange(self._n)].tolist()
        watch.block_log.tips = [GENESIS if row < 0 else self._known.blocks[row] for row in heads]
        if isinstance(watch.recorder, ListeningRecorder):
            for came_ns, mined_block in zip(self._known.came_ns, mined_blocks, strict=True):
                watch.recorder.received_by_all(
                    mined_block.envelope, np.where(came_ns <= self._end_ns, came_ns, NOT_YET)
                )

    def _report_in_order(self, watch: Watch, mined_blocks: Sequence[MinedBlock]) -> None:
        observers = watch.observers()
        own = [int(self._place[row, mined_block.envelope.sender]) for row, mined_block in enumerate(mined_blocks)]
        mined = iter([*zip(own, mined_blocks, strict=True), (FAR_NS, None)])
        next_place, mined_block = next(mined)
        for begin in range(0, len(self._row), _DIGEST_CHUNK):
            end = min(begin + _DIGEST_CHUNK, len(self._row))
            records, first = self._records(begin, end)
            written = 0
            while next_place < end and mined_block is not None:
                before = int(first[next_place - begin])
                watch.digest.add(records[written:before].tobytes())
                written = before
                mined_block.tell(observers)
                next_place, mined_block = next(mined)
            watch.digest.add(records[written:].tobytes())

    def _records(self, begin: int, end: int) -> tuple[npt.NDArray[np.void], IntArray]:
        """Encode the events caused by the block arrivals `begin` to `end - 1` as binary records, for the run's hash.

        Returns the records, and the index of each arrival's first record.
        """
        # Each arrival gives one record, plus one for each commit or change of chain head that it causes.
        row, replica, commits = self._row[begin:end], self._replica[begin:end], self._commits
        some = slice(*np.searchsorted(commits.by, (begin, end)).tolist())
        by = commits.by[some] - begin
        adopts = self._adopts(row, replica)
        count = 1 + adopts + np.bincount(by, minlength=len(row))
        first = np.cumsum(count) - count
        events = np.full(int(count.sum()), b"h")
        blocks, which = np.repeat(row, count), np.repeat(np.arange(len(row)), count)
        events[first[adopts] + 1] = b"a"
        places = first[by] + 2 + np.arange(len(by)) - np.searchsorted(by, by)
        events[places], blocks[places] = b"c", commits.row[some]
        at_ns = self.held_ns[row, replica]
        return pack_block_events(events, at_ns[which], replica[which], self._ids[blocks]), first

    def _report_to_checks(self, watch: Watch) -> None:
        """Report replicas' changes of chain head and their commits to the safety checks.

        What a replica commits depends only on its old and its new head. For each such pair, the first replica that has
        it is reported, with its whole history. So is every replica that reversed a commit, or had two heads of one
        height.
        """
        steps = self._kept[:-1] * (len(self._parent) + 1) + self._adopted[1:]
        height, other = np.nonzero(steps != steps[:, :1])
        _, ones = np.unique(steps[height, other], return_index=True)
        shown = (self._kept != self._adopted).any(axis=0)
        shown[[0, *other[ones].tolist(), *self._undone]] = True
        places, commits = np.flatnonzero(shown[self._replica]), self._commits
        places = places[self._adopts(self._row[places], self._replica[places])]
        first, last = (np.searchsorted(commits.by, places, side=side) for side in ("left", "right"))
        count = 0
        for place, begin, end in zip(places.tolist(), first.tolist(), last.tolist(), strict=True):
            row, replica = int(self._row[place]), ReplicaId(int(self._replica[place]))
            at_ns = int(self.held_ns[row, replica])
            for observer in (watch.block_log, *watch.checks):
                observer.adopted(at_ns, replica, self._known.blocks[row])
            for committed in commits.row[begin:end].tolist():
                for check in watch.checks:
                    check.committed(at_ns, replica, self._known.blocks[committed])
            count += end - begin
        for check in watch.checks:
            check.commits_alike(len(commits.by) - count)
