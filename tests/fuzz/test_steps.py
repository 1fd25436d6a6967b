"""Step schedules: correct protocols pass, broken ones fail, and a failure becomes a short script."""

import json
import os
import random
import subprocess
import sys
from copy import replace
from itertools import islice
from pathlib import Path

import pytest

from quorbit.cli import main
from quorbit.consensus.protocols.hotstuff2 import HotStuff2
from quorbit.consensus.protocols.jolteon import Jolteon
from quorbit.consensus.protocols.pbft import Pbft, PrePrepare, StableCheckpoint
from quorbit.consensus.protocols.tendermint import Tendermint
from quorbit.fuzz.campaign import TASK_SHARES, Campaign, _interleave_tasks
from quorbit.fuzz.steps.mutations import draw_changes, mutate
from quorbit.fuzz.steps.replay import describe, replay, shrink_script
from quorbit.fuzz.steps.run import Run
from quorbit.fuzz.steps.scheduler import REBOOT_EVERY, Ambush, Bluff, Reboot, Scheduler, draw_script, play_steps
from quorbit.fuzz.steps.script import Script, Step, format_script, read_script
from quorbit.node.protocol_registry import PROTOCOLS
from quorbit.protocol import GENESIS, Block, Payload, Persist, QuorumCertificate, Vote
from tests.cases import RUNS, SEED
from tests.mutants import certificate_rules

MUTANTS = "tests.fuzz.mutants"
ALL = [*PROTOCOLS, "quorbit.starter.my_protocol:MyProtocol"]
FIRST = Block(GENESIS.id, 1, 3, 0, Payload(0, 2, 2))
SECOND = Block(FIRST.id, 2, 3, 0, Payload(2, 1, 1))


class GulliblePbft(Pbft):
    """Moves to the view of any proposal, and stays there."""

    def on_message(self, sender, message):
        if type(message) is PrePrepare and message.view > self.view + 100:
            self.view, self.changing = message.view, True
        super().on_message(sender, message)


class LateJolteon(Jolteon):
    """Persists after it has sent."""

    def _drain(self):
        return sorted(super()._drain(), key=lambda effect: type(effect) is Persist)


class HotStuff2ForgetsItsLock(HotStuff2):
    def _recall(self, promise):
        super()._recall(replace(promise, locked=0))


class TendermintForgetsItsLock(Tendermint):
    def _recover_promise(self, recovered):
        again, self.locked = super()._recover_promise(recovered), None
        return again


def script(protocol, steps, **settings):
    return Script(protocol=protocol, replicas=4, steps=tuple(map(Step.parse, steps)), **settings)


@pytest.mark.quick_cases(6)
@pytest.mark.parametrize("protocol", ALL)
def test_a_correct_protocol_passes_and_recovers(protocol):
    results = play_steps(protocol, 1, 0, 2)
    assert (results.schedules, results.failures) == (2, {})
    assert results.features["recoveries"]


@pytest.mark.validate
@pytest.mark.parametrize("protocol", ALL)
@pytest.mark.seeded
@pytest.mark.ci_cases(
    "pbft", "hotstuff2", "tendermint", "simplex", "alpenglow", "mysticeti", "raft", "longest_chain", "*MyProtocol"
)
def test_no_step_schedule_breaks_a_protocol(protocol):
    results = play_steps(protocol, SEED, 0, RUNS)
    assert not results.failures, f"repeat with: quorbit fuzz {protocol} --seed {SEED} --steps {RUNS} --twins 0"
    # Gasper's first commit takes four epochs, so it comes in the recovery and not during the steps.
    wanted = ("restarts", "recoveries") if protocol == "gasper" else ("commits", "restarts", "recoveries")
    assert min(results.features[name] for name in wanted) > RUNS / 10


@pytest.mark.validate
def test_schedules_are_the_same_in_any_process():
    code = "from quorbit.fuzz.steps.scheduler import play_steps as p; r = p('monadbft', 4, 0, 12); print(r.events)"
    other = subprocess.check_output([sys.executable, "-c", code], env=os.environ | {"PYTHONHASHSEED": "77"})
    assert int(other) == play_steps("monadbft", 4, 0, 12).events


@pytest.mark.parametrize("kind", [Scheduler, Ambush, Bluff, Reboot])
@pytest.mark.parametrize("seed", range(4))
def test_the_script_of_a_run_repeats_it_from_its_file(seed, kind, tmp_path):
    rng = random.Random(seed)
    run = Run(draw_script(rng, "tendermint", ambush=kind is not Scheduler))
    scheduler = kind(run, rng)
    trial = run.play(scheduler)
    (tmp_path / "run.steps.toml").write_text(format_script(replace(run.script, steps=tuple(scheduler.steps)), "a\nb"))
    assert replay(read_script(tmp_path / "run.steps.toml")) == trial


