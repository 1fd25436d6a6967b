"""Reliable streams over a network that loses, repeats and restarts: each message is received once and in order."""

import random
from collections import Counter, deque
from collections.abc import Callable
from typing import Any, NamedTuple

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorbit.node.process import reliable_stream
from quorbit.node.process.frame_types import (
    ALL,
    Body,
    Frame,
    Greeting,
    Heartbeat,
    MessageFrame,
    Refusal,
    Refused,
    ResendRequest,
    Resumption,
    RunStatus,
)
from quorbit.node.process.reliable_stream import REQUEST_TIMEOUT_NS, ReliableStream

_decode = msgspec.msgpack.Decoder(Frame).decode


class Received(NamedTuple):
    """A message that a node has received."""

    sender: int
    incarnation: int
    to: int
    sequence: int
    due_ns: int
    message: bytes


class Peer:
    """One incarnation of a node, and what it has sent and received."""

    def __init__(self, net: Net, me: int, boot_ns: int) -> None:
        self.me = me
        self.net = net
        self.boot_ns = boot_ns
        self.incarnation = net.next_incarnation()
        self.serial = 0
        self.sent: dict[int, list[tuple[int, ...]]] = {}
        self.received: list[Received] = []
        self.refused: Counter[Refusal] = Counter()
        self.stream = ReliableStream(
            me,
            net.n,
            incarnation=self.incarnation,
            sign=self._sign,
            publish=lambda to, payload: net.publish(me, to, payload),
            now_ns=lambda: net.now_ns,
        )
        self.stream.boot_ns = boot_ns

    def _sign(self, to: int, body: Body) -> bytes:
        self.serial += 1
        return msgspec.msgpack.encode(Frame("r", self.me, to, self.incarnation, self.serial, body))

    def send(self, to: int, due_ns: tuple[int, ...]) -> None:
        sent = self.sent.setdefault(to, [])
        sent.append(due_ns)
        self.stream.send(to, due_ns, f"{self.me}/{self.incarnation}/{to}/{len(sent)}".encode())

    def receive(self, payload: bytes) -> None:
        frame = _decode(payload)
        try:
            body = self.stream.receive(frame)
        except Refused as refused:
            self.refused[refused.reason] += 1
            return
        if body is not None:
            due_ns = self.stream.due_ns(frame, body)
            received = Received(frame.sender, frame.incarnation, frame.to, body.sequence, due_ns, body.message)
            self.received.append(received)


class Net:
    """A broker: what is published waits in one queue, in order, one copy for each receiver."""

    def __init__(self, n: int) -> None:
        self.n = n
        self.now_ns = 1
        self.sent: list[tuple[int, bytes]] = []
        self.in_flight: deque[tuple[int, bytes]] = deque()
        self._incarnation = 0
        self.peers = [Peer(self, me, 0) for me in range(n)]

    def next_incarnation(self) -> int:
        self._incarnation += 1
        return self._incarnation

    def publish(self, sender: int, to: int, payload: bytes) -> None:
        for receiver in range(self.n) if to == ALL else (to,):
            if receiver != sender:
                self.in_flight.append((receiver, payload))

    def deliver(self, count: int | None = None) -> None:
        """Deliver `count` of the frames in flight, or all, and those that they cause."""
        budget = 100_000 if count is None else count
        while self.in_flight and budget:
            budget -= 1
            receiver, payload = self.in_flight.popleft()
            self.sent.append((receiver, payload))
            self.peers[receiver].receive(payload)
        assert count is not None or not self.in_flight, "they never fall silent"

    def greet(self) -> None:
        for peer in self.peers:
            peer.stream.greet()

    def crash(self, pause_ns: int = 0) -> None:
        """The broker is killed and comes back: what was on its way is lost, and everybody connects again."""
        self.in_flight.clear()
        self.now_ns += pause_ns
        self.greet()

    def restart(self, member: int, pause_ns: int = 0) -> None:
        """A node is killed and comes back, knowing nothing; what was on its way to it is lost."""
        self.in_flight = deque(one for one in self.in_flight if one[0] != member)
        self.now_ns += pause_ns
        self.peers[member] = Peer(self, member, self.now_ns)
        self.peers[member].stream.greet()


