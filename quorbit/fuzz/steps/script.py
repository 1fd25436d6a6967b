"""Fuzzer scripts and their TOML format. A script records a run's deliveries, timers and restarts for replay."""

import re
from copy import replace
from pathlib import Path
from typing import Annotated, Any, Final, Literal, NamedTuple

import msgspec
import tomli_w

from quorbit.fuzz.steps.mutations import CHANGE
from quorbit.node.external.command import protocol_keys
from quorbit.node.protocol_registry import protocol_of
from quorbit.scenario.command_keys import resolve_command

_STEP: Final = re.compile(
    r"(?P<verb>fire|restart|crash|stop|lead) (?P<replica>\d{1,6})"
    r"|rewind (?P<rewound>\d{1,6}) by (?P<writes>\d{1,6})"
    r"|transfer from (?P<leader>\d{1,6}) to (?P<successor>\d{1,6})"
    r"|(?P<carry>deliver|duplicate|echo|forge|corrupt|postdate|certify) (?P<kind>.+?)"
    r" from (?P<sender>\d{1,6}) to (?P<to>\d{1,6})"
    rf"(?: age (?P<age>\d{{1,6}}))?(?: with (?P<field>\S+) (?P<change>{CHANGE}))?"
)


class Step(NamedTuple):
    """One action in a fuzzer script. `verb` is one of these:

    - `deliver`: a message in transit arrives at `replica`.
    - `duplicate`: the message arrives, and also stays in transit.
    - `forge`: the Byzantine replica changes one field of a message that it has sent or received, and sends the result.
    - `echo`: the Byzantine replica copies a message in transit, and sends it to `replica` under its own signature.
    - `corrupt`: like `forge`, but the change applies to all later messages of that kind to `replica`.
    - `postdate`: a message in transit arrives, and then the Byzantine replica's copy of it for a later view.
    - `certify`: the Byzantine replica makes a certificate of a vote by `sender`, all equal votes so far and its own.
      It sends that in the field `kind`, such as `Commit.certificate`.
    - `lead`: `replica` takes the next turn as leader that is still unassigned.
    - `transfer`: with its next event, `sender` begins to transfer Raft's leadership to `replica`.
    - `fire`: the earliest timer of `replica` fires.
    - `restart`: `replica` starts again from its store.
    - `crash`: `replica` restarts in the middle of an event, right after the next message that it sends.
    - `stop`: `replica` goes down for good.
    - `rewind`: the Byzantine replica restarts without its last writes, so that it may vote and propose differently.

    An impossible step is skipped, so a script stays valid when steps are removed.
    """

    verb: str
    replica: int
    """The replica that receives the message, or that the step acts on."""
    kind: str = ""
    sender: int = 0
    age: int = 0
    """The position of the message among those of its link, with 0 for the newest. For `rewind`, the number of writes to
    undo."""
    field: str = ""
    change: str = ""
    """The mutation of the field whose path is `field`: see `mutations.mutate`."""

    def __str__(self) -> str:
        if self.verb == "transfer":
            return f"transfer from {self.sender} to {self.replica}"
        if not self.kind:
            amount = f" by {self.age}" if self.verb == "rewind" else ""
            return f"{self.verb} {self.replica}{amount}"
        age = f" age {self.age}" if self.age else ""
        change = f" with {self.field} {self.change}" if self.change else ""
        return f"{self.verb} {self.kind} from {self.sender} to {self.replica}{age}{change}"

    @classmethod
    def parse(cls, text: str) -> Step:
        """Parse a step from the text that `str(step)` gives. Raises `ValueError` if the text is not a step."""
        found = _STEP.fullmatch(text)
        if found is None or (found["change"] and found["carry"] not in ("echo", "forge", "corrupt", "postdate")):
            raise ValueError(f'steps: "{text}" is not a step; write e.g. "deliver vote from 0 to 1" or "fire 2"')
        if found["carry"] == "postdate" and not re.fullmatch(r"\+0*[1-9]\d*", found["change"] or ""):
            raise ValueError(f'steps: "{text}" must raise a view; end it with e.g. "with view +4"')
        if found["verb"]:
            return cls(found["verb"], int(found["replica"]))
        if found["leader"]:
            return cls("transfer", int(found["successor"]), sender=int(found["leader"]))
        if found["rewound"]:
            return cls("rewind", int(found["rewound"]), age=int(found["writes"]))
        message = found["kind"], int(found["sender"]), int(found["age"] or 0)
        return cls(found["carry"], int(found["to"]), *message, found["field"] or "", found["change"] or "")


