"""Defines the columns of a result's tables, and builds the tables from the measurements.

Times are integer nanoseconds since the start of the run.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

import numpy as np
lazy import pyarrow
lazy import pyarrow as pa
lazy from pyarrow import Table

from quorbit.bounds.compare import BlockBounds
from quorbit.bounds.zero_load import FAR
from quorbit.measure.block_log import NOT_YET
from quorbit.measure.latency_windows import LatencyWindow
from quorbit.measure.message_recorder import Disturbance
from quorbit.measure.metrics import BlockMetrics
from quorbit.measure.protocol_values import ValueSeries
from quorbit.measure.transaction_times import TransactionTimes
from quorbit.network.arrays import IntArray
from quorbit.network.routes.handover import ReconfigurationCounts
from quorbit.network.traffic_statistics import NetworkUsage
from quorbit.node.cpu import Work
from quorbit.world.run_settings import Setup

COLUMNS: Final[Mapping[str, Mapping[str, str]]] = {
    "blocks": {
        "block": "Hash of the block, in hexadecimal digits.",
        "parent": "Hash of its parent; empty for a child of the genesis block.",
        "height": "Number of its ancestors. With epochs it is 0 for a block after the last one of its epoch.",
        "view": "View in which it was proposed.",
        "proposer": "Replica that proposed it.",
        "transactions": "Number of transactions in it.",
        "payload_bytes": "Size of these transactions in bytes.",
        "proposed_ns": "When the proposer's host took the proposal, before signing it.",
        "final": "True if it is on the final chain.",
        "finality_ns": "Time from proposal to commit at the median replica; null if that replica never committed it.",
        "bound_ns": "Lower bound on `finality_ns`; null if no bound is known.",
        "bound_lifted_by": "Incident, such as a view change, that exempts the block from its bound; null for none.",
        "recorded": "True if all messages sent while it became final are in the table `messages`.",
        "stale": "True if it counts in `consensus.stale_blocks`.",
    },
    "arrivals": {
        "row": "Row of the block in the table `blocks`.",
        "replica": "Number of the replica.",
        "held_ns": "When the replica had received the block and all its ancestors; null if it never did.",
        "committed_ns": "When the replica committed the block; null if it never did.",
    },
    "links": {
        "from": "Endpoint at which the link begins.",
        "to": "Endpoint at which it ends.",
        "class": "Kind of link, such as isl_in_plane; only in the `full` and `links` models.",
        "messages": "Number of transmissions over the link.",
        "bytes": "Size of these transmissions.",
        "utilisation": "Share of the run in which it was transmitting; only in the `full` and `links` models.",
        "queued_ns": "Time that all messages together waited for the link; null in a model with shortcuts.",
        "longest_queued_ns": "Longest time that a message waited for it; null in a model with shortcuts.",
        "dropped": "Number of messages that found its buffer full.",
    },
    "loads": {
        "link": "Row of the link in the table `links`.",
        "begin_ns": "Start of the window. It lasts a second, or more in runs of over two minutes or 200 replicas.",
        "end_ns": "End of the window.",
        "messages": "Number of transmissions over the link in this window.",
        "bytes": "Size of these transmissions.",
    },
    "replicas": {
        "replica": "Number of the replica.",
        "endpoint": "Endpoint of the replica in the network.",
        "weight": "Stake or hash power of the replica, relative to that of the others; 0 if it never votes.",
        "honest": "False if the scenario makes it misbehave at any time.",
        "final_blocks": "Number of blocks on the final chain that it proposed.",
        "sent_bytes": "Bytes that it sent.",
        "peak_bytes_per_s": "Bytes that it sent in its busiest second.",
        "received_bytes": "Bytes that it received.",
        "cpu_ns": "Time for which its modelled CPU worked.",
    },
    "messages": {
        "sender": "Replica that sent the message; under gossip or shreds, the origin of a relayed broadcast.",
        "target": "Replica to which this copy was sent.",
        "kind": "Kind of message, such as proposal or vote.",
        "view": "View of the message; null if it has none.",
        "block": "Row, in the table `blocks`, of the block that it refers to; null if there is none.",
        "taken_ns": "When the sender's host took the message, before signing it.",
        "sent_ns": "When it left.",
        "due_ns": "When it arrived; null if it was lost or still in flight at the end.",
        "bytes": "Size of the message.",
    },
    "events": {
        "at_ns": "When it happened.",
        "event": "`view change`: a replica abandoned a view and entered the next. `crash`, `restart`: "
        "a replica's node went down or came back. `handover`: new ground links. `acquisition`: new laser links.",
        "replica": "The replica; null for links.",
        "view": "The view that was entered; null for other events.",
        "count": "Number of links; null for replicas.",
    },
    "values": {
        "name": "Name that the protocol gave the value.",
        "replica": "Replica that reported it.",
        "at_ns": "When it was reported.",
        "until_ns": "When it stopped to hold: the replica reported the next one of this name, crashed or was scheduled "
        "to leave the committee, or the run ended.",
        "value": "The number.",
    },
    "transactions": {
        "client": "Number of the `[[client]]` table that sent it, from 0; null if a served chain got it from outside.",
        "submitted_ns": "When the client sent it.",
        "replica": "Replica whose mempool it entered; null if it was lost, refused or still on its way at the end.",
        "entered_ns": "When it entered that mempool.",
        "block": "Row, in the table `blocks`, of its block on the final chain; null if it is in none.",
        "proposed_ns": "When that block was proposed.",
        "final_ns": "When the median replica committed that block; null if that replica never did.",
        "confirmed_ns": "When the client had f + 1 replies, as in `workload.confirmation_ms`; null if it never had, "
        "and in a served chain.",
    },
    "latency_windows": {
        "begin_ns": "Start of the window. A run has 25 to 200; those in which nothing was submitted have no row.",
        "end_ns": "End of the window.",
        "submitted": "Number of transactions that were submitted in the window.",
        "final": "Number of these that the median replica committed. The others were dropped, or are still pending.",
        "median_ns": "Median time from submission to that commit; null if none became final.",
        "longest_ns": "Longest such time; null if none became final.",
    },
    "records": {
        "replica": "Replica that the event is about.",
        "record": "The event as its node logged it, in MessagePack; `quorbit trace` reads it.",
    },
}
"""The description of each column, by table. A run's folder stores each table as NAME.parquet."""


