"""Validation of `[application]`: its class, its parameters, and the protocol and workload that it runs with."""

import re
from collections.abc import Iterator

from quorbit.consensus.replica import Lottery
from quorbit.node.applications.registry import APPLICATIONS, load_application
from quorbit.scenario.application import ApplicationTable
from quorbit.scenario.check_protocol import check_parameters, facts_of
from quorbit.scenario.mistakes import Mistake
from quorbit.scenario.name_lookup import Places
from quorbit.scenario.quantities import did_you_mean


def check_application(places: Places) -> Iterator[Mistake]:
    """Check that the scenario's application can be loaded, and that the protocol's commits are final."""
    table = places.draft.application
    if table is None:
        return
    yield from _check_class(table)
    protocol = places.draft.consensus.protocol
    facts = facts_of(protocol)
    if facts is not None and isinstance(facts.shape, Lottery):
        text = "can take commits back, and an [application] cannot undo a block; use a protocol with final commits"
        yield Mistake(("consensus", "protocol"), text, protocol)


def _check_class(table: ApplicationTable) -> Iterator[Mistake]:
    """Check that the application's name refers to a complete class that accepts the given parameters."""
    name, path = table.name, ("application", "name")
    if name not in APPLICATIONS and not re.fullmatch(r"[\w.]+:\w+", name):
        names = ", ".join(f'"{known}"' for known in APPLICATIONS)
        yield Mistake(path, f'must be {names} or "package.module:Class"{did_you_mean(name, tuple(APPLICATIONS))}', name)
        return
    try:
        model = load_application(name, table.folder).Parameters
    except LookupError as error:
        yield Mistake(path, str(error), name)
        return
    yield from check_parameters(name, model, table.parameters, ("application", "parameters"))
