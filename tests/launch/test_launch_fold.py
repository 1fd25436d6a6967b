"""From what nodes handed in to a result: the same numbers as the run in virtual time whose traces they are."""

import math
from copy import replace
from itertools import pairwise
from typing import Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorbit.checks import catching_up
from quorbit.launch import LaunchError
from quorbit.launch.brokers import Amqtt
from quorbit.launch.clock_offset import ClockOffset
from quorbit.launch.collect import ReportAssembler
from quorbit.launch.deaths import Death, Pause
from quorbit.launch.grouping import group_replicas
from quorbit.launch.nodes_result import Gathered, fold_nodes, merge_intervals, too_late
from quorbit.launch.worker_report import WorkerReport
from quorbit.node.cpu import Work
from quorbit.node.keys import Ed25519
from quorbit.node.process.hosted_replica import NodeReport
from quorbit.node.process.node_counters import NodeCounters, encode_counters
from quorbit.node.process.shared_parts import domain
from quorbit.node.process.trace_log import TraceLog, record_decoder
from quorbit.node.protocol_registry import load_protocol
from quorbit.node.signing import SigningKey
from quorbit.result.model import Result
from tests.logged import DURATION_S, PROTOCOLS, Logs, careless, crashes, logged

START_NS = 1_700_000_000_000_000_000
RUN = "00112233445566778899aabb"
CRASHES = crashes((2, 0.7071, 0.9093), (3, 0.0, 0.1049), (3, 1.2037, None))
"""At instants at which nothing else happens."""
SCALE = 2.5
SLOW = {"kind": "slow", "target": "replica/1", "window_s": [0.2, 0.4], "delay_ms": 3.0}


def in_virtual_time(protocol: str, **options: Any) -> tuple[Result, Logs]:
    """A run whose signatures are for the run that its traces will be folded as."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("quorbit.node.run_config.DOMAIN", domain(RUN))
        return logged(protocol, [*CRASHES, SLOW], mqtt={"time_scale": SCALE}, **options)


MS = 1_000_000
WINDOWS_DOWN: list[list[tuple[int, int | None]]] = [
    [],
    [],
    [(707_100_000, 909_300_000)],
    [(0, 104_900_000), (1_203_700_000, None)],
]


def share(amount: int, replica: int) -> int:
    """One of four nodes' share of what they counted together."""
    return amount // 4 + (replica < amount % 4)


def account(replica: int, result: Result) -> NodeCounters:
    """What a node would have counted of this run."""
    (slowed,) = (fault["effect"]["count"] for fault in result.to_dict()["faults"] if fault["kind"] == "slow")
    return NodeCounters(verifications=replica, affected={len(CRASHES): share(slowed, replica)}, cpu_s=0.25)


def handed_over(replica: int, logs: Logs) -> int:
    """How many of the messages due at a node found it running."""
    count = 0
    for _, _, sender, to, _, _, dues_ns, _ in (event for event in logs.calls if event[0] == "sent"):
        targets = [to] if to is not None else [other for other in range(4) if other != sender]
        due_ns = dict(zip(targets, dues_ns, strict=True)).get(replica, -1)
        down = any(
            begin_ns <= due_ns < (math.inf if end_ns is None else end_ns) for begin_ns, end_ns in WINDOWS_DOWN[replica]
        )
        count += 0 <= due_ns <= round(DURATION_S * 1e9) and not down
    return count


def records(replica: int, logs: Logs, lateness_us: int = 7) -> list[bytes]:
    """What a node would have written down: its trace, and last of all how late each of its deliveries was."""
    written = list(logs.records[replica])
    last_ns = max(event[1] for event in logs.of(replica))
    TraceLog(written.append).delivered(last_ns, [lateness_us] * handed_over(replica, logs))
    return written


def unix_ns(emulated_ns: int) -> int:
    return START_NS + round(emulated_ns * SCALE)


