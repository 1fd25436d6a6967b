"""Contact plans from tables, ION and HDTN, and tables of delays that change over time."""

import json
import random
import re
from datetime import UTC, datetime
from itertools import permutations

import numpy as np
import pytest

from quorbit.analysis.data_availability import Coding
from quorbit.analysis.domains import domain_rows
from quorbit.cli import main
from quorbit.network.routes.contact_graph import ContactDelays
from quorbit.network.routes.contacts import Contact, ContactPlan
from quorbit.network.routes.slowest_delivery import longest_delivery_ns
from quorbit.network.tables.table_files import TableError
from quorbit.scenario import ScenarioError
from quorbit.scenario.files.contact_files import read_contacts
from quorbit.scenario.load import stored_scenario
from quorbit.study.runs.run_key import run_key
from quorbit.virtual.simulation import simulate
from quorbit.world.build import build_world
from quorbit.world.contact_waits import longest_wait_s
from tests.few_satellites import five_satellites
from tests.ideal import make_scenario

S = 10**9
TWO_WINDOWS = "".join(
    f"a contact +{begin} +{begin + 30} {one} {other} 125000\na range +{begin} +{begin + 30} {one} {other} 1\n"
    for begin in (0, 60)
    for one, other in permutations(range(1, 5), 2)
)


@pytest.fixture
def read(tmp_path):
    """Read a plan, and return its contacts as (source, target, start in s, end in s, delay in s, bytes per s)."""

    def contacts_and_warnings(text):
        (tmp_path / "plan").write_text(text)
        plan = read_contacts(tmp_path / "plan")
        rows = [
            (
                *each[1:3],
                each.begin_ns / S,
                each.end_ns / S,
                each.delay_ns / S,
                each.ns_per_byte and S / each.ns_per_byte,
            )
            for each in plan.contacts
        ]
        return sorted(rows), [warning.partition("plan:")[2] for warning in plan.warnings]

    return contacts_and_warnings


@pytest.mark.parametrize("open_end", ["-1", "-1.000", "-1.0"])
def test_a_plan_in_the_form_of_ccsds_has_open_ends_and_empty_contacts(read, open_end):
    header = "source,destination,contact_start(s),contact_end(s),data_rate(bps),delay(s)"
    rows, warnings = read(f"{header}\na,b,0,{open_end},8000,0.15\nb,a,5,9.5,8000,0.15\nb,a,7,7,8000,0.15\n")
    assert rows == [("a", "b", 0, 1e9, 0.15, 1000), ("b", "a", 5, 9.5, 0.15, 1000)]
    assert warnings == ["4: the contact does not end after its start, and is not used"]


@pytest.mark.parametrize(("start", "end"), [("0", "9999"), ("2026-03-20T00:00Z", "2026-03-21T00:00Z")])
def test_an_open_end_gives_the_run_of_a_late_end(tmp_path, start, end):
    results = []
    for number, last in enumerate((end, "-1")):
        file = tmp_path / f"{number}.csv"
        file.write_text("node_a,node_b,start,end,one_way_ms\n" + "".join(f"a,{to},{start},{last},50\n" for to in "bcd"))
        tables = {"network": {"model": "contacts", "file": str(file)}, "committee": [{"on": "laboratory", "count": 4}]}
        results.append(simulate(make_scenario(tables | {"duration_s": 1})))
    assert len(results[0].blocks) > 1
    assert results[0].digest == results[1].digest


def scenario_of(folder, text, count=4, model="contacts", **settings):
    (folder / "plan").write_text(text)
    tables = {"duration_s": 100, "consensus": {"protocol": "pbft"}, "workload": {"transactions_per_s": 1}}
    tables |= {"committee": [{"on": "laboratory", "count": count}], "network": {"model": model, "file": "plan"}}
    return make_scenario(tables, folder=folder, set=settings)


