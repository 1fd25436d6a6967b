"""Reports in a real browser: they open from disk, ask for nothing, say what the result says, and keep nobody out."""

from copy import replace
from functools import cache
from pathlib import Path

import pytest
from playwright.sync_api import Page

from quorbit import simulate
from quorbit.emulate.emulation_result import EmulationResult
from quorbit.emulate.event_times import event_times, event_ways, log_events_table
from quorbit.report.page.emulation_page import emulation_page
from quorbit.report.page.run_page import report_page
from quorbit.result.model import Result
from quorbit.study.output.study_page import study_page
from quorbit.world.build import build_world
from tests.browser.pages import OpenPage
from tests.emulate.test_log_events import rows_of
from tests.ideal import make_scenario
from tests.report.test_names import study_of
from tests.shipped_runs import demo, shipped_run
from tests.study.test_templates import study_of as study_of_values

TRAITORS = [
    {"kind": "byzantine", "behaviour": behaviour, "target": ["replica/0", "replica/1"]}
    for behaviour in ("equivocate", "double_vote")
]
RUNS = {
    "hotstuff": demo,
    "forks": lambda: shipped_run("iridium_forks", "duration_s=60"),
    "laboratory": lambda: _laboratory(),
    "failed": lambda: _laboratory(fault=TRAITORS, consensus={"protocol": "pbft", "delta_ms": 50}),
}
STUCK = {
    "fault": [{"kind": "crash", "target": ["replica/2", "replica/3"], "window_s": [0.005]}],
    "expect": {"progress": False},
}


def _laboratory(**tables: object) -> Result:
    network = {"committee": [{"on": "laboratory", "count": 4}], "network": {"model": "fixed", "delay_ms": 10}}
    return simulate(make_scenario({**network, "duration_s": 1, "compute": {"signatures": "modelled"}, **tables}))


@cache
def result_of(name: str) -> Result:
    return RUNS[name]()


@cache
def page_of(name: str) -> str:
    return report_page(result_of(name), Path("runs/one"))


@pytest.mark.validate
@pytest.mark.parametrize("name", RUNS)
@pytest.mark.ci_cases("hotstuff")
def test_a_report_opens_from_disk_and_asks_for_nothing(name: str, open_page: OpenPage) -> None:
    opened = open_page(page_of(name))
    opened.page.locator("footer").scroll_into_view_if_needed()
    assert [request for request in opened.requests if not request.startswith("about:")] == [opened.page.url]
    assert opened.messages == []


@pytest.mark.validate
@pytest.mark.parametrize("name", RUNS)
@pytest.mark.ci_cases("failed")
def test_without_javascript_a_page_has_its_numbers_and_figures(name: str, open_page: OpenPage) -> None:
    result, page = result_of(name), open_page(page_of(name), java_script_enabled=False).page
    checks = page.locator("section", has_text="Checks").last.locator("tr")
    assert checks.count() == len(result.safety.checks)
    assert page.locator(".verdict").inner_text().startswith("No safety violation" if result.ok else "FAILED")
    finality, figure = result.consensus.finality_ms, page.locator("h1 strong").inner_text()
    if not result.ok:
        assert figure == "Agreement failed"
    elif result.consensus.reversals is None and finality is not None:
        assert figure == f"{finality.p50:.0f} ms"
    assert result.ok == (name != "failed")
    assert page.get_by_text("What led to the first violation").count() == (name == "failed")
    figures = page.locator("figure .scroll svg[role=img]")  # without the hidden versions for phones
    assert figures.count() >= 4
    for figure in figures.all():
        assert (figure.bounding_box() or {"height": 0})["height"] > 100


@pytest.mark.validate
@pytest.mark.parametrize("scheme", ["light", "dark"])
@pytest.mark.parametrize("name", RUNS)
@pytest.mark.ci_cases("failed-dark")
def test_nobody_is_kept_out(name: str, scheme: str, open_page: OpenPage) -> None:
    assert open_page(page_of(name), color_scheme=scheme).violations() == []


@pytest.mark.validate
def test_nothing_is_wider_than_a_phone(open_page: OpenPage) -> None:
    page = open_page(page_of("hotstuff"), viewport={"width": 380, "height": 800}).page
    assert page.evaluate("document.documentElement.scrollWidth") <= 380


