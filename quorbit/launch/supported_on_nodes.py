"""The features that real nodes support, and the check that a scenario uses no others."""

from typing import Final

from quorbit.scenario import Scenario
from quorbit.scenario.features import IN_SECONDS, Feature, features_of
from quorbit.scenario.merge.default_length import with_default_seconds
from quorbit.scenario.merge.default_network import without_queues
from quorbit.scenario.mistakes import Mistake
from quorbit.scenario.unused.missing_load import refuse_missing_load
from quorbit.world.client_settings import refuse_external_application
from quorbit.world.resource_estimate import check_needs

SUPPORTS: Final = frozenset(
    {
        Feature.CONTACT_PLAN,
        *(Feature.ROUTED_DELAYS, Feature.RANDOM_DELAYS, Feature.INTERNET, Feature.ACCESS_JITTER),
        *(Feature.STORE_AND_FORWARD, Feature.MESSAGE_LOSS, Feature.TRANSPORT, Feature.LANES),
        *(Feature.CLIENTS, Feature.APPLICATION, Feature.GOSSIP, Feature.GOSSIP_PUSH, Feature.GOSSIP_TIMERS),
        *(Feature.SIGNATURE_TIME, Feature.PAYLOAD_TIME, Feature.UNEQUAL_CPUS, Feature.RECENT_VOTERS),
        Feature.KEPT_LEADER,
        *(Feature.CRASHES, Feature.NETWORK_FAULTS, Feature.BYZANTINE, Feature.TWINS_SCHEDULE),
        *(Feature.EPOCHS, Feature.FOLLOWERS, Feature.BLACKHOLES, Feature.UNEQUAL_PARAMETERS),
    }
)
"""The features that real nodes support. A node must compute a message's due time when sending, from its own traffic
alone."""

MAX_BLOCK_BYTES: Final = 2_000_000
"""The largest block with content. An answer to a fetch has up to 8 MB plus one block, and must fit into a frame."""

_REMEDIES: Final = {
    "duration_blocks": IN_SECONDS,
    "network.model": 'use "latency"',
    "network.dissemination": 'use "unicast" or "gossip"',
    "network.compact.enabled": "set it to false, so that blocks travel whole",
    "fault.kind": "remove this fault",
    "fault.target": 'put "replicas/" before both ends, to lose only the messages between the hosts there',
}


def in_real_time(scenario: Scenario) -> Scenario:
    """Return a scenario with the defaults of nodes in real time, which have no queues and count no blocks."""
    return with_default_seconds(without_queues(scenario))


def needs_stepping(scenario: Scenario) -> str | None:
    """Return the part of a scenario that nodes support only with the stepped clock, or None if it has none."""
    if unsupported := features_of(in_real_time(scenario)).outside(SUPPORTS):
        return str(unsupported[0])
    if scenario.application is not None and scenario.workload.block_max_bytes > MAX_BLOCK_BYTES:
        return f"an application's blocks of over {MAX_BLOCK_BYTES:,} bytes"
    return None


def check_for_nodes(scenario: Scenario, *, served: bool = False) -> None:
    """Raise `ScenarioError` for features that real-time nodes do not support, and for runs that are too large.

    `served` is True for the nodes of `quorbit serve`.
    """
    if not served:
        refuse_external_application(scenario)
        refuse_missing_load(scenario)
    mistakes = []
    if scenario.mqtt.clock == "stepped":
        why = "a served chain answers its clients" if served else "nodes on Dask or started by hand run"
        mistakes.append(Mistake(("mqtt", "clock"), f'{why} in real time; use "model" or "wall"', "stepped"))
    # The crossings of a blackhole are computed in advance, and a served chain has no end.
    for use in features_of(scenario).outside(SUPPORTS - {Feature.BLACKHOLES} if served else SUPPORTS):
        remedy = _REMEDIES.get(use.name, "remove this key")
        if use.feature is Feature.FULL_NETWORK:  # nodes have transports, but no queues
            remedy += f' with network.transport.kind = "{scenario.network.transport.kind}"'
        where = "cannot be served" if use.feature in SUPPORTS else "exists in virtual time only"
        mistakes.append(use.refusal(f"{where}; {'' if served else 'use --clock stepped, or '}{remedy}"))
    if (scenario.consensus.epochs or scenario.follower) and served:
        key = ("consensus", "epochs") if scenario.consensus.epochs else ("follower",)
        text = "cannot be served, because each served replica must vote all the time; remove it, or use quorbit run"
        mistakes.append(Mistake(key, text))
    if scenario.application is not None and (size := scenario.workload.block_max_bytes) > MAX_BLOCK_BYTES:
        text = f"must be at most {MAX_BLOCK_BYTES:,} with an [application] on real nodes, which send blocks' content"
        mistakes.append(Mistake(("workload", "block_max_bytes"), text, size))
    if scenario.application is not None and scenario.application.is_external and scenario.mqtt.time_scale == "auto":
        text = "needs a trial run in virtual time, which an ABCI application cannot join; give a number"
        mistakes.append(Mistake(("mqtt", "time_scale"), text, "auto"))
    if mistakes:
        raise scenario.error(mistakes)
    check_needs(scenario, on_nodes=True)
