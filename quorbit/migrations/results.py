"""Migrations that upgrade stored results from earlier formats to the current format.

A file takes each step from its own format on. This is what it lacks or gains, by format:

- 1: the rates of forks and stale blocks gain confidence intervals; the lower bounds of single blocks are null where
  they were not stored; the tables `loads`, `messages` and `events` are empty.
- 2: it has no copy of your own protocol, so repeating the run uses the current files in `consensus.protocol_folder`.
- 3: each check gains the key `applies`, which says whether it was applicable.
- 4: `messages.due_ns` becomes null for messages that were under way at the end; `engine.name` is absent; real nodes
  have no counts of bytes in `replicas`.
- 5: `replicas.cpu_ns` is null; `caveats` is absent, and so is `engine.clock`, which was the model's.
- 6: `outcome` is reconstructed from the stored data, but suggests no remedy for a stopped chain;
  `consensus.by_committee` and `timers` are absent.
- 7: each check gains its `kind`; `running` and `network.sent_bytes` are computed from the stored data, but the waits of
  transactions include the warm-up; `preset_changes` and `recovery.missed_blocks` are absent; `outcome` stays as it was
  stored, so it is never `split` or `undecided`.
- 8: `cross_check` is absent; `blocks.stale` is derived from the chain, and includes blocks that were sent to nobody.
- 9: a stored `warm = false` counts as a default, so `network.model = "full"` replaces it; `network.most_utilised_link`
  and `link_drops` are derived from `by_link_class`; the table `values` is empty.
- 10: `outcome.needed_blocks` and `workload.backlog_growth_segments` are absent; a stored `first_leader = 0` counts as a
  default.
- 11: stale rates and the fork rate have `estimated` only where sample blocks gave `predicted`; `running.by_client` and
  `slowest_client` are absent; the table `latency_windows` is empty, so the figure `blocks` has one panel;
  `outcome.cut`, `outcome.needed_timeout_ms` and `consensus.downtime.quorum_gaps_s` are absent.
- 12: `network.uplink_utilisation`, `busiest_uplink`, `uplink_wait_ms`, `workload.backlog_at_clients`,
  `engine.scenario_file` and `limit` are absent; so is `stalls`, which the answer finds from the tables, without missing
  routes.
- 13: `fault_costs` is absent, so the answer names the faults as not measured.
- 14: `compute.signature_bytes` is 64.
- 15: `workload.stable` is null if it was false beside the caveat `stranded_load`; its `scenario.toml` has no `schema`.
- 16: `transactions.parquet` is read as `latency_windows`, and the table `transactions` is empty; repeat the run to fill
  it.
- 17: its `scenario.toml` has no `[input]`.
"""

import re
from collections.abc import Mapping
from copy import deepcopy
from typing import Any, Final

import numpy as np
lazy import pyarrow as pa
lazy from pyarrow import Table

from quorbit.consensus.replica import Checkpoints
from quorbit.diagnosis.stop_causes import Cause, Stop
from quorbit.measure.head_results import MainChain
from quorbit.measure.pauses import STALL_FACTOR, usual_pause_ns
from quorbit.measure.reversals import revenue
from quorbit.measure.running_chain import measure_running_chain, warm_up_s_of
from quorbit.measure.statistics import wilson
from quorbit.measure.transaction_times import TransactionTimes
from quorbit.result.columns import latency_windows_table, messages_table, transactions_table, values_table
from quorbit.result.outcome import STOPPED, beside_main_chain, decide_outcome
from quorbit.result.stored_run import LazyTable
from quorbit.stored_format import Migration, StoredFormat, unchanged


def _table(found: Mapping[str, Any], name: str) -> Table:
    """Return the table `name` from a stored run's data, `found`. A table that is not loaded yet is read first."""
    return found[name].read() if isinstance(found[name], LazyTable) else found[name]


def _from_first_format(found: dict[str, Any]) -> dict[str, Any]:
    """Migrate a stored result from format 1 to format 2, by adding the keys, columns and tables that it lacks."""
    # Results in format 1 differ in which of these they have, so each is added only if it is missing.
    return _with_messages(_with_block_bounds(_with_intervals(found)))


