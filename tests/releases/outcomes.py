"""The results of a release's scenarios: numbers of runs with several seeds, for another release to be compared with.

Digests hold within one release. What nothing random enters is the same in every later one, and is stored as one value;
what is drawn keeps its distribution, and is stored as a list with a value for each seed.
"""

import json

from quorbit import load_scenario, simulate

SEEDS = range(1, 13)
NUMBERS = (
    "safety.ok",
    "consensus.proposed_blocks",
    "consensus.committed_blocks",
    "consensus.stale_blocks",
    "consensus.view_changes",
    "consensus.finality_ms.p50",
    "consensus.finality_last_ms.mean",
    "consensus.block_interval_ms.mean",
    "consensus.transactions_per_s",
    "consensus.transaction_latency_ms.mean",
    "propagation.t90_ms.mean",
    "compute.utilisation.mean",
    "network.messages",
    "network.bytes",
    "network.link_bytes",
    "bound.ratio",
    "workload.submitted",
)


def outcome(file, seed):
    """The numbers of one run, to six digits."""
    found = simulate(load_scenario(file, [f"seed={seed}"])).to_dict()
    return {key: number_at(found, key) for key in NUMBERS}


def number_at(found, key):
    """The number that a key such as `consensus.finality_ms.p50` leads to; None if there is none in this run."""
    for part in key.split("."):
        found = found[part] if found is not None else None
    return float(f"{found:.6g}") if isinstance(found, float) else found


def outcomes(file, seeds=SEEDS):
    """For each number its value, or a list of them where it is not the same for all seeds."""
    runs = [outcome(file, seed) for seed in seeds]
    columns = {key: [run[key] for run in runs] for key in NUMBERS}
    return {key: values[0] if values.count(values[0]) == len(values) else values for key, values in columns.items()}


def write_by_line(file, found):
    """Write a JSON object with one line for each key."""
    lines = (f"{json.dumps(name)}: {json.dumps(value)}" for name, value in found.items())
    file.write_text("{\n" + ",\n".join(lines) + "\n}\n", encoding="utf-8")