def place(receiver: int, sender: int, to: int) -> int:
    """Where a receiver's due time stands in a message's."""
    return 0 if to != ALL else [member for member in range(99) if member != sender].index(receiver)


def check(net: Net) -> None:
    """Everybody has received all that is due in its time, once, in order, and unchanged."""
    for receiver in net.peers:
        for sender in net.peers:
            for to in (ALL, receiver.me):
                received = [t for t in receiver.received if (t.sender, t.to) == (sender.me, to)]
                # Of one incarnation after the other, and of each in order.
                order = [(t.incarnation, t.sequence) for t in received]
                assert order == sorted(set(order))
                for one in received:
                    assert one.message == f"{sender.me}/{one.incarnation}/{to}/{one.sequence}".encode()
                now = {t.sequence: t.due_ns for t in received if t.incarnation == sender.incarnation}
                sent = sender.sent.get(to, []) if sender is not receiver else []
                due_ns = {number: dues[place(receiver.me, sender.me, to)] for number, dues in enumerate(sent, 1)}
                assert now.items() <= due_ns.items()
                assert {number for number, due in due_ns.items() if due >= receiver.boot_ns} <= now.keys()


class Step(NamedTuple):
    """Something that happens to the network."""

    act: str
    member: int
    amount: int


ACTS = ["send to all"] * 4 + ["send to one"] * 3 + ["deliver"] * 3 + ["lose one", "replay", "crash", "restart", "wait"]
steps = st.lists(st.builds(Step, st.sampled_from(ACTS), st.integers(0, 3), st.integers(0, 40)), min_size=5, max_size=80)


def play(net: Net, story: list[Step], rng: random.Random, pause_ns: int = 0) -> None:
    for act, number, amount in story:
        member = number % net.n
        net.now_ns += rng.randrange(5)
        if act == "send to all":
            # A receiver's due times need not ascend, and a channel may have dropped its copy.
            dues = tuple(rng.choice([-1, net.now_ns + rng.randrange(60)]) for _ in range(net.n - 1))
            net.peers[member].send(ALL, dues)
        elif act == "send to one":
            to = (member + 1 + amount % (net.n - 1)) % net.n
            net.peers[member].send(to, (net.now_ns + amount,))
        elif act == "deliver":
            net.deliver(amount)
        elif act == "lose one" and net.in_flight:
            del net.in_flight[amount % len(net.in_flight)]
        elif act == "replay" and net.sent:
            net.in_flight.appendleft(net.sent[-1 - amount % len(net.sent)])
        elif act == "crash":
            net.crash(pause_ns)
        elif act == "restart":
            net.restart(member, pause_ns)
        elif act == "wait":
            net.now_ns += rng.choice([1, REQUEST_TIMEOUT_NS - 1, REQUEST_TIMEOUT_NS, 3 * REQUEST_TIMEOUT_NS])


@pytest.mark.validate
@given(n=st.integers(2, 4), story=steps, seed=st.integers(0, 2**32), pause_ns=st.sampled_from([0, REQUEST_TIMEOUT_NS]))
@settings(max_examples=300)
def test_whatever_is_lost_everybody_has_everything_once_all_have_greeted(
    n: int, story: list[Step], seed: int, pause_ns: int
) -> None:
    net = Net(n)
    play(net, story, random.Random(seed), pause_ns)
    net.crash()
    net.deliver()
    check(net)
    # And nothing is asked for any more.
    before = [peer.stream.resent for peer in net.peers]
    net.crash()
    net.deliver()
    assert [peer.stream.resent for peer in net.peers] == before
    check(net)