def _with_intervals(found: dict[str, Any]) -> dict[str, Any]:
    """Add 95 % confidence intervals to an old result's fork rate and stale-block rate, if it lacks them."""
    consensus = {**found["consensus"]}
    for key in ("fork_rate", "stale_rate"):
        rate = consensus[key]
        low, high = wilson(rate["count"], rate["of"]) if rate["of"] else (None, None)
        consensus[key] = {"low": low, "high": high, **rate}
    return {**found, "consensus": consensus}


def _with_block_bounds(found: dict[str, Any]) -> dict[str, Any]:
    """Add the newer fields about the lower bound on finality to `found`, a stored result in format 1.

    The per-block bounds become null columns. The flag `bound.ok` is derived from the text in `bound.check`.
    """
    blocks, check = _table(found, "blocks"), found["bound"]["check"]
    for column, kind in (("bound_ns", pa.int64()), ("bound_lifted_by", pa.string())):
        if column not in blocks.column_names:
            blocks = blocks.append_column(column, pa.nulls(len(blocks), kind))
    ok = None if check.startswith("not applicable") else check.startswith("ok")
    return {**found, "blocks": blocks, "bound": {"ok": ok, "unchecked": {}, **found["bound"]}}


def _with_messages(found: dict[str, Any]) -> dict[str, Any]:
    """Add empty `loads`, `messages`, `events` and `records` tables, which format 1 did not store."""
    int64, text = pa.int64(), pa.string()
    new: Mapping[str, Mapping[str, pa.DataType]] = {
        "loads": {"link": pa.int32(), "begin_ns": int64, "end_ns": int64, "messages": int64, "bytes": int64},
        "messages": {
            "sender": pa.int32(),
            "target": pa.int32(),
            "kind": pa.dictionary(pa.int32(), text),
            "view": int64,
            "block": int64,
            "taken_ns": int64,
            "sent_ns": int64,
            "due_ns": int64,
            "bytes": int64,
        },
        "events": {"at_ns": int64, "event": text, "replica": pa.int32(), "view": int64, "count": int64},
        "records": {"replica": pa.int32(), "record": pa.binary()},
    }
    blocks = found["blocks"]
    tables = {name: pa.schema(columns.items()).empty_table() for name, columns in new.items()}
    tables["blocks"] = blocks.append_column("recorded", pa.array([False] * len(blocks), pa.bool_()))
    kept = {"messages": 0, "of": found["network"]["messages"], "blocks": 0, "replicas": found["replicas"].num_rows}
    return {**found, **tables, "recorded": kept}


def _with_protocol(found: dict[str, Any]) -> dict[str, Any]:
    """Migrate a stored result from format 2 to 3, which needs no change.

    Format 3 differs only in that a run's folder may include the source file of a user's protocol.
    """
    return found


def _with_checks_that_apply(found: dict[str, Any]) -> dict[str, Any]:
    """Migrate format 3 to 4: derive each check's `applies` flag from its `detail` text."""
    checks = [
        {**check, "applies": not check["detail"].startswith("not applicable")} for check in found["safety"]["checks"]
    ]
    return {**found, "safety": {**found["safety"], "checks": checks}}


def _without_future_arrivals(found: dict[str, Any]) -> dict[str, Any]:
    """Migrate a stored result from format 4 to 5: messages still in flight at the end get a null arrival time."""
    # Format 4 stored a time after the end, or 2^62 - 1 ns.
    end_ns = round(found["engine"]["virtual_s"] * 1e9)
    return {**found, "messages": messages_table(_table(found, "messages"), end_ns)}


def _with_cpu_times(found: dict[str, Any]) -> dict[str, Any]:
    """Migrate a stored result from format 5 to 6: the table `replicas` gets the null column `cpu_ns`."""
    replicas = _table(found, "replicas")
    if "cpu_ns" not in replicas.column_names:
        replicas = replicas.append_column("cpu_ns", pa.nulls(len(replicas), pa.int64()))
    return {**found, "replicas": replicas}


