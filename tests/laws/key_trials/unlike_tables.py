"""Trials in which a key acts through only some tables of an array. The others must not get it reported as unused."""

from tests.laws.key_trials.faults import attack
from tests.laws.key_trials.network import BOTH_RECEIVERS, RECEIVERS
from tests.laws.key_trials.scenarios import (
    GROUND,
    HYBRID,
    MINING,
    ORBIT,
    OTHER_SHELL,
    SHELL,
    STATIONS,
    TWO_TABLES,
)
from tests.laws.key_trials.trial import trials

IN_FIRST_SHELL = ORBIT | {"committee": [{"on": "a", "count": 4}]}
BRIDGED = [SHELL | {"isl": "none", "links_to": ["b"]}, SHELL | {"name": "b", "altitude_km": 1000, "isl": "none"}]
WIRED = [{"name": name, "fibre_only": True} for name in ("Madrid", "Sydney")]
ON_FIBRE = {"on": "terrestrial", "select": ["net/Madrid", "net/Sydney"]}
GATEWAYS = HYBRID | {"duration_s": 0.5, "ground_station": [*WIRED, *STATIONS], "committee": [ON_FIBRE]}
OWN_LINK = {
    "name": "Madrid",
    "elevation_mask_deg": 5,
    "access_delay_ms": 1,
    "access_jitter_ms": 1,
    "gsl_rate_mbps": {"up": 50, "down": 50},
    "weight": 2,
}
SLOW = {"kind": "slow", "target": "replica/1", "delay_ms": 5}

BY_ARRAY = {
    "shell": [
        *trials(
            IN_FIRST_SHELL, {"network.isl_delay_us": 5000}, given={"shell": [SHELL, OTHER_SHELL | {"isl": "none"}]}
        ),
        *trials(
            IN_FIRST_SHELL,
            {"network.isl_rate_gbps": 0.01},
            given={"shell": [SHELL, OTHER_SHELL | {"isl_rate_gbps": 1}]},
        ),
        *trials(ORBIT, {"network.isl_delay_us": 5000}, given={"shell": BRIDGED, "committee.0.count": 2}),
        *trials(
            GROUND, {"network.access_delay_ms": 5}, given={"shell": [SHELL, OTHER_SHELL | {"ground_links": False}]}
        ),
    ],
    "committee": [
        *trials(
            GROUND,
            {"network.terrestrial_rate_gbps": 0.001},
            given={
                "consensus": MINING["consensus"],
                "committee": [
                    {"on": "terrestrial", "select": ["net/London", "net/Paris"]},
                    {"on": "ground", "select": ["gs/Chicago", "gs/Tokyo"]},
                ],
            },
        ),
        *trials(
            GATEWAYS,
            {"network.isl_delay_us": 5000, "network.terrestrial_rate_gbps": 0.001},
            given={"committee": [ON_FIBRE, {"on": "orbit", "count": 2}]},
        ),
        *trials(
            GROUND,
            {"network.access_delay_ms": 5},
            given={"committee": [{"on": "ground", "count": 2}, {"on": "orbit", "count": 2}]},
        ),
        *trials(
            RECEIVERS,
            {"network.compact.receiver.1.misses": 0.1, "network.compact.request_bytes": 1000},
            given={"network.compact.misses": 0, "committee": BOTH_RECEIVERS},
        ),
        *trials(
            TWO_TABLES,
            {"consensus.parameters.publish_spread_ms": 20},
            given={"duration_s": 2, "consensus.protocol": "gasper", "committee.0.parameters": {"publish_ms": 30}},
        ),
        *trials(
            TWO_TABLES,
            {"consensus.timeout_ms": 20},
            given={
                "consensus.protocol": "tendermint",
                "committee.0.parameters": {
                    f"timeout_{step}_ms": 200 for step in ("propose", "prevote", "precommit", "growth")
                },
            },
        ),
    ],
    "ground_station": [
        *trials(
            GROUND,
            {
                "network.access_delay_ms": 5,
                "network.access_preset": "starlink_2025",
                "network.gsl_rate_mbps.up": 1,
                "committee.0.weight": 5,
            },
            given={"ground_station": [OWN_LINK, *STATIONS[1:]]},
        ),
        *trials(
            GATEWAYS,
            {"network.isl_delay_us": 5000},
            given={"committee.0.select": ["net/Madrid", "net/Chicago", "net/Tokyo"]},
        ),
    ],
    "client": [
        *trials(
            GATEWAYS,
            {"network.access_delay_ms": 20},
            given={
                "workload": {},
                "client": [{"at": at, "transactions_per_s": 20} for at in ("net/Madrid", "sat/a/00/00")],
            },
        ),
        *trials(
            GROUND,
            {"network.access_delay_ms": 20},
            given={
                "committee": ORBIT["committee"],
                "workload": {},
                "client": [{"at": at, "transactions_per_s": 20} for at in ("gs/Tokyo", "sat/a/00/00")],
            },
        ),
    ],
    "follower": trials(
        GATEWAYS,
        {"network.isl_delay_us": 5000},
        given={"follower": [{"on": "terrestrial", "select": ["net/Paris"]}, {"on": "orbit", "count": 2}]},
    ),
    "fault": [
        *trials(
            GATEWAYS,
            {"network.isl_delay_us": 5000},
            given={"fault": [SLOW, {"kind": "outage", "target": "link/net/Madrid~net/Sydney"}]},
        ),
        *trials(MINING, {"consensus.timeout_ms": 20}, given={"fault": [SLOW, attack("slow")]}),
    ],
}
