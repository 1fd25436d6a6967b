"""The public surface of the Quorbit that Python finds here, a line for each thing that others may rely on.

`python tests/releases/public_surface.py` prints it, each title with its lines below. `docs/compatibility.md` says what
is public. A line names one promise: something new is a new line and changes no other.
"""

import enum
import inspect
import json
import os
import random
import re
from annotationlib import Format, get_annotations
from collections import Counter
from contextlib import redirect_stdout
from copy import replace
from importlib.metadata import distribution
from io import StringIO
from itertools import chain, groupby
from pathlib import Path
from types import GenericAlias
from typing import NewType

import msgspec
import typer

import quorbit
from quorbit import adversary, application, cli, protocol
from quorbit.consensus.byzantine import Adversary, wrap_in_adversaries
from quorbit.consensus.messages import LanePayload
from quorbit.consensus.storage import Storage
from quorbit.consensus.tally import Ballot
from quorbit.emulate.emulation_result import EmulationResult
from quorbit.node.protocol_registry import load_protocol
from quorbit.node.trace_observers import Execution
from quorbit.result.schema import all_keys
from quorbit.study.design.study_file import Study
from quorbit.virtual.cost_meter import Cost
from quorbit.virtual.event_loop import Progress

NO_DEFAULT = (inspect.Parameter.empty, msgspec.NODEFAULT, msgspec.UNSET)
ATTACK_MEMBERS = (
    *("edit_message", "receive", "active", "me", "now_ns", "seat", "victims", "delay_ns", "view_timeout_ns"),
    *("send_instead", "send_only_to", "later", "count_deviation", "accomplices"),
)
HANDED_TO_CALLBACKS = {
    "a progress report": Progress,
    "a progress report's cost": Cost,
    "an observer's execution": Execution,
    "a block's payload from several queues": LanePayload,
    "a seat's ballot": Ballot,
    "a seat's storage": Storage,
}
"""Classes that no public module exports, but whose instances reach users' code."""
PRINTS_JSON = (
    "sky smoke --at 0 60",
    "sky smoke --between sat/star/00/00 sat/star/01/05",
    "sky smoke --spread-from sat/star/00/00",
    "bound smoke",
    "fuzz pbft --runs 1 --twins 1",
    "scenarios",
    "protocols",
    "protocols pbft",
    "protocols --adversaries",
)


def surface():
    """Pairs of a title and a line below it."""
    seen = Seen()
    result = quorbit.simulate(quorbit.load_scenario("smoke", ["duration_s=0.5"]), observers=[seen])
    yield from commands()
    for words in PRINTS_JSON:
        found = json.loads(printed_by(*words.split(), "--json"))
        yield from ((f"quorbit {words} --json", key) for key in sorted(set(keys_in(found))))
    yield from scenario_keys()
    yield from (("[study] in a file", line) for line in study_keys())
    yield from (("result.json", definition(key)) for key in all_keys())
    yield from (("emulation.json", definition(key)) for key in all_keys(EmulationResult))
    yield from columns(result)
    yield from menus()
    yield from python("quorbit", quorbit, made_by_users=("Observer",))
    yield from (("result.plot", f"{name}()") for name in dir(result.plot) if not name.startswith("_"))
    yield from (("an observer's envelope", line) for line in members(type(seen.envelope)))
    for title, kind in HANDED_TO_CALLBACKS.items():
        yield from ((title, line) for line in members(kind))
    yield from python("quorbit.protocol", protocol, made_by_users=protocol.__all__)
    yield from python("quorbit.application", application, made_by_users=application.__all__)
    yield from attacks()
    yield from replicas()
    yield from surroundings()


# -- commands ---------------------------------------------------------------------------------------------------------


def commands():
    """Each command with its arguments and options."""
    root = typer.main.get_command(cli.app)
    for name, command in (("quorbit", root), *((f"quorbit {name}", cli.command(name)) for name in cli.FILES)):
        arguments = [each for each in command.params if each.param_type_name == "argument"]
        yield name, f"needs {listed(each.name for each in command.params if each.required)}"
        for number, argument in enumerate(arguments, 1):
            several = ", or several" if argument.nargs != 1 else ""
            yield name, f"argument {number} is {argument.name}{several}{default_of(argument)}"
        for option in command.params:
            if option not in arguments:
                value = "" if option.is_flag else " VALUE"
                yield from ((name, f"{each}{value}{default_of(option)}") for each in option.opts)
                yield from ((name, each) for each in option.secondary_opts)


def default_of(parameter):
    """A default as far as people notice it."""
    return "" if parameter.required or parameter.default in (None, False) else f", by default {parameter.default}"


def listed(names):
    """Names in one line."""
    return ", ".join(names) or "nothing"


def printed_by(*words):
    """What a command prints."""
    printed = StringIO()
    with redirect_stdout(printed):
        assert cli.main(words) == 0, words
    return printed.getvalue()


def keys_in(value, above=""):
    """All keys in a tree, each with the whole way to it; what has names of its own is not opened."""
    if isinstance(value, list):
        yield from chain.from_iterable(keys_in(one, f"{above}[]") for one in value)
    elif isinstance(value, dict):
        for key, inner in value.items():
            way = f"{above}.{key}".lstrip(".")
            yield way
            if key not in ("parameters", "meanings", "adversaries"):
                yield from keys_in(inner, way)


