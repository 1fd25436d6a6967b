"""A run that goes on, in a real browser: its globe has more blocks each time, and in the end all of them."""

from threading import Event, Thread

import pytest
from playwright.sync_api import Browser, expect

from quorbit import load_scenario, simulate
from quorbit.report.globe.live import LiveView
from quorbit.virtual.event_loop import Progress
from quorbit.world.build import build_world
from tests.browser.pages import WAIT_MS


@pytest.mark.validate
def test_the_globe_grows_while_the_run_goes_on(browser: Browser, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("quorbit.virtual.event_loop._SLICE", 100)
    world = build_world(load_scenario("smoke", ["duration_s=3"]))
    seen, blocks = Event(), []
    context = browser.new_context(reduced_motion="reduce", device_scale_factor=0.25)
    context.set_default_timeout(WAIT_MS)
    page, messages, requests = context.new_page(), [], []
    page.on("console", lambda message: messages.append(message.text))
    page.on("pageerror", lambda error: messages.append(str(error)))
    page.on("request", lambda request: requests.append(request.url))
    with LiveView(world) as view:

        def show(progress: Progress) -> None:
            while progress.watch.block_log.blocks and not seen.wait(0.01):  # the run waits until the page shows it
                if view.wants_scene():
                    view.show(progress.watch.block_log, progress.watch.recorder.disturbances)

        def run() -> None:
            result = simulate(world.scenario, sky=world, progress=show)
            blocks.append(result.blocks.num_rows)
            view.finish(result)

        running = Thread(target=run)
        running.start()
        try:
            page.goto(view.address)
            expect(page.locator("#notice")).to_contain_text("The run is at")
            first = page.evaluate("view.scene.blocks")
        finally:
            seen.set()
            running.join()
        expect(page.locator("#notice")).to_have_text("The run is over.")
        assert 1 <= first < page.evaluate("view.scene.blocks") == blocks[0]
    context.close()
    assert messages == []
    assert requests == [view.address, f"{view.address}scenes"]


@pytest.mark.validate
def test_a_served_chain_has_no_duration_and_is_played_at_its_latest_block(browser: Browser) -> None:
    world, watches = build_world(load_scenario("smoke", ["duration_s=3"])), []
    simulate(world.scenario, sky=world, progress=lambda progress: watches.append(progress.watch))
    with LiveView(world, open_ended=True) as view, browser.new_context(reduced_motion="reduce") as context:
        view.show(watches[-1].block_log)
        page = context.new_page()
        page.goto(view.address, timeout=WAIT_MS)
        expect(page.locator("#notice")).to_contain_text("The run is at")
        expect(page.locator("body")).to_contain_text("satellites, live")
        page.evaluate("view.showBlock(0); view.block_ms = view.life.axis.end_ms; view.playing = true")
        shown = page.wait_for_function("() => view.life.block", timeout=WAIT_MS).json_value()
        assert shown == page.evaluate("view.scene.final.lastIndexOf(1)") > 1
