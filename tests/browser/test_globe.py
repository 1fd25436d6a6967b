"""The globe in a real browser: it asks for nothing, says what the result says, and obeys mouse, keys and address."""

import math
import re
from base64 import b64encode
from functools import cache
from io import BytesIO

import numpy as np
import pytest
from matplotlib.image import imread
from playwright.sync_api import Page, expect

from quorbit import Result, load_scenario
from quorbit.report.globe.page import globe_page
from quorbit.report.globe.page import render_scene_page as page_of_scene
from quorbit.report.globe.scene import scene_of, why_no_globe
from quorbit.report.globe.sky_scene import sky_scene
from quorbit.world.build import build_world
from tests.browser.pages import OpenedPage, OpenPage
from tests.shipped_runs import selfish_miners, shipped_run

pytestmark = pytest.mark.validate

LATEST_MS = 0.1
"""Light may be so much later on the globe than by the plan's delays. It may be earlier, as routes stand for 15 s."""
RUNS = {
    "hotstuff": ("starlink_shell1_hotstuff", "duration_s=5"),
    "mining": ("iridium_forks", "duration_s=60", "consensus.parameters.block_interval_s=0.3"),
    "fibre": ("fibre_pbft", "duration_s=1", "compute.signatures=modelled"),
    "failed": (
        "smoke",
        'fault=[{kind="crash", target=["replica/0", "replica/1"], window_s=[2]}]',
        "expect.progress_after_s=3",
    ),
    "waits": ("five_satellites",),
    "epochs": (
        "smoke",
        "duration_s=3",
        "committee.0.count=12",
        "consensus.epochs={length_s=1, count=4, lead_s=0.3}",
        "follower=[{on='star', select='plane:5'}]",
    ),
    "begun": ("smoke", "consensus.protocol=longest_chain", "duration_s=0.01"),
}


def run_of(name: str) -> Result:
    return shipped_run(*RUNS[name])


@cache
def page_of(name: str) -> str:
    return globe_page(run_of(name))


def globe(open_page: OpenPage, name: str = "hotstuff", address: str = "", **context: object) -> OpenedPage:
    """Open the globe of a run and wait until it is drawn. The layout is the usual one, with fewer pixels to paint."""
    opened = open_page(page_of(name), address, **{"device_scale_factor": 0.25, **context})
    opened.page.wait_for_selector("#moment b")
    return opened


@pytest.fixture(scope="module")
def demo(open_shared_page: OpenPage) -> Page:
    """The globe of the HotStuff run, shared: each test says first what it wants to see."""
    return globe(open_shared_page).page


def told(page: Page, of: str) -> str:
    """The text of an element with ordinary spaces."""
    return " ".join(page.inner_text(of).split())


@pytest.mark.parametrize("name", ["hotstuff", "mining", "fibre", "failed"])
@pytest.mark.ci_cases("hotstuff")
def test_it_opens_from_disk_asks_for_nothing_and_anybody_can_use_it(open_page: OpenPage, name: str) -> None:
    opened = globe(open_page, name, color_scheme="dark")
    assert len(opened.requests) == 1
    assert opened.violations() == []
    opened.page.emulate_media(color_scheme="light")
    opened.page.check("[value=run]")
    assert opened.violations() == []
    assert opened.messages == []
    assert ("FAILED" in told(opened.page, "header")) == (name == "failed")


def test_without_scripts_there_is_a_sentence_and_nothing_to_press(open_page: OpenPage) -> None:
    page = open_page(page_of("begun"), java_script_enabled=False).page
    assert told(page, "body") == "The globe needs JavaScript."


def test_a_laboratory_has_a_sentence_instead() -> None:
    scenario = load_scenario("internet_gossip")
    assert "no places" in (why_no_globe(scenario) or "")
    assert why_no_globe(load_scenario("fibre_pbft")) is None


