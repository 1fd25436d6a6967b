"""Energy from constants of your own: what does a block cost five weak satellites and two strong stations?"""

from quorbit import run_study

CPU_W = {"sat": 2.0, "gs": 15.0}  # made-up figures: put in those of your hardware
SENDING_J_PER_BYTE = 4e-7


def joules_per_block(result):
    # To add the energy for relaying, use the traffic in the table result.links.
    joules = sum(
        CPU_W[row["endpoint"].split("/")[0]] * row["cpu_ns"] / 1e9 + SENDING_J_PER_BYTE * row["sent_bytes"]
        for row in result.replicas.to_pylist()
    )
    return joules / result.consensus.committed_blocks


committee = [
    {"on": "orbit", "count": 5, "compute": {"preset": "radiation_hardened"}},
    {"on": "ground", "select": "all", "compute": {"preset": "server"}},
]
stations = [
    {"name": "svalbard", "latitude_deg": 78.2, "longitude_deg": 15.4, "elevation_mask_deg": 5},
    {"name": "troll", "latitude_deg": -72.0, "longitude_deg": 2.5, "elevation_mask_deg": 5},
]
changes = {"duration_s": 4, "ground_station": stations, "committee": committee}
protocols = {"consensus.protocol": ["pbft", "hotstuff"]}
study = run_study("smoke", set=changes, vary=protocols, metrics=[joules_per_block], repeat=3, out="studies/energy")
for row in study.table().to_pylist():
    print(f"{row['variant']:8} {row['mean']:.2f} J ({row['low']:.2f} to {row['high']:.2f})")
