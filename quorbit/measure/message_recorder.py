"""Records the messages of a sample of blocks, and all view changes, crashes and restarts, for later inspection.

A run has too many messages to keep them all. Blocks are sampled up to a size limit, in this order: the slowest block,
the median block, the first block, blocks with a view change, and blocks spread over the run. Messages outside the
sample can be obtained by repeating the run.
"""

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

import numpy as np
import numpy.typing as npt
lazy import pyarrow
lazy import pyarrow as pa

from quorbit.consensus.messages import GENESIS, Message, number_in
from quorbit.consensus.types import ReplicaId, View
from quorbit.measure.block_log import NOT_YET, BlockLog
from quorbit.measure.result_structs import ReportPart
from quorbit.network.arrays import NEVER_NS, BoolArray, IntArray
from quorbit.network.bus import Directions
from quorbit.node.trace_observers import Observer
from quorbit.node.wire import Envelope

MAX_STORED: Final = 50_000
"""Maximum number of messages stored in a result, counted once per receiver."""
MAX_BUFFERED: Final = 500_000
"""Maximum number of messages buffered during a run, before the sample of blocks is known. A vote to a single replica
takes 1 kB of memory."""
MAX_RECORDED_REPLICAS: Final = 60
"""Maximum number of replicas whose messages are recorded. A message diagram with more lanes is unreadable."""
_NOTHING: Final = np.zeros(0, dtype=np.int64)
_WINDOW_FACTOR: Final = 3
"""A block's messages are recorded for at most this multiple of its finality time. The limit is needed because a replica
that was down may commit the block much later."""


class KeptMessages(ReportPart, frozen=True, kw_only=True):
    """Describes the sample of messages in a result's table `messages`."""

    messages: int
    """Number of messages in the table, one for each receiver."""
    of: int
    """Number of messages of the whole run. `quorbit trace` repeats the run to get the others."""
    blocks: int
    """Number of blocks for which the table has all messages from proposal to finality."""
    replicas: int
    """Number of replicas whose messages are in the table. Committees of more than 60 replicas are sampled."""


class Disturbance(NamedTuple):
    """A view change, crash or restart of a replica."""

    at_ns: int
    event: str
    replica: int
    view: int | None = None


class SeatedEnvelope(Envelope):
    """A sent message whose sender and receiver are given as positions in one epoch's committee, not as host numbers.

    `wrapped` is the envelope as it was really sent. `voters` maps each position to its host number.
    """

    __slots__ = ("voters", "wrapped")

    def __init__(
        self, wrapped: Envelope, message: Message, sender: ReplicaId, to: ReplicaId | None, voters: IntArray
    ) -> None:
        self.wrapped, self.voters, self.message, self.sender, self.to = wrapped, voters, message, sender, to
        self.size_bytes, self.second_copy = wrapped.size_bytes, wrapped.second_copy


class Sent(NamedTuple):
    """A recorded message with its receivers (`targets`) and its scheduled arrival time at each of them (`due_ns`)."""

    now_ns: int
    taken_ns: int
    envelope: Envelope
    targets: IntArray
    due_ns: IntArray

    def hosts(self, replicas: Any) -> Any:
        """Return the host number of a replica that this message names, or the host numbers of an array of `replicas`.

        A conversion is needed only in runs with changing committees, whose messages name replicas by committee
        position.
        """
        return self.envelope.voters[replicas] if isinstance(self.envelope, SeatedEnvelope) else replicas