def test_light_is_never_later_than_the_plan(demo: Page) -> None:
    result = run_of("hotstuff")
    world = build_world(result.scenario)
    for row in range(0, len(result.blocks), 6):
        proposer, at_ns = (result.blocks[name][row].as_py() for name in ("proposer", "proposed_ns"))
        front_ms = demo.evaluate(
            "row => { view.showBlock(row); return [...view.scene.member].map(at => view.life.light_ms[at]); }", row
        )
        late_ms = np.array(front_ms) - world.delays.at(at_ns).delay_ns[proposer] / 1e6
        assert late_ms.max() <= LATEST_MS
        assert late_ms.min() > -1.0


def test_no_block_arrives_before_its_front_where_delays_are_seldom_updated(open_page: OpenPage) -> None:
    slow = ["duration_s=600", "consensus.parameters.block_interval_s=100", "network.update_interval_s=3000"]
    page = open_page(
        globe_page(shipped_run("orbit_forks", *slow, "committee.0.count=5")), device_scale_factor=0.25
    ).page
    page.wait_for_selector("#moment b")
    lives = page.evaluate(LIVES)
    assert len(lives) > 3
    assert np.nanmax([np.subtract(life["first_ms"], life["held_ms"]) for life in lives]) <= LATEST_MS


def test_only_the_results_stale_blocks_are_called_stale(open_page: OpenPage) -> None:
    """A DAG's open blocks have no height, and a longest chain's stale ones have that of a final block."""
    for result in (shipped_run("smoke", "consensus.protocol=mysticeti", "duration_s=0.5"), selfish_miners()):
        page = open_page(globe_page(result), device_scale_factor=0.25).page
        page.wait_for_selector("#moment b")
        assert page.get_attribute("#stale", "d").count("M") == result.consensus.stale_blocks


def test_its_numbers_are_those_of_the_result(demo: Page) -> None:
    result = run_of("hotstuff")
    row = next(row for row, final in enumerate(result.blocks["final"].to_pylist()) if final)
    block = {name: result.blocks[name][row].as_py() for name in result.blocks.column_names}
    arrivals = result.arrivals.slice(row * 50, 50)
    demo.evaluate("address => location.hash = address", f"#block={block['block'][:8]}&ms=60")
    expect(demo.locator("#moment")).to_contain_text("60.0")
    subject = told(demo, "#subject")
    assert f"Block {block['height']} final after {block['finality_ns'] / 1e6:.0f} ms" in subject
    assert f"{block['transactions']} transactions" in subject
    held = sum(at_ns <= block["proposed_ns"] + 60e6 for at_ns in arrivals["held_ns"].to_pylist())
    assert f"Received by {held} of 50 · committed by 0" in told(demo, "#moment")
    demo.evaluate("location.hash = '#s=0.5'")
    expect(demo.locator("#moment")).to_contain_text("0.5")
    window_bytes = max(load["bytes"] for load in result.loads.to_pylist() if load["begin_ns"] == 0)
    assert f"busiest link {window_bytes * 8 / 1e6:.2f} Mbit/s" in told(demo, "#moment")


def test_it_shows_the_current_voters_and_the_followers(open_page: OpenPage) -> None:
    result, opened = run_of("epochs"), globe(open_page, "epochs")
    page, schedule = opened.page, result.epochs.schedule
    assert f"4 voters per epoch, {result.followers.count} followers" in told(page, "header")
    assert page.get_attribute("#epochs", "d").count("M") == 2
    drawn_voters = """() => {
        const { scene, voters } = view;
        return [...voters].map((host) => scene.names[scene.member[host]]);
    }"""
    endpoints = result.replicas["endpoint"].to_pylist()
    for epoch in schedule:
        page.evaluate("at_s => { view.play(false); view.showRun(at_s); }", epoch.began_s + 0.01)
        expect(page.locator("#moment")).to_contain_text(f"epoch {epoch.epoch}")
        assert page.evaluate(drawn_voters) == [endpoints[host] for host in epoch.voters]
    row = schedule[0].blocks + 1
    page.evaluate("row => { view.showBlock(row); view.block_ms = view.life.axis.end_ms; }", row)
    expect(page.locator("#moment")).to_contain_text("Received by 4 of 4 · committed by 4")
    assert page.evaluate(drawn_voters) == [endpoints[host] for host in result.voters[row]]
    assert set(result.voters[row]) != set(schedule[0].voters)
    page.fill("#wanted", f"follower {len(endpoints) - 1}")
    page.press("#wanted", "Enter")
    expect(page.locator("#tag")).to_contain_text(f"{endpoints[-1]}follower")
    assert opened.messages == []


