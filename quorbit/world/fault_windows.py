"""Expands each fault into episodes: the time windows in which it is active, and its target in each.

A fixed window gives one episode. An orbital condition or random crashes may give many. Other modules read the episodes,
not the fault's own window or target.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from copy import replace
from dataclasses import dataclass
from typing import Final

import numpy as np

from quorbit.consensus.float_sums import sum_in_order
from quorbit.network.arrays import SECOND_NS, IntArray
from quorbit.network.delay_map import Outage
from quorbit.network.delivery.faults import Window
from quorbit.network.space.conditions import LOOKED_BACK_S, SAMPLE_S, windows
from quorbit.network.space.constellation import Constellation
from quorbit.network.space.links import Topology
from quorbit.network.space.random_crashes import Hazard, constant_hazard, radiation_hazards
from quorbit.network.spreading.dissemination import Flood
from quorbit.node.random_streams import python_random
from quorbit.run_warnings import Kind, RunWarning
from quorbit.scenario import Fault, Scenario
from quorbit.scenario.fault_kinds import FAULTS, harm_of
from quorbit.scenario.merge.run_length import joins_flight
from quorbit.scenario.quantities import seconds
from quorbit.world.fault_targets import Directory, Target
from quorbit.world.resource_estimate import crash_need, repetition_need, require_resources, sampling_need

REBOOT_S: Final = 60.0
"""Default time in seconds for which a node is down after a random crash."""
_MAX_LOOKBACK_S: Final = 86_400.0
"""Limit on `after_s`: a condition that has held for a day is assumed to have always held, as in the radiation belt."""


@dataclass(frozen=True)
class Episode:
    """One time window in which a fault is active, and its target in that window."""

    window: Window
    target: Target


Episodes = tuple[Episode, ...]
"""All episodes of one fault, sorted by start time."""
_Times = list[tuple[int, int]]
"""Half-open time intervals [begin, end) in ns."""


def episodes_of(
    scenario: Scenario, directory: Directory, constellation: Constellation | None = None, *, to_run: bool = True
) -> tuple[Episodes, ...]:
    """Return each fault's episodes. An episode is a time window in which the fault is active, with what it affects.

    Raises `ScenarioError` if there would be too many to compute or, with `to_run`, to simulate.
    """
    if not scenario.flown_s:
        return _episodes_in_flight(scenario, directory, constellation, to_run, 0)
    return episodes_since(scenario, directory, constellation, 0, to_run=to_run)


def episodes_since(
    scenario: Scenario,
    directory: Directory,
    constellation: Constellation | None,
    since_ns: int,
    *,
    to_run: bool = False,
) -> tuple[Episodes, ...]:
    """Return a window's episodes from the time `since_ns` of its run, which is negative for those before it."""
    flown_ns = seconds(scenario.flown_s)
    from_start = constellation and constellation.from_start()
    found = _episodes_in_flight(scenario, directory, from_start, to_run, max(0, flown_ns + since_ns))
    return tuple(tuple(_on_clock_of_run(each, flown_ns, since_ns)) for each in found)


def episodes_for_routes(
    scenario: Scenario, directory: Directory, topology: Topology | None, episodes: tuple[Episodes, ...]
) -> tuple[Episodes, ...]:
    """Return the run's `episodes`, and the earlier ones that still decide its links if it joins a flight."""
    waits_s = [wait_s for fault in scenario.active_faults if (wait_s := _outage_after_s(fault)) is not None]
    if not (joins_flight(scenario) and waits_s and topology):
        return episodes
    network = scenario.network
    # Routes date from the last reconfiguration. Its links may be under way since an earlier one, or were kept.
    back_s = (
        max(waits_s) + 2 * network.reconfiguration_interval_s + network.isl_acquisition_s + network.gsl_acquisition_s
    )
    back_s = scenario.flown_s if topology.keeps_lasers else min(back_s, scenario.flown_s)
    return episodes_since(scenario, directory, topology.constellation, -seconds(back_s))


def _on_clock_of_run(episodes: Episodes, flown_ns: int, since_ns: int) -> Iterator[Episode]:
    for each in episodes:
        end_ns = None if each.window.end_ns is None else each.window.end_ns - flown_ns
        if end_ns is None or end_ns > since_ns:
            yield Episode(Window(max(since_ns, each.window.begin_ns - flown_ns), end_ns), each.target)


