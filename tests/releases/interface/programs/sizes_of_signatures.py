"""Compares two sizes of signatures by their traffic, and by the time until a client has its confirmation."""

from quorbit import Result, load_scenario, simulate

FILE = "1.10.0/scenarios/large_signatures_hotstuff.toml"

small = simulate(load_scenario(FILE, ["compute.signature_bytes=64"]))

for large in (simulate(FILE), Result.read("1.10.0/stored/run_with_signatures")):
    assert large.ok and large.scenario.compute.signature_bytes == 2420
    assert large.network.bytes / large.network.messages > 2420 > small.network.bytes / small.network.messages
    assert large.workload.confirmation_ms.p50 > small.workload.confirmation_ms.p50
