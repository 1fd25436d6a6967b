"""The protocol registry. It loads a protocol by built-in name, by `"package.module:Class"`, or through the entry-point
group `quorbit.protocols`. For the name of a replica program, it starts that program."""

import operator
import os
import re
import sys
from collections.abc import Callable
from functools import reduce
from importlib.metadata import EntryPoint, distributions, entry_points
from pathlib import Path, PurePath
from sysconfig import get_paths
from weakref import WeakSet

import msgspec

from quorbit.consensus.certificate_rules import CertificateRule
from quorbit.consensus.messages import Message
from quorbit.consensus.replica import ProtocolFacts, Replica
from quorbit.node.contract import PROTOCOL_EXCEPTIONS, intercept_exits
from quorbit.node.external.command import CommandName
from quorbit.node.own_messages import find_possible_headers
from quorbit.node.protocol_source import (
    Source,
    find_other_version,
    import_protocol,
    is_kept,
    loaded_source,
    locate,
    module_file,
)
lazy from quorbit.node.external.protocol import protocol_of_command, was_started

PROTOCOLS = {
    "pbft": "quorbit.consensus.protocols.pbft:Pbft",
    "hotstuff": "quorbit.consensus.protocols.hotstuff:HotStuff",
    "jolteon": "quorbit.consensus.protocols.jolteon:Jolteon",
    "hotstuff2": "quorbit.consensus.protocols.hotstuff2:HotStuff2",
    "monadbft": "quorbit.consensus.protocols.monadbft:MonadBft",
    "tendermint": "quorbit.consensus.protocols.tendermint:Tendermint",
    "simplex": "quorbit.consensus.protocols.simplex:Simplex",
    "streamlet": "quorbit.consensus.protocols.streamlet:Streamlet",
    "minimmit": "quorbit.consensus.protocols.minimmit:Minimmit",
    "alpenglow": "quorbit.consensus.protocols.alpenglow:Alpenglow",
    "mysticeti": "quorbit.consensus.protocols.mysticeti:Mysticeti",
    "autobahn": "quorbit.consensus.protocols.autobahn:Autobahn",
    "raft": "quorbit.consensus.protocols.raft:Raft",
    "orbitbft": "quorbit.consensus.protocols.orbitbft:OrbitBft",
    "longest_chain": "quorbit.consensus.protocols.longest_chain:LongestChain",
    "gasper": "quorbit.consensus.protocols.gasper:Gasper",
}
"""The built-in protocols that have rules of their own."""
BUILT_IN = PROTOCOLS | {"mahi_mahi": "quorbit.consensus.protocols.mysticeti:MahiMahi"}
"""All built-in names: `PROTOCOLS`, and variants that only set the parameters of one of them."""
ENTRY_POINT_GROUP = "quorbit.protocols"
_KEPT_PATHS: dict[str, str] = {}
"""`"package.module:Class"` for each name of an entry point whose protocol was loaded from a run's folder."""
_USABLE_MESSAGES: WeakSet[type[Message]] = WeakSet()
"""The types whose fields were checked. That is slow, and each run of a study loads its protocol many times."""


def protocol_names(folder: Path | None = None) -> list[str]:
    """List every protocol name that a scenario may use, built-in ones first, and that of a copy in `folder`."""
    return [*BUILT_IN, *sorted({entry.name for entry in (*_entries(), *_kept_entries(folder))} - BUILT_IN.keys())]


def built_in_base(protocol: type[Replica]) -> str | None:
    """Return the name of the nearest built-in protocol that `protocol` is, or extends."""
    names = {path: name for name, path in BUILT_IN.items()}
    paths = (f"{each.__module__}:{each.__qualname__}" for each in protocol.__mro__)
    return next((names[path] for path in paths if path in names), None)


def hidden_entries() -> list[str]:
    """Return a warning for each installed entry point that is shadowed by a built-in protocol of the same name."""
    return [
        f"the entry point {_described(entry)} is hidden by Quorbit's own {entry.name}; say {entry.value!r} instead"
        for entry in _entries()
        if entry.name in BUILT_IN
    ]


def protocol_of(name: str, folder: Path | None) -> type[Replica]:
    """Load and return the protocol class `name`, searching `folder` as well as the import path.

    Raises `LookupError` if the name is unknown or the class is not a complete protocol. Also raises it if this process
    has already loaded different code under the same module name.
    """
    if isinstance(name, CommandName):
        return protocol_of_command(name.command)
    path = _path(name, folder)
    protocol = _load(name, path, folder)
    check_one_version(f"protocol {name!r}", path, folder)
    _settle_headers(name, protocol, folder)
    if any(entry.name == name for entry in _kept_entries(folder)):
        _KEPT_PATHS[name] = path
    return protocol


