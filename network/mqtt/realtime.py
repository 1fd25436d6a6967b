"""The real-time clock: runs scheduled actions, like the virtual clock, but at wall-clock times.

An action receives its due time, and `now_ns` does not advance while it runs. Its effects are therefore timed from the
due time, and lateness does not accumulate from hop to hop.
"""

import asyncio
import math
import time
from collections.abc import Callable
from heapq import heappop, heappush

from quorbit.network.clock import Action, KeptAction

_LINGER_NS = 250_000_000
"""Grace period in wall time after the end, for late messages that were due before the end."""
_BATCH = 32
"""Maximum number of actions to run before yielding to socket I/O."""


class RealTimeClock:
    """Runs scheduled actions in order of their due times, each as soon after its due time as the machine allows."""

    def __init__(self, start_unix_ns: int, end_ns: int, time_scale: float = 1.0) -> None:
        """Create a clock whose time 0 is the Unix time `start_unix_ns`. Actions due after `end_ns` never run.

        `time_scale` is the number of wall-clock seconds per emulated second.
        """
        self.now_ns = 0
        self._loop = asyncio.get_running_loop()
        self._scale = time_scale
        # Time 0 comes from the system clock, so that machines agree. After that, use the monotonic clock.
        self._origin_ns = time.monotonic_ns() + start_unix_ns - time.time_ns()
        self._end_ns = end_ns
        self._heap: list[tuple[int, int, KeptAction, object]] = []
        self._serial = 0
        self._timer: asyncio.TimerHandle | None = None
        self._timer_ns = 0
        self._over: asyncio.Future[None] = self._loop.create_future()
        self._settle: Callable[[], None] = lambda: None

    @property
    def passed_ns(self) -> int:
        """Emulated time elapsed since time 0, read from the real clock. Negative before the start."""
        return int((time.monotonic_ns() - self._origin_ns) / self._scale)

    @property
    def done_ns(self) -> int:
        """The time up to which all scheduled actions have run. A clock that is late is behind `passed_ns`."""
        return min(self.passed_ns, self._heap[0][0]) if self._heap else self.passed_ns

    @property
    def end_ns(self) -> int:
        return self._end_ns

    def emulated_ns(self, wall_ns: int) -> int:
        """Convert a wall-clock duration to emulated time."""
        return round(wall_ns / self._scale)

    def at[Cargo](self, due_ns: int, action: Action[Cargo], parcel: Cargo | None = None) -> None:
        """Schedule `action(parcel, due_ns)` for `due_ns`, or for as soon as possible if that has passed."""
        self._serial += 1
        heappush(self._heap, (due_ns, self._serial, action, parcel))
        if self._timer is not None and due_ns < self._timer_ns:
            self._arm()

    async def run(self, settle: Callable[[], None]) -> None:
        """Run the scheduled actions in real time until the run ends, and call `settle` after each."""
        self._settle = settle
        self._arm()
        try:
            await self._over
        finally:
            if self._timer is not None:
                self._timer.cancel()
                self._timer = None

    def stop(self, at_ns: int | None = None) -> None:
        """End the run early: at `at_ns`, or now if no time is given. This never extends the run."""
        self._end_ns = min(self._end_ns, max(0, self.passed_ns) if at_ns is None else at_ns)
        if self._timer is not None:
            self._arm()

    def _arm(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        last_ns = self._end_ns + self.emulated_ns(_LINGER_NS)
        due_ns = self._heap[0][0] if self._heap and self._heap[0][0] <= self._end_ns else last_ns
        self._timer_ns = due_ns
        wait_ns = self._origin_ns + due_ns * self._scale - time.monotonic_ns()
        # Event loops sleep for whole milliseconds. uvloop rounds a shorter wait to none, which would be a busy wait.
        self._timer = self._loop.call_later(max(0, math.ceil(wait_ns / 1e6)) / 1e3, self._on_timer)

    def _on_timer(self) -> None:
        try:
            self._run_due_actions()
        except BaseException as error:  # fail this clock's run, not the event loop
            if not self._over.done():
                self._over.set_exception(error)

    def _run_due_actions(self) -> None:
        heap = self._heap
        for _ in range(_BATCH):
            if not heap or heap[0][0] > min(self.passed_ns, self._end_ns):
                break
            due_ns, _, action, parcel = heappop(heap)
            self.now_ns = max(self.now_ns, due_ns)
            action(parcel, due_ns)
            self._settle()
        over = self.passed_ns >= self._end_ns + self.emulated_ns(_LINGER_NS)
        ended = over and not (heap and heap[0][0] <= self._end_ns)
        if not ended:
            self._arm()
        elif not self._over.done():
            self.now_ns = self._end_ns
            self._over.set_result(None)
