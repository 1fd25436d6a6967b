"""Runs an unmodified consensus protocol for one epoch, on one of that epoch's voters.

An adapter converts between host numbers and committee positions, and prefixes timers and persisted keys with the epoch.
It also stamps each new block with the epoch and the time. Unlike a `Group`, it keeps the committee's stakes and leader
rule, and passes on all of the replica's reports.
"""

from collections.abc import Callable, Sequence
from copy import replace

from quorbit.consensus.effects import (
    Broadcast,
    CancelTimer,
    Effect,
    Multicast,
    Persist,
    Rejected,
    Send,
    SetTimer,
)
from quorbit.consensus.epochs.messages import InEpoch
from quorbit.consensus.messages import GENESIS, AnyPayload, Block, LanePayload, Message
from quorbit.consensus.replica import Payloads, Recovered, StateMachine, ValidPayload
from quorbit.consensus.types import ReplicaId

MakeReplica = Callable[[int, Block], StateMachine]
"""`make(epoch, anchor)` creates a voter's replica for an epoch. `anchor` is the last block of the previous epoch."""


def stamped(payloads: Payloads, epoch: int, anchor: Block = GENESIS) -> Payloads:
    """Wrap the function `payloads`, which fills new blocks, so that it stamps each block with `epoch` and the time.

    `anchor` is the previous epoch's last block. This epoch's first block takes the transactions that follow it.
    """

    def stamp(now_ns: int, max_bytes: int, parent: Block) -> AnyPayload:
        found = payloads(now_ns, max_bytes, parent if parent.height else anchor)
        if isinstance(found, LanePayload):
            return replace(found, stamp=(epoch, now_ns))
        return LanePayload(found.first, found.count, found.size_bytes, (), stamp=(epoch, now_ns))

    return stamp


def anchored(valid: ValidPayload, epoch: int, anchor: Block) -> ValidPayload:
    """Wrap the test `valid`, so that the transactions of an epoch's first block must follow those of `anchor`."""

    def check(block: Block, parent: Block, now_ns: int) -> bool:
        if parent.height or not epoch:
            return valid(block, parent, now_ns)
        # A host that joined the epoch through a snapshot has no anchor, but the first block is then final already.
        return not anchor.height or valid(block, anchor, now_ns)

    return check


class Instance:
    """An adapter that runs an unmodified replica for one epoch.

    It adds the epoch to the replica's messages, timers and storage keys. It also converts the replica numbers of the
    epoch's committee to host numbers.
    """

    def __init__(self, replica: StateMachine, epoch: int, voters: tuple[ReplicaId, ...], wrap: type[InEpoch]) -> None:
        self.replica = replica
        self._epoch = epoch
        self._voters = voters
        self._wrap = wrap
        self._prefix = f"epoch {epoch}/"
        self._bytes_prefix = self._prefix.encode()

    def start(self, recovered: Recovered, now_ns: int) -> Sequence[Effect]:
        """Start the replica, and return its effects.

        `recovered` is all state that the host persisted before a crash. The replica gets only the entries of its own
        epoch.
        """
        own: dict[str | bytes, object] = {}
        for key, value in recovered.items():
            if key[: len(self._prefix)] == (self._prefix if isinstance(key, str) else self._bytes_prefix):
                own[key[len(self._prefix) :]] = value
        return self.replica.start(own, now_ns)

    def fire(self, timer: str, now_ns: int) -> Sequence[Effect]:
        """Pass an expired timer to the replica, and return its effects. A timer of an earlier epoch is ignored."""
        return self.replica.fire(timer.removeprefix(self._prefix), now_ns) if timer.startswith(self._prefix) else ()

    def translate(self, effect: Effect) -> Effect:
        """Convert one effect of the replica into the effect that its host carries out."""
        match effect:
            case Persist():
                key = effect.key
                return Persist(self._prefix + key if isinstance(key, str) else self._bytes_prefix + key, effect.value)
            case SetTimer():
                return effect._with_prefix(self._prefix)
            case Broadcast():
                if effect.to is None:
                    return Multicast(self._wrapped(effect.message), self._voters)
                return Broadcast(self._wrapped(effect.message), tuple(self._voters[seat] for seat in effect.to))
            case Send():
                return Send(self._voters[effect.to], self._wrapped(effect.message), effect.second_copy)
            case CancelTimer():
                return CancelTimer(self._prefix + effect.timer)
            case Rejected():
                return Rejected(self._voters[effect.sender], effect.reason)
        return effect

    def _wrapped(self, message: Message) -> InEpoch:
        # Only a Byzantine replica emits a message that is already signed, for example to replay it.
        return self._wrap(self._epoch, message, signature=message.signature)
