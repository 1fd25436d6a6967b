# ruff: noqa: E501 - a mistake is easiest to find on one line
"""Wrong scenarios, and where each is wrong: a scenario that is right, and what breaks it.

What each is told stands in `mistakes.txt`; `test_mistakes.py` compares both.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import pytest

from quorbit.scenario import ScenarioError, load_scenario
from quorbit.world.build import build_world

ORBIT = """\
title = "three shells of nothing special"
seed = 7
duration_s = 60

[consensus]
protocol = "pbft"
delta_ms = 250
quorum = 3
parameters = { window = 1 }

[[committee]]
on = "s1"
select = "spread"
count = 4

[[shell]]
name = "s1"
planes = 4
satellites_per_plane = 5
phasing = 1
altitude_km = 550
inclination_deg = 53.0
isl = "plus_grid"

[[ground_station]]
name = "kiruna"
latitude_deg = 67.86
longitude_deg = 20.22

[network]
isl_rate_gbps = 100
terrestrial = "fibre"

[[fault]]
kind = "slow"
target = "replica/3"
delay_ms = 5
window_s = [20, 40]
"""
PROGRAMS = """\
committee = [{ on = "laboratory", count = 2 }]
network = { model = "fixed", delay_ms = 20 }

[[program]]
name = "node"
command = ["node", "{address:1}"]
environment = { GENESIS = "{start}" }

[[program.event]]
name = "received"
pattern = "block (?P<slot>[0-9]+)"
key = "slot"
time_s = "start + slot * 3"
"""
CLIENT = """\
[[committee]]
on = "s1"
count = 4

[[shell]]
name = "s1"
planes = 4
satellites_per_plane = 5
altitude_km = 1200
inclination_deg = 53.0

[[ground_station]]
name = "quito"
latitude_deg = 0
longitude_deg = -78

[[client]]
at = "gs/quito"
transactions_per_s = 10

[workload]
block_max_bytes = 2_000