class Recorder(Observer):
    """An observer that records a sample of messages, and all view changes, crashes and restarts."""

    def __init__(self, block_log: BlockLog, *, mined: bool) -> None:
        """Create a recorder for the messages of the blocks in `block_log`.

        Recording for a block ends once all replicas have committed it. In a mining protocol (`mined`), it ends once all
        have received it.
        """
        n = block_log.n
        self.disturbances: list[Disturbance] = []
        self.block_log = block_log
        self._mined = mined
        self._directions = Directions(n)
        self._sent: list[Sent] = []
        self._messages = 0
        self._held = 0
        self._most_held = MAX_BUFFERED
        self._lanes: BoolArray | None = None
        """The sample of replicas whose messages are recorded, bool[replicas]; None if all replicas are recorded."""
        if n > MAX_RECORDED_REPLICAS:
            self._lanes = np.zeros(n, dtype=np.bool_)
            self._lanes[np.arange(MAX_RECORDED_REPLICAS) * n // MAX_RECORDED_REPLICAS] = True

    # Events

    def sent(self, now_ns: int, envelope: Envelope, due_ns: IntArray, taken_ns: int) -> None:
        self._messages += len(due_ns)
        targets = self._directions.targets(envelope.sender, envelope.to)
        if self._lanes is not None:
            # Record broadcast proposals from any sender, and a sampled replica's unicasts, which go to its leader.
            if not self._lanes[envelope.sender] and (envelope.to is not None or envelope.message.proposes() is None):
                return
            if envelope.to is None:
                shown = self._lanes[targets]
                targets, due_ns = targets[shown], due_ns[shown]
        self._buffer(Sent(now_ns, taken_ns, envelope, targets, due_ns))

    def foresee(self, envelope: Envelope, due_ns: IntArray) -> None:
        """Do nothing. A subclass learns here the arrival times of a broadcast that `sent` reported without them."""

    def entered(self, now_ns: int, replica: ReplicaId, view: View, timed_out: bool) -> None:
        if timed_out:
            self.disturbances.append(Disturbance(now_ns, "view change", replica, view))

    def stopped(self, now_ns: int, replica: ReplicaId) -> None:
        self.disturbances.append(Disturbance(now_ns, "crash", replica))

    def restarted(self, now_ns: int, replica: ReplicaId) -> None:
        self.disturbances.append(Disturbance(now_ns, "restart", replica))

    def _buffer(self, sent: Sent) -> None:
        self._sent.append(sent)
        self._held += len(sent.targets)
        if self._held > self._most_held:
            self._evict()

    # The recorded sample

    def messages(self) -> tuple[pyarrow.Table, IntArray]:
        """Return the sampled messages as a table with one row per message and receiver.

        Also return the block log rows of the blocks whose messages are all in that table.
        """
        kept, rows = self._select_sample(MAX_STORED)
        sent = [each for each, stays in zip(self._sent, kept.tolist(), strict=True) if stays]
        copies = [len(each.targets) for each in sent]
        kinds = [each.envelope.message.kind for each in sent]
        names = sorted(set(kinds))
        subjects = [self._view_and_block_row(each.envelope.message) for each in sent]

        def column(values: Sequence[int], kind: type[np.signedinteger]) -> npt.NDArray[np.signedinteger]:
            return np.repeat(np.array(values, dtype=kind), copies)

        def known(values: Sequence[int]) -> pyarrow.Array:
            found = column(values, np.int64)
            return pa.array(found, mask=found < 0)

        due_ns = np.concatenate([_NOTHING, *(self._arrivals_ns(each) for each in sent)])
        table = pa.table(
            {
                "sender": column([each.hosts(each.envelope.sender) for each in sent], np.int32),
                "target": np.concatenate([_NOTHING, *(each.hosts(each.targets) for each in sent)]).astype(np.int32),
                "kind": pa.DictionaryArray.from_arrays(
                    column([names.index(kind) for kind in kinds], np.int32), pa.array(names, pa.string())
                ),
                "view": known([view for view, _ in subjects]),
                "block": known([block for _, block in subjects]),
                "taken_ns": column([each.taken_ns for each in sent], np.int64),
                "sent_ns": column([each.now_ns for each in sent], np.int64),
                "due_ns": pa.array(due_ns, mask=due_ns < 0),
                "bytes": column([each.envelope.size_bytes for each in sent], np.int64),
            }
        )
        return table, rows

    def account(self, messages: int, blocks: int) -> KeptMessages:
        """Describe for the result a sample of `messages` messages that is complete for `blocks` blocks."""
        lanes = self.block_log.n if self._lanes is None else MAX_RECORDED_REPLICAS
        return KeptMessages(messages=messages, of=self._messages, blocks=blocks, replicas=lanes)

    def _view_and_block_row(self, message: Message) -> tuple[int, int]:
        """Return a message's view and the block log row of its block. Each is -1 if there is none."""
        block = message.proposes()
        if block is not None:
            return block.view, self.block_log.row(block.id)
        named = number_in(message, "view")
        view = -1 if named is None else named
        try:
            return view, self.block_log.row(getattr(message, "block", GENESIS.id))
        except KeyError, TypeError:  # the block was never proposed, or `block` is not a block id
            return view, -1

    def _arrivals_ns(self, sent: Sent) -> IntArray:
        """Return a message's arrival time at each target; negative if it did not arrive."""
        return sent.due_ns

    # Choosing

    def _evict(self) -> None:
        """Discard about half of the buffered messages to limit memory use.

        The messages of the blocks with the highest priority for the sample are kept. So is the newest quarter of the
        buffer, whose blocks may still be in progress.
        """
        kept, _ = self._select_sample(MAX_BUFFERED // 4)
        kept[-len(kept) // 4 :] = True
        self._sent = [each for each, stays in zip(self._sent, kept.tolist(), strict=True) if stays]
        self._held = sum(len(each.targets) for each in self._sent)
        self._most_held = self._held + MAX_BUFFERED // 2

    def _select_sample(self, room: int) -> tuple[BoolArray, IntArray]:
        """Choose which recorded messages to keep, so that they fit into a table of `room` rows.

        Returns a boolean mask of the kept messages, and the indices of the blocks whose messages are all kept.
        """
        self._sent.sort(key=lambda each: each.now_ns)  # hosts' own clocks run ahead
        copies = np.array([len(each.targets) for each in self._sent], dtype=np.int64)
        begin_ns, end_ns, took_ns = self._recording_windows()
        if copies.sum() <= room:
            return np.ones(len(copies), dtype=np.bool_), np.arange(len(begin_ns))
        at_ns = np.array([each.now_ns for each in self._sent], dtype=np.int64)
        first, last = np.searchsorted(at_ns, begin_ns), np.searchsorted(at_ns, end_ns, side="right")
        kept, rows = np.zeros(len(copies), dtype=np.bool_), []
        # Messages are chosen block by block, most interesting block first.
        for row in self._rank_blocks(begin_ns, end_ns, took_ns):
            life = slice(first[row], last[row])
            more = int(copies[life][~kept[life]].sum())
            if more <= room:
                kept[life] = True
                room -= more
                rows.append(row)
        if not rows:  # no block was final: keep the earliest messages
            kept = np.cumsum(copies) <= room
        return kept, np.array(sorted(rows), dtype=np.int64)

    def _recording_windows(self) -> tuple[IntArray, IntArray, IntArray]:
        """Return three arrays with an entry per block: when recording its messages starts, when it ends, and its
        latency.

        The latency is the time from the proposal until half of the replicas have committed the block, or received it if
        blocks are mined.
        """
        # Recording starts at the proposal. The duration is `NEVER_NS` if the median replica never gets that far.
        block_log = self.block_log
        begin_ns = block_log.proposed_ns
        times_ns = block_log.held_ns if self._mined else block_log.committed_ns
        took_ns = np.where(times_ns == NOT_YET, NEVER_NS, times_ns - begin_ns[:, None])
        took_ns.sort(axis=1)
        median_ns = took_ns[:, (block_log.n - 1) // 2]
        last_ns = took_ns.max(axis=1, initial=0, where=took_ns != NEVER_NS)
        return (
            begin_ns,
            begin_ns + np.minimum(last_ns, np.minimum(median_ns, NEVER_NS // _WINDOW_FACTOR) * _WINDOW_FACTOR),
            median_ns,
        )

    def _rank_blocks(self, begin_ns: IntArray, end_ns: IntArray, took_ns: IntArray) -> list[int]:
        """Return the indices of the finished blocks, with those whose messages are most worth keeping first.

        Each block's recording runs from `begin_ns` to `end_ns`. `took_ns` is how long the block took to finish.
        """
        # The order is: the slowest block, the median, the first, those with a view change, and then the rest, evenly
        # spread over the run.
        done = np.flatnonzero(took_ns != NEVER_NS)
        if not len(done):
            return []
        ranked = done[np.argsort(took_ns[done], kind="stable")]
        changes_ns = np.sort([each.at_ns for each in self.disturbances if each.view is not None])
        changed = np.searchsorted(changes_ns, begin_ns[done]) < np.searchsorted(changes_ns, end_ns[done], side="right")
        rows = [ranked[-1], ranked[(len(ranked) - 1) // 2], done[0], *done[changed]]
        step = 1 << len(done).bit_length()
        while step := step // 2:  # halve the spacing, so that any prefix is spread over the run
            rows += done[::step].tolist()
        return list(dict.fromkeys(int(row) for row in rows))


class ListeningRecorder(Recorder):
    """A message recorder that notes each arrival as it happens, for networks that cannot predict arrival times."""

    def __init__(self, block_log: BlockLog, *, mined: bool) -> None:
        super().__init__(block_log, mined=mined)
        self._came_ns: dict[int, dict[int, int]] = {}
        """Arrival times, keyed by `id(envelope)` and then by replica."""
        self._noted_ns: dict[int, IntArray] = {}
        """Arrival times from `received_by_all`, as int64[replicas], keyed by `id(envelope)`."""
        self._foreseen_ns: dict[int, IntArray] = {}
        """Arrival times from `foresee` at the recorded targets, keyed by `id(envelope)`."""

    def foresee(self, envelope: Envelope, due_ns: IntArray) -> None:
        if id(envelope) in self._came_ns:
            shown = slice(None) if self._lanes is None else np.delete(self._lanes, envelope.sender)
            self._foreseen_ns[id(envelope)] = due_ns[shown]

    def received(self, now_ns: int, replica: ReplicaId, envelope: Envelope) -> None:
        came_ns = self._came_ns.get(id(envelope))
        if came_ns is not None:
            came_ns.setdefault(replica, now_ns)

    def received_by_all(self, envelope: Envelope, came_ns: IntArray) -> None:
        """Record a message's arrival time at every replica. `came_ns[replica]` is negative if it did not arrive."""
        if id(envelope) in self._came_ns:
            self._noted_ns[id(envelope)] = came_ns

    def _buffer(self, sent: Sent) -> None:
        self._came_ns[id(sent.envelope)] = {}
        super()._buffer(sent)

    def _evict(self) -> None:
        super()._evict()
        held = {id(each.envelope) for each in self._sent}
        self._came_ns = {number: came_ns for number, came_ns in self._came_ns.items() if number in held}
        self._foreseen_ns = {number: due_ns for number, due_ns in self._foreseen_ns.items() if number in held}

    def _arrivals_ns(self, sent: Sent) -> IntArray:
        noted_ns = self._noted_ns.get(id(sent.envelope))
        if noted_ns is not None:
            return noted_ns[sent.targets]
        came_ns = self._came_ns[id(sent.envelope)]
        # A batched vote has no event, but its sender knew when it would arrive.
        foreseen_ns = self._foreseen_ns.get(id(sent.envelope), sent.due_ns)
        foreseen = zip(sent.targets.tolist(), foreseen_ns.tolist(), strict=True)
        return np.array([came_ns.get(target, due_ns) for target, due_ns in foreseen], dtype=np.int64)