def _settle_headers(name: str, protocol: type[Replica], folder: Path | None) -> None:
    """Raise `LookupError` if it is unclear whether the protocol's proposals carry their transactions.

    A stored run's copy is not the user's to edit. It can only have run with proposals that were headers.
    """
    if (headers := find_possible_headers(protocol.messages)) is None:
        return
    if folder is None or not is_kept_in(name, folder):
        raise LookupError(f"protocol {name!r} {headers.describe()}")
    for kind in headers.proposals:
        setattr(kind, "payload_bytes", 0)  # noqa: B010


def import_class(subject: str, path: str, folder: Path | None) -> object:
    """Import and return the object that `path` names as "package.module:Class", also searching `folder`.

    Raises `LookupError` if that fails. The message begins with `subject`, such as "protocol 'mine:Mine'".
    """
    module_name, _, class_name = path.partition(":")
    try:
        with intercept_exits():
            return getattr(import_protocol(module_name, folder), class_name)
    except PROTOCOL_EXCEPTIONS as error:  # a module from outside may raise anything while it is imported
        nowhere = isinstance(error, ModuleNotFoundError) and f"{module_name}.".startswith(f"{error.name}.")
        is_relative = module_name.startswith(".")  # as in ./mine.py, for which Python raises a TypeError
        if (nowhere or is_relative) and (advice := advise_on_file_name(path)):
            raise LookupError(f"{subject} {advice}") from error
        hint = _describe_search(module_name, class_name, folder) if nowhere else ""
        raise LookupError(f"{subject} cannot be loaded: {_describe_error(error)}{hint}") from error


def advise_on_file_name(name: str) -> str | None:
    """Say what to write if `name` has a Python file in place of "package.module:Class". Otherwise return None."""
    written = re.fullmatch(r"(.*[^/\\]\.py|.*[/\\][\w-]+(?=:))(?::(\w+))?", name)
    if written is None:
        return None
    file, class_name = PurePath(written[1]), written[2] or "Class"
    parts = (*file.parent.parts, *file.stem.split("."))
    own_name = "" if written[2] else " with your class's name"
    if all(part.isidentifier() for part in parts):
        return f'names a file; write "{".".join(parts)}:{class_name}"{own_name}'
    module = re.sub(r"\W", "_", file.stem)
    place = f"keep {module}.py beside the scenario or in the working directory"
    return f'names a file; write "{module}:{class_name}"{own_name}, and {place}'


def check_one_version(subject: str, path: str, folder: Path | None) -> None:
    """Raise `LookupError` if a module in `folder` conflicts with a different version that is already loaded.

    `path` names the module, as "package.module:Class". `subject` starts the error message, such as "protocol
    'mine:Mine'".
    """
    if folder is not None and (other := find_other_version(path.partition(":")[0], folder)) is not None:
        wanted, found = other
        if is_kept(folder):
            raise LookupError(
                f"{subject} was kept with its run, but this process has loaded {found}, which differs from "
                f"{wanted}; repeat the run in a new process"
            )
        raise LookupError(f"{subject} is in {wanted}, but Python finds {found} first; rename one of them")


def load_protocol(name: str) -> type[Replica]:
    """Load and return a protocol class. `name` is a registered protocol name or `"package.module:Class"`.

    Raises `LookupError`, with a one-sentence message, if the name is unknown or the class is not a complete protocol.
    """
    if isinstance(name, CommandName):
        if name.stored and not was_started(name.command):
            raise LookupError(f"protocol {name!r} is the program of a stored run, and was not started")
        return protocol_of_command(name.command)
    return _load(name, _path(name), None)


def needs_import(name: str, folder: Path | None) -> bool:
    """Return True if loading `name` could run third-party code: it is neither built in nor imported yet."""
    if isinstance(name, CommandName):
        return not was_started(name.command)
    try:
        path = _path(name, folder)
    except LookupError:
        return True
    return path not in BUILT_IN.values() and path.partition(":")[0] not in sys.modules


def is_kept_in(name: str, folder: Path) -> bool:
    """Return True if `folder` holds a copy of the protocol `name` that was stored with a run."""
    if name in BUILT_IN or not is_kept(folder):
        return False
    if isinstance(name, CommandName):
        return True
    paths = [name] if ":" in name else [entry.value for entry in _kept_entries(folder) if entry.name == name]
    return any(module_file(folder, path.partition(":")[0]) is not None for path in paths)


