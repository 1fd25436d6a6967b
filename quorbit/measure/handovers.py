"""Measures the epochs of a run: who voted in each, and the pause and the bytes of each handover."""

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Annotated

import numpy as np

from quorbit.consensus.epochs.messages import InEpoch
from quorbit.consensus.membership import Membership, epoch_of
from quorbit.consensus.messages import Block
from quorbit.consensus.types import ReplicaId, View
from quorbit.measure.metrics import BlockMetrics
from quorbit.measure.result_structs import LESS, MORE, NEITHER, ReportPart, Unit
from quorbit.measure.statistics import MS, Summary, summary
from quorbit.network.arrays import IntArray
from quorbit.node.trace_observers import Observer
from quorbit.node.transactions.mempool_handover import HANDOVER
from quorbit.node.wire import Envelope
from quorbit.scenario.name_lookup import plane_of


class HandoverCost(ReportPart, frozen=True, kw_only=True):
    """The cost of the handover with which an epoch began."""

    new_voters: int
    """Number of voters that did not vote in the previous epoch."""
    pause_ms: Annotated[float | None, Unit("ms")]
    """Time from the first commit of the previous epoch's last block to the first commit of this epoch's first block;
    null if this epoch committed none. Without a handover, this time would be one block interval."""
    joined_ms: Annotated[float | None, Unit("ms")]
    """Time from the first commit of the previous epoch's last block until all honest voters had started this epoch;
    null if one never did."""
    bytes: Annotated[int, Unit("B")]
    """Bytes sent for the handover, counted once per receiver. Messages for followers are not included."""
    by_kind: Annotated[Mapping[str, int], Unit("B")]
    """These bytes by kind of message: state_snapshot, final_blocks, transaction_handover, attestation, finality_proof
    and sync_request."""
    discarded_blocks: int
    """Number of blocks that the previous epoch proposed after its last block."""
    longest_pause_ms: Annotated[float | None, Unit("ms")] = None
    """Longest time between the first commits of two blocks, from the start of the lead time to this epoch's first
    block. Unlike `pause_ms`, it includes a stall that the transfer of the state causes."""


class CommitteeEpoch(ReportPart, frozen=True, kw_only=True):
    """One epoch: its voters, its times, and the handover with which it began."""

    epoch: int
    """Number of the epoch, from 0."""
    voters: Sequence[int]
    """The replicas that vote in it, by seat. Their endpoints are in the table `replicas`."""
    planes: int | None
    """Number of orbital planes that its voters are in; null if none is in a plane of a Walker shell."""
    scheduled_s: Annotated[float, Unit("s")]
    """Scheduled start."""
    began_s: Annotated[float | None, Unit("s")]
    """Time of the first commit of the previous epoch's last block; null if the chain never reached this epoch."""
    blocks: int
    """Number of its blocks on the final chain."""
    handover: HandoverCost | None = None
    """The handover from the previous epoch; not for the first epoch, nor for one that the chain never reached."""


class Exposure(ReportPart, frozen=True, kw_only=True):
    """Exposure of the scheduled committees to failures that hit many voters at once. It follows from the orbits alone,
    whether or not the run has such faults."""

    all_in_eclipse_share: float
    """Share of the time in which all voters are in eclipse."""
    no_sunlit_quorum_share: float
    """Share of the time in which the voters in sunlight are too few for a quorum."""
    blocking_planes: Annotated[Summary | None, MORE]
    """Fewest orbital planes without whose voters an epoch has no quorum. Fewer failed planes may suffice to partition
    the network. It is null if the voters' planes are unknown."""


class EpochMetrics(ReportPart, frozen=True, kw_only=True):
    """The committees of a run with epochs, and the pause and bytes that each change of committee cost."""

    handovers: Annotated[int, MORE]
    """Number of handovers after which the new committee committed a block."""
    pause_ms: Annotated[Summary | None, Unit("ms"), LESS]
    """Time from the first commit of an epoch's last block to the first commit of the next epoch's first block."""
    handover_bytes: Annotated[Summary | None, Unit("B"), LESS]
    """Bytes sent for one handover: state, blocks, waiting transactions and proofs."""
    new_voters: Annotated[float | None, LESS]
    """Mean number of voters of an epoch that did not vote in the previous one."""
    schedule: Annotated[Sequence[CommitteeEpoch], NEITHER]
    """Each epoch that was scheduled to start during the run."""
    exposure: Annotated[Exposure | None, LESS] = None
    """Exposure of the scheduled committees to eclipses and to the loss of planes; only if all voters are satellites."""
    longest_pause_ms: Annotated[Summary | None, Unit("ms"), LESS] = None
    """Longest time without a new commit in each handover, including its lead time. Without a handover, this time would
    be one block interval."""


