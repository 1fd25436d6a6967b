"""Assumptions about the protocol's timers: its pacing, and Δ with the timeouts."""

from collections.abc import Mapping
from functools import partial
from typing import Final

import msgspec

from quorbit.consensus.key_roles import Varied, list_parameters
from quorbit.consensus.pace import USUAL_NAMES, units_per_s
from quorbit.consensus.pacemaker import ViewTimer
from quorbit.consensus.replica import Checkpoints, Lockstep, Lottery, Replica, TwoPaths
from quorbit.scenario.assumptions.alternatives import Alternative, Assumption, has_connections, loaded_protocol
from quorbit.scenario.merge.derived_delta import lengthened_delta_ms
from quorbit.scenario.merge.key_sources import is_default
from quorbit.scenario.merge.origin import DELTA
from quorbit.scenario.models import Scenario
from quorbit.scenario.quantities import milliseconds
from quorbit.scenario.shared_parameters import keys_of_parameter, shared_parameters
from quorbit.time_units import format_duration

DELTA_MARGIN: Final = 1.5
"""A Δ that fits is this many times the delays of a broadcast, without transmission times."""
ALREADY_FITS: Final = 1.25
"""Timeouts fit already unless they are this many times as long as those that fit."""
_PARAMETERS: Final = "consensus.parameters"
_PACE_MS: Final = 400
_BUILD_MS: Final = 300
_TIMING_GAMES: Final = "Ethereum's proposers wait for better bids, and choose for how long."


def pacing(scenario: Scenario) -> Assumption | None:
    protocol = loaded_protocol(scenario)
    values = _find_times(scenario, protocol, "Pacing")
    paced = {key: value for key, value in values.items() if value}
    if not paced and not (values and has_connections(scenario)):  # passes set the pace
        return None
    shape, key = protocol and protocol.facts.shape, f"{_PARAMETERS}.{next(iter(paced or values))}"
    told = _describe(paced)
    has_no_votes = protocol is not None and protocol.facts.reverts
    needs_interval = has_no_votes or isinstance(shape, TwoPaths | Checkpoints)
    if not paced:
        timed = isinstance(shape, Lockstep | TwoPaths | Checkpoints)
        text = f"No block interval is set, so {'Δ sets the pace' if timed else 'blocks come as soon as they can'}."
        per_ms = units_per_s(key) / 1e3
        setting = f"{key}={_PACE_MS * per_ms:.10g}"
        other = Alternative(f"a pace of {_PACE_MS} ms", [setting], "Solana's slots before SIMD-0525.")
        if not timed and 0 < (most_ms := _first_timeout_ms(scenario, protocol) / 2) < _PACE_MS:
            source = "A longer one would need longer timers."
            other = Alternative("a pace of half the timeout", [f"{key}={most_ms * per_ms:.6g}"], source)
    elif needs_interval:
        text = f"Blocks are made at {'random, with a mean of' if isinstance(shape, Lottery) else 'a pace of'} {told}."
        other = Alternative(
            "half the block interval", _scale(scenario, paced, 0.5), "A chain chooses its own interval."
        )
    else:
        text = f"Blocks are paced by {told}."
        other = Alternative("no pacing", _scale(scenario, paced, 0), "Blocks then come as soon as the protocol allows.")
    return Assumption(text, key, [other] if has_connections(scenario) else ())


def building(scenario: Scenario) -> Assumption | None:
    times = _find_times(scenario, loaded_protocol(scenario), "Building")
    if "publish_ms" in times:
        return _publishing(scenario, times["publish_ms"])
    build_ms, key = times.get("build_ms"), f"{_PARAMETERS}.build_ms"
    if build_ms is None:
        return None
    if not build_ms:
        source = "Fitted to the stale rates of real mining chains, as in the example bitcoin."
        other = Alternative(f"{_BUILD_MS} ms to build a block", [f"{key}={_BUILD_MS}"], source)
        return Assumption("A miner builds on a new block at once.", key, [other] if has_connections(scenario) else ())
    source = "The value of the example bitcoin is fitted. A real chain's may differ by more than is tried here."
    others = [
        Alternative(f"{name} the time to build a block", _scale(scenario, {"build_ms": build_ms}, factor), source)
        for name, factor in (("1.5 times", 1.5), ("two thirds of", 1 / 1.5))
    ]
    return Assumption(f"A block is published {build_ms:,.10g} ms after its parent was chosen.", key, others)


def _publishing(scenario: Scenario, publish_ms: float) -> Assumption:
    key = f"{_PARAMETERS}.publish_ms"
    if not publish_ms:
        later = Alternative("publishing after Δ/2", [f"{key}={scenario.consensus.delta_ms / 2:.6g}"], _TIMING_GAMES)
        return Assumption("A proposer publishes as its slot begins.", key, [later] if has_connections(scenario) else ())
    others = [
        Alternative(f"publishing 25 % {name}", _scale(scenario, {"publish_ms": publish_ms}, factor), _TIMING_GAMES)
        for name, factor in (("later", 1.25), ("sooner", 0.75))
    ]
    if isinstance(spread_ms := shared_parameters(scenario).get("publish_spread_ms"), int | float) and spread_ms:
        wider = _scale(scenario, {"publish_spread_ms": spread_ms}, 1.25)
        others.append(Alternative("25 % more spread in publishing", wider, _TIMING_GAMES))
    return Assumption(f"A proposer publishes {publish_ms:,.10g} ms into its slot, on average.", key, others)


