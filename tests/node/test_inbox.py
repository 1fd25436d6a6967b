"""The inbox releases frames in the order in which they came, a little before their messages are due and not sooner."""

from collections.abc import Callable
from heapq import heappop, heappush
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorbit.node.process import inbox
from quorbit.node.process.frame_types import ALL, Body, Frame, Greeting, MessageFrame, Refusal, Refused, sign_frame
from quorbit.node.process.inbox import MAX_WAIT_NS, VERIFY_AHEAD_NS, Inbox, ReceivedFrame
from quorbit.node.signing import SigningKey

KEY = SigningKey(b"k" * 32)
GREETING = Greeting(0, (0, 0), ((0, 1, 1), (0, 1, 1)), 0)
MS = 1_000_000
TOPIC = "quorbit/r/from/1/all"


class HandClock:
    """Real time that passes when it is told to."""

    def __init__(self, passed_ns: int = 0, scale: float = 1.0) -> None:
        self.passed_ns = passed_ns
        self._scale = scale
        self._alarms: list[tuple[int, int, Callable[[Any, int], None], Any]] = []
        self._set = 0

    def emulated_ns(self, wall_ns: int) -> int:
        return round(wall_ns / self._scale)

    def at(self, due_ns: int, action: Callable[[Any, int], None], parcel: Any = None) -> None:
        self._set += 1
        heappush(self._alarms, (due_ns, self._set, action, parcel))

    def pass_to(self, now_ns: int) -> None:
        while self._alarms and self._alarms[0][0] <= now_ns:
            due_ns, _, action, parcel = heappop(self._alarms)
            self.passed_ns = max(self.passed_ns, due_ns)
            action(parcel, due_ns)
        self.passed_ns = now_ns


class Stage:
    """An inbox, and what it has released so far."""

    def __init__(self, clock: HandClock | None = None) -> None:
        self.clock = clock or HandClock()
        self.released_frames: list[ReceivedFrame] = []
        self.inbox = Inbox(self.clock, self._due_ns, self.released_frames.append)

    @staticmethod
    def _due_ns(frame: Frame, message: MessageFrame) -> int:
        if not message.due_ns:
            raise Refused(Refusal.MALFORMED)
        return message.due_ns[0]

    def put(self, serial: int, body: Body) -> None:
        self.inbox.put(TOPIC, signed(serial, body))

    @property
    def released(self) -> list[int]:
        """The serial numbers of what was released."""
        return [received.frame.serial for received in self.released_frames]


def signed(serial: int, body: Body) -> bytes:
    return sign_frame(Frame("r", 1, ALL, 1, serial, body), KEY)


def message(due_ns: int) -> MessageFrame:
    return MessageFrame(1, (due_ns,), b"")


def test_a_message_is_released_a_little_before_it_is_due() -> None:
    stage = Stage()
    stage.put(1, message(50 * MS))
    stage.clock.pass_to(50 * MS - VERIFY_AHEAD_NS - 1)
    assert stage.released == []
    stage.clock.pass_to(50 * MS - VERIFY_AHEAD_NS)
    assert stage.released_frames == [
        ReceivedFrame(TOPIC, signed(1, message(50 * MS)), Frame("r", 1, ALL, 1, 1, message(50 * MS)))
    ]
    stage.clock.pass_to(10**12)
    assert stage.released == [1]


