"""The live view: serves the globe of a run in progress to browsers on this machine only.

A run may contain unpublished data, so the URL includes a random token and other sites cannot read the page.
"""

import json
import secrets
import sys
import time
from base64 import b64encode
from collections import Counter
from collections.abc import Sequence
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from math import inf
from threading import Condition, Thread
from types import TracebackType
from typing import Any, Final, Self

import numpy as np
import pyarrow as pa

from quorbit.consensus.membership import epoch_of
from quorbit.measure.block_log import NOT_YET, BlockLog
from quorbit.measure.message_recorder import Disturbance
from quorbit.measure.metrics import is_stale
from quorbit.network.arrays import SECOND_NS, BoolArray
from quorbit.node.protocol_registry import load_protocol
from quorbit.report.globe.page import render_scene_page
from quorbit.report.globe.scene import MOST_ARRIVALS, Scene, SceneBuilder, SceneRun, scene_of, shown_s, why_no_globe
from quorbit.result.columns import events_table
from quorbit.result.model import Result
from quorbit.world.build import World
from quorbit.world.run_settings import Setup

LOOPBACK: Final = "127.0.0.1"
LEAST_PAUSE_S: Final = 1.0
"""Minimum time between two scenes."""
PAUSES: Final = 20
"""The pause after a scene is at least this multiple of the time taken to build it, which limits the slowdown to 5 %."""
FIRST_PERIOD_S: Final = 120.0
"""The period that the globe of an open-ended run shows at first. It doubles whenever the run reaches its end."""
FINAL_SCENE_TIMEOUT_S: Final = 10.0
"""Time that browsers get to fetch the last scene after the run has ended."""
_HEADERS: Final = {
    "Cache-Control": "no-store",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "no-referrer",
    "X-Content-Type-Options": "nosniff",
    "X-Frame-Options": "DENY",
}


class SceneServer(ThreadingHTTPServer):
    """HTTP server for the live globe. It serves the page, and streams each new scene to it as a server-sent event."""

    daemon_threads = True

    def __init__(self) -> None:
        super().__init__((LOOPBACK, 0), _Request)
        self.host = f"{LOOPBACK}:{self.server_port}"
        self.path = f"/{secrets.token_urlsafe(16)}/"
        self.scene: Scene | None = None
        self.number = 0
        """Number of scenes so far."""
        self.over = False
        """True once the last scene has been published."""
        self.watched = False
        """True while a browser is waiting for a newer scene."""
        self._served = Counter[str]()
        self._changed = Condition()

    def publish(self, scene: Scene, *, over: bool = False) -> None:
        """Send new globe data (`scene`) to all waiting browsers. Set `over` if this is the run's last update."""
        with self._changed:
            if self.over:
                return
            self.scene, self.over, self.watched = scene, over, False
            self.number += 1
            self._changed.notify_all()

    def wait_for_newer(self, number: int) -> tuple[int, Scene, bool]:
        """Block until the globe has an update that is newer than update `number`.

        Returns the new update's number, its scene data, and True if it is the run's last update.
        """
        with self._changed:
            self.watched = True
            self._changed.wait_for(lambda: self.number > number)
            assert self.scene is not None, "there was one"
            return self.number, self.scene, self.over

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Ignore the errors caused by a browser disconnecting, and report all others."""
        if not isinstance(sys.exception(), ConnectionError):
            super().handle_error(request, client_address)

    def count(self, what: str) -> None:
        """Increment a counter of finished browser requests, and wake the threads that wait for it.

        `what` names the counter: "pages" for page loads, or "told" for update streams that have ended.
        """
        with self._changed:
            self._served[what] += 1
            self._changed.notify_all()

    def wait_for_pages(self, expected: int) -> None:
        """Wait until every browser that loaded the globe has finished receiving updates, or until a timeout expires.

        `expected` is the minimum number of browsers to wait for, including any that have not loaded the page yet.
        """
        with self._changed:
            self._changed.wait_for(
                lambda: self._served["told"] >= max(expected, self._served["pages"]), FINAL_SCENE_TIMEOUT_S
            )


class _Request(BaseHTTPRequestHandler):
    server: SceneServer

    def do_GET(self) -> None:
        # Guard against DNS rebinding: such a request carries the other site's name in its Host header.
        if self.headers.get("Host") != self.server.host:
            self.send_error(HTTPStatus.FORBIDDEN)
        elif self._asks_for(self.server.path):
            self.server.count("pages")
            self._begin("text/html; charset=utf-8")
            _, scene, _ = self.server.wait_for_newer(0)
            self.wfile.write(render_scene_page(scene, live=True).encode())
        elif self._asks_for(f"{self.server.path}scenes"):
            self._begin("text/event-stream")
            try:
                self._send_scenes()
            finally:
                self.server.count("told")
        else:
            self.send_error(HTTPStatus.NOT_FOUND)

    def _asks_for(self, path: str) -> bool:
        return secrets.compare_digest(self.path.encode(), path.encode())

    def _begin(self, kind: str) -> None:
        self.send_response(HTTPStatus.OK)
        for name, value in (_HEADERS | {"Content-Type": kind}).items():
            self.send_header(name, value)
        self.end_headers()

    def _send_scenes(self) -> None:
        number, over = 0, False
        while not over:
            number, scene, over = self.server.wait_for_newer(number)
            news = {"manifest": scene.manifest, "columns": b64encode(scene.blob).decode(), "over": over}
            self.wfile.write(f"data: {json.dumps(news)}\n\n".encode())

    def log_message(self, *_: object) -> None:
        """Suppress request logging, because the terminal shows the run's output."""


