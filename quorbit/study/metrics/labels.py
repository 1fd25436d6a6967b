"""Display names and units of metrics: `consensus.finality_ms.p50` is "Median finality", in ms."""

import re
from collections.abc import Mapping
from typing import Final

from quorbit.scenario.labels import PERCENT, Label, label_from_name

_NAMES: Final = {
    "engine.virtual_s": "simulated time",
    "engine.wall_s": "wall time",
    "engine.cpu_s": "CPU time of the simulator",
    "engine.deliveries_per_s": "simulator speed",
    "engine.peak_rss_mb": "peak memory",
    "consensus.max_reorg_depth": "deepest reorganisation",
    "consensus.finality_first_ms": "finality at the first replica",
    "consensus.finality_quorum_ms": "finality at a quorum",
    "consensus.finality_last_ms": "finality at the last replica",
    "consensus.chain_growth_per_s": "chain growth",
    "consensus.transactions_per_s": "throughput including the run's end",
    "consensus.longest_pause_ms": "longest pause",
    "stalls.longest_ms": "longest stall",
    "stalls.median_pause_ms": "median pause",
    "stalls.usual_ms": "usual time of a block",
    "consensus.chain_quality.k": "chain quality window",
    "consensus.chain_quality.whole": "chain quality",
    "consensus.leader_share_gini": "Gini coefficient of leaders",
    "consensus.downtime.at_once": "replicas down at once",
    "consensus.downtime.without_quorum_s": "time without a quorum",
    "consensus.byzantine_revenue_total": "revenue of the attackers",
    "outcome.needed_blocks": "number of blocks that the run should count",
    "engine.counted_blocks": "counted blocks",
    "outcome.needed_s": "duration that would decide the run",
    "outcome.done_ms": "time to finish",
    "outcome.at_s": "time of the stop or violation",
    "timers.wait_ms": "wait for timers",
    "compute.utilisation": "CPU utilisation",
    "compute.busiest.utilisation": "utilisation of the busiest CPU",
    "compute.queueing_ms": "wait for the CPU",
    "propagation.pooled_ms": "propagation time",
    "propagation.mean_weighted_ms": "power-weighted propagation time",
    "propagation.satellites_ms": "lower bound of propagation",
    "network.bytes": "traffic",
    "network.sent_bytes": "traffic sent",
    "running.finality_ms": "steady finality",
    "running.transactions_per_s": "steady throughput",
    "running.transaction_latency_ms": "steady transaction latency",
    "running.confirmation_ms": "steady time until confirmation",
    "running.messages_per_block": "messages per block",
    "running.bytes_per_block": "traffic per block",
    "running.slowest_client.client": "number of the slowest client",
    "running.slowest_client.submitted": "transactions submitted by the slowest client",
    "running.slowest_client.final_share": "transactions finalised for the slowest client",
    "running.slowest_client.latency_ms": "latency of the slowest client",
    "running.slowest_client.confirmation_ms": "time until confirmation for the slowest client",
    "network.link_bytes": "traffic on links",
    "network.busiest_lasers_share": "traffic on the busiest tenth of ISLs",
    "network.egress_mbps": "egress rate",
    "network.ingress_mbps": "ingress rate",
    "network.egress_peak_mbps": "peak egress rate",
    "workload.steady_transactions_per_s": "achieved throughput",
    "workload.steady_latency_ms": "mean latency",
    "workload.submitted": "transactions submitted",
    "workload.submitted_per_s": "offered load",
    "workload.final": "transactions finalised",
    "workload.final_share": "transactions finalised",
    "workload.to_replica_ms": "time to reach a replica",
    "workload.in_mempool_ms": "time in the mempool",
    "workload.in_consensus_ms": "time in consensus",
    "workload.confirmation_ms": "time until confirmation",
    "workload.median_parts_ms.to_leader": "time to the leader",
    "workload.median_parts_ms.waiting": "wait for a block",
    "workload.median_parts_ms.consensus": "time in consensus",
    "workload.median_parts_ms.reply": "time of the reply",
    "workload.confirmation_without_wait_ms": "confirmation without the wait for a block",
    "workload.confirmed_share": "transactions confirmed",
    "workload.goodput_share": "goodput share of traffic",
    "workload.backlog_growth_se": "standard error of the backlog growth",
    "workload.censored.latency_ms": "latency of censored transactions",
    "workload.censored.others_ms": "latency of other transactions",
    "workload.censored.final_share": "censored transactions finalised",
    "epochs.pause_ms": "handover pause",
    "epochs.handover_bytes": "traffic per handover",
    "epochs.new_voters": "new voters per epoch",
    "epochs.exposure.all_in_eclipse_share": "time with all voters in eclipse",
    "epochs.exposure.no_sunlit_quorum_share": "time without a sunlit quorum",
    "epochs.exposure.blocking_planes": "planes that block a quorum",
    "bound.blocks": "blocks with a lower bound",
    "bound.finality_ms": "lower bound of finality",
    "bound.median_ms": "lower bound of the median finality",
    "bound.se_ms": "standard error of the lower bound",
    "bound.ratio": "finality relative to the lower bound",
    "bound.ratio_min": "best finality relative to the lower bound",
    "bound.fork_rate.predicted": "fork rate in theory",
    "bound.stale_rate.predicted": "stale rate in theory",
}
"""Display names that cannot be derived from the key. A statistic such as `.p50` adds a word to the name."""
_PATTERNS: Final = {
    r"propagation\.t(\d+)_ms": r"propagation to \1 %",
    r"propagation\.effective(\d+)_mbps": r"effective rate to \1 %",
    r"propagation\.by_place\.(.+)\.t(\d+)_ms": r"propagation to \2 % (\1)",
    r"consensus\.by_committee\.(.+)\.stale_rate": r"stale rate of host group \1",
    r"consensus\.by_committee\.(.+)\.final_share": r"final blocks of host group \1",
    r"consensus\.by_committee\.(.+)\.missed_signatures": r"missed signatures of host group \1",
    r"consensus\.heads\.wrong_vote_share": "share of wrong votes",
    r"consensus\.by_committee\.(.+)\.power_share": r"power of host group \1",
    r"running\.by_client\.(.+)\.client": r"number of client \1",
    r"running\.by_client\.(.+)\.submitted": r"transactions submitted by client \1",
    r"running\.by_client\.(.+)\.final_share": r"transactions finalised for client \1",
    r"running\.by_client\.(.+)\.latency_ms": r"latency of client \1",
    r"running\.by_client\.(.+)\.confirmation_ms": r"time until confirmation for client \1",
    r"faults\.(.+)\.effect\.count": r"effects of fault \1",
    r"faults\.(.+)\.recovery\.committed_blocks": r"blocks committed during fault \1",
    r"faults\.(.+)\.recovery\.lost_blocks": r"blocks lost to fault \1",
    r"faults\.(.+)\.recovery\.resumed_ms": r"time to resume after fault \1",
    r"faults\.(.+)\.recovery\.level_ms": r"time to a new final block after fault \1",
    r"faults\.(.+)\.recovery\.missed_blocks": r"blocks missed during fault \1",
    r"faults\.(.+)\.recovery\.received_ms": r"time to receive missed blocks after fault \1",
    r"faults\.(.+)\.recovery\.silent_ms": r"silence of connections after fault \1",
    r"network\.by_kind\.(.+)\.messages": r"messages of type \1",
    r"network\.by_kind\.(.+)\.bytes": r"traffic of type \1",
    r"network\.delays_ms\.(propagation|transmission|queueing|processing)": r"\1 delay",
    r"network\.delays_ms\.one_way": "one-way delay",
    r"network\.drops\.(.+)": r"messages dropped (\1)",
    r"workload\.dropped\.(.+)": r"transactions dropped (\1)",
    r"compute\.work_ms\.(sign|verify|hash|execute)": r"CPU time to \1",
}
_AT_PLACE: Final = {
    "submitted": "transactions submitted",
    "final_share": "transactions finalised",
    "latency_ms": "latency",
    "confirmation_ms": "confirmation",
}
"""The names of a client's metrics before its place. They are short, to fit a legend."""
_STATISTICS: Final = {
    "p50": "median {}",
    "mean": "mean {}",
    "p90": "p90 {}",
    "p99": "p99 {}",
    "max": "maximum {}",
    "min": "minimum {}",
    "value": "{}",
    "low": "lower limit of the {}",
    "high": "upper limit of the {}",
    "predicted": "predicted {}",
    "estimated": "estimated {}",
    "count": "samples of {}",
    "of": "base of the {}",
}
_MEASURED: Final = {
    "count": "Number of values",
    "mean": "Mean",
    "p50": "Median",
    "min": "Minimum",
    "max": "Maximum",
    "time_mean": "Time average",
    "last": "Last value",
}
_SHARES: Final = re.compile(
    r"_share$|^success_rate$|utilisation(\.(p\d+|mean|max))?$"
    r"|(_rate|_signatures|final_share|revenue_total)\.(value|low|high|predicted|estimated|se)$"
    r"|chain_quality\.(min|mean|whole)$"
)
_PLURAL: Final = re.compile(
    r"((?:median|mean|p\d+|maximum|minimum|predicted) )?"
    r"((?:(?!(?:of|to|per|in|on|for|with|without) )\S+ )*?\w*[^\Ws]s"
    r"(?: (?:\w+ed|sent|resent|lost|undone|down|under|of|per|with|that)\b.*)?)(?<!share)"
)
"""A display name whose main noun is plural, as in "blocks lost to fault 0". The groups are a statistic and the rest."""
_TRANSACTIONS: Final = ("transactions_per_s", "submitted_per_s", "backlog_growth_per_s", "backlog_growth_se")
_OBVIOUS: Final = ("consensus", "network", "workload")
"""Top-level sections of a result that are left out of display names."""