def _with_outcome(found: dict[str, Any]) -> dict[str, Any]:
    """Migrate a stored result from format 6 to 7: derive its outcome, and what the summary needs beside a fork rate."""
    blocks, replicas = _with_stale_blocks(found)["blocks"], _table(found, "replicas")
    consensus = {**found["consensus"]}
    if not set(blocks["proposer"].unique().to_pylist()) <= set(range(len(replicas))):
        raise ValueError("a block has no proposer")  # the tables are checked only after the migrations
    outcome = decide_outcome(_with_check_kinds(found)["safety"], _read_stop(found), blocks, replicas, ())
    interval_s = found["scenario"]["consensus"].get("parameters", {}).get("block_interval_s")
    if "reversals" in consensus and isinstance(interval_s, int | float):
        consensus["mining_interval_ms"] = 1e3 * interval_s
    if consensus.get("byzantine_revenue"):
        final = blocks.filter(blocks["final"]).sort_by("height")
        honest = replicas["honest"].to_numpy(zero_copy_only=False)
        consensus["byzantine_revenue_total"] = revenue(~honest[final["proposer"].to_numpy()]).to_dict()
    return {**found, "blocks": blocks, "replicas": replicas, "consensus": consensus, "outcome": outcome.to_dict()}


def _read_stop(found: Mapping[str, Any]) -> Stop | None:
    """Return the stop of a run in format 6, whose warnings told of it. The protocol's timeout may not be known."""
    told = "\n".join(found["warnings"])
    votes = re.search(r"only (\S+ of \S+ votes are left), fewer than the quorum of (\S+),", told)
    cause = Cause() if votes is None else Cause(f"{votes[1]}, and it needs {votes[2]}")
    if not found["consensus"]["committed_blocks"]:
        return Stop(None, cause)
    stalled = "nothing new was committed after" in told
    if not (stalled or votes):
        return None
    arrivals, end_ns = _table(found, "arrivals"), round(found["engine"]["virtual_s"] * 1e9)
    first_ns = arrivals.group_by("row").aggregate([("committed_ns", "min")])["committed_ns_min"].drop_null()
    *before_ns, last_ns = np.diff(np.sort(first_ns.to_numpy()), prepend=0, append=end_ns).tolist()
    stopped = stalled or last_ns > STALL_FACTOR * usual_pause_ns(before_ns, None)
    return Stop((end_ns - last_ns) / 1e9, cause) if stopped else None


def _with_check_kinds(found: dict[str, Any]) -> dict[str, Any]:
    """Give each check of a result in format 7 or earlier its kind."""
    kinds = dict.fromkeys(("progress", "recovery", "fetched bytes"), "liveness")
    kinds |= dict.fromkeys(("something happened", "zero-load bound", "conservation"), "model")
    checks = [{"kind": kinds.get(check["name"], "safety"), **check} for check in found["safety"]["checks"]]
    return {**found, "safety": {**found["safety"], "checks": checks}}


def _with_sent_bytes(found: dict[str, Any]) -> dict[str, Any]:
    """Add `network.sent_bytes` to a result in format 7, which has it only as the divisor of `goodput_share`."""
    workload = found["workload"]
    if workload.get("goodput_share") and workload.get("goodput_bytes_per_s"):
        sent = round(workload["goodput_bytes_per_s"] * found["engine"]["virtual_s"] / workload["goodput_share"])
    else:
        sent = sum(_table(found, "replicas")["sent_bytes"].drop_null().to_pylist()) or found["network"]["bytes"]
    return {**found, "network": {**found["network"], "sent_bytes": sent}}


