"""Trials of the parameters of each built-in protocol. One that several protocols inherit must act in each."""

from tests.laws.key_trials.scenarios import LAB, MINING
from tests.laws.key_trials.trial import PARAMETERS, trials, written


def parameter_trials(protocol, tables, **values):
    changes = {PARAMETERS + name: value for name, value in values.items()}
    return trials(tables, changes, given={"consensus.protocol": protocol})


def with_fault(kind, replica, *window_s, duration_s=1.5, **keys):
    fault = {"kind": kind, "target": f"replica/{replica}", "window_s": list(window_s or [0]), **keys}
    return LAB | {"duration_s": duration_s, "fault": [fault]}


def with_parameters(tables, **values):
    return written(tables, {PARAMETERS + name: value for name, value in values.items()})


IDLE = LAB | {"duration_s": 1, "workload": {"transactions_per_s": 0}}
UNEVEN = LAB | {"network": {"model": "matrix", "file": "matrix.csv", "round_trips": False}}
PACED = (
    "pbft",
    "hotstuff",
    "jolteon",
    "hotstuff2",
    "monadbft",
    "tendermint",
    "simplex",
    "streamlet",
    "minimmit",
    "raft",
    "orbitbft",
)
SLOTS = with_parameters(LAB | {"duration_s": 1.5}, slot_ms=300, slots_per_epoch=4, validators=64)
LATE_BLOCKS = with_parameters(SLOTS | {"duration_s": 3}, slots_per_epoch=8, publish_ms=60, publish_spread_ms=60)

TRIALS = [
    *(trial for name in PACED for trial in parameter_trials(name, IDLE, block_interval_ms=400, propose_empty=False)),
    *parameter_trials("pbft", LAB, window=2, checkpoint_interval=2),
    *parameter_trials("orbitbft", LAB, window=2, checkpoint_interval=2, plane_size=2),
    *parameter_trials("tendermint", LAB, timeout_commit_ms=100, timeout_propose_ms=20),
    *parameter_trials(
        "tendermint",
        with_parameters(UNEVEN | {"duration_s": 1}, timeout_propose_ms=55),
        timeout_prevote_ms=1,
        timeout_precommit_ms=1,
        timeout_growth_ms=1,
    ),
    *parameter_trials("tendermint", with_fault("crash", 1, 0.1, 0.2, duration_s=0.5), fetch_on_restart=False),
    *parameter_trials("alpenglow", LAB, block_interval_ms=200),
    *parameter_trials("alpenglow", with_fault("partition", 1), standstill_deltas=5),
    *parameter_trials("mysticeti", LAB, leaders=2, round_interval_ms=100, family="cordial_miners"),
    *parameter_trials("mysticeti", with_fault("crash", 1, 0.01), disconnect_ms=1000),
    *parameter_trials("mysticeti", with_fault("partition", 1, 0.1, 0.6), free_jumps=True),
    *parameter_trials("mahi_mahi", LAB, leaders=2, round_interval_ms=100, family="mahi_mahi_5"),
    *parameter_trials("mahi_mahi", with_fault("partition", 1, 0.1, 0.6), free_jumps=True),
    *parameter_trials(
        "autobahn", UNEVEN, parallel_slots=1, optimistic_tips=False, fast_path_wait_ms=50, batch_interval_ms=200
    ),
    *parameter_trials("autobahn", with_parameters(LAB, fast_path_wait_ms=50), fast_path=False),
    *parameter_trials("raft", IDLE, window=2),
    *parameter_trials("raft", with_fault("partition", 2), prevote=False),
    *parameter_trials(
        "longest_chain", MINING, block_interval_s=0.1, confirmations=2, tie_break="uniform", build_ms=20, slot_ms=10
    ),
    *parameter_trials("gasper", SLOTS, slot_ms=400, slots_per_epoch=5, validators=8, aggregators=1, publish_ms=20),
    *parameter_trials("gasper", LATE_BLOCKS, publish_spread_ms=10, overrule_late_blocks=False),
    *parameter_trials(
        "gasper",
        with_parameters(LATE_BLOCKS | {"duration_s": 6}, publish_ms=30, publish_spread_ms=100),
        boost_percent=0,
    ),
]
