"""`quorbit node`: runs replicas as a process. All options are passed on to `python -m quorbit.node`."""

from typing import Any, Final

import typer

from quorbit.commands.unix_only import why_no_nodes
lazy from quorbit.node.__main__ import main

SETTINGS: Final[dict[str, Any]] = {
    "context_settings": {"allow_extra_args": True, "ignore_unknown_options": True},
    "add_help_option": False,
}
"""Typer settings that pass all arguments through unparsed."""


def node(context: typer.Context) -> int:
    """Run replicas as a process on an MQTT broker."""
    if (why := why_no_nodes()) is not None:
        raise typer.BadParameter(why)
    return main(context.args)
