"""The report: the answer first, numbers that are the result's, and nothing from a scenario that could act."""

import re
from html.parser import HTMLParser
from pathlib import Path
from unittest.mock import Mock

import pytest

from quorbit import load_scenario, simulate
from quorbit.cli import main
from quorbit.report.page.run_page import report_page
from quorbit.result.model import Result
from quorbit.world import build
from tests.ideal import make_scenario
from tests.laboratory import constant, run_matrix
from tests.shipped_runs import demo


class Text(HTMLParser):
    """The words of a page, without styles, scripts and the globe."""

    def __init__(self, page: str) -> None:
        super().__init__()
        self._hidden = 0
        self.words = ""
        self.feed(page)
        self.words = " ".join(self.words.split())

    def handle_starttag(self, tag: str, attributes: object) -> None:
        self._hidden += tag in ("style", "script")

    def handle_endtag(self, tag: str) -> None:
        self._hidden -= tag in ("style", "script")

    def handle_data(self, data: str) -> None:
        self.words += "" if self._hidden else f" {data}"


@pytest.fixture
def short() -> Result:
    return demo()


@pytest.mark.validate
def test_the_page_answers_first_and_says_what_the_result_says(short: Result) -> None:
    words = Text(report_page(short, Path("runs/one"))).words
    finality = short.consensus.finality_ms
    assert finality is not None
    question, answer = words.index(short.scenario.question), words.index(f"finality is {finality.p50:.0f} ms")
    assert question < answer < words.index("No safety") < words.index("What takes the time") < words.index("Numbers")
    assert short.digest[:16] in words
    heading = re.search(r"<h1.*?</h1>", report_page(short, Path("runs/one")), re.DOTALL)
    assert heading is not None
    assert not re.search(r"\d (ms|s)\b", heading[0].split("</strong>")[1]), "a number and its unit stand on one line"
    assert "quorbit run runs/one/scenario.toml" in words
    for check in short.safety.checks:
        assert check.name in words


@pytest.mark.validate
def test_a_page_of_many_satellites_needs_no_routes(monkeypatch: pytest.MonkeyPatch) -> None:
    """Finding those of a million takes as long as the run."""
    result = simulate(load_scenario("smoke", ["duration_s=1"]))
    monkeypatch.setattr("quorbit.report.replay.MOST_SATELLITES", 60)
    monkeypatch.setattr("quorbit.report.globe.drawn_network.MOST_LINKED", 60)
    monkeypatch.setattr(
        "quorbit.network.routes.orbit_delays.OrbitDelays._build_interval", Mock(side_effect=AssertionError)
    )
    words = Text(report_page(result, Path("runs/one"))).words
    assert "everything else" in words
    assert "could have the first block after" in words


@pytest.mark.validate
def test_what_is_not_known_is_not_claimed() -> None:
    """A stopped run says so, and a check that does not apply has not passed."""
    mined = simulate(load_scenario("iridium_forks", ["duration_s=60"]), enough=lambda: True)
    words = Text(report_page(mined, Path("runs/one"))).words
    assert mined.partial
    assert "stopped before its end" in words
    applied = [check for check in mined.safety.checks if check.applies]
    assert f"All {len(applied)} checks passed." in words
    assert "zero-load bound – not applicable" in words


@pytest.mark.validate
def test_a_violation_is_the_answer_also_where_it_was_expected() -> None:
    liars = {"kind": "byzantine", "target": ["replica/0", "replica/1"]}
    scenario = {
        "duration_s": 1,
        "committee": [{"on": "laboratory", "count": 4}],
        "network": {"model": "fixed", "delay_ms": 10},
        "consensus": {"protocol": "pbft", "delta_ms": 20},
        "fault": [liars | {"behaviour": "equivocate", "victims": ["replica/3"]}, liars | {"behaviour": "double_vote"}],
        "expect": {"safety": False},
    }
    result = simulate(make_scenario(scenario))
    first = result.safety.first_violation
    assert result.ok
    assert first is not None
    page = report_page(result, Path("runs/one"))
    assert '<h1 class="bad"><strong>Agreement failed</strong> after 0.' in page
    assert "As expected" in page
    assert page.count(f"agreement: {first.sentence}") == 1, "the story ends with it, and no list repeats it"


@pytest.mark.validate
def test_the_page_of_a_replica_alone() -> None:
    """Nothing spreads, and nothing but its processor takes time. A bar of that one part is left out."""
    result = simulate(load_scenario("smoke", ["committee.0.count=1", "duration_s=0.01", 'question=""']))
    page = report_page(result, Path("runs/one"))
    words = Text(page).words
    assert f'<p class="question">{result.scenario.title}</p>' in page
    assert "pbft, 1 replica, " in words
    assert 'id="propagation"' not in page
    assert "inf" not in words.split("Numbers")[1].split("The file")[0]
    assert "What takes the time" not in words


@pytest.mark.validate
def test_parts_of_under_a_millisecond_fill_the_bar() -> None:
    costs = {"signatures": "modelled", "sign_us": 50, "verify_us": 0}
    page = report_page(run_matrix("pbft", constant(4, 0.1), 0.003, compute=costs), Path("runs/one"))
    shares = [float(share) for share in re.findall(r"flex-grow: ([\d.]+)", page.split("<main>")[1])]
    assert sum(shares) >= 1, "less would leave a part of the bar empty"


@pytest.mark.validate
def test_a_row_without_a_name_has_no_heading() -> None:
    """What a fault cost stands in a second row."""
    crash = 'fault=[{kind="crash", target="replica/3", window_s=[1, 1.5]}]'
    page = report_page(simulate(load_scenario("smoke", ["duration_s=2", crash])), Path("runs/one"))
    assert "committed during the fault; 0 blocks by honest proposers went" in page
    assert not re.search(r'<th scope="row">\s*<td', page)


@pytest.mark.validate
def test_the_page_asks_nobody_for_anything(short: Result) -> None:
    page = report_page(short, Path("runs/one"))
    assert "default-src 'none'" in page
    assert not re.findall(r"""(?:src|href)=["']?(?:https?:)?//[^"' >]+""", page)
    assert len(page) < 1_000_000


@pytest.mark.validate
def test_all_of_the_page_shares_one_network(monkeypatch: pytest.MonkeyPatch) -> None:
    """It takes longest where there are many satellites."""
    result = simulate(load_scenario("smoke", ["duration_s=2"]))
    constellation_of = Mock(wraps=build.constellation_of)
    monkeypatch.setattr(build, "constellation_of", constellation_of)
    assert "propagation delay only" in report_page(result, Path("runs/one"))
    assert constellation_of.call_count == 1


@pytest.mark.validate
def test_texts_of_a_scenario_cannot_act() -> None:
    evil = "<script>alert(1)</script> `b`"
    tables = {"committee": [{"on": "laboratory", "count": 4}], "network": {"model": "fixed", "delay_ms": 5}}
    result = simulate(
        make_scenario({**tables, "title": evil, "question": evil, "expectation": evil, "duration_s": 0.2})
    )
    page = report_page(result, Path("runs/one"))
    assert "alert(1)" in page
    assert "<script>alert" not in page
    assert page.count("<code>b</code>") == 2, "in the question and what was expected"


@pytest.mark.validate
def test_the_command_writes_the_report_of_the_last_run(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.chdir(tmp_path)
    assert main(["run", "smoke"]) == 0
    capsys.readouterr()
    assert main(["report"]) == 0
    file = Path(capsys.readouterr().out.strip())
    assert file.name == "report.html"
    assert file.parent.name != "latest"
    assert "final after" in file.read_text()