def test_an_address_is_followed_though_the_page_puts_its_own_back(demo: Page) -> None:
    demo.evaluate("location.hash = '#s=0.2'")
    expect(demo.locator("#moment")).to_contain_text("0.2 s")
    demo.evaluate("location.hash = '#s=0.8'; history.replaceState(null, '', '#s=0.2');")
    expect(demo.locator("#moment")).to_contain_text("0.8 s")


def test_picking_and_searching_name_a_place(demo: Page) -> None:
    demo.fill("#wanted", "replica 3")
    demo.press("#wanted", "Enter")
    endpoint = run_of("hotstuff").replicas["endpoint"][3].as_py()
    expect(demo.locator("#tag")).to_contain_text(f"{endpoint}replica 3")
    mark = demo.locator("#mark").bounding_box()
    assert mark is not None
    demo.press("#globe", "Escape")
    expect(demo.locator("#tag")).to_be_hidden()
    demo.mouse.click(mark["x"] + mark["width"] / 2, mark["y"] + mark["height"] / 2)
    expect(demo.locator("#tag")).to_contain_text(endpoint)
    demo.fill("#wanted", "block 5")
    demo.press("#wanted", "Enter")
    expect(demo.locator("#subject")).to_contain_text("Block 5")
    demo.fill("#wanted", "atlantis")
    demo.press("#wanted", "Enter")
    expect(demo.locator("#notice")).to_have_text("Nothing here is called “atlantis”.")


def test_search_takes_the_names_that_pages_print(demo: Page) -> None:
    result = run_of("hotstuff")
    for number, wanted in enumerate(["replica/0", "Replica 1", result.replicas["endpoint"][2].as_py()]):
        demo.fill("#wanted", wanted)
        demo.press("#wanted", "Enter")
        assert demo.evaluate("view.scene.names[view.chosen]") == result.replicas["endpoint"][number].as_py()
    for row, prefix in enumerate(["", "block "]):
        demo.fill("#wanted", prefix + result.blocks["block"][row].as_py()[:8])
        demo.press("#wanted", "Enter")
        assert demo.evaluate("view.life.block") == row


def pixels(page: Page, **options: object) -> np.ndarray:
    """The red, green and blue of a screenshot, from 0 to 1, once the globe has been painted."""
    page.evaluate("new Promise((painted) => requestAnimationFrame(() => requestAnimationFrame(painted)))")
    return imread(BytesIO(page.screenshot(**options)))[..., :3]


def test_the_focused_globe_has_a_ring(open_page: OpenPage) -> None:
    page = globe(open_page, "failed", device_scale_factor=1, viewport={"width": 800, "height": 700}).page
    edge = {"x": 794, "y": 300, "width": 6, "height": 1}
    assert pixels(page, clip=edge).max() < 0.5
    page.keyboard.press("Tab")
    assert (pixels(page, clip=edge) == 1).all(axis=2).sum() == 2