def gathered(result: Result, logs: Logs, **changes: Any) -> Gathered:
    collections = []
    for replica in range(4):
        collection = ReportAssembler()
        collection.node_report = NodeReport(records(replica, logs), [encode_counters(account(replica, result))])
        collections.append(collection)
    whole = Gathered(
        broker="mosquitto",
        run=RUN,
        members=(),
        start_unix_ns=START_NS,
        partial=False,
        wall_s=9.0,
        collections=collections,
        # From its start on a node is down without anybody having to kill it.
        kills=sum(stop_ns > 0 for stops in logs.stops_ns for stop_ns in stops),
        deaths_ns=[[], [], [], []],
        executed_ns=logs.stops_ns,
        windows_down=WINDOWS_DOWN,
        refused={},
        outages=[],
        grouping=group_replicas(4),
    )
    return replace(whole, **changes)


def folded(logs: Logs, everything: Gathered) -> Result:
    return fold_nodes(logs.machine.setup, everything)


Run = tuple[Result, Logs]


@pytest.fixture(scope="module", params=PROTOCOLS)
def run(request: pytest.FixtureRequest) -> Run:
    """With signatures that do not verify, too."""
    return in_virtual_time(request.param, protocol_class=careless(request.param))


@pytest.fixture(scope="module")
def honest() -> Run:
    return in_virtual_time("hotstuff")


def test_replayed_as_one_the_traces_of_nodes_make_the_same_report(run: Run) -> None:
    virtual, logs = run
    real = folded(logs, gathered(virtual, logs))
    ours, theirs = real.to_dict(), virtual.to_dict()
    assert ours.keys() == theirs.keys()
    # The order of events at one instant is none of a network's, so the digest is another; so is the engine.
    # Real nodes do not count copies apart from what is due: that has a check and numbers of its own.
    checks = [check for check in theirs["safety"]["checks"] if check["name"] != "conservation"]
    assert ours["safety"] == {**theirs["safety"], "checks": checks}
    assert ours["network"].items() <= theirs["network"].items()
    for part in sorted(ours.keys() - {"digest", "engine", "safety", "network"}):
        assert ours[part] == theirs[part], part
    assert logs.machine.watch.block_log.commits > 10
    assert sum(theirs["network"]["rejected"].values()) > 0
    assert all(fault["effect"]["count"] > 0 for fault in theirs["faults"])
    for table in ("blocks", "links"):
        assert getattr(real, table) == getattr(virtual, table)
    assert real.arrivals == virtual.arrivals


def test_its_checks_look_at_the_nodes_signatures(honest: Run) -> None:
    virtual, logs = honest
    modelled = folded(logs, gathered(virtual, logs))
    assert check(modelled, "certificate soundness")
    # What was signed for one run is worth nothing in another.
    assert not check(folded(logs, gathered(virtual, logs, run="another")), "certificate soundness")


def check(result: Result, name: str) -> bool:
    (ok,) = (one["ok"] for one in result.to_dict()["safety"]["checks"] if one["name"] == name)
    return bool(ok)


def test_real_signatures_are_verified_with_the_keys_of_the_run() -> None:
    keys = [SigningKey(bytes([i]) * 32) for i in range(4)]

    class TheseKeys:
        @staticmethod
        def derived(n: int, seed: bytes) -> Any:
            return Ed25519(dict(enumerate(keys)), [key.public for key in keys])

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("quorbit.node.run_config.Ed25519", TheseKeys)
        virtual, logs = in_virtual_time("hotstuff", compute={"signatures": "ed25519", "sign_us": 0, "verify_us": 0})
    members = tuple(key.public for key in keys)
    assert check(folded(logs, gathered(virtual, logs, members=members)), "certificate soundness")
    others = members[1:] + members[:1]
    assert not check(folded(logs, gathered(virtual, logs, members=others)), "certificate soundness")


