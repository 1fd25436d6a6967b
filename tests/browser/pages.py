"""Pages in tests: opened from disk in a real browser, with all that they ask for and complain about."""

import shutil
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Browser, Page, Playwright

WAIT_MS = 600_000
"""How long a test waits for anything. A page that loads in seconds takes minutes on a very busy machine."""

SOFTWARE_GL = ("--use-angle=swiftshader", "--enable-unsafe-swiftshader", "--ignore-gpu-blocklist")
NO_CHROMIUM = "there is no Chromium: on Debian and Ubuntu, apt install chromium"


def start_chromium(playwright: Playwright) -> Browser | None:
    """The system's Chromium, drawing WebGL without a graphics card; None where it is not installed."""
    found = shutil.which("chromium")
    if found is None:
        return None
    return playwright.chromium.launch(executable_path=found, args=SOFTWARE_GL, timeout=WAIT_MS)


@dataclass
class OpenedPage:
    """A page, the addresses that it asked for, and what it wrote to the console or raised."""

    page: Page
    requests: list[str] = field(default_factory=list)
    messages: list[str] = field(default_factory=list)

    def violations(self) -> list[str]:
        """What axe finds wrong for people who see, hear or move differently, a line each."""
        found = Axe().run(self.page).response["violations"]
        return [f"{each['id']}: {node['html'][:200]}" for each in found for node in each["nodes"]]


@dataclass
class Pages:
    """Opens pages, each in a context of its own."""

    browser: Browser
    folder: Path
    contexts: list[Any] = field(default_factory=list)

    def open(self, page: str | Path, address: str = "", script: str = "", **context: Any) -> OpenedPage:
        """Open HTML, or a file, from disk. `address` follows the file's, as in `#block=1`; `script` runs before the
        page's own; `context` is as `Browser.new_context` takes it, such as color_scheme="light".

        Nothing moves unless `reduced_motion="no-preference"`.
        """
        file = page if isinstance(page, Path) else self.folder / f"page-{len(self.contexts)}.html"
        if isinstance(page, str):
            file.write_text(page, encoding="utf-8")
        made = self.browser.new_context(**{"reduced_motion": "reduce", **context})
        self.contexts.append(made)
        made.set_default_timeout(WAIT_MS)
        if script:
            made.add_init_script(script)
        opened = OpenedPage(made.new_page())
        opened.page.on("request", lambda request: opened.requests.append(request.url))
        opened.page.on("console", lambda message: opened.messages.append(message.text))
        opened.page.on("pageerror", lambda error: opened.messages.append(str(error)))
        opened.page.goto(file.resolve().as_uri() + address)
        return opened

    def close(self) -> None:
        """Close all pages that were opened."""
        for context in self.contexts:
            context.close()


OpenPage = Callable[..., OpenedPage]
"""The fixture `open_page`, see `Pages.open`."""
