"""Creates the protocol class of a replica program from the description with which the program answers `hello`."""

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from quorbit.consensus.messages import Fetch, Message, Proposal, Timeout, Vote
from quorbit.consensus.replica import AllToAll, Chained, ProtocolFacts, Replica, Shape, Star, TwoPaths
from quorbit.node.external import lines
from quorbit.node.external.command import Command
from quorbit.node.external.process import ProgramError, ProgramProcess, running_process
from quorbit.node.external.replica import ProgramReplica, decode_line, describe_wrong_line
from quorbit.node.external.translation import MESSAGE_TYPES, Opaque

_PROTOCOLS: Final[dict[Command, type[ProgramReplica]]] = {}
_NEEDS: Final[Mapping[str, tuple[type[Message], ...]]] = {
    "double_vote": (Vote,),
    **dict.fromkeys(("inflate_view", "flood"), (Vote, Timeout)),
    **dict.fromkeys(("weak_certificate", "stale_certificate", "withhold_commit"), (Vote,)),
    **dict.fromkeys(("equivocate", "fork", "deep_fork", "two_chains"), (Proposal, Opaque)),
    **dict.fromkeys(("borrowed_certificate", "old_certificate"), (Proposal, Opaque)),
    "old_timeout": (Timeout,),
    **dict.fromkeys(("propose_in_advance", "forge_content"), (Proposal, Opaque)),
    "ask_for_everything": (Fetch,),
}
"""For each Byzantine behaviour that edits fields of messages, the types of which a program must send at least one."""


def was_started(command: Command) -> bool:
    """Return True if this process has already run the program of `command`."""
    return command in _PROTOCOLS


def protocol_of_command(command: Command) -> type[ProgramReplica]:
    """Start a replica program unless it is running, and return its protocol class. Raises `LookupError`."""
    try:
        # The process starts here even if the class is known, because a handler's timeout is too short for a compiler.
        process = running_process(command)
        if command not in _PROTOCOLS:
            _PROTOCOLS[command] = _create_class(command, _read_description(process))
    except ProgramError as error:
        raise LookupError(str(error)) from error
    return _PROTOCOLS[command]


def why_inapplicable(behaviour: str, protocol: type[Replica]) -> str | None:
    """Return why the Byzantine `behaviour` cannot be used with an external program's `protocol`, or None."""
    if not issubclass(protocol, ProgramReplica):
        return None
    needed = _NEEDS.get(behaviour, protocol.messages)
    if not set(needed) & set(protocol.messages):
        names = " or ".join(f'"{name}"' for name, kind in MESSAGE_TYPES.items() if kind in needed)
        return f"the program sends no messages of type {names}"
    if behaviour == "withhold_commit" and not protocol.facts.final_phase:
        return "the program's facts name no final_phase"
    return None


def _read_description(process: ProgramProcess) -> lines.Description:
    try:
        found = msgspec.json.decode(process.greeting)
        if isinstance(found, dict) and type(version := found.get("format")) is int and version != lines.FORMAT:
            process.fail(f"speaks format {version}, but this release of Quorbit speaks format {lines.FORMAT}")
        return decode_line(msgspec.json.Decoder(lines.Description), process.greeting)
    except (ValueError, msgspec.MsgspecError, RecursionError) as error:
        process.fail(f"did not answer hello with its description: it {describe_wrong_line(process.greeting, error)}")


def _create_class(command: Command, description: lines.Description) -> type[ProgramReplica]:
    facts = msgspec.structs.asdict(description.facts)
    facts["shape"] = _shape_of(description.facts.shape)
    # JSON does not tell 2 from 2.0, so every numeric parameter accepts both kinds of number.
    fields: list[Any] = [
        (name, type(default) if isinstance(default, bool | str) else int | float, default)
        for name, default in description.parameters.items()
    ]
    attributes = {
        "__module__": __name__,
        "command": command,
        "facts": ProtocolFacts(**facts),
        "Parameters": msgspec.defstruct("Parameters", fields, frozen=True, kw_only=True, forbid_unknown_fields=True),
        "messages": tuple(kind for name, kind in MESSAGE_TYPES.items() if name in description.messages),
    }
    return type(description.facts.name, (ProgramReplica,), attributes)


def _shape_of(pattern: lines.MessagePattern | None) -> Shape | None:
    if pattern is None:
        return None
    shapes: dict[str, Shape] = {
        "all_to_all": AllToAll(pattern.phases),
        "chained": Chained(pattern.chain),
        "star": Star(),
        "two_paths": TwoPaths(),
    }
    return shapes[pattern.kind]
