"""The slider under the diagram of messages draws what matplotlib would have drawn for the block that was picked."""

import re
from typing import Any

import numpy as np
import pytest
from playwright.sync_api import Page

from quorbit import Result, load_scenario, simulate
from quorbit.report.figures.message_picker import message_picker
from quorbit.report.figures.registry import figure_svg
from quorbit.report.page.run_page import report_style
from tests.browser.pages import OpenPage

pytestmark = pytest.mark.validate

PICK = """block => {
    const slider = document.querySelector("#messages-picker input");
    slider.value = block;
    slider.dispatchEvent(new Event("input"));
    return document.querySelector("svg").outerHTML;
}"""


@pytest.fixture(scope="module")
def run() -> Result:
    """Messages get lost, and some blocks take much longer than others."""
    return simulate(load_scenario("smoke", ["network.model=latency", "network.loss=0.03", "committee.0.select=spread"]))


@pytest.fixture(scope="module")
def page(run: Result, open_shared_page: OpenPage) -> Page:
    """The diagram and its slider, and nothing else."""
    html = f"<!doctype html><meta charset=utf-8>{figure_svg(run, 'messages')}{message_picker(run)}"
    opened = open_shared_page(html).page
    opened.locator("#messages-picker").wait_for()
    return opened


def shapes(svg: str, group: str) -> Any:
    """What a group of an SVG draws, in ms and lanes: float64[marks, ends, 2]."""
    x0, x1, y0, y1 = map(float, found(r'data-scale="([^"]*)"', svg).split())
    path = found(rf'id="messages-{group}">(?:<defs>.*?</defs><g[^>]*>)?<path d="([^"]*)"', svg)
    marks = [re.findall(r"[-\d.]+", mark) for mark in path.replace("h0", "").split("M")[1:]]
    left, width = (float(found(rf'<rect [^>]*{side}="([^"]*)"', svg)) for side in ("x", "width"))
    seen = [[float(each) for each in mark] for mark in marks if mark[:2] != mark[2:] and float(mark[0]) < left + width]
    return (np.array(seen).reshape(len(seen), len(seen[0]) // 2 if seen else 1, 2) - [x0, y0]) / [x1, y1]


def found(pattern: str, text: str) -> str:
    match = re.search(pattern, text)
    assert match is not None, pattern
    return match[1]


def last_tick(svg: str) -> float:
    return float(re.findall(r"middle;[^>]*>([\d,.]+)</text>", svg)[-1].replace(",", ""))


def test_a_picked_block_is_drawn_as_matplotlib_draws_it(run: Result, page: Page) -> None:
    first = last_tick(page.evaluate("document.querySelector('svg').outerHTML"))
    longer, lost = set(), 0
    for block in range(0, len(run.blocks), 3):
        picked, expected = page.evaluate(PICK, block), figure_svg(run, "messages", block=block)
        scale = last_tick(picked) / first
        for group in ("own0", "own1", "own2", "lost", "dots-held", "dots-final"):
            there, wanted = shapes(picked, group) * [scale, 1], shapes(expected, group)
            assert len(there) == len(wanted), (block, group)
            # matplotlib cuts off lines where they leave the picture.
            whole = wanted[wanted[:, -1, 0] < last_tick(expected)]
            apart = np.abs(whole[:, None] - there).max(axis=(2, 3), initial=0.0).min(axis=1, initial=np.inf)
            assert (apart < 0.3 * scale).all(), (block, group)
            lost += len(there) * (group == "lost")
        assert found(r"(Block [^<]* s)</text>", expected) == found(r"(Block [^<]* s)</text>", picked)
        longer.add(scale)
    assert lost > 2
    assert len(longer) > 1, "the axis had to change for a long block"


def test_the_slider_shows_no_block_without_its_rivals(open_page: OpenPage) -> None:
    mined = simulate(load_scenario("iridium_forks", ["duration_s=5", "consensus.parameters.block_interval_s=0.15"]))
    heights = mined.blocks["height"].to_pylist()
    alone = [height for height in heights if heights.count(height) == 1]
    assert 2 < len(alone) < len(heights)
    opened = open_page(f"<meta charset=utf-8>{figure_svg(mined, 'messages')}{message_picker(mined)}").page
    opened.locator("#messages-picker").wait_for()
    slider, title = opened.locator("#messages-picker input"), opened.locator("#messages-title")
    assert title.text_content().startswith(f"Block {alone[int(slider.input_value())]} ")
    assert slider.get_attribute("max") == str(len(alone) - 1)
    for position, height in enumerate(alone):
        opened.evaluate(PICK, position)
        assert title.text_content().startswith(f"Block {height} ")


def test_there_is_no_slider_on_paper(run: Result, open_page: OpenPage) -> None:
    opened = open_page(f"<style>{report_style()}</style>{figure_svg(run, 'messages')}{message_picker(run)}").page
    opened.locator("#messages-picker").wait_for()
    opened.emulate_media(media="print")
    assert not opened.locator("#messages-picker").is_visible()


def test_a_run_with_one_block_offers_no_choice() -> None:
    assert message_picker(simulate(load_scenario("smoke", ["duration_s=0.1"]))) == ""
