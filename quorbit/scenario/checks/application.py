"""Validation of `[application]`: its class and parameters, or its ABCI addresses."""

import re
from collections.abc import Iterator

from quorbit.node.applications.interface import Application
from quorbit.node.applications.registry import ABCI, APPLICATIONS, load_application
from quorbit.node.protocol_registry import advise_on_file_name
from quorbit.scenario.application import ApplicationTable, expand_abci_placeholders
from quorbit.scenario.checks.protocol import check_parameters
from quorbit.scenario.mistakes import Mistake
from quorbit.scenario.name_lookup import Places
from quorbit.scenario.quantities import did_you_mean
lazy from quorbit.node.applications.abci import parse_address


def check_application(places: Places) -> Iterator[Mistake]:
    """Check that the scenario's application can be loaded."""
    table = places.draft.application
    if table is None:
        return
    if table.is_external:
        yield from _check_abci(table, places.replicas)
    elif table.abci is not None or table.command is not None:
        yield Mistake(("application", "name"), "must be left out with abci or command", table.name)
    else:
        yield from _check_class(table, with_epochs=places.draft.consensus.epochs is not None)


def _check_abci(table: ApplicationTable, n: int) -> Iterator[Mistake]:
    """Check that each of the `n` replicas has an ABCI application of its own, at a valid address."""
    path = "application", "abci"
    if table.abci is None:
        if table.command is None:
            yield Mistake(("application", "name"), "needs application.abci or application.command", table.name)
        elif not any(re.search(r"\{(address|port)\}", word) for word in table.command):
            text = "must pass {port} or {address} to the application, unless application.abci says where it listens"
            yield Mistake(("application", "command"), text, table.command)
        return
    templates = (table.abci,) * n if isinstance(table.abci, str) else table.abci
    addresses = set()
    for number, template in enumerate(templates):
        folder = {} if table.command is None else {"folder": f"/{number}"}
        addresses.add(address := expand_abci_placeholders(template, {"number": str(number), **folder}))
        try:
            parse_address(address)
        except ValueError:
            yield Mistake(path, "must be tcp://HOST:PORT or unix://PATH", template)
            return
        if "{folder}" in address:
            yield Mistake(path, "can have {folder} only with application.command", template)
            return
    if len(addresses) != n or len(templates) != n:
        text = (
            f'must give each of the {n} replicas its own address: list them, or write "tcp://127.0.0.1:2700{{number}}"'
        )
        yield Mistake(path, text, table.abci)


def _check_class(table: ApplicationTable, *, with_epochs: bool) -> Iterator[Mistake]:
    """Check that `application.name` refers to a loadable application class that accepts the given parameters.

    In a scenario `with_epochs`, the class must also be able to take and restore snapshots.
    """
    name, path = table.name, ("application", "name")
    if name not in APPLICATIONS and not re.fullmatch(r"[\w.]+:\w+", name):
        names = ", ".join(f'"{known}"' for known in APPLICATIONS if known != ABCI)
        wanted = f'must be {names} or "package.module:Class"{did_you_mean(name, tuple(APPLICATIONS))}'
        yield Mistake(path, advise_on_file_name(name) or wanted, name)
        return
    try:
        application = load_application(name, table.folder)
    except LookupError as error:
        yield Mistake(path, str(error), name)
        return
    methods = {"snapshot": "snapshot(self) -> bytes", "restore": "restore(self, snapshot, position)"}
    missing = [text for method, text in methods.items() if getattr(application, method) is getattr(Application, method)]
    if with_epochs and missing:
        text = f"cannot pass its state to new voters of [consensus.epochs]; add {' and '.join(missing)} to the class"
        yield Mistake(path, text, name)
    yield from check_parameters(name, application.Parameters, table.parameters, ("application", "parameters"))
