"""A live node under fire: its own process, on a real broker, fed more than 100,000 bad frames among a few good ones.

The test is everybody else: launcher, all other members, and an attacker who may write to any topic of the run, as
anybody can on a broker without access rules. What the node makes of it all is read from its heartbeats.
"""

import asyncio
import sys
import time
import tracemalloc
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from quorbit.atomic_files import scratch_folder
from quorbit.launch.access import node_arguments
from quorbit.launch.brokers import LOOPBACK, BrokerAccount, choose_broker, free_port
from quorbit.launch.cleanup import CleanupProcess
from quorbit.launch.launcher_channel import LauncherChannel
from quorbit.network.mqtt.broker_address import BrokerAddress
from quorbit.network.mqtt.connection import MqttLink
from quorbit.network.mqtt.realtime import RealTimeClock
from quorbit.network.routes.precomputed_delays import Timetable
from quorbit.node.process import topics
from quorbit.node.process.frame_types import LAUNCHER, Heartbeat, Refusal, ResendRequest, parse_frame
from quorbit.node.process.inbox import Inbox, ReceivedFrame
from quorbit.node.process.node_config import NodeConfig, node_config_for
from quorbit.node.process.trace_log import DeliveredRecord, record_decoder
from quorbit.node.protocol_registry import load_protocol
from quorbit.protocol import ReplicaId
from quorbit.world.build import build_world
from quorbit.world.run_settings import run_config_of
from tests.brokers import await_broker
from tests.ideal import make_scenario
from tests.realtime.frames_mill import Mill, Parcel

pytestmark = [
    pytest.mark.realtime,
    pytest.mark.skipif(not Path("/proc/self/status").exists(), reason="reads a process's memory from Linux's /proc"),
]

SEED = 20_241_105
KNOWN, VAGUE = 56_000, 36_000
FED = 100_000
GIANTS = 8
LARGE = 64
LATER = 20_000
BATCH = 4_000
"""Between two flushes, after which nothing waits in the inbox."""
UNDER_WAY = 8_000
"""More frames than this are never on their way, so that no queue grows for as long as the test feeds."""
ONE_GOOD_IN = 50
PATIENCE_S = 120.0
LIE_S = 15.0
"""How long an unverified message may wait at most, generously; it says that it is due in an hour or later."""
LIE_LEFT_BYTES = 20 * LATER
"""An alarm for each, of 160 bytes, would be eight times that."""
LEAD_NS = 1_000_000_000
PACKET_BYTES = 200 << 20
SMALL_GROWTH_MB = 16.0
"""100,000 small frames leave nothing behind but counters and the votes of 2,000 good messages: 2 MB were measured.
The rest is for what an allocator keeps of a burst; 150 bytes left of each frame would be more."""
LARGE_GROWTH_MB = 250.0
"""Unverified frames of 10 MiB that say that they are due in an hour, 670 MB in all and as much again when decoded: the
node may let a handful wait, twice 16 MiB, and verifying one copies it four times; 110 MB were measured. The bound does
not depend on how many there are."""
GIANT_GROWTH_MB = 650.0
"""The client library has one packet of 100 MB in a growing buffer, cuts the body out of it twice, and the next packet
may have begun by then: four times 100 MB and what the buffers grow by. 320 to 460 MB were measured, as the broker was
faster or slower; if bodies stayed, all of them would be 800 MB."""
GIANT_LEFT_MB = 80.0
"""Afterwards not one of the bodies is there any more; an allocator may keep a part of one: 34 MB were measured."""


