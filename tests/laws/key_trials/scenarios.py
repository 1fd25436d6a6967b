"""The scenarios that trials start from, and the files that they name. Runs are as short as their keys allow."""

from tests.external.programs import SMALL
from tests.laws.key_trials.trial import written

LAB = {
    "duration_s": 0.5,
    "consensus": {"protocol": "pbft", "delta_ms": 100},
    "committee": [{"on": "laboratory", "count": 4}],
    "network": {"model": "fixed", "delay_ms": 50},
    "workload": {"transactions_per_s": 100},
    "compute": {"signatures": "modelled"},
}
BIG_BLOCKS = {"workload": {"block_bytes": 50_000}}
TCP = {"network.transport.kind": "tcp"}
CRASH = {"kind": "crash", "target": "replica/0"}
TWO_TABLES = LAB | {"committee": [{"on": "laboratory", "count": 2, "name": name} for name in "ab"]}
CLIENTS = LAB | {"workload": {}, "client": [{"at": "lab/1", "transactions_per_s": 50}]}
MINING = LAB | {"duration_s": 1, "consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": 0.05}}}

SHELL = {"name": "a", "planes": 6, "satellites_per_plane": 11, "altitude_km": 1400, "inclination_deg": 55}
OTHER_SHELL = SHELL | {"name": "b", "altitude_km": 1200, "first_raan_deg": 30}
ORBIT = LAB | {"duration_s": 0.3, "shell": [SHELL], "committee": [{"on": "orbit", "count": 4}], "network": {}}
SHORT_RANGE = {"network.isl_max_range_km": 5016}
"""With this range, links between planes come and go."""

CITIES = ["London", "Paris", "Chicago", "Tokyo"]
STATIONS = [{"name": name, "elevation_mask_deg": 5} for name in CITIES]
GROUND = ORBIT | {"ground_station": STATIONS, "committee": [{"on": "ground"}]}
FIBRE = GROUND | {
    "shell": [],
    "ground_station": [{"name": name} for name in CITIES],
    "committee": [{"on": "terrestrial"}],
}
HYBRID = GROUND | {"network": {"hybrid": True}}


def slowed(tables, duration_s):
    """Return a longer run with about four blocks, during which satellites move."""
    pace = {"consensus.delta_ms": 1000 * duration_s, "consensus.parameters.block_interval_ms": 250 * duration_s}
    updates = {"network.update_interval_s": duration_s / 4, "network.reconfiguration_interval_s": duration_s / 4}
    return written(tables, {"duration_s": duration_s, "workload.transactions_per_s": 0} | pace | updates)


PASSES = ORBIT | {
    "duration_s": 4000,
    "consensus": {"protocol": "pbft", "delta_ms": 4_000_000, "parameters": {"block_interval_ms": 1_000_000}},
    "shell": [SHELL | {"planes": 1, "satellites_per_plane": 4, "inclination_deg": 90, "isl": "none"}],
    "ground_station": [{"name": "pole", "latitude_deg": 90, "longitude_deg": 0, "antennas": 1}],
    "network": {"store_and_forward": True},
    "workload": {"block_bytes": 2000},
}
"""Four satellites pass over the pole in turn, one every 1,700 s."""


def _pairs(columns, names, values):
    """Return a CSV with a row for each ordered pair of `names`. `values` gets the sum of their positions."""
    rows = (f"{a},{b},{values(i + j)}" for i, a in enumerate(names) for j, b in enumerate(names) if a != b)
    return "\n".join([f"source,target,{columns}", *rows])


def _ring(revolutions_per_day):
    head = "NORAD_CAT_ID,EPOCH,MEAN_MOTION,INCLINATION,RA_OF_ASC_NODE,MEAN_ANOMALY,ECCENTRICITY,ARG_OF_PERICENTER,BSTAR"
    rows = (f"{slot + 1},2026-01-01T00:00:00,{revolutions_per_day},53,0,{slot * 30},0,0,0" for slot in range(12))
    return "\n".join([head, *rows])


_APPLICATION = """
from quorbit.starter.application.my_application import MyApplication
class Own(MyApplication):
    @classmethod
    def generate(cls, parameters, client, number, size_bytes, rng):
        return f"{number}=%s".encode()
"""
FILES = {
    "matrix.csv": ",a,b,c,d\na,0,50,60,70\nb,50,0,80,90\nc,60,80,0,40\nd,70,90,40,0",
    "delays.csv": _pairs("one_way_ms", "abcd", lambda distance: 30 + 10 * distance),
    "contacts.csv": _pairs("start,end,one_way_ms", "abcd", lambda distance: f"0.1,10,{30 + 10 * distance}"),
    "round_trips.csv": _pairs("rtt_ms", [*CITIES, "server1", "server2"], lambda distance: 60 + 10 * distance),
    "regions.csv": "region,up_mbps,down_mbps,east,west\neast,10,50,40,90\nwest,10,50,90,60",
    "slow_regions.csv": "region,up_mbps,down_mbps,east\neast,1,5,80",
    "peers.csv": "0,1\n1,2\n2,3",
    "early.csv": "at_s\n0.01",
    "late.csv": "at_s\n0.2",
    "voters.csv": "lab/0,lab/1,lab/2,lab/3\nlab/1,lab/2,lab/3,lab/4",
    "same_voters.csv": "lab/0,lab/1,lab/2,lab/3",
    "low_ring.csv": _ring(15),
    "high_ring.csv": _ring(13),
    "passes.csv": "station,satellite,start,end\npole,a/00/00,1600,1800\npole,a/00/03,3300,3500",
    "named_passes.csv": "station,satellite,start,end\npole,a/00/00,1600,1800\npole,Lark,3300,3500",
    "one/replica.py": SMALL % ("return [send()]", ""),
    "two/replica.py": SMALL % ("return []", ""),
    "one/trial_application.py": _APPLICATION % "one",
    "two/trial_application.py": _APPLICATION % "another",
}