def test_what_nodes_computed_is_told_replica_by_replica(honest: Run) -> None:
    """Replica 1 was started twice: its work is that of both incarnations."""
    virtual, logs = honest
    everything = gathered(virtual, logs)
    first = Work(sign_ns=5 * MS, verify_ns=90 * MS, undone_ns=25 * MS, messages=3, queued_ns=60 * MS, queued_max_ns=MS)
    again = Work(execute_ns=50 * MS, messages=1, queued_max_ns=2 * MS)
    for replica, works in enumerate(([again], [first, again], [Work()], [])):
        collection = everything.collections[replica]
        assert collection.node_report is not None
        accounts = [encode_counters(NodeCounters(work=work)) for work in works]
        collection.node_report = NodeReport(collection.node_report.records, accounts)
    report = folded(logs, everything).to_dict()
    duration_ms = DURATION_S * 1e3
    assert report["compute"]["busiest"] == {"replica": 1, "utilisation": round(120 / duration_ms, 6)}
    assert report["compute"]["utilisation"]["mean"] == pytest.approx(170 / duration_ms / 4, abs=1e-6)
    assert report["compute"]["queueing_ms"] == {"count": 5, "mean": 12.0, "max": 2.0}
    assert report["compute"]["work_ms"] == {"sign": 5, "verify": 90, "hash": 0, "execute": 100, "undone": 25}


def test_the_engine_says_what_the_nodes_counted(honest: Run) -> None:
    virtual, logs = honest
    everything = gathered(virtual, logs, outages=[(unix_ns(10**8), unix_ns(2 * 10**8))], refused={"malformed": 2})
    accounts = [account(i, virtual) for i in range(4)]
    accounts[1].outages = [(unix_ns(15 * 10**7), unix_ns(3 * 10**8)), (unix_ns(10**9), unix_ns(11 * 10**8))]
    accounts[2].refused = {"replayed": 3}
    accounts[3].refused, accounts[3].resent = {"malformed": 1, "replayed": 1}, 7
    for collection, one in zip(everything.collections, accounts, strict=True):
        assert collection.node_report is not None
        collection.node_report = NodeReport(collection.node_report.records, [encode_counters(one)])
    engine = folded(logs, everything).to_dict()["engine"]
    deliveries = virtual.to_dict()["engine"]["deliveries"]
    assert engine.pop("peak_rss_mb") == 0.0
    assert engine.pop("deliveries_per_s") == deliveries
    assert engine == {
        "clock": "model",
        "bus": "mqtt",
        "name": "nodes",
        "virtual_s": DURATION_S,
        "wall_s": 9.0,
        "cpu_s": 1.0,
        "deliveries": deliveries,
        "signatures_verified": 6,
        "broker": "mosquitto",
        "time_scale": SCALE,
        "lateness_ms": {"p50": 0.007, "p99": 0.007, "max": 0.007},
        "invalid": None,
        "undelivered": 0,
        "frames_refused": {"malformed": 3, "replayed": 4},
        "frames_resent": 7,
        "broker_outages_s": [[0.1, 0.3], [1.0, 1.1]],
        "node_deaths": 2,
    }


def test_a_run_that_was_too_late_says_so(honest: Run) -> None:
    virtual, logs = honest
    everything = gathered(virtual, logs)
    everything.collections[0].node_report = NodeReport(records(0, logs, lateness_us=5_012), [])
    engine = folded(logs, everything).to_dict()["engine"]
    # A quarter of all deliveries was late, to three digits.
    assert engine["lateness_ms"] == {"p50": 0.007, "p99": 5.01, "max": 5.01}
    assert engine["invalid"] == too_late(5.01, 5.0, "mosquitto", 4)


def test_a_run_exactly_at_the_limit_is_valid(honest: Run) -> None:
    virtual, logs = honest
    everything = gathered(virtual, logs)
    everything.collections[0].node_report = NodeReport(records(0, logs, lateness_us=5_000), [])
    assert folded(logs, everything).invalid is None