@pytest.mark.validate
@pytest.mark.parametrize("width", [768, 1200])
@pytest.mark.ci_cases("1200")
def test_propagation_keeps_its_size_where_there_is_no_finality_beside_it(width: int, open_page: OpenPage) -> None:
    text = report_page(_laboratory(**STUCK), Path("runs/one"))
    page = open_page(text, viewport={"width": width, "height": 800}).page
    widths = page.evaluate("[...document.querySelectorAll('.half svg')].map(svg => svg.getBoundingClientRect().width)")
    assert len(widths) == 1
    assert widths[0] < 600
    assert page.locator("#blocks").count() == 0, "no block was final: it would be an empty area"


@pytest.mark.validate
def test_no_option_breaks_at_a_hyphen(open_page: OpenPage) -> None:
    warning = " ".join(f"{'a' * length} --no-cross-check" for length in range(1, 30))
    text = report_page(replace(result_of("laboratory"), warnings=[warning]), Path("runs/one"))
    shown = open_page(text, viewport={"width": 380, "height": 800}).page.locator(".warning")
    assert shown.inner_text() == warning, "it can be copied"
    assert shown.locator("span").evaluate_all("all => all.map(each => each.getClientRects().length)") == [1] * 29


@pytest.mark.validate
@pytest.mark.parametrize(("count", "folds"), [(2, []), (3, ["1 more warning"]), (5, ["3 more warnings"])])
def test_warnings_after_the_second_are_folded(open_page: OpenPage, count: int, folds: list[str]) -> None:
    warnings = [f"<{number}>" for number in range(count)]
    page = open_page(report_page(replace(result_of("laboratory"), warnings=warnings), Path("runs/one"))).page
    assert page.locator(".warning:visible").all_inner_texts() == warnings[:2]
    assert page.locator("header summary").all_inner_texts() == folds
    for fold in page.locator("header summary").all():
        fold.click()
    assert page.locator(".warning:visible").all_inner_texts() == warnings


@pytest.mark.validate
@pytest.mark.parametrize("name", ["hotstuff", "forks"])
@pytest.mark.ci_cases("forks")
def test_the_first_screen_of_a_phone_has_propagation_and_stale_blocks(name: str, open_page: OpenPage) -> None:
    page = open_page(page_of(name), viewport={"width": 360, "height": 640}).page
    shown = page.locator(".measured")
    assert shown.evaluate("list => list.getBoundingClientRect().bottom") <= 640
    last = ["Stale rate", "Fork rate"] if name == "forks" else ["Stale blocks"]
    assert shown.locator("dt").all_inner_texts() == ["Finality", "Propagation to 90 %", *last]


@pytest.mark.validate
@pytest.mark.parametrize("name", ["hotstuff", "forks"])
def test_a_printed_page_has_its_bars_and_nothing_folded_or_cut(name: str, open_page: OpenPage) -> None:
    page = open_page(page_of(name), viewport={"width": 718, "height": 1047}).page  # A4 within its margins
    page.emulate_media(media="print")
    folded = page.locator("details > :not(summary)")
    assert set(folded.evaluate_all("all => all.map(each => each.checkVisibility())")) == {True}
    colours = page.locator(".bar i").evaluate_all("all => all.map(each => getComputedStyle(each).printColorAdjust)")
    assert set(colours) == ({"exact"} if name == "hotstuff" else set())
    assert page.evaluate("document.documentElement.scrollWidth") <= 718
    assert set(page.locator(".scroll").evaluate_all("all => all.map(each => each.scrollWidth - each.clientWidth)")) == {
        0
    }


def emulation_with_logs(folder: Path, question: str = "") -> str:
    """The page of a stored emulation, as if its programs had logged three events, and a long line at the end."""
    result = EmulationResult.read(folder)
    events = ("proposal_received", "precommit_received", "committed")
    rows = rows_of(*((event, 1, member, 30 * member) for event in events for member in range(4)))
    logged = replace(
        result,
        scenario=result.scenario.model_copy(update={"question": question}),
        log_events=log_events_table(rows),
        events=list(event_times(rows)),
        event_ways=list(event_ways(rows, build_world(result.scenario).delays)),
        programs=[replace(each, printed="9F3A" * 40) for each in result.programs],
    )
    return emulation_page(logged, folder)


