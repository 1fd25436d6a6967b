"""Trials of the keys of shells and ground stations."""

from datetime import UTC, datetime

from tests.laws.key_trials.scenarios import (
    BIG_BLOCKS,
    CRASH,
    FIBRE,
    GROUND,
    HYBRID,
    ORBIT,
    OTHER_SHELL,
    PASSES,
    SHELL,
    TCP,
)
from tests.laws.key_trials.trial import Trial, trials

NOON = datetime(2026, 1, 1, 12, tzinfo=UTC)
TWO_SHELLS = ORBIT | {"shell": [SHELL, OTHER_SHELL]}
STRIDES = {"committee.0.count": 5, "shell.0.isl": "strides", "shell.0.planes": 12, "shell.0.satellites_per_plane": 21}
OPERATOR_DOWN = {"fault": [CRASH | {"target": "operator/x"}]}

SHELLS = [
    *trials(
        ORBIT,
        {
            "shell.0.pattern": "walker_star",
            "shell.0.planes": 7,
            "shell.0.satellites_per_plane": 12,
            "shell.0.phasing": 1,
            "shell.0.altitude_km": 1300,
            "shell.0.inclination_deg": 70,
            "shell.0.plane_spacing_deg": 20,
            "shell.0.isl": "nearest",
            "shell.0.isl_rate_gbps": 0.01,
            "shell.0.polar_cutoff_deg": 30,
            "shell.0.cross_plane_shift": -1,
            "shell.0.seam": "open",
        },
    ),
    *trials(ORBIT, {"shell.0.isl_per_satellite": 2}, given={"shell.0.isl": "nearest"}),
    *trials(ORBIT, {"shell.0.in_plane_stride": 2, "shell.0.cross_plane_strides": [5]}, given=STRIDES),
    *trials(
        ORBIT, {"shell.0.altitude_strides": [1]}, given={"shell.0.isl": "strides", "shell.0.altitude_km": [1300, 1400]}
    ),
    *trials(
        ORBIT,
        {"shell.0.file": "high_ring.csv", "shell.0.isl": "none"},
        given={"shell": [{"pattern": "elements", "file": "low_ring.csv"}]},
    ),
    *trials(ORBIT, {"constellation": "telesat_shell1"}, given={"shell": [], "constellation": "iridium"}),
    # Turning a shell changes only its distances to other things.
    *trials(
        GROUND,
        {
            "start": NOON,
            "shell.0.epoch": NOON,
            "shell.0.first_raan_deg": 20,
            "shell.0.first_longitude_deg": 20,
            "shell.0.node_local_time": "18:00",
        },
    ),
    *trials(GROUND, {"shell.1.ground_links": False}, given={"shell": [SHELL, OTHER_SHELL]}),
    *trials(TWO_SHELLS, {"shell.0.links_to": ["b"]}),
    *trials(TWO_SHELLS | OPERATOR_DOWN, {"shell.0.operator": "x"}, given={"shell.1.operator": "x"}),
    Trial(TWO_SHELLS | {"committee": [{"on": "a", "count": 4}]}, {"shell.0.name": "b", "shell.1.name": "a"}),
]

STATIONS = [
    *trials(
        GROUND,
        {
            "ground_stations": ["Madrid"],
            "ground_station.0.name": "Madrid",
            "ground_station.2.elevation_mask_deg": 50,
            "ground_station.2.horizon_deg": [[0, 50], [180, 50]],
            "ground_station.2.antennas": 1,
            "ground_station.0.access_delay_ms": 5,
            "ground_station.0.access_jitter_ms": 5,
            "ground_station.0.gsl_rate_mbps.up": 1,
            "ground_station.0.gsl_rate_mbps.down": 1,
            "ground_station.0.weight": 3,
            "ground_station.0.dish": "starlink",
        },
    ),
    *trials(
        GROUND,
        {
            "ground_station.0.latitude_deg": 40,
            "ground_station.0.longitude_deg": 10,
            "ground_station.0.altitude_m": 3000,
        },
        given={"ground_station.0.latitude_deg": 50, "ground_station.0.longitude_deg": 0},
    ),
    *trials(
        HYBRID,
        {"ground_station.0.customer": True, "ground_station.0.fibre_only": True, "ground_station.0.fibre": False},
    ),
    *trials(PASSES, {"ground_station.0.setup_s": 1300}),
    *trials(FIBRE | BIG_BLOCKS, {"ground_station.0.uplink_mbps": 1}, given=TCP),
    *trials(FIBRE | OPERATOR_DOWN, {"ground_station.0.operator": "x"}, given={"ground_station.1.operator": "x"}),
    *trials(FIBRE, {"ground_station.0.city": "Paris"}, given={"fault": [CRASH | {"target": "city/Paris"}]}),
    *trials(
        FIBRE,
        {"ground_station.0.id": "server2"},
        given={
            "network.terrestrial": "round_trips.csv",
            "ground_station.0.name": "Madrid",
            "ground_station.0.id": "server1",
        },
    ),
]

TRIALS = [*SHELLS, *STATIONS]
