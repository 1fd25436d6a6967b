"""What the message types of a user's protocol pay for without declaring it, and where that is ambiguous."""

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from quorbit.consensus.epochs.messages import InEpoch
from quorbit.consensus.groups import Within
from quorbit.consensus.message_parts import compound_parts
from quorbit.consensus.messages import Block, Certificate, Message
from quorbit.consensus.type_hints import field_hints
from quorbit.node.protocol_source import is_ours

WRAPPERS: Final = (InEpoch, Within)
"""The types whose field `message` holds another message."""
_BUILT_IN: set[type[Message]] = set()
"""The built-in types seen so far that wrap no other message. Looking them up saves time for each message sent."""


def wrapped_types(wrapper: type[Message]) -> tuple[type[Message], ...]:
    """Return the types that `wrapper` declares for its field `message`."""
    return tuple(each.kind for each in field_hints(wrapper)["message"].alternatives)


def signatures_in_fields(message: Message) -> list[bytes]:
    """List the signatures of the certificates and signed messages anywhere inside a user's `message`.

    They cost time and bytes, but only those in `evidence()` can make the message invalid: the others may cover a
    statement that the host does not know, such as a vote within a group. Built-in messages declare all theirs.
    """
    if type(message) in _BUILT_IN:
        return []
    inner = message.message if isinstance(message, WRAPPERS) else None
    found = [] if inner is None else signatures_in_fields(inner)
    if is_ours(message.__module__):
        if inner is None:
            _BUILT_IN.add(type(message))
        return found
    pending = [part for part in compound_parts(message) if part is not inner]
    for part in pending:
        if isinstance(part, Certificate):
            found += part.signatures
        elif isinstance(part, Message) and part.signature:
            found.append(part.signature)
        if not isinstance(part, Block):
            pending += compound_parts(part)
    return found


class PossibleHeaders(NamedTuple):
    """A user's types that propose a block without `payload_bytes`, although another of their types has it.

    If they are headers, the default would charge each block twice.
    """

    proposals: list[type[Message]]
    carrier: type[Message]

    def describe(self) -> str:
        """Return the error's text, which follows the protocol's name."""
        return (
            f"sends transactions in {self.carrier.__name__}, so {self.proposals[0].__name__} may be a header;"
            " give it payload_bytes too: 0 for a header, or else the size of its block's transactions"
        )


def find_possible_headers(messages: Iterable[type[Message]]) -> PossibleHeaders | None:
    """Return the types among a protocol's `messages` whose size is ambiguous, or None."""
    kinds = list(_with_wrapped(messages))
    proposals = [kind for kind in kinds if _is_defined_by_user(kind, "proposes")]
    unsized = [kind for kind in proposals if kind.payload_bytes is Message.payload_bytes]
    sized = [kind for kind in kinds if _is_defined_by_user(kind, "payload_bytes")]
    return PossibleHeaders(unsized, sized[0]) if unsized and sized else None


def _with_wrapped(messages: Iterable[type[Message]]) -> Iterator[type[Message]]:
    """Yield the user's types among `messages`, and among those of their groups."""
    for kind in messages:
        if not isinstance(kind, type) or not issubclass(kind, Message) or is_ours(kind.__module__):
            continue
        yield kind
        if issubclass(kind, Within):
            yield from _with_wrapped(each for each in wrapped_types(kind) if each is not kind)


def _is_defined_by_user(kind: type[Message], name: str) -> bool:
    return not is_ours(next(base for base in kind.__mro__ if name in vars(base)).__module__)
