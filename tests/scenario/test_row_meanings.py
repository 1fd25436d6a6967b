"""A column that changes what a row means is never ignored, and an ordinary export is never refused for one."""

import json

import networkx as nx
import pytest

from quorbit import Result, ScenarioError, load_scenario, make_scenario, simulate
from quorbit.network.tables.pair_files import read_pair_rows
from quorbit.network.tables.table_files import TableError
from quorbit.scenario.files.booking_files import read_bookings
from quorbit.scenario.files.contact_files import read_contacts
from quorbit.scenario.files.data_files import read_delays, read_peers, read_transactions
from quorbit.scenario.files.station_files import StationUse, read_stations
from quorbit.world.build import build_world, world_for


@pytest.fixture
def write(tmp_path):
    def written(content):
        file = tmp_path / "table.csv"
        file.write_text(content if isinstance(content, str) else json.dumps(content), encoding="utf-8")
        return file

    return written


def times_ms(file):
    return (read_transactions(file, 250).at_ns // 10**6).tolist()


def links(file):
    return sorted({"~".join(names) for _, names in read_pair_rows(file).rows})


def validators(file):
    return [table["name"] for _, table in read_stations(file, StationUse(voters=True)).tables]


def delays_ms(file):
    return (read_delays(file).delay_ns[0, 1:] // 10**6).tolist()


def contacts(file):
    return [each.target for each in read_contacts(file).contacts]


def passes(file):
    return [each.satellite for each in read_bookings(file).rows]


def two_validators(heading, first, second, stakes=(5, 7)):
    return f"name,lat,lon,stake,{heading}\na,1,2,{stakes[0]},{first}\nb,3,4,{stakes[1]},{second}\n"


@pytest.mark.parametrize(
    ("read", "content", "line", "heading"),
    [
        *(
            (times_ms, f"at_s,{heading}\n0,1\n1,145.5\n", 3, heading)
            for heading in (
                *("tps", "Requests/s", "tx_per_s", "count", "rate", "nTx", "num_txs", "Total Request Count", "cnt"),
                *("avg_tps", "rate_per_s", "Throughput (tps)", "rate (tx/s)", "TxCnt", "No. of transactions"),
            )
        ),
        (times_ms, "at_s,rate\n0,145 tx/s\n", 2, "rate"),
        (times_ms, "at_s,tx_count\n0,0\n1,1\n", 2, "tx_count"),
        (times_ms, "id,hash,time,transaction_count\n7,00ab,2026-03-20 00:07:00,2950\n", 2, "transaction_count"),
        (times_ms, "Blockno,UnixTimestamp,Txn\n7,1790000000,152\n", 2, "Txn"),
        (times_ms, [{"timestamp": 1790000000, "transactions": ["0xa", "0xb"]}], 1, "transactions"),
        (links, "time_s,source,target\n0,0,1\n0,1,2\n60,0,1\n60,0,2\n", 4, "time_s"),
        (links, "source,target,snapshot\n0,1,a\n1,2,b\n", 3, "snapshot"),
        (links, "source,target,start,end\n0,1,0,60\n1,2,0,90\n", 3, "end"),
        (links, "source,target,active\n0,1,1.0\n1,2,0.00e+00\n", 3, "active"),
        (links, "source,target,Status\n0,1,UP\n1,2,DOWN\n", 3, "Status"),
        (links, "source,target,status\n0,1,1\n1,2,0\n", 3, "status"),
        (links, "u,v,time\n0,1,0.5\n1,2,1.5\n", 3, "time"),
        (links, "0 1 {'km': 2.5, 'active': True}\n1 2 {'km': 2.5, 'active': False}\n", 2, "active"),
        (read_peers, "from,to,connected\n0,1,yes\n1,2,no\n", 3, "connected"),
        (validators, two_validators("jailed", "FALSE", "TRUE"), 3, "jailed"),
        (validators, two_validators("validator.jailed", "false", "true"), 3, "validator.jailed"),
        (validators, two_validators("in_active_set", "true", "false"), 3, "in_active_set"),
        (validators, two_validators("status", "active_online", "slashed"), 3, "status"),
        (validators, two_validators("isActive", 1, 0), 3, "isActive"),
        (validators, two_validators("status", "BOND_STATUS_BONDED", "BOND_STATUS_UNBONDING"), 3, "status"),
        (validators, two_validators("status", "active_ongoing", "exited_slashed"), 3, "status"),
        (validators, "name,lat,lon,nodes\na,1,2,1\nb,3,4,30\n", 3, "nodes"),
        (validators, "epoch,name,lat,lon\n1,a,1,2\n1,b,3,4\n2,a,1,2\n2,b,3,4\n", 4, "epoch"),
        (delays_ms, "source,target,rtt_ms,active\na,b,8,1\na,c,8,0\n", 3, "active"),
        (delays_ms, "source,target,start_s,end_s,one_way_ms\na,b,0,30,1\na,c,60,90,1\n", 3, "start_s"),
        (contacts, "source,target,start,end,enabled\na,b,0,9,true\nb,a,0,9,false\n", 3, "enabled"),
        (passes, "station,satellite,start,end,cancelled\na,x,0,9,no\na,y,20,29,yes\n", 3, "cancelled"),
    ],
)
def test_a_column_that_changes_what_a_row_means_is_refused(write, read, content, line, heading):
    with pytest.raises(TableError) as caught:
        read(write(content))
    assert caught.value.line == line
    assert f'under "{heading}", but each row counts as' in caught.value.text


@pytest.mark.parametrize(
    ("read", "content", "expected"),
    [
        (times_ms, "at_s,input_count,output_count,status\n0,2,3,ok\n1,5,1,failed\n", [0, 1000]),
        (times_ms, "at_s,count\n0,1\n1,1.0\n", [0, 1000]),
        (times_ms, "at_s,txn,transactions\n0,7,0xab\n1,8,0xcd\n", [0, 1000]),
        (times_ms, "at_s,hash,rate\n0,0xab,3120.5\n", [0]),
        (times_ms, "at_s,tx_hash,transaction_count\n0,0xab,152\n", [0]),
        (times_ms, "at_ms,timestamp\n5,1790000000\n", [5]),
        (times_ms, "time_ms,date\n1790000000000,2026-09-21\n1790000000250,2026-09-21\n", [0, 250]),
        (times_ms, "time_s,date\n0,2026-09-21\n0.5,2026-09-21\n", [0, 500]),
        (times_ms, "hash,txn,block,at_s,https\n0xab,5,7,0,0\n", [0]),
        (times_ms, "time_ms,time_s\n250,0.25\n", [250]),
        (links, "time_s,source,target\n0,0,1\n0.0,1,2\n", ["0~1", "1~2"]),
        (links, "time_s,source,target,km\n0,0,1,5\n0,1,2,6\n60,0,1,7\n60,1,2,8\n", ["0~1", "1~2"]),
        (links, "source,target,start,end,active\n0,1,0,60,1\n1,2,0,60,TRUE\n", ["0~1", "1~2"]),
        (validators, two_validators("jailed,status", "false,BOND_STATUS_BONDED", ",BOND_STATUS_BONDED"), ["a", "b"]),
        (validators, two_validators("jailed", "false", "true", stakes=(5, 0)), ["a"]),
        (validators, two_validators("status,delinquent", "Online,false", "Offline,true"), ["a", "b"]),
        (validators, two_validators("validators", 12, 30), ["a", "b"]),
        (validators, two_validators("timestamp", 1790000000, 1790000060), ["a", "b"]),
        (validators, "name,lat,lon,date\na,1,2,2026-01-01\na,1,2,2026-01-02\n", ["a", "a-2"]),
        (delays_ms, "source,target,rtt_ms,status\na,b,8,0\nb,a,,failed\n", [4]),
        (delays_ms, "source,target,rtt_ms,start_time\na,b,8,1790000000\na,c,6,1790000060\n", [4, 3]),
        (contacts, "source,target,start,end,status,active\na,b,0,9,booked,1\nb,a,0,9,cancelled,0\n", ["b"]),
        (passes, "station,satellite,start,end,transmitter_status\na,x,0,9,inactive\n", ["x"]),
    ],
)
def test_a_table_with_one_reading_loads(write, read, content, expected):
    assert read(write(content)) == expected


def test_a_count_of_nodes_does_not_matter_to_mere_places(write):
    assert len(read_stations(write("name,lat,lon,nodes\na,1,2,1\nb,3,4,30\n")).tables) == 2


@pytest.mark.parametrize("content", ["timestamp,time_ms\n1790000000,1.25e+01\n", "timestamp_ms,time_ms\n500,12\n"])
def test_a_trace_with_a_timestamp_and_another_time_is_ambiguous(write, content):
    with pytest.raises(TableError, match=r':1: has the times "time_ms" and "timestamp.*may be a duration'):
        times_ms(write(content))


def test_a_stored_run_shows_the_links_that_it_had_but_does_not_run_on_them_again(write, tmp_path):
    ring = "source,target,active\n" + "".join(f"{each},{(each + 1) % 12},1\n" for each in range(12))
    shell = {"planes": 1, "satellites_per_plane": 12, "altitude_km": 1200, "inclination_deg": 53}
    tables = {"shell": [shell | {"isl": str(write(ring))}], "committee": [{"on": "orbit", "count": 4}]}
    simulate(make_scenario(tables, ["duration_s=1"])).write(tmp_path / "run")
    (tmp_path / "run/table.csv").write_text(ring.replace("0,1,1", "0,1,0"))  # as an earlier release may have stored it
    with pytest.raises(ScenarioError, match='under "active"'):
        build_world(load_scenario(tmp_path / "run/scenario.toml"))
    assert len(Result.read(tmp_path / "run").sky.topology.links_at(0).isl) == 12


def test_a_refused_trace_of_a_stored_run_is_a_mistake_of_its_scenario(write, tmp_path):
    client = {"at": "net/Tokyo", "trace": str(write("at_s,tps\n0,1\n"))}
    committee = {"on": "terrestrial", "count": 4, "cities": {"Tokyo": 1}}
    simulate(make_scenario({"duration_s": 1, "committee": [committee], "client": [client]})).write(tmp_path / "run")
    (tmp_path / "run/table.csv").write_text("at_s,tps\n0,145\n")
    stored = Result.read(tmp_path / "run")
    with pytest.raises(ScenarioError, match='under "tps"'):
        world_for(stored.scenario, stored.sky)


def edge_list(data, **attributes):
    graph = nx.Graph()
    graph.add_edges_from([(0, 1), (1, 2)], **attributes)
    return "\n".join(nx.generate_edgelist(graph, data=data))


@pytest.mark.parametrize(
    ("content", "unread"),
    [
        ("0,1,2878.8\n1,2,2879\n", '"column 3"'),
        ("0;1;2878,8\n1;2;2878,8\n", '"column 3"'),
        ("0,1,n/a\n1,2,2.9 km\n", '"column 3"'),
        ("0 1 2879\n1 2 1425\n", '"column 3"'),
        ("0.0,1.0,2878.8,9.6\n1.0,2.0,2878.8,9.6\n", '"column 3", "column 4"'),
        ("u,v,km\n0,1,2878.8\n1,2,2878.8\n", '"km"'),
        (edge_list(["weight"], weight=1.0), '"column 3"'),
        (edge_list(True, weight=3, kind="in plane"), '"weight", "kind"'),
        (edge_list(True), None),
    ],
)
def test_links_may_have_lengths_or_attributes(write, content, unread):
    file = write(content)
    assert links(file) == ["0~1", "1~2"]
    assert [text.partition("not read: ")[2] for text in read_pair_rows(file).warnings] == ([unread] if unread else [])


@pytest.mark.parametrize(
    ("content", "place", "end"),
    [
        ("# links\n44713,44714\n44714,44715\n", ":2: must have", "sat/s1/00/00"),
        ("secret words\n", ": no line has", 'isl = "none"'),
        ("0,0,1\n0,1,2\n1,0,2\n", ":1: must have", "source and target in a line above"),  # a time and a pair
        ("0,1,1.0\n1,2,0.0\n", ":1: must have", "source and target in a line above"),  # active or not
        ("0,1,0.5\n0,1,1.5\n", ":1: must have", "source and target in a line above"),  # a pair and a time
    ],
)
def test_a_refusal_of_links_says_what_a_line_must_have(write, content, place, end):
    file = write(content)
    shell = {"planes": 1, "satellites_per_plane": 4, "altitude_km": 9000, "inclination_deg": 80, "isl": str(file)}
    with pytest.raises(ScenarioError) as caught:
        build_world(make_scenario({"committee": [{"on": "s1"}], "shell": [shell]}), warn=False)
    assert f"{file}{place} two different satellites, as numbers from 0 to 3 or addresses" in str(caught.value)
    assert str(caught.value).endswith(end)


def positions(file):
    scenario = make_scenario({"committee": [{"on": "terrestrial"}], "ground_stations": str(file)})
    return [(each.name, each.latitude_deg, each.longitude_deg) for each in scenario.ground_station]


@pytest.mark.parametrize(
    ("row", "name"),
    [
        ("0,City: Oslo; Country: Norway,59.9,10.75,0.0,3149000.5,598000.5,5495000.5", "City: Oslo; Country: Norway"),
        ("0,Oslo; Norway,59.9,10.75,0.0", "Oslo; Norway"),
        ("0;Oslo, Viken, Norway;59,9;10,75;0,0", "Oslo, Viken, Norway"),
    ],
)
def test_a_name_may_have_another_separator(write, row, name):
    assert positions(write(row)) == [(name, 59.9, 10.75)]


def test_a_wrong_cell_in_the_first_row_of_a_list_without_a_header_is_named(write):
    with pytest.raises(ScenarioError, match=r'table.csv:1: .*latitude_deg = "59.9x": must be a number'):
        positions(write("0,Oslo,59.9x,10.75,0\n1,Lima,-12.05,-77.04,0\n"))


def features(*points):
    geometries = [{"type": "Point", "coordinates": point} if point else None for point, _ in points]
    listed = [
        {"type": "Feature", "geometry": at, "properties": own} for at, (_, own) in zip(geometries, points, strict=True)
    ]
    return {"type": "FeatureCollection", "features": listed}


def test_a_point_is_where_its_geometry_says(write):
    oslo = [10.752245, 59.913868], {"NAME": "Oslo", "LATITUDE": 59.91, "LONGITUDE": 10.75}
    cairo = [31.25, 30.75], {"NAME": "Cairo", "LATITUDE": 30.8, "LONGITUDE": 31.2}
    lima = None, {"NAME": "Lima", "LATITUDE": -12.05, "LONGITUDE": -77.04}
    assert positions(write(features(oslo, cairo, lima))) == [
        ("Oslo", 59.913868, 10.752245),
        ("Cairo", 30.75, 31.25),
        ("Lima", -12.05, -77.04),
    ]


def test_a_point_with_its_latitude_first_is_refused(write):
    with pytest.raises(TableError, match="but its properties have them reversed"):
        read_stations(write(features(([59.91, 10.75], {"lat": 59.91, "lon": 10.75}))))