@pytest.mark.validate
@given(n=st.integers(2, 4), story=steps, seed=st.integers(0, 2**32), kept=st.integers(0, 400))
@settings(max_examples=150)
def test_messages_that_have_left_the_buffer_hold_nobody_up(n: int, story: list[Step], seed: int, kept: int) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(reliable_stream, "BUFFER_BYTES", kept)
        net = Net(n)
        play(net, story, random.Random(seed))
        net.crash()
        net.deliver()
        # From here on nothing is lost, and so nothing is missed.
        for peer in net.peers:
            for to in [ALL, *(other for other in range(n) if other != peer.me)]:
                peer.send(to, (net.now_ns,) * (n - 1 if to == ALL else 1))
        net.deliver()
    for receiver in net.peers:
        latest = {(t.sender, t.to): t.sequence for t in receiver.received}
        others = [peer for peer in net.peers if peer is not receiver]
        assert latest == {(peer.me, to): len(peer.sent[to]) for peer in others for to in (ALL, receiver.me)}


# -- one case at a time ------------------------------------------------------------------------------------------


def sequences(peer: Peer, sender: int = 0, to: int = ALL) -> list[int]:
    return [t.sequence for t in peer.received if (t.sender, t.to) == (sender, to)]


def broadcasts(net: Net, count: int, due_ns: Callable[[int], int] = lambda number: 1) -> None:
    """Member 0 broadcasts `count` messages; `due_ns(sequence)` is when each is due."""
    already = len(net.peers[0].sent.get(ALL, []))
    for number in range(already + 1, already + count + 1):
        net.peers[0].send(ALL, (due_ns(number),) * (net.n - 1))


def waiting(net: Net, kind: type[Any]) -> list[tuple[int, Any]]:
    """The receivers and bodies of all frames of one kind in flight."""
    frames = [(receiver, _decode(payload)) for receiver, payload in net.in_flight]
    return [(receiver, frame.body) for receiver, frame in frames if isinstance(frame.body, kind)]


def refusal(peer: Peer, frame: Frame) -> Refusal | None:
    try:
        peer.stream.receive(frame)
    except Refused as refused:
        return refused.reason
    return None


def test_messages_to_all_and_messages_to_one_are_streams_of_their_own() -> None:
    net = Net(3)
    net.peers[0].send(ALL, (10, 20))
    net.peers[0].send(2, (30,))
    net.peers[0].send(1, (40,))
    net.peers[0].send(ALL, (50, -1))
    net.deliver()
    assert net.peers[1].received == [
        Received(0, 1, ALL, 1, 10, b"0/1/-2/1"),
        Received(0, 1, 1, 1, 40, b"0/1/1/1"),
        Received(0, 1, ALL, 2, 50, b"0/1/-2/2"),
    ]
    assert net.peers[2].received == [
        Received(0, 1, ALL, 1, 20, b"0/1/-2/1"),
        Received(0, 1, 2, 1, 30, b"0/1/2/1"),
        Received(0, 1, ALL, 2, -1, b"0/1/-2/2"),
    ]
    assert [peer.stream.resent for peer in net.peers] == [0, 0, 0]


@pytest.mark.parametrize("sender", range(4))
def test_a_receivers_due_time_is_found_among_all_but_the_senders(sender: int) -> None:
    body = MessageFrame(1, (100, 101, 102), b"")
    others = [member for member in range(4) if member != sender]
    frame = Frame("r", sender, ALL, 1, 1, body)
    assert [Peer(Net(4), me, 0).stream.due_ns(frame, body) for me in others] == [100, 101, 102]
    alone = MessageFrame(1, (7,), b"")
    assert [Peer(Net(4), me, 0).stream.due_ns(Frame("r", sender, me, 1, 1, alone), alone) for me in others] == [7] * 3


@pytest.mark.parametrize(("to", "count"), [(ALL, 0), (ALL, 1), (ALL, 2), (ALL, 4), (1, 0), (1, 2), (1, 3)])
def test_a_message_with_too_many_due_times_or_too_few_is_malformed(to: int, count: int) -> None:
    body = MessageFrame(1, (5,) * count, b"")
    with pytest.raises(Refused) as raised:
        Peer(Net(4), 1, 0).stream.due_ns(Frame("r", 0, to, 1, 1, body), body)
    assert raised.value.reason is Refusal.MALFORMED


