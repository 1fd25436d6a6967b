"""Tables of delays that spread, and tables as clouds publish them."""

from math import log
from pathlib import Path

import pytest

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
