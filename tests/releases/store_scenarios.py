"""Stores scenarios as a run would, with the last release: `store_scenarios.py FOLDER FILE…`.

It prints the parameters that each protocol gets, with their defaults, because a stored scenario lacks these.
"""

import json
import sys
from pathlib import Path

import msgspec

from quorbit import load_scenario
from quorbit.node.protocol_registry import load_protocol


def parameters_of(scenario):
    consensus = scenario.consensus
    parameters = msgspec.convert(dict(consensus.parameters), load_protocol(consensus.protocol).Parameters)
    return json.loads(json.dumps(msgspec.structs.asdict(parameters)))


if __name__ == "__main__":
    found = []
    for number, file in enumerate(sys.argv[2:]):
        scenario = load_scenario(file)
        Path(sys.argv[1], f"{number}.toml").write_text(scenario.toml(), encoding="utf-8")
        found.append(parameters_of(scenario))
    print(json.dumps(found))