@pytest.mark.parametrize("sender", [-1, -2, 4, 5, 10**9])
@pytest.mark.parametrize("me", [0, 3])
def test_a_message_of_an_unknown_sender_is_refused(me: int, sender: int) -> None:
    """It is asked when a message is due before it is known who has signed it."""
    for to, count in ((ALL, 3), (me, 1)):
        body = MessageFrame(1, (5,) * count, b"")
        with pytest.raises(Refused) as raised:
            Peer(Net(4), me, 0).stream.due_ns(Frame("r", sender, to, 1, 1, body), body)
        assert raised.value.reason is Refusal.UNKNOWN_SENDER


def test_a_gap_is_requested_and_filled_in_order() -> None:
    net = Net(2)
    broadcasts(net, 5)
    del net.in_flight[1]
    net.deliver(2)
    assert sequences(net.peers[1]) == [1]
    # About both streams, because a broker that lost of one has lost of the other.
    assert waiting(net, ResendRequest) == [(0, ResendRequest(True, 2, 0)), (0, ResendRequest(False, 1, 0))]
    net.deliver(4)
    # What is kept is sent again, and nothing about it.
    assert [(receiver, body.sequence) for receiver, body in waiting(net, MessageFrame)] == [
        (1, 2),
        (1, 3),
        (1, 4),
        (1, 5),
    ]
    assert waiting(net, Resumption) == []
    net.deliver()
    assert sequences(net.peers[1]) == [1, 2, 3, 4, 5]
    assert net.peers[0].stream.resent == 4
    assert net.peers[1].refused == {}


def test_a_request_is_repeated_after_its_timeout_and_not_before() -> None:
    net = Net(2)
    broadcasts(net, 4)
    del net.in_flight[0]
    asked = []
    for wait_ns in (0, REQUEST_TIMEOUT_NS - 1, 1):
        net.now_ns += wait_ns
        net.deliver(1)
        asked.append(len(waiting(net, ResendRequest)))
        # The answer is lost each time.
        net.in_flight = deque(one for one in net.in_flight if one[0] == 1)
    assert asked == [2, 0, 2]


def test_a_message_that_comes_twice_is_received_once() -> None:
    net = Net(2)
    broadcasts(net, 2)
    net.in_flight.extend(list(net.in_flight))
    net.deliver()
    assert sequences(net.peers[1]) == [1, 2]
    assert net.peers[1].refused == {Refusal.REPLAYED: 2}


def test_the_last_messages_before_a_crash_are_missed_when_all_greet() -> None:
    """Nothing comes after them that would show a gap."""
    net = Net(3)
    broadcasts(net, 3)
    net.peers[0].send(2, (5,))
    net.crash()
    net.deliver()
    assert sequences(net.peers[1]) == sequences(net.peers[2]) == [1, 2, 3]
    assert sequences(net.peers[2], to=2) == [1]


@pytest.mark.parametrize("count", [1, 3])
@pytest.mark.parametrize("greeter", [0, 1])
def test_one_greeting_is_enough_whichever_side_sends_it(greeter: int, count: int) -> None:
    net = Net(2)
    broadcasts(net, count)
    for _ in range(count):
        net.peers[0].send(1, (5,))
    net.in_flight.clear()
    net.peers[greeter].stream.greet()
    net.deliver()
    assert sequences(net.peers[1]) == sequences(net.peers[1], to=1) == list(range(1, count + 1))


def test_a_greeting_to_an_earlier_incarnation_is_answered_with_all_of_the_next() -> None:
    net = Net(2)
    broadcasts(net, 3)
    net.deliver()
    net.restart(0)
    broadcasts(net, 2)
    net.in_flight.clear()
    net.peers[1].stream.greet()
    net.deliver()
    assert [(t.incarnation, t.sequence) for t in net.peers[1].received] == [(1, 1), (1, 2), (1, 3), (3, 1), (3, 2)]


def test_a_restarted_node_is_sent_what_is_due_in_its_time_and_no_more() -> None:
    net = Net(3)
    # Due at 10, 20, 30, ... but the fourth is early.
    broadcasts(net, 6, lambda number: 5 if number == 4 else 10 * number)
    net.deliver()
    net.now_ns = 30
    net.restart(1)
    assert waiting(net, Greeting) == [
        (receiver, Greeting(0, (0, 0, 0), ((0, 1, 1), (0, 1, 1), (0, 1, 1)), 30)) for receiver in (0, 2)
    ]
    net.deliver()
    assert sequences(net.peers[1]) == [3, 4, 5, 6]
    assert sequences(net.peers[2]) == [1, 2, 3, 4, 5, 6]
    assert net.peers[0].stream.resent == 4
    # Nothing it was not told is missed.
    broadcasts(net, 1)
    net.deliver()
    assert sequences(net.peers[1])[-1] == 7


