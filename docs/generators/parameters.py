"""Generates the table of parameters in `docs/reference/scenario.md`."""

import json

from quorbit.commands.protocol_facts import describe, describe_parameters
from quorbit.node.protocol_registry import BUILT_IN, load_protocol


def parameters_markdown() -> str:
    """Return the Markdown table of the built-in protocols' parameters."""
    having: dict[tuple[str, str, str], list[str]] = {}
    for protocol in BUILT_IN:
        said = describe_parameters(load_protocol(protocol).Parameters)
        for name, value in describe(protocol)["parameters"].items():
            default = "" if value is None else f"`{json.dumps(value)}`"
            having.setdefault((name, default, said[name]), []).append(protocol)
    rows = (
        f"| `{name}` | {default} | {', '.join(protocols)} | {meaning} |"
        for (name, default, meaning), protocols in having.items()
    )
    return "\n".join(["| parameter | default | protocols | meaning |", "|---|---|---|---|", *rows])
