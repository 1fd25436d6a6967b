"""The scenario table `[application]`, which gives transactions content and has each replica execute them."""

from typing import Annotated, Final

from pydantic import Field

from quorbit.scenario.base import Table
from quorbit.scenario.labels import Label
from quorbit.scenario.quantities import Allowed, Folder, Text

APPLICATION_MEMPOOL_BYTES: Final = 64_000_000
"""The default of `workload.mempool_max_bytes` with an application, whose transactions take real memory."""


class ApplicationTable(Table):
    """With this table, transactions have content, and each replica applies the final blocks to an application.

    The application builds the transactions of each `[[client]]`. The protocol's commits must be final.
    """

    name: Annotated[Text, Label("Application")] = "ledger"
    """Application that each replica runs: "ledger", for accounts with signed transfers, or "package.module:Class"."""
    folder: Annotated[Folder | None, Label("Application folder")] = None
    """Folder that holds the module of "package.module:Class", for a module that Python does not find itself. When left
    out, it is the scenario's own folder."""
    parameters: Annotated[
        dict[str, object],
        Allowed("", kind="a table, such as { balance = 100 }"),
        Label("Application parameters"),
    ] = Field(default_factory=dict)
    """The application's own parameters, which the application checks. The ledger has `accounts`, a list of names, and
    the `balance` with which each starts."""
