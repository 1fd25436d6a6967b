"""Check that a scenario can be emulated, before any program starts."""

import os
import shutil
from typing import Final

from quorbit.scenario import Scenario
from quorbit.scenario.checks.programs import check_program
from quorbit.scenario.features import IN_SECONDS, Feature, features_of
from quorbit.scenario.mistakes import ABSENT, Mistake
from quorbit.scenario.models import LEADER
from quorbit.scenario.name_lookup import Places
from quorbit.world.resource_estimate import check_needs
lazy from quorbit.world.build import World

SUPPORTS: Final = frozenset(
    {
        *(Feature.CONTACT_PLAN, Feature.FULL_NETWORK, Feature.TRANSPORT, Feature.DATAGRAMS),
        *(Feature.ROUTED_DELAYS, Feature.QUEUED_LINKS, Feature.RANDOM_DELAYS, Feature.INTERNET, Feature.ACCESS_JITTER),
        *(Feature.MESSAGE_LOSS, Feature.CRASHES, Feature.NETWORK_FAULTS, Feature.DUPLICATES),
    }
)
"""Features that act on the programs and their packets."""
UP_TO_PROGRAMS: Final = frozenset(
    {
        *(Feature.SIGNATURE_TIME, Feature.PAYLOAD_TIME, Feature.UNEQUAL_CPUS, Feature.UNEQUAL_PARAMETERS),
        *(Feature.RECENT_VOTERS, Feature.KEPT_LEADER, Feature.CLIENTS, Feature.BATCHES),
        *(Feature.MULTICAST, Feature.FLOODING, Feature.GOSSIP, Feature.GOSSIP_PUSH, Feature.GOSSIP_TIMERS),
        *(Feature.SHREDS, Feature.COMPACT_BLOCKS, Feature.LANES),
    }
)
"""Features of simulated replicas, which a program has or lacks by itself; see `keys_left_to_programs`."""

_REFUSALS: Final = {
    Feature.BLOCK_COUNT: f"Quorbit cannot count the blocks of real programs: {IN_SECONDS}",
    Feature.BYZANTINE: "real programs cannot be made to misbehave: use another kind",
    Feature.BLACKHOLES: "quorbit emulate does not support traffic dropped in transit: use an outage, or loss at hosts",
    Feature.STORE_AND_FORWARD: (
        "real programs give up long before a contact comes: leave it out, or run a protocol with --bus mqtt"
    ),
}


def check_for_emulation(scenario: Scenario) -> None:
    """Raise `ScenarioError` for unsupported features, commands that are not installed, or too little memory."""
    mistakes = []
    if not scenario.program:
        mistakes.append(
            Mistake(("program",), "missing; say what to run, as in quorbit emulate SCENARIO -- ping", ABSENT)
        )
    for use in features_of(scenario).outside(SUPPORTS | UP_TO_PROGRAMS):
        text = _REFUSALS.get(use.feature, f"quorbit emulate does not support {use.feature.value}: remove this key")
        mistakes.append(use.refusal(text))
    for number, fault in enumerate(scenario.fault):
        if fault.is_on_leader:
            text = "Quorbit cannot tell which of the real programs leads: name a replica, such as replica/0"
            mistakes.append(Mistake(("fault", number, "target"), text, LEADER))
    for number, program in enumerate(scenario.program):
        mistakes += check_program(Places(scenario), program, ("program", number))  # a command line may have given it
        path = program.environment.get("PATH", os.environ.get("PATH"))
        for name, how in program.install.items():
            if shutil.which(name, path=path) is None:
                mistakes.append(Mistake(("program", number, "install", name), f"is not installed here: {how}", ABSENT))
    if mistakes:
        raise scenario.error(mistakes)
    check_needs(scenario, on_nodes=True)


def check_members_run(world: World) -> None:
    """Raise `ScenarioError` if a program would never run because its `at` key matches no emulated host."""
    mistakes = [
        Mistake(("program", number, "at"), "no member is there, and programs run at members", program.at)
        for number, program in enumerate(world.scenario.program)
        if not world.target(program.targets).replicas
    ]
    if mistakes:
        raise world.scenario.error(mistakes)