@pytest.mark.parametrize(("width", "height"), [(360, 640), (320, 568), (844, 390)])
@pytest.mark.ci_cases("320-568")
def test_a_phone_shows_a_large_globe_that_nothing_covers(open_page: OpenPage, width: int, height: int) -> None:
    page = globe(open_page, "failed", viewport={"width": width, "height": height}).page
    earth = page.locator("#globe").bounding_box()
    assert page.evaluate("2 * view.camera.room / devicePixelRatio") >= 240
    assert page.evaluate("document.documentElement.scrollWidth") <= width
    for name in ("#globe", "#subject b", "#moment"):
        box = page.locator(name).bounding_box()
        assert 0 <= box["y"] < box["y"] + box["height"] <= height
    for name in ("h1", "#notes", "header .wrong", "#panel", "#footer"):
        box = page.locator(name).bounding_box()
        gaps = (
            max(box[begin] - earth[begin] - earth[size], earth[begin] - box[begin] - box[size])
            for begin, size in (("x", "width"), ("y", "height"))
        )
        assert max(gaps) > -0.5, name


def test_a_withheld_block_does_not_spread_and_attackers_are_not_counted(open_page: OpenPage) -> None:
    result = selfish_miners()
    page = open_page(globe_page(result), viewport={"width": 360, "height": 640}).page
    page.wait_for_selector("#moment b")
    blocks, held_ns = result.blocks.to_pylist(), result.arrivals["held_ns"].to_numpy().reshape(-1, 20)
    final = [row for row, block in enumerate(blocks) if block["final"]]
    withheld = next(row for row in final if held_ns[row, 8:].min() > blocks[row]["proposed_ns"] + 1e9)
    honest = next(row for row in final if blocks[row]["proposer"] >= 8)
    show = "([row, ms]) => { view.showBlock(row); view.block_ms = ms; }"
    earth = page.locator("#globe").bounding_box()

    def brightened(row: int) -> np.ndarray:
        """The colours of the pixels that light up in a block's first 30 ms."""
        page.evaluate(show, [row, 0])
        before = pixels(page, clip=earth)
        page.evaluate(show, [row, 30])
        after = pixels(page, clip=earth)
        return after[(after - before).max(axis=2) > 0.3]

    assert len(brightened(withheld)) == 0
    assert "Received by 0 of 12 · committed by 0" in told(page, "#moment")
    assert "may send late" in told(page, "#byzantine")
    red, _, blue = np.median(brightened(honest), axis=0)
    assert blue >= red, "the front is the lower bound, and orange means received"
    page.evaluate(show, [withheld, 80_000])
    expect(page.locator("#moment")).to_contain_text("Received by 12 of 12 · committed by 12")
    assert page.get_attribute("#held", "d").endswith("V0.0H300")


def test_keys_turn_play_step_and_scrub(demo: Page) -> None:
    demo.check("[value=block]")
    before = demo.evaluate("view.camera.longitude")
    demo.press("#globe", "ArrowLeft")
    assert demo.evaluate("view.camera.longitude") < before
    height = demo.evaluate("view.scene.height[view.life.block]")
    demo.press("#globe", "n")
    expect(demo.locator("#subject")).to_contain_text(f"Block {height + 1}")
    demo.press("#run-time", "ArrowLeft")
    expect(demo.locator("#subject")).to_contain_text(f"Block {height}")
    demo.press("#block-time", "End")
    expect(demo.locator("#moment")).to_contain_text("committed by 50")
    demo.press("#globe", "Space")
    expect(demo.locator("#play")).to_have_text("Pause")
    demo.press("#globe", "Space")  # the page is shared, and must not go on drawing
    expect(demo.locator("#play")).to_have_text("Play")


UNITS_MS = {"": 1, "ms": 1, "s": 1e3, "min": 6e4, "h": 3.6e6}
LIVES = """() => Array.from({ length: view.scene.blocks }, (_, block) => {
  view.showBlock(block);
  const { axis, held_ms, light_ms } = view.life, curves = document.getElementById("curves").getBoundingClientRect();
  const ticks = [...document.getElementById("ticks").children].map((tick) => {
    const { left, right } = tick.getBoundingClientRect();
    return { place: parseFloat(tick.style.left) / 100, text: tick.textContent, left, right };
  });
  const first_ms = [...held_ms].map((_, replica) => light_ms[view.scene.member[replica]]);
  const finality_ms = view.scene.finality_ms[block];
  return { ...axis, ticks, finality_ms, held_ms: [...held_ms], first_ms, left: curves.left, right: curves.right };
})"""
"""What the panel shows of each block."""


