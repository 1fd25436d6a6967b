"""Benchmarks of the globe page in a browser without a GPU: its size, and the CPU time to open and to animate it."""

import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from playwright.sync_api import Browser, CDPSession, sync_playwright

from benchmarks.engine import DEMO
from quorbit import load_scenario, simulate
from quorbit.report.globe.page import globe_page
from tests.browser.pages import NO_CHROMIUM, Pages, start_chromium

FRAMES: Final = 60
TEN_THOUSAND: Final = (
    "duration_s=5",
    "shell.s1.planes=100",
    "shell.s1.satellites_per_plane=100",
    "compute.signatures=modelled",
)
_PLAY: Final = """frames => new Promise(done => {
  view.play(true);
  const next = () => { if (frames--) requestAnimationFrame(next); else { view.play(false); done(); } };
  next();
})"""


def measure() -> dict[str, float]:
    """Measure the globe's figures, and return them by their keys in `figures.FIGURES`. The result is empty without a
    browser."""
    with sync_playwright() as playwright, TemporaryDirectory() as folder:
        browser = start_chromium(playwright)
        if browser is None:
            print(f"the globe is not measured: {NO_CHROMIUM}", file=sys.stderr)
            return {}
        pages = Pages(browser, Path(folder))
        demo = globe_page(simulate(load_scenario(DEMO)))
        opening_s, frame_ms = _cost(browser, pages, demo)
        _, large_ms = _cost(browser, pages, globe_page(simulate(load_scenario(DEMO, TEN_THOUSAND))))
        browser.close()
    return {
        "globe-size": len(demo.encode()) / 1e3,
        "globe-opening": opening_s,
        "globe-frame": frame_ms,
        "globe-frame-10000": large_ms,
    }


def _cost(browser: Browser, pages: Pages, page: str) -> tuple[float, float]:
    """Return the browser's CPU seconds until the globe is drawn, and its CPU ms per animation frame, over all its
    processes."""
    session = browser.new_browser_cdp_session()
    began_s = _cpu_s(session)
    opened = pages.open(page, viewport={"width": 960, "height": 600}).page
    opened.wait_for_selector("#moment b")
    drawn_s = _cpu_s(session)
    opened.wait_for_timeout(1000)  # exclude the browser's one-time work after loading
    still_s = _cpu_s(session)
    opened.evaluate(_PLAY, FRAMES)
    return drawn_s - began_s, (_cpu_s(session) - still_s) * 1e3 / FRAMES


def _cpu_s(session: CDPSession) -> float:
    return float(sum(each["cpuTime"] for each in session.send("SystemInfo.getProcessInfo")["processInfo"]))
