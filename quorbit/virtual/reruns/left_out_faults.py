"""Judges the faults that the reruns of the search for a limit leave out, because they did not last.

Such a fault is harmless if the chain breaks down just as badly without it. Otherwise it may be what has made the run
slower than its reruns.
"""

from quorbit.diagnosis.timeout_advice import DROPS_OF_FAULTS
from quorbit.measure.stalls import Period
from quorbit.result.model import Result
from quorbit.result.run_stalls import find_harmful_faults, find_stalling_faults
from quorbit.virtual.reruns.limit_suspects import find_lasting_faults
lazy from quorbit.virtual.reruns.lifted_reruns import LiftedBlocks


def find_harmless_faults(result: Result, baseline: LiftedBlocks, wanted_blocks: int) -> list[int]:
    """Return the numbers of the faults that the `baseline` leaves out, if its chain does no better than the run's."""
    run = result.consensus
    has_as_many_timeouts = 0 < run.view_changes <= baseline.timeouts
    # A rerun ends once it has the wanted blocks, so it cannot be compared with a run that made more.
    has_no_more_blocks = baseline.finished <= run.committed_blocks < wanted_blocks
    if not (has_as_many_timeouts and has_no_more_blocks):
        return []
    lasting = find_lasting_faults(result)
    single = (number for number, fault in enumerate(result.scenario.fault) if fault.every_s is None)
    return [number for number in single if number not in lasting]


def is_disturbed(result: Result, harmless: list[int]) -> bool:
    """Return True if something that the reruns lack may have slowed the run: missing routes, or a harmful fault."""
    if result.network.drops.keys() - {"loss", "buffer_full", *DROPS_OF_FAULTS}:
        return True
    last = Period.of_seconds((result.outcome.at_s or 0.0, result.engine.virtual_s))
    if result.outcome.is_interrupted:
        faults = find_stalling_faults(result, last, since_ns=0)
    else:
        faults = find_harmful_faults(result, 0, last.end_ns)
    known = [result.faults[number] for number in (*find_lasting_faults(result), *harmless)]
    return any(each not in known for each in faults)
