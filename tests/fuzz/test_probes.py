"""The probes pass on correct protocols, find the mistakes that they are for, and end a campaign at once."""

import json
import time
from copy import replace
from ctypes import c_bool
from itertools import count

import pytest

from quorbit.cli import main
from quorbit.consensus.protocols.jolteon import Jolteon
from quorbit.consensus.protocols.longest_chain import LongestChain
from quorbit.consensus.protocols.pbft import Pbft
from quorbit.fuzz import campaign as campaigns
from quorbit.fuzz.cancellation import cancel_on, until_cancelled
from quorbit.fuzz.steps.probes import GAP, LATER_VIEW, NO_QUORUM, RIVAL, SHORT_CERTIFICATE, play_probes
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from quorbit.protocol import Adopted, Persist, Tally
from quorbit.starter.my_protocol import MyProtocol
from tests.cases import quickly


class ForgetsItsVote(MyProtocol):
    def on_start(self, recovered):
        super().on_start({key: value for key, value in recovered.items() if key != "voted"})


class PersistsAfterSending(MyProtocol):
    def _drain(self):
        return sorted(super()._drain(), key=lambda effect: type(effect) is Persist)


class MinesOnHeaders(LongestChain):
    def _on_mined(self, sender, message):
        super()._on_mined(sender, message)
        if message.block.height > self.tip.height:
            self.tip = message.block
            self.emit(Adopted(message.block))


class QuorumOfTwoFPlusOne(MyProtocol):
    """Commits on 2f + 1 votes where those are fewer than a quorum."""

    def __init__(self, seat):
        super().__init__(seat)
        self.few_votes = Tally(2 * seat.committee.f + 1)

    def on_vote(self, sender, vote):
        super().on_vote(sender, vote)
        if self.committee.n % 3 != 1 and self.few_votes.add(sender, vote):
            self.commit(self.tree.get(vote.block, vote.height))


class FollowsOneTimeout(Jolteon):
    """Leaves its view if a single replica has timed out in one of the next few."""

    def _on_timeout(self, sender, timeout):
        super()._on_timeout(sender, timeout)
        if self.view < timeout.view < self.view + 10:
            self._enter(timeout.view)


class JoinsTheHighestView(Pbft):
    """Joins the highest of the views that f + 1 replicas ask for, instead of the lowest."""

    def _on_view_change(self, sender, change):
        ahead = [each.view for each in (self._changes | {sender: change}).values() if each.view > self.view]
        if len(ahead) > self.committee.f:
            self._ask_for(max(ahead))
        super()._on_view_change(sender, change)


class TrustsPreparedCertificates(Pbft):
    """Checks the proof of commit in a view change, but not the certificates in its list of prepared blocks."""

    def _sound(self, change):
        return super()._sound(replace(change, prepared=()))


@pytest.mark.parametrize("protocol", quickly(BUILT_IN, lambda name: name == "simplex"))
def test_a_correct_protocol_meets_each_situation_that_applies_and_passes(protocol):
    facts, results = load_protocol(protocol).facts, play_probes(protocol)
    assert not results.failures
    assert results.features[GAP]
    assert bool(results.features[RIVAL]) != (facts.crashes_only or facts.reverts)
    assert bool(results.features[NO_QUORUM]) != facts.reverts
    assert bool(results.features[LATER_VIEW]) != (facts.crashes_only or facts.reverts)
    has_certificates = not (facts.crashes_only or facts.forks or protocol in ("mysticeti", "mahi_mahi"))
    assert bool(results.features[SHORT_CERTIFICATE]) == has_certificates


