"""Decides which reruns a cross-check makes, and how long they are.

Costs are estimated in events of the simulation, and not measured in seconds, so that the output is deterministic.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final, Literal, NamedTuple

import msgspec

from quorbit.consensus.float_sums import sum_in_order
from quorbit.diagnosis.caveats import NETWORK_KINDS, RunCaveat
from quorbit.diagnosis.cross_check import (
    CONFIRMATION,
    FINALITY,
    PROPAGATION_TO_50,
    PROPAGATION_TO_90,
    TRANSACTION_LATENCY,
    CrossCheck,
)
from quorbit.measure.lead_in import counted_s
from quorbit.network.transport.rules import TransportRules
from quorbit.node.external.command import command_of
from quorbit.scenario import Scenario
from quorbit.scenario.assumptions.alternatives import (
    has_clients_on_stations,
    has_connections,
    has_hosts_on_stations,
    has_queues,
    has_shortcuts,
    uses_satellites,
)
from quorbit.scenario.checks.protocol import load_scenario_protocol
from quorbit.scenario.name_lookup import Places
from quorbit.time_units import format_duration

Part = Literal["full", "tuned", "one_antenna"]
"""An attribute of `CrossCheck` that a rerun measures."""

SHORT_EVENTS: Final = 300_000
"""The events that any run or study may spend: a few seconds."""
SHARE_OF_RUN: Final = 0.2
"""The share of its own cost that a longer one may spend."""
SUSPECT_EVENTS: Final = 6_000_000
SUSPECT_SHARE: Final = 0.5
"""The same limits where a rule of thumb suspects the network."""
SUSPECT_S: Final = 20
"""The CPU time that `SUSPECT_EVENTS` take on a 2 GHz Xeon. It only tells users what a skipped check would cost."""
OVERRUN: Final = 2.0
"""The reruns are given up at this multiple of their limit, since an estimate can be wrong."""
LENGTHS: Final = (24, 18, 12)
CHEAP_EVENTS: Final = 100_000
"""A rerun has the most blocks of `LENGTHS` with which the cross-check costs no more than this, or else the fewest."""
FEWEST_TYPICAL: Final = 3
"""A ratio of medians rests on at least this many blocks."""
TABLE_SAMPLES: Final = 3
"""Where a run predicts each host group's stale rate, a rerun also sends about this many blocks from each."""
OFTEN: Final = 0.1
"""The share of the blocks' copies that must restart in slow start for a run to be suspect. To delay the median block,
it takes a third of the copies of every second block."""
LOSSY: Final = 0.1
"""From this many randomly lost segments per restarted message, loss limits the windows. Tuning then changes little, and
the ratio of a few blocks is mostly noise."""
TYPICAL_RATIO: Final = 2.0
"""The first blocks stand for a run only if their median is within this factor of the run's."""
GIVEN_UP: Final = "the reruns cost far more than estimated, and were given up; --cross-check finishes them"
REPLICA_SHARES: Final = {FINALITY: (0.5, True), PROPAGATION_TO_50: (0.5, False), PROPAGATION_TO_90: (0.9, False)}
"""For each time of a block, the share of the replicas that it waits for, and whether they must have committed it."""

# Costs, as multiples of the event with which a message crosses a link
_CROSSING: Final = 1.3  # with the events at the ends of the route
_DELIVERY: Final = 3.0
_LIGHT_MESSAGE: Final = 3.0  # its one step over the links of the full model
_SHRED_CROSSING: Final = 4.0  # in several flights, over links that it shares with other shreds
_BATCHED_DELIVERY: Final = 0.3
_PROGRAM_DELIVERY: Final = 30.0
_SCHEDULED: Final = 4.0  # an average event in the clock of a large rerun
_SATELLITE: Final = 3.0
_ROUTE_PER_SATELLITE: Final = 0.05

_PIECE_BYTES: Final = 30_000
"""The usual size of the pieces in which a transport's data crosses a link."""
_PIPELINE: Final = 3.0
"""Up to this many blocks in flight follow each other, as in HotStuff. More are made side by side, as in a DAG."""


class CrossCheckPlan(msgspec.Struct, frozen=True, kw_only=True):
    """The reruns for one scenario. A worker of a study needs nothing else of the run."""

    parts: Sequence[Part] = ()
    skipped: str | None = None
    too_costly: bool = False
    numbers: Mapping[str, float] = {}
    """The numbers of the run's result, by dotted key."""
    block_metric: str = FINALITY
    client_metric: str | None = None
    forks: bool = False
    blocks: int = 0
    has_losses: bool = False
    """True if the run reports what each of several host groups loses."""
    compares_tables: bool = False
    """True if each rerun also sends `TABLE_SAMPLES`."""
    width: int = 1
    """The number of blocks that are made side by side."""
    events: float = 0.0
    """The estimated cost."""
    most_events: float = 0.0
    """The number of events in the clock at which the reruns are given up."""
    is_forced: bool = False
    """True if the user has asked for the reruns, so that they may write the files of the user's code."""

    def without_reruns(self) -> CrossCheck:
        return CrossCheck(skipped=self.skipped, too_costly=self.too_costly)


