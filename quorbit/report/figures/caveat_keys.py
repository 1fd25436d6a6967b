"""A few words for each caveat. Figures go into papers, so details and advice stay on the page and in the terminal."""

from typing import Final

_SHORTER: Final = {
    "unscaled_peers": "gossip peers do not fit the number of hosts",
    "full_uplinks": "uplinks are full",
    "full_buffers": "buffers overflowed",
    "heavy_loss": "times under heavy loss are too low",
    "silent_connections": "the transport's wait delays the recovery",
    "unreachable": "a replica was unreachable for a time",
    "missed_events": "the run ends before its events",
    "few_blocks": "too few blocks",
    "stalled_lead_in": "the window began with a stall",
    "derived_pace": "blocks wait for a default pace",
    "undeclared_contents": "messages do not declare all that they carry",
    "failed": "some runs have no value",
    "undecided": "some runs are undecided",
    "unfilled": "the load did not fill the blocks",
    "spared_leader": "the fault hit the leader unequally",
    "refused": "cannot run",
    "model": "at the limit of the model",
    # Only stored results have these.
    "stranded_load": "the load waited at cut-off replicas",
    "unlimited_antennas": "stations have unlimited antennas",
    "no_access_delay": "ground links have no access delay",
    "no_transport": "TCP, which is left out, may change this",
    "overloaded_link": "queues at links are not modelled",
    "handover_gaps": "messages lost in handovers are not sent again",
    "slow_start": "TCP's slow start delays large messages",
    "real_time_uplinks": "uplinks follow a simpler rule",
}
"""By kind, for the caveats whose summary is long, or may name a key, an option or an error."""


def describe_briefly(kind: str, summary: str) -> str:
    """Return a caveat as a short sentence."""
    words = _SHORTER.get(kind, summary)
    return f"{words[:1].upper()}{words[1:]}."
