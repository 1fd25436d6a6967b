"""Describes a single event in words. Messages of any protocol are described from their fields."""

import re
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from quorbit.consensus.effects import Adopted, Committed, Entered, Held, Measured, Proposed, Rejected
from quorbit.consensus.membership import epoch_of
from quorbit.consensus.message_parts import is_collection, is_record, named_parts, parts_of
from quorbit.consensus.messages import GENESIS, Block, Certificate, Message, QuorumCertificate, Timeout, Vote
from quorbit.consensus.replica import NUMBERED, ViewNames
from quorbit.report.number_format import NAMED, names
from quorbit.report.trace.transcript import CRASHED, FINISHED, RESTARTED, Occurrence

DIGITS: Final = 8
"""Number of leading hexadecimal digits of a block's hash in its short name, here and in the messages of checks."""
_HASH_BYTES: Final = 32


class Phrase(NamedTuple):
    """What a replica did, without the subject: a verb such as "vote", and the words that follow it."""

    verb: str
    rest: str = ""

    def of(self, who: str, *, several: bool) -> str:
        """Return this phrase as a sentence with the subject `who`. Set `several` if the subject is plural."""
        verb = self.verb if several else f"{self.verb}es" if self.verb.endswith("sh") else f"{self.verb}s"
        return f"{who} {verb} {self.rest}".rstrip()


def phrase(what: Occurrence, name_of: ViewNames = NUMBERED) -> Phrase:
    """Describe a replica's event in words without naming the replica, such as "enter view 3".

    `name_of` turns a view number into its display name.
    """
    match what:
        case Entered(view, timed_out):
            return Phrase("enter", f"{name_of(view)} after a timeout" if timed_out else name_of(view))
        case Proposed(block):
            return Phrase("find", f"{short_block_name(block.id)} on {short_block_name(block.parent)}")
        case Held(block):
            return Phrase("hold", short_block_name(block.id))
        case Adopted(block):
            return Phrase("build", f"on {short_block_name(block.id)} from now on")
        case Committed(block):
            return Phrase("commit", f"{short_block_name(block.id)} ({_format_height_and_view(block, name_of)})")
        case Rejected(sender, reason):
            return Phrase("reject", f"a message of replica {sender}: {reason.value}")
        case Measured(name, value):
            return Phrase("measure", f"{name} = {value:.10g}")
        case Message():
            return _describe_message(what, name_of)
    return {CRASHED: Phrase("crash"), RESTARTED: Phrase("restart"), FINISHED: Phrase("finish")}[what]


def short_block_name(block_id: bytes) -> str:
    """Return the short name of a block. An empty id, as in a nil vote, gives "no block"."""
    return "genesis" if block_id == GENESIS.id else block_id.hex()[:DIGITS] or "no block"


def _format_height_and_view(block: Block, name_of: ViewNames) -> str:
    """Format a block's position, such as "height 5, view 7". `name_of` turns a view number into its display name."""
    # Some view names already include the height, which is then not repeated.
    height, view = f"height {block.height}", name_of(block.view)
    epoch = f"epoch {epoch_of(block)}, " if epoch_of(block) else ""
    return epoch + (view if view.startswith(f"{height},") else f"{height}, {view}")


def _describe_message(message: Message, name_of: ViewNames) -> Phrase:
    block = message.proposes()
    if block is not None:
        reasons = _describe_certificates(message, block, name_of)
        proposed = f"{short_block_name(block.id)} ({_format_height_and_view(block, name_of)})"
        return Phrase("propose", f"{proposed} on {short_block_name(block.parent)}{reasons}")
    if isinstance(message, Vote):
        phase = "" if message.phase == "vote" else f"{message.phase}, "
        return Phrase("vote", f"for {short_block_name(message.block)} ({phase}{name_of(message.view)})")
    if isinstance(message, Timeout):
        return Phrase("end", f"{name_of(message.view)}, knowing the {_field('', message.high_certificate, name_of)}")
    told = ", ".join(_fields(message, name_of))
    kind = _split_words(message.kind)
    return Phrase("send", f"{kind} ({told})" if told else kind)


def _describe_certificates(message: Message, block: Block, name_of: ViewNames) -> str:
    """Describe the certificates that justify a proposal."""
    texts = []
    for certificate in message.certificates():
        if not certificate.signers:  # as for genesis
            continue
        by = f"by {names(certificate.signers)} in {name_of(certificate.view)}"
        if isinstance(certificate, QuorumCertificate) and certificate.block == block.parent:
            texts.append(f", certified {by}")
        else:
            texts.append(f", with a {_split_words(type(certificate).__name__)} {by}")
    rest = f", and {len(texts) - 2} more" if len(texts) > 2 else ""
    return "".join(texts[:2]) + rest


def _fields(record: object, name_of: ViewNames) -> Iterator[str]:
    """Yield a description of each human-readable field of a message or nested record."""
    for name, value in named_parts(record):
        if name not in ("signature", "signatures") and (text := _field(name.replace("_", " "), value, name_of)):
            yield text


def _field(name: str, value: object, name_of: ViewNames) -> str:
    """Describe one field of a message. Returns "" for empty values and for bytes that are not a hash."""
    match value:
        case bytes():
            return f"{name} {short_block_name(value)}" if len(value) == _HASH_BYTES else ""
        case Block():
            return f"block {short_block_name(value.id)}"
        case QuorumCertificate():
            phase = "" if value.phase == "vote" else f"{value.phase} "
            return f"{phase}certificate of {short_block_name(value.block)}"
        case Certificate():
            return f"{_split_words(type(value).__name__)} of {name_of(value.view)}"
        case _ if is_record(value):
            return ", ".join(_fields(value, name_of))
        case _ if is_collection(value):
            return _items(name, parts_of(value), name_of)
        case None | False:
            return ""
        case True:
            return name
        case int() if name.endswith("view"):
            return name.removesuffix("view") + name_of(value)
    return f"{name} {value}"


def _items(name: str, items: Sequence[object], name_of: ViewNames) -> str:
    """Describe the items of a collection, or only count them if there are many."""
    if len(items) > NAMED:
        return f"{len(items)} {name}"
    texts = [_field("", each, name_of).strip() for each in items]
    return f"{name}: {', '.join(texts)}" if texts else ""


def _split_words(name: str) -> str:
    """Convert a name such as `QuorumCertificate` or `new_view` to lower-case words."""
    return re.sub(r"(?<=[a-z])(?=[A-Z])", " ", name).replace("_", " ").lower()