def test_that_little_is_wall_time() -> None:
    stage = Stage(HandClock(scale=4.0))
    stage.put(1, message(50 * MS))
    stage.clock.pass_to(50 * MS - VERIFY_AHEAD_NS // 4 - 1)
    assert stage.released == []
    stage.clock.pass_to(50 * MS - VERIFY_AHEAD_NS // 4)
    assert stage.released == [1]


@pytest.mark.parametrize("due_ns", [-1, 0, 5, VERIFY_AHEAD_NS + 1_000])
def test_a_message_due_soon_or_in_the_past_or_never_is_released_at_once(due_ns: int) -> None:
    stage = Stage(HandClock(1_000))
    stage.put(1, message(due_ns))
    assert stage.released == [1]


def test_a_frame_without_a_message_is_released_at_once_with_all_before_it() -> None:
    stage = Stage()
    stage.put(1, message(50 * MS))
    stage.put(2, message(40 * MS))
    assert stage.released == []
    stage.put(3, GREETING)
    assert stage.released == [1, 2, 3]


def test_before_zero_it_waits_for_zero_unless_something_is_urgent_before() -> None:
    stage = Stage(HandClock(-20 * MS))
    stage.put(1, GREETING)
    stage.clock.pass_to(-1)
    assert stage.released == []
    stage.clock.pass_to(0)
    assert stage.released == [1]
    stage = Stage(HandClock(-20 * MS))
    stage.put(1, GREETING)
    stage.put(2, message(5 * MS))
    stage.clock.pass_to(5 * MS - VERIFY_AHEAD_NS - 1)
    assert stage.released == []
    stage.clock.pass_to(5 * MS - VERIFY_AHEAD_NS)
    assert stage.released == [1, 2]


def test_no_frame_waits_longer_than_the_limit_whatever_due_time_it_states() -> None:
    stage = Stage(HandClock(7, scale=2.0))
    stage.put(1, message(2**63))
    stage.clock.pass_to(7 + MAX_WAIT_NS // 2 - 1)
    assert stage.released == []
    stage.clock.pass_to(7 + MAX_WAIT_NS // 2)
    assert stage.released == [1]


def test_at_the_end_what_still_waits_is_released() -> None:
    stage = Stage()
    for serial in (1, 2, 3):
        stage.put(serial, message((4 - serial) * 100 * MS))
    stage.inbox.release()
    assert stage.released == [1, 2, 3]
    stage.clock.pass_to(10**12)
    assert stage.released == [1, 2, 3]


def test_when_too_many_bytes_wait_all_are_released(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(inbox, "MAX_WAITING_BYTES", 3 * len(signed(1, message(10**12))))
    stage = Stage()
    for round_ in range(2):
        # What was released waits no more.
        for serial in (1, 2, 3):
            stage.put(4 * round_ + serial, message(10**12))
        assert stage.released == list(range(1, 4 * round_ + 1))
        stage.put(4 * round_ + 4, message(10**12))
        assert stage.released == list(range(1, 4 * round_ + 5))


def test_a_message_that_is_urgent_takes_those_before_it_along_and_not_those_after_it() -> None:
    stage = Stage()
    stage.put(1, message(900 * MS))
    stage.put(2, message(100 * MS))
    stage.put(3, message(500 * MS))
    stage.clock.pass_to(100 * MS)
    assert stage.released == [1, 2]
    stage.clock.pass_to(600 * MS)
    assert stage.released == [1, 2, 3]


def test_when_too_many_frames_wait_all_are_released(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(inbox, "MAX_WAITING", 3)
    stage = Stage()
    for serial in (1, 2, 3):
        stage.put(serial, message(10**12))
    assert stage.released == []
    stage.put(4, message(10**12))
    assert stage.released == [1, 2, 3, 4]
    stage.put(5, message(10**12))
    assert stage.released == [1, 2, 3, 4]


def test_what_is_no_frame_is_refused_and_leaves_nothing_behind() -> None:
    stage = Stage()
    stage.put(1, message(50 * MS))
    refused = []
    for payload in (b"", b"x" * 100, signed(9, message(5))[:-1], signed(9, MessageFrame(1, (), b""))):
        with pytest.raises(Refused) as raised:
            stage.inbox.put(TOPIC, payload)
        refused.append(raised.value.reason)
    assert refused == [Refusal.TRUNCATED, Refusal.MALFORMED, Refusal.TRUNCATED, Refusal.MALFORMED]
    stage.put(2, message(60 * MS))
    assert stage.released == []
    stage.clock.pass_to(10**12)
    assert stage.released == [1, 2]


@pytest.mark.validate
@given(
    frames=st.lists(st.tuples(st.integers(0, 8), st.none() | st.integers(-5, 120)), max_size=40),
    most=st.integers(1, 6),
)
@settings(max_examples=150)
def test_whatever_comes_when_the_order_is_kept_and_nothing_is_released_too_late(
    frames: list[tuple[int, int | None]], most: int
) -> None:
    """`frames` are how many ms after the one before they come, and when they are due; None for what is no message."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(inbox, "MAX_WAITING", most)
        stage = Stage()
        looks_ns: list[int] = []
        for serial, (wait_ms, due_ms) in enumerate(frames):
            stage.clock.pass_to(stage.clock.passed_ns + wait_ms * MS)
            due_ns = 0 if due_ms is None else due_ms * MS
            looks_ns.append(0 if due_ms is None else due_ns - VERIFY_AHEAD_NS)
            before = len(stage.released)
            stage.put(serial, GREETING if due_ms is None else message(due_ns))
            assert stage.released == list(range(len(stage.released)))
            urgent = [i for i, look_ns in enumerate(looks_ns) if look_ns <= stage.clock.passed_ns]
            assert len(stage.released) >= max(urgent, default=-1) + 1
            # No sooner than one of those behind it is urgent, unless there are too many.
            if len(stage.released) > before:
                assert urgent[-1:] == [serial] or serial + 1 - before > most
            assert serial + 1 - len(stage.released) <= most
        stage.clock.pass_to(10**12)
        assert stage.released == list(range(len(frames)))
