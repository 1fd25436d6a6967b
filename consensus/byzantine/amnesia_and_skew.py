"""Adversaries that lose their persisted state (`amnesia`) or have a wrong clock (`clock_skew`)."""

from collections.abc import Sequence
from copy import replace

import msgspec

from quorbit.consensus.byzantine.wrapper import Byzantine, Part
from quorbit.consensus.effects import Effect, Execute, Persist, SetTimer
from quorbit.consensus.messages import AnyPayload, Block, Message
from quorbit.consensus.replica import Lottery, Recovered
from quorbit.consensus.types import ReplicaId

FORGET = "forget"


class Amnesia(Byzantine):
    """An adversary that periodically restarts its replica with its blocks but without its votes and locks."""

    name = "amnesia"
    suits = "leaders"
    does = "forgets its locks and votes, but no block, every `delay_ms` (by default a view's timeout)"
    takes = ("delay_ms",)
    groups_apart = False

    def __init__(self, part: Part) -> None:
        super().__init__(part)
        self._kept: dict[str | bytes, msgspec.Struct] = {}
        self._every_ns = self.view_timeout_ns if self.delay_ns is None else self.delay_ns

    def start(self, recovered: Recovered, now_ns: int) -> Sequence[Effect]:
        self._kept.update(recovered)
        first_ns = max(self._every_ns, self._adversary.begin_ns - now_ns)
        return (*super().start(recovered, now_ns), SetTimer(self._timer + FORGET, first_ns))

    def fire(self, timer: str, now_ns: int) -> Sequence[Effect]:
        if timer != self._timer + FORGET:
            return super().fire(timer, now_ns)
        self.now_ns = now_ns
        if not self.active:
            later_ns = [begin_ns for begin_ns, _ in self._adversary.again_ns if begin_ns > now_ns]
            return (SetTimer(timer, min(later_ns) - now_ns),) if later_ns else ()
        self.count_deviation()
        self.inner = self._part.make(self.seat)
        blocks = {key: value for key, value in self._kept.items() if isinstance(key, bytes) or key == "final"}
        return (SetTimer(timer, self._every_ns), *self.edit(self.inner.start(blocks, now_ns)))

    def edit(self, effects: Sequence[Effect]) -> Sequence[Effect]:
        for effect in effects:
            if isinstance(effect, Persist):
                self._kept[effect.key] = effect.value
        return super().edit(effects)


class ClockSkew(Byzantine):
    """An adversary whose replica has a wrong clock.

    A miner keeps the true one: its timers stand for its hash power or its stake, which no clock changes.
    """

    name = "clock_skew"
    does = "has a clock that is `delay_ms` ahead (by default a view's timeout) and runs twice as fast; not for miners"
    takes = ("delay_ms",)
    groups_apart = False

    def __init__(self, part: Part) -> None:
        honest = part.seat.payloads

        def payloads(shown_ns: int, max_bytes: int, parent: Block) -> AnyPayload:
            # Use the true time: the replica cannot propose transactions that have not arrived.
            return honest(self.now_ns, max_bytes, parent)

        self._is_miner = isinstance(part.protocol.facts.shape, Lottery)
        seat = part.seat if self._is_miner else replace(part.seat, payloads=payloads, skewed_clock=True)
        super().__init__(part._replace(seat=seat))
        self._skew_ns = self.view_timeout_ns if self.delay_ns is None else self.delay_ns
        self._shown_ns = 0

    @property
    def active(self) -> bool:
        return not self._is_miner and super().active

    def start(self, recovered: Recovered, now_ns: int) -> Sequence[Effect]:
        return self.edit(self.inner.start(recovered, self._skewed_time_ns(now_ns)))

    def receive(self, sender: ReplicaId, message: Message, now_ns: int) -> Sequence[Effect]:
        return self.edit(self.inner.receive(sender, message, self._skewed_time_ns(now_ns)))

    def fire(self, timer: str, now_ns: int) -> Sequence[Effect]:
        return self.edit(self.inner.fire(timer, self._skewed_time_ns(now_ns)))

    def edit(self, effects: Sequence[Effect]) -> Sequence[Effect]:
        return [
            self._halve_delay(effect) if isinstance(effect, SetTimer) else effect for effect in super().edit(effects)
        ]

    def _skewed_time_ns(self, now_ns: int) -> int:
        """Record the true time `now_ns` and return the time on the skewed clock, which never goes back."""
        self.now_ns = now_ns
        if self.active:
            now_ns += self._skew_ns + (now_ns - self._adversary.begin_ns)
        self._shown_ns = max(self._shown_ns, now_ns)
        return self._shown_ns

    def _halve_delay(self, timer: SetTimer) -> SetTimer:
        if not self.active or isinstance(timer, Execute):  # a fast clock does not speed up the processor
            return timer
        self.count_deviation()
        # Rounded up: a timer of 1 ns that takes no time would be set again and again.
        return SetTimer(timer.timer, (timer.delay_ns + 1) // 2)
