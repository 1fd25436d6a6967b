"""Satellites of your own: 40 of them in five planes, all of which vote."""

from quorbit import make_scenario, simulate

scenario = make_scenario(
    {
        "duration_s": 5,
        "consensus": {"protocol": "simplex"},
        "committee": [{"on": "mine"}],  # without a count, every satellite votes
        "shell": [
            {"name": "mine", "planes": 5, "satellites_per_plane": 8, "altitude_km": 1200, "inclination_deg": 70},
        ],
    }
)
result = simulate(scenario)
print(f"{result.consensus.committed_blocks} blocks, final after {result.consensus.finality_ms.p50:.0f} ms")