class RerunCosts(NamedTuple):
    start: float
    """The cost of building the network."""
    own_block: float
    full_block: float
    full_parts: Collection[Part]
    """The reruns whose blocks cost `full_block`."""

    def total(self, blocks: int, parts: Collection[Part]) -> float:
        """Return the cost of these reruns, and of the one that they compare with."""
        each = [self.own_block, *(self.full_block if part in self.full_parts else self.own_block for part in parts)]
        return len(each) * self.start + blocks * sum_in_order(each)


def spent_events(deliveries: float, *, batched: bool) -> float:
    """Return the cost of a run with this many deliveries, under a `batched` engine or the general one."""
    return deliveries * (_BATCHED_DELIVERY if batched else _DELIVERY)


def is_suspect(caveats: Iterable[RunCaveat]) -> bool:
    """Return True if a rule of thumb suspects that the lack of a transport or of queues has decided a run."""
    return any(each.kind in NETWORK_KINDS for each in caveats)


def restarts_often(scenario: Scenario, numbers: Mapping[str, float]) -> bool:
    """Return True if a run's counts make it suspect that slow start after idle has decided it."""
    restarts = _restarts(scenario, numbers)
    return restarts > 0 and restarts >= OFTEN * numbers["consensus.proposed_blocks"] * (_hosts(scenario) - 1)


def _restarts(scenario: Scenario, numbers: Mapping[str, float]) -> float:
    """Return the number of a run's messages that restarted in slow start; 0 if random loss decides their times."""
    restarts = numbers.get("network.transport.restarted_messages", 0)
    lost = numbers.get("network.transport.retransmitted_bytes", 0) / TransportRules().segment_bytes
    is_random = scenario.network.loss or any(0 < each.values.get("rate", 0) < 1 for each in scenario.active_faults)
    return 0 if is_random and lost >= LOSSY * restarts else restarts


def allowed_events(spent: float, *, suspect: bool) -> float:
    """Return what cross-checks may cost after runs that have cost `spent` events."""
    return max(SUSPECT_EVENTS, SUSPECT_SHARE * spent) if suspect else max(SHORT_EVENTS, SHARE_OF_RUN * spent)


def block_metric_of(scenario: Scenario) -> str:
    """Return the key of the time that reruns compare."""
    if not load_scenario_protocol(scenario).facts.forks:
        return FINALITY
    return PROPAGATION_TO_90 if scenario.real_chain is None else PROPAGATION_TO_50


def too_costly(events: float) -> CrossCheckPlan:
    """Return the plan that skips reruns which would cost `events`."""
    cost = format_duration(max(1, SUSPECT_S * events / SUSPECT_EVENTS), digits=1)
    reason = f"the reruns would take about {cost}; --cross-check makes them anyway"
    return CrossCheckPlan(skipped=reason, too_costly=True, events=events)


def is_typical(first_blocks_ms: float, run_ms: float) -> bool:
    return run_ms / TYPICAL_RATIO <= first_blocks_ms <= run_ms * TYPICAL_RATIO


def why_no_reruns(scenario: Scenario) -> str | None:
    if any(client.trace for client in scenario.client) or scenario.network.bookings or not has_connections(scenario):
        return "a few blocks cannot stand for a trace of transactions or of passes"
    return None


def blocks_per_s(numbers: Mapping[str, float]) -> float:
    return numbers["consensus.proposed_blocks"] / counted_s(numbers)