def hdtn(*contacts):
    keys = ("source", "dest", "startTime", "endTime", "rateBitsPerSec", "owlt")
    records = [json.dumps(dict(zip(keys, each, strict=True))) for each in contacts]
    return '{"contacts": [\n' + ",\n".join(records) + "\n]}"


@pytest.mark.parametrize(
    "text",
    [
        "a contact +10 +40 1 2 125000\na contact +10 +40 2 1 125000\na range +0 +100 1 2 2\n",
        hdtn((1, 2, 10, 40, 10**6, 2), (2, 1, 10, 40, 10**6, 2)),
        hdtn((1, 2, 10, 40, 1, 2), (2, 1, 10, 40, 1, 2)).replace("rateBitsPerSec", "rate"),
        "source,target,start_s,end_s,rate_mbps,one_way_ms\n1.0,2.0,10,40,1,2000\n2,1,10,40,1,2000\n",
        "node_a;node_b;Start (s);Stop (s);Rate (kbit/s);OWLT\n1;2;10;40;1000;2\n",
    ],
)
def test_all_formats_give_the_same_contacts(read, text):
    assert read(text) == ([("1", "2", 10, 40, 2, 125_000), ("2", "1", 10, 40, 2, 125_000)], [])


def test_the_commands_of_ion_follow_its_manual(read):
    contacts, warnings = read(
        "## begin ionadmin\n1 1 ''\ns\n@ +100\n"
        "a contact +0 +60 1 1 1000\n"  # a loop
        "a contact +0 +60 1 2 1000\na contact +0 +60 2 1 1000 0.5\n"
        "a range +0 +20 1 2 1\na range +20 +60 1 2 3\na range +0 +60 2 1 7\n"  # the reverse range overrides
        "a contact +0 +60 1 3 1000\na range +0 +60 3 1 5\n"  # from the higher number, a range implies nothing
        "a contact +70 +80 1 2 1000\nd contact +70 1 2\nc contact +0 2 1 500\na contact 0 0 1 3 0\na contcat\n"
        "## end ionadmin\n## begin ltpadmin\na span 1 32 32\n## end ltpadmin\n"
    )
    assert contacts == [
        ("1", "2", 100, 120, 1, 1000),
        ("1", "2", 120, 160, 3, 1000),
        ("1", "3", 100, 160, 0, 1000),
        ("2", "1", 100, 160, 7, 500),
    ]
    assert [" ".join(each.split()[:4]) for each in warnings] == [
        "7: the confidence is",
        "16: a hypothetical contact",
        "17: this line is",
        "11: the contact has",
        '11: node "3" never',
    ]