def _episodes_in_flight(
    scenario: Scenario, directory: Directory, constellation: Constellation | None, to_run: bool, since_ns: int
) -> tuple[Episodes, ...]:
    """Return the episodes in times of flight, which are those of `constellation`. Some may end before `since_ns`."""
    found: list[Episodes] = []
    for number, fault in enumerate(scenario.fault):
        if fault.idle:
            found.append(())
            continue
        begin_ns, end_ns = seconds(fault.begin_s), None if fault.end_s is None else seconds(fault.end_s)
        target = directory.resolve(fault.targets)
        # Look past the end of the run, so that an episode that is active then does not end with it.
        until_ns = seconds(scenario.flown_s + scenario.run_s) + SECOND_NS if end_ns is None else end_ns
        until_ns = max(until_ns, begin_ns)  # a rerun leaves a fault out by moving it behind the end
        if fault.every_s is not None:
            found.append(tuple(Episode(window, target) for window in _repeated_windows(scenario, number, since_ns)))
            continue
        if fault.during is not None and constellation is not None:
            affected = _target_by_satellite(fault, target, directory, constellation)
            satellites = np.array([constellation.endpoints.index(endpoint) for endpoint in affected], dtype=np.int64)
            if fault.crashes_per_day is None:  # random crashes need all their draws
                begin_ns = max(begin_ns, since_ns)
            samples = (until_ns - begin_ns) / SECOND_NS / SAMPLE_S
            require_resources(scenario, [sampling_need(scenario, number, len(affected), samples)])
            if fault.crashes_per_day is None:
                times = _condition_times(fault, constellation, satellites, begin_ns, until_ns)
            else:
                hazards = radiation_hazards(constellation, satellites, begin_ns, until_ns, fault.crashes_per_day)
                times = _draw_crashes(scenario, number, dict(zip(affected, hazards, strict=True)), to_run)
        elif fault.crashes_per_day is not None:
            affected = {f"replica/{each}": Target(replicas=frozenset({each})) for each in sorted(target.replicas)}
            hazard = constant_hazard(begin_ns, until_ns, fault.crashes_per_day)
            times = _draw_crashes(scenario, number, dict.fromkeys(affected, hazard), to_run)
        else:
            found.append((Episode(Window(begin_ns, end_ns), target),))
            continue
        episodes = [
            Episode(Window(from_ns, to_ns), part)
            for part, windows in zip(affected.values(), times, strict=True)
            for from_ns, to_ns in windows
        ]
        found.append(tuple(sorted(episodes, key=lambda episode: episode.window.begin_ns)))
    return tuple(found)