@pytest.mark.parametrize(
    ("field", "change", "expected"),
    [
        ("block.height", "+4000", PrePrepare(3, replace(SECOND, height=4002))),
        ("view", "-1", PrePrepare(2, SECOND)),
        ("*view", "+4", PrePrepare(7, replace(SECOND, view=7))),
        ("block", "other 0", PrePrepare(3, FIRST)),
        ("block.height", "other 5", PrePrepare(3, replace(SECOND, height=1))),
        ("block", "shorter", PrePrepare(3, replace(SECOND, payload=Payload(2, 0, 0)))),
        ("", "", PrePrepare(3, SECOND)),
        ("view", "other 0", None),
        ("view", "flip", None),
        ("colour", "+1", None),
    ],
)
def test_one_field_changes(field, change, expected):
    message = PrePrepare(3, SECOND, signature=b"old")
    assert mutate(message, field, change, [PrePrepare(3, FIRST), message]) == expected


def test_signers_and_signatures_change_together():
    proof = StableCheckpoint(QuorumCertificate(1, (0, 1, 2), (b"a", b"b", b"c"), "commit", 1, FIRST.id))
    shorter, repeated = (mutate(proof, "committed", change, []).committed for change in ("shorter", "repeated"))
    assert (shorter.signers, shorter.signatures) == ((0, 1), (b"a", b"b"))
    assert (repeated.signers, repeated.signatures) == ((0, 1, 0), (b"a", b"b", b"a"))


def test_every_field_is_drawn():
    changes = draw_changes(random.Random(1), Vote("commit", 1, 2, FIRST.id), 4)
    assert sorted(field.removeprefix("*") for field, _ in changes) == ["block", "height", "phase", "view"]


def test_the_signatures_of_others_cannot_be_forged():
    steps = [f"deliver proposal from 1 to {to}" for to in (0, 2, 3)]
    steps += [f"deliver vote from {sender} to 2" for sender in (0, 1, 3)]
    run = Run(script("jolteon", steps, byzantine=2))
    run.play(run.script.steps)
    assert run.known[2, "proposal"][-1].justify.signers
    assert run.forge(Step.parse("forge proposal from 2 to 0 with block.height +1")).sender == 2
    assert run.forge(Step.parse("forge proposal from 2 to 0 with justify.view +1")) is None


def test_a_forged_field_stops_a_protocol_that_believes_it():
    steps = ["forge pre_prepare from 0 to 1 with view +4000", "stop 0"]
    assert not replay(script("pbft", steps, byzantine=0)).failed
    padded = script(f"{__name__}:GulliblePbft", ["fire 2", steps[0], "restart 3", "fire 3", steps[1]], byzantine=0)
    shrunk, trial = shrink_script(padded, "recovery")
    assert [*map(str, shrunk.steps)] == steps
    assert trial.sentences == ("recovery: replicas 1, 2, 3 commit no new blocks, although the network is fair",)
    lines = describe(shrunk)[0].lines
    assert "replica 1: hears that 0 (forged) proposes" in "\n".join(map(str, lines))
    assert lines[-1].text == f"FAILED after waiting until now: {trial.sentences[0]}"


def test_a_lasting_change_applies_to_later_messages():
    steps = ["corrupt pre_prepare from 0 to 1 with view +4000", "deliver pre_prepare from 0 to 1", "stop 0"]
    assert replay(script(f"{__name__}:GulliblePbft", steps, byzantine=0)).failed == ("recovery",)


def test_a_crash_right_after_sending_shows_a_promise_that_is_persisted_late():
    steps = ["crash 0", "deliver proposal from 1 to 0", "forge proposal from 1 to 0 with block shorter"]
    assert not replay(script("jolteon", steps, byzantine=1)).failed
    assert replay(script(f"{__name__}:LateJolteon", steps, byzantine=1)).failed == ("no double vote",)


def test_the_event_that_breaks_safety_is_marked():
    steps = ["crash 0", "deliver proposal from 1 to 0", "forge proposal from 1 to 0 with block shorter", "fire 2"]
    *_, event, mark = describe(script(f"{__name__}:LateJolteon", steps, byzantine=1))[0].lines
    assert event.text.startswith("replica 0: hears that 1 (forged) proposes")
    assert mark.text.startswith("FAILED in the event above: no double vote")