def test_what_was_due_and_never_came_is_later_than_anything(honest: Run) -> None:
    virtual, logs = honest
    everything = gathered(virtual, logs)
    everything.collections[1].node_report = NodeReport(logs.records[1], [])
    engine = folded(logs, everything).to_dict()["engine"]
    assert engine["undelivered"] > 10
    # JSON knows no infinity.
    assert engine["lateness_ms"] == {"p50": 0.007, "p99": "inf", "max": "inf"}
    assert engine["invalid"] == too_late(math.inf, 5.0, "mosquitto", 10)


def test_a_node_that_was_back_later_than_planned_is_named(honest: Run) -> None:
    virtual, logs = honest
    planned = [[], [], [(707_100_000, 900_000_000)], [(0, 104_000_000), (1_203_700_000, None)]]
    warnings = folded(logs, gathered(virtual, logs, windows_down=planned)).to_dict()["warnings"]
    end = "a process takes time to start; a larger mqtt.time_scale gives it more"
    assert warnings == [
        *virtual.to_dict()["warnings"],
        f"node 2 was to be back at 0.9 s and was at 0.909 s: {end}",
        f"node 3 was to be back at 0.104 s and was at 0.105 s: {end}",
    ]


@pytest.mark.parametrize("record", [b"junk", b"", msgspec.msgpack.encode([0, 5, 5, None, [7], b"no message"])])
def test_what_cannot_be_read_is_one_sentence_that_names_the_node(record: bytes, honest: Run) -> None:
    virtual, logs = honest
    everything = gathered(virtual, logs)
    everything.collections[2].node_report = NodeReport([*logs.records[2], record], [])
    with pytest.raises(LaunchError, match=r"^the report of node 2 cannot be read: .+$"):
        folded(logs, everything)


def test_a_run_that_was_interrupted_came_as_far_as_its_last_event(honest: Run) -> None:
    virtual, logs = honest
    result = folded(logs, gathered(virtual, logs, partial=True)).to_dict()
    last_ns = max(event[1] for event in logs.calls)
    assert last_ns < DURATION_S * 1e9
    assert (result["partial"], result["engine"]["virtual_s"]) == (True, last_ns / 1e9)
    # Nobody has handed anything in, and nothing has happened.
    nothing = gathered(virtual, logs, partial=True, collections=[ReportAssembler() for _ in range(4)])
    none: list[Any] = [[], [], [], []]
    result = folded(logs, replace(nothing, deaths_ns=none, executed_ns=none, windows_down=none)).to_dict()
    assert result["engine"]["virtual_s"] == 0.0
    assert [fault["effect"]["count"] for fault in result["faults"]] == [0, 0, 0, 0]


def with_lost_worker(virtual: Result, logs: Logs, until_ns: int) -> Gathered:
    """Replicas 0 and 1 were on a worker whose traces are complete only up to `until_ns`."""
    clock = ClockOffset(0, 1000)
    lost = WorkerReport("tcp://a:1", [0, 1], clock, None, "worker a was lost")
    unsent = dict.fromkeys((0, 1), unix_ns(until_ns))
    everything = gathered(virtual, logs, partial=True, workers=[lost], failure=lost.loss, unsent=unsent)
    decode = record_decoder(load_protocol(virtual.scenario.consensus.protocol).messages)
    for collection in everything.collections[:2]:
        records = collection.node_report.records
        records[:] = [each for each in records if decode(each).now_ns <= until_ns and until_ns]
        collection.node_report.counters.append(encode_counters(NodeCounters(saved_ns=until_ns)))
    return everything


def test_a_result_ends_where_the_traces_of_a_lost_worker_do(honest: Run) -> None:
    virtual, logs = honest
    result = folded(logs, with_lost_worker(virtual, logs, 600 * MS))
    assert (result.partial, result.ok, result.engine.virtual_s, result.engine.undelivered) == (True, True, 0.6, 0)
    assert 0 < result.consensus.committed_blocks < virtual.consensus.committed_blocks
    assert [fault.effect.count for fault in result.faults[:2]] == [0, 1]  # replica 2 crashed after the end
    assert result.engine.workers[0].lost
    assert any(each.startswith("the run ended at 0.6 s, because worker a was lost") for each in result.warnings)


