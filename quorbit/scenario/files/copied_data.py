"""Names the data files that are copied with the user's modules, since any of them may be a secret."""

import sys
from collections.abc import Collection, Iterable

from quorbit.network.tables.text_files import without_controls
from quorbit.node.external.command import command_of
from quorbit.node.protocol_source import KEPT
from quorbit.scenario.files.bundle_files import PROTOCOL_FOLDER, Portable
from quorbit.scenario.files.code_files import own_sources
from quorbit.scenario.models import Scenario


def list_copied_data(scenario: Scenario, portable: Portable) -> set[str]:
    """Return the names of the data files that `portable` has beside the loaded modules of `scenario`."""
    sources = own_sources(scenario)
    if not sources:
        return set()
    code = {file.relative_to(source.root).as_posix() for source in sources for file, _ in source.files.values()}
    if (command := command_of(scenario.consensus.protocol)) is not None:  # the user has listed its files
        code.update(command.snapshot())
    prefix = f"{PROTOCOL_FOLDER}/"
    names = {name.removeprefix(prefix) for name in portable.files if name.startswith(prefix)}
    return {name for name in names - code if not name.startswith(f"{KEPT}/")}


def tell_stored_data(names: Collection[str]) -> None:
    _tell("data files stored with your code", names)


def tell_sent_data(scenarios: Iterable[Scenario]) -> None:
    """Say on stderr which data files a cluster gets with the modules of these scenarios."""
    with_modules = filter(own_sources, scenarios)
    names = {*list_copied_data(each, Portable.of(each, for_other_runs=True)) for each in with_modules}
    _tell("data files sent to the cluster with your code", names)


def _tell(what: str, names: Collection[str]) -> None:
    if names:
        print(f"{what}: {without_controls(', '.join(sorted(names)))}", file=sys.stderr)
