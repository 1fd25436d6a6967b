"""What the engine and a stepped node tell each other.

The engine sends a `SteppedConfig`, and then batches: lists of `Order`s, each with its `PredictedAnswers`. The node
returns one `Report` for each message. If that ends with a `Question`, the engine's next message is the answer.
"""

from hashlib import blake2b
from typing import Any, Final, get_args

import msgspec

from quorbit.consensus.effects import Effect, Execute, HiddenCommit, Multicast
from quorbit.consensus.messages import AnyPayload, Block
from quorbit.consensus.types import ReplicaId
from quorbit.node.contract import format_seconds
from quorbit.node.forecast_table import ForecastTable
from quorbit.node.run_config import RunConfig
from quorbit.node.stepped.session import PIECE_BYTES

encode: Final = msgspec.msgpack.Encoder().encode

BATCH_BYTES: Final = 1_000_000
"""A batch or a report that has reached this size takes no further order or reply."""

EFFECT_TYPES: Final[tuple[Any, ...]] = (*get_args(Effect), Multicast, Execute, HiddenCommit)
"""An effect travels as its type's index here, and its fields. Of a `Persist`, only the key leaves the node."""

QUESTIONS: Final[dict[str, tuple[Any, Any]]] = {
    "payloads": (tuple[int, int, Block], AnyPayload),
    "valid": (tuple[Block, Block, int], bool),
    "route_rates": (tuple[int, int, int], int | None),
    # The methods of the application's `Executor` that hosts call in runs with epochs.
    "keep_state": (tuple[int], None),
    "state_hash": (tuple[int, int], bytes),
    "snapshot": (tuple[int, int], bytes | None),
    "adopt": (tuple[bytes, bytes, int], bool),
    "would_adopt": (tuple[bytes, bytes, int], bool),
}
"""The engine's functions that a handler may call, with the types of their arguments and of their answer."""


class SteppedConfig(msgspec.Struct, frozen=True):
    run: RunConfig
    forecast: ForecastTable | None
    has_route_rates: bool
    patience_s: float
    piece_bytes: int = PIECE_BYTES


class _Tagged(msgspec.Struct, frozen=True, array_like=True, tag=True):
    pass


class Start(_Tagged, frozen=True):
    """Create the replica anew, and start it from its store."""

    replica: ReplicaId
    now_ns: int


class Receive(_Tagged, frozen=True):
    replica: ReplicaId
    now_ns: int
    sender: ReplicaId
    message: bytes


class Fire(_Tagged, frozen=True):
    replica: ReplicaId
    now_ns: int
    timer: str


Step = Start | Receive | Fire


class Order(msgspec.Struct, frozen=True, array_like=True):
    writes: int
    """How many `Persist` effects of the node's last reply to store first. A crash may have cut off the others."""
    clock_ns: int
    """The network's time, which is before the step's while the modelled CPU is busy."""
    step: Step | None
    """None if the node only has to store, because its process is about to end."""


def describe(encoded: bytes) -> str:
    """Name an order in a sentence about a difference."""
    order = msgspec.msgpack.decode(encoded, type=Order)
    match step := order.step:
        case Start():
            what = f"the start of replica {step.replica}"
        case Receive():
            name = blake2b(step.message, digest_size=4).hexdigest()
            what = f"message {name} from replica {step.sender} to {step.replica}"
        case Fire():
            what = f"the timer {step.timer!r} of replica {step.replica}"
        case None:
            what = "a crash"
    at_ns = order.clock_ns if step is None else step.now_ns
    writes = f" (after {order.writes} Persist on its node)" if order.writes else ""
    return f"{what} at {format_seconds(at_ns)} s{writes}"


class Question(_Tagged, frozen=True):
    name: str
    arguments: bytes
    assumed: bytes | None = None
    """The predicted answer with which the handler has gone on. The engine checks it, and sends no answer."""

    def key(self) -> bytes:
        """Return a short name for the question, whose arguments may be whole blocks."""
        return blake2b(self.arguments, digest_size=16, person=self.name.encode()).digest()


PredictedAnswers = dict[bytes, list[bytes]]
"""The encoded answers that one handler got in virtual time, by `Question.key`. A repeated question has several."""


class Handled(_Tagged, frozen=True):
    effects: list[tuple[int, bytes]]
    misbehaviours: dict[int, int]
    """The step's Byzantine actions, by the number of their fault."""


class Failed(_Tagged, frozen=True):
    """The text of a `ProtocolError`."""

    error: str
    is_of_machine: bool


Reply = Question | Handled | Failed


class Usage(msgspec.Struct, frozen=True, array_like=True):
    cpu_s: float
    peak_rss_mb: float
    refused: dict[str, int]
    """Dropped frames, by reason."""


class Report(msgspec.Struct, frozen=True, array_like=True):
    replies: list[Reply]
    usage: Usage
    """It comes with every report, so that a run has it however it ends."""
    opened: dict[str, str] = {}
    """The data files that the user's modules have opened, from `OpenedOnNode`."""
