"""Decides whether a run's own blocks or sample blocks give its estimated stale rates, and says what these lack.

No run loses the estimate from its own blocks for what they met, since a study would then average only the lucky runs.
"""

from copy import replace

import numpy as np

from quorbit.bounds.contact_gaps import find_cut_off_miners, list_probes_ns
from quorbit.bounds.fork_estimates import why_no_estimate
from quorbit.consensus.protocols.longest_chain import LongestChainParameters
from quorbit.diagnosis.run_length import find_missed_gaps, span_of_gaps_s
from quorbit.measure.stale_shares import ENOUGH_STALE
from quorbit.result.model import Result
from quorbit.run_warnings import Kind, RunWarning
from quorbit.virtual.reruns.sample_monitor import SampleMonitor, SamplesStoppedError
from quorbit.world.host_strata import has_rare_miners, rarest_share
from quorbit.world.run_settings import Setup
lazy from quorbit.virtual.reruns.sample_blocks import NoEstimateError, count_planned, with_estimates, with_sampled_rates


def with_predicted_losses(result: Result, setup: Setup, monitor: SampleMonitor) -> Result:
    """Return `result` with the rates of sample blocks, if its scenario asks for them or its own blocks are too few.

    If they are interrupted, the result is partial, and has no estimates.
    """
    if not setup.facts.reverts:
        return result
    own, by_group = result.consensus, _asks_for_prediction(setup)
    has_estimate = own.stale_rate.estimated is not None
    is_short = has_estimate and has_rare_miners(setup, own.proposed_blocks)
    if result.partial and (is_short or (by_group and not has_estimate)):
        return _without_estimate(result, "the run was stopped before its sample blocks")
    if not has_estimate and not (by_group and own.committed_blocks):
        return _without_estimate(result, ("" if by_group else why_no_estimate(setup)) or "the run has too few blocks")
    if result.partial:
        return result
    try:
        if has_estimate:
            result = _with_gaps(result, setup, monitor)
        # Samples of gaps take a simulated day, which only a scenario that asks for them should pay.
        if by_group or (is_short and not result.consensus.unsampled_gaps):
            result = with_sampled_rates(result, setup, monitor, by_group=by_group)
    except SamplesStoppedError:
        return _as_interrupted(result, by_group=by_group)
    except NoEstimateError as error:
        result = _with_refusal(result, error, by_group=by_group)
        if is_short:
            expected = own.proposed_blocks * rarest_share(setup)
            result = replace(result, consensus=replace(result.consensus, rare_miner_blocks=expected))
    return _with_missed_gaps(result, setup)


def count_samples(setup: Setup) -> int:
    """Estimate the number of sample blocks that follow a run."""
    if _asks_for_prediction(setup):
        return count_planned(setup, by_group=True)
    if why_no_estimate(setup):
        return 0
    blocks = setup.scenario.duration_s / setup.config.parameters_of(0, setup.protocol).block_interval_s
    return count_planned(setup, by_group=False) if has_rare_miners(setup, blocks) else 0


def _asks_for_prediction(setup: Setup) -> bool:
    if not issubclass(setup.protocol.Parameters, LongestChainParameters) or setup.config.adversaries:
        return False
    parameters = setup.config.parameters_of(0, setup.protocol)
    named = any(table.name or table.parameters for table in setup.scenario.committee)
    return bool(named or parameters.build_ms or parameters.slot_ms)


def _with_gaps(result: Result, setup: Setup, monitor: SampleMonitor) -> Result:
    """Record the miners that lose contact, whether or not the run has met their gaps."""
    world, weights = setup.world.without_outages(), np.array(setup.committee.weights)
    times_ns = list_probes_ns(world, result.blocks, result.arrivals, span_of_gaps_s(setup))
    cut_off = find_cut_off_miners(world, weights / weights.sum(), monitor.checking(times_ns))
    return replace(result, consensus=replace(result.consensus, unsampled_gaps=int(cut_off.sum()) or None))


def _with_missed_gaps(result: Result, setup: Setup) -> Result:
    if not result.consensus.unsampled_gaps or (caveat := find_missed_gaps(setup)) is None:
        return result
    return replace(result, warnings=[*result.warnings, caveat.warning], caveats=[*(result.caveats or ()), caveat])


def _without_estimate(result: Result, why: str) -> Result:
    return with_estimates(replace(result, consensus=replace(result.consensus, why_not_estimated=why)), None, None)


def _with_refusal(result: Result, error: NoEstimateError, *, by_group: bool) -> Result:
    """Add a warning that says why sample blocks give no estimate. A run that has counted enough needs no remedy."""
    rate = result.consensus.stale_rate
    if by_group:
        subject = "no host group's stale rate is estimated"
    elif rate.estimated is None:
        subject = "the stale rate is not estimated"
    else:
        subject = "some miners differ and find few blocks, so the stale rate is only roughly estimated"
    needs_remedy = error.remedy and rate.count < ENOUGH_STALE
    sentence = f"{subject}: {error}; {error.remedy}" if needs_remedy else f"{subject}: {error}"
    return replace(result, warnings=[*result.warnings, RunWarning(Kind.NOT_MEASURED, "stale rate", sentence)])


def _as_interrupted(result: Result, *, by_group: bool) -> Result:
    error = NoEstimateError("the run was stopped after its own blocks, during the sample blocks", remedy="")
    refused = _with_refusal(with_estimates(result, None, None), error, by_group=by_group)
    return replace(refused, partial=True)
