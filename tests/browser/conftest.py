"""One browser for all tests of pages; without Chromium they skip."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from playwright.sync_api import Browser, expect, sync_playwright

from tests.browser.pages import NO_CHROMIUM, WAIT_MS, OpenPage, Pages, start_chromium


# While Playwright runs, its event loop does, and other modules' tests could not run their own.
@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    """A browser without any page."""
    expect.set_options(timeout=WAIT_MS)
    with sync_playwright() as playwright:
        started = start_chromium(playwright)
        if started is None:
            pytest.skip(NO_CHROMIUM)
        yield started
        started.close()


@pytest.fixture
def open_page(browser: Browser, tmp_path: Path) -> Iterator[OpenPage]:
    """Open pages that close with the test, see `Pages.open`. A globe that is left playing would occupy every core."""
    with closing(Pages(browser, tmp_path)) as pages:
        yield pages.open


@pytest.fixture(scope="module")
def open_shared_page(browser: Browser, tmp_path_factory: pytest.TempPathFactory) -> Iterator[OpenPage]:
    """Open pages that the tests of a module share, as opening takes a second."""
    with closing(Pages(browser, tmp_path_factory.mktemp("pages"))) as pages:
        yield pages.open