def test_empty_and_overlapping_contacts_of_hdtn_get_a_warning_as_hdtn_accepts_them(read):
    contacts, warnings = read(hdtn((1, 2, 0, 20, 0, 0), (1, 2, 10, 30, 0, 0), (2, 1, 0, 0, 0, 0), (2, 1, 0, 5, 0, 0)))
    assert contacts == [("1", "2", 0, 20, 0, 0), ("1", "2", 20, 30, 0, 0), ("2", "1", 0, 5, 0, 0)]
    assert [each[:23] for each in warnings] == ["4: the contact does not", "3: the contact overlaps"]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (
            "a contact +0 +9 1 2 5\n\na contact +8 +20 1 2 5",
            ":3: has a contact from 1 to 2 that overlaps the one on line 1",
        ),
        (
            "a contact +0 +9 1 2 5\na range +0 +9 1 2 1\na range +5 +9 1 2 1",
            ":3: has a range from 1 to 2 that overlaps",
        ),
        ("a contact +0 +9 1 2", ':1: must have the form "a contact START STOP FROM TO BYTES_PER_S'),
        ("a contact +9 +9 1 2 5", ':1: stop time "+9" must be later'),
        ("a contact +0 +9 1 mars 5", ':1: node "mars" must be a node number'),
        ("a contact +0 +9 1 2 0", ':1: rate "0" must be a number of bytes per second'),
        ("a contact +0 +inf 1 2 5", ':1: time "+inf" must be'),
        ("a range +0 +9 1 2 -1", ':1: range "-1" must be'),
        ("a contact +0 2026/03/20-00:00:00 1 2 5", "mixes dates with relative times; set the scenario's start"),
        ("a contact +0 +9 1 1 5", "has no contact between two different nodes"),
        ("node_a,node_b,start,end\na,b,0,9\nB,a,5,20", ":3: has a contact from a to b that overlaps the one on line 2"),
        ("source,target,start,end\na,,0,9", ":2: needs the names of two nodes"),
        ("source,target,start,end,rate_mbps\na,b,0,9,fast", ':2: rate "fast" must be a number of Mbit/s'),
        ("source,target,start,end\na,b,9,8", ':2: ends at "8", which must be later'),
        ("source,target,start,end\na,b,0,-10", ':2: end "-10" must be'),
        ("source,target,start,end,one_way_ms\na,b,0,9,-1", ':2: delay "-1" must be'),
        ("source,target,start\na,b,0", ":1: needs a column end_s"),
        (hdtn((1, 2, 0, 9, 0, 0), (1, 2, "soon", 9, 0, 0)), ':3: startTime "soon" must be seconds'),
        (hdtn(("}{", '"{', 0, 9, 0, 0), (1, 2, "soon", 9, 0, 0)), ':3: startTime "soon" must be seconds'),
    ],
)
def test_a_malformed_or_overlapping_contact_is_refused_with_its_line(read, text, message):
    with pytest.raises(TableError, match=re.escape(message)):
        read(text)


def test_a_message_waits_for_the_next_contact_and_delta_covers_that(tmp_path):
    world = build_world(scenario_of(tmp_path, TWO_WINDOWS))
    assert world.network.travel_ms(np.array([40 * S]), np.array([0])).tolist() == [[0, 21_000, 21_000, 21_000]]
    assert longest_wait_s(world) == 30 + 1 + 1  # the gap, the light time, and the margin
    assert (world.delays.at(10 * S).delay_ns[0, 1], world.delays.at(40 * S).reachable[0, 1]) == (S, False)


@pytest.mark.validate
def test_a_stored_run_opens_without_its_contact_file(tmp_path):
    (tmp_path / "s.toml").write_text(scenario_of(tmp_path, TWO_WINDOWS).toml())
    assert (
        main(["run", str(tmp_path / "s.toml"), "--set", "consensus.delta_ms=32000", "--out", str(tmp_path / "r")]) == 0
    )
    assert (tmp_path / "r" / "plan").read_text() == TWO_WINDOWS
    for file in (tmp_path / "plan", tmp_path / "r" / "plan"):
        file.unlink()
    assert stored_scenario(tmp_path / "r" / "scenario.toml").network.model == "contacts"
    assert main(["report", str(tmp_path / "r")]) == 0


def test_a_study_does_not_reuse_runs_after_their_contact_file_has_changed(tmp_path):
    texts = TWO_WINDOWS, TWO_WINDOWS.replace("125000", "9600"), TWO_WINDOWS
    first, changed, restored = (run_key(scenario_of(tmp_path, text)) for text in texts)
    assert first == restored != changed


def test_nodes_without_a_replica_relay_and_can_fail(tmp_path):
    text = "node_a,node_b,start,end,one_way_ms\nhub,a,0,99,5\nhub,b,0,99,7\n"
    outage = [{"kind": "outage", "target": "lab/2", "window_s": [10, 20]}]
    world = build_world(scenario_of(tmp_path, text, 2, **{"network.nodes": ["a", "b"], "fault": outage}))
    assert (world.delays.at(0).delay_ns[0, 1], world.delays.at(0).hops[0, 1]) == (12_000_000, 2)
    assert not world.delays.at(15 * S).reachable[0, 1]


