"""Builds the configuration that the launcher sends to each replica of a run on real nodes."""

from collections.abc import Collection, Iterator
from copy import replace

from quorbit.consensus.replica import Dag
from quorbit.consensus.types import ReplicaId
from quorbit.launch.client_traffic import client_configs
from quorbit.network.arrays import AFTER_ANY_RUN_NS
from quorbit.network.spreading.gossip import GossipRules
from quorbit.node.process.node_config import NodeConfig, node_config_for
from quorbit.node.process.node_gossip import GossipConfig
from quorbit.node.run_config import RunConfig
from quorbit.world.changing_peers import peer_mesh_of
from quorbit.world.load_takers import LoadTakers
from quorbit.world.run_settings import Setup


def node_configs(
    setup: Setup,
    members: tuple[bytes, ...],
    time_scale: float,
    simulated: Collection[int],
    *,
    watched: bool = False,
    external_broker: bool = False,
    period_ns: tuple[int, int] | None = None,
) -> Iterator[NodeConfig]:
    """Yield the configuration that the launcher sends to each replica, in replica order.

    - `members`: the public keys of all replicas.
    - `simulated`: the replicas whose crashes are simulated, without killing their process.
    - `watched`: True if replicas should report their blocks every second, for a live view.
    - `external_broker`: True if the user runs the broker.
    - `period_ns`: if given, only the network delays of this (begin, end) period are included.
    """
    network, rules, gossip = setup.world.network, setup.messaging, None
    mqtt = setup.scenario.mqtt
    budget_ns = round(min(mqtt.lateness_budget_ms * 1e6, AFTER_ANY_RUN_NS))
    forecast = None if setup.forecaster is None else setup.forecaster.table
    if isinstance(rules.spreading, GossipRules):
        peers = [list(some) for some in rules.peers()]
        gossip = GossipConfig(replace(rules.spreading, peers_file=None), peers, rules.validation_ns)
    begin_ns, end_ns = period_ns or (0, setup.config.duration_ns)
    mesh = peer_mesh_of(setup, end_ns)
    changes = [] if mesh is None else list(mesh.changes(begin_ns, end_ns))
    run_config = _with_takers(setup)
    for i, clients in enumerate(client_configs(setup)):
        if gossip is not None:
            own = tuple(change for change in changes if change.host == i or change is changes[0])
            gossip = replace(gossip, changes=own)
        timetable = network.timetable(i, period_ns)
        if setup.config.conditions.transport is not None:
            timetable = timetable.for_connections(network.delays, i)
        config = node_config_for(
            ReplicaId(i),
            run_config,
            timetable,
            members,
            setup.down[i],
            time_scale,
            watched=watched,
            simulates_crashes=i in simulated,
            gossip=gossip,
            clients=clients,
        )
        yield replace(
            config,
            wall_clock=mqtt.clock == "wall",
            lateness_budget_ns=budget_ns,
            forecast=forecast,
            delays_until_ns=None if period_ns is None else end_ns,
            external_broker=external_broker,
        )


def _with_takers(setup: Setup) -> RunConfig:
    config = setup.config
    if setup.submissions is None and config.transactions_per_s and isinstance(setup.facts.shape, Dag):
        return replace(config, takers=LoadTakers(setup).list_all())
    return config
