"""Signing the frames that nodes and the launcher send, and authenticating the frames that they receive."""

from collections.abc import Callable, Mapping

from quorbit.network.mqtt.connection import MqttLink
from quorbit.node.process import topics
from quorbit.node.process.frame_types import (
    ALL,
    LAUNCHER,
    Body,
    Frame,
    LastWill,
    NodeConfigFrame,
    Refusal,
    Refused,
    RunStatus,
    authenticate,
    open_node_config,
    parse_frame,
    sign_frame,
)
from quorbit.node.signing import SigningKey


class FrameSigner:
    """Wraps the outgoing messages of one process in frames, each with a serial number and a signature."""

    def __init__(self, run: str, sender: int, incarnation: int, key: SigningKey) -> None:
        self._run = run
        self._sender = sender
        self._incarnation = incarnation
        self._key = key
        self._serial = 0

    def sign(self, to: int, body: Body) -> bytes:
        """Wrap `body` in the sender's next numbered frame, addressed to `to`, and return its signed encoding."""
        self._serial += 1
        return sign_frame(Frame(self._run, self._sender, to, self._incarnation, self._serial, body), self._key)


class LauncherListener:
    """Authenticates the frames that a node receives from the launcher, and refuses forged and replayed ones."""

    def __init__(self, run: str) -> None:
        self._run = run
        self._launcher_key: bytes | None = None
        self._status_serial = 0
        self._will_serial = 0

    def read_config(self, payload: bytes, replica: int) -> NodeConfigFrame:
        """Authenticate and return the configuration of `replica` in `payload`. Raises `Refused` if it is invalid.

        The launcher's public key, which the configuration contains, is kept for checking later frames.
        """
        config = open_node_config(payload, self._run, replica)
        self._launcher_key = config.launcher_key
        return config

    def read_status(self, payload: bytes) -> RunStatus | LastWill | None:
        """Authenticate and return the run status in `payload`, or the notice that the launcher has disconnected.

        Returns None for a repeat of the current status, or if the launcher's key is not known yet. Raises `Refused` for
        a forged or replayed frame.
        """
        if self._launcher_key is None:
            # The launcher's key is not known yet. One broker delivers this before it is asked, and will do so again.
            return None
        frame = parse_frame(payload)
        authenticate(frame, payload, self._run, {LAUNCHER: self._launcher_key})
        if not isinstance(frame.body, (RunStatus, LastWill)):
            raise Refused(Refusal.MISADDRESSED)
        if isinstance(frame.body, LastWill):
            # The will was signed on connecting, before the statuses that precede it, so it has its own serial check.
            if frame.serial <= self._will_serial:
                raise Refused(Refusal.REPLAYED)
            self._will_serial = frame.serial
            return frame.body
        if frame.serial <= self._status_serial:
            # A broker repeats what it retains at each subscription.
            if frame.serial < self._status_serial:
                raise Refused(Refusal.REPLAYED)
            return None
        self._status_serial = frame.serial
        return frame.body


def check_sender(
    topic: str, payload: bytes, frame: Frame, run: str, receiver: int, members: Mapping[int, bytes]
) -> None:
    """Raise `Refused` unless `frame` is authentic, is addressed to `receiver`, and came on its sender's MQTT topic.

    `payload` is the signed bytes from which `frame` was decoded. `members` maps each allowed sender to its public key.
    """
    authenticate(frame, payload, run, members)
    check_address(topic, frame, receiver)


def check_address(topic: str, frame: Frame, receiver: int) -> None:
    """Raise `Refused` unless `frame` is addressed to `receiver` and came on its sender's MQTT topic.

    `receiver` is a replica's number, `ALL` or `LAUNCHER`. A replica may also receive broadcast frames.
    """
    allowed = (receiver,) if receiver == LAUNCHER else (ALL, receiver)
    if frame.to not in allowed or topics.sender_of(topic) != str(frame.sender):
        raise Refused(Refusal.MISADDRESSED)


def publisher(link: MqttLink, run: str, sender: int) -> Callable[[int, bytes], None]:
    """Return `publish(to, payload)` for `sender`, where `to` is a node's number, `ALL` or `LAUNCHER`."""

    def publish(to: int, payload: bytes) -> None:
        link.publish(topics.outgoing(run, sender, to), payload)

    return publish
