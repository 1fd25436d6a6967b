"""Trials of the keys of `[network]`."""

from datetime import UTC, datetime

from tests.laws.key_trials.scenarios import (
    BIG_BLOCKS,
    CRASH,
    FIBRE,
    GROUND,
    LAB,
    ORBIT,
    PASSES,
    SHORT_RANGE,
    STATIONS,
    TCP,
    slowed,
)
from tests.laws.key_trials.trial import Trial, trials, written

INTERNET = written(LAB, {"network": {"model": "internet", "regions_file": "regions.csv"}, "committee.0.region": "east"})
MODELS = [
    *trials(LAB, {"network.delay_ms": 60, "network.loss": 0.2}),
    *trials(
        LAB,
        {"network.delay_mean_ms": 60, "network.delay_std_ms": 10},
        given={"network": {"model": "normal", "delay_mean_ms": 50, "delay_std_ms": 5}},
    ),
    *trials(
        LAB,
        {"network.delay_low_ms": 50, "network.delay_high_ms": 80},
        given={"network": {"model": "uniform", "delay_low_ms": 40, "delay_high_ms": 60}},
    ),
    *trials(
        LAB,
        {"network.file": "delays.csv", "network.round_trips": True},
        given={"network": {"model": "matrix", "file": "matrix.csv", "round_trips": False}},
    ),
    *trials(
        INTERNET,
        {
            "committee.0.region": "west",
            "network.regions_file": "slow_regions.csv",
            "network.uplink": "until_arrival",
            "network.small_below_bytes": 0,
            "network.small_message_ms": 10,
        },
    ),
]

QUEUES = {"network.model": "links"}
OUTAGE = {"kind": "outage", "target": "plane/a/1", "window_s": [0.05]}
LINKS = [
    *trials(
        ORBIT,
        {
            "network.model": "links",
            "network.update_interval_s": 0.1,
            "network.isl_rate_gbps": 0.01,
            "network.isl_busy": 0.5,
            "network.isl_max_range_km": 5016,
            "network.isl_grazing_altitude_km": 1200,
            "network.isl_terminals": 3,
            "network.isl_delay_us": 1000,
            "network.processing_us_per_hop": 1000,
        },
    ),
    *trials(ORBIT, {"network.isl_burst_mb": 50, "network.isl_priority": True}, given={"network.isl_busy": 0.5}),
    *trials(
        slowed(ORBIT, 600),
        {
            "network.reconfiguration_interval_s": 400,
            "network.reconfiguration_offset_s": 70,
            "network.isl_acquisition_s": 0,
        },
        given=SHORT_RANGE,
    ),
    *trials(
        GROUND,
        {
            "network.gsl_rate_mbps.up": 1,
            "network.gsl_rate_mbps.down": 1,
            "network.gsl_policy": "best",
            "network.gsl_terminals": 1,
            "network.gsl_max_range_km": 2500,
            "network.access_preset": "starlink_2025",
            "network.access_delay_ms": 5,
            "network.access_jitter_ms": 5,
            "network.hybrid": True,
        },
    ),
    *trials(slowed(GROUND, 600), {"network.gsl_acquisition_s": 10}),
    *trials(GROUND, {"network.gsl_best": 3}, given={"network.gsl_policy": "best"}),
    *trials(ORBIT, {"network.ground_relay": True}, given={"ground_station": STATIONS}),
    *trials(GROUND | BIG_BLOCKS, {"network.mtu_bytes": 20_000, "network.gsl_buffer_mb": 0.06}, given=QUEUES),
    *trials(ORBIT | BIG_BLOCKS, {"network.isl_buffer_mb": 0.06}, given=QUEUES),
    *trials(GROUND | BIG_BLOCKS, {"network.mtu_bytes": 500}, given={"network.model": "full"}),
    *trials(ORBIT, {"network.vanished_links": "reroute"}, given=QUEUES | SHORT_RANGE | {"fault": [OUTAGE]}),
    *trials(FIBRE, {"network.terrestrial": "round_trips.csv", "network.terrestrial_rate_gbps": 0.001}),
    *trials(
        FIBRE | BIG_BLOCKS,
        {"network.terrestrial_rate_of": "host"},
        given=TCP | {"duration_s": 1, "network.terrestrial_rate_gbps": 0.001},
    ),
]