def test_a_worker_that_is_lost_at_once_leaves_no_result(honest: Run) -> None:
    with pytest.raises(LaunchError, match="worker a was lost"):
        folded(honest[1], with_lost_worker(*honest, 0))


def test_a_served_chain_counts_a_replica_without_a_report_as_down(honest: Run) -> None:
    virtual, logs = honest
    everything = gathered(virtual, logs, served=True, unsent={1: 0})
    result = folded(logs, everything)
    assert (result.partial, result.engine.virtual_s) == (False, DURATION_S)
    assert (1, "crash") in zip(*(result.events[name].to_pylist() for name in ("replica", "event")), strict=True)


def test_a_run_that_has_lost_its_broker_ends_when_the_nodes_were_last_heard(honest: Run) -> None:
    virtual, logs = honest
    everything = gathered(virtual, logs, partial=True, failure="no broker", unsent={0: unix_ns(200 * MS)})
    result = folded(logs, everything)
    assert result.engine.virtual_s == pytest.approx(0.2 + 1 / SCALE, abs=0.02)
    assert (result.engine.failure, result.invalid) == ("no broker", None)


def test_an_outage_counts_only_within_the_run(honest: Run) -> None:
    virtual, logs = honest
    outages = [(unix_ns(a * MS), unix_ns(b * MS)) for a, b in ((-4020, -3962), (-5, 100), (9000, 9100))]
    assert folded(logs, gathered(virtual, logs, outages=outages)).engine.broker_outages_s == [(0.0, 0.1)]


@pytest.mark.parametrize(
    ("code", "how"),
    [(-11, "was killed by SIGSEGV at"), (0, "was shut down by SIGTERM or SIGINT at"), (None, "died after")],
)
def test_an_unplanned_death_gets_a_warning(honest: Run, code: int | None, how: str) -> None:
    virtual, logs = honest
    everything = gathered(virtual, logs, windows_down=[[], [], [], WINDOWS_DOWN[3]])
    if code is None:  # started by hand
        everything = replace(everything, executed_ns=[[], [], [], everything.executed_ns[3]])
    else:
        deaths = [Death(2, unix_ns(at_ms * MS), each) for at_ms, each in ((-1, -9), (707, code), (800, -9))]
        everything = replace(everything, unplanned=deaths)
    told = [each for each in folded(logs, everything).warnings if "not by the scenario" in each]
    assert told == [f"node 2 {how} 0.7 s, not by the scenario, and was back at 0.9 s"]


def test_a_pause_names_the_node_and_its_replicas(honest: Run) -> None:
    virtual, logs = honest
    pauses = [Pause((1,), unix_ns(200 * MS), unix_ns(900 * MS)), Pause((0, 2), unix_ns(1100 * MS), None)]
    assert [each for each in folded(logs, gathered(virtual, logs, pauses=pauses)).warnings if "answer" in each] == [
        "node 1 did not answer from 0.2 s to 0.9 s",
        "node 0 (replicas 0, 2) did not answer from 1.1 s to the end",
    ]


def test_unplanned_deaths_that_leave_no_quorum_stop_the_chain(honest: Run) -> None:
    virtual, logs = honest
    everything = gathered(virtual, logs)
    assert "left, and it needs" not in folded(logs, everything).outcome.detail
    for node in (0, 1):
        everything.deaths_ns[node].append(unix_ns(round(DURATION_S * 1e9) - MS))
    outcome = folded(logs, everything).outcome
    assert outcome.kind == "stopped"
    assert outcome.detail == "1 of 4 votes is left, and it needs 3"