class Script(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A fuzzer run that can be replayed: a committee, its steps, and the settings for testing recovery."""

    protocol: str
    protocol_folder: str | None = None
    """The folder of the protocol's module, relative to the script's file."""
    replicas: Annotated[int, msgspec.Meta(ge=2, le=1000)]
    parameters: dict[str, Any] = {}
    seed: int = 0
    """Seed of the replicas' own random generators."""
    byzantine: int | None = None
    behaviours: tuple[str, ...] = ()
    """The built-in behaviours that the Byzantine replica has in addition to the steps."""
    absent: tuple[int, ...] = ()
    """Replicas that never take part. The rest must be fewer than a quorum, and so may commit nothing."""
    in_transit: Literal["lost", "delivered"] = "lost"
    """Whether the messages still in transit after the last step are lost or delivered."""
    repeats: bool = False
    """True if the Byzantine replica repeats its last forged messages in the fair phase, even after it has stopped."""
    commits: Annotated[int, msgspec.Meta(ge=1)] = 3
    """The number of new blocks that every honest replica must commit in the fair phase. For a DAG protocol it is
    multiplied by n."""
    steps: tuple[Step, ...] = ()


def format_script(script: Script, comment: str) -> str:
    tables = msgspec.to_builtins(replace(script, protocol=str(script.protocol)))
    tables = protocol_keys(script.protocol) | tables | {"steps": [*map(str, script.steps)]}
    return "".join(f"# {' '.join(line.split())}\n" for line in comment.splitlines()) + tomli_w.dumps(tables)


def read_script(file: Path) -> Script:
    """Read a script from TOML, and load the protocol from the folder that it names.

    Raises `OSError` if the file is unreadable, `ValueError` if it is invalid, and `LookupError` for its protocol.
    """
    try:
        tables = msgspec.toml.decode(file.read_bytes())
        steps = msgspec.convert(tables.pop("steps", []), list[str])
        program = _start_program(tables, file.parent)
        script = msgspec.convert(tables, Script)
        script = replace(script, protocol=program or script.protocol, steps=tuple(map(Step.parse, steps)))
    except msgspec.MsgspecError as error:
        raise ValueError(str(error)) from None
    named = [
        script.byzantine or 0,
        *script.absent,
        *(each for step in script.steps for each in (step.replica, step.sender)),
    ]
    if strangers := [each for each in named if not 0 <= each < script.replicas]:
        raise ValueError(f"there is no replica {strangers[0]}: use 0 to {script.replicas - 1}, or raise replicas")
    if script.protocol_folder is not None:
        protocol_of(script.protocol, (file.parent / script.protocol_folder).resolve())
    return script


def _start_program(tables: dict[str, Any], folder: Path) -> str | None:
    """Start the external replica program that a fuzzer script names, and return the name of its protocol.

    `tables` is the parsed script, from which the program's keys are removed. Returns None if the script names no
    program. Raises `ValueError` if the program cannot be used.
    """
    if "command" not in tables:
        return None
    keys = {key: tables.pop(key) for key in ("command", "command_files", "protocol_folder") if key in tables}
    resolved = resolve_command({"consensus": keys}, folder, ())
    if resolved.name is None:
        why = "; ".join(each.text for each in resolved.mistakes)
        raise ValueError(f"command: {why or 'must be a list of texts, and protocol_folder must be a folder'}")
    return resolved.name