@pytest.mark.parametrize("name", ["mining", "waits", "failed"])
@pytest.mark.ci_cases("failed")
def test_the_axis_holds_what_the_text_says(open_page: OpenPage, name: str) -> None:
    """Of every block: how soon it was final, and round times that stand where they belong and have room."""
    page = globe(open_page, name).page
    for width in (390, 1440):
        page.set_viewport_size({"width": width, "height": 900})
        for life in page.evaluate(LIVES):
            assert math.isnan(life["finality_ms"]) or life["finality_ms"] <= life["end_ms"]
            times_ms, places = np.array(life["knots"]).T
            assert (np.diff(times_ms) > 0).all()
            assert (np.diff(places) > 0).all()
            assert len(life["ticks"]) >= 2
            for tick in life["ticks"]:
                value, _, unit = tick["text"].replace(",", "").partition("\u00a0")
                place = np.interp(float(value) * UNITS_MS[unit], times_ms, places)
                assert math.isclose(place, tick["place"], abs_tol=1e-3)
            edges = [
                life["left"],
                *(tick[side] for tick in life["ticks"] for side in ("left", "right")),
                life["right"] + 12,
            ]
            assert edges == sorted(edges)


def test_waiting_for_contacts_stands_where_light_does_elsewhere(open_page: OpenPage) -> None:
    """Nobody has a block before the contacts allow it, and whoever has it was within their reach."""
    page = globe(open_page, "waits").page
    assert told(page, ".key .light") == "contacts"
    lives = page.evaluate(LIVES)
    held_ms, first_ms = (np.array([life[name] for life in lives], dtype=float) for name in ("held_ms", "first_ms"))
    early_ms = (first_ms - held_ms)[~np.isnan(held_ms)]
    assert early_ms.max() < 1e3, "times are coded in steps"
    assert np.median(early_ms) > -1e3, "little else takes time"


def test_keys_work_before_and_after_a_click_on_any_control(open_page: OpenPage) -> None:
    page = globe(open_page, "failed").page
    for said in ("Pause", "Play"):
        page.keyboard.press("Space")
        expect(page.locator("#play")).to_have_text(said)
    page.focus("#block-time")
    page.keyboard.press("Space")
    expect(page.locator("#play")).to_have_text("Pause")
    page.focus("#play")
    page.keyboard.press("Space")
    expect(page.locator("#play")).to_have_text("Play")
    for control in ("#play", "#block-time", "[value=block]"):
        before = page.evaluate("view.scene.height.at(view.life.block - 1)")
        page.focus(control)
        page.keyboard.press("p")
        expect(page.locator("#subject")).to_contain_text(f"Block {before}")
    page.focus("#wanted")
    page.keyboard.type("block 1")
    assert page.input_value("#wanted") == "block 1"
    expect(page.locator("#play")).to_have_text("Play")


def test_an_address_brings_a_view_back(open_page: OpenPage) -> None:
    page = globe(open_page, "failed").page
    page.check("[value=run]")
    page.press("#run-time", "End")
    page.press("#globe", "ArrowUp")
    page.wait_for_url(re.compile("#s=5.00&from="))
    address = page.evaluate("location.hash")
    again = globe(open_page, "failed", address).page
    expect(again.locator("#moment")).to_contain_text("5.0")
    assert math.isclose(again.evaluate("view.camera.latitude"), page.evaluate("view.camera.latitude"), abs_tol=1e-3)


def test_it_plays_only_where_motion_is_welcome(open_page: OpenPage) -> None:
    assert told(globe(open_page, "failed").page, "#play") == "Play"
    assert told(globe(open_page, "failed", reduced_motion="no-preference").page, "#play") == "Pause"


def test_without_webgl_there_is_a_sentence(open_page: OpenPage) -> None:
    opened = open_page(page_of("failed"), script="HTMLCanvasElement.prototype.getContext = () => null")
    expect(opened.page.locator("main")).to_have_text("The globe cannot be drawn: this browser has no WebGL2.")
    assert opened.messages == []


