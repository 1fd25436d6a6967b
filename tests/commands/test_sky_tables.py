"""`quorbit sky` answers what was asked, in words and within the terminal."""

import json
from pathlib import Path

import pytest

from quorbit.cli import main
from quorbit.commands import terminal
from quorbit.commands.sky import times_until

CITIES = """
duration_s = 30
[[shell]]
pattern = "walker_delta"
planes = 12
satellites_per_plane = 12
altitude_km = 1200
inclination_deg = 60
[[ground_station]]
name = "quito[b]"
latitude_deg = -0.18
longitude_deg = -78.47
elevation_mask_deg = 10
[[ground_station]]
name = "tokyo"
latitude_deg = 35.7
longitude_deg = 139.7
elevation_mask_deg = 10
"""


@pytest.fixture
def cities(tmp_path: Path) -> str:
    """Two cities and some satellites, without committee or protocol."""
    (tmp_path / "cities.toml").write_text(CITIES)
    return str(tmp_path / "cities.toml")


def test_the_tables_say_replicas(cities: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["sky", cities, "--at", "0"]) == 0
    printed = capsys.readouterr().out
    assert "replicas  least replicas  most replicas" in printed
    assert "member" not in printed


def test_the_way_between_two_places_is_a_table_of_exactly_those(
    cities: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["sky", cities, "--between", "quito[b]", "tokyo"]) == 0
    title, header, *rows, sentence = capsys.readouterr().out.splitlines()
    assert title.strip() == "gs/quito[b] to gs/tokyo"
    assert header.split("  ") == ["at, s", "one way, ms", "hops", *header.split("  ")[3:]]
    assert [row.split()[0] for row in rows] == ["0", "5", "10", "15", "20", "25", "30"]
    delays_ms = [float(row.split()[1]) for row in rows]
    assert sentence.startswith(f"From 0 to 30 s: {min(delays_ms):.2f} to {max(delays_ms):.2f} ms one way, ")
    assert "route change" in sentence
    assert sentence.endswith("handovers.")


def test_a_route_between_names_of_several_words_passes_through_satellites(
    cities: str, capsys: pytest.CaptureFixture[str]
) -> None:
    Path(cities).write_text(CITIES.replace("quito[b]", "San Francisco de Quito").replace("tokyo", "Tokyo Bay"))
    command = ["sky", cities, "--at", "0", "--between", "San Francisco de Quito", "Tokyo Bay"]
    assert main([*command, "--json"]) == 0
    path = json.loads(capsys.readouterr().out)["delays"][0]["path"]
    first, *_, last = path.removeprefix("gs/San Francisco de Quito ").removesuffix(" gs/Tokyo Bay").split()
    assert main(command) == 0
    row = capsys.readouterr().out.splitlines()[2]
    assert row.split()[3:] == [first.removeprefix("sat/"), "…", last.removeprefix("sat/")]


@pytest.mark.parametrize(
    ("names", "why"),
    [
        (["tokyo"], "tokyo: needs two places or more, all different, such as tokyo london"),
        (["tokyo", "gs/tokyo"], "tokyo gs/tokyo: needs two places or more, all different"),
        (["tokyo", "tokio"], 'no place is called "tokio", did you mean "tokyo"?'),
    ],
)
def test_a_mistake_in_a_place_is_a_sentence(
    cities: str, names: list[str], why: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["sky", cities, "--between", *names]) == 2
    out, err = capsys.readouterr()
    assert (out, err.count("\n")) == ("", 1)
    assert why in err


