"""Computes the parts of a run's result that describe its clients."""

from copy import replace

from quorbit.measure.client_latency import measure_clients, slowest_first
from quorbit.measure.confirmation import (
    confirmed_transactions,
    final_transactions,
    in_blocks,
    split_median,
    times_taken_ns,
    without_waits,
)
from quorbit.measure.statistics import MS, summary
from quorbit.measure.transaction_times import list_transactions
from quorbit.network.arrays import BoolArray
from quorbit.node.transactions.client_mempools import Lanes
from quorbit.scenario.quantities import seconds
lazy from quorbit.measure.metrics import BlockMetrics
lazy from quorbit.measure.running_chain import RunningChain
lazy from quorbit.measure.throughput import WorkloadMetrics
lazy from quorbit.world.run_settings import Setup


class ClientResults:
    """The waits of a scenario's clients. Each reply needs a route, so the replies are computed once, for all parts."""

    def __init__(self, setup: Setup, metrics: BlockMetrics, lanes: Lanes) -> None:
        self._setup, self._metrics, self._lanes = setup, metrics, lanes
        scenario, network = setup.scenario, setup.world.network
        has_customer = any(station.customer for station in scenario.ground_station)
        self._summarises_replies = has_customer or scenario.consensus.epochs is not None or network.contacts is not None
        """True if the run's summaries end with the replies, and not with the commit."""
        confirmed = confirmed_transactions(metrics.whole, lanes, network, setup.committee)
        # With many clients, this list takes several times the memory of the table.
        self._confirmed = list(confirmed) if self._summarises_replies else []
        self.transactions = list_transactions(metrics.whole, lanes, self._confirmed or confirmed)

    def add_to_workload(self, workload: WorkloadMetrics, counted: BoolArray) -> WorkloadMetrics:
        """Add how long clients waited for confirmations, and the parts of their median wait.

        `counted` is a mask of the blocks whose transactions count.
        """
        if not workload.submitted:
            return workload
        metrics, lanes, network = self._metrics, self._lanes, self._setup.world.network
        confirmed = in_blocks(self._confirmed, counted)
        taken_ns = self.transactions.until_confirmed_ns(counted)
        workload = replace(workload, confirmation_ms=summary(taken_ns / MS, digits=3))
        if self._summarises_replies:
            workload = replace(workload, confirmed_share=len(taken_ns) / workload.submitted)
        if self._setup.scenario.consensus.epochs is not None:
            taken_ns = times_taken_ns(without_waits(each, metrics, lanes, network) for each in confirmed)
            workload = replace(workload, confirmation_without_wait_ms=summary(taken_ns / MS, digits=3))
        finished = confirmed or in_blocks(final_transactions(metrics, lanes), counted)
        return replace(workload, median_parts_ms=split_median(finished, metrics, lanes, network))

    def add_to_running(
        self, running: RunningChain, workload: WorkloadMetrics, after_warm_up: BoolArray | None
    ) -> RunningChain:
        """Add the waits of all clients and of each. `after_warm_up` is a mask of blocks, or None if all count."""
        setup, metrics, lanes = self._setup, self._metrics, self._lanes
        counted, since_ns = metrics.counted, metrics.since_ns
        if after_warm_up is not None:
            counted, since_ns = counted & after_warm_up, max(since_ns, seconds(running.warm_up_s))
            workload = self.add_to_workload(workload, counted)
        endpoints = {number: client.at for number, client in enumerate(setup.scenario.client, start=setup.hosts)}
        final = in_blocks(final_transactions(metrics, lanes), counted)
        clients = measure_clients(metrics, lanes, endpoints, final, in_blocks(self._confirmed, counted), since_ns)
        return replace(
            running,
            confirmation_ms=workload.confirmation_ms if self._summarises_replies else None,
            median_parts_ms=workload.median_parts_ms,
            by_client=clients,
            slowest_client=next(iter(slowest_first(clients.values())), None),
        )
