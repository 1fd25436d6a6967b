"""What a stored scenario means by a key that it lacks. These values never change, whatever becomes of the defaults."""

from collections.abc import Mapping
from math import inf
from typing import Any, Final

ADDED_KEYS: Final[Mapping[str, Any]] = {
    "times_from": "start",
    "follower": [],
    "real_chain.validation": "",
    "consensus.leaders": "in_turn",
    "ground_station.customer": False,
    "ground_station.fibre": True,
    "ground_station.fibre_only": False,
    "network.gsl_acquisition_s": 0.0,
    "network.isl_burst_mb": 10.0,
    "network.isl_busy": 0.0,
    "network.isl_delay_us": 0.0,
    "network.isl_priority": False,
    "network.message_lifetime_s": inf,
    "network.nodes": [],
    "network.storage_mb": inf,
    "network.store_and_forward": False,
    "network.terrestrial_rate_of": "link",
    "network.gossip.flush_ms": 0.0,
    "network.gossip.replace_ms": 0.0,
    "network.gossip.sleep_ms": 0.0,
    "network.transport": {},
    "network.transport.kind": "none",
    "network.transport.control": "cubic",
    "network.transport.restart_after_idle": True,
    "network.transport.initial_window": 10,
    "network.transport.buffer_mb": 4.194304,
    "network.transport.nagle": False,
    "network.transport.handshake_trips": 1,
    "network.transport.warm": False,
    "network.transport.give_up_s": inf,
    "network.transport.lanes": "one",
    "compute.execute": "on_commit",
    "compute.signature_bytes": 64,
    "mqtt.clock": "model",
    "program.event": [],
}
"""The keys that came, or got a default, after 0.1.0, each with the value that does what Quorbit did without it.

A stored scenario has all other keys, unless they were None or their whole table is missing.
"""

_BFT: Final = {"block_interval_ms": 0, "propose_empty": True}
_PBFT: Final = _BFT | {"window": 1, "checkpoint_interval": 128}
_DAG: Final = {"leaders": 1, "free_jumps": False, "round_interval_ms": 0}
PARAMETERS: Final[Mapping[str, Mapping[str, Any]]] = {
    **dict.fromkeys(("hotstuff", "jolteon", "hotstuff2", "monadbft", "simplex", "streamlet", "minimmit"), _BFT),
    "pbft": _PBFT,
    "orbitbft": _PBFT,
    "tendermint": _BFT | {"timeout_commit_ms": 0, "fetch_on_restart": False},
    "raft": _BFT | {"window": 1, "prevote": True},
    "alpenglow": {"block_interval_ms": 0, "standstill_deltas": 40},
    "mysticeti": _DAG | {"family": "mysticeti"},
    "mahi_mahi": _DAG | {"family": "mahi_mahi_4"},
    "autobahn": {
        "parallel_slots": 4,
        "optimistic_tips": True,
        "fast_path": True,
        "fast_path_wait_ms": 0,
        "batch_interval_ms": 0,
    },
    "longest_chain": {
        "block_interval_s": 2.0,
        "confirmations": 6,
        "tie_break": "first_seen",
        "build_ms": 0,
        "slot_ms": 0,
    },
    "gasper": {
        "slot_ms": 0,
        "slots_per_epoch": 8,
        "validators": 1024,
        "aggregators": 4,
        "boost_percent": 40,
        "overrule_late_blocks": True,
        "publish_ms": 0,
        "publish_spread_ms": 0,
    },
}
"""The defaults of the built-in protocols up to 1.10.0, apart from None. A stored scenario has only given parameters."""
