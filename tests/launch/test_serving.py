"""The launcher's side of a served chain, without processes: renewed delays, the end, ports and mistakes."""

import asyncio
import gc
import signal
import socket
import time
import weakref
from functools import partial
from types import SimpleNamespace

import pytest

from quorbit.cli import main
from quorbit.launch.cleanup_process import RestartedCommand
from quorbit.launch.interruption import Interruption
from quorbit.launch.launcher_channel import SERVED_RECORD_BYTES, SERVED_RECORDS, _latest_records
from quorbit.launch.node_configs import node_configs
from quorbit.launch.serving import ServedRun, Serving, claim_ports
from quorbit.launch.supported_on_nodes import in_real_time
from quorbit.node.applications.execution import ApplicationError
from quorbit.node.process.frame_types import Heartbeat
from quorbit.node.process.lifecycle import shorten_collection_pauses
from quorbit.node.process.node_config import pack, unpack
from quorbit.node.protocol_registry import load_protocol
from quorbit.node.signal_handlers import handling
from quorbit.node.trace_observers import Execution
from quorbit.scenario import load_scenario
from quorbit.scenario.load import with_cities
from quorbit.world.build import build_world
from quorbit.world.run_settings import Setup

SECOND_NS = 10**9
KEYS = tuple(bytes([number]) * 32 for number in range(4))


def served_run(cleanup=None, **keys):
    scenario = load_scenario("ledger", set={"client": [], "duration_s": 86_400} | keys)
    setup = Setup(build_world(with_cities(in_real_time(scenario), ["berlin"]), warn=False), load_protocol("tendermint"))
    return ServedRun(
        setup, Serving((1, 2, 3, 4), "gs/berlin"), KEYS, cleanup, partial(node_configs, setup, KEYS, 1, ())
    )


def test_an_hour_in_a_node_gets_only_the_delays_around_that_time():
    run, now_ns = served_run(), 3600 * SECOND_NS
    config, world = unpack(pack(run.configs_at(now_ns)[2])), run.setup.world
    timetable, client = config.timetable(), world.delays_between(["gs/berlin", world.delays.endpoints[2]])
    assert (config.rpc.port, len(timetable.times_ns)) == (3, 34)
    for at_ns in (now_ns - SECOND_NS, now_ns + 29 * SECOND_NS):
        assert timetable.at(at_ns).delay_ns[2].tolist() == world.delays.at(at_ns).delay_ns[2].tolist()
        assert config.rpc.route.delay_ns(at_ns, is_reply=False) == client.at(at_ns).delay_ns[0, 1] > 4e6


def test_the_scenario_ends_when_the_user_does_unless_a_fault_is_still_to_come():
    fault = [{"kind": "crash", "target": "replica/1", "window_s": [500, 5000]}]
    for passed_s, complete in ((6000, True), (10, False)):
        run = served_run(fault=fault)
        end_ns = run.end(time.time_ns() - passed_s * SECOND_NS)
        assert (end_ns is not None) == complete
        assert run.setup.config.duration_ns == (end_ns or 5000 * SECOND_NS) > passed_s * SECOND_NS


def test_a_loss_says_whether_the_chain_goes_on():
    run, now_ns = served_run(), time.time_ns()
    run.warn_of_loss("one", {2}, now_ns)
    run.warn_of_loss("two", {2, 3}, now_ns)
    run.warn_of_loss("after the end", {2}, now_ns - 2 * run.setup.config.duration_ns)
    assert [each.rpartition("the chain ")[2] for each in run.warnings] == [
        "goes on without a node: one",
        "has no quorum left: two",
        "after the end",
    ]


def test_each_replica_gets_its_own_copy_of_the_command(tmp_path):
    commands = []
    cleanup = SimpleNamespace(folder=tmp_path, keep_running=lambda command, log: commands.append(command))
    run = served_run(cleanup, application={"command": ["true", "{port}", "{number}", "{folder}", "${port}"]})
    addresses = run.configs_at(0)[0].run.application.parameters["addresses"]
    assert len(set(addresses)) == 4
    assert commands[3] == ["true", addresses[3].rpartition(":")[2], "3", str(tmp_path / "application-3"), "${port}"]
    assert "log ends" in run.application_log(f"the ABCI application at {addresses[1]} failed")


