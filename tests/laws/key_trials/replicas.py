"""Trials of the keys that say who takes part, with which processors, and under which load."""

import sys

from tests.laws.key_trials.scenarios import CLIENTS, CRASH, FIBRE, GROUND, LAB, MINING, ORBIT, TWO_TABLES
from tests.laws.key_trials.trial import Trial, trials, written

HOTSTUFF = written(LAB, {"consensus.protocol": "hotstuff"})
PYTHON = [sys.executable, "-IS"]
EXTERNAL = LAB | {"duration_s": 2, "consensus": {"command": [*PYTHON, "replica.py"], "protocol_folder": "one"}}
RUNS = [
    *trials(
        LAB,
        {
            "seed": 2,
            "at_s": 0.2,
            "duration_s": 0.3,
            "consensus.protocol": "raft",
            "consensus.first_leader": 1,
            "consensus.quorum": 4,
        },
    ),
    *trials(LAB, {"consensus.delta_ms": 60, "consensus.timeout_ms": 150}, given={"fault": [CRASH]}),
    *trials(LAB, {"consensus.leaders": "recent_voters"}, given={"consensus.protocol": "jolteon", "duration_s": 1}),
    *trials(
        {key: value for key, value in MINING.items() if key != "duration_s"},
        {"duration_blocks": 8},
        given={"duration_blocks": 4},
    ),
    *trials(
        {"chain": "cardano", "duration_s": 15, "committee": [{"name": "producers", "count": 4, "weight": 1}]},
        {"chain": "cosmos_hub"},
    ),
    *trials(EXTERNAL, {"consensus.command": [*PYTHON, "../two/replica.py"], "consensus.protocol_folder": "two"}),
]

COMMITTEES = [
    *trials(ORBIT, {"committee.0.count": 5, "committee.0.select": "first", "committee.0.offset": 3}),
    *trials(ORBIT, {"committee.0.keep_order": True}, given={"committee.0.select": "random"}),
    *trials(
        ORBIT, {"committee.0.near": "Tokyo"}, given={"committee.0.select": "compact", "committee.0.near": "London"}
    ),
    *trials(GROUND, {"committee.0.on": "terrestrial"}),
    *trials(FIBRE, {"committee.0.cities": {"London": 2, "Tokyo": 2}}),
    *trials(
        TWO_TABLES,
        {"committee.0.weight": 3, "committee.0.parameters": {"timeout_commit_ms": 100}},
        given={"consensus.protocol": "tendermint"},
    ),
    Trial(
        TWO_TABLES | {"fault": [CRASH | {"target": "committee/a"}]}, {"committee.0.name": "b", "committee.1.name": "a"}
    ),
    *trials(
        GROUND,
        {"follower.0.on": "terrestrial", "follower.0.select": "first", "follower.0.count": 3},
        given={"follower": [{"on": "orbit", "count": 2}], "network.hybrid": True},
    ),
]

ROTATING = written(
    ORBIT, {"duration_s": 1, "committee.0.count": 8, "consensus.epochs": {"length_s": 0.4, "lead_s": 0.1, "count": 4}}
)
EPOCHS = [
    *trials(
        ROTATING,
        {
            "consensus.epochs.length_s": 0.6,
            "consensus.epochs.select": "sunlit",
            "consensus.epochs.count": 5,
            "consensus.epochs.lead_s": 0.3,
            "consensus.epochs.state_bytes": 100_000,
        },
    ),
    *trials(
        ROTATING,
        {"consensus.epochs.near": "Sydney"},
        given={"consensus.epochs.select": "compact", "consensus.epochs.near": "London"},
    ),
    *trials(
        LAB,
        {"consensus.epochs.file": "same_voters.csv"},
        given={
            "committee.0.count": 5,
            "consensus.epochs": {"length_s": 0.2, "lead_s": 0.1, "count": 4, "select": "file", "file": "voters.csv"},
        },
    ),
]


def processor_trials(table):
    """Return the trials of the keys that `[compute]` shares with a committee's own table."""
    batches = {"compute.verification": "batch", "compute.batch_base_us": 10, "compute.batch_us": 10}
    return [
        *trials(
            LAB,
            {
                f"{table}.preset": "server",
                f"{table}.sign_us": 1000,
                f"{table}.verify_us": 1000,
                f"{table}.hash_us_per_mb": 100_000,
                f"{table}.execute_us": 10_000,
            },
        ),
        *trials(HOTSTUFF, {f"{table}.batch_base_us": 100, f"{table}.batch_us": 100}, given=batches),
        *trials(
            HOTSTUFF,
            {f"{table}.aggregate_base_us": 1000, f"{table}.aggregate_us": 100},
            given={"compute.verification": "aggregate"},
        ),
    ]


PROCESSORS = [
    *trials(HOTSTUFF, {"compute.signatures": "ed25519", "compute.verification": "aggregate"}),
    *trials(HOTSTUFF, {"compute.signature_bytes": 2420}, given={"compute.hash_us_per_mb": 100_000}),
    *trials(MINING, {"compute.execute": "on_commit"}, given={"compute.execute_us": 1000}),
    *processor_trials("compute"),
    *processor_trials("committee.0.compute"),
]

LOADS = [
    *trials(
        LAB, {"workload.transactions_per_s": 200, "workload.transaction_bytes": 500, "workload.block_max_bytes": 500}
    ),
    *trials(
        LAB,
        {"workload.block_bytes": 2000, "workload.block_bytes_of": "replica"},
        given={"workload": {"block_bytes": 1000}},
    ),
    *trials(
        LAB,
        {
            "workload.batches.max_bytes": 250,
            "workload.batches.max_delay_ms": 200,
            "workload.batches.acknowledged_by": "none",
        },
        given={"workload.batches": {}},
    ),
    *trials(
        CLIENTS,
        {
            "workload.mempool_max_bytes": 500,
            "workload.share": "none",
            "workload.share_interval_ms": 100,
            "client.0.at": "lab/2",
            "client.0.to": "replica/3",
            "client.0.transactions_per_s": 20,
        },
    ),
    *trials(CLIENTS, {"client.0.trace": "late.csv"}, given={"client": [{"at": "lab/1", "trace": "early.csv"}]}),
    *trials(
        CLIENTS,
        {
            "application.name": "quorbit.starter.application.my_application:MyApplication",
            "application.parameters": {"accounts": ["ann", "ben"]},
        },
        given={"application": {}},
    ),
    *trials(
        CLIENTS,
        {"application.folder": "two"},
        given={"application": {"name": "trial_application:Own", "folder": "one"}},
    ),
]

TRIALS = [*RUNS, *COMMITTEES, *EPOCHS, *PROCESSORS, *LOADS]