class Stage:
    """One live node, what it says of itself, and a way to write to it."""

    def __init__(
        self,
        mill: Mill,
        channel: LauncherChannel,
        process: asyncio.subprocess.Process,
        log: Path,
        writer: asyncio.StreamWriter,
    ) -> None:
        self.mill, self.channel, self.process = mill, channel, process
        self.heartbeats: list[Heartbeat] = []
        self.boot_ns: int | None = None
        """Since when the node's replica is there."""
        self.fed: Counter[str] = Counter()
        """Bad frames fed, by their right reason; "any" where there are several."""
        self._log = log
        self._writer = writer

    @property
    def refused(self) -> Counter[str]:
        """What the node has counted."""
        return Counter(self.heartbeats[-1].refused if self.heartbeats else {})

    def receive(self, topic: str, payload: bytes) -> None:
        """Take what the node tells its launcher, and what it asks the others for."""
        body = parse_frame(payload).body
        if isinstance(body, Heartbeat):
            self.heartbeats.append(body)
        elif isinstance(body, ResendRequest):
            self.boot_ns = body.boot_ns

    def memory_mb(self, field: str = "VmRSS") -> float:
        """What the node's process holds now, or held at most (`VmHWM`)."""
        lines = Path(f"/proc/{self.process.pid}/status").read_text(encoding="ascii").splitlines()
        (line,) = (line for line in lines if line.startswith(f"{field}:"))
        return int(line.split()[1]) * 1024 / 1e6

    def forget_peak(self) -> None:
        """From now on `VmHWM` counts anew (Linux: proc(5), clear_refs)."""
        Path(f"/proc/{self.process.pid}/clear_refs").write_text("5", encoding="ascii")

    async def until(self, what: str, reached: Callable[[], bool]) -> None:
        """Wait for something to be true of the node, which has to stay alive."""
        deadline_s = time.monotonic() + PATIENCE_S
        while not reached():
            log = "\n".join(self._log.read_text(encoding="utf-8", errors="replace").splitlines()[-12:])
            assert self.process.returncode is None, f"the node died ({self.process.returncode}); its log ends:\n{log}"
            assert time.monotonic() < deadline_s, f"not {what}; fed {self.fed}, counted {self.refused}\n{log}"
            await asyncio.sleep(0.02)

    async def feed(self, parcels: Iterable[Parcel]) -> None:
        """Publish bad frames with a good one here and there, never faster than the node takes them."""
        for number, parcel in enumerate(parcels):
            # Before anything else is made: a member's frames have to leave in the order in which it made them.
            await self.feed_one(parcel)
            if number % ONE_GOOD_IN == 0:
                await self.publish(self.mill.good_message())
            if number % (ONE_GOOD_IN * 20) == 0:
                await self.publish(self.mill.good_control())
            if number % BATCH == 0:
                await self.feed_one(self.mill.flush())
        await self.feed_one(self.mill.flush())

    async def feed_one(self, parcel: Parcel) -> None:
        """Publish one bad frame."""
        self.fed["any" if parcel.reason is None else parcel.reason.name.lower()] += 1
        await self.publish(parcel)
        if self.fed.total() % (BATCH // 4) == 0:
            least = self.fed.total() - UNDER_WAY
            await self.until(f"at {least} frames", lambda: self.refused.total() >= least)

    async def publish(self, parcel: Parcel) -> None:
        """Publish at QoS 0: MQTT 3.1.1, section 3.3."""
        topic = parcel.topic.encode()
        left, length = len(topic) + 2 + len(parcel.payload), bytearray()
        while left:
            length.append(left % 128 | (128 if left >= 128 else 0))
            left //= 128
        self._writer.write(b"\x30" + length + len(topic).to_bytes(2, "big") + topic + parcel.payload)
        await self._writer.drain()

    async def settled(self) -> None:
        """Wait until the node has counted everything; then it must not count any more."""
        total = self.fed.total()
        await self.until(f"at all {total} frames", lambda: self.refused.total() >= total)
        await self.until(f"at {self.mill.deliveries} deliveries", lambda: self.deliveries >= self.mill.deliveries)
        heartbeats = len(self.heartbeats)
        await self.until("alive", lambda: len(self.heartbeats) >= heartbeats + 2)
        assert self.refused.total() == total
        assert self.deliveries == self.mill.deliveries

    @property
    def deliveries(self) -> int:
        """Words that the node has delivered to its replica."""
        return self.heartbeats[-1].deliveries if self.heartbeats else 0


@asynccontextmanager
async def live_node(live: int, seed: int) -> AsyncIterator[Stage]:
    """A node that carries one replica of a PBFT committee of four, in time that has begun."""
    broker = choose_broker()
    if broker.name == "amqtt":
        pytest.skip("amqtt loses frames under load; install mosquitto or nats-server")
    mill = Mill(seed, live)
    reads = (f"{topics.root(mill.run)}/#",)
    launcher = BrokerAccount.fresh("launcher", topics.written_by_launcher(mill.run), reads)
    node = BrokerAccount.fresh("node", topics.written_by_node(mill.run, live), reads)
    attacker = BrokerAccount.fresh("attacker", reads, ())
    port = free_port()
    with scratch_folder() as folder, CleanupProcess.start(folder) as cleanup:
        cleanup.keep_running(broker.prepare(cleanup.folder, port, [launcher, node, attacker], PACKET_BYTES))
        await asyncio.to_thread(await_broker, port, launcher, cleanup.log)
        channel = LauncherChannel(_address(port, launcher), mill.run, mill.launcher, _configs(mill))
        writer = await _connected(port, attacker)
        arguments = node_arguments(cleanup.folder, mill.run, {live: mill.keys[live]}, _address(port, node))
        log = cleanup.folder / "node.log"
        with log.open("wb") as output:
            process = await asyncio.create_subprocess_exec(
                *(sys.executable, "-m", "quorbit.node", *arguments, "--store", str(cleanup.folder / "node.sqlite")),
                stdin=asyncio.subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                process_group=cleanup.process_group,
            )
        stage = Stage(mill, channel, process, log, writer)
        listener = MqttLink(_address(port, launcher), stage.receive)
        await listener.subscribe(*(topics.outgoing(mill.run, live, to) for to in (LAUNCHER, *mill.members)))
        links = [asyncio.create_task(link.run()) for link in (channel.link, listener)]
        try:
            await stage.until("connected", channel.link.connected.is_set)
            await channel.subscribe()
            await stage.until("ready", lambda: bool(stage.heartbeats))
            channel.start(time.time_ns() + LEAD_NS)
            await stage.until("up", lambda: stage.heartbeats[-1].up)
            await stage.publish(mill.early_message())
            await stage.until("asking for what it lacks", lambda: stage.boot_ns is not None)
            assert stage.boot_ns is not None
            mill.begin(stage.boot_ns)
            # A member of whom the node has heard nothing has no earlier incarnation, and nothing that can be repeated.
            for parcel in mill.message_on_each_stream():
                await stage.publish(parcel)
            yield stage
        finally:
            if process.returncode is None:
                process.kill()
                await process.wait()
            for link in links:
                link.cancel()
            await asyncio.wait(links)
            writer.close()


def _address(port: int, account: BrokerAccount) -> BrokerAddress:
    return BrokerAddress(LOOPBACK, port, user=account.user, password=account.password)


def _configs(mill: Mill) -> list[NodeConfig]:
    scenario = make_scenario(
        {
            "duration_s": 600,
            # A replica that waits for others gives up a view now and then; here nothing moves but by what comes in.
            "consensus": {"protocol": "pbft", "timeout_ms": 3_600_000.0},
            "committee": [{"on": "laboratory", "count": 4}],
            "network": {"model": "fixed", "delay_ms": 1.0},
        }
    )
    world = build_world(scenario)
    config = run_config_of(world, load_protocol("pbft"))
    members = tuple(key.public for key in mill.keys)
    return [
        node_config_for(ReplicaId(i), config, Timetable.of(world.delays, i, config.duration_ns), members, (), 1.0)
        for i in range(4)
    ]


async def _connected(port: int, account: BrokerAccount) -> asyncio.StreamWriter:
    """A connection that only writes: MQTT 3.1.1, section 3.1, clean session, no time limit on silence."""
    reader, writer = await asyncio.open_connection(LOOPBACK, port)
    texts = (account.user, account.user, account.password)
    body = b"\0\4MQTT\4\xc2\0\0" + b"".join(len(text).to_bytes(2, "big") + text.encode() for text in texts)
    assert len(body) < 128
    writer.write(bytes([0x10, len(body)]) + body)
    assert await reader.readexactly(4) == b"\x20\x02\0\0"
    return writer


async def _stop(stage: Stage) -> None:
    """End the run; the node sends its report, and exits."""
    live = stage.mill.live
    stage.channel.stop()
    await stage.until("reporting", lambda: stage.channel.collections[live].node_report is not None)
    async with asyncio.timeout(PATIENCE_S):
        assert await stage.process.wait() == 0
    (counters,) = stage.channel.collections[live].accounts()
    assert sum(counters.refused.values()) == stage.fed.total()
    records = stage.channel.collections[live].records(record_decoder(load_protocol("pbft").messages))
    delivered = [record for record in records if isinstance(record, DeliveredRecord)]
    assert sum(len(record.lateness_us) for record in delivered) == stage.mill.deliveries
    assert counters.outages == []


@pytest.mark.validate
async def test_a_live_node_counts_100_000_bad_frames_and_takes_the_good_ones_among_them() -> None:
    """Frames of all kinds, each counted, most under the one right reason; nothing is left of them but the counts.

    The node is the committee's last: arithmetic on senders' numbers that are too high goes wrong there first.
    """
    async with live_node(3, SEED) as stage:
        mill, pid = stage.mill, stage.process.pid
        # Once through every kind, so that what is loaded and allocated once is there.
        await stage.feed(mill.known(2_000))
        await stage.settled()
        before_mb = stage.memory_mb()

        await stage.feed(mill.known(KNOWN - 2_000))
        await stage.feed(mill.every_cut())
        await stage.settled()
        assert stage.refused == stage.fed

        await stage.feed(mill.vague(VAGUE))
        await stage.feed(mill.every_flip())
        await stage.settled()
        assert stage.fed.total() >= FED
        known = Counter({reason: count for reason, count in stage.fed.items() if reason != "any"})
        assert known <= stage.refused
        assert (stage.refused - known).total() == stage.fed["any"]
        assert set(stage.refused) <= {reason.name.lower() for reason in Refusal}
        assert stage.memory_mb() - before_mb < SMALL_GROWTH_MB

        # Nothing of it has moved anything: the next message on each stream is still the one that is awaited.
        for parcel in mill.message_on_each_stream():
            await stage.publish(parcel)
        await stage.settled()
        assert (stage.heartbeats[-1].view, stage.heartbeats[-1].height) == (0, 0)
        assert stage.process.pid == pid
        print(f"\nfed {stage.fed.total()} bad frames and {mill.deliveries} good words: {stage.refused}")
        print(f"memory {before_mb:.0f} MB before, {stage.memory_mb():.0f} MB after")
        await _stop(stage)


@pytest.mark.validate
async def test_bodies_of_100_mb_are_counted_and_memory_comes_back() -> None:
    """A body far beyond the limit costs what its packet takes while it comes, and nothing once it is refused."""
    async with live_node(0, SEED + 1) as stage:
        mill = stage.mill
        await stage.feed(mill.known(200))
        await stage.settled()
        before_mb = stage.memory_mb()
        stage.forget_peak()
        for parcel in mill.giants(GIANTS):
            await stage.feed_one(parcel)
            await stage.publish(mill.good_message())
        await stage.feed_one(mill.oversized())
        await stage.settled()
        peak_mb, after_mb = stage.memory_mb("VmHWM"), stage.memory_mb()
        print(f"\nmemory {before_mb:.0f} MB before, at most {peak_mb:.0f} MB, {after_mb:.0f} MB after")
        assert stage.refused == stage.fed
        assert peak_mb - before_mb < GIANT_GROWTH_MB
        assert after_mb - before_mb < GIANT_LEFT_MB
        await _stop(stage)


@pytest.mark.validate
async def test_forgeries_as_large_as_a_frame_may_be_do_not_wait_for_their_hour_in_memory() -> None:
    """Nobody has vouched for what waits in the inbox, so what it may hold is limited in bytes as well."""
    async with live_node(1, SEED + 2) as stage:
        await stage.feed(stage.mill.known(200))
        await stage.settled()
        before_mb = stage.memory_mb()
        stage.forget_peak()
        for parcel in stage.mill.large(LARGE):
            await stage.feed_one(parcel)
        await stage.feed_one(stage.mill.flush())
        await stage.settled()
        peak_mb = stage.memory_mb("VmHWM")
        print(f"\nmemory {before_mb:.0f} MB before, at most {peak_mb:.0f} MB")
        assert stage.refused == stage.fed
        assert peak_mb - before_mb < LARGE_GROWTH_MB
        await _stop(stage)


@pytest.mark.validate
async def test_messages_that_lie_about_their_hour_are_looked_at_soon_and_leave_nothing_behind() -> None:
    """Without anything that comes after them and would push them out, and without an alarm that rings in an hour."""
    mill = Mill(SEED + 3, 3)
    parcels = list(mill.later(LATER))
    accepted = 0

    def accept(received: ReceivedFrame) -> None:
        nonlocal accepted
        accepted += 1

    clock = RealTimeClock(time.time_ns(), 600_000_000_000)
    inbox = Inbox(clock, lambda frame, message: message.due_ns[0], accept)
    running = asyncio.create_task(clock.run(lambda: None))
    tracemalloc.start()
    try:
        before, _ = tracemalloc.get_traced_memory()
        for parcel in parcels:
            inbox.put(parcel.topic, parcel.payload)
        deadline_s = time.monotonic() + LIE_S
        while accepted < LATER and time.monotonic() < deadline_s:
            await asyncio.sleep(0.05)
        left, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
        clock.stop()
        await running
    assert accepted == LATER
    assert left - before < LIE_LEFT_BYTES
