"""A study of your own: how much later are blocks final if the satellites fly at another altitude than 780 km?"""

from datetime import UTC, datetime
from statistics import mean, stdev

from quorbit import load_scenario, simulate


def finality_ms(altitude_km, repetition):
    """The median of one run. Each repetition has a start and a first leader of its own, the same for all altitudes."""
    start = datetime(2026, 1, 1, 5 * repetition, tzinfo=UTC)
    changes = {
        "duration_s": 2,
        "start": start,
        "committee.0.count": 9,
        "consensus.first_leader": repetition,
        "shell.star.altitude_km": altitude_km,
    }
    result = simulate(load_scenario("smoke", set=changes))
    if result.partial:  # as when memory runs out
        raise SystemExit("a run was cut short")
    return result.consensus.finality_ms.p50


usual = [finality_ms(780, repetition) for repetition in range(4)]
for altitude_km in (600, 1000, 1400):
    later = [finality_ms(altitude_km, repetition) - usual[repetition] for repetition in range(4)]
    print(f"{altitude_km:5} km: {mean(later):+5.1f} ms, with a standard deviation of {stdev(later):.1f} ms")
