"""Frames are accepted only from the member that they name, on its own topic, by the receiver they are addressed to."""

from collections.abc import Callable
from copy import replace

import pytest

from quorbit.node.process import topics
from quorbit.node.process.frame_types import (
    ALL,
    LAUNCHER,
    Body,
    Frame,
    Heartbeat,
    LastWill,
    MessageFrame,
    NodeConfigFrame,
    Refusal,
    Refused,
    ResendRequest,
    RunStatus,
    parse_frame,
    run_name,
    sign_frame,
)
from quorbit.node.process.signed_frames import FrameSigner, LauncherListener, check_sender, publisher
from quorbit.node.signing import SigningKey

N = 4
KEYS = [SigningKey(bytes([i]) * 32) for i in range(N)]
MEMBERS = {i: key.public for i, key in enumerate(KEYS)}
LAUNCHER_KEY, STRANGER_KEY = SigningKey(b"o" * 32), SigningKey(b"t" * 32)
RUN = run_name(LAUNCHER_KEY.public)
MESSAGE = MessageFrame(1, (5, 6, 7), b"hi")
ME = 2


def reason(act: Callable[[], object]) -> Refusal | None:
    """The reason for which `act` refuses a frame, or None."""
    try:
        act()
    except Refused as refused:
        return refused.reason
    return None


def from_member(
    sender: int, to: int, topic: str, *, receiver: int = ME, key: SigningKey | None = None, run: str = RUN
) -> Refusal | None:
    payload = FrameSigner(run, sender, 1, key or KEYS[sender]).sign(to, MESSAGE)
    return reason(lambda: check_sender(topic, payload, parse_frame(payload), RUN, receiver, MEMBERS))


# -- between nodes -----------------------------------------------------------------------------------------------


def test_messages_to_all_and_to_us_are_accepted_on_their_senders_topics() -> None:
    assert from_member(1, ALL, topics.outgoing(RUN, 1, ALL)) is None
    assert from_member(1, ME, topics.outgoing(RUN, 1, ME)) is None
    # A broadcast that one node has missed is sent again to that node alone.
    assert from_member(1, ALL, topics.outgoing(RUN, 1, ME)) is None


@pytest.mark.parametrize("to", [0, 1, 3, LAUNCHER, -3, N, 10**9])
def test_a_message_for_another_is_misaddressed_whatever_topic_it_comes_on(to: int) -> None:
    for topic in (topics.outgoing(RUN, 1, to), topics.outgoing(RUN, 1, ME), topics.outgoing(RUN, 1, ALL)):
        assert from_member(1, to, topic) is Refusal.MISADDRESSED


@pytest.mark.parametrize(
    "topic",
    [
        topics.outgoing(RUN, 0, ALL),
        topics.outgoing(RUN, 0, ME),
        topics.outgoing(RUN, 3, ALL),
        f"quorbit/{RUN}/from/01/all",
        f"quorbit/{RUN}/from/1",
        f"quorbit/{RUN}/from/1/all/more",
        topics.node_config(RUN, ME),
        topics.run_status(RUN),
        "",
    ],
)
def test_a_message_on_another_members_topic_is_misaddressed(topic: str) -> None:
    assert from_member(1, ALL, topic) is Refusal.MISADDRESSED


def test_nobody_signs_for_another_even_on_that_ones_topic() -> None:
    for topic in (topics.outgoing(RUN, 1, ALL), topics.outgoing(RUN, 3, ALL)):
        assert from_member(1, ALL, topic, key=KEYS[3]) is Refusal.BAD_SIGNATURE


def test_strangers_and_other_runs_are_refused_for_that_reason() -> None:
    topic = topics.outgoing(RUN, 1, ALL)
    assert from_member(N, ALL, topics.outgoing(RUN, N, ALL), key=STRANGER_KEY) is Refusal.UNKNOWN_SENDER
    assert from_member(LAUNCHER, ALL, topics.outgoing(RUN, LAUNCHER, ALL), key=LAUNCHER_KEY) is Refusal.UNKNOWN_SENDER
    assert from_member(1, ALL, topic, run="another") is Refusal.WRONG_RUN


def test_the_launcher_accepts_what_is_addressed_to_it_alone() -> None:
    topic = topics.outgoing(RUN, 1, LAUNCHER)
    assert from_member(1, LAUNCHER, topic, receiver=LAUNCHER) is None
    assert from_member(1, ALL, topic, receiver=LAUNCHER) is Refusal.MISADDRESSED
    assert from_member(1, ME, topic, receiver=LAUNCHER) is Refusal.MISADDRESSED
    assert from_member(1, LAUNCHER, topics.outgoing(RUN, 0, LAUNCHER), receiver=LAUNCHER) is Refusal.MISADDRESSED


