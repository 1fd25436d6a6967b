"""The host of a real node. It times the replica's handlers, and can let that time count."""

from collections import deque
from collections.abc import Callable, Sequence
from typing import Any, Final

from quorbit.consensus.effects import Effect
from quorbit.consensus.messages import Message
from quorbit.consensus.types import ReplicaId
from quorbit.node.host import Event, Host, Timer
from quorbit.node.wire import Envelope
lazy from quorbit.network.mqtt.realtime import RealTimeClock
lazy from quorbit.node.process.node_counters import NodeCounters

_MOST_EVENTS: Final = 1024
"""The number of recent events for which a message may have waited without counting as late."""


class TimedHost(Host):
    """A host that counts the handlers that took over `slack_ns` longer than the modelled CPU allows.

    With `wall`, its clock never falls behind the wall clock: an event begins when it is really handled, and its effects
    begin when the handler has really returned. The modelled CPU remains a minimum. All times are emulated ns.
    """

    def __init__(
        self, *args: Any, clock: RealTimeClock, wall: bool, slack_ns: int, counters: NodeCounters, **more: Any
    ) -> None:
        super().__init__(*args, clock=clock, **more)
        self._real_clock, self._wall, self._slack_ns, self._counters = clock, wall, slack_ns, counters
        self._began: tuple[int, int] | None = None
        """The wall clock and the host's clock when the running handler began."""
        self._worked: deque[tuple[int, int]] = deque(maxlen=_MOST_EVENTS * wall)
        """The wall clock at the beginning and the end of each recent event; empty under the model's clock."""

    def lateness_ns(self, due_ns: int) -> int:
        """Return how late a message is if it is delivered now. Waiting for the replica's own work does not count."""
        since_ns = max(due_ns, self.processor.busy_until_ns)
        late_ns = self._real_clock.passed_ns - since_ns
        for began_ns, ended_ns in reversed(self._worked):
            if ended_ns <= since_ns:
                break
            late_ns -= ended_ns - max(began_ns, since_ns)
        return max(0, late_ns)

    def deliver(self, envelope: Envelope, due_ns: int) -> int | None:
        self._follow_wall_clock()
        began_ns = self._real_clock.passed_ns
        self._began = began_ns, max(self._now_ns, due_ns)
        verified_ns = super().deliver(envelope, due_ns)
        self._end_handler()
        self._worked.append((began_ns, self._real_clock.passed_ns))
        return verified_ns

    def _fire(self, timer: Timer, due_ns: int) -> None:
        if self._timers.get(timer.name) is timer:
            self._follow_wall_clock()
            began_ns = self._real_clock.passed_ns
            super()._fire(timer, due_ns)
            self._worked.append((began_ns, self._real_clock.passed_ns))

    def _call[**Details, Answer](
        self, event: Event, handler: Callable[Details, Answer], *details: Details.args, **more: Details.kwargs
    ) -> Answer:
        self._began = self._real_clock.passed_ns, self._now_ns
        answer = super()._call(event, handler, *details, **more)
        self._end_handler()
        return answer

    def _apply_effects(self, effects: Sequence[Effect]) -> None:
        self._end_handler()
        if not (self._windows_down and self._crashes_first()):
            super()._apply_effects(effects)

    def _seal(self, message: Message, to: ReplicaId | None = None, second_copy: bool = False) -> Envelope:
        envelope = super()._seal(message, to, second_copy)
        self._follow_wall_clock()
        return envelope

    def _end_handler(self) -> None:
        if self._began is None:
            return
        (wall_ns, model_ns), self._began = self._began, None
        excess_ns = (self._real_clock.passed_ns - wall_ns) - max(0, self._now_ns - model_ns)
        if excess_ns > self._slack_ns:
            self._counters.slow_handlers += 1
            self._counters.slow_handlers_ns += excess_ns
        self._follow_wall_clock()

    def _follow_wall_clock(self) -> None:
        if self._wall:
            self._now_ns = max(self._now_ns, self._real_clock.passed_ns)
