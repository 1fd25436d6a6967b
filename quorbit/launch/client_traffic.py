"""Simulates the clients of a run whose replicas are real processes.

Clients do not react to replicas, so they need no processes of their own. The simulator computes before the run when
each transaction will arrive. After the run, this module reconstructs what became of the transactions.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial

from quorbit.consensus.types import ReplicaId
from quorbit.network.arrays import IntArray
from quorbit.network.bus import VirtualBus
from quorbit.network.clock import VirtualClock
from quorbit.network.delivery.channel_stack import ChannelStack, channels
from quorbit.network.delivery.forwarding import Direct
from quorbit.node.applications.execution import TransactionGenerator
from quorbit.node.connection_lanes import TRANSACTIONS
from quorbit.node.process.node_clients import ARRIVAL, ClientConfig
from quorbit.node.process.node_counters import NodeCounters
from quorbit.node.process.trace_log import CarriedRecord, TraceRecord, TransactionRecord
from quorbit.node.trace_observers import Observer, Trace
from quorbit.node.transactions.client_intake import Intake, Transaction
from quorbit.node.transactions.client_mempools import Lanes
from quorbit.virtual.client_streams import build_clients, build_lanes
from quorbit.world.run_settings import Setup


@dataclass
class ClientTraffic(Observer):
    """The mempools and the clients' messages of a finished run on real nodes."""

    lanes: Lanes
    traces: dict[ReplicaId, list[TraceRecord]] = field(default_factory=lambda: defaultdict(list))
    """The messages of each client, by the client's number."""
    counters: NodeCounters = field(default_factory=NodeCounters)
    """The effects of network faults and of the transport on those messages."""
    delivered: int = 0
    """Number of transactions that a replica has recorded."""
    down: int = 0
    """Number of transactions that reached a replica while it was down."""

    def carried(
        self, now_ns: int, source: int, target: int | None, kind: str, size_bytes: int, due_ns: IntArray
    ) -> None:
        self.traces[ReplicaId(source)].append(CarriedRecord(now_ns, target, kind, size_bytes, tuple(due_ns.tolist())))


def client_configs(setup: Setup) -> list[ClientConfig | None]:
    """Precompute the clients' transactions, as one configuration per replica: None in a run without clients."""
    rules, n = setup.submissions, setup.hosts
    if rules is None:
        return [None] * n
    arrivals = [bytearray() for _ in range(n)]

    def arrive(intake: Intake, replica: int, transaction: Transaction, due_ns: int) -> None:
        number, size_bytes = transaction.recipe
        arrivals[replica] += ARRIVAL.pack(due_ns, transaction.submitted_ns, size_bytes, transaction.client, number)

    _simulate_clients(setup, build_lanes(rules, n), Trace([]), arrive, setup.config.duration_ns)
    settings = rules.mempool_max_bytes, rules.side_by_side, rules.share_interval_ns, rules.patience_ns
    return [ClientConfig(*settings, rules.censored_clients, bytes(each)) for each in arrivals]


def client_traffic(
    setup: Setup, traces: Mapping[ReplicaId, Sequence[TraceRecord]], until_ns: int
) -> ClientTraffic | None:
    """Reconstruct what happened to the clients' transactions in a finished run on real nodes, up to `until_ns`.

    The mempools are rebuilt from `traces`, the replicas' event logs. Returns None if the run has no clients.
    """
    rules = setup.submissions
    if rules is None:
        return None
    traffic = ClientTraffic(build_lanes(rules, setup.hosts))
    lanes, recorded = traffic.lanes, Counter[tuple[int, int, int]]()
    for replica, records in traces.items():
        for record in records:
            if isinstance(record, TransactionRecord):
                if record.client < lanes.n:  # from outside the scenario
                    lanes.submit(record.submitted_ns)
                    lanes.from_outside_ns.append(record.submitted_ns)
                else:
                    recorded[replica, record.client, record.submitted_ns] += 1
                    lanes.clients[record.client].arrived += 1
                if record.refusal is None:
                    record.append_to(lanes, replica, rules.censored_clients)
                elif record.refusal == "mempool_full":
                    lanes.drops[record.refusal] += 1
                else:
                    lanes.lose(record.refusal, record.now_ns)
    traffic.delivered = recorded.total()

    def arrive(intake: Intake, replica: int, transaction: Transaction, due_ns: int) -> None:
        key = replica, transaction.client, transaction.submitted_ns
        if recorded[key]:
            recorded[key] -= 1
        else:
            traffic.down += 1
            intake.lost(transaction, "receiver_down", due_ns)

    stack = _simulate_clients(setup, lanes, Trace([traffic]), arrive, until_ns)
    lanes.sort_times()
    traffic.counters.affected = {number: fault.affected for number, fault in stack.faults.items()}
    if stack.connections is not None:
        traffic.counters.transport = stack.connections.counters
    return traffic


def _simulate_clients(
    setup: Setup, lanes: Lanes, trace: Trace, arrive: Callable[[Intake, int, Transaction, int], None], until_ns: int
) -> ChannelStack:
    """Simulate only the clients, without replicas, up to `until_ns`. Return the network model that they used.

    The callback `arrive` is called for each transaction that reaches a replica's location.
    """
    rules, config, network, n = setup.submissions, setup.config, setup.world.network, setup.hosts
    assert rules is not None, "the run has clients"
    clock = VirtualClock()
    stack = channels(config.conditions, setup.world.all_delays, lambda consumer: config.rng(f"{consumer}/clients"))
    if stack.connections is not None and stack.connections.rules.lanes == "by_type":
        stack.connections.lane = TRANSACTIONS
    intake = Intake(lanes, (), clock, trace, share_interval_ns=None, retry_timeout_ns=rules.patience_ns)
    if config.application is not None and setup.scenario.client:
        intake.carry_content(TransactionGenerator(config.application, config.seed), None)
    receivers = [partial(arrive, intake, replica) for replica in range(n)]
    clients = build_clients(rules, config.seed, network, n, config.membership)
    intake.open(VirtualBus(Direct(clock, stack.channel), receivers), clients)
    while clock.run(until_ns, 1 << 20):
        pass
    return stack