def test_a_run_can_grow_while_it_is_looked_at(open_page: OpenPage) -> None:
    """As in a live view: it begins without blocks, and the same page takes a later scene."""
    opened = globe(open_page, "begun")
    assert "0.0 s into the run" in told(opened.page, "#moment")
    expect(opened.page.locator("[value=block]")).to_be_disabled()
    later = scene_of(run_of("failed"))
    opened.page.evaluate(
        "async ([manifest, columns]) => view.take(await unpackScene(manifest, columns))",
        [later.manifest, b64encode(later.blob).decode()],
    )
    opened.page.check("[value=block]")
    expect(opened.page.locator("#subject")).to_contain_text("Block 1 ")
    assert opened.messages == []


def test_texts_of_a_scenario_are_never_read_as_html(open_page: OpenPage) -> None:
    title = "</script></title><script>alert(1)</script><b>&amp;" + 99 * "w"
    result = run_of("failed")
    scenario = result.scenario.model_copy(update={"title": title})
    hostile = globe_page(
        type(result)(**{**{name: getattr(result, name) for name in result.__struct_fields__}, "scenario": scenario})
    )
    opened = open_page(hostile)
    opened.page.wait_for_selector("#moment b")
    assert opened.page.inner_text("h1") == title
    assert opened.page.locator("h1").evaluate("title => title.scrollWidth <= title.clientWidth")
    assert opened.messages == []


def test_a_constellation_alone_is_drawn_without_words_on_runs(open_page: OpenPage) -> None:
    opened = open_page(page_of_scene(sky_scene(build_world(load_scenario("smoke")), 60.0)))
    opened.page.wait_for_selector("#moment b")
    assert (opened.messages, opened.violations()) == ([], [])
    assert "66 satellites" in told(opened.page, "header")
    text = told(opened.page, "main")
    assert not re.search(r"replica|block|run", text, re.IGNORECASE)
    opened.page.fill("#wanted", "star/00/03")
    opened.page.press("#wanted", "Enter")
    expect(opened.page.locator("#tag")).to_contain_text("sat/star/00/03")


def test_a_station_is_labelled_unless_the_earth_hides_it(open_page: OpenPage) -> None:
    page = globe(open_page, "waits", "#s=0&from=0,1.5,5").page
    expect(page.locator("#labels span:visible")).to_have_text(["svalbard"])
    page.evaluate("location.hash = '#s=0&from=0,-1.5,5'")
    expect(page.locator("#labels span:visible")).to_have_text(["troll"])


LABEL_EDGES = """(times_ms) => {
  view.scene.held_ms.fill(0).set(times_ms.slice(0, 3));
  view.scene.committed_ms.fill(times_ms[6]).set(times_ms.slice(3));
  view.scene.finality_ms[0] = times_ms[6];
  view.showBlock(0);
  const ticks = document.getElementById("ticks"), whole = ticks.getBoundingClientRect();
  const boxes = [...ticks.children].map((tick) => tick.getBoundingClientRect());
  return [whole.left - 6, ...boxes.flatMap(({ left, right }) => [left, right]), whole.right + 6];
}"""


@pytest.mark.parametrize("width", [340, 1200])
def test_long_labels_of_the_time_axis_do_not_overlap(open_page: OpenPage, width: int) -> None:
    page = globe(open_page, "fibre", viewport={"width": width, "height": 800}).page
    rng = np.random.default_rng(1)
    bursts = [sorted(10 ** rng.uniform(1, 6) + 10 ** rng.uniform(-1, 3) * rng.random(7)) for _ in range(200)]
    drawn = page.evaluate(f"(bursts) => bursts.map({LABEL_EDGES})", bursts)
    assert len(set(map(tuple, drawn))) > 100
    for edges in drawn:
        assert edges == sorted(edges)
        assert len(edges) >= 6, "two labels"
