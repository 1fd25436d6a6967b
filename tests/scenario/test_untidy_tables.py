"""One rule for the untidy rows of a station table: use what can be used, and say once what was left out or is odd."""

from math import inf

import pytest

from quorbit import ScenarioError, load_scenario, make_scenario, simulate
from quorbit.scenario.load import changed_scenario, load_warnings
from quorbit.world.build import build_world
from quorbit.world.host_rates import uplinks_gbps
from quorbit.world.network_objects import stations_of, terrestrial_delays_ns
from tests.shared import shared

ALL = [{"on": "terrestrial", "select": "all"}]
TCP = {"network": {"transport": {"kind": "tcp"}}}
TIDY = "name,lat,lon,stake\na,50,8,30\nb,60,25,25\nc,35,139,20\nd,39,-77,15\n"


@pytest.fixture
def load(tmp_path):
    def scenario_with(text, **tables):
        (tmp_path / "hosts.csv").write_text(text, encoding="utf-8")
        return make_scenario({"ground_stations": "hosts.csv", "committee": ALL, **tables}, folder=tmp_path)

    return scenario_with


def warnings_of(scenario):
    return [each.rpartition("hosts.csv")[2].lstrip(": ") for each in build_world(scenario).warnings]


def with_columns(headings, *cells):
    """A table of one host for each of `cells`."""
    rows = [f"h{number},{10 + number},20,{cell}" for number, cell in enumerate(cells)]
    return "\n".join([f"name,lat,lon,{headings}", *rows])


NO_POSITION = "4 of 5 rows are used; left out for lack of a position: 1 row with 10 % of the table's stake (line 6)"
NO_STAKE = (
    "all 5 rows are used; given the default weight for lack of a stake: 1 row with 1.1 % of the table's stake (line 6)"
)
UNREAD_STAKE = "all 5 rows are used; given the default weight for a stake that is no positive number: 1 row (line 6)"
COMMENT = (
    "4 of 5 rows are used; left out as a comment, for the # in front: 1 row with 10 % of the table's stake (line 6)"
)


@pytest.mark.parametrize(
    ("row", "weights", "warning"),
    [
        *((f"e,{place},10", (), NO_POSITION) for place in (",", "1,", "N/A,N/A", "-,-", "NaN,NaN", "#DIV/0!,3")),
        *((f"e,1,2,{stake}", (1,), NO_STAKE) for stake in ("", "-", "n/a", "nan")),
        *((f"e,1,2,{stake}", (1,), UNREAD_STAKE) for stake in ("#N/A", "-5", "<0.01")),
        *((f"{name},1,2,10", (), COMMENT) for name in ("#1 e", "# e", '"#1 e"')),
        ("e,1,2,0", (), "4 of 5 rows are used; left out for a stake of 0: 1 row (line 6)"),
        (
            "e,0.0,0,10",
            (10,),
            "all 5 rows are used; placed at latitude 0 and longitude 0, which often means unknown:"
            " 1 row with 10 % of the table's stake (line 6)",
        ),
        ("Total,,,90", (), "6: summarises the rows above it, and is not read as a station"),
    ],
)
def test_an_untidy_row_gets_one_warning_with_its_stake(load, row, weights, warning):
    scenario = load(TIDY + row)
    assert build_world(scenario).weights == (30, 25, 20, 15, *weights)
    assert warnings_of(scenario) == [warning]


@pytest.mark.parametrize(
    "row", ["# from the explorer, in May, by hand, mostly", "# name,lat,lon,stake", "#", "e,0,9,1"]
)
def test_prose_and_the_equator_get_no_warning(load, row):
    assert warnings_of(load(TIDY + row)) == []


def test_all_flaws_of_a_table_share_a_warning(load):
    (warning,) = warnings_of(load(TIDY + "e,,,40\n#f,1,2,20\ng,3,4,0\nh,0,0,25\ni,0,0,25\n"))
    assert warning.startswith("6 of 9 rows are used; left out for lack of a position: 1 row with 20 % of")
    assert warning.endswith("unknown: 2 rows with 25 % of the table's stake (lines 9, 10)")
    assert warning.count(";") == 4


def test_the_share_of_a_row_without_stake_is_that_of_the_weight_that_it_gets(load):
    (warning,) = warnings_of(load(TIDY + "e,1,2,", committee=[ALL[0] | {"weight": 90}]))
    assert "1 row with 50 % of" in warning