# -- files ------------------------------------------------------------------------------------------------------------


def scenario_keys():
    """Each table of a scenario with its keys: what they take, and their defaults."""
    schema = json.loads(printed_by("schema", "scenario"))
    waiting = [("a scenario", schema)]
    while waiting:
        name, table = waiting.pop(0)
        yield name, f"needs {listed(table.get('required', ()))}"
        for key, entry in table["properties"].items():
            yield from ((name, f"{key}{line}") for line in lines_of(entry))
            for inner in tables_in(entry):
                opened = schema["$defs"][inner]
                pattern = opened["properties"].get("pattern", {}).get("const")
                here = f"a scenario's {key}" if name == "a scenario" else f"{name}.{key}"
                waiting.append((f'{here}, pattern = "{pattern}"' if pattern else here, opened))


def lines_of(entry):
    """A line for each kind of value that a key takes, and one for its default."""
    alternatives = [entry, *entry.get("anyOf", ())]
    values = [json.dumps(value) for each in alternatives for value in choices(each)]
    types = sorted({type_of(each) for each in alternatives if not choices(each)} - {""})
    yield from (f" takes {one}" for one in values + types)
    if "default" in entry:
        yield f" = {json.dumps(entry['default'], ensure_ascii=False)}"


def type_of(entry):
    """The kind of value that an entry is about; "" where its alternatives say it."""
    return "table" if "$ref" in entry else entry.get("type", entry.get("format", ""))


def choices(entry):
    """The values that a key is limited to, if it is."""
    return [*entry.get("enum", ()), *([entry["const"]] if "const" in entry else ())]


def tables_in(entry):
    """Names of the tables that a key opens."""
    if "$ref" in entry:
        yield entry["$ref"].rpartition("/")[2]
    items = [entry["items"]] if "items" in entry else []
    for inner in (*items, *entry.get("anyOf", ()), *entry.get("oneOf", ())):
        yield from tables_in(inner)


def study_keys():
    """Keys of a study, with their defaults."""
    for field in msgspec.structs.fields(Study):
        default = "" if field.default in NO_DEFAULT else f" = {field.default!r}"
        yield f"{field.encode_name}{', required' if field.required else default}"


def definition(key):
    """A key of a result, with its type and unit."""
    unit = f" in {key.unit}" if key.unit else ""
    return f"{key.key}: {key.type_name}{unit}{', in some' if key.optional else ''}"


def columns(result):
    """Tables of a run and their columns, with the types of Parquet."""
    for name in sorted(attributes(type(result)) - {"sky", "plot"}):
        table = getattr(result, name)
        if type(table).__name__ == "Table":
            yield from ((f"{name}.parquet", f"{field.name}: {field.type}") for field in table.schema)


# -- menus ------------------------------------------------------------------------------------------------------------


def menus():
    """Names that can be chosen."""
    for each in json.loads(printed_by("protocols", "--json")):
        yield f"protocol {each['name']}", "is on the menu"
        for kind in load_protocol(each["name"]).messages:
            yield f"protocol {each['name']}", f"has the message {kind.__name__}"
        for parameter, default in each["parameters"].items():
            yield f"protocol {each['name']}", f"parameters.{parameter} = {json.dumps(default)}"
    for each in json.loads(printed_by("protocols", "--adversaries", "--json")):
        yield "behaviours", each["behaviour"]
        yield from (("behaviours", f"{each['behaviour']} with {key}") for key in each["keys"])
    yield from (("examples", each["name"]) for each in json.loads(printed_by("scenarios", "--json")))


# -- Python -----------------------------------------------------------------------------------------------------------


class Seen(quorbit.Observer):
    """What an observer of a run is handed."""

    def received(self, now_ns, replica, envelope):
        """Keep the last envelope."""
        self.envelope = envelope


def python(module_name, module, made_by_users):
    """Each name of a module: the arguments of functions, and the members of classes."""
    for name in module.__all__:
        found, title = getattr(module, name), f"{module_name}.{name}"
        is_class = isinstance(found, type)
        yield title, "can be imported"
        # Python defines the arguments of these, and only newer versions report them.
        is_pythons = isinstance(found, (enum.EnumType, NewType, GenericAlias))
        if callable(found) and (name in made_by_users or not is_class) and not is_pythons:
            yield from ((title, line) for line in signature("", found))
        if is_class:
            yield from ((title, line) for line in members(found))
            if to_define := getattr(found, "__abstractmethods__", ()):
                yield title, f"needs subclasses that define {listed(sorted(to_define))}"


