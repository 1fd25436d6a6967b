"""Generates `docs/reference/api*.md`: the Python names that `docs/compatibility.md` promises.

The pages are Markdown, and not Sphinx's autodoc, so that they can be read on GitHub too.
"""

import inspect
import re
from collections.abc import Collection, Iterator
from types import GenericAlias, ModuleType
from typing import Final

import quorbit
from docs.generators.docstrings import definition, format_code, format_members, format_text, members
from quorbit import adversary, application, protocol
from quorbit.consensus.blocktree import BlockTree
from quorbit.consensus.protocols.longest_chain import LongestChain
from quorbit.consensus.protocols.raft import Raft
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from quorbit.node.wire import Envelope
from quorbit.report.figures.registry import FIGURES

_RUNS: Final = """\
# Python API: runs and studies

These names are imported from `quorbit`, and are [public](../compatibility.md).
[Quorbit from Python](../python.md) shows them in use. [Protocols](api-protocol.md), [attacks](api-adversary.md) and
[applications](api-application.md) have pages of their own."""
_PROTOCOLS: Final = """\
# Python API: protocols

These names are imported from `quorbit.protocol`, and are [public](../compatibility.md).
[Writing a protocol](../writing-a-protocol.md) shows them in use. Times are integer nanoseconds. A class of
data, such as a message or an effect, takes its fields as arguments."""
_APPLICATIONS: Final = """\
# Python API: applications

These names are imported from `quorbit.application`, and are [public](../compatibility.md).
[Applications](../applications.md) shows them in use. A class of data takes its fields as arguments."""
_ATTACKS: Final = """\
# Python API: attacks

These names are imported from `quorbit.adversary`, and are [public](../compatibility.md).
[Adversaries](../adversaries.md#an-attack-of-your-own) shows them in use. Times are integer nanoseconds. Members of
`Byzantine` that this page does not list may change. Do not reuse their names, such as `inner`, `start`, `fire`, `edit`
and `recipients`."""
_ATTACK_MEMBERS: Final = (
    *("edit_message", "receive", "active", "me", "now_ns", "seat", "victims", "accomplices", "delay_ns"),
    *("view_timeout_ns", "send_instead", "send_only_to", "later", "count_deviation"),
)
"""The members of `Byzantine` that are promised. The others serve the built-in behaviours and the fuzzer."""
_VARIANTS: Final = """\
## Built-in protocols as base classes

A variant imports its base from one of these modules. It may rely on the hooks `choose_leaders`, `choose_timeout_ns`
and `choose_wait_ns`, on the handlers `on_start`, `on_message` and `on_timer`, and on `leader`, `proposers` and `emit`.
[`Replica`](#replica) describes them. Other methods may change.

| protocol | import |
|---|---|"""
_NOT_EXPORTED: Final = "Its class is not exported, but these members are public too."
_FIGURES: Final = """\
Each of these methods of `result.plot` returns a matplotlib `Figure`, and takes its width in inches as `width_in`.
`dir(result.plot)` lists the figures that a run has."""
_SECTIONS: Final = {
    "Scenarios": ("load_scenario", "make_scenario", "Scenario"),
    "Runs": ("simulate", "Result", "Observer"),
    "Studies": ("run_study", "load_study", "StudyResult"),
    "Errors": ("ScenarioError", "ProtocolError", "TimeStandsStillError"),
}
_FIELDS_ELSEWHERE: Final = {
    "Scenario": "Each [key of a scenario](scenario.md) is an attribute. It also has these members:",
    "Result": "Each [metric and table](metrics.md) is an attribute. It also has these members:",
}


def runs_markdown() -> str:
    """Generate the text of `docs/reference/api.md`."""
    parts = [_RUNS]
    for title, names in _SECTIONS.items():
        parts += [f"## {title}", *_format_names(quorbit, names)]
    parts += ["## The envelope of a message", f"An observer gets each message in an envelope. {_NOT_EXPORTED}"]
    parts.append(format_members([each for each in members(Envelope).values() if each.name != "__init__"]))
    parts += ["## The figures of a run", _FIGURES]
    rows = [f"| `{name}()` | {each.title}. {' '.join(each.caption.split())} |" for name, each in FIGURES.items()]
    parts.append("\n".join(["| method | meaning |", "|---|---|", *rows]))
    return _join([*parts, "## The version", "`__version__` is the number of the installed release, as text."])