def timeouts(scenario: Scenario) -> Assumption | None:
    consensus, protocol, key = scenario.consensus, loaded_protocol(scenario), "consensus.delta_ms"
    if protocol is not None and not protocol.facts.timeout_deltas:
        return None
    if not has_connections(scenario) and is_default(scenario, DELTA):
        return Assumption("Δ is the longest wait for a contact.", key)
    text = f"The protocol is given a delay bound of Δ = {_format_ms(consensus.delta_ms)}"
    own = {name: value for name, value in _find_times(scenario, protocol, "Timeouts").items() if value}
    if own:
        text += f", and has {_describe(own)}"
    elif timer_ms := _lengthened_timer_ms(scenario, protocol):
        text += f", and its view timer is {_format_ms(timer_ms)}, with room for the block interval"
    elif timeout_ms := _first_timeout_ms(scenario, protocol):
        text += f", and its first timeout is {_format_ms(timeout_ms)}"
    if protocol is None or not has_connections(scenario):
        return Assumption(f"{text}.", key)
    return Assumption(f"{text}.", key, fitted=partial(_fit_timeouts, scenario, protocol, own))


def _format_ms(length_ms: float) -> str:
    return f"{length_ms:,.10g} ms" if length_ms < 10_000 else format_duration(length_ms / 1e3)


def _fit_timeouts(
    scenario: Scenario, protocol: type[Replica], own: Mapping[str, float], slowest_ms: float
) -> Alternative:
    """Return timeouts that fit a slowest route of `slowest_ms`, or else longer ones. `own` are the protocol's own."""
    consensus, network = scenario.consensus, scenario.network
    broadcast_ms = network.delays_per_broadcast * slowest_ms + network.broadcast_wait_ms
    deltas, timeout_ms = protocol.facts.timeout_deltas or 1, consensus.timeout_ms
    # A view must outlast its leader's wait for the block interval, unless that interval is the view.
    pace_ms = _find_times(scenario, protocol, "Pacing").get("block_interval_ms", 0)
    least_ms = 0 if isinstance(protocol.facts.shape, Lockstep | TwoPaths) else 2 * pace_ms / deltas
    delta_ms = float(f"{max(DELTA_MARGIN * broadcast_ms, least_ms):.2g}")
    factor = deltas * delta_ms / _first_timeout_ms(scenario, protocol)
    name, source = "a Δ that fits the routes", f"{DELTA_MARGIN:g} times the delays of a broadcast on the slowest route."
    if not 0 < ALREADY_FITS * factor < 1 or lengthened_delta_ms(scenario):
        name, source = "twice Δ", "Chains set their timeouts with a wide margin."
        delta_ms, factor = 2 * consensus.delta_ms, 2
    view = [] if timeout_ms is None else [f"consensus.timeout_ms={factor * timeout_ms:.6g}"]
    return Alternative(name, [f"consensus.delta_ms={delta_ms:.10g}", *view, *_scale(scenario, own, factor)], source)


def _first_timeout_ms(scenario: Scenario, protocol: type[Replica] | None) -> float:
    """Return the timeout of the first view, or 0 if there is none or it is not known."""
    deltas = 0 if protocol is None else protocol.facts.timeout_deltas or 0
    return scenario.consensus.timeout_ms or deltas * scenario.consensus.delta_ms


def _lengthened_timer_ms(scenario: Scenario, protocol: type[Replica] | None) -> int:
    """Return the view timer if the block interval makes it longer than the timeout, or else 0."""
    if protocol is None or scenario.consensus.timeout_ms is not None:
        return 0
    parameters = msgspec.convert(shared_parameters(scenario), protocol.Parameters)
    deltas = protocol.facts_with(parameters).timeout_deltas or 0
    timer = ViewTimer.derive(protocol, parameters, milliseconds(scenario.consensus.delta_ms), deltas)
    return round(timer.length_ns / 1e6) if timer.extra_ns else 0


def _describe(parameters: Mapping[str, float]) -> str:
    return ", ".join(f"{name} = {value:.10g}" for name, value in parameters.items())


def _scale(scenario: Scenario, parameters: Mapping[str, float], factor: float) -> list[str]:
    return [
        f"{key}={factor * value:.6g}" for name, value in parameters.items() for key in keys_of_parameter(scenario, name)
    ]


def _find_times(scenario: Scenario, protocol: type[Replica] | None, topic: str) -> dict[str, float]:
    """Return the parameters that `topic` varies, with their values. Those without a role are known by their names."""
    written, usual = shared_parameters(scenario), USUAL_NAMES if topic == "Pacing" else ()
    found = {name: value for name, value in written.items() if name in usual}
    if protocol is not None:
        found = {
            each.name: written.get(each.name, each.default)
            for each in list_parameters(protocol.Parameters)
            if each.role == Varied(topic) or (each.role is None and each.name in usual)
        }
    return {name: value for name, value in found.items() if isinstance(value, int | float)}
