"""Real databases in orbit: writes take what light allows, and none is lost when members crash or are cut off."""

import json
import shutil
import time
from pathlib import Path
from statistics import median
from typing import Any

import numpy as np
import pytest

from quorbit.launch.brokers import Nats
from quorbit.network.delay_map import DelayMap
from quorbit.scenario import load_scenario
from tests.realtime.emulations import PROGRAMS, PYTHON, emulated, in_orbit
from tests.simulation.runs import crash

pytestmark = [pytest.mark.validate, pytest.mark.realtime]


def quorum_ms(plan: DelayMap, leader: int, others: int) -> float:
    """The round trip from a leader to so many others, which is the least that a write takes there."""
    delay_ns = plan.at(0).delay_ns
    return float(np.sort(np.delete(delay_ns[leader] + delay_ns[:, leader], leader))[others - 1]) / 1e6


def acknowledged(folder: Path, member: int) -> list[dict[str, Any]]:
    """The writes that a writer has noted."""
    return [json.loads(line) for line in (folder / "files" / str(member) / "acknowledged").read_text().splitlines()]


@pytest.mark.skipif(shutil.which("etcd") is None, reason="etcd is not installed (Debian: etcd-server)")
def test_etcd_loses_no_write_when_its_leader_crashes_and_a_plane_is_out(tmp_path: Path) -> None:
    """Five members; the first leads until it crashes, another leads then; later a plane with one member is out."""
    until_s = time.time() + 45
    writer = {
        "name": "writer",
        "command": [PYTHON, str(PROGRAMS / "etcd_writer.py"), "{number}", str(until_s)],
        "at": ["replica/0", "replica/4"],
    }
    etcd = load_scenario("etcd_in_orbit").program[0].model_dump(exclude_none=True)
    # Otherwise the member that was cut off calls for elections when it is back, and nobody can read meanwhile.
    etcd["environment"]["ETCD_PRE_VOTE"] = "true"
    plane = {"kind": "outage", "target": "plane/s1/28", "window_s": [27, 32]}
    tables = in_orbit(5, 60, etcd, writer, fault=[crash(0, 14, 21), plane])
    result, world = emulated(tables, tmp_path, tries=1)
    began_s = until_s - 45
    leading = [write["ms"] for write in acknowledged(tmp_path, 0) if write["at_s"] < began_s + 14]
    bound_ms = quorum_ms(world.delays, 0, 2)
    assert bound_ms < median(leading) < bound_ms + 25
    elsewhere = acknowledged(tmp_path, 4)
    terms = [int(write["term"]) for write in elsewhere]  # JSON from etcd has 64-bit numbers as strings.
    assert terms[-1] > terms[0], "somebody else leads after the crash"
    told = json.loads((tmp_path / "logs" / "4-writer.log").read_text())
    assert told["written"] > 100
    assert told["missing"] == []
    assert all(fault.effect.count for fault in result.faults)


@pytest.mark.skipif(not Nats().available(), reason="no recent nats-server is installed")
def test_jetstream_writes_take_the_way_to_the_leader_and_to_its_nearest_follower(tmp_path: Path) -> None:
    """Three servers, one of them on the ground."""
    server = {
        "name": "nats",
        "command": [
            *(str(Nats()._binary()), "--name", "n{number}", "--jetstream", "--store_dir", "data"),
            *("--cluster_name", "orbit", "--cluster", "nats://{address}:6222"),
            *("--routes", "{peers:nats://{address}:6222}"),
        ],
        "ready": "metadata leader",
    }
    writer = {"name": "writer", "command": [PYTHON, str(PROGRAMS / "nats_writer.py")], "at": "gs/london"}
    for duration_s in (30, 120):  # a busy machine may need longer until all is written
        tables = in_orbit(2, duration_s, server, writer)
        tables["committee"].append({"on": "ground"})
        tables["ground_station"] = [{"name": "london", "latitude_deg": 51.5, "longitude_deg": -0.1}]
        folder = tmp_path / str(duration_s)
        _, world = emulated(tables, folder, tries=1)
        written = (folder / "logs" / "2-writer.log").read_text()
        if written:
            break
    told = json.loads(written)
    leader, delay_ns = int(told["leader"][1:]), world.delays.at(0).delay_ns
    bound_ms = quorum_ms(world.delays, leader, 1) + float(delay_ns[2, leader] + delay_ns[leader, 2]) / 1e6
    assert told["stored"] == len(told["ms"])
    assert bound_ms - 1 < median(told["ms"]) < bound_ms + 25