def test_a_restarted_node_whose_greeting_was_lost_requests_what_is_due_in_its_time() -> None:
    net = Net(2)
    broadcasts(net, 4, lambda number: 10 * number)
    net.deliver()
    net.now_ns = 30
    net.restart(1)
    net.in_flight.clear()
    broadcasts(net, 1, lambda number: 50)
    net.deliver(1)
    assert waiting(net, ResendRequest) == [(0, ResendRequest(True, 1, 30)), (0, ResendRequest(False, 1, 30))]
    net.deliver()
    assert sequences(net.peers[1]) == [3, 4, 5]


def test_a_restarted_node_that_missed_nothing_waits_for_what_follows() -> None:
    net = Net(2)
    broadcasts(net, 5, lambda number: number)
    net.deliver()
    net.now_ns = 25
    net.restart(1)
    net.deliver()
    assert (sequences(net.peers[1]), net.peers[0].stream.resent) == ([], 0)
    broadcasts(net, 1)
    net.deliver()
    assert sequences(net.peers[1]) == [6]


def test_a_restarted_node_numbers_from_1_again_and_is_received() -> None:
    net = Net(2)
    broadcasts(net, 3)
    net.deliver()
    net.restart(0)
    broadcasts(net, 2)
    net.deliver()
    assert [(t.incarnation, t.sequence) for t in net.peers[1].received] == [(1, 1), (1, 2), (1, 3), (3, 1), (3, 2)]
    # It is told again what the other sent, which it has forgotten.
    net.peers[1].send(ALL, (10**9,))
    net.deliver()
    net.restart(0)
    net.deliver()
    assert sequences(net.peers[0], sender=1) == [1]


def test_frames_of_an_earlier_incarnation_are_refused() -> None:
    net = Net(2)
    net.restart(0)
    net.deliver()
    bodies: list[Body] = [
        MessageFrame(1, (5,), b""),
        Greeting(9, (0, 0), ((0, 1, 1), (0, 1, 1)), 0),
        ResendRequest(True, 1, 0),
        Resumption(True, 7, 2),
    ]
    for body in bodies:
        assert refusal(net.peers[1], Frame("r", 0, ALL, 1, 100, body)) is Refusal.REPLAYED
    assert not net.in_flight
    broadcasts(net, 1)
    net.deliver()
    assert sequences(net.peers[1]) == [1]


@pytest.mark.parametrize("serial", [1, 2])
def test_repeated_control_frames_are_refused_by_their_serial(serial: int) -> None:
    net = Net(2)
    broadcasts(net, 1)
    net.peers[0].stream.greet()
    net.deliver()
    # The message was its first frame and the greeting its second.
    bodies: list[Body] = [
        Greeting(9, (0, 0), ((0, 1, 1), (0, 1, 1)), 0),
        ResendRequest(True, 1, 0),
        Resumption(True, 7, 2),
    ]
    for body in bodies:
        assert refusal(net.peers[1], Frame("r", 0, ALL, 1, serial, body)) is Refusal.REPLAYED
    assert not net.in_flight
    assert refusal(net.peers[1], Frame("r", 0, ALL, 1, 3, Resumption(True, 7, 2))) is None


def test_a_resumption_never_leads_back() -> None:
    net = Net(2)
    broadcasts(net, 3)
    net.deliver()
    for serial, number in enumerate((1, 3, 4), 100):
        assert refusal(net.peers[1], Frame("r", 0, 1, 1, serial, Resumption(True, number, 2))) is None
    broadcasts(net, 1)
    net.deliver()
    assert sequences(net.peers[1]) == [1, 2, 3, 4]
    assert refusal(net.peers[1], Frame("r", 0, 1, 1, 103, Resumption(True, 9, 2))) is None
    broadcasts(net, 5)
    net.deliver(4)
    assert sequences(net.peers[1]) == [1, 2, 3, 4]
    net.deliver()
    assert sequences(net.peers[1]) == [1, 2, 3, 4, 9]


