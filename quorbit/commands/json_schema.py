"""`quorbit schema`: prints the JSON Schema of scenarios, of results and of the lines of replica programs."""

from typing import Annotated

import typer

from quorbit.commands.terminal import DONE
lazy from quorbit.result.schema import SCHEMAS, schema_text


def schema(
    which: Annotated[
        str | None, typer.Argument(metavar="[scenario|result|replica]", help="Print only this schema.")
    ] = None,
) -> int:
    """Print a JSON Schema: scenario, result or replica."""
    if which not in (None, *SCHEMAS):
        raise typer.BadParameter(f"{which}: must be {' or '.join(SCHEMAS)}", param_hint="schema")
    print(schema_text(which))
    return DONE
