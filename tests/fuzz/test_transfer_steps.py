"""The fuzzer's step that makes Raft's leader hand over."""

import pytest

from quorbit.consensus.protocols.raft import Raft, TimeoutNow, TransferVote
from quorbit.fuzz.steps.cluster import can_transfer, check_script
from quorbit.fuzz.steps.replay import describe
from quorbit.fuzz.steps.scheduler import play_steps
from quorbit.fuzz.steps.script import Script, Step


class Anointed(Raft):
    """Takes the leader's request for an election."""

    def on_message(self, sender, message):
        if type(message) is TimeoutNow and message.view == self.view:
            self._enter(self.view + 1)
            self._lead()
        else:
            super().on_message(sender, message)


class Older(Raft):
    messages = tuple(each for each in Raft.messages if each not in (TimeoutNow, TransferVote))


def test_a_script_hands_over():
    texts = ["deliver append_entries from 1 to 2", "transfer from 1 to 2", "deliver acknowledge from 2 to 1"]
    steps = tuple(map(Step.parse, texts))
    assert [*map(str, steps)] == texts
    excerpt, trial = describe(Script(protocol="raft", replicas=3, steps=steps, in_transit="delivered"))
    assert not trial.failed
    assert "recoveries" in trial.features
    assert any(line.text.startswith("replica 2") and "transfer request" in line.text for line in excerpt.lines)


def test_only_protocols_with_the_transfer_get_the_step():
    assert [can_transfer(each) for each in (Raft, Anointed, Older)] == [True, True, False]
    with pytest.raises(ValueError, match="only Raft and its variants"):
        check_script(Script(protocol="pbft", replicas=4, steps=(Step.parse("transfer from 0 to 1"),)))


@pytest.mark.validate
def test_random_schedules_find_a_transfer_without_an_election():
    ((_, trial),) = play_steps(f"{__name__}:Anointed", 1, 0, 1000).failures.values()
    assert "elections" in trial.failed