@pytest.mark.validate
def test_a_survey_fits_into_80_columns_and_nothing_is_cut(
    cities: str, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(terminal, "WIDE", 80)
    assert main(["sky", cities, "--at", "0", "5700"]) == 0
    out = capsys.readouterr().out
    assert max(map(len, out.splitlines())) <= 80
    assert "…" not in out
    assert "routes between 2 ground stations" in out
    words = " ".join(out.split())
    assert all(each in words for each in ("counted over, s 5,700", "link updates 380", "mean link lifetime, s"))


def test_every_column_of_routes_has_its_number_in_80_columns(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(terminal, "WIDE", 80)
    assert main(["sky", "smoke"]) == 0
    title, header, row = capsys.readouterr().out.splitlines()[-3:]
    assert title.strip() == "routes between 4 replicas, delays in ms"
    assert header.split("  ")[-2:] == ["mean hops", "max hops"]
    assert len(row.split()) == 10


@pytest.mark.parametrize(
    ("until_s", "count", "step_s"),
    [(0.5, 1, 0), (30, 7, 5), (60, 13, 5), (61, 7, 10), (1800, 7, 300), (86_400, 13, 7200)],
)
def test_a_table_over_time_has_about_a_dozen_rows(until_s: float, count: int, step_s: float) -> None:
    times_s = times_until(until_s)
    assert (times_s[0], len(times_s)) == (0, count)
    assert times_s[-1] == (count - 1) * step_s


def test_a_block_spreads_from_a_place_over_time(cities: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["sky", cities, "--at", "0..1200:600", "--spread-from", "tokyo"]) == 0
    title, header, *rows, sentence = capsys.readouterr().out.splitlines()
    assert title.strip() == "an empty block from gs/tokyo"
    assert header.split()[:6] == ["at,", "s", "by", "t50,", "ms", "t90,"]
    assert [row.split()[:2] for row in rows[::2]] == [["0", "lasers"], ["600", "lasers"], ["1,200", "lasers"]]
    assert sentence.startswith("The block reaches all satellites after ")
    assert "times as long as light alone" in sentence


@pytest.mark.parametrize(
    ("arguments", "why"),
    [
        (["--at", "9..1", "--spread-from", "tokyo"], "9..1 must go up"),
        (["--at", "noon"], "must be seconds, such as 60 or 0..86400:3600"),
        (["--spread-from", "tokio"], 'no place is called "tokio", did you mean "tokyo"?'),
        (["--spread-from", "tokyo", "--graph", "x"], "goes with --at alone"),
        (["--spread-from", "net/tokyo"], "needs satellites, and an endpoint that connects through them"),
    ],
)
def test_blocks_that_cannot_spread(
    cities: str, capsys: pytest.CaptureFixture[str], arguments: list[str], why: str
) -> None:
    assert main(["sky", cities, *arguments]) == 2
    assert why in " ".join(capsys.readouterr().err.split())


@pytest.mark.validate
def test_a_network_of_contacts_says_what_follows_from_them(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["sky", "five_satellites"]) == 0
    told = " ".join(capsys.readouterr().out.split())
    assert "Messages wait for contacts. There are 108 per day, and the median one lasts 495 s." in told
    assert "up to 2.75 h. Under pbft, Δ is 2.75 h, the first view lasts" in told


@pytest.mark.validate
def test_a_network_whose_members_never_meet_is_shown_all_the_same(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["sky", "five_satellites", "--set", "shell.five.inclination_deg=0"]) == 0
    out, err = (" ".join(told.split()) for told in capsys.readouterr())
    assert "Messages wait for a contact, but no link comes or goes. Some replicas can never reach each other." in out
    assert (
        "no message gets from sat/five/00/00, sat/five/00/01, sat/five/00/02 and 2 more to any replica at another"
        in err
    )


@pytest.mark.validate
def test_places_without_a_route_hear_of_each_other_all_the_same(capsys: pytest.CaptureFixture[str]) -> None:
    """Troll sees no satellite for 8.49 h, and after that each needs up to an orbit from one station to the other."""
    asked = ["sky", "five_satellites", "--between", "svalbard", "troll", "--set"]
    assert main([*asked, "network.hybrid=false"]) == 0
    told = " ".join(capsys.readouterr().out.split())
    assert told.endswith("no route. Messages that wait for contacts are there after 9.13 h at most.")
    assert main([*asked, "network.hybrid=true"]) == 0
    assert "wait" not in capsys.readouterr().out


def test_testbeds_have_no_delays_for_messages_that_wait(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["sky", "five_satellites", "--export", "netem"]) == 2
    assert "messages that wait for a contact have no delay" in " ".join(capsys.readouterr().err.split())


def test_satellites_alone_have_no_delays_to_show(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "alone.toml").write_text(CITIES.partition("[[ground_station]]")[0])
    alone = str(tmp_path / "alone.toml")
    assert main(["sky", alone, "--json"]) == 0
    assert json.loads(capsys.readouterr().out)["delays"] == []
    for option, value in (("--delays", str(tmp_path / "delays.csv")), ("--export", "netem")):
        assert main(["sky", alone, option, value]) == 2
        assert f"{option}: needs a committee or ground stations" in capsys.readouterr().err
