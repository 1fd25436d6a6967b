"""`quorbit run --clock stepped` with real processes. `tests/laws/test_stepped_nodes.py` compares its results."""

import json
import os
import re
import shutil
import signal
from itertools import count
from pathlib import Path

import msgspec
import pytest

from quorbit import Result, ScenarioError, load_scenario, simulate
from quorbit.cli import main
from quorbit.launch import LaunchError
from quorbit.launch.brokers import BROKERS
from quorbit.launch.launcher import Options
from quorbit.launch.stepped.comparison import NAME, Action, ActionLog
from quorbit.launch.stepped.prediction import AnswerRecorder, NodeOrder, VirtualRun
from quorbit.launch.stepped.processes import NodeHandle, NodePool
from quorbit.launch.stepped.run import UNFINISHED, simulate_stepped
from quorbit.launch.supported_on_nodes import check_for_nodes
from quorbit.node.process.frame_types import LAUNCHER, Refusal, Refused, RetainedRequest
from quorbit.node.signing import SigningKey
from quorbit.node.stepped.orders import BATCH_BYTES, Question, encode
from quorbit.node.stepped.session import PIECE_BYTES, Session
from quorbit.virtual.assemble import assemble
from quorbit.world.build import build_world
from tests.external.programs import small_scenario
from tests.launch.hidden_mistakes import SCENARIO, living

ON_NODES = ("run", "four.toml", "--bus", "mqtt", "--processes", "1", "--out", "out")
STEPPED = (*ON_NODES, "--clock", "stepped")
RESTART = 'fault=[{kind="crash",target="replica/1",window_s=[2,6]}]'


@pytest.fixture(autouse=True)
def _in_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("four.toml").write_text(SCENARIO)


def run_variant(name, *settings, options=STEPPED):
    folder = f"consensus.protocol_folder={json.dumps(str(Path(__file__).parent))}"
    return main([*options, "--set", f"consensus.protocol=hidden_mistakes:{name}", folder, *settings])


@pytest.mark.validate
@pytest.mark.parametrize("broker", BROKERS, ids=lambda broker: broker.name)
@pytest.mark.ci_cases("amqtt")
def test_a_run_with_a_kill_is_stored_and_can_be_traced(broker, capsys):
    if not broker.available():
        pytest.skip(broker.hint)
    assert main([*STEPPED, "--broker", broker.name, "--time-scale", "2", "--set", RESTART]) == 0
    out, err = capsys.readouterr()
    assert re.search(rf"2 node processes handled [\d,]+ events over {broker.name}; 1 killed", out)
    assert "mqtt.time_scale has no effect with the stepped clock" in err
    result = Result.read("out")
    assert (result.engine.bus, result.engine.clock, result.invalid) == ("mqtt", "stepped", None)
    assert result.digest == simulate(load_scenario("four.toml", [RESTART])).digest
    assert main(["trace", "out"]) == 0
    assert "commit" in capsys.readouterr().out


@pytest.mark.validate
@pytest.mark.falls_behind
@pytest.mark.parametrize(
    ("name", "difference"),
    [
        ("SharedLock", r"at 6[.\d]* s, replica 1 .* restarted at 6 s, .* variable of a class"),
        ("ChangedAfterPersist", r"at 6[.\d]* s, replica 1 .* restarted at 6 s, .* changed after Persist"),
        ("SameObject", r"at 0\.\d+ s, replica \d .* in virtual time, but not on its node; .* comparing with `is`"),
    ],
)
@pytest.mark.ci_cases("SharedLock-*")
def test_the_first_difference_from_virtual_time_is_named(name, difference, capsys):
    assert run_variant(name, RESTART) == 1
    out, err = capsys.readouterr()
    assert re.search(difference, " ".join(out.split()))
    assert "scenario.toml --bus mqtt" in err
    assert Result.read("out").digest != simulate(load_scenario("out/scenario.toml")).digest, "it is the nodes' result"


@pytest.mark.validate
def test_a_signed_set_is_named(capsys):
    assert run_variant("SignedSet") == 2
    assert re.search(r"replica \d, on_message\(Seen from replica \d\) at .* sorted tuple", capsys.readouterr().err)


