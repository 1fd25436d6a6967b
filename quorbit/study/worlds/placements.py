"""The networks that `--worlds` compares, and the placements of hosts that its verdict judges."""

from collections.abc import Mapping
from typing import Final, NamedTuple

NETWORK: Final = "Network"
"""The factor of a study whose values are the worlds. Programs select by their names."""
ON_GROUND, FILED, FLOWN = "on the ground", "Starlink as filed", "Starlink as flown"
OVER_FIBRE, RELAYED, IN_ORBIT = "over fibre", "relayed by satellites", "in orbit"
FILED_ONE = f"{FILED} (one antenna)"
FILED_ALL, FLOWN_ALL = f"{FILED} (all in view)", f"{FLOWN} (all in view)"


class Placement(NamedTuple):
    phrase: str
    """Where the hosts are, as the beginning of a sentence."""
    reference: str
    worlds: Mapping[str, str]
    """The worlds that must agree, each with its name in the sentence."""


def _on_starlink(phrase: str, reference: str, filed: str, flown: str) -> Placement:
    return Placement(phrase, reference, {filed: f"on {FILED}", flown: "as flown"})


PLACEMENTS: Final = (
    _on_starlink("on random satellites", ON_GROUND, FILED, FLOWN),
    Placement("relayed from the ground with one antenna", OVER_FIBRE, {FILED_ONE: f"on {FILED}"}),
    _on_starlink("relayed with an antenna for each satellite in view", OVER_FIBRE, FILED_ALL, FLOWN_ALL),
    Placement("on satellites that start above the hosts' cities", OVER_FIBRE, {IN_ORBIT: ""}),
    Placement("relayed from the ground by satellites", OVER_FIBRE, {RELAYED: ""}),
)