def plan_cross_check(
    scenario: Scenario, numbers: Mapping[str, float], allowed: float, *, suspect: bool = False, tuned: bool = True
) -> CrossCheckPlan | None:
    """Plan reruns that cost at most `allowed` events; None if the scenario has no simplification to check.

    `numbers` are those of the scenario's run. They are empty if its figures are unfit to be scaled. `tuned` also tries
    tuned TCP, where the reruns add a transport or the run's own has restarted in slow start.
    """
    parts = [each for each in _simplifications(scenario, numbers) if tuned or each != "tuned"]
    if not parts:
        return None
    forks, metric = load_scenario_protocol(scenario).facts.forks, block_metric_of(scenario)
    if not numbers.get(metric):
        return CrossCheckPlan(skipped="the run has no steady time to compare")
    if reason := why_no_reruns(scenario):
        return CrossCheckPlan(skipped=reason)
    width = 1 if forks else max(1, round(numbers[metric] / 1e3 * blocks_per_s(numbers) / _PIPELINE))
    costs = estimate_costs(scenario, numbers, suspect=suspect)
    choices = ([each for each in parts if each not in left_out] for left_out in ((), ("tuned",), ("tuned", "full")))
    affordable = next((each for each in choices if costs.total(width * LENGTHS[-1], each) <= allowed), [])
    wanted = TABLE_SAMPLES * _count_predicted_tables(scenario, numbers)
    skipping = too_costly(costs.total(width * LENGTHS[-1] + wanted, parts))
    if not affordable:
        return skipping
    samples = wanted if costs.total(width * LENGTHS[-1] + wanted, affordable) <= allowed else 0
    cheap = min(allowed, CHEAP_EVENTS)
    fitting = (each for each in LENGTHS if costs.total(width * each + samples, affordable) <= cheap)
    blocks = width * next(fitting, LENGTHS[-1])
    of_clients = (CONFIRMATION, TRANSACTION_LATENCY) if scenario.client and not forks else ()
    essential = {"full"} if scenario.network.transport.kind == "none" else {"full", "tuned"}
    is_cut = samples < wanted or any(each in essential and each not in affordable for each in parts)
    return CrossCheckPlan(
        parts=affordable,
        skipped=skipping.skipped if is_cut else None,
        too_costly=is_cut,
        numbers=numbers,
        block_metric=metric,
        client_metric=next((each for each in of_clients if each in numbers), None),
        forks=forks,
        blocks=blocks,
        has_losses=_has_losses(numbers, forks=forks),
        compares_tables=samples > 0,
        width=width,
        events=costs.total(blocks + samples, affordable),
        most_events=OVERRUN * max(SHORT_EVENTS, allowed / _SCHEDULED),
    )


def _simplifications(scenario: Scenario, numbers: Mapping[str, float]) -> list[Part]:
    network, found = scenario.network, list[Part](["tuned"] if _restarts(scenario, numbers) else [])
    if network.laboratory or not has_connections(scenario) or not uses_satellites(scenario):
        return found
    if network.transport.kind == "none":
        found += ["full", "tuned"]
    elif not has_queues(scenario):
        found.append("full")
    has_chosen = network.gsl_policy != "all" or ("network", "gsl_policy") in scenario._sources.written
    has_chosen |= any(station.antennas for station in scenario.ground_station)
    if not has_chosen and (has_hosts_on_stations(scenario) or has_clients_on_stations(scenario)):
        found.append("one_antenna")
    return found


def _has_losses(numbers: Mapping[str, float], *, forks: bool) -> bool:
    loss = ".stale_rate.of" if forks else ".missed_signatures.of"
    return sum(key.startswith("consensus.by_committee.") and key.endswith(loss) for key in numbers) > 1


def _count_predicted_tables(scenario: Scenario, numbers: Mapping[str, float]) -> int:
    """Return the number of host groups whose predicted stale rates a rerun should compare.

    A single table's rate follows the mean delay. A few blocks cannot show what a fault or a lost contact costs.
    """
    keys = [key for key in numbers if key.startswith("consensus.by_committee.")]
    count = sum(key.endswith(".stale_rate.predicted") for key in keys)
    is_steady = not scenario.active_faults and not any(key.endswith(".out_of_contact") for key in keys)
    return count if count > 1 and is_steady else 0


def _hosts(scenario: Scenario) -> int:
    return Places(scenario).candidates


def estimate_costs(scenario: Scenario, numbers: Mapping[str, float], *, suspect: bool) -> RerunCosts:
    """Estimate what reruns cost. A run that is not `suspect` must not get slow, so no message counts as light there."""
    satellites = sum(map(Places(scenario).satellites, scenario.shell))
    delivery = _DELIVERY if command_of(scenario.consensus.protocol) is None else _PROGRAM_DELIVERY
    deliveries = numbers["engine.deliveries"] * counted_s(numbers) / numbers["engine.virtual_s"]
    crossings, size_bytes = numbers.get("network.link_transmissions"), numbers.get("network.link_bytes")
    if not (crossings and size_bytes):  # large runs do not count them
        hops = satellites**0.5 / 3  # a shell resembles a square grid
        crossings, size_bytes = hops * deliveries, hops * numbers["network.bytes"]
    blocks = numbers["consensus.proposed_blocks"]
    handlers = delivery * deliveries / blocks
    bursts = handlers + _CROSSING * size_bytes / _PIECE_BYTES / blocks
    exact = full = bursts + _CROSSING * crossings / blocks
    if suspect and scenario.network.dissemination == "shreds":
        full = bursts + _SHRED_CROSSING * crossings / blocks
    elif suspect:
        full = bursts + _LIGHT_MESSAGE * deliveries / blocks
    own = full if has_shortcuts(scenario) else exact if has_queues(scenario) else handlers
    full_parts: list[Part] = ["full", "tuned"] if scenario.network.transport.kind == "none" else ["full"]
    return RerunCosts(satellites * (_SATELLITE + _ROUTE_PER_SATELLITE * _hosts(scenario)), own, full, full_parts)