[consensus]
protocol = "pbft"
"""
CENSOR = """\
[[fault]]
kind = "byzantine"
behaviour = "censor"
target = "replica/0"
"""
ELEMENTS = """\
[[committee]]
on = "s1"
[[shell]]
pattern = "elements"
file = "iss.tle"
"""
STRIDES = """\
[[committee]]
on = "a"
count = 4
[[shell]]
name = "a"
planes = 4
satellites_per_plane = 10
altitude_km = 550
inclination_deg = 53
[[shell]]
name = "b"
planes = 4
satellites_per_plane = 10
altitude_km = 600
inclination_deg = 53
"""
SCHEDULE = """\
consensus.protocol = "hotstuff"
[[committee]]
on = "laboratory"
count = 4
[network]
model = "fixed"
delay_ms = 10
[[fault]]
kind = "byzantine"
behaviour = "twins"
target = "replica/3"
leaders = [0, 1]
partitions = [[[0, 1, 4], [2, 3]], [[0, 1, 2, 3, 4]]]
"""
HABITS = """\
consensus.protocol = "hotstuff"
[[committee]]
on = "laboratory"
count = 5
[network]
model = "fixed"
delay_ms = 10
[[fault]]
kind = "byzantine"
behaviour = "assembler"
target = "replica/3"
habits = ["Timeout to=leader"]
"""
INTERNET = """\
consensus.protocol = "hotstuff"
[[committee]]
on = "laboratory"
region = "EAST"
receiver = "light"
count = 4
[network]
model = "internet"
regions_file = "regions.csv"
compact = { enabled = true, misses = 0.5, missing = [0.1, 0.2], receiver = [{ name = "light", misses = 1.0 }] }
"""

# Catalogue number 25544 in September 2008, a widely printed example.
ISS = """\
1 25544U 98067A   08264.51782528 -.00002182  00000-0 -11606-4 0  2927
2 25544  51.6416 247.4627 0006703 130.5360 325.0288 15.72125391563537
"""
TRACES = {
    "good.csv": "at_s,bytes\n# comment\n2,10\n1,\n",
    "bad.csv": "at_s,bytes\n2,10\n\n1,no\n",
    "late.csv": "at_s\n2\n-1\n",
    "wide.csv": "at_s\n2,3\n",
    "empty.csv": "at_s\n# nothing\n",
    "none.csv": "time,bytes\n2,3\n",
    "long.csv": "at_s,bytes\n2,2001\n",
}
REGIONS = "region,up_mbps,down_mbps,EAST,WEST\nEAST,10,20,30,100\nWEST,5,50,90,40\n"


@dataclass(frozen=True)
class Breakable:
    """A scenario that is right, the files beside it, and its mistakes.

    A mistake is the text that goes, what comes instead, and the lines and keys that are then wrong. Where no text goes,
    the new one stands at the end; after `--set` stands an override.
    """

    text: str
    mistakes: tuple[tuple[str, ...], ...]
    files: dict[str, str] = field(default_factory=dict)

    def broken(self, old: str, new: str) -> str:
        """The scenario with a mistake."""
        assert not old or self.text.count(old) == 1, old
        return self.text.replace(old, new) if old else self.text + new


def problems(folder: Path, text: str, *overrides: str) -> tuple[str, ...]:
    """What a scenario is told, without the name of its file."""
    path = folder / "s.toml"
    path.write_text(text, encoding="utf-8")
    with pytest.raises(ScenarioError) as raised:
        build_world(load_scenario(path, overrides))
    return tuple(each.removeprefix(f"{path}:").strip() for each in raised.value.problems)


BREAKABLE: Final = {
    "an orbit": Breakable(
        ORBIT,
        (
            ("inclination_deg = 53.0", "inclination_deg = 190", "22 shell[0].inclination_deg"),
            ("altitude_km = 550", "altitude_km = -5", "21 shell[0].altitude_km"),
            ("altitude_km = 550", "altitude_km = nan", "21 shell[0].altitude_km"),
            ("planes = 4", "planes = 0", "18 shell[0].planes"),
            ("planes = 4", "planes = 4.5", "18 shell[0].planes"),
            ("planes = 4", 'planes = "4"', "18 shell[0].planes"),
            ("planes = 4", "planes = true", "18 shell[0].planes"),
            ("satellites_per_plane = 5", "satellites_per_plane = 0", "19 shell[0].satellites_per_plane"),
            ("phasing = 1", "phasing = 4", "20 shell[0].phasing"),
            ("phasing = 1", "phasing = -1", "20 shell[0].phasing"),
            ("phasing = 1", "cross_plane_shift = -5", "20 shell[0].cross_plane_shift"),
            ("phasing = 1", 'links_to = ["s1"]', "20 shell[0].links_to"),
            ("phasing = 1", 'links_to = ["s2"]', "20 shell[0].links_to"),
            ("phasing = 1", 'seam = "shut"', "20 shell[0].seam"),
            ('isl = "plus_grid"', 'isl = "plusgrid"', "23 shell[0].isl"),
            ('name = "s1"', 'name = "s 1"', "17 shell[0].name"),
            ('name = "s1"', 'pattern = "walker_dleta"', "17 shell[0].pattern"),
            ('isl = "plus_grid"', "isl_rate_gbps = 0", "23 shell[0].isl_rate_gbps"),
            ("longitude_deg = 20.22", "longitude_deg = 20.22\ngsl_rate_mbps = 0", "29 ground_station[0].gsl_rate_mbps"),
            (
                "longitude_deg = 20.22",
                "longitude_deg = 20.22\ngsl_rate_mbps = { up = -1 }",
                "29 ground_station[0].gsl_rate_mbps.up",
            ),
            (
                "longitude_deg = 20.22",
                "longitude_deg = 20.22\ngsl_rate_mbps = { donw = 1 }",
                "29 ground_station[0].gsl_rate_mbps.donw",
            ),
            ("latitude_deg = 67.86", "latitude_deg = 95", "27 ground_station[0].latitude_deg"),
            ("longitude_deg = 20.22", "longitude_deg = 400", "28 ground_station[0].longitude_deg"),
            ("longitude_deg = 20.22", "", "25 ground_station[0].longitude_deg"),
            ("duration_s = 60", "duration_s = inf", "3 duration_s"),
            ("delta_ms = 250", "delta_ms = 1e-300", "7 consensus.delta_ms"),
            ("seed = 7", "seed = -7", "2 seed"),
            ("seed = 7", 'start = "2026-11-22"', "2 start"),
            ("seed = 7", "sed = 7", "2 sed"),
            ("seed = 7", "delta_ms = 7", "2 delta_ms"),
            ("seed = 7", "altitude_km = 7", "2 altitude_km"),
            ("seed = 7", "mqtt = 7", "2 mqtt"),
            ("seed = 7", "expect = { safty = true }", "2 expect.safty"),
            ("seed = 7", "expect.safety = 1", "2 expect.safety"),
            ("title = ", "title = 3 # ", "1 title"),
            ("isl_rate_gbps = 100", "isl_rate_gbps = 0", "31 network.isl_rate_gbps"),
            ("isl_rate_gbps = 100", "isl_grazing_altitude_km = -1", "31 network.isl_grazing_altitude_km"),
            ("isl_rate_gbps = 100", "isl_terminals = 0", "31 network.isl_terminals"),
            ("isl_rate_gbps = 100", "gsl_terminals = 1.5", "31 network.gsl_terminals"),
            ("isl_rate_gbps = 100", "isl_acquisition_s = -1", "31 network.isl_acquisition_s"),
            ("isl_rate_gbps = 100", "isl_acquisition_s = inf", "31 network.isl_acquisition_s"),
            ("isl_rate_gbps = 100", "gsl_acquisition_s = -1", "31 network.gsl_acquisition_s"),
            ("isl_rate_gbps = 100", "reconfiguration_offset_s = -3", "31 network.reconfiguration_offset_s"),
            ("isl_rate_gbps = 100", "reconfiguration_offset_s = 15", "31 network.reconfiguration_offset_s"),
            ("isl_rate_gbps = 100", "reconfiguration_interval_s = inf\nreconfiguration_offset_s = 3", "32 network.reconfiguration_offset_s"),
            ("isl_rate_gbps = 100", 'gsl_policy = "elevaton"', "31 network.gsl_policy"),
            ("isl_rate_gbps = 100", "loss = 1.5", "31 network.loss"),
            ("isl_rate_gbps = 100", "hybird = true", "31 network.hybird"),
            ("isl_rate_gbps = 100", "isl_busy = 1.2", "31 network.isl_busy"),
            ("isl_rate_gbps = 100", "isl_busy = 0.9\nisl_rate_gbps = 0.001", "31 network.isl_busy"),
            ("isl_rate_gbps = 100", "isl_burst_mb = inf", "31 network.isl_burst_mb"),
            ("isl_rate_gbps = 100", "gsl_rate_mbps = { up = -1 }", "31 network.gsl_rate_mbps.up"),
            ("isl_rate_gbps = 100", "delay_ms = 10", "31 network.delay_ms"),
            ('terrestrial = "fibre"', 'terrestrial = "fiber"', "32 network.terrestrial"),
            ('on = "s1"', 'on = "s9"', "12 committee[0].on"),
            ('on = "s1"', "", "11 committee[0].on"),
            ('select = "spread"', 'select = "sprad"', "13 committee[0].select"),
            ('select = "spread"', 'select = "all"', "14 committee[0].count"),
            ('select = "spread"', 'select = "plane:4"', "13 committee[0].select"),
            ('select = "spread"\ncount = 4', 'select = ["sat/s1/00/01", "sat/s1/02/00", "sat/s1/00/01", "sat/s1/03/00"]', "13 committee[0].select[2]"),
            ("count = 4", "count = 0", "14 committee[0].count"),
            ("count = 4", "count = 21", "14 committee[0].count"),
            ("quorum = 3", "quorum = 0", "8 consensus.quorum"),
            ("quorum = 3", "quorum = 5", "8 consensus.quorum"),
            ("quorum = 3", 'leaders = "recent_voters"', "8 consensus.leaders"),
            ("quorum = 3", 'leaders = "recent_voter"', "8 consensus.leaders"),
            ('protocol = "pbft"', 'protocol = "pbtf"', "6 consensus.protocol"),
            ("window = 1", 'window = "1"', "9 consensus.parameters.window"),
            ("window = 1", "window = 0", "9 consensus.parameters.window"),
            ("parameters = { window = 1 }", "parameters = 1", "9 consensus.parameters"),
            ('kind = "slow"', 'kind = "slwo"', "35 fault[0].kind"),
            ('kind = "slow"', 'kind = "crash"', "37 fault[0].delay_ms"),
            ("delay_ms = 5", "", "34 fault[0].delay_ms"),
            ("[20, 40]", "[20, 61]", "38 fault[0].window_s"),
            ("[20, 40]", "[60]", "38 fault[0].window_s"),
            ("[20, 40]", "[40, 20]", "38 fault[0].window_s"),
            ("[20, 40]", "20", "38 fault[0].window_s"),
            ("replica/3", "replica/4", "36 fault[0].target"),
            ('"replica/3"', '["all", "sat/s1/04/00"]', "36 fault[0].target[1]"),
            ('"replica/3"', '["all", "sat/s1/1/200"]', "36 fault[0].target[1]"),
            ('"replica/3"', '["all", "sat/s1/x"]', "36 fault[0].target[1]"),
            ('"replica/3"', '["all", "sat/s2/00/00"]', "36 fault[0].target[1]"),
            ('"replica/3"', '["all", "shell/s2"]', "36 fault[0].target[1]"),
            ('"replica/3"', '["all", "plane/s1/4"]', "36 fault[0].target[1]"),
            ('"replica/3"', '["all", "gs/kirna"]', "36 fault[0].target[1]"),
            ('"replica/3"', '["all", "lab/0"]', "36 fault[0].target[1]"),
            ('"replica/3"', '["all", "link/gs/kiruna"]', "36 fault[0].target[1]"),
            ('"replica/3"', '["all", "link/plane/s1/0~plane/s1/4"]', "36 fault[0].target[1]"),
            ('"replica/3"', '["all", "link/gs/kiruna~sat/s1/09/00"]', "36 fault[0].target[1]"),
            ('"replica/3"', '["all", "operator/x"]', "36 fault[0].target[1]"),
            ('"replica/3"', '["all", "sattelite"]', "36 fault[0].target[1]"),
            ("", '[compute]\npreset = "sever"', "40 compute.preset"),
            ("", "[compute]\npreset = 3", "40 compute.preset"),
            ("", '[compute]\nverification = "batched"', "40 compute.verification"),
            ("", '[compute]\nverification = "published"', "40 compute.verification"),
            ("", "[compute]\nsignature_bytes = 0", "40 compute.signature_bytes"),
            ("", "[compute]\nsignature_bytes = 2420000", "40 compute.signature_bytes"),
            ("", "[compute]\nsign_us = -1", "40 compute.sign_us"),
            ("", "[compute]\nhash_us_per_mb = inf", "40 compute.hash_us_per_mb"),
            ("", '[compute]\nexecute_us = "fast"', "40 compute.execute_us"),
            ("", '[compute]\nexecute = "arrival"', "40 compute.execute"),
            ("", "[compute]\nbatch_us = 3", "40 compute.batch_us"),
            ("", '[compute]\npreset = "server"\nverification = "batch"\naggregate_us = 3', "42 compute.aggregate_us"),
            ("", '[compute]\nverification = "batch"\nbatch_base_us = 3', "39 compute.batch_us"),
            ("", "[compute]\nhash_us_per_bm = 3", "40 compute.hash_us_per_bm"),
            ("--set", "shell.7.planes=3", "--set shell.7.planes=3"),
            ("--set", "seed.x=3", "--set seed.x=3"),
            ("--set", "=3", "--set =3"),
            ("--set", "title=two words", "--set title=two words"),
            ("--set", "title=[1", "--set title=[1"),
            ("--set", "network.gsl_rate_mbps={up=0}", "--set network.gsl_rate_mbps={up=0}"),
            ("--set", "fault.0.kind=eclipse", "--set fault.0.kind=eclipse"),
            ("--set", "expect.reversals_at_most=3", "--set expect.reversals_at_most=3"),
        ),
    ),
    "nothing yet": Breakable(
        "",
        (
            ("", "", "committee"),
            ("", "committee = []", "1 committee"),
            ("", "committee = 3", "1 committee"),
            ("", '[[committee]]\non = "laboratory"\ncount = 4', "2 committee[0].on"),
            ("", '[[committee]]\non = "laboratory"\n[network]\nmodel = "normal"\ndelay_std_ms = 1\ndelay_ms = 3', "1 committee[0].count", "3 network.delay_mean_ms", "6 network.delay_ms"),
            ("", '[[committee]]\non = "laboratory"\ncount = 4\n[network]\nmodel = "uniform"\ndelay_low_ms = 9\ndelay_high_ms = 8', "6 network.delay_low_ms"),
            ("", '[[committee]]\non = "laboratory"\ncount = 4\n[network]\nmodel = "matrix"', "4 network.file"),
            ("", '[[committee]]\non = "ground"\n[[committee]]\non = "terrestrial"', "2 committee[0].on", "4 committee[1].on"),
            ("", 'network.terrestrial = "none"\nnetwork.hybrid = true\n[[committee]]\non = "ground"\n[[committee]]\non = "terrestrial"\ncount = 2\n[[ground_station]]\nname = "a"\nlatitude_deg = 0\nlongitude_deg = 0', "2 network.hybrid", "4 committee[0].on", "6 committee[1].on", "7 committee[1].count"),
        ),
    ),
    "element sets": Breakable(
        ELEMENTS,
        (
            ("", 'isl = "plus_grid"', "6 shell[0].isl"),
            ("", 'isl = "pairs"', "6 shell[0].isl"),
            ("", "polar_cutoff_deg = 60", "6 shell[0].polar_cutoff_deg"),
            ("", "planes = 4", "6 shell[0].planes"),
        ),
        {"iss.tle": ISS},
    ),
    "shells with strides": Breakable(
        STRIDES,
        (
            ("altitude_km = 550", 'altitude_km = "500..400:50"', "8 shell[0].altitude_km"),
            ("altitude_km = 550", 'altitude_km = "high"', "8 shell[0].altitude_km"),
            ("altitude_km = 550", "altitude_km = []", "8 shell[0].altitude_km"),
            ("altitude_km = 550", "altitude_km = [500, 100]", "8 shell[0].altitude_km"),
            ("altitude_km = 550\ninclination_deg = 53", 'altitude_km = 6000\ninclination_deg = "sun_synchronous"', "9 shell[0].inclination_deg"),
            ("altitude_km = 550\ninclination_deg = 53", 'altitude_km = 550\ninclination_deg = "polar"', "9 shell[0].inclination_deg"),
            ("altitude_km = 550", 'altitude_km = 550\nnode_local_time = "24:00"', "9 shell[0].node_local_time"),
            ("altitude_km = 550", 'altitude_km = 550\nnode_local_time = "18:00"\nfirst_raan_deg = 5', "9 shell[0].node_local_time"),
            ("altitude_km = 550", "altitude_km = 550\nplane_spacing_deg = 100", "9 shell[0].plane_spacing_deg"),
            ("altitude_km = 550", "altitude_km = 550\nin_plane_stride = 3", "9 shell[0].in_plane_stride"),
            ("altitude_km = 550", 'altitude_km = 550\nisl = "strides"\nin_plane_stride = 4', "10 shell[0].in_plane_stride"),
            ("altitude_km = 550", 'altitude_km = 550\nisl = "strides"\ncross_plane_strides = [1, 4]', "10 shell[0].cross_plane_strides"),
            ("altitude_km = 550", 'altitude_km = [500, 600]\nisl = "strides"\naltitude_strides = [2]', "10 shell[0].altitude_strides"),
            ("altitude_km = 550", 'altitude_km = 550\nisl = "strides"\nlinks_to = ["b"]', "10 shell[0].links_to"),
            ('on = "a"', 'on = ["a", "x"]', "2 committee[0].on"),
            ('on = "a"', 'on = ["a", "a"]', "2 committee[0].on"),
            ('on = "a"', "on = []", "2 committee[0].on"),
            ('on = "a"\ncount = 4', 'on = ["a", "b"]\ncount = 81', "3 committee[0].count"),
            ('on = "a"\ncount = 4', 'on = ["a", "b"]\nselect = "plane:1"', "3 committee[0].select"),
            ('on = "a"\ncount = 4', 'on = ["a", "b"]\nselect = ["gs/x"]', "3 committee[0].select[0]"),
        ),
    ),
    "clients": Breakable(
        CLIENT,
        (
            ('at = "gs/quito"', 'at = "gs/quit"', "18 client[0].at"),
            ('at = "gs/quito"', 'at = "quito"', "18 client[0].at"),
            ('at = "gs/quito"', 'at = "sat/s1/4/0"', "18 client[0].at"),
            ('at = "gs/quito"', 'at = "lab/0"', "18 client[0].at"),
            ('at = "gs/quito"', "", "17 client[0].at"),
            ("transactions_per_s = 10", 'transactions_per_s = 10\nto = "replica/4"', "20 client[0].to"),
            ("transactions_per_s = 10", 'transactions_per_s = 10\nto = "nearer"', "20 client[0].to"),
            ("transactions_per_s = 10", "", "17 client[0].transactions_per_s"),
            ("transactions_per_s = 10", "transactions_per_s = 0", "19 client[0].transactions_per_s"),
            ("transactions_per_s = 10", 'transactions_per_s = 10\ntrace = "good.csv"', "20 client[0].trace"),
            ("transactions_per_s = 10", 'trace = "no.csv"', "19 client[0].trace"),
            ("transactions_per_s = 10", 'trace = "bad.csv"', "19 client[0].trace"),
            ("transactions_per_s = 10", 'trace = "late.csv"', "19 client[0].trace"),
            ("transactions_per_s = 10", 'trace = "wide.csv"', "19 client[0].trace"),
            ("transactions_per_s = 10", 'trace = "empty.csv"', "19 client[0].trace"),
            ("transactions_per_s = 10", 'trace = "none.csv"', "19 client[0].trace"),
            ("transactions_per_s = 10", 'trace = "long.csv"', "19 client[0].trace"),
            ("block_max_bytes = 2_000", "block_max_bytes = 200", "22 workload.block_max_bytes"),
            ("block_max_bytes = 2_000", "transactions_per_s = 5", "22 workload.transactions_per_s"),
            ("block_max_bytes = 2_000", 'share = "some"', "22 workload.share"),
            ('[[client]]\nat = "gs/quito"\ntransactions_per_s = 10\n\n[workload]\nblock_max_bytes = 2_000', '[workload]\nshare = "none"\nmempool_max_bytes = 9', "18 workload.share", "19 workload.mempool_max_bytes"),
            ('protocol = "pbft"', f'protocol = "pbft"\n{CENSOR}', "26 fault[0].victims"),
            ('protocol = "pbft"', f'protocol = "pbft"\n{CENSOR}victims = "link/gs/quito~gs/quito"', "30 fault[0].victims"),
        ),
        TRACES,
    ),
    "a Twins schedule": Breakable(
        SCHEDULE,
        (
            ("leaders = [0, 1]\n", "", "8 fault[0].leaders"),
            ("partitions = [[[0, 1, 4], [2, 3]], [[0, 1, 2, 3, 4]]]\n", "", "8 fault[0].partitions"),
            ("[0, 1]\npartitions = [[[0, 1, 4], [2, 3]], [[0, 1, 2, 3, 4]]]", "[]\npartitions = []", "12 fault[0].leaders"),
            ("leaders = [0, 1]", "leaders = [0, 4]", "12 fault[0].leaders[1]"),
            ("leaders = [0, 1]", 'leaders = [0, "1"]', "12 fault[0].leaders"),
            ("leaders = [0, 1]", "leaders = [0, 1, 2]", "13 fault[0].partitions"),
            ("[[0, 1, 4], [2, 3]]", "[[0, 1], [2, 3]]", "13 fault[0].partitions[0]"),
            ("[[0, 1, 4], [2, 3]]", "[[0, 1, 2, 3, 4, 4]]", "13 fault[0].partitions[0]"),
            ("", "votes_reach = [[]]", "14 fault[0].votes_reach"),
            ("", "votes_reach = [[], [[2]]]", "14 fault[0].votes_reach[1]"),
            ('"replica/3"', '["replica/2", "replica/3"]', "11 fault[0].target"),
            ('"replica/3"', '"all"', "11 fault[0].target"),
            ('"replica/3"', '"ground"', "11 fault[0].target", "11 fault[0].target"),
            ("", 'victims = "replica/0"', "14 fault[0].victims"),
            ("", "window_s = [1, 2]", "14 fault[0].window_s"),
            ("", SCHEDULE.partition("delay_ms = 10\n")[2].replace("replica/3", "replica/2"), "18 fault[1].leaders"),
            ('behaviour = "twins"', 'behaviour = "silent"', "12 fault[0].leaders", "13 fault[0].partitions"),
            ('kind = "byzantine"\nbehaviour = "twins"', 'kind = "crash"', "11 fault[0].leaders", "12 fault[0].partitions"),
            ('consensus.protocol = "hotstuff"', 'consensus = { protocol = "hotstuff", leaders = "recent_voters" }', "1 consensus.leaders"),
            ('"hotstuff"', '"longest_chain"', "12 fault[0].leaders"),
            ('"hotstuff"', '"pbtf"', "1 consensus.protocol"),
        ),
    ),
    "habits": Breakable(
        HABITS,
        (
            ("Timeout", "Time", "12 fault[0].habits[0]"),
            ("delay_ms = 10", "delay_ms = 10\nisl_busy = 0.5", "8 network.isl_busy"),
            ("to=leader", "to=leaders", "12 fault[0].habits[0]"),
            ("to=leader", "leader", "12 fault[0].habits[0]"),
            ('["Timeout to=leader"]', '"Timeout"', "12 fault[0].habits"),
            ("assembler", "silent", "12 fault[0].habits"),
            ("assembler", "censor", "10 fault[0].behaviour", "12 fault[0].habits"),
            ('kind = "byzantine"\nbehaviour = "assembler"', 'kind = "crash"', "11 fault[0].habits"),
        ),
    ),
    "programs": Breakable(
        PROGRAMS,
        (
            ("{address:1}", "{address:2}", "6 program[0].command[1]"),
            ("{start}", "{start} {place:7}", "7 program[0].environment.GENESIS"),
            ("(?P<slot>[0-9]+)", "(?P<slot>[0-9]+", "11 program[0].event[0].pattern"),
            ("(?P<slot>[0-9]+)", "([0-9]+)", "12 program[0].event[0].key", "13 program[0].event[0].time_s"),
            ("slot * 3", "slot ** 3", "13 program[0].event[0].time_s"),
        ),
    ),
    "the Internet": Breakable(
        INTERNET,
        (
            ('region = "EAST"\n', "", "2 committee[0].region"),
            ("enabled = true, ", "", "5 committee[0].receiver"),
            ('region = "EAST"', 'region = "EATS"', "4 committee[0].region"),
            ('receiver = "light"', 'receiver = "lite"', "5 committee[0].receiver"),
            ('"light", misses = 1.0', '"whole"', "5 committee[0].receiver", "10 network.compact.receiver[0].name"),
            ("[0.1, 0.2]", "[]", "10 network.compact.missing"),
            ("[0.1, 0.2]", "[0.5, 2]", "10 network.compact.missing"),
            ("missing = [0.1, 0.2]", "reference_bytes = 250", "10 network.compact.reference_bytes"),
            ("", 'uplink = "until_send"', "11 network.uplink"),
            ("", "small_message_ms = -1", "11 network.small_message_ms"),
            ('regions_file = "regions.csv"\n', "", "7 network.regions_file"),
        ),
        {"regions.csv": REGIONS},
    ),
}  # fmt: skip


def mistakes() -> Iterator[tuple[str, str, str, tuple[str, ...]]]:
    """All of them: the scenario's name, what goes, what comes, and where it is wrong."""
    for name, scenario in BREAKABLE.items():
        for old, new, *places in scenario.mistakes:
            yield name, old, new, tuple(places)


def told(folder: Path, name: str, old: str, new: str) -> tuple[str, ...]:
    """What the scenario with this mistake is told."""
    scenario = BREAKABLE[name]
    for file, text in scenario.files.items():
        (folder / file).write_text(text, encoding="utf-8")
    found = problems(folder, scenario.text, new) if old == "--set" else problems(folder, scenario.broken(old, new))
    return tuple(each.replace(str(folder), "FOLDER") for each in found)