def test_a_tiny_share_has_no_exponent(load):
    assert "1 row with under 0.01 % of" in warnings_of(load(TIDY + "e,,,1e-9"))[0]


def test_a_table_without_stakes_counts_only_rows(load):
    (warning,) = warnings_of(load("lat,lon\n1,2\n,3\n4,5\n6,7\n8,9"))
    assert warning == "4 of 5 rows are used; left out for lack of a position: 1 row (line 3)"


def test_only_a_mostly_unusable_table_is_refused(load):
    assert len(load(TIDY + "x,,,1\n" * 4).ground_station) == 4
    with pytest.raises(ScenarioError, match="line 6 has no position, like 5 of the 9 rows; fill in"):
        load(TIDY + "x,,,1\n" * 5)


def test_a_position_out_of_range_is_refused_because_the_columns_may_be_swapped(load):
    with pytest.raises(ScenarioError, match=r"hosts.csv:6.*latitude_deg = 139"):
        load(TIDY + "e,139,35,1")


def test_an_error_about_a_row_that_was_left_out_says_why_it_is_gone(load):
    with pytest.raises(ScenarioError, match=r'(?s)no ground station is called "elm".*stake of 0: 1 row \(line 6\)'):
        load(TIDY + "elm,1,2,0", client=[{"at": "net/elm", "transactions_per_s": 5}])


FOUR = [{"on": "terrestrial", "select": ["net/a", "net/b", "net/c", "net/d"]}]


@pytest.mark.parametrize(
    "tables",
    [
        {"consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": 0.05}}},
        {"committee": FOUR, "client": [{"at": "net/e", "transactions_per_s": 5}]},
        {"committee": FOUR, "follower": [{"on": "terrestrial", "select": ["net/e"]}]},
    ],
    ids=["relay", "client", "follower"],
)
def test_a_row_with_a_stake_of_0_stays_if_it_need_not_vote(load, tables):
    scenario = load(TIDY + "e,1,2,0", duration_s=1, **tables)
    assert (len(scenario.ground_station), load_warnings(scenario)) == (5, ())
    assert simulate(scenario).consensus.committed_blocks


def test_generated_names_do_not_depend_on_which_rows_are_left_out(load):
    scenario = load("lat,lon,stake\n1,2,0\n,,1\n3,4,1\n5,6,1")
    assert [each.name for each in scenario.ground_station] == ["host 3", "host 4"]


def test_a_changed_scenario_keeps_the_warning_and_a_stored_one_the_part_that_it_shows(load, tmp_path):
    scenario = load(TIDY + "e,,,100\nf,0,0,5\ng,0,0,5")
    assert load_warnings(changed_scenario(scenario, ["seed=2"])) == load_warnings(scenario)
    (tmp_path / "stored.toml").write_text(scenario.toml())
    stored = load_scenario(tmp_path / "stored.toml")
    assert stored == scenario
    assert load_warnings(stored) == (
        "placed at latitude 0 and longitude 0, which often means unknown: 2 stations with 10 % of the stations' stake"
        " (f, g)",
    )


@pytest.mark.parametrize(
    ("headings", "cells", "weights"),
    [
        ("voting_power", ["40%", "30 %", "20.5%", "9.5%"], (40, 30, 20.5, 9.5)),
        ("stake", ['"40,5%"', "30%", "20%", '"9,5%"'], (40.5, 30, 20, 9.5)),
        ("stake", ['"1,234,567 ATOM"', "12.5 ATOM", '"1,000 ATOM"', "1 ATOM"], (1234567, 12.5, 1000, 1)),
        ("stake", ["1.2M", "900K", "1B", "70"], (1.2e6, 9e5, 1e9, 70)),
        ("stake", ["$4", "$3", "$2", "$1"], (4, 3, 2, 1)),
        ("Stake (SOL)", [4, 3, 2, 1], (4, 3, 2, 1)),
        ("active_stake_sol", [4, 3, 2, 1], (4, 3, 2, 1)),
        ("Voting Power %,Voting Power", ["40,401", "30,299", "30,300", "0,1"], (401, 299, 300, 1)),
        ("Stake (SOL),voting power", ["1,4", "1,3", "1,2", "1,1"], (4, 3, 2, 1)),
    ],
)
def test_stakes_are_read_in_any_unit(load, headings, cells, weights):
    assert build_world(load(with_columns(headings, *cells))).weights == weights