def protocols_markdown() -> str:
    """Generate the text of `docs/reference/api-protocol.md`, in the order of the list in that module's docstring."""
    overview, sections = [], []
    for item in re.findall(r"^- (.*(?:\n  .*)*)", protocol.__doc__, re.MULTILINE):
        title, _, text = item.partition(": ")
        overview.append(f"- {title.capitalize()}: " + re.sub(r"`(\w+)`", _link, text.rstrip(";.")) + ".")
        names = dict.fromkeys(name for name in re.findall(r"`(\w+)`", text) if name in protocol.__all__)
        sections += [f"## {title.capitalize()}", *_format_names(protocol, names)]
    tree = ["## The tree of blocks", f"A `ChainReplica` has it as `self.tree`. {_NOT_EXPORTED}"]
    tree.append(format_text(inspect.getdoc(BlockTree)))
    tree.append(format_members([each for each in members(BlockTree).values() if each.name != "__init__"]))
    bases = {name: load_protocol(name) for name in BUILT_IN}
    rows = [f"| `{name}` | `from {base.__module__} import {base.__name__}` |" for name, base in bases.items()]
    of_raft = format_members([members(Raft)[name] for name in ("leads", "transfer_leadership")])
    variants = ["\n".join([_VARIANTS, *rows]), "A variant of Raft may also rely on these members:", of_raft]
    of_miner = format_members([members(LongestChain)[name] for name in ("tip", "choose_tip")])
    variants += ["A variant of the longest chain may also rely on `tree`, and on these members:", of_miner]
    return _join([_PROTOCOLS, "\n".join(overview), *sections, *tree, *variants])


def applications_markdown() -> str:
    """Generate the text of `docs/reference/api-application.md`."""
    own = ("Application", "Context", "FinalBlock", "Reply", "transaction_hash")
    ledger = [name for name in application.__all__ if name not in own]
    parts = ["## Your own application", *_format_names(application, own)]
    return _join([_APPLICATIONS, *parts, "## The ledger", *_format_names(application, ledger)])


def attacks_markdown() -> str:
    """Generate the text of `docs/reference/api-adversary.md`."""
    entries = members(adversary.Byzantine)
    base = ["## The base class", "### `Byzantine`", format_text(inspect.getdoc(adversary.Byzantine))]
    base += [entries["__init__"].meaning, format_members([entries[name] for name in _ATTACK_MEMBERS])]
    return _join([_ATTACKS, *base, "## Messages", *_format_names(adversary, ("proposed_block", "rewritten"))])


def _link(name: re.Match[str]) -> str:
    return f"[{name[0]}](#{name[1].lower()})" if name[1] in protocol.__all__ else name[0]


def _join(parts: Collection[str]) -> str:
    return "\n\n".join(filter(None, parts)) + "\n"


def _format_names(module: ModuleType, names: Collection[str]) -> Iterator[str]:
    for name in names:
        yield f"### `{name}`"
        found = getattr(module, name)
        if isinstance(found, type) and not isinstance(found, GenericAlias):
            yield from _format_class(module, found)
        else:
            entry = definition(module, name)
            yield from (format_code(entry.code), format_text(entry.meaning))


def _format_class(module: ModuleType, kind: type) -> Iterator[str]:
    exported = [getattr(module, name) for name in module.__all__]
    entries, name = members(kind, exported), kind.__name__
    constructor = entries.pop("__init__", None)
    if constructor is not None:
        yield format_code(constructor.code.replace("__init__", name).removesuffix(" -> None"))
    yield format_text(inspect.cleandoc(kind.__doc__ or ""))
    if constructor is not None:
        yield format_text(constructor.meaning)
    if base := next((each.__name__ for each in kind.__mro__[1:] if each in exported), None):
        yield f"It is a subclass of [`{base}`](#{base.lower()}), and has its members too."
    elif issubclass(kind, Exception):
        yield f"It is a subclass of `{next(each for each in kind.__mro__ if each.__module__ == 'builtins').__name__}`."
    if name in _FIELDS_ELSEWHERE:
        yield _FIELDS_ELSEWHERE[name]
        entries = {key: each for key, each in entries.items() if key not in inspect.get_annotations(kind)}
    yield format_members(entries.values())
