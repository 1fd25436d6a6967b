"""Warns of faults that changed nothing, or that may have missed the leader."""

from collections.abc import Iterator, Sequence

lazy from pyarrow import Table

from quorbit.measure.block_log import BlockLog
from quorbit.run_warnings import Kind, RunWarning
from quorbit.scenario.fault_kinds import FAULTS, harm_of
from quorbit.scenario.quantities import seconds
from quorbit.world.fault_effects import FaultEffect
from quorbit.world.first_leader import takes_down_only
from quorbit.world.run_settings import Setup
lazy from quorbit.node.external.protocol import why_inapplicable


def idle_fault_warnings(setup: Setup, begun: Sequence[FaultEffect], *, too_short: bool = False) -> Iterator[RunWarning]:
    """Yield a warning for each fault that began but had no effect on the run.

    `too_short` says that a caveat already names the recurring faults that the run has missed.
    """
    rerouted = {each.targets for each in setup.world.faults if each.avoid_after_s is not None}
    may_strike_later = too_short or setup.scenario.at_s is not None
    for attack in dict.fromkeys(fault.behaviour for fault in begun if fault.stray_timers):
        yield RunWarning(
            Kind.NO_EFFECT,
            str(attack),
            f"the attack {attack} returned a SetTimer of its own, but an attack has no on_timer; "
            "hold messages back with later(), or compare now_ns with a time",
        )
    for fault in begun:
        if fault.of_dish or fault.stray_timers or (fault.struck_ns == () and may_strike_later):
            continue
        if fault.struck_ns == ():
            yield RunWarning(Kind.IDLE_FAULT, fault.name, f"fault {fault.name} changed nothing: it affected no target")
        elif not fault.count and harm_of(fault.kind, fault.target) == "relays":
            # The outage that follows `avoid_after_s` may have changed the run.
            what = "dropped no message" if fault.target in rerouted else "changed nothing"
            which = "messages" if fault.rate in (None, 1) else f"a share of {fault.rate:g} of the messages"
            yield RunWarning(
                Kind.IDLE_FAULT,
                fault.name,
                f"fault {fault.name} {what}: it drops only {which} whose route passes through it",
            )
        elif not fault.count and fault.rate not in (None, 1):
            undrawn = f"no message was drawn at its rate of {fault.rate:g}; raise the rate, or run for longer"
            yield RunWarning(Kind.IDLE_FAULT, fault.name, f"fault {fault.name} changed nothing: {undrawn}")
        elif not fault.count and FAULTS[fault.kind].harms == "messages":
            yield RunWarning(
                Kind.IDLE_FAULT,
                fault.name,
                f"fault {fault.name} changed nothing: it met no message while it was active",
            )
        elif not fault.count and fault.behaviour and (why := why_inapplicable(fault.behaviour, setup.protocol)):
            yield RunWarning(
                Kind.IDLE_FAULT, fault.name, f"fault {fault.name} is not applicable and changed nothing: {why}"
            )
        elif not fault.count and FAULTS[fault.kind].stops_nodes and not fault.mistake:
            yield RunWarning(
                Kind.IDLE_FAULT,
                fault.name,
                f"fault {fault.name} changed nothing: its target was down because of another fault",
            )
        elif not fault.count and not fault.mistake:
            yield RunWarning(
                Kind.IDLE_FAULT,
                fault.name,
                f"fault {fault.name} changed nothing: there were no {fault.unit} while it was active",
            )


def earlier_fault_warning(setup: Setup, block_log: BlockLog) -> Iterator[RunWarning]:
    """Warn in a window if its leader is stable, and a fault before the window may have replaced that leader."""
    scenario = setup.scenario
    is_stable = setup.config.keeps_leader or (setup.facts.has_leaders and block_log.has_stable_leader)
    recurring = (each for each in scenario.active_faults if each.recurs and not each.of_dish)
    earlier = [each for each in recurring if each.begin_s < scenario.flown_s]
    if not (is_stable and earlier):
        return
    is_followed = all(takes_down_only(setup.world, each) for each in earlier)
    if not is_followed or not setup.first_leader.is_that_of_flight(setup.config.first_leader):
        yield RunWarning(
            Kind.MISSED_LEADER,
            "at_s",
            "this window keeps one leader, but in a whole run a fault before it may have brought another, or a stall;"
            " a study with --over leader,chance draws other leaders",
        )


def missed_leader_warnings(setup: Setup, blocks: Table, reached_ns: int) -> Iterator[RunWarning]:
    """Warn if the chain had another leader before a fault on the leader than in the trial run, as it may in real time.

    `blocks` is the result's table.
    """
    for number, leader in setup.world.leaders.items():
        begin_ns = seconds(setup.scenario.fault[number].begin_s)
        if leader.replica is None or leader.previous is None or begin_ns >= reached_ns:
            continue
        earlier = blocks["proposer"].to_numpy()[blocks["proposed_ns"].to_numpy() < begin_ns]
        if len(earlier) and earlier[-1] != leader.previous:
            yield RunWarning(
                Kind.MISSED_LEADER,
                f"fault[{number}]",
                f"fault[{number}] may have missed the leader: a simulation chose replica {leader.replica}, but the last"
                f" block before the fault was replica {leader.previous}'s there, and replica {earlier[-1]}'s here;"
                " --clock stepped hits the leader exactly",
            )