def _repeated_windows(scenario: Scenario, number: int, since_ns: int) -> Iterator[Window]:
    """Yield the windows of the fault with `every_s` from the time of flight `since_ns` to the end of the run."""
    fault = scenario.fault[number]
    assert fault.every_s is not None, "the fault repeats"
    require_resources(scenario, [repetition_need(scenario, number, fault.every_s)])
    first_ns, end_ns = map(seconds, fault.window_s)
    period_ns, until_ns = max(1, seconds(fault.every_s)), seconds(scenario.flown_s + scenario.run_s)
    passed = max(0, (since_ns - end_ns) // period_ns)
    for begin_ns in range(first_ns + passed * period_ns, until_ns, period_ns):
        yield Window(begin_ns, begin_ns + end_ns - first_ns)


def _draw_crashes(scenario: Scenario, number: int, hazards: Mapping[str, Hazard], to_run: bool) -> list[_Times]:
    """Draw random crashes for the fault `scenario.fault[number]`, and return each victim's periods of downtime.

    `hazards` maps each victim's name to its crash rate over time.
    """
    reboot_s = scenario.fault[number].reboot_s
    reboot_ns = max(1, seconds(REBOOT_S if reboot_s is None else reboot_s))
    crashes = sum_in_order(hazard.mean_crashes(reboot_ns) for hazard in hazards.values())
    exposed_s = sum_in_order(float(hazard.times_s[-1] - hazard.times_s[0]) for hazard in hazards.values())
    require_resources(scenario, [crash_need(scenario, number, crashes, exposed_s, to_run)])
    # Each victim has its own random stream.
    return [
        hazard.draw(reboot_ns, python_random(scenario.seed, f"fault/{number}/{name}"))
        for name, hazard in hazards.items()
    ]


def _target_by_satellite(
    fault: Fault, target: Target, directory: Directory, constellation: Constellation
) -> dict[str, Target]:
    """Split a fault's target into one target per satellite, keyed by the satellite's endpoint name.

    Satellites that host no replica or client are included only in an outage or a blackhole.
    """
    wanted = target.endpoints
    if FAULTS[fault.kind].harms not in ("places", "relays"):
        wanted = directory.places_of(target.replicas | target.clients)
    parts = {
        endpoint: directory.resolve([endpoint]) for endpoint in sorted(wanted) if endpoint in constellation.endpoints
    }
    return {
        endpoint: Target(part.replicas & target.replicas, part.endpoints, clients=part.clients & target.clients)
        for endpoint, part in parts.items()
    }


def _condition_times(
    fault: Fault, constellation: Constellation, satellites: IntArray, begin_ns: int, end_ns: int
) -> list[_Times]:
    """Return each satellite's intervals in which `fault` is triggered by its orbital condition, such as an eclipse.

    The fault begins `fault.after_s` after the condition does. Intervals are clipped to `begin_ns` and `end_ns`.
    """
    assert fault.condition is not None, "a fault without a condition has one episode"
    after_s = min(fault.after_s or 0.0, _MAX_LOOKBACK_S)
    after_ns, looked_back_s = seconds(after_s), max(after_s, LOOKED_BACK_S)
    return [
        [
            (max(from_ns + after_ns, begin_ns), to_ns)
            for from_ns, to_ns in some
            if max(from_ns + after_ns, begin_ns) < to_ns
        ]
        for some in windows(fault.condition, constellation, satellites, begin_ns, end_ns, looked_back_s)
    ]


def outage_in(episode: Episode) -> Outage:
    """Convert one active period (`episode`) of an outage fault to an `Outage`, the form that the network model uses."""
    target, window = episode.target, episode.window
    return Outage(window.begin_ns, window.end_ns, target.endpoints, target.links)


def outages_of(scenario: Scenario, episodes: Sequence[Episodes], without: int | None = None) -> list[Outage]:
    """Return the outages of all faults, except the one with index `without`. A noticed blackhole is an outage too."""
    found: list[Outage] = []
    for number, (fault, some) in enumerate(zip(scenario.fault, episodes, strict=True)):
        after_s = _outage_after_s(fault)
        if after_s is not None and number != without:
            later = (replace(each, begin_ns=each.begin_ns + seconds(after_s)) for each in map(outage_in, some))
            found += (each for each in later if not after_s or each.end_ns is None or each.begin_ns < each.end_ns)
    return found


def _outage_after_s(fault: Fault) -> float | None:
    """Return how long after its begin routes avoid the target of `fault`; None if they never do."""
    return 0.0 if FAULTS[fault.kind].harms == "places" else fault.avoid_after_s


def total_blackholes(scenario: Scenario, episodes: Sequence[Episodes]) -> Iterator[tuple[Fault, Episode]]:
    """Yield the episodes in which relays or links drop all that is routed through them. A flood goes round them."""
    for fault, some in zip(scenario.fault, episodes, strict=True):
        drops_all = harm_of(fault.kind, fault.targets) == "relays" and fault.values.get("rate", 1) >= 1
        if drops_all and scenario.network.dissemination != Flood.name:
            yield from ((fault, each) for each in some)


def unnoticed_warnings(scenario: Scenario, episodes: Sequence[Episodes]) -> Iterator[RunWarning]:
    """Yield a warning for each blackhole that ends, or outlasts the run, before its `avoid_after_s` has passed."""
    end_ns = seconds(scenario.run_s)
    for fault, some in zip(scenario.fault, episodes, strict=True):
        if fault.avoid_after_s is not None:
            spans = (each.window for each in some)
            longest_ns = max((min(each.end_ns or end_ns, end_ns) - each.begin_ns for each in spans), default=0)
            if 0 < longest_ns <= seconds(fault.avoid_after_s):
                lasts = f"the blackhole lasts only {longest_ns / SECOND_NS:g} s within the run"
                yield RunWarning(
                    Kind.NO_EFFECT,
                    "fault.avoid_after_s",
                    f"fault.avoid_after_s = {fault.avoid_after_s:g} has no effect: {lasts}",
                )


def active_intervals(episodes: Episodes, end_ns: int) -> tuple[tuple[int, int], ...]:
    """Merge the time windows of a fault's `episodes` into intervals that do not overlap, cut off at `end_ns`."""
    windows = ((each.window.begin_ns, each.window.end_ns) for each in episodes)
    found = merge_intervals(
        (begin, end_ns if end is None else min(end, end_ns)) for begin, end in windows if begin < end_ns
    )
    return tuple((int(begin), int(end)) for begin, end in found)


def merge_intervals(windows: Iterable[tuple[float, float]]) -> list[tuple[float, float]]:
    """Join windows that overlap or touch, and return them earliest first."""
    found: list[tuple[float, float]] = []
    for begin, end in sorted(windows):
        if found and begin <= found[-1][1]:
            found[-1] = (found[-1][0], max(found[-1][1], end))
        else:
            found.append((begin, end))
    return found