@pytest.mark.parametrize("body", [Heartbeat(True, 1, 1, 1, 1, {}), RunStatus(5)])
def test_frames_to_the_launcher_or_from_it_are_misaddressed(body: Body) -> None:
    assert refusal(Net(2).peers[1], Frame("r", 0, ALL, 1, 1, body)) is Refusal.MISADDRESSED


@pytest.mark.parametrize(
    "greeting",
    [
        Greeting(1, (), ((0, 1, 1),) * 3, 0),
        Greeting(1, (0, 0), ((0, 1, 1),) * 3, 0),
        Greeting(1, (0,) * 4, ((0, 1, 1),) * 3, 0),
        Greeting(1, (0,) * 3, (), 0),
        Greeting(1, (0,) * 3, ((0, 1, 1),) * 4, 0),
    ],
)
def test_a_greeting_that_does_not_count_all_members_is_malformed(greeting: Greeting) -> None:
    net = Net(3)
    assert refusal(net.peers[1], Frame("r", 0, ALL, 1, 1, greeting)) is Refusal.MALFORMED
    assert not net.in_flight


def ask(net: Net, *members: int) -> None:
    """Lose what is in flight; these members greet, and so request it."""
    net.in_flight.clear()
    for member in members:
        net.peers[member].stream.greet()
    net.deliver()


def test_messages_stay_in_the_buffer_as_long_as_there_is_room(monkeypatch: pytest.MonkeyPatch) -> None:
    net = Net(2)
    broadcasts(net, 1)
    size = len(net.in_flight[0][1])
    monkeypatch.setattr(reliable_stream, "BUFFER_BYTES", 4 * size)
    broadcasts(net, 8)
    ask(net, 1)
    # Nine were sent, of one size; the last four are kept.
    assert sequences(net.peers[1]) == [6, 7, 8, 9]
    assert net.peers[0].stream.resent == 4
    broadcasts(net, 1)
    net.deliver()
    assert sequences(net.peers[1]) == [6, 7, 8, 9, 10]
    ask(net, 1)
    assert net.peers[0].stream.resent == 4


def test_the_oldest_message_leaves_the_buffer_first_whoever_it_was_for(monkeypatch: pytest.MonkeyPatch) -> None:
    net = Net(3)
    net.peers[0].send(1, (5,))
    size = len(net.in_flight[0][1])
    monkeypatch.setattr(reliable_stream, "BUFFER_BYTES", 3 * size)
    for to in (1, 2, 1, 2):
        net.peers[0].send(to, (5,))
    ask(net, 1, 2)
    assert sequences(net.peers[1], to=1) == [3]
    assert sequences(net.peers[2], to=2) == [1, 2]
    assert net.peers[0].stream.resent == 3


def test_a_greeting_is_answered_with_a_request_although_one_was_made_a_moment_ago() -> None:
    """The first question was lost with the broker; member 1 was back before member 0, which is silent from then on."""
    net = Net(2)
    broadcasts(net, 2)
    del net.in_flight[0]
    net.deliver(1)
    net.in_flight.clear()
    net.now_ns += REQUEST_TIMEOUT_NS // 2
    net.peers[1].stream.greet()
    net.in_flight.clear()
    net.peers[0].stream.greet()
    net.deliver()
    assert sequences(net.peers[1]) == [1, 2]


def test_an_answer_to_an_earlier_incarnation_does_not_lead_the_next_one_astray() -> None:
    net = Net(2)
    # The first is due far in the future; the second was dropped by the channel; the third shows that it is missing.
    broadcasts(net, 3, lambda number: {1: 1000, 2: -1, 3: 1000}[number])
    del net.in_flight[1]
    net.deliver(2)
    net.now_ns = 10
    net.restart(1)
    net.deliver()
    assert sequences(net.peers[1]) == [1, 2, 3]