CONTACT_PLAN = written(
    LAB,
    {
        "network": {"model": "contacts", "file": "contacts.csv"},
        "consensus.timeout_ms": 1000,
        "consensus.parameters.block_interval_ms": 0,
    },
)
CONTACTS = [
    *trials(PASSES, {"network.storage_mb": 0.001, "network.message_lifetime_s": 100, "network.bookings": "passes.csv"}),
    *trials(CONTACT_PLAN, {"network.store_and_forward": False, "network.nodes": ["b", "c", "d", "a"]}),
    *trials(
        PASSES,
        {"network.bookings_start": datetime(2026, 1, 1, 0, 1, tzinfo=UTC)},
        given={"network.bookings": "passes.csv"},
    ),
    *trials(
        PASSES,
        {"network.satellite_names": {"Lark": "a/00/02"}},
        given={"network.bookings": "named_passes.csv", "network.satellite_names": {"Lark": "a/00/03"}},
    ),
]

GOSSIP = written(FIBRE, {"network.dissemination": "gossip", "network.gossip.push": 1})
COMPACT = written(FIBRE | BIG_BLOCKS, {"network.compact": {"enabled": True, "misses": 0.5}})
RECEIVERS = written(
    COMPACT,
    {"network.compact.receiver": [{"name": "near"}, {"name": "far", "misses": 1}], "committee.0.receiver": "far"},
)
BOTH_RECEIVERS = [
    {"on": "terrestrial", "select": ["net/London", "net/Paris"], "receiver": "near"},
    {"on": "terrestrial", "select": ["net/Chicago", "net/Tokyo"], "receiver": "far"},
]
BROADCASTS = [
    *trials(FIBRE, {"network.dissemination": "gossip", "network.compact.enabled": True}),
    *trials(
        GOSSIP,
        {
            "network.validation_us": 1000,
            "network.gossip.peers": 2,
            "network.gossip.peers_file": "peers.csv",
            "network.gossip.push": 2,
            "network.gossip.lazy": 0,
            "network.gossip.announcement_bytes": 1000,
            "network.gossip.request_bytes": 1000,
            "network.gossip.heartbeat_ms": 100,
            "network.gossip.retry_ms": 5,
            "network.gossip.sleep_ms": 20,
            "network.gossip.flush_ms": 20,
        },
    ),
    *trials(
        GOSSIP,
        {"network.gossip.rounds": 3, "network.gossip.round_ms": 30},
        given={"network.gossip.rounds": 2, "network.gossip.round_ms": 10},
    ),
    *trials(
        GOSSIP,
        {"network.gossip.replace_ms": 20},
        given={"network.gossip.peers": 2, "fault": [CRASH | {"target": "replica/3"}]},
    ),
    *trials(
        GOSSIP,
        {"real_chain.mesh_peers": 12},
        given=TCP
        | {"real_chain": {"name": "Own", "nodes": 100}, "network.gossip.peers": 3, "committee.0.uplink_mbps": 1},
    ),
    *trials(
        FIBRE | BIG_BLOCKS,
        {
            "network.shreds.data": 2,
            "network.shreds.parity": 0,
            "network.shreds.fanout": 1,
            "network.shreds.header_bytes": 500,
            "network.shreds.whole_below_bytes": 100_000,
        },
        given={"network.dissemination": "shreds", "network.shreds": {"data": 4, "parity": 4}},
    ),
    *trials(
        COMPACT,
        {
            "network.compact.reference_bytes": 32,
            "network.compact.misses": 1,
            "network.compact.missing": [0.9],
            "network.compact.request_bytes": 1000,
        },
    ),
    *trials(
        RECEIVERS,
        {
            "committee.0.receiver": "near",
            "network.compact.receiver.1.misses": 0.1,
            "network.compact.receiver.1.missing": [0.9],
        },
    ),
    Trial(
        written(RECEIVERS, {"committee": BOTH_RECEIVERS}),
        {"network.compact.receiver.0.name": "far", "network.compact.receiver.1.name": "near"},
    ),
]

CONNECTED = written(LAB | BIG_BLOCKS, TCP | {"duration_s": 1, "consensus.delta_ms": 1000})
TRANSPORT = [
    *trials(
        CONNECTED,
        {
            "network.transport.kind": "quic",
            "network.transport.control": "bbr",
            "network.transport.initial_window": 2,
            "network.transport.buffer_mb": 0.01,
            "network.transport.nagle": True,
            "network.transport.handshake_trips": 2,
            "network.transport.warm": True,
            "network.transport.lanes": "by_type",
            "committee.0.uplink_mbps": 2,
        },
    ),
    *trials(
        CONNECTED,
        {"network.transport.restart_after_idle": False},
        given={"duration_s": 5, "consensus.parameters.block_interval_ms": 2000},
    ),
    *trials(
        CONNECTED,
        {"network.transport.give_up_s": 0.1},
        given={"fault": [{"kind": "partition", "target": "replica/1", "window_s": [0.1, 0.6]}]},
    ),
]

TRIALS = [*MODELS, *LINKS, *CONTACTS, *BROADCASTS, *TRANSPORT]
