"""Tables of delays that spread, and tables as clouds publish them."""

import json
from itertools import combinations
from math import log
from pathlib import Path

import pytest

from quorbit.cli import main
from quorbit.scenario import ScenarioError, make_scenario
from quorbit.scenario.files.data_files import read_delays, read_rtts
from quorbit.virtual.simulation import simulate
from quorbit.world.build import build_world
from tests.shared import shared


def write(folder: Path, text: str) -> Path:
    (folder / "m.csv").write_text(text)
    return folder / "m.csv"


@pytest.mark.parametrize(
    ("columns", "values", "least_ms", "jitter_ms"),
    [
        # An exponential distribution's standard deviation is its mean, its median ln 2 of that.
        ("one_way_ms,one_way_std_ms", "10,4", 6, 4),
        ("one_way_p50_ms,one_way_std_ms", "10,4", 10 - 4 * log(2), 4),
        ("one_way_p50_ms,one_way_p90_ms", "10,16.4378", 10 - 4 * log(2), 4),
        ("one_way_ms,one_way_p99_ms", f"10,{6 + 4 * log(100)}", 6, 4),
        ("rtt_ms,rtt_std_ms", "20,8", 6, 4),
        ("rtt_ms,rtt_std_ms", "20,", 10, 0),
        # Too wide for any least delay: the mean or the median stays.
        ("one_way_ms,one_way_std_ms", "10,25", 0, 10),
        ("one_way_p50_ms,one_way_p90_ms", "10,500", 0, 10 / log(2)),
    ],
)
def test_a_spread_makes_a_least_delay_and_jitter(
    tmp_path: Path, columns: str, values: str, least_ms: float, jitter_ms: float
) -> None:
    matrix = read_delays(write(tmp_path, f"from,to,{columns}\na,b,{values}\n"))
    assert matrix.delay_ns[0, 1] == pytest.approx(least_ms * 1e6, abs=100)
    assert matrix.jitter_ns[0, 1] == pytest.approx(jitter_ms * 1e6, abs=100)
    back = (matrix.delay_ns[0, 1], matrix.jitter_ns[0, 1]) if columns.startswith("rtt") else (-1, 0)
    assert (matrix.delay_ns[1, 0], matrix.jitter_ns[1, 0]) == back


def test_round_trips_may_lack_a_row_or_a_column(tmp_path: Path) -> None:
    """As Azure's table does: a region has its row before it has its column."""
    path = write(tmp_path, "Source,a,b,gone\na,,4,6\nnew,8,,\nb,6,,\n")
    matrix = read_rtts(path)
    assert matrix.labels == ("a", "b", "gone", "new")
    assert (matrix.delay_ns / 1e6).tolist()[0] == [0, 2, 3, 4]
    assert (matrix.delay_ns / 1e6).tolist()[3] == [4, -1e-6, -1e-6, 0]
    tables = {"committee": [{"on": "laboratory", "count": 2}], "network": {"model": "matrix", "file": str(path)}}
    with pytest.raises(ScenarioError, match='label "new" must be one of the columns'):
        make_scenario(tables)
    plan = build_world(make_scenario(tables, ["network.round_trips=true"])).delays
    assert plan.at(0).delay_ns.tolist() == [[0, 2_000_000], [3_000_000, 0]]


AWS_EXCERPT = """from,to,rtt_p50_ms,rtt_p90_ms
af-south-1,af-south-1,4.456,11.911
af-south-1,ap-east-1,347.552,376.122
ap-east-1,af-south-1,353.126,377.751
"""
"""Round-trip times between AWS regions, from cloudping.co."""
AZURE_EXCERPT = """Source,Australia Central,Australia East,Brazil South
Australia Central,,8,302
Australia East,8,,299
Brazil South,302,298,
"""
"""From Microsoft's "Azure network round-trip latency statistics"."""