def test_a_signers_frames_are_numbered_and_name_their_sender() -> None:
    signer = FrameSigner(RUN, 1, 77, KEYS[1])
    bodies: list[tuple[int, Body]] = [(ALL, MESSAGE), (ME, ResendRequest(True, 1, 0)), (LAUNCHER, LastWill())]
    assert [parse_frame(signer.sign(to, body)) for to, body in bodies] == [
        Frame(RUN, 1, to, 77, serial, body) for serial, (to, body) in enumerate(bodies, 1)
    ]


# -- from the launcher -------------------------------------------------------------------------------------------


def node_config(key: SigningKey = LAUNCHER_KEY, run: str = RUN, to: int = ME) -> bytes:
    return FrameSigner(run, LAUNCHER, 1, key).sign(to, NodeConfigFrame(key.public, b"config"))


def run_status(serial: int, body: Body | None = None, key: SigningKey = LAUNCHER_KEY, **fields: object) -> bytes:
    frame = Frame(RUN, LAUNCHER, ALL, 1, serial, RunStatus(serial) if body is None else body)
    return sign_frame(replace(frame, **fields), key)


def listening() -> LauncherListener:
    listener = LauncherListener(RUN)
    listener.read_config(node_config(), ME)
    return listener


def test_only_the_key_after_which_the_run_is_named_signs_configurations() -> None:
    listener = LauncherListener(RUN)
    assert reason(lambda: listener.read_config(node_config(STRANGER_KEY), ME)) is Refusal.UNKNOWN_SENDER
    another_run = node_config(STRANGER_KEY, run_name(STRANGER_KEY.public))
    assert reason(lambda: listener.read_config(another_run, ME)) is Refusal.WRONG_RUN
    assert reason(lambda: listener.read_config(run_status(1), ME)) is Refusal.WRONG_RUN
    # None of that has set the launcher's key.
    assert listener.read_status(run_status(5, key=STRANGER_KEY)) is None
    assert listener.read_config(node_config(), ME) == NodeConfigFrame(LAUNCHER_KEY.public, b"config")
    assert listener.read_status(run_status(5)) == RunStatus(5)


def test_a_second_configuration_from_somebody_else_changes_nothing() -> None:
    listener = listening()
    assert reason(lambda: listener.read_config(node_config(STRANGER_KEY), ME)) is Refusal.UNKNOWN_SENDER
    assert reason(lambda: listener.read_status(run_status(5, key=STRANGER_KEY))) is Refusal.BAD_SIGNATURE
    assert listener.read_status(run_status(5)) == RunStatus(5)


def test_a_status_that_comes_before_the_launchers_key_is_ignored_and_accepted_later() -> None:
    listener = LauncherListener(RUN)
    assert listener.read_status(run_status(3)) is None
    assert listener.read_status(b"nonsense") is None
    listener.read_config(node_config(), ME)
    assert listener.read_status(run_status(3)) == RunStatus(3)


def test_a_status_is_reported_once_and_an_older_one_is_refused() -> None:
    listener = listening()
    assert listener.read_status(run_status(4)) == RunStatus(4)
    assert listener.read_status(run_status(4)) is None
    assert reason(lambda: listener.read_status(run_status(3))) is Refusal.REPLAYED
    assert listener.read_status(run_status(9)) == RunStatus(9)
    assert reason(lambda: listener.read_status(run_status(4))) is Refusal.REPLAYED
    assert listener.read_status(run_status(9)) is None
    assert listener.read_status(run_status(10)) == RunStatus(10)


def test_a_last_will_is_reported_once_and_counted_apart() -> None:
    """It is signed at each connection, before the states that it may follow."""
    listener = listening()
    listener.read_status(run_status(4))
    assert listener.read_status(run_status(1, LastWill())) == LastWill()
    for serial in (1, 0):
        assert reason(lambda serial=serial: listener.read_status(run_status(serial, LastWill()))) is Refusal.REPLAYED
    assert listener.read_status(run_status(5)) == RunStatus(5)
    assert listener.read_status(run_status(3, LastWill())) == LastWill()
    assert listener.read_status(run_status(6)) == RunStatus(6)