def _with_running_chain(found: dict[str, Any]) -> dict[str, Any]:
    """Add `running` to a result in format 7. Single transactions were not stored, so their waits stay as they are."""
    settings, workload, blocks = found["scenario"]["consensus"], found["workload"], _table(found, "blocks")
    parameters, warm_up_s = settings.get("parameters", {}), 0.0
    if settings["protocol"] == "gasper":
        shape = Checkpoints(parameters.get("slots_per_epoch", 8), parameters.get("slot_ms", 0))
        warm_up_s = warm_up_s_of(shape, settings["delta_ms"])
    running = measure_running_chain(
        blocks,
        {kind: each["messages"] for kind, each in found["network"]["by_kind"].items()},
        sent_bytes=found["network"]["sent_bytes"],
        until_ns=round(found["engine"]["virtual_s"] * 1e9),
        warm_up_s=warm_up_s,
        is_mined="reversals" in found["consensus"],
        has_full_blocks=found["scenario"].get("workload", {}).get("block_bytes") is not None,
        goes_on=found["outcome"]["kind"] != STOPPED,
    )
    copied = {
        "transaction_latency_ms": found["consensus"]["transaction_latency_ms"],
        "confirmation_ms": workload.get("confirmation_ms"),
        "median_parts_ms": workload.get("median_parts_ms"),
        "depth": parameters.get("confirmations", 6) if settings["protocol"] == "longest_chain" else None,
    }
    return {**found, "blocks": blocks, "running": running.to_dict() | copied}


def _with_stale_blocks(found: dict[str, Any]) -> dict[str, Any]:
    """Add the column `blocks.stale` to a result in format 8 or earlier, where it was implied by the main chain."""
    blocks, main = _table(found, "blocks"), found["consensus"].get("main_chain")
    if "stale" not in blocks.column_names:
        blocks = blocks.append_column("stale", [beside_main_chain(blocks, main and MainChain(**main))])
    return {**found, "blocks": blocks}


def _with_most_utilised_link(found: dict[str, Any]) -> dict[str, Any]:
    """Sum up the classes of links of a result in format 9 or earlier, if it has queues."""
    classes = (found["network"].get("by_link_class") or {}).values()
    if not classes:
        return found
    busiest = max((each["busiest"] for each in classes), key=lambda link: (link["utilisation"], link["bytes"]))
    added = {"most_utilised_link": busiest, "link_drops": sum(each["dropped"] for each in classes)}
    return {**found, "network": found["network"] | added}


def _with_estimates(found: dict[str, Any]) -> dict[str, Any]:
    """Copy the rates that sample blocks gave to `estimated`, which a result in format 11 or earlier lacks."""
    consensus = deepcopy(found["consensus"])
    groups = (consensus.get("by_committee") or {}).values()
    sampled = [group["stale_rate"] for group in groups if "predicted" in group["stale_rate"]]
    if not sampled:
        return found
    for rate in (*sampled, consensus["stale_rate"], consensus["fork_rate"]):
        rate["estimated"] = rate["predicted"]
    return {**found, "consensus": consensus}


def _without_stranded_overload(found: dict[str, Any]) -> dict[str, Any]:
    """Leave open whether the load of a result in format 15 was stable, if it grew only at cut-off replicas."""
    is_stranded = any(each["kind"] == "stranded_load" for each in found.get("caveats") or ())
    if not is_stranded or found["workload"].get("stable") is not False:
        return found
    return {**found, "workload": found["workload"] | {"stable": None}}


def _with_latency_windows(found: dict[str, Any]) -> dict[str, Any]:
    """Rename the table of windows of a result in format 16 or earlier, which stored no single transactions."""
    none = transactions_table(TransactionTimes.blank(0))
    return {**found, "latency_windows": found["transactions"], "transactions": none}


_MIGRATIONS: Final[Mapping[int, Migration]] = {
    1: _from_first_format,
    2: _with_protocol,
    3: _with_checks_that_apply,
    4: _without_future_arrivals,
    5: _with_cpu_times,
    6: _with_outcome,
    7: lambda found: _with_running_chain(_with_sent_bytes(_with_check_kinds(found))),
    8: _with_stale_blocks,
    9: lambda found: _with_most_utilised_link(found) | {"values": values_table({})},
    10: unchanged,
    11: lambda found: _with_estimates(found) | {"transactions": latency_windows_table([])},
    12: unchanged,
    13: unchanged,
    14: unchanged,
    15: _without_stranded_overload,
    16: _with_latency_windows,
    17: unchanged,
}
RESULT: Final = StoredFormat("result", 18, _MIGRATIONS)
"""The format of a run's folder."""