@pytest.mark.parametrize(
    ("heading", "cells", "tables", "hint"),
    [
        ("stake", ["high", "low", "", "low"], {}, '"high" is no number'),
        ("stake", [0, 0, 0, 0], {}, "it has no number above 0"),
        (
            "stake",
            [4, 3, 2, 0],
            {"consensus": {"epochs": {"count": 4}}},
            "each voter of an epoch has one vote",
        ),
        ("Stake rank", [4, 3, 2, 1], {}, "call it weight if it is that"),
    ],
)
def test_a_column_that_gives_no_stakes_is_not_read(load, heading, cells, tables, hint):
    scenario = load(with_columns(heading, *cells), **tables)
    assert [each.weight for each in scenario.ground_station] == [None] * 4
    assert load_warnings(scenario)[0].endswith(f'this column is not read: "{heading}" ({hint})')


@pytest.mark.parametrize("cell", ["-", "/", "N/A", "#N/A", "unknown", "?"])
def test_a_placeholder_is_no_city_and_no_rate(load, cell):
    rate = "-" if cell == "#N/A" else cell
    stations = load(with_columns("city,uplink_mbps", "Ulm,5", f"{cell},{rate}")).ground_station
    assert [(each.city, each.uplink_mbps) for each in stations] == [("Ulm", 5), (None, None)]


WORDS = ["NA", "na", "None", "null", "nan", "NaN", "unknown", "N/A", "n.a."]


@pytest.mark.parametrize("word", WORDS)
def test_any_word_is_a_name_an_operator_and_an_id(load, word):
    (station,) = load(f"name,lat,lon,operator,id\n{word},50,8,{word},{word}").ground_station
    assert (station.name, station.operator, station.id) == (word.replace("/", "-"), word.replace("/", "-"), word)


def test_na_is_a_city_but_no_number(load):
    scenario = load("name,lat,lon,city,altitude_m\na,40,-74,NA,NA\n,38,-122,NA,5")
    found = [(each.name, each.city, each.altitude_m) for each in scenario.ground_station]
    assert found == [("a", "NA", 0), ("NA", "NA", 5)]
    assert not any('"city"' in each for each in load_warnings(scenario))


@pytest.mark.parametrize("word", WORDS)
def test_a_city_with_round_trips_is_no_placeholder(load, tmp_path, word):
    (tmp_path / "rtt.csv").write_text(f"source,target,rtt_ms\n{word},EU,90\n", encoding="utf-8")
    scenario = load(with_columns("city", word, word, "EU"), network={"terrestrial": "rtt.csv"})
    assert terrestrial_delays_ns(scenario, stations_of(scenario))[0].tolist() == [0, 0, 45_000_000]


@pytest.mark.parametrize(
    ("word", "target"), [("NA", "NA"), ("None", "none"), ("nan", "city/Nan"), ("N/A", ["city/N-A"])]
)
def test_a_city_with_a_fault_is_no_placeholder(load, word, target):
    scenario = load(with_columns("city", word, "null", "EU", "EU"), fault=[{"kind": "crash", "target": target}])
    assert [each.city for each in scenario.ground_station] == [word.replace("/", "-"), None, "EU", "EU"]


@pytest.mark.parametrize("table", [{"select": ["net/None-2"]}, {"cities": {"None": 1}}])
def test_a_station_that_is_called_after_its_city_can_be_selected(load, table):
    scenario = load("name,lat,lon,city\n,45,7,None\n,45,8,None", committee=[{"on": "terrestrial", **table}])
    assert [each.name for each in scenario.ground_station[:2]] == ["None", "None-2"]


def test_a_placeholder_leaves_a_station_in_the_city_of_its_name(load):
    text = "name,lat,lon,city\nUlm 1,48,10,Ulm\nUlm 2,48,10,unknown"
    scenario = load(text, fault=[{"kind": "crash", "target": "Ulm"}])
    assert [each.city_name for each in scenario.ground_station] == ["Ulm", "Ulm"]


@pytest.mark.parametrize("text", [None, "source,target,rtt_ms\na,b,slow\n"])
def test_a_placeholder_does_not_hide_a_bad_file_of_round_trips(load, tmp_path, text):
    if text:
        (tmp_path / "rtt.csv").write_text(text, encoding="utf-8")
    with pytest.raises(ScenarioError, match=r"network\.terrestrial"):
        load(with_columns("city", "unknown"), network={"terrestrial": "rtt.csv"})


