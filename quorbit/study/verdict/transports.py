"""Tells that the variants of a study have different transports by default, which may decide the comparison."""

from collections.abc import Mapping
from typing import Final

from quorbit.scenario import Scenario
from quorbit.scenario.merge.key_sources import is_derived
from quorbit.scenario.merge.origin import TRANSPORT_KIND
from quorbit.study.design.factors import Design
from quorbit.study.design.names import name_condition
from quorbit.study.findings import Caveat

TRANSPORTS: Final = "transports"


def note_transports(variants: Mapping[str, Scenario], design: Design) -> list[Caveat]:
    """Return a note if some variants have TCP and others no connections, and the user has chosen neither."""
    if any(key.startswith(("network.model", "network.transport")) for each in design.values.values() for key in each):
        return []
    implied = {name: each for name, each in variants.items() if is_derived(each, TRANSPORT_KIND)}
    without = [name for name, each in implied.items() if each.network.transport.rules is None]
    if not 0 < len(without) < len(implied):
        return []
    text = (
        f"The transports differ: there is no TCP {name_condition(design, without) or 'in some variants'};"
        " to compare without it, add --set network.transport.kind=none."
    )
    return [Caveat(TRANSPORTS, [], "the transports differ", text, marked=False)]