@pytest.mark.validate
@pytest.mark.skipif(shutil.which("ps") is None, reason="needs ps")
@pytest.mark.parametrize(
    ("accident", "code", "message"),
    [
        ("node SIGKILL", 1, "node 0 was killed by signal 9"),
        ("node SIGSTOP", 1, r"node 0 \(replicas .*\) has not answered for 12 s"),
        ("broker SIGSTOP", 1, "the broker .* has not answered for 5 s"),
        ("engine SIGINT", 130, UNFINISHED),
        ("raise", 2, r"replica 2, on_message\(.* raised KeyError: 'lost' \(.*hidden_mistakes.py:\d+"),
        ("sleep", 2, r"replica 2, on_message\(.* has not returned within 2 s"),
    ],
)
@pytest.mark.ci_cases("* SIGKILL-*", "engine *", "raise-*")
def test_an_accident_ends_the_run_and_leaves_nothing_running(accident, code, message, capsys, monkeypatch):
    monkeypatch.setenv("ACCIDENT", accident)
    monkeypatch.setenv("QUORBIT_PATIENCE_S", "2")
    if "SIGSTOP" in accident or "SIGINT" in accident:  # these strike at once, so the nodes must not be far ahead
        monkeypatch.setattr("quorbit.launch.stepped.dispatch._LEAD_EVENTS", 1)
        monkeypatch.setattr("quorbit.launch.stepped.prediction._SLICE_EVENTS", 1)
    assert run_variant("Accident") == code
    assert re.search(message, capsys.readouterr().err)
    assert living(int(Path("group").read_text())) == []
    if code != 2:
        result = Result.read("out")
        assert result.partial
        assert len(result.blocks) >= 3
        assert result.engine.peak_rss_mb > 0
        assert [check.applies for check in result.safety.checks if check.name == NAME] == [False]


@pytest.mark.validate
@pytest.mark.skipif(shutil.which("ps") is None, reason="needs ps")
def test_a_run_outlasts_a_restart_of_its_broker(monkeypatch):
    monkeypatch.setenv("ACCIDENT", "broker SIGKILL")
    assert run_variant("Accident") == 0
    assert Path("group").exists()
    assert Result.read("out").engine.frames_refused == {}


@pytest.fixture
def exchanged(monkeypatch):
    """The engine's messages to the nodes after their configuration, and the replies of each report."""
    send, take_replies, messages, reports = NodeHandle.send, NodeHandle.take_replies, [], []

    def note_message(node, message):
        messages.append(message)
        send(node, message)

    def note_report(node):
        if (replies := take_replies(node)) is not None:
            reports.append(replies)
        return replies

    monkeypatch.setattr(NodeHandle, "send", note_message)
    monkeypatch.setattr(NodeHandle, "take_replies", note_report)
    return messages, reports


@pytest.mark.validate
def test_predicted_orders_travel_in_full_batches_with_their_answers(exchanged, monkeypatch):
    monkeypatch.setattr("quorbit.launch.stepped.prediction._SLICE_EVENTS", 10)  # far less than a batch
    assert main(list(STEPPED)) == 0
    messages, reports = exchanged
    questions = [reply for replies in reports for reply in replies if isinstance(reply, Question)]
    assert {each.name for each in questions} == {"payloads", "valid"}
    assert all(each.assumed is not None for each in questions)
    assert len(msgspec.msgpack.decode(messages[0])) >= 250


@pytest.mark.validate
def test_large_messages_make_short_batches_and_reports(exchanged):
    """The receiver has a node of its own, so the senders' node gets small orders, and has large replies."""
    crash = 'fault=[{kind="crash",target="replica/3",window_s=[3.5,3.6]}]'
    assert run_variant("BulkyToLast", "duration_s=4", crash) == 0
    messages, reports = exchanged
    for sizes in ([len(each) for each in messages], [len(encode(each)) for each in reports]):
        assert sum(sizes) > 2 * BATCH_BYTES
        assert max(sizes) < BATCH_BYTES + 350_000, "at most one message beyond the limit"