def test_two_columns_of_cities_need_not_agree(load):
    assert load(with_columns("city,City", "Ulm,Neu-Ulm")).ground_station[0].city == "Ulm"


IDEAL = {"network": {"transport": {"kind": "none"}}}
STARLINK = {"constellation": "iridium"}


@pytest.mark.parametrize(
    ("headings", "tables", "gbps", "taken"),
    [
        ("uplink_kbps,downlink_mbps", TCP, inf, "only the rate to a satellite"),
        ("uplink_kbps,downlink_mbps,stake", TCP, 64e-6, "also the rate of each host's own line"),
        ("uplink_kbps", TCP, 64e-6, "also the rate of each host's own line"),
        ("uplink_kbps,stake", TCP | STARLINK, 64e-6, "also the rate of each host's own line"),
        ("uplink_kbps,stake", TCP, 64e-6, None),
        ("uplink_kbps,downlink_mbps", IDEAL, inf, None),
        ("up_kbps", TCP, inf, None),
    ],
)
def test_an_uplink_is_a_radio_or_a_hosts_line_and_the_run_says_which(load, headings, tables, gbps, taken):
    scenario = load(with_columns(headings, *[",".join(["64"] * len(headings.split(",")))] * 4), **tables)
    assert scenario.ground_station[0].gsl_rate_mbps.up == 0.064
    assert (scenario.ground_station[0].uplink_mbps or inf) / 1e3 == pytest.approx(gbps)
    assert [f'"uplink_kbps" is {taken}' in each for each in load_warnings(scenario)] == ([True] if taken else [])


def test_a_radio_does_not_limit_its_stations_fibre(load):
    world = build_world(load(with_columns("uplink_kbps,downlink_mbps", *["64,150"] * 4), **TCP))
    assert uplinks_gbps(world) == [inf] * 4


@pytest.mark.parametrize(
    ("headings", "tables", "ending"),
    [
        ("uplink_mbps,downlink_mbps", TCP, 'on fibre; to limit each host\'s own line too, remove "downlink_mbps"'),
        ("uplink_mbps,downlink_mbps", IDEAL, "give the file a column uplink_mbps and no downlink"),
        ("up_mbps,down_mbps", TCP, "give the file a column uplink_mbps and no downlink"),
        ("up_mbps", TCP, "The rate of a host's own line is uplink_mbps"),
    ],
)
def test_a_radio_of_a_host_on_fibre_gets_one_warning_whose_advice_works(load, headings, tables, ending):
    (warning,) = warnings_of(load(with_columns(headings, *[",".join("8" for _ in headings.split(","))] * 4), **tables))
    assert warning.endswith(ending)
    assert uplinks_gbps(build_world(load(with_columns("uplink_mbps", *[8] * 4), **TCP))) == [0.008] * 4


def test_another_unused_column_of_a_radio_gets_the_same_advice(load):
    of_file, of_key = warnings_of(load(with_columns("uplink_mbps,downlink_mbps,mask", *["8,80,10"] * 4), **TCP))
    assert of_file.endswith('remove "downlink_mbps"')
    assert of_key.startswith("ground_station.elevation_mask_deg (of")
    assert of_key.endswith("a column uplink_mbps and no downlink")


def test_a_published_table_of_validators_loads_with_its_stakes():
    file = shared("data/latency/solana-epoch860-by-datacenter.csv")
    scenario = make_scenario({"ground_stations": str(file), "committee": ALL})
    assert scenario.ground_station[0].weight == 32576178


def test_multipliers_are_read_in_any_case_and_as_words(load):
    stations = load(with_columns("stake", "1.2m", "900k", "2 million", "1T")).ground_station
    assert [each.weight for each in stations] == [1.2e6, 9e5, 2e6, 1e12]


def test_a_column_of_unreadable_stakes_is_quoted(load):
    (warning,) = load_warnings(load(with_columns("stake", *["40 (4%)"] * 4)))
    assert '"40 (4%)" is no number' in warning


def test_a_yield_is_no_stake(load):
    assert {each.weight for each in load(with_columns("Stake (APY)", 7, 8, 9, 6)).ground_station} == {None}


def test_a_table_of_only_comments_says_so(load):
    with pytest.raises(ScenarioError, match="remove the # in front"):
        load("rank,lat,lon\n#1,50,8\n#2,60,25\n")