@pytest.mark.parametrize(
    ("mutant", "check"),
    [
        (ForgetsItsVote, "no double vote"),
        (PersistsAfterSending, "no double vote"),
        (MinesOnHeaders, "ancestors"),
        (QuorumOfTwoFPlusOne, "quorum"),
        (FollowsOneTimeout, "later views"),
        (JoinsTheHighestView, "later views"),
        (TrustsPreparedCertificates, "certificate soundness"),
    ],
)
@pytest.mark.validate
def test_a_probe_finds_its_mistake_first_and_its_file_repeats_it(mutant, check, tmp_path, capsys):
    assert main(["fuzz", f"{__name__}:{mutant.__name__}", "--json", "--out", str(tmp_path)]) == 1
    failure = json.loads(capsys.readouterr().out)["failure"]
    assert "-probe-" in failure["scenario"]
    assert failure["checks"] == [check]
    assert main(["run", failure["scenario"]]) == 1
    subject = "a certificate" if check == "certificate soundness" else "replica"
    assert f"{check}: {subject}" in " ".join(capsys.readouterr().out.split())


@pytest.mark.parametrize(
    ("protocol", "keys", "sentence"),
    [
        ("pbft", "absent = [3]", "fewer than the quorum of 3"),
        ("pbft", "absent = [0, 1, 2, 3]", "at least one replica"),
        ("pbft", "absent = [3, 4]", "there is no replica 4"),
        ("pbft", "absent = [2, 3]\nbyzantine = 0", "cannot be combined"),
        ("longest_chain", "absent = [2, 3]", "needs a protocol with one quorum"),
    ],
)
def test_mistakes_in_absent(protocol, keys, sentence, tmp_path, capsys):
    file = tmp_path / "wrong.steps.toml"
    file.write_text(f'protocol = "{protocol}"\nreplicas = 4\n{keys}\n')
    assert main(["run", str(file)]) == 2
    assert sentence in capsys.readouterr().err


@pytest.mark.parametrize(
    ("keys", "sentence"),
    [
        ('byzantine = 0\nsteps = ["postdate prepare from 0 to 1"]', "must raise a view"),
        ('byzantine = 0\nsteps = ["postdate prepare from 0 to 1 with view +0"]', "must raise a view"),
        ('byzantine = 0\nsteps = ["postdate prepare from 0 to 1 with view other 1"]', "must raise a view"),
        ('byzantine = 0\nsteps = ["postdate prepare from 2 to 1 with view +4"]', "only the Byzantine replica's"),
        ('steps = ["postdate prepare from 0 to 1 with view +4"]', "need a Byzantine replica"),
    ],
)
def test_mistakes_in_postdate(keys, sentence, tmp_path, capsys):
    file = tmp_path / "wrong.steps.toml"
    file.write_text(f'protocol = "pbft"\nreplicas = 4\n{keys}\n')
    assert main(["run", str(file)]) == 2
    assert sentence in capsys.readouterr().err


@pytest.mark.validate
@pytest.mark.parametrize("mutant", [FollowsOneTimeout, JoinsTheHighestView, TrustsPreparedCertificates])
def test_the_probes_alone_find_forged_views_and_certificates(mutant):
    assert play_probes(f"{__name__}:{mutant.__name__}").failures


def endless_batch():
    for _ in until_cancelled(count()):
        time.sleep(0.01)


@pytest.mark.validate
def test_a_failure_does_not_wait_for_long_batches(monkeypatch):
    def tasks(campaign, *_):
        endless = campaigns.Task("search", campaign.search.add, endless_batch, ())
        failing = campaigns.Task("steps", campaign.steps.add, play_probes, (f"{__name__}:ForgetsItsVote",))
        return [endless, failing, endless, endless]

    monkeypatch.setattr(campaigns, "_interleave_tasks", tasks)
    assert campaigns.run_campaign("pbft", seed=1, runs=1, processes=2).first_task == 1


@pytest.mark.validate
def test_a_cancelled_batch_starts_no_further_run(monkeypatch):
    monkeypatch.setattr("quorbit.fuzz.cancellation._flags", [])
    flag, runs = c_bool(), until_cancelled(range(3))
    cancel_on(flag)
    assert next(runs) == 0
    flag.value = True
    assert list(runs) == []