HUBS = "node_a,node_b,start,end\n" + "".join(
    f"{hub},{name},{begin},{begin + 5}\n" for hub, begin in (("Troll", 0), ("Kiruna", 50)) for name in "abcdefg"
)
ON_SATELLITES = {"network.nodes": list("abcdefg")}


def test_a_warning_names_the_replicas_nodes_unless_the_scenario_chooses_them(tmp_path):
    (warning,) = build_world(scenario_of(tmp_path, HUBS)).warnings
    assert warning.endswith("on the first 4 of 9 nodes (Troll, a, b, c); network.nodes chooses others")
    assert not build_world(scenario_of(tmp_path, HUBS, 7, **ON_SATELLITES)).warnings


@pytest.mark.parametrize(
    "settings",
    [
        {"fault": [{"kind": "outage", "target": "gs/Kiruna"}]},
        {"fault": [{"kind": "outage", "target": "link/lab/0~lab/Kiruna"}]},
    ],
)
def test_a_node_whose_name_has_a_prefix_gets_its_endpoint_as_a_hint(settings, tmp_path):
    with pytest.raises(ScenarioError, match='did you mean "lab/8"'):
        scenario_of(tmp_path, HUBS, **settings)


def test_sky_lists_the_nodes_and_accepts_their_names(tmp_path, capsys):
    (tmp_path / "s.toml").write_text(scenario_of(tmp_path, TWO_WINDOWS).toml())
    assert main(["sky", str(tmp_path / "s.toml"), "--between", "1", "4", "--json"]) == 0
    found = json.loads(capsys.readouterr().out)
    assert found["nodes"][0] == {"endpoint": "lab/0", "node": "1"}
    assert [(each["source"], each["target"]) for each in found["between"]] == [("lab/0", "lab/3")]


def cuts(scenario):
    rows = domain_rows(build_world(scenario), Coding(), 0.0)
    return {row["domains"]: (row["hold_a_third"], row["cut_at_least"], row["cut_at_most"], row["cut"]) for row in rows}


def test_cuts_are_found_over_the_contacts_of_a_day_or_of_the_moment(tmp_path):
    both = ["lab/7", "lab/8"]
    assert cuts(scenario_of(tmp_path, HUBS, 7, **ON_SATELLITES)) == {
        "nodes": (3, 2, 2, both),
        "relays": (None, 2, 2, both),
    }
    at_once = scenario_of(tmp_path, HUBS, 7, **ON_SATELLITES, **{"network.store_and_forward": False})
    assert cuts(at_once)["relays"] == (None, 1, 1, ["lab/7"])


def test_a_one_way_contact_does_not_count_for_the_least_size_of_a_cut(tmp_path):
    """Kiruna only receives, so the loss of Troll is enough."""
    rows = [f"{name},Kiruna,0,5\n{name},Troll,0,5\nTroll,{name},0,5\n" for name in "abcdefg"]
    scenario = scenario_of(tmp_path, "source,target,start,end\n" + "".join(rows), 7, **ON_SATELLITES)
    assert cuts(scenario)["relays"][1:3] == (1, 2)


def test_a_plan_with_dates_starts_at_its_first_contact_unless_the_scenario_has_a_start(tmp_path):
    text = "node_a,node_b,start,end\na,b,2027-05-01T10:00:00Z,2027-05-01T10:01:00Z\n"
    assert scenario_of(tmp_path, text, 2).start == datetime(2027, 5, 1, 10, tzinfo=UTC)
    later = build_world(scenario_of(tmp_path, text, 2, start=datetime(2027, 5, 1, 10, 0, 20, tzinfo=UTC)))
    assert later.network.contacts(100 * S).contacts[0][2:4] == (0, 40 * S)
    with pytest.raises(ScenarioError, match="has no contact during the run from 2026-05-01T00:00:00Z"):
        scenario_of(tmp_path, text, 2, start=datetime(2026, 5, 1, tzinfo=UTC))


