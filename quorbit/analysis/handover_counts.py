"""Count how often ground stations switch satellites (handovers) and new inter-satellite links are set up
(acquisitions)."""

from collections.abc import Callable, Iterable, Sequence
from random import Random
from typing import Final, NamedTuple

from quorbit.network.arrays import SECOND_NS
from quorbit.network.model import NetworkModel
from quorbit.network.routes.handover import CHECK_CONSTANT_FROM, ReconfigurationCounts
from quorbit.network.routes.isl_cache import CHECKPOINT_NS
from quorbit.network.space.links import Topology

MOST_UNSEEN: Final = 2000
"""Maximum number of reconfigurations computed only for the report: about 10 s of work for a Starlink shell."""
MOST_UNSEEN_POSITIONS: Final = 1_000_000
"""The same limit in reconfigurations times satellites, for large constellations."""
SAMPLES: Final = 24
"""Number of reconfigurations from which the counts are estimated beyond these limits."""


def turns_until(network: NetworkModel, until_ns: int) -> dict[int, ReconfigurationCounts] | None:
    """Count the ground-station handovers and new inter-satellite links at each link reconfiguration up to `until_ns`.

    The result is keyed by time in ns. Returns None if there are no satellites, or if counting would be too slow.
    """
    delays = network.orbits
    if delays is None:
        return None
    affordable = max(2 * SAMPLES, MOST_UNSEEN_POSITIONS // max(1, len(delays.topology.constellation)))
    if delays.handover.unseen(until_ns) > min(MOST_UNSEEN, affordable):
        return None
    return dict(zip(sorted(delays.handover.choices.until_ns(until_ns)), delays.handover.turns(until_ns), strict=True))


class Estimate(NamedTuple):
    handovers: int
    acquisitions: int
    sampled_reconfigurations: int


def estimate_counts(network: NetworkModel, until_ns: int) -> Estimate | None:
    """Estimate the totals up to `until_ns` from one reconfiguration in each of some equal parts of the run.

    Returns None without satellites, or if even the sample would be too slow.
    """
    delays = network.orbits
    if delays is None or delays.handover.unseen(until_ns) > MOST_UNSEEN:
        return None
    choices = delays.handover.choices
    times_ns = sorted(choices.until_ns(until_ns))
    candidates_ns = times_ns
    # If each choice of links depends on the one before, only those just after a cached checkpoint are cheap.
    if delays.topology.keeps_lasers and until_ns >= SAMPLES * CHECKPOINT_NS:
        candidates_ns = [choices.next_ns(at_ns) for at_ns in range(CHECKPOINT_NS, until_ns, CHECKPOINT_NS)]
    rng = Random(0)  # even spacing could fall into step with the orbits
    sample_ns = [candidates_ns[int((part + rng.random()) * len(candidates_ns) / SAMPLES)] for part in range(SAMPLES)]
    counts = [delays.handover.counts(at_ns) for at_ns in sample_ns]
    scale = len(times_ns) / SAMPLES
    return Estimate(
        handovers=round(scale * sum(each.handovers for each in counts)),
        acquisitions=round(scale * sum(each.acquisitions for each in counts)),
        sampled_reconfigurations=SAMPLES,
    )


def lasers_at_start(network: NetworkModel) -> int | None:
    """Return the number of inter-satellite links at the start, or None without satellites."""
    return None if network.orbits is None else len(network.orbits.handover.first_lasers().pairs)


def handover_rows(
    topology: Topology | None,
    network: NetworkModel,
    until_ns: int,
    each: Callable[[Sequence[int]], Iterable[int]] = iter,
) -> list[dict[str, float | None]]:
    """Measure how often ground stations switch satellites and new inter-satellite links are set up, up to `until_ns`.

    Returns a list with one JSON row, which is empty if links are never reconfigured. `each` can wrap the main loop in a
    progress bar.
    """
    # An acquisition is the setting up of a new inter-satellite link (ISL), and counts for the satellites at both ends.
    # `mean_hold_s` is the summed lifetime of all ISLs divided by the number of acquisitions.
    if topology is None or network.orbits is None:
        return []
    handover = network.orbits.handover.over(topology)
    times_ns = sorted(handover.choices.until_ns(until_ns))
    if not times_ns:
        return []
    turns = handover.vectorised_counts(times_ns) if len(times_ns) >= CHECK_CONSTANT_FROM else None
    if turns is None:
        for at_ns in each([0, *times_ns]):
            handover.links(at_ns)  # records the changes since the previous reconfiguration
        turns = handover.turns(times_ns[-1])
    spent_s = times_ns[-1] / SECOND_NS
    handovers = sum(turn.handovers for turn in turns)
    acquisitions = sum(turn.acquisitions for turn in turns)
    lasers = sum(turn.lasers for turn in turns) / len(turns)
    stations = sum(not station.customer for station in topology.stations)  # the others have no antenna
    return [
        {
            "until_s": spent_s,
            "choices": len(turns),
            "handovers": handovers,
            "per_station_per_minute": handovers / stations / spent_s * 60 if stations else None,
            "acquisitions": acquisitions,
            "per_hour": acquisitions / spent_s * 3600,
            "per_satellite_per_hour": 2 * acquisitions / len(topology.constellation) / spent_s * 3600,
            "mean_hold_s": lasers * spent_s / acquisitions if acquisitions else None,
        }
    ]