@pytest.mark.parametrize(("writes", "blocks"), [(0, 1), (100, 2)])
def test_a_leader_that_rewinds_proposes_a_second_block(writes, blocks):
    run = Run(script("jolteon", [f"rewind 1 by {writes}"], byzantine=1))
    assert not run.play(run.script.steps).failed
    assert len(run.progress.old) == blocks


@pytest.mark.validate
def test_a_lane_that_keeps_opening_gaps_at_its_top_does_not_starve_its_lowest_gap():
    steps = ["deliver car from 2 to 3", "rewind 3 by 2", "deliver acknowledge from 3 to 2", "deliver car from 2 to 3"]
    steps += ["fire 3", "deliver fetchbatches from 3 to 2", "corrupt batches from 3 to 0 with blocks.0 other 0"]
    trial = replay(script("autobahn", steps, byzantine=3, behaviours=("equivocate",), seed=260))
    assert not trial.failed
    assert "recoveries" in trial.features


@pytest.mark.validate
@pytest.mark.parametrize(
    ("protocol", "check"),
    [
        (f"{__name__}:GulliblePbft", "recovery"),
        (f"{MUTANTS}:CredulousRaft", "elections"),
        (f"{MUTANTS}:WaveringRaft", "elections"),
        (f"{MUTANTS}:ForgetfulPbft", "agreement"),
        (f"{MUTANTS}:LocklessTendermint", "agreement"),
    ],
)
def test_random_schedules_find_a_broken_rule(protocol, check):
    ((_, trial),) = play_steps(protocol, 1, 0, 1000).failures.values()
    assert check in trial.failed


@pytest.mark.validate
@pytest.mark.parametrize("mutant", [HotStuff2ForgetsItsLock, TendermintForgetsItsLock])
def test_restarts_right_after_votes_find_a_forgotten_lock(mutant):
    reboots = range(REBOOT_EVERY - 1, 1000, REBOOT_EVERY)
    results = (play_steps(f"{__name__}:{mutant.__name__}", 1, number, number + 1) for number in reboots)
    found, trial = next(failure for each in results for failure in each.failures.values())
    assert "agreement" in trial.failed
    assert not replay(replace(found, protocol=mutant.facts.name)).failed


def test_a_reboot_restarts_a_replica_in_the_step_after_its_vote():
    rng = random.Random(1)
    run = Run(script("tendermint", []))
    scheduler, restarts = Reboot(run, rng), []
    scheduler._draw_triggers(1)

    def steps():
        voters = []
        for step in scheduler:
            if voters and voters[0] != scheduler._spared and not run.progress.height:
                restarts.append(step == Step("restart", voters[0]))
            before = len(run.votes)
            yield step
            voters = [voter for voter, _ in islice(run.votes, before, None) if step.verb != "restart"]

    run.play(steps())
    assert set(restarts) == {True}


@pytest.mark.validate
def test_random_schedules_find_a_vote_that_is_sent_before_it_is_persisted():
    # The default seed finds it too, but takes some hundred schedules.
    protocol = "tests.mutants.blind_trial:AutobahnConfirmsBeforePersisting"
    ((_, trial),) = play_steps(protocol, 4, 0, 1000).failures.values()
    assert "agreement" in trial.failed


@pytest.mark.validate
@pytest.mark.parametrize("mutant", certificate_rules.KNOWN + certificate_rules.HELD_OUT)
@pytest.mark.ci_cases("AutobahnDecides*", "Pbft*", "Tendermint*", "Jolteon*")
def test_a_wrong_size_or_phase_of_a_certificate_is_found(mutant):
    ((found, trial),) = play_steps(f"{mutant.__module__}:{mutant.__name__}", 2, 0, 300).failures.values()
    assert {"agreement", "certificate soundness"} & set(trial.failed)
    assert not replay(replace(found, protocol=mutant.facts.name)).failed


@pytest.mark.parametrize(
    ("protocol", "height"), [("pbft", 0), (f"{certificate_rules.__name__}:PbftTakesPreparedAsCommitted", 1)]
)
def test_a_certificate_of_true_votes_goes_into_a_message_that_was_never_sent(protocol, height):
    steps = ["deliver pre_prepare from 0 to 1", "certify StableCheckpoint.committed from 1 to 1", "fire 1"]
    run = Run(script(protocol, steps, byzantine=3))

    def take_steps():
        yield from run.script.steps
        assert ("forgeries" in run.features, run.progress.height) == (True, height)

    run.play(take_steps())