def test_checks_get_the_downtimes_of_the_traces(honest: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    virtual, logs = honest
    everything = gathered(virtual, logs)
    everything.deaths_ns[1].append(unix_ns(round(DURATION_S * 1e9) - 1))
    monkeypatch.setattr(catching_up, "_why_not_applicable", lambda setup, *_: str(setup.down[1:3]))
    (check,) = (each for each in folded(logs, everything).safety.checks if each.name == catching_up.CATCHING_UP)
    assert check.detail.endswith("[((1499999999, None),), ((707100000, 909300000),)]")


def test_deaths_outside_the_run_are_none_of_its_deaths(honest: Run) -> None:
    """A node may be killed before the start, and is when all is over."""
    virtual, logs = honest
    whole = gathered(virtual, logs)
    more = [[*deaths, unix_ns(-5), unix_ns(0), unix_ns(round(DURATION_S * 1e9))] for deaths in whole.deaths_ns]
    ours = folded(logs, replace(whole, deaths_ns=more)).to_dict()
    theirs = folded(logs, whole).to_dict()
    assert ours["digest"] == theirs["digest"]
    assert ours["engine"]["node_deaths"] == theirs["engine"]["node_deaths"] + 12


def test_the_same_hand_ins_make_the_same_digest_and_others_another(honest: Run) -> None:
    virtual, logs = honest
    once, again = (folded(logs, gathered(virtual, logs)).digest for _ in range(2))
    assert once == again
    assert folded(logs, gathered(virtual, logs, executed_ns=[[], [], [], []])).digest != once


@pytest.mark.parametrize(
    ("p99_ms", "budget_ms", "broker", "sentence"),
    [
        (
            5.01,
            5.0,
            "nats",
            "messages were up to 5.01 ms late (p99); the limit on lateness is 5 ms (mqtt.lateness_budget_ms): "
            "use fewer replicas, a machine with more cores, or a larger mqtt.time_scale",
        ),
        (
            math.inf,
            5.0,
            "nats",
            "over 1 % of messages never arrived; the limit on lateness is 5 ms (mqtt.lateness_budget_ms): "
            "use fewer replicas, a machine with more cores, or a larger mqtt.time_scale",
        ),
        (
            12.0,
            0.5,
            "amqtt",
            "messages were up to 12 ms late (p99); the limit on lateness is 0.5 ms (mqtt.lateness_budget_ms): "
            "use fewer replicas, a machine with more cores, or a larger mqtt.time_scale",
        ),
    ],
)
def test_why_a_run_says_nothing_is_one_sentence(p99_ms: float, budget_ms: float, broker: str, sentence: str) -> None:
    advice = f"; {Amqtt.warning}" if broker == "amqtt" else ""
    assert too_late(p99_ms, budget_ms, broker, 2.5) == f"{sentence} (--set mqtt.time_scale=2.5 should do){advice}"


@pytest.mark.parametrize(
    ("windows", "expected"),
    [
        ([], []),
        ([(1, 2)], [(1, 2)]),
        ([(3, 4), (1, 2)], [(1, 2), (3, 4)]),
        ([(1, 2), (2, 3)], [(1, 3)]),
        ([(1, 9), (2, 3), (4, 12), (13, 14)], [(1, 12), (13, 14)]),
        ([(1, 2), (1, 2)], [(1, 2)]),
    ],
)
def test_windows_are_united_where_they_touch(windows: list[tuple[int, int]], expected: list[tuple[int, int]]) -> None:
    assert merge_intervals(windows) == expected


@pytest.mark.validate
@given(
    windows=st.lists(
        st.tuples(st.integers(0, 30), st.integers(0, 6)).map(lambda pair: (pair[0], sum(pair))), max_size=9
    )
)
def test_windows_united_hold_the_same_time_and_keep_apart(windows: list[tuple[int, int]]) -> None:
    found = merge_intervals(windows)
    assert all(one[1] < other[0] for one, other in pairwise(found))
    for half in range(80):
        assert any(begin <= half / 2 <= end for begin, end in found) == any(
            begin <= half / 2 <= end for begin, end in windows
        )