def signature(name, function, skip=0):
    """A line for each argument, and one for those that must be given."""
    try:
        arguments = list(inspect.signature(function, annotation_format=Format.STRING).parameters.values())[skip:]
    except TypeError, ValueError:  # such as a subclass of a built-in type
        return
    needed = []
    for number, argument in enumerate(arguments, 1):
        several = argument.kind in (argument.VAR_POSITIONAL, argument.VAR_KEYWORD)
        if argument.default in NO_DEFAULT and not several:
            needed.append(argument.name)
        elif argument.name.startswith("_"):  # underscored names are not promised
            continue
        place = "" if argument.kind is argument.KEYWORD_ONLY else f" {number}"
        stars = "*" * several
        yield f"{name}() takes{place} {stars}{argument.name}{default_shown(argument.default)}"
    yield f"{name}() needs {listed(needed)}"


def default_shown(default):
    """A default in words that are the same in every process."""
    if default in NO_DEFAULT:
        return ""
    return f" = {getattr(default, '__name__', None) or re.sub(r' at 0x[0-9a-f]+', '', repr(default))}"


def members(kind):
    """Methods with their arguments, and other attributes, that Quorbit's own classes have."""
    for member in sorted(attributes(kind)):
        found = inspect.getattr_static(kind, member, None)
        function = getattr(found, "__func__", found)
        if inspect.isfunction(function):
            yield from signature(f".{member}", function, skip=not isinstance(found, staticmethod))
        else:
            yield f".{member}"


def attributes(kind):
    """Public names that come from Quorbit, and not from a library that it builds on."""
    ours = [each for each in kind.__mro__ if each.__module__.startswith("quorbit")]
    names = chain.from_iterable((*vars(each), *get_annotations(each, format=Format.STRING)) for each in ours)
    return {name for name in names if not name.startswith(("_", "model_"))}


SEAT = protocol.Seat(
    me=0,
    committee=protocol.Committee.of(4),
    delta_ns=10**9,
    timeout_ns=None,
    random=random.Random(1),
    payloads=lambda now_ns, max_bytes, parent: protocol.Payload(),
    block_max_bytes=10**6,
    parameters=protocol.BftParameters(),
)


def replicas():
    """What a replica has once it is made: its attributes, and those of its tree."""
    own = {"facts": protocol.ProtocolFacts(name="mine", timeout_deltas=4.0)}
    for base in (protocol.Replica, protocol.ChainReplica, protocol.ChainedReplica, protocol.NotarizingReplica):
        handlers = dict.fromkeys(base.__abstractmethods__, lambda *_: None)
        replica = type("Mine", (base,), handlers | own)(SEAT)
        yield from ((f"a {base.__name__}", f"self.{name}") for name in sorted(vars(replica)) if name[0] != "_")
    yield from (("a ChainReplica's self.tree", line) for line in members(type(replica.tree)))
    raft = load_protocol("raft")
    yield from (("a Raft", line) for line in signature(".transfer_leadership", raft.transfer_leadership, skip=1))
    made = raft(replace(SEAT, parameters=raft.Parameters()))
    yield from (("a Raft", f"self.{name}") for name in vars(made) if name == "leads")
    miner = load_protocol("longest_chain")
    yield from (("a LongestChain", line) for line in signature(".choose_tip", miner.choose_tip, skip=1))
    made = miner(replace(SEAT, parameters=miner.Parameters()))
    yield from (("a LongestChain", f"self.{name}") for name in vars(made) if name == "tip")


def attacks():
    """The names for authors of attacks. Of their base class, only some members are promised."""
    fault = Adversary(number=0, behaviour="silent", replicas=(0,), begin_ns=0, end_ns=None)
    attack = wrap_in_adversaries(lambda seat: None, protocol.Replica, [fault], Counter())(SEAT)
    for title, line in python("quorbit.adversary", adversary, made_by_users=()):
        if not line.startswith(".") or re.match(r"\.(\w+)", line)[1] in ATTACK_MEMBERS:
            yield title, line
    yield from (("quorbit.adversary.Byzantine", f"self.{name}") for name in vars(attack) if name in ATTACK_MEMBERS)


# -- around it --------------------------------------------------------------------------------------------------------


def surroundings():
    """What is there once Quorbit is installed, and what it reads from the environment."""
    installed = distribution("quorbit")
    extras = sorted(installed.metadata.get_all("Provides-Extra") or ())
    yield from (("installed", f"quorbit[{name}]") for name in extras)
    yield from (("installed", f"command {each.name}") for each in installed.entry_points)
    yield from (("environment", name) for name in sorted(set(variables())))


def variables():
    """Variables of the environment that the code names."""
    for folder, _, names in os.walk(Path(quorbit.__file__).parent, followlinks=True):
        for name in names:
            if name.endswith(".py"):
                yield from re.findall(r"\bQUORBIT_[A-Z_]+", (Path(folder) / name).read_text(encoding="utf-8"))


# -- as text ----------------------------------------------------------------------------------------------------------


def listing(pairs):
    """Pairs as text."""
    grouped = groupby(dict.fromkeys(pairs), key=lambda pair: pair[0])
    return "".join(f"{title}\n" + "".join(f"  {line}\n" for _, line in lines) for title, lines in grouped)


def promises(text):
    """The pairs that a listing holds, in order."""
    title = ""
    found = {}
    for line in text.splitlines():
        if line.startswith("  "):
            found[title, line.strip()] = None
        elif not line.startswith("#"):
            title = line
    return found


if __name__ == "__main__":
    print(listing(surface()), end="")
