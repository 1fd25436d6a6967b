"""Warns if Tendermint's timer for lost votes, which CometBFT does not have, may decide the recovery from a fault."""

from bisect import bisect_left
from collections.abc import Iterator, Sequence

from quorbit.consensus.protocols.tendermint import REPEAT, TendermintParameters, Timeouts
from quorbit.network.traffic_statistics import NetworkUsage
from quorbit.run_warnings import Kind, RunWarning
from quorbit.scenario.fault_kinds import FAULTS, Crash
from quorbit.scenario.quantities import seconds
from quorbit.time_units import format_duration
from quorbit.world.fault_effects import FaultEffect
from quorbit.world.run_settings import Setup, view_ns_of
lazy from quorbit.measure.metrics import BlockMetrics


def resend_warning(
    setup: Setup, metrics: BlockMetrics, effects: Sequence[FaultEffect], carried: NetworkUsage
) -> Iterator[RunWarning]:
    """Yield a warning if a round lost messages, outlasted both a fault and the timer, and then ended.

    A round that lasts to the end of the run may lack a quorum, and has no recovery to explain.
    """
    own, delta_ns = setup.config.parameters_of(0, setup.protocol), setup.config.delta_ns
    if not isinstance(own, TendermintParameters):
        return
    resend_ns = Timeouts(own, view_ns_of(setup.scenario, setup.facts), delta_ns).of(REPEAT, 0)
    steps_ns = sorted([0, *metrics.final_ns[1].tolist(), *metrics.block_log.view_changes_ns.values()])
    ends = [*_ends_of_losses(effects), *_restarts_without_votes(setup, own, steps_ns)]
    for at_ns, kind in sorted(ends, reverse=True):
        step = bisect_left(steps_ns, at_ns)
        if not 0 < step < len(steps_ns):
            continue
        begin_ns, end_ns = steps_ns[step - 1], steps_ns[step]
        is_slow = end_ns - begin_ns > resend_ns and at_ns < end_ns - delta_ns
        is_restart = FAULTS[kind].stops_nodes
        if is_slow and (is_restart or _has_lost(carried, begin_ns, end_ns)):
            yield RunWarning(
                Kind.TIMEOUT,
                "consensus.delta_ms",
                f"a timer may decide the recovery from the {kind} fault: replicas resend lost votes only after a"
                f" round's timeouts plus 4 × consensus.delta_ms, at first {format_duration(resend_ns / 1e9)};"
                " CometBFT sends them as soon as a peer connects",
            )
            return


def _has_lost(carried: NetworkUsage, begin_ns: int, end_ns: int) -> bool:
    """Return True if the network lost messages. A transport does so only when a connection gives up in this period."""
    if carried.transport is None:
        return any(carried.drops.values())
    return any(begin_ns < at_ns < end_ns for at_ns in carried.transport.silences.gave_up_ns)


def _ends_of_losses(effects: Sequence[FaultEffect]) -> Iterator[tuple[int, str]]:
    """Yield (time in ns, kind) for each end of a fault that can lose the votes of running replicas."""
    for effect in effects:
        kind = FAULTS[effect.kind]
        if effect.count and not effect.of_dish and kind.loses and not kind.stops_nodes:
            ends_ns = [end_ns for _, end_ns in effect.struck_ns or ()] or map(seconds, effect.window_s[1:])
            yield from ((end_ns, effect.kind) for end_ns in ends_ns)


def _restarts_without_votes(setup: Setup, own: TendermintParameters, steps_ns: list[int]) -> Iterator[tuple[int, str]]:
    """Yield (time in ns, kind) for each restart that may not fetch its votes. Rounds change at `steps_ns`.

    A replica that never ran does not fetch, and peers may ignore a second request in one round.
    """
    for downtimes in setup.down:
        previous = None
        for down_ns, up_ns in downtimes:
            if up_ns is None:
                break
            step = bisect_left(steps_ns, up_ns)
            if not own.fetch_on_restart or down_ns == 0 or step == previous:
                yield up_ns, Crash.name
            previous = step