def file_to_import(name: str, folder: Path | None) -> Path | None:
    """Return the file that loading the protocol `name` would import, or None if none is found. No code is executed."""
    try:
        module, colon, _ = _path(name, folder).partition(":")
    except LookupError:
        return None
    return locate(module, folder) if colon else None


def _load(name: str, path: str, folder: Path | None) -> type[Replica]:
    if ":" not in path:
        if advice := advise_on_file_name(name):
            raise LookupError(f"protocol {name!r} {advice}")
        menu = ", ".join(protocol_names())
        raise LookupError(f"there is no protocol {name!r}: use {menu}, or package.module:Class")
    found = import_class(f"protocol {name!r}", path, folder)
    if not (isinstance(found, type) and issubclass(found, Replica)):
        raise LookupError(f"protocol {name!r} is not a subclass of quorbit.protocol.Replica")
    missing = [*sorted(found.__abstractmethods__), *(each for each in _DECLARED if not hasattr(found, each))]
    if missing:
        raise LookupError(f"protocol {name!r} does not define {', '.join(missing)}")
    for each, wrong in _DECLARED.items():
        if why := wrong(getattr(found, each)):
            verb = "are" if each.endswith("s") else "is"
            raise LookupError(f"protocol {name!r} declares {each} that {verb} {why}")
    return found


def _describe_search(module: str, class_name: str, folder: Path | None) -> str:
    """Build the end of a "module not found" error: the folders searched, and a hint if the module is in a subfolder."""
    python = tuple(get_paths().values())
    folders = dict.fromkeys(os.path.abspath(each) for each in (*sys.path, ".") if os.path.isdir(each or "."))
    places = [*(each for each in folders if not each.startswith(python)), str(folder or "the scenario's folder")]
    found = sorted(file for file in Path().glob(f"*/{module.replace('.', '/')}.py") if file.parts[0].isidentifier())
    hint = f"; {found[0]} is '{found[0].parts[0]}.{module}:{class_name}'" if found else ""
    return f", neither among installed packages nor in {' or '.join(places)}{hint}"


def files_of(name: str) -> list[Path]:
    """List the source files of the protocol `name`: its module, and the modules that it imports from the same folder.

    A built-in protocol gives only its own module. A protocol that runs as an external program gives an empty list.
    """
    # The scenario already has the hash of a program's files.
    if isinstance(name, CommandName):
        return []
    protocol = load_protocol(name)
    if (source := loaded_source(_path(name).partition(":")[0])) is not None:
        return sorted(file for file, _ in source.files.values())
    file = getattr(sys.modules[protocol.__module__], "__file__", None)
    return [] if file is None else [Path(file)]


def source_of(name: str, folder: Path | None) -> Source | None:
    """Return the recorded source of a protocol without importing anything; None if built in or not loaded."""
    if needs_import(name, folder):
        return None
    try:
        protocol_of(name, folder)
    except LookupError:
        return None
    return loaded_source(_path(name, folder).partition(":")[0])


def entry_point_of(name: str) -> str | None:
    """Look up a protocol that an installed package registers as the entry point `name`, as `"package.module:Class"`.

    Returns None if `name` is a built-in protocol, an external program, or already such a path.
    """
    return None if ":" in name or name in BUILT_IN or isinstance(name, CommandName) else _path(name)


def _entries() -> list[EntryPoint]:
    return list(entry_points(group=ENTRY_POINT_GROUP))


def _kept_entries(folder: Path | None) -> list[EntryPoint]:
    """Return the entry points saved with a run in `folder`; none if their file is missing or damaged."""
    kept = distributions(path=[str(folder)]) if folder is not None and is_kept(folder) else ()
    try:
        return [*each.entry_points.select(group=ENTRY_POINT_GROUP) for each in kept]
    except OSError, ValueError, TypeError:
        return []


def _path(name: str, folder: Path | None = None) -> str:
    """Resolve a protocol's name to `"package.module:Class"`. An unknown name is returned unchanged."""
    if name in BUILT_IN or ":" in name:
        return BUILT_IN.get(name, name)
    if kept := [entry.value for entry in _kept_entries(folder) if entry.name == name]:
        return kept[0]
    if name in _KEPT_PATHS:
        return _KEPT_PATHS[name]
    found = [entry for entry in _entries() if entry.name == name]
    paths = {entry.value for entry in found}
    if len(paths) > 1:
        described = ", ".join(sorted(map(_described, found)))
        raise LookupError(f"protocol {name!r} is ambiguous: there are the entry points {described}")
    return paths.pop() if paths else name