@pytest.mark.parametrize("excerpt", [True, False])
def test_published_tables_of_clouds_load_as_they_are(tmp_path: Path, excerpt: bool) -> None:
    aws = read_delays(write(tmp_path, AWS_EXCERPT) if excerpt else shared("data/latency/aws-33-regions-rtt-ms.csv"))
    assert len(aws.labels) == (2 if excerpt else 33)
    here, there = aws.labels.index("af-south-1"), aws.labels.index("ap-east-1")
    # Half of a median of 347.552 ms and of a 90th percentile of 376.122.
    least_ns, jitter_ns = aws.delay_ns[here, there], aws.jitter_ns[here, there]
    assert least_ns + jitter_ns * log(2) == pytest.approx(173_776_000, abs=2)
    assert least_ns + jitter_ns * log(10) == pytest.approx(188_061_000, abs=2)
    azure = read_rtts(write(tmp_path, AZURE_EXCERPT) if excerpt else shared("data/latency/azure-latency-rtt-ms.csv"))
    australia, brazil = azure.labels.index("Australia Central"), azure.labels.index("Brazil South")
    assert azure.delay_ns[australia, brazil] == 151_000_000


@pytest.mark.validate
def test_a_run_over_a_matrix_draws_what_the_matrix_says(tmp_path: Path) -> None:
    """Finality lies above the bound of the least delays, 3 times 6 ms, and near three means."""
    rows = [f"{one},{other},10,4" for one in "abcd" for other in "abcd" if one != other]
    path = write(tmp_path, "\n".join(["source,target,one_way_ms,one_way_std_ms", *rows]))
    tables = {
        "duration_s": 4,
        "consensus": {"protocol": "pbft", "delta_ms": 100},
        "committee": [{"on": "laboratory", "count": 4}],
        "network": {"model": "matrix", "file": str(path)},
        "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
    }
    result = simulate(make_scenario(tables)).to_dict()
    assert result["bound"]["finality_ms"] == 18
    assert result["bound"]["ratio_min"] > 1
    assert 25 < result["consensus"]["finality_ms"]["mean"] < 35


def list_of(folder, pairs):
    return write(folder, "source,target,rtt_ms\n" + "".join(f"{pair},10\n" for pair in pairs.split()))


def on_file(file, **group):
    return make_scenario(
        {
            "duration_blocks": 5,
            "consensus": {"protocol": "pbft"},
            "network": {"model": "matrix", "file": str(file)},
            "committee": [{"on": "laboratory", **group}],
        }
    )


@pytest.mark.parametrize(
    ("pairs", "order"),
    [
        ("1,0 2,0", "0 1 2"),
        ("0,1 2,3 0,2", "0 1 2 3"),
        ("01,00 02,00", "00 01 02"),
        ("\uff11,\uff10 \uff12,\uff10", "\uff10 \uff11 \uff12"),  # full-width digits
        ("1.0,0.0 2.0,0.0", "0.0 1.0 2.0"),
        ("lab/1,lab/0 lab/2,lab/0", "lab/0 lab/1 lab/2"),
        (" ".join(f"{host},0" for host in range(1, 12)), " ".join(map(str, range(12)))),
        ("2,0 0,1", "0 1 2"),
        ("2,1 3,1", "2 3 1"),
        ("1,0 3,0", "1 3 0"),
        ("1,0 01,0", "1 01 0"),
        ("1,0 x,0", "1 x 0"),
        ("b,a c,a", "b c a"),
    ],
)
def test_the_order_of_the_hosts_of_a_list(tmp_path, pairs, order):
    assert read_delays(list_of(tmp_path, pairs)).labels == tuple(order.split())


@pytest.mark.parametrize("row", ["{0},{1},{2}\n", "{1},{0},{2}\n"], ids=["upper", "lower"])
def test_stakes_land_on_the_numbered_hosts_in_either_triangle(tmp_path, row):
    rows = "".join(row.format(low, high, 10 if high < 3 else 200) for low, high in combinations(range(5), 2))
    scenario = on_file(write(tmp_path, f"source,target,rtt_ms\n{rows}"), count=5, weight=[30, 25, 25, 10, 10])
    assert simulate(scenario).consensus.finality_ms.p50 == pytest.approx(3 * 5, abs=1)


def test_sky_lists_the_hosts_of_a_table_of_delays(tmp_path, capsys):
    file = tmp_path / "s.toml"
    file.write_text(on_file(list_of(tmp_path, "b,a c,a c,b"), count=3).toml())
    assert main(["sky", str(file), "--json"]) == 0
    nodes = json.loads(capsys.readouterr().out)["nodes"]
    assert nodes == [{"endpoint": f"lab/{number}", "node": name} for number, name in enumerate("bca")]
    assert main(["sky", str(file)]) == 0
    assert "lab/0 b lab/1 c lab/2 a" in " ".join(capsys.readouterr().out.split())