@pytest.mark.validate
def test_a_printed_study_and_emulation_fit_the_paper(open_page: OpenPage, unpacked) -> None:
    keys = ["consensus.protocol=pbft,raft,simplex,jolteon,hotstuff,minimmit", "committee.count=4,7,10,13,16,19"]
    study = study_of_values(keys, *[(1000, 1500, 2900)] * 36)
    for text in (study_page(study), emulation_with_logs(unpacked("1.10.0/stored/emulation"))):
        page = open_page(text, viewport={"width": 718, "height": 1047}).page
        page.emulate_media(media="print")
        assert page.evaluate("document.documentElement.scrollWidth") <= 718


@pytest.mark.validate
@pytest.mark.parametrize("question", ["", "How fast?"])
def test_an_emulation_explains_its_headline_only_if_that_has_latencies(question: str, unpacked) -> None:
    text = emulation_with_logs(unpacked("1.10.0/stored/emulation"), question)
    assert ("<h1>Proposal_received after" in text) == ("The headline gives" in text) == bool(question)


@pytest.mark.validate
def test_the_globe_in_a_report_says_where_it_ends(open_page: OpenPage, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("quorbit.report.globe.scene.shown_s", lambda *_: 2.0)
    page = open_page(report_page(result_of("hotstuff"), Path("runs/one")), device_scale_factor=0.25).page
    page.locator("iframe").scroll_into_view_if_needed()
    globe = page.frame_locator("iframe")
    globe.locator("#moment b").first.wait_for()
    notes = globe.locator("header").inner_text()
    assert "Only the first 2 s are shown." in notes
    assert "Dim satellites are in the Earth's shadow." in notes
    wanted = f"block {max(result_of('hotstuff').blocks['height'].to_pylist())}"
    globe.locator("#wanted").fill(wanted)
    globe.locator("#wanted").press("Enter")
    assert (
        globe.locator("#notice").inner_text() == f"Only the first 2 s are shown. No block there is called “{wanted}”."
    )


def wide_elements(page: Page) -> list[str]:
    """What a page cuts off without a hint: whatever is wider than the window, but for boxes that scroll and show it."""
    return page.evaluate("""() => [...document.querySelectorAll("main *")].filter((element) => {
      const box = element.getBoundingClientRect(), scroller = element.closest(".scroll, pre");
      const hints = scroller && getComputedStyle(scroller).backgroundImage.split("linear-gradient").length > 4;
      return box.width && box.right > innerWidth && !hints;
    }).map((element) => element.outerHTML.slice(0, 80))""")


@pytest.mark.validate
@pytest.mark.parametrize("name", RUNS)
@pytest.mark.ci_cases("hotstuff")
def test_on_a_phone_what_goes_on_beyond_the_edge_says_so(name: str, open_page: OpenPage) -> None:
    opened = open_page(page_of(name), viewport={"width": 390, "height": 800})
    page = opened.page
    assert wide_elements(page) == []
    assert opened.violations() == [], "keys reach all that scrolls"
    for width in (390, 1280):
        page.set_viewport_size({"width": width, "height": 800})
        assert page.locator(".times").evaluate("({ parentNode: box }) => box.scrollWidth <= box.clientWidth")


@pytest.mark.validate
@pytest.mark.parametrize("width", [390, 768, 1440])
@pytest.mark.ci_cases("390")
def test_every_variant_of_a_study_is_on_the_screen(width: int, open_page: OpenPage) -> None:
    """In one chart: the other one is for other screens."""
    page = open_page(
        study_page(study_of(["fast", "slow", "a name of some length"])), viewport={"width": width, "height": 800}
    ).page
    charts = [chart for chart in page.locator("figure svg").all() if chart.is_visible()]
    assert len(charts) == 1
    for text in charts[0].locator("text").all():
        box = text.bounding_box()
        assert box is not None
        assert 0 <= box["x"] <= box["x"] + box["width"] <= width
