"""Loading of an application by its built-in name or as `"package.module:Class"`, and its settings in a run."""

import sys
from pathlib import Path
from typing import Any, Final

import msgspec

from quorbit.node.applications.interface import Application
from quorbit.node.protocol_registry import check_one_version, fault_in_parameters, import_class
from quorbit.node.protocol_source import Source, loaded_source

ABCI: Final = "abci"
"""The name that stands for an application in another process."""
APPLICATIONS: Final = {
    "ledger": "quorbit.node.applications.ledger:Ledger",
    ABCI: "quorbit.node.applications.abci:AbciApplication",
}


class ApplicationConfig(msgspec.Struct, frozen=True, kw_only=True):
    name: str
    """The name of a built-in application, or "package.module:Class"."""
    folder: str | None = None
    """A folder to search for the application's module if it is not on the import path."""
    parameters: dict[str, Any] = {}
    """The application's own parameters, as the scenario gives them."""
    clients: int = 0
    """The number of clients in the scenario."""

    def load(self) -> type[Application]:
        """Load the application's class. Raises `LookupError`, with a message for the user, if that fails."""
        return load_application(self.name, None if self.folder is None else Path(self.folder))


def load_application(name: str, folder: Path | None) -> type[Application]:
    """Load and return the application class `name`, searching `folder` as well as the import path.

    Raises `LookupError` if the class cannot be imported or is not a complete application.
    """
    path, subject = APPLICATIONS.get(name, name), f"application {name!r}"
    found = import_class(subject, path, folder)
    if not (isinstance(found, type) and issubclass(found, Application)):
        raise LookupError(f"{subject} is not a subclass of quorbit.application.Application")
    if found.__abstractmethods__:
        raise LookupError(f"{subject} does not define {', '.join(sorted(found.__abstractmethods__))}")
    if fault := fault_in_parameters(found.Parameters):
        raise LookupError(f"{subject} declares Parameters that are {fault}")
    check_one_version(subject, path, folder)
    return found


def application_needs_import(name: str) -> bool:
    """Return True if loading the application `name` could run third-party code that is not imported yet."""
    return name not in APPLICATIONS and name.partition(":")[0] not in sys.modules


def application_source(name: str, folder: Path | None) -> Source | None:
    """Return the recorded source files of a user's application, without importing anything.

    Returns None if the application is built in or has not been loaded.
    """
    if name in APPLICATIONS or application_needs_import(name):
        return None
    try:
        load_application(name, folder)
    except LookupError:
        return None
    return loaded_source(name.partition(":")[0])
