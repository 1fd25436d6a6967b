"""The rules that the reference shows in place of the schema's default, for the keys whose default follows from others.

Most are applied by `quorbit/scenario/merge/rules.py`. `tests/test_sample.py` looks for keys that are missing here.
"""

_PLACEMENT = '`"stratified"` for a `count`; `"spread"` in a laboratory, and for the first group on stations'
_MISSES = "`{usual}`; `{all}` if replicas do not share their clients' transactions"
_OF_ACCESS_PRESET = "that of `access_preset`, which a `constellation` brings; else `0`"
_OF_CONSTELLATION = "that of the `constellation`, if it has one; else {usual}"

DERIVED_DEFAULTS = {
    "duration_s": "until 20 blocks can be final; a minute or more if something depends on the time",
    "consensus.delta_ms": "`500`, or more where routes, blocks or contacts need it",
    "consensus.timeout_ms": "the protocol's multiple of `delta_ms`",
    "consensus.first_leader": "`0`; with `at_s`, the first whose leader is up",
    "committee.on": "follows from the network, the `cities` or the shells",
    "committee.select": _PLACEMENT,
    "follower.on": "as for `committee.on`",
    "follower.select": _PLACEMENT,
    "shell.name": '`"s1"`, `"s2"` and so on',
    "ground_station.altitude_m": "that of a known city without coordinates; else `0`",
    "ground_station.elevation_mask_deg": "`25`; with `horizon_deg`, 0 or its lowest point below that",
    "ground_station.fibre": "`true`; `false` with a `dish`",
    "network.model": '`"full"`, unless other keys imply a model',
    "network.isl_max_range_km": _OF_CONSTELLATION.format(usual="inf"),
    "network.isl_delay_us": _OF_CONSTELLATION.format(usual="`0`"),
    "network.access_delay_ms": _OF_ACCESS_PRESET,
    "network.access_jitter_ms": _OF_ACCESS_PRESET,
    "network.reconfiguration_offset_s": "`0`; a study's repetitions draw it if there are dishes",
    "network.hybrid": "`false`; `true` for a `chain` with satellites and stations",
    "network.store_and_forward": "`false`; `true` with a contact plan",
    "network.gossip.peers": "`16`; for a `chain`, fitted to the number of hosts",
    "network.compact.misses": _MISSES.format(usual="0", all="1"),
    "network.compact.missing": _MISSES.format(usual="[0.1]", all="[1]"),
    "network.compact.receiver.misses": _MISSES.format(usual="0", all="1"),
    "network.compact.receiver.missing": _MISSES.format(usual="[0.1]", all="[1]"),
    "network.transport.kind": '`"tcp"`, unless the model or the dissemination has no connections',
    "network.transport.restart_after_idle": "`true`; `false` if only a host's rate has turned TCP on",
    "network.transport.lanes": '`"one"`; `"by_type"` for Autobahn',
    "workload.block_max_bytes": "`block_bytes` if that is given; else `1000000`",
    "workload.share_interval_ms": "`50`; for a `chain`, it follows the block interval",
    "application.name": '`"ledger"`; `"abci"` with `abci` or `command`',
    "compute.sign_us": "that of the `preset`; else `50`",
    "compute.verify_us": "that of the `preset`; else `130`",
    "compute.verification": '`"single"`; `"aggregate"` if the protocol\'s authors aggregate',
    "compute.hash_us_per_mb": "that of the `preset`; else `0`",
    "compute.execute_us": "that of the `preset`; else `0`",
    "fault.kind": '`"byzantine"` with a `behaviour`',
    "fault.target": '`"all"` with a `count` or a `share`',
    "mqtt.lateness_budget_ms": "`5`; with store and forward, a hundredth of `consensus.delta_ms`",
}