def _described(entry: EntryPoint) -> str:
    owner = f" of {entry.dist.name} {entry.dist.version}" if entry.dist else ""
    return f"{entry.name} = {entry.value!r}{owner}"


def _fault_in_facts(facts: object) -> str | None:
    if not isinstance(facts, ProtocolFacts):
        return "not a quorbit.protocol.ProtocolFacts"
    # msgspec does not validate the arguments of a struct's constructor, so check here.
    interval_s = facts.forecast_interval_s
    if interval_s is not None and not (isinstance(interval_s, int | float) and interval_s > 0):
        return f"of forecast_interval_s {interval_s!r}, which must be a number above 0"
    horizon_s = facts.forecast_horizon_s
    if horizon_s is not None and not (isinstance(horizon_s, int | float) and horizon_s >= 0):
        return f"of forecast_horizon_s {horizon_s!r}, which must be a number from 0"
    return None if facts.resilience in (2, 3, 5) else f"of resilience {facts.resilience!r}, which must be 2, 3 or 5"


def fault_in_parameters(parameters: object) -> str | None:
    """Return what is wrong with the `Parameters` of a protocol or an application, to follow "that are"; or None."""
    if not (isinstance(parameters, type) and issubclass(parameters, msgspec.Struct)):
        return "not a subclass of msgspec.Struct"
    return _fault_in_hints(parameters)


def _fault_in_hints(kind: type[msgspec.Struct]) -> str | None:
    """Return why msgspec cannot find out the types of the fields of `kind`, or None if it can."""
    try:
        msgspec.msgpack.Decoder(kind)
    except NameError as error:
        remedy = "import it outside `if TYPE_CHECKING`, with `lazy` if the import is circular"
        return f"not usable: a type in {kind.__name__} is needed at run time, but {error}; {remedy}"
    except RecursionError:
        return f"not usable: a type alias in {kind.__name__} contains itself; let it do so through a msgspec.Struct"
    except PROTOCOL_EXCEPTIONS as error:  # an annotation may load a lazy import, which may raise anything
        return f"not usable: the types in {kind.__name__} cannot be read: {_describe_error(error)}"
    return None


def _fault_in_certificate_rule(rule: object) -> str | None:
    if rule is None or isinstance(rule, CertificateRule):
        return None
    return 'neither None, nor a value such as CollectedVotes("precommit") or CarriedCertificate("vote")'


def _fault_in_messages(messages: object) -> str | None:
    kinds = messages if isinstance(messages, tuple) else ()
    if not kinds or not all(isinstance(kind, type) and issubclass(kind, Message) for kind in kinds):
        return "not a tuple of subclasses of quorbit.protocol.Message"
    for kind in kinds:
        if kind not in _USABLE_MESSAGES and (fault := _fault_in_hints(kind)) is not None:
            return fault
    try:
        msgspec.msgpack.Decoder(reduce(operator.or_, kinds))
    except TypeError as error:
        return f"indistinguishable on the wire: {_describe_error(error)}"
    for kind in kinds:
        if kind not in _USABLE_MESSAGES and (field := _reserved_field(kind)) is not None:
            return f"not usable: Message itself defines {field!r}, so rename that field of {kind.__name__}"
        _USABLE_MESSAGES.add(kind)
    return None


def _reserved_field(kind: type[Message]) -> str | None:
    """Return the name of a field that hides something which the host needs of every message."""
    types = {field.name: field.type for field in msgspec.structs.fields(kind)}
    try:
        msgspec.convert(bytes(64), types["signature"])
    except msgspec.ValidationError:
        return "signature"
    methods = ["statement", "evidence", "proposes"]
    if kind.evidence is Message.evidence:
        methods.append("certificates")
    return next((name for name in methods if name in types), None)


_DECLARED: dict[str, Callable[[object], str | None]] = {
    "facts": _fault_in_facts,
    "Parameters": fault_in_parameters,
    "messages": _fault_in_messages,
    "certificate_rule": _fault_in_certificate_rule,
}
"""The attributes that a protocol's class must declare, each with a function that says what is wrong with its value."""


def _describe_error(error: BaseException) -> str:
    """Format an exception on one line. The type is included except for `ImportError` and `AttributeError`."""
    text = " ".join(str(error).split())
    if isinstance(error, ImportError | AttributeError):
        return text
    return f"{type(error).__name__}: {text}" if text else type(error).__name__