def label_metric(key: str, unit: str) -> Label:
    """Return the display name and unit of the metric `key`. `unit` is the unit that the result schema declares."""
    base, _, statistic = key.rpartition(".")
    name = _find_name(key)
    if name is None and statistic in _STATISTICS:
        name = _STATISTICS[statistic].format(_find_name(base) or _derive_name(base))
        unit = "" if statistic in ("count", "of") else unit
    name = (name or _derive_name(key)).replace("_", " ")
    if _SHARES.search(key):
        unit = PERCENT
    elif key.endswith(_TRANSACTIONS):
        unit = "tx/s"
    elif key.endswith("chain_growth_per_s"):
        unit = "blocks/s"
    return Label(name[:1].upper() + name[1:], {"bytes": "B", "blocks": ""}.get(unit, unit))


def name_at_place(key: str, client_places: Mapping[str, str]) -> str | None:
    """Return a name such as "Median latency at Paris", or None unless `key` is a metric of one of these clients."""
    found = re.fullmatch(r"running\.by_client\.(\d+)\.(\w+)(?:\.(\w+))?", key)
    if found is None or found[1] not in client_places or found[2] not in _AT_PLACE:
        return None
    name = _STATISTICS[found[3] or "value"].format(_AT_PLACE[found[2]])
    return f"{name.capitalize()} at {client_places[found[1]]}"


def label_measured(name: str, statistic: str) -> Label:
    """Return the display name of a statistic of a protocol's own value, whose `name` stays as it is."""
    return Label(f"{_MEASURED[statistic]} of {name}")


def as_subject(label: Label) -> str:
    """Return a metric's name as the subject of a singular verb: "median finality", but "the number of view changes"."""
    if (plural := _PLURAL.fullmatch(label.noun)) is None:
        return label.noun
    return f"the {plural[1] or ''}{'share' if label.unit == PERCENT else 'number'} of {plural[2]}"


def is_count(label: Label) -> bool:
    """Return True if a label is a plural without a unit, such as "view changes"."""
    return not label.unit and _PLURAL.fullmatch(label.noun) is not None


def _find_name(key: str) -> str | None:
    matches = (found.expand(name) for pattern, name in _PATTERNS.items() if (found := re.fullmatch(pattern, key)))
    return _NAMES.get(key) or next(matches, None)


def _derive_name(key: str) -> str:
    parts = [part for index, part in enumerate(key.split(".")) if index or part not in _OBVIOUS]
    return " ".join(label_from_name(part).noun for part in parts if not part.startswith("by_"))