def test_the_configuration_of_another_node_is_refused() -> None:
    listener = LauncherListener(RUN)
    for to in (0, 1, 3, ALL):
        assert reason(lambda to=to: listener.read_config(node_config(to=to), ME)) is Refusal.MISADDRESSED
    # Nor has it set the launcher's key.
    assert listener.read_status(run_status(5)) is None


@pytest.mark.parametrize(
    ("payload", "expected"),
    [
        (run_status(5, key=STRANGER_KEY), Refusal.BAD_SIGNATURE),
        (run_status(5, LastWill(), key=STRANGER_KEY), Refusal.BAD_SIGNATURE),
        (run_status(5, run="another"), Refusal.WRONG_RUN),
        (run_status(5, sender=1), Refusal.UNKNOWN_SENDER),
        (run_status(5, sender=1, key=KEYS[1]), Refusal.UNKNOWN_SENDER),
        (run_status(5, MESSAGE), Refusal.MISADDRESSED),
        (run_status(5, Heartbeat(True, 1, 1, 1, 1, {})), Refusal.MISADDRESSED),
        (run_status(5, NodeConfigFrame(LAUNCHER_KEY.public, b"")), Refusal.MISADDRESSED),
        (run_status(5)[:-1], Refusal.TRUNCATED),
        (b"", Refusal.TRUNCATED),
        (run_status(5) + b"\0", Refusal.MALFORMED),
    ],
)
def test_nobody_else_publishes_the_status(payload: bytes, expected: Refusal) -> None:
    listener = listening()
    assert reason(lambda: listener.read_status(payload)) is expected
    # And nothing of it has any effect.
    assert listener.read_status(run_status(1)) == RunStatus(1)


# -- topics ------------------------------------------------------------------------------------------------------


class RecordingLink:
    """A link that only records what is published."""

    def __init__(self) -> None:
        self.published: list[tuple[str, bytes]] = []

    def publish(self, topic: str, payload: bytes) -> None:
        self.published.append((topic, payload))


def test_a_publisher_uses_its_senders_own_topics() -> None:
    link = RecordingLink()
    publish = publisher(link, "r", 1)
    for to in (ALL, 3, LAUNCHER):
        publish(to, b"x")
    assert link.published == [(f"quorbit/r/from/1/{to}", b"x") for to in ("all", "3", "launcher")]


def covers(topic_filter: str, topic: str) -> bool:
    """MQTT's rule for filters that have no wildcard but a last #."""
    return topic.startswith(topic_filter[:-1]) if topic_filter.endswith("/#") else topic == topic_filter


def test_everybody_subscribes_to_what_others_write_to_it_and_to_all() -> None:
    broadcasts = [f"quorbit/r/from/{sender}/all" for sender in range(3)]
    assert topics.incoming_at_node("r", {0}, 3) == [*broadcasts[1:], "quorbit/r/from/+/0"]
    assert topics.incoming_at_node("r", {0, 2}, 3) == [*broadcasts, "quorbit/r/from/+/0", "quorbit/r/from/+/2"]
    assert topics.incoming_at_launcher(RUN, N) == [topics.outgoing(RUN, sender, LAUNCHER) for sender in range(N)]


def test_everybody_may_write_its_own_topics_and_no_others() -> None:
    written = {sender: [topics.outgoing(RUN, sender, to) for to in (ALL, LAUNCHER, *range(N))] for sender in range(N)}
    written[LAUNCHER] = [topics.run_status(RUN), topics.last_will(RUN), *(topics.node_config(RUN, i) for i in range(N))]
    allowed = {sender: topics.written_by_node(RUN, sender) for sender in range(N)}
    allowed[LAUNCHER] = topics.written_by_launcher(RUN)
    for writer, filters in allowed.items():
        for sender, its_topics in written.items():
            for topic in its_topics:
                assert any(covers(one, topic) for one in filters) == (writer == sender), (writer, topic)
    # Number 1 is not the beginning of number 10 or 11.
    assert not covers(topics.written_by_node(RUN, 1)[0], topics.outgoing(RUN, 10, ALL))


def test_a_topic_names_its_sender() -> None:
    for sender in (0, 7, 12):
        for to in (ALL, LAUNCHER, 3):
            assert topics.sender_of(topics.outgoing(RUN, sender, to)) == str(sender)
    for topic in (topics.run_status(RUN), topics.last_will(RUN), "", "a/b/c/d/e/f"):
        assert topics.sender_of(topic) == ""