def blocks_table(metrics: BlockMetrics, bounds: BlockBounds, recorded: IntArray) -> Table:
    """Build the result's table `blocks`, with one row per proposed block.

    `recorded` has the row numbers of the blocks whose messages were recorded.
    """
    block_log, blocks = metrics.block_log, metrics.block_log.blocks
    final = set(metrics.chain.rows.tolist())
    finality = dict(zip(*(each.tolist() for each in metrics.finality_ns), strict=True))
    known = bounds.bound_ns < FAR
    bound_ns = dict(zip(bounds.rows[known].tolist(), bounds.bound_ns[known].tolist(), strict=True))
    incident = dict(zip(bounds.rows.tolist(), bounds.incident, strict=True))
    every = range(len(blocks))
    return _table(
        "blocks",
        # Types are explicit, because pyarrow cannot infer them for a run without blocks.
        pa.array([block.id.hex() for block in blocks], pa.string()),
        pa.array([block.parent.hex() for block in blocks], pa.string()),
        pa.array([block.height for block in blocks], pa.int64()),
        pa.array([block.view for block in blocks], pa.int64()),
        pa.array([int(hosts[block.proposer]) for block, hosts in zip(blocks, metrics.hosts, strict=True)], pa.int32()),
        pa.array([block.payload.count for block in blocks], pa.int64()),
        pa.array([block_log.transaction_bytes(block.payload) for block in blocks], pa.int64()),
        pa.array(block_log.proposed_ns.copy()),
        pa.array([row in final for row in every], pa.bool_()),
        pa.array([finality.get(row) for row in every], pa.int64()),
        pa.array([bound_ns.get(row) for row in every], pa.int64()),
        pa.array([incident.get(row) or None for row in every], pa.string()),
        np.isin(every, recorded),
        np.isin(every, metrics.chain.stale_rows),
    )


def arrivals_table(metrics: BlockMetrics) -> Table:
    """Build the table `arrivals`: when each voter received and committed each block."""
    block_log = metrics.block_log
    shape = block_log.held_ns.shape
    held, committed = block_log.held_ns.reshape(-1), block_log.committed_ns.reshape(-1)
    return _table(
        "arrivals",
        np.repeat(np.arange(shape[0], dtype=np.int64), shape[1]),
        metrics.hosts.astype(np.int32).reshape(-1),
        pa.array(held, mask=held == NOT_YET),
        pa.array(committed, mask=committed == NOT_YET),
    )


def transactions_table(times: TransactionTimes) -> Table:
    return _table("transactions", *(pa.array(column, mask=column == NOT_YET) for column in times))


def latency_windows_table(windows: Sequence[LatencyWindow]) -> Table:
    columns = ([getattr(each, name) for each in windows] for name in COLUMNS["latency_windows"])
    return _table("latency_windows", *(pa.array(column, pa.int64()) for column in columns))