class LiveView:
    """Shows a run in progress on a globe in the browser.

    Updates (scenes) are built between simulation events, and only while a browser is watching.
    """

    def __init__(self, world: World, *, open_ended: bool = False) -> None:
        """Start the web server for the live globe. Raises ValueError if the network has no positions to draw.

        Set `open_ended` for a run that lasts until Ctrl-C. Orbits and links are then computed as the run advances,
        instead of beforehand.
        """
        if (why := why_no_globe(world.scenario)) is not None:
            raise ValueError(why)
        self.visitors = 0
        """Number of browsers that are expected to connect."""
        self._world = world
        self._open_ended = open_ended
        self._until_s = 0.0
        """The time up to which orbits and links have been computed."""
        if not open_ended and world.scenario.duration_blocks is None:
            self._prepare_until(float(world.scenario.run_s))
        setup = Setup(world, load_protocol(world.scenario.consensus.protocol))
        self._honest = np.array([replica in setup.honest for replica in range(setup.hosts)])
        self._is_mined = setup.facts.reverts
        self._began_s = self._next_s = 0.0
        self._server = SceneServer()
        self.address = f"http://{self._server.host}{self._server.path}"
        Thread(target=self._server.serve_forever, name="quorbit-live", daemon=True).start()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        if self._server.over:
            self._server.wait_for_pages(self.visitors)
        self._server.shutdown()
        self._server.server_close()

    @property
    def scenes(self) -> int:
        return self._server.number

    def wants_scene(self) -> bool:
        """Return True if it is time to update the globe and a browser is watching. The caller must then call `show`."""
        now_s = time.monotonic()
        if now_s < self._next_s or not self._server.watched:
            return False
        self._began_s, self._next_s = now_s, inf
        return True

    def show(self, block_log: BlockLog, disturbances: Sequence[Disturbance] = ()) -> None:
        """Update the live globe with the run so far, and schedule the next update.

        `block_log` is the record of the run's blocks. `disturbances` are events such as view changes and crashes.
        """
        if block_log.blocks:
            reached_s = float(block_log.proposed_ns.max()) / 1e9
            if reached_s >= self._until_s and self._until_s < self._world.scenario.run_s:
                self._prepare_until(min(max(FIRST_PERIOD_S, 2 * reached_s), float(self._world.scenario.run_s)))
            scene = self._stage.scene(self._seen(block_log, disturbances))
            if self._open_ended:
                scene = Scene(scene.manifest | {"open_ended": True}, scene.blob)
            self._server.publish(scene)
        now_s = time.monotonic()
        self._next_s = now_s + max(LEAST_PAUSE_S, PAUSES * (now_s - self._began_s))

    def finish(self, result: Result) -> None:
        """Publish the last scene, built from the finished run's result."""
        if self._open_ended and not (self.scenes or self._server.watched):
            return  # no browser has come, and the scene of a long run takes time
        self._server.publish(scene_of(result, self._world), over=True)

    def _prepare_until(self, until_s: float) -> None:
        self._until_s = until_s
        self._stage = SceneBuilder(self._world, shown_s(self._world, until_s, np.zeros(0, dtype=np.int64)))

    def _seen(self, block_log: BlockLog, disturbances: Sequence[Disturbance]) -> SceneRun:
        """Return a snapshot of the blocks and events recorded so far, for drawing on the globe.

        The snapshot has no link loads or finality times, because those are computed only when the run ends.
        """
        most = MOST_ARRIVALS // block_log.n
        # Copy the arrays, because the block log cannot grow while a view of them exists.
        blocks, proposed_ns = block_log.blocks[:most], block_log.proposed_ns[:most].copy()
        held_ns, committed_ns = block_log.held_ns[:most].copy(), block_log.committed_ns[:most].copy()
        columns = {name: [getattr(block, name) for block in blocks] for name in ("height", "view")}
        membership = self._world.membership
        committees = np.array([range(block_log.n)] if membership is None else membership.committees)
        voters = committees[[min(epoch_of(block), len(committees) - 1) for block in blocks]]
        columns["proposer"] = [int(hosts[block.proposer]) for block, hosts in zip(blocks, voters, strict=True)]
        first_commit_s = np.where(committed_ns == NOT_YET, np.inf, committed_ns).min(axis=1) / SECOND_NS
        last_blocks = [
            row for row, block in enumerate(blocks) if membership and block.height and membership.closes_epoch(block)
        ]
        final, stale = (mask[:most] for mask in _final_and_stale(block_log, mined=self._is_mined))
        return SceneRun(
            until_s=self._until_s,
            honest=self._honest,
            epochs_s=[0.0, *filter(np.isfinite, first_commit_s[last_blocks].tolist())],
            blocks=pa.table(
                {
                    "block": [block.id.hex() for block in blocks],
                    "parent": [block.parent.hex() for block in blocks],
                    **columns,
                    "transactions": [block.payload.count for block in blocks],
                    "proposed_ns": proposed_ns,
                    "final": final,
                    "stale": stale,
                    "finality_ns": pa.nulls(len(blocks), pa.int64()),
                }
            ),
            arrivals=pa.table(
                {
                    name: pa.array(times_ns.ravel(), mask=times_ns.ravel() == NOT_YET)
                    for name, times_ns in (("held_ns", held_ns), ("committed_ns", committed_ns))
                }
                | {"replica": voters.ravel()}
            ),
            links=_NO_LINKS,
            loads=_NO_LOADS,
            events=events_table(disturbances, None),
        )


_NO_LINKS: Final = pa.table({name: pa.array([], pa.string()) for name in ("from", "to")})
_NO_LOADS: Final = pa.table({name: pa.array([], pa.int64()) for name in ("link", "begin_ns", "bytes")})


def _final_and_stale(block_log: BlockLog, *, mined: bool) -> tuple[BoolArray, BoolArray]:
    """Return masks of the final and the stale blocks of a run in progress, by the rules of its result."""
    blocks, commits = block_log.blocks, (block_log.committed_ns != NOT_YET).sum(axis=1)
    heights, final = np.array([block.height for block in blocks], dtype=np.int64), commits > 0
    rows = {block.id: row for row, block in enumerate(blocks)}
    # A longest chain may have reversed a commit. The walk ends early at a block that its node has yet to report.
    chain, row = [], int(np.lexsort((-commits, -heights, ~final))[0]) if final.any() else None
    while row is not None:
        chain.append(row)
        row = rows.get(blocks[row].parent)
    if chain:
        final &= heights < heights[chain[-1]]
        final[chain] = True
    return final, is_stale(heights, final) & (block_log.published | mined)
