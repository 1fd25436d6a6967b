"""Loading of a user's Byzantine behaviour, an attack, as `"package.module:Class"`. It is found as a protocol is."""

import inspect
import re
import sys
from annotationlib import Format
from collections.abc import Callable
from pathlib import Path

from quorbit.consensus.byzantine import Byzantine
from quorbit.node.contract import describe_definition
from quorbit.node.protocol_registry import check_one_version, import_class
from quorbit.node.protocol_source import Source, loaded_source


def is_attack(behaviour: str) -> bool:
    """Return True if `behaviour` has the form of a user's class, and so is not built in."""
    return re.fullmatch(r"[\w.]+:\w+", behaviour) is not None


def load_attack(name: str, folder: Path | None) -> type[Byzantine]:
    """Load the class `name`, searching `folder` as well as the import path. Raises `LookupError`."""
    subject = f"attack {name!r}"
    found = import_class(subject, name, folder)
    if not (isinstance(found, type) and issubclass(found, Byzantine)):
        raise LookupError(f"{subject} is not a subclass of quorbit.adversary.Byzantine")
    _check_arguments(subject, found)
    check_one_version(subject, name, folder)
    return found


def _check_arguments(subject: str, attack: type[Byzantine]) -> None:
    """Refuse a method with other arguments than the base's. The error of calling it would not name the user's file."""
    for name in ("__init__", "edit_message", "receive"):
        own, arguments = getattr(attack, name), list(_signature(getattr(Byzantine, name)).parameters)
        try:
            _signature(own).bind(*arguments)
        except TypeError:
            raise LookupError(
                f"{subject} must define {name}({', '.join(arguments)}){describe_definition(own)}"
            ) from None


def _signature(method: Callable[..., object]) -> inspect.Signature:
    """Return a signature without evaluating its annotations, whose names may be lazy or only for type checkers."""
    return inspect.signature(method, annotation_format=Format.STRING)


def attack_needs_import(name: str) -> bool:
    """Return True if loading the attack `name` would run code that is not imported yet."""
    return name.partition(":")[0] not in sys.modules


def attack_source(name: str, folder: Path | None) -> Source | None:
    """Return the recorded source files of an attack, without importing anything; None if it is not loaded."""
    if attack_needs_import(name):
        return None
    try:
        load_attack(name, folder)
    except LookupError:
        return None
    return loaded_source(name.partition(":")[0])
