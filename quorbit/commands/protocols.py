"""`quorbit protocols`: lists the protocols, or describes one.

The output is plain text and the module imports neither numpy nor rich, because it must start within 0.4 s.
"""

import json
import sys
from collections.abc import Iterator
from contextlib import redirect_stdout
from textwrap import wrap
from typing import Annotated, Any

import typer

from quorbit.commands.options import AsJson, complete_protocol
from quorbit.commands.terminal import DONE, MISTAKE, print_json
lazy from quorbit.commands.protocol_facts import LABELS, describe, describe_parameters
lazy from quorbit.consensus.byzantine import BEHAVIOURS
lazy from quorbit.node.protocol_registry import hidden_entries, load_protocol, protocol_names

_COLUMNS = {"name": 13, "commit_delays": 19, "period": 16, "fault_bound": 14, "messages_per_block": 10}
"""The columns of the list of protocols, with their widths in characters."""
_PLANES = (
    "m, with s replicas each; the first of each votes once its plane has agreed. A plane is lost with that one, or "
    "with more than (s-1)/3 of its replicas. F may be lost: F+1 faulty replicas in the right places break agreement"
)
"""Explanation shown for hierarchical protocols, in which each orbital plane agrees first."""
_ABOUT = """
δ is the delay of a message, Δ the longest that replicas allow for (delta_ms).
orbitbft is our reading of its paper's abstract, not the authors' protocol.
quorbit protocols NAME also shows the paper, the view change and the parameters."""


def protocols(
    name: Annotated[
        str | None,
        typer.Argument(metavar="[NAME]", help="Show everything about this protocol.", autocompletion=complete_protocol),
    ] = None,
    adversaries: Annotated[
        bool, typer.Option("--adversaries", help="List what Byzantine replicas can do instead.")
    ] = False,
    as_json: AsJson = False,
) -> int:
    """List the protocols, or describe one."""
    if name is not None:
        return _show_protocol(name, as_json)
    return _show_adversaries(as_json) if adversaries else _show_protocols(as_json)


def _show_protocol(name: str, as_json: bool) -> int:
    try:
        described = describe(name) | {"meanings": describe_parameters(load_protocol(name).Parameters)}
    except LookupError as error:
        raise typer.BadParameter(str(error), param_hint="NAME") from None
    if as_json:
        print_json(described)
    else:
        print("\n".join(_lines(described)))
    return DONE


def _show_protocols(as_json: bool) -> int:
    """Print a line for each protocol. An installed protocol that fails to load gives an error and exit code 2."""
    if not as_json:
        heads = {"name": "", **LABELS, "messages_per_block": "messages"}
        print(_row(heads), flush=True)
    described, broken = [], []
    for name in protocol_names():
        try:
            with redirect_stdout(sys.stderr):  # keep a protocol module's own output out of the list
                described.append(describe(name))
        except LookupError as error:
            broken.append(str(error))
        else:
            if not as_json:
                print(_row(described[-1]), flush=True)
    if as_json:
        print_json(described)
    else:
        print(_ABOUT)
    for sentence in (*hidden_entries(), *broken):
        print(sentence, file=sys.stderr)
    return MISTAKE if broken else DONE


def _show_adversaries(as_json: bool) -> int:
    """Print the behaviours that a `[[fault]]` of kind byzantine can give replicas."""
    menu = [
        {"behaviour": name, "does": each.does, "protocols": each.suits, "keys": list(each.takes)}
        for name, each in BEHAVIOURS.items()
    ]
    if as_json:
        print_json(menu)
        return DONE
    for each in menu:
        only = "" if each["protocols"] == "all" else f" [protocols with {each['protocols']}]"
        keys = f" (keys: {', '.join(each['keys'])})" if each["keys"] else ""
        print(f"{each['behaviour']:<17} {each['does']}{keys}{only}")
    return DONE


def _row(described: dict[str, Any]) -> str:
    return "  ".join(f"{described[key]:<{width}}" for key, width in _COLUMNS.items()).rstrip()


def _lines(described: dict[str, Any]) -> Iterator[str]:
    yield described["name"]
    for key, label in LABELS.items():
        yield f"  {label:<17} {described[key]}"
    if described["timeout_deltas"] is not None:
        yield f"  {'timeout':<17} {described['timeout_deltas']:g} × delta_ms"
    if described["aggregates"]:
        yield f"  {'certificates':<17} one signature, combined from those of all signers"
    elif described["verification"] == "batch":
        yield f"  {'certificates':<17} its authors verify their signatures in one batch"
    if described["by_plane"]:
        yield from wrap(_PLANES, 80, initial_indent=f"  {'planes':<17} ", subsequent_indent=" " * 20)
    if described["recent_voters"]:
        yield f"  {'leaders':<17} in turn, recent voters, or one stays: consensus.leaders"
    yield f"  {'class':<17} {described['class']}"
    if described["parameters"]:
        yield "\nin a scenario's [consensus.parameters], with defaults"
    for name, value in described["parameters"].items():
        yield f"  {name}" if value is None else f"  {name} = {json.dumps(value)}"
        yield from wrap(described["meanings"][name], 80, initial_indent=" " * 6, subsequent_indent=" " * 6)
