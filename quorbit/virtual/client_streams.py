"""Sets up the clients of a virtual-time run: their transaction streams, target replicas and mempools."""

from collections.abc import Sequence
from functools import partial

import numpy as np

from quorbit.consensus.membership import Membership
from quorbit.network.arrays import AFTER_ANY_RUN_NS
from quorbit.network.clock import Clock
from quorbit.network.model import NetworkModel
from quorbit.network.transport.connections import Connections
from quorbit.node.host import Host
from quorbit.node.random_streams import numpy_random, python_random
from quorbit.node.trace_observers import Trace
from quorbit.node.transactions.batch_exchange import BatchExchange, Dealer
from quorbit.node.transactions.batches import BatchedLanes
from quorbit.node.transactions.client_intake import ChooseReplica, Intake, Stream
from quorbit.node.transactions.client_mempools import Lanes
from quorbit.node.transactions.mempool_handover import CommitteeIntake
from quorbit.scenario.files.data_files import Transactions
from quorbit.world.client_settings import Submission, SubmissionRules
from quorbit.world.load_takers import LoadTakers
from quorbit.world.run_settings import Setup

_CHUNK = 1024
_FIRST_CHUNK = 8
"""Size of the first chunk of random inter-arrival times. It is small because, with many clients, most need
only a few."""


def build_lanes(rules: SubmissionRules, n: int) -> Lanes:
    if rules.batches is not None:
        return BatchedLanes(n, rules.mempool_max_bytes, with_content=rules.with_content)
    return Lanes(n, rules.mempool_max_bytes, side_by_side=rules.side_by_side, with_content=rules.with_content)


def build_intake(
    setup: Setup, lanes: Lanes, hosts: Sequence[Host], clock: Clock, trace: Trace, connections: Connections | None
) -> Intake:
    """Create the component that accepts transactions into the replicas' mempools (`lanes`) and forwards them.

    The scenario must have clients, or must disseminate transactions in batches.
    """
    rules, config = setup.submissions, setup.config
    assert rules is not None, "lanes exist only with clients or batches"
    if isinstance(lanes, BatchedLanes) and rules.batches is not None:
        is_sent_directly = not setup.messaging.dissemination.relayed
        exchange = BatchExchange(
            lanes,
            hosts,
            clock,
            trace,
            rules=rules.batches,
            committee=setup.committee,
            timeout_ns=rules.patience_ns,
            rng=python_random(config.seed, "batches"),
            connections=connections if setup.messaging.shares_uplinks and is_sent_directly else None,
        )
        if rate := config.transactions_per_s:
            source = config.mempool(setup.facts)
            dealer = Dealer(
                exchange, clock, source, rate, config.transaction_bytes, LoadTakers(setup).at, config.duration_ns
            )
            clock.at(0, dealer.deal, 0)
        return exchange
    make = Intake if config.membership is None else partial(CommitteeIntake, membership=config.membership)
    return make(
        lanes,
        hosts,
        clock,
        trace,
        share_interval_ns=rules.share_interval_ns,
        retry_timeout_ns=rules.patience_ns,
        singled_out=rules.censored_clients,
    )


def build_clients(
    rules: SubmissionRules, seed: int, network: NetworkModel, n: int, membership: Membership | None = None
) -> list[tuple[Stream, ChooseReplica]]:
    """Create the clients of a run. Each is a stream of transactions and a function that picks the replica to send to.

    `network` must list the `n` hosts first, and then the clients. If `membership` is given, clients send only to
    replicas that vote.
    """
    return [
        (
            _stream(client, seed, number, rules.transaction_bytes),
            replica_chooser(client, network, n + number, n, membership),
        )
        for number, client in enumerate(rules.clients)
    ]


def _stream(client: Submission, seed: int, number: int, size_bytes: int) -> Stream:
    if client.recorded is not None:
        return replay(client.recorded)
    return poisson(numpy_random(seed, f"client/{number}"), client.rate_per_s, size_bytes)


def replay(read: Transactions) -> Stream:
    """Yield (submission time in ns, size in bytes) for each transaction in `read`, a parsed transaction file."""
    for begin in range(0, len(read.at_ns), _CHUNK):
        some = slice(begin, begin + _CHUNK)
        yield from zip(read.at_ns[some].tolist(), read.size_bytes[some].tolist(), strict=True)


def poisson(rng: np.random.Generator, rate_per_s: float, size_bytes: int) -> Stream:
    """Yield (time, size) for an endless Poisson stream of transactions."""
    at_ns, chunk = 0, _FIRST_CHUNK
    while True:
        drawn_ns = np.minimum(rng.exponential(1e9 / rate_per_s, chunk), AFTER_ANY_RUN_NS)
        gaps_ns: list[int] = np.rint(drawn_ns).astype(np.int64).tolist()
        chunk = min(2 * chunk, _CHUNK)
        for gap_ns in gaps_ns:
            at_ns += gap_ns
            yield at_ns, size_bytes


def replica_chooser(
    client: Submission, network: NetworkModel, source: int, n: int, membership: Membership | None
) -> ChooseReplica:
    replica = client.replica
    if replica is None and membership is not None:
        return lambda now_ns: network.nearest_of(
            source, membership.committees[membership.scheduled_epoch(now_ns)], now_ns
        )
    return network.nearest_replica(source, n) if replica is None else lambda now_ns: replica