def test_a_repeated_question_keeps_its_answers_in_order_until_they_fill_a_batch():
    recorder, numbers = AnswerRecorder(), count()
    ask = recorder.overhear("payloads", lambda block: next(numbers))
    order = recorder.order = NodeOrder(0, b"", is_last=False)
    block = bytes(BATCH_BYTES // 3)
    assert [ask(block) for _ in range(5)] == [0, 1, 2, 3, 4]
    assert order.answers == {Question("payloads", encode([block])).key(): [encode(0), encode(1), encode(2)]}
    assert order.size_bytes >= BATCH_BYTES


def predict_that_the_second_block_is_invalid(monkeypatch):
    """Falsify only what the nodes are sent. Virtual time goes on with the right answer, so all orders are right."""
    record = AnswerRecorder._record

    def falsify(recorder, name, arguments, answer):
        is_chosen = name == "valid" and arguments[0].height == 2
        record(recorder, name, arguments, False if is_chosen else answer)

    monkeypatch.setattr(AnswerRecorder, "_record", falsify)


@pytest.mark.validate
def test_the_engine_finds_a_wrong_answer_and_begins_again(monkeypatch, capsys):
    predict_that_the_second_block_is_invalid(monkeypatch)
    assert main([*STEPPED, "--set", "duration_s=2"]) == 1
    assert re.search("another answer to `valid` during message .*; beginning again", capsys.readouterr().err)
    assert Result.read("out").digest == simulate(load_scenario("out/scenario.toml")).digest


@pytest.mark.validate
def test_a_node_that_dies_of_a_wrong_answer_to_its_only_order_is_not_blamed(monkeypatch):
    predict_that_the_second_block_is_invalid(monkeypatch)
    monkeypatch.setattr("quorbit.launch.stepped.dispatch._LEAD_EVENTS", 1)
    monkeypatch.setattr("quorbit.launch.stepped.prediction._SLICE_EVENTS", 1)
    monkeypatch.setattr("quorbit.launch.stepped.dispatch.BATCH_BYTES", 1)
    assert run_variant("DiesOfAnswer", "duration_s=2", "committee.0.count=2") == 1
    assert Path("died").exists()
    result = Result.read("out")
    assert (result.partial, result.engine.failure) == (False, None)


@pytest.mark.validate
@pytest.mark.parametrize(
    ("name", "difference"),
    [
        ("SkipsOnce", r"first attempt on nodes.* replica \d proposes .* in virtual time, but not on its node"),
        ("DiesOnce", rf"first attempt on nodes.* node 0 was killed by signal {signal.SIGUSR1:d}"),
    ],
)
def test_a_difference_of_the_first_attempt_alone_fails_the_check(name, difference, capsys):
    assert run_variant(name, "duration_s=4") == 1
    out, err = capsys.readouterr()
    assert re.search(difference, " ".join(out.split()))
    assert "beginning again" in err
    assert "first attempt, node 0: only this time" in err
    assert Result.read("out").digest == simulate(load_scenario("out/scenario.toml")).digest


@pytest.mark.validate
def test_a_node_that_the_machine_kills_is_no_difference(capsys):
    assert run_variant("KilledOnce", "duration_s=2") == 0
    assert "node 0 was killed by signal 9, not by the scenario; beginning again" in capsys.readouterr().err
    assert Result.read("out").digest == simulate(load_scenario("out/scenario.toml")).digest


@pytest.mark.validate
def test_a_timer_that_only_nodes_have_is_named_although_it_does_nothing(capsys):
    assert run_variant("IdleTimer", "duration_s=2") == 1
    assert "the nodes get the timer 'extra' of replica 0 at 1 s" in " ".join(capsys.readouterr().out.split())


@pytest.mark.validate
@pytest.mark.falls_behind
def test_a_node_that_dies_of_an_order_which_the_engine_never_gives_is_not_blamed(capsys):
    assert run_variant("DiesOfPrediction", "duration_s=2") == 1
    assert "in virtual time, but not on its node" in " ".join(capsys.readouterr().out.split())
    assert Path("died").exists()
    result = Result.read("out")
    assert (result.partial, result.engine.failure) == (False, None)


@pytest.mark.validate
def test_ctrl_c_during_the_comparison_is_no_pass(monkeypatch, capsys):
    """The nodes finish while the run in virtual time has not, because they no longer wait for its predictions."""
    advance = VirtualRun.advance

    def press_ctrl_c(virtual):
        if "beginning again" in capsys.readouterr().err:
            signal.raise_signal(signal.SIGINT)
        return advance(virtual)

    monkeypatch.setattr("quorbit.launch.stepped.dispatch._LEAD_EVENTS", 1)
    monkeypatch.setattr(VirtualRun, "advance", press_ctrl_c)
    assert run_variant("IdleTimer", "duration_s=30") == 130
    result = Result.read("out")
    assert result.engine.virtual_s == 30
    assert not result.ok


@pytest.mark.validate
@pytest.mark.parametrize("clock", ["stepped", "model"])
def test_what_a_protocol_prints_on_a_node_is_shown(clock, capsys):
    run_variant("Prints", "duration_s=1", options=(*ON_NODES, "--clock", clock))
    assert capsys.readouterr().err.count("node 0: replica 2 starts on a node\n") == 1


@pytest.mark.validate
def test_a_replica_program_runs_in_the_nodes(tmp_path):
    scenario = small_scenario(tmp_path)
    assert simulate_stepped(build_world(scenario), Options(processes=1)).digest == simulate(scenario).digest


@pytest.mark.validate
def test_a_scenario_that_real_time_refuses_runs_on_the_default_clock(capsys):
    shreds = ("--set", "network.dissemination=shreds", "duration_s=2")
    for options in (("--clock", "model"), ("--time-scale", "1"), ("--by-hand", "1")):
        assert main([*ON_NODES, *options, *shreds]) == 2
        assert "use --clock stepped" in capsys.readouterr().err
    assert main([*ON_NODES, *shreds]) == 0
    assert "--clock wall" not in capsys.readouterr().out
    assert Result.read("out").scenario.mqtt.clock == "stepped"


@pytest.mark.parametrize(("scale", "suggested"), [("37", False), ("38", True)])
def test_a_run_of_over_five_minutes_suggests_stepping(scale, suggested, capsys, monkeypatch):
    def refuse(*_):
        raise LaunchError("not started")

    monkeypatch.setattr("quorbit.launch.launcher.scratch_folder", refuse)
    assert main([*ON_NODES, "--time-scale", scale]) == 1
    assert ("--clock stepped skips idle time" in capsys.readouterr().err) == suggested


@pytest.mark.validate
def test_an_invalid_run_suggests_stepping(capsys):
    assert main([*ON_NODES, "--clock", "model", "--set", "duration_s=1", "mqtt.lateness_budget_ms=0.000001"]) != 0
    printed = capsys.readouterr()
    assert "with --clock stepped, no message is late" in printed.err
    assert (printed.out + printed.err).count("(mqtt.lateness_budget_ms)") == 1


def test_the_log_of_actions_survives_a_disk_that_is_full_for_a_while(tmp_path, monkeypatch):
    def write(descriptor, data, offset, really=os.pwrite):
        if next(attempts) % 3:
            raise OSError("no space")
        return really(descriptor, data[:1001], offset)

    attempts, actions = count(), [Action((i, 0), i, 1, "x" * 500) for i in range(400)]
    monkeypatch.setattr(os, "pwrite", write)
    with (tmp_path / "log").open("w+b") as file:
        log = ActionLog(file)
        for action in actions:
            log.add(action)
        assert list(log.read(400)) == actions
    assert (tmp_path / "log").stat().st_size > 50_000


def test_what_needs_real_time_refuses_the_stepped_clock(capsys):
    assert main([*STEPPED, "--by-hand", "1"]) == 2
    assert "started by hand run in real time" in capsys.readouterr().err
    with pytest.raises(ScenarioError, match="a served chain answers its clients in real time"):
        check_for_nodes(load_scenario("ledger", ["mqtt.clock=stepped"]), served=True)


def test_a_session_joins_pieces_and_refuses_all_but_its_peers_new_frames():
    key, message = SigningKey.generate(), bytes(PIECE_BYTES) + b"end"

    def frames(signer=key, incarnation=7, to=0):
        sent = []
        session = Session("run", LAUNCHER, to, incarnation, signer, sent.append)
        session.greet(RetainedRequest({}))
        session.send(message)
        return sent[1:]

    node = Session("run", 0, LAUNCHER, 7, SigningKey.generate(), print)
    first, second = frames()
    node.accept(first, key.public)
    for frame, reason in (
        (first, Refusal.REPLAYED),
        (frames(incarnation=6)[1], Refusal.REPLAYED),
        (frames(signer=SigningKey.generate())[1], Refusal.BAD_SIGNATURE),
        (frames(to=1)[1], Refusal.MISADDRESSED),
    ):
        with pytest.raises(Refused, match=reason.value):
            node.accept(frame, key.public)
    node.accept(second, key.public)
    assert list(node.inbox) == [message]


def test_a_repeated_message_fills_the_gaps_and_arrives_once():
    key, message, frames = SigningKey.generate(), bytes(range(30)), []
    engine = Session("run", LAUNCHER, 0, 7, key, frames.append)
    engine.piece_bytes = 10
    engine.greet(RetainedRequest({}))
    engine.send(message)
    node = Session("run", 0, LAUNCHER, 7, SigningKey.generate(), print)
    for frame in (frames[1], frames[3]):  # the second piece is lost
        node.accept(frame, key.public)
    for asked_again in (False, True):
        frames.clear()
        engine.repeat()
        for frame in frames:
            node.accept(frame, key.public)
        assert (list(node.inbox), node.asked_again) == ([message], asked_again)


@pytest.mark.validate
def test_a_greeting_opens_only_one_session(monkeypatch):
    open_session, refusals = NodePool._open_session, []

    def open_twice(*arguments):
        session = open_session(*arguments)
        with pytest.raises(Refused) as refused:
            open_session(*arguments)
        refusals.append(refused.value.reason)
        return session

    monkeypatch.setattr(NodePool, "_open_session", open_twice)
    assert main([*STEPPED, "--set", "duration_s=1"]) == 0
    assert refusals == [Refusal.REPLAYED]


@pytest.mark.validate
def test_different_digests_fail_the_run_although_the_replicas_act_alike(monkeypatch, capsys):
    salts = [b"one", b"other"]

    def with_own_digest(*arguments, **options):
        machine = assemble(*arguments, **options)
        machine.watch.digest.add(salts.pop())
        return machine

    monkeypatch.setattr("quorbit.launch.stepped.run.assemble", with_own_digest)
    assert main([*STEPPED, "--set", "duration_s=1"]) == 1
    assert "the digests differ" in " ".join(capsys.readouterr().out.split())