class HandoverRecord(Observer):
    """An observer that measures the time and traffic that each change of committee (a handover) costs."""

    def __init__(self, membership: Membership, lead_ns: int) -> None:
        self._membership = membership
        self._lead_ns = lead_ns
        self._began_ns = [0]
        self._first_commit_ns: dict[int, int] = {}
        self._newest, self._newest_ns = (0, 0), 0
        """The (epoch, height) of the newest committed block, and the time of its first commit."""
        self._longest_ns = Counter[int]()
        """The longest pause of the handover to each epoch."""
        self._joined_ns: list[dict[ReplicaId, int]] = [{} for _ in membership.committees]
        self._joining: dict[ReplicaId, int] = {}
        """The epoch of each host's next view."""
        self._bytes = [Counter[str]() for _ in range(len(membership.committees) + 1)]

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        epoch, last = epoch_of(block), self._membership.closes_epoch(block)
        if (epoch, block.height) > self._newest:
            end_ns = self._membership.end_ns(self._newest[0])
            if end_ns is not None and now_ns >= end_ns - self._lead_ns and self._first_commit_ns:
                coming = self._newest[0] + 1
                self._longest_ns[coming] = max(self._longest_ns[coming], now_ns - self._newest_ns)
            self._newest, self._newest_ns = (epoch, block.height), now_ns
        self._first_commit_ns.setdefault(epoch, now_ns)
        self._joining[replica] = epoch + last
        if last and epoch + 1 == len(self._began_ns):
            self._began_ns.append(now_ns)

    def entered(self, now_ns: int, replica: ReplicaId, view: View, timed_out: bool) -> None:
        self._joined_ns[self._joining.get(replica, 0)].setdefault(replica, now_ns)

    def sent(self, now_ns: int, envelope: Envelope, due_ns: IntArray, taken_ns: int) -> None:
        message, followers = envelope.message, self._membership.follower_set
        if isinstance(message, InEpoch):
            return
        copies = len(due_ns)
        if followers:
            targets = [envelope.to] if envelope.targets is None else envelope.targets.tolist()
            for_followers = message.kind == "attestation" or (
                message.kind == "sync_request" and envelope.sender in followers
            )
            copies = 0 if for_followers else sum(host not in followers for host in targets)
        self._count(now_ns, message.kind, copies * envelope.size_bytes)

    def carried(
        self, now_ns: int, source: int, target: int | None, kind: str, size_bytes: int, due_ns: IntArray
    ) -> None:
        if kind == HANDOVER:
            self._count(now_ns, kind, len(due_ns) * size_bytes)

    def _count(self, now_ns: int, kind: str, size_bytes: int) -> None:
        """Add `size_bytes` of traffic to the cost of a committee change.

        The bytes count towards the next change once its preparation has begun, and otherwise towards the previous one.
        """
        epoch = len(self._began_ns) - 1
        end_ns = self._membership.end_ns(epoch)
        preparing = end_ns is not None and now_ns >= end_ns - self._lead_ns and epoch in self._first_commit_ns
        if size_bytes:
            self._bytes[epoch + preparing][kind] += size_bytes

    def metrics(self, blocks: BlockMetrics, endpoints: Sequence[str], honest: frozenset[int]) -> EpochMetrics:
        """Compute the `epochs` part of a result: each epoch's committee, and the cost of changing to it.

        `endpoints` has the location of every host, and `honest` has the numbers of the honest hosts.
        """
        block_log, membership = blocks.block_log, self._membership
        final = Counter(epoch_of(block_log.blocks[row]) for row in blocks.chain.rows.tolist())
        discarded = Counter(epoch_of(block) for block in block_log.blocks if not block.height)
        schedule = [
            CommitteeEpoch(
                epoch=epoch,
                voters=list(voters),
                planes=len({plane_of(endpoints[host]) for host in voters} - {None}) or None,
                scheduled_s=membership.begin_ns(epoch) / 1e9,
                began_s=self._began_ns[epoch] / 1e9 if epoch < len(self._began_ns) else None,
                blocks=final[epoch],
                handover=self._cost(epoch, honest, discarded[epoch - 1]) if 0 < epoch < len(self._began_ns) else None,
            )
            for epoch, voters in enumerate(membership.committees)
            if not epoch or membership.begin_ns(epoch) < blocks.duration_ns
        ]
        done = [each.handover for each in schedule if each.handover and each.handover.pause_ms is not None]
        return EpochMetrics(
            handovers=len(done),
            pause_ms=summary(np.array([each.pause_ms for each in done], dtype=np.float64)),
            handover_bytes=summary(np.array([each.bytes for each in done], dtype=np.float64)),
            new_voters=sum(each.new_voters for each in done) / len(done) if done else None,
            schedule=schedule,
            longest_pause_ms=summary(np.array([each.longest_pause_ms for each in done], dtype=np.float64)),
        )

    def _cost(self, epoch: int, honest: frozenset[int], discarded: int) -> HandoverCost:
        voters, began_ns = self._membership.committees[epoch], self._began_ns[epoch]
        joined_ns = [self._joined_ns[epoch].get(host) for host in voters if host in honest]
        known_ns = [at_ns for at_ns in joined_ns if at_ns is not None]
        first_ns = self._first_commit_ns.get(epoch)
        return HandoverCost(
            new_voters=len(set(voters).difference(self._membership.committees[epoch - 1])),
            pause_ms=None if first_ns is None else (first_ns - began_ns) / MS,
            joined_ms=(max(known_ns) - began_ns) / MS if known_ns and len(known_ns) == len(joined_ns) else None,
            bytes=self._bytes[epoch].total(),
            by_kind=dict(sorted(self._bytes[epoch].items())),
            discarded_blocks=discarded,
            longest_pause_ms=None if first_ns is None else self._longest_ns[epoch] / MS,
        )