def test_a_command_is_restarted_with_its_node(tmp_path):
    logs, restarted = [], []
    cleanup = SimpleNamespace(folder=tmp_path, keep_running=lambda _, log: logs.append(log), restart=restarted.append)
    served_run(cleanup, application={"command": ["true", "{port}"]}).restart_applications([1, 3])
    assert restarted == [logs[1], logs[3]]


def test_a_command_that_exits_is_reported_unless_it_ended_with_its_node(tmp_path):
    logs = []
    cleanup = SimpleNamespace(folder=tmp_path, keep_running=lambda _, log: logs.append(log), restart=lambda _: None)
    run = served_run(cleanup, application={"command": ["true", "{port}"]})
    command = RestartedCommand(["sh", "-c", "echo no such option; exit 3"], str(logs[1]))
    while command.start_if_due() is None:
        time.sleep(0.01)
    run.check_application_started(0)
    with pytest.raises(ApplicationError, match="exited with code 3 instead of listening at tcp://") as caught:
        run.check_application_started(1)
    assert run.application_log(str(caught.value)).endswith("log ends:\nno such option")
    run.restart_applications([1])
    run.check_application_started(1)


def heartbeat(*executions, **ignored):
    return Heartbeat(True, 0, 0, 0, 0, {}, executions=executions, ignored=ignored)


def test_the_first_difference_between_honest_replicas_is_reported_once():
    first = Execution(1, b"block", b"root")
    for change, cause in (
        ({"root": b"other"}, "the application is not deterministic"),
        ({"replies_hash": b"other"}, "gave different replies"),
        ({"block": b"other"}, "committed different blocks"),
    ):
        run = served_run(fault=[{"kind": "byzantine", "behaviour": "equivocate", "target": "replica/3"}])
        same, other = heartbeat(first), heartbeat(first._replace(**change))
        assert [run.inspect(3, other), run.inspect(0, same), run.inspect(1, same)] == [None] * 3
        assert cause in run.inspect(2, other)
        assert run.inspect(1, other) is None


def test_each_kind_of_ignored_answer_gets_one_warning():
    run = served_run()
    run.inspect(0, heartbeat(validators=0))
    run.inspect(1, heartbeat(validators=0, events=5))
    assert [each.partition(";")[0] for each in run.warnings.values()] == [
        "the application returned validators from InitChain",
        "the application returned events at height 5",
    ]


@pytest.mark.parametrize("nohup", [False, True])
def test_sighup_ends_a_run_unless_it_is_ignored(nohup):
    with handling(signal.SIGHUP, signal.SIG_IGN if nohup else lambda *_: None), Interruption() as interruption:
        signal.raise_signal(signal.SIGHUP)
    assert interruption.requested != nohup


def test_a_served_node_frees_old_reference_cycles():
    thresholds = gc.get_threshold()
    try:
        gc.set_threshold(100, 10, 10)
        shorten_collection_pauses(served=True)
        gc.collect()
        connection = asyncio.Event()
        connection.cycle, reference = connection, weakref.ref(connection)
        gc.collect(1)  # it has waited for a commit, and is in the oldest generation
        del connection
        kept = [[] for _ in range(50_000)]
        assert reference() is None, len(kept)
    finally:
        gc.unfreeze()
        gc.set_threshold(*thresholds)


def test_the_launcher_keeps_only_the_latest_block_records():
    small = [b"%d" % number for number in range(2 * SERVED_RECORDS)]
    assert _latest_records(small) == small[SERVED_RECORDS:]
    assert _latest_records([bytes(SERVED_RECORD_BYTES), b"a", b"b"]) == [b"a", b"b"]


@pytest.mark.validate
def test_mistakes_are_reported_before_anything_starts(capsys, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = str(taken.getsockname()[1])
        for words, remedy in (
            (["smoke"], "add [application]"),
            (["ledger", "--port", port], f"port {port} cannot be used"),
            (["ledger", "--port", "0", "--from", "tokio"], 'did you mean "tokyo"'),
        ):
            assert main(["serve", *words]) == 2
            assert remedy in capsys.readouterr().err
    with pytest.raises(ValueError, match="the highest is 65535"):
        claim_ports([70_000])
