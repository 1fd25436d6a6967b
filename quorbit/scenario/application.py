"""The scenario table `[application]`, which gives transactions content and has each replica execute them."""

import re
from collections.abc import Mapping
from typing import Annotated, Final

from pydantic import Field

from quorbit.node.applications.registry import ABCI
from quorbit.scenario.base import Table
from quorbit.scenario.labels import Label
from quorbit.scenario.programs import Words
from quorbit.scenario.quantities import Allowed, Folder, Text

APPLICATION_MEMPOOL_BYTES: Final = 64_000_000
"""The default of `workload.mempool_max_bytes` with an application, whose transactions take real memory."""
_PLACEHOLDER: Final = re.compile(r"(?<!\$)\{(number|folder|address|port)\}")
Addresses = Annotated[Text | tuple[Text, ...], Allowed("an address in quotes, or a list of addresses", kind="")]


class ApplicationTable(Table):
    """With this table, transactions have content, and each replica applies the final blocks to an application.

    The application builds the transactions of each `[[client]]`. The protocol's commits must be final.
    """

    name: Annotated[Text, Label("Application")] = "ledger"
    """Application that each replica runs: "ledger", for accounts with signed transfers, or "package.module:Class".
    With `abci` or `command` it is "abci"."""
    folder: Annotated[Folder | None, Label("Application folder")] = None
    """Folder that holds the module of "package.module:Class", for a module that Python does not find itself. When left
    out, it is the scenario's own folder."""
    parameters: Annotated[
        dict[str, object],
        Allowed("", kind="a table, such as { balance = 100 }"),
        Label("Application parameters"),
    ] = Field(default_factory=dict)
    """The application's own parameters, which the application checks. The ledger has `accounts`, a list of names, and
    the `balance` with which each starts. An ABCI application receives the table as its `app_state`, in JSON."""
    abci: Annotated[Addresses | None, Label("ABCI address")] = None
    """Address of each replica's ABCI 2.0 application, for `quorbit serve`: tcp://HOST:PORT or unix://PATH. Give a list,
    or one address in which {number} stands for the replica. With `command`, {folder} is allowed too, and the default is
    a free port on loopback."""
    command: Annotated[Words | None, Label("ABCI command")] = None
    """Command with which `quorbit serve` starts the ABCI application of each replica. It must listen at {address},
    whose TCP port is {port}. {number} is the replica, {folder} a temporary folder for its state, and {scenario} the
    folder of the scenario file."""

    @property
    def is_external(self) -> bool:
        """True if the application runs in other processes, and is connected through ABCI."""
        return self.name == ABCI


def expand_abci_placeholders(text: str, values: Mapping[str, str]) -> str:
    """Replace the placeholders in an ABCI address or command by their `values`. Any others are kept."""
    return _PLACEHOLDER.sub(lambda found: values.get(found[1], found[0]), text)


def fill_in_abci_name(table: dict[str, object]) -> None:
    """Default the `name` in an `[application]` table to "abci", if the table has an ABCI address or command."""
    if "abci" in table or "command" in table:
        table.setdefault("name", ABCI)
