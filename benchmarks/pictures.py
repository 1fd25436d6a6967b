"""The README's picture, made from `starlink_shell1_hotstuff`: `make pictures`."""

import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from playwright.sync_api import sync_playwright

from benchmarks.engine import DEMO
from quorbit import load_scenario, simulate
from quorbit.report.globe.page import globe_page
from tests.browser.pages import NO_CHROMIUM, Pages, start_chromium

PICTURE: Final = Path(__file__).parent.parent / "docs/pictures/globe.jpg"
MOMENT: Final = "#block=138&ms=52&from=2.2,-0.3,4.1"
"""The URL fragment that shows the globe when a block has travelled halfway round the Earth."""


def main() -> int:
    """Save a screenshot of the globe for the README. Return 1 if no browser is installed."""
    page = globe_page(simulate(load_scenario(DEMO, ["duration_s=25"])))
    with sync_playwright() as playwright, TemporaryDirectory() as folder:
        browser = start_chromium(playwright)
        if browser is None:
            print(NO_CHROMIUM, file=sys.stderr)
            return 1
        opened = Pages(browser, Path(folder)).open(page, MOMENT, viewport={"width": 1200, "height": 640})
        opened.page.wait_for_selector("#moment b")
        opened.page.wait_for_timeout(500)
        PICTURE.parent.mkdir(exist_ok=True)
        opened.page.screenshot(path=PICTURE, type="jpeg", quality=88)
        browser.close()
    return 0


if __name__ == "__main__":
    sys.exit(main())