@pytest.mark.parametrize(
    ("count", "settings", "message"),
    [
        (5, {}, "makes 5 replicas, but plan has 4"),
        (4, {"network.nodes": [9]}, 'no node of plan is called "9"'),
        (4, {"network.round_trips": True}, 'belongs to model = "matrix"'),
        (4, {"ground_station": [{"name": "a", "latitude_deg": 0, "longitude_deg": 0, "antennas": 1}]}, "needs orbits"),
    ],
)
def test_keys_that_do_not_fit_the_plan_are_refused(count, settings, message, tmp_path):
    with pytest.raises(ScenarioError, match=message):
        scenario_of(tmp_path, TWO_WINDOWS, count, **settings)


@pytest.mark.parametrize("seed", range(12))
def test_the_longest_delivery_is_the_maximum_over_all_send_times(seed):
    rng, contacts, instant = random.Random(seed), [], seed % 3 == 0
    for tail, head in permutations(range(4), 2):
        edges = sorted(rng.sample(range(150), 6))
        for begin, end in zip(edges[::2], edges[1::2], strict=True) if not instant or tail < head else ():
            contacts.append(Contact(tail, head, begin, end, 0 if instant else rng.randrange(12), 0.0))
            contacts += [Contact(head, tail, begin, end, 0, 0.0)] if instant else []
    plan = ContactPlan(tuple("abcd"), (0, 1, 2), tuple(sorted(contacts)), (0, 0, 0), 200, True, instant)
    delays = ContactDelays(plan)
    longest = max(delays.from_member(source, at_ns).max() for source in range(3) for at_ns in range(150))
    assert longest_delivery_ns(plan, 3, 150) == longest > 0
    assert longest_delivery_ns(plan._replace(complete=False), 3, 150) is None


@pytest.mark.validate
def test_the_ion_plan_that_sky_writes_gives_the_same_run(tmp_path):
    orbits = five_satellites(duration_s=20_000)
    (tmp_path / "s.toml").write_text(re.sub(r"(?m)^delta_ms = .*\n", "", orbits.toml()))
    assert main(["sky", str(tmp_path / "s.toml"), "--passes", str(tmp_path / "p.ionrc")]) == 0
    settings = {
        "duration_s": 20_000,
        "workload.transactions_per_s": 0.01,
        "consensus.parameters.block_interval_ms": 6e5,
    }
    listed = scenario_of(tmp_path, (tmp_path / "p.ionrc").read_text(), 5, **settings)
    assert simulate(listed).digest == simulate(orbits).digest


def test_a_row_of_delays_holds_until_the_next_row_of_its_pair(tmp_path):
    text = "at_s,source,target,one_way_ms\n2,a,b,100\n1,a,b,10\n1,b,a,11\n3,b,a,\n"
    plan = build_world(scenario_of(tmp_path, text, 2, "matrix")).delays
    found = [plan.at(at_s * S).delay_ns[[0, 1], [1, 0]].tolist() for at_s in (0, 2, 3)]
    assert found == [[10_000_000, 11_000_000], [100_000_000, 11_000_000], [100_000_000, -1]]
    assert plan.changes_ns(10 * S) == [2 * S, 3 * S]


@pytest.mark.parametrize("delays_ms", [(10, 100), (100, 10)])
def test_finality_follows_delays_that_change(delays_ms, tmp_path):
    rows = [
        f"{at_s},{one},{other},{delay_ms}\n"
        for at_s, delay_ms in zip((0, 0.5), delays_ms, strict=True)
        for one, other in permutations("abcd", 2)
    ]
    text = "at_s,source,target,one_way_ms\n" + "".join(rows)
    result = simulate(scenario_of(tmp_path, text, 4, "matrix", duration_s=1))
    assert result.ok
    finality_ms = result.to_dict()["consensus"]["finality_ms"]
    assert finality_ms["p50"] == pytest.approx(30, abs=2)  # most blocks are made while delays are short
    assert 200 < finality_ms["max"] < 302