def links_table(carried: NetworkUsage) -> Table:
    uses = list(carried.links.values())
    return _table(
        "links",
        pa.array([link[0] for link in carried.links], pa.string()),
        pa.array([link[1] for link in carried.links], pa.string()),
        pa.array([use.kind for use in uses], pa.string()),
        pa.array([use.messages for use in uses], pa.int64()),
        pa.array([use.bytes for use in uses], pa.int64()),
        pa.array([use.utilisation for use in uses], pa.float64()),
        pa.array([use.waited_ns for use in uses], pa.int64()),
        pa.array([use.longest_wait_ns for use in uses], pa.int64()),
        pa.array([use.dropped for use in uses], pa.int64()),
    )


def loads_table(carried: NetworkUsage) -> Table:
    loads = carried.loads
    row = {link: number for number, link in enumerate(carried.links)}
    rows = np.array([row[link] for link in loads.links], dtype=np.int32)
    begin_ns = loads.window * loads.window_ns
    return _table("loads", rows[loads.link], begin_ns, begin_ns + loads.window_ns, loads.messages, loads.bytes)


def replicas_table(setup: Setup, metrics: BlockMetrics, carried: NetworkUsage, work: Sequence[Work]) -> Table:
    """Build the table `replicas`: each replica's endpoint, weight, final blocks, traffic and CPU time."""
    n, membership, weights = setup.hosts, setup.config.membership, setup.committee.weights
    if membership is not None:  # all voters of a run with epochs have the same weight
        weights += tuple(weights[0] if host in membership.terms else 0.0 for host in range(len(weights), n))
    unknown = [None] * n
    return _table(
        "replicas",
        pa.array(range(n), pa.int32()),
        pa.array(setup.world.hosts, pa.string()),
        pa.array(weights, pa.float64()),
        [replica in setup.honest for replica in range(n)],
        pa.array(np.bincount(metrics.proposing_hosts, minlength=n), pa.int64()),
        pa.array(carried.sent_bytes or unknown, pa.int64()),
        pa.array(carried.peak_bytes or unknown, pa.int64()),
        pa.array(carried.received_bytes or unknown, pa.int64()),
        pa.array([each.busy_ns for each in work], pa.int64()),
    )


def messages_table(recorded: Table, end_ns: int) -> Table:
    """Build the result's table `messages` from the `recorded` messages.

    A message that had not arrived by the end of the run, `end_ns`, gets a null arrival time.
    """
    # Through a list: pyarrow's own functions for nulls take longer to import than a short run lasts.
    due_ns = np.array([-1 if each is None else each for each in recorded["due_ns"].to_pylist()], dtype=np.int64)
    arrived = pa.array(due_ns, mask=(due_ns < 0) | (due_ns > end_ns))
    return recorded.set_column(recorded.schema.get_field_index("due_ns"), "due_ns", arrived)


def events_table(disturbances: Sequence[Disturbance], turns: Mapping[int, ReconfigurationCounts] | None) -> Table:
    """Build the result's table `events`, in order of time.

    `disturbances` has the replicas' view changes, crashes and restarts. `turns` maps each time to the numbers of links
    that were set up then.
    """
    of_links = [(at_ns, event, None, None, count) for at_ns, event, count in _new_links(turns or {})]
    events = sorted([*((*each, None) for each in disturbances), *of_links], key=lambda event: event[0])
    kinds = (pa.int64(), pa.string(), pa.int32(), pa.int64(), pa.int64())
    return _table("events", *(pa.array([event[i] for event in events], kind) for i, kind in enumerate(kinds)))


def values_table(series: Mapping[str, ValueSeries]) -> Table:
    def joined(column: str, kind: type) -> Any:
        return np.concatenate([np.zeros(0, kind), *(getattr(each, column) for each in series.values())])

    numbers = np.repeat(np.arange(len(series), dtype=np.int32), [len(each.value) for each in series.values()])
    return _table(
        "values",
        pa.DictionaryArray.from_arrays(numbers, pa.array(list(series), pa.string())),
        joined("replica", np.int32),
        joined("at_ns", np.int64),
        joined("until_ns", np.int64),
        joined("value", np.float64),
    )


def records_table(records: Sequence[tuple[int, bytes]]) -> Table:
    """Build the result's table `records`, which stores the event logs of replicas that ran as real processes.

    `records` has (replica, encoded event) pairs, ordered by replica and then by time.
    """
    kinds = (pa.int32(), pa.binary())
    return _table("records", *(pa.array([record[i] for record in records], kind) for i, kind in enumerate(kinds)))


def _new_links(turns: Mapping[int, ReconfigurationCounts]) -> Iterator[tuple[int, str, int]]:
    for at_ns, turn in turns.items():
        if turn.handovers:
            yield at_ns, "handover", turn.handovers
        if turn.acquisitions:
            yield at_ns, "acquisition", turn.acquisitions


def _table(name: str, *columns: Any) -> pyarrow.Table:
    """Build a table from column arrays, given in the order of `COLUMNS[name]`."""
    return pa.table(dict(zip(COLUMNS[name], columns, strict=True)))
