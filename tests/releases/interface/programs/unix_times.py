"""Unix times in microseconds and nanoseconds give the same run as seconds from the start."""

from math import isclose

from quorbit import load_scenario, simulate


def mean_latency_ms(unit):
    files = [f"network.file=1.8.0/scenarios/delays_{unit}.csv", f"client.0.trace=1.8.0/scenarios/trace_{unit}.csv"]
    run = simulate(load_scenario("1.8.0/scenarios/unix_times_raft.toml", files))
    assert run.workload.submitted == 3
    assert run.consensus.finality_ms.max > 80 > run.consensus.finality_ms.mean, "the round trip rises to 80 ms"
    return run.consensus.transaction_latency_ms.mean


expected_ms = mean_latency_ms("s")
for unit in ("us", "ns"):
    assert isclose(mean_latency_ms(unit), expected_ms, abs_tol=0.01), unit