def test_fuzz_writes_a_script_that_run_and_trace_play(tmp_path, capsys):
    assert main(["fuzz", f"{MUTANTS}:ForgetfulRaft", "--runs", "1", "--out", str(tmp_path), "--json"]) == 1
    report = json.loads(capsys.readouterr().out)
    file = report["failure"]["scenario"]
    assert report["steps"]["schedules"] > report["failure"]["number"]
    assert len(read_script(Path(file)).steps) <= 10
    assert main(["run", file, "--json"]) == 1
    assert json.loads(capsys.readouterr().out)["checks"] == report["failure"]["checks"]
    assert main(["trace", file]) == 0
    assert "replica 1: start -> enter term 1, propose" in capsys.readouterr().out
    Path(file).write_text(Path(file).read_text().replace(f"{MUTANTS}:ForgetfulRaft", "raft"))
    assert main(["run", file]) == 0


@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        ('steps = ["jump 1"]', '"jump 1" is not a step'),
        ('steps = ["fire 4"]', "there is no replica 4"),
        ('steps = ["forge vote from 0 to 1 with view +1"]', "need a Byzantine replica"),
        ('steps = ["echo vote from 0 to 1"]', "need a Byzantine replica"),
        ('steps = ["certify StableCheckpoint.committed from 0 to 1"]', "need a Byzantine replica"),
        ('byzantine = 0\nsteps = ["certify Vote.block from 2 to 1"]', "the protocol has ViewChange.committed"),
        ('steps = ["stop 1", "stop 2"]', "at most one replica"),
        ('byzantine = 0\nsteps = ["rewind 1 by 2"]', "only the Byzantine replica can rewind"),
        ('byzantine = 0\nbehaviours = ["rude"]', '"rude" is not allowed'),
        ("parameters = { window = 0 }", "`window`"),
        ("colour = 1", "colour"),
        ("steps = [", "wrong.steps.toml"),
    ],
)
def test_a_wrong_script_is_one_sentence(text, sentence, tmp_path, capsys):
    (tmp_path / "wrong.steps.toml").write_text(f'protocol = "pbft"\nreplicas = 4\n{text}\n')
    assert main(["trace", str(tmp_path / "wrong.steps.toml")]) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert sentence in line


@pytest.mark.parametrize(("runs", "steps"), [(None, None), (150, 3000)])
def test_every_strategy_but_the_enumeration_has_a_task_at_the_start(runs, steps):
    tasks = _interleave_tasks(Campaign("pbft", 1), 2600, runs, steps)
    assert {next(tasks).kind for _ in range(len(TASK_SHARES) - 1)} == TASK_SHARES.keys() - {"twins"}
    assert any(task.kind == "twins" for task in islice(tasks, 2000))


def test_the_default_campaign_has_one_batch_of_the_search_and_ends_with_the_enumeration():
    tasks = [*_interleave_tasks(Campaign("pbft", 1), 2600, 150, 3000)]
    assert [task.arguments for task in tasks if task.kind == "search"] == [("pbft", 1, 0, 50)]
    kinds = [task.kind for task in tasks]
    assert set(kinds[kinds.index("twins") :]) == {"twins"}


@pytest.mark.parametrize(("verb", "views"), [("duplicate", {1}), ("echo", {1, 2})])
def test_an_echo_counts_as_the_vote_of_the_byzantine_replica(verb, views):
    steps = ["deliver proposal from 1 to 2", f"{verb} vote from 1 to 2", "deliver vote from 1 to 2"]
    run = Run(script("jolteon", steps, byzantine=3))

    def take_steps():
        yield from run.script.steps
        assert run.progress.views == views

    assert not run.play(take_steps()).failed


def test_a_lead_step_gives_away_one_turn():
    votes = ["deliver proposal from 1 to 0", "deliver vote from 0 to 2", "deliver vote from 1 to 2"]
    run = Run(script("jolteon", ["lead 0", "deliver proposal from 1 to 2", *votes]))
    assert not run.play(run.script.steps).failed
    assert [run.leader(run.committee, view) for view in range(1, 6)] == [1, 2, 0, 0, 1]


def test_a_proposal_that_leaves_its_leader_only_inside_a_timeout_is_valid(monkeypatch):
    monkeypatch.delattr(
        "quorbit.consensus.byzantine.withholding.SilentLeader.receive"
    )  # so that it keeps its own block
    run = Run(script("monadbft", [], byzantine=1, behaviours=("silent_leader",)))
    trial = run.play([Step("fire", 1)])
    (hidden,) = run.progress.old
    (validity,) = (check for check in run.checks if check.name == "validity")
    assert not trial.failed
    assert validity._signed[hidden]


@pytest.mark.validate
def test_a_handler_that_does_not_return_is_marked_as_overdue(monkeypatch):
    monkeypatch.setenv("QUORBIT_PATIENCE_S", "0.3")
    assert replay(script("tests.fuzz.mutants:EndlessHotStuff", [])).overdue
