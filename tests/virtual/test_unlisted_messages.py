"""A protocol that sends a type which it has not listed gets an error that names it, also from inside a wrapper."""

from copy import replace
from typing import Annotated, Union

import pytest

from quorbit import ProtocolError, simulate
from quorbit.consensus.protocols.raft import Behind, Raft
from quorbit.protocol import Group, Replica, Within
from tests.ideal import make_scenario

WITHOUT_BEHIND = tuple(kind for kind in Raft.messages if kind is not Behind)
LOSSY = {
    "duration_s": 2,
    "consensus": {"protocol": "raft", "delta_ms": 30},
    "committee": [{"on": "laboratory", "count": 3}],
    "network": {"model": "fixed", "delay_ms": 20, "loss": 0.3},
    "expect": {"progress": False},
}
"""A follower sends `Behind` only after a loss, so it is never the first message of a run."""
PLAIN_AND_WRAPPED = pytest.mark.parametrize("more", [{}, {"follower": [{"on": "laboratory", "count": 1}]}])
"""With a follower, hosts wrap each message with its epoch."""


def group_of_raft(listed):
    class Said(Within[Union[listed]], frozen=True, array_like=True, tag=True):  # noqa: UP007
        pass

    class Outer(Replica):
        facts = replace(Raft.facts, name="outer", shape=None, final_phase=None)
        Parameters = Raft.Parameters
        messages = (Said,)

        def on_start(self, recovered):
            self.group = Group(Raft, range(3), b"all", self._seat, lambda *fields: Said(b"all", *fields))
            self.emit(*self.group.start(recovered, self.now_ns))

        def on_message(self, sender, message):
            self.emit(*self.group.receive(sender, message, self.now_ns))

        def on_timer(self, timer):
            self.emit(*self.group.fire(timer, self.now_ns))

    return Outer


@PLAIN_AND_WRAPPED
def test_a_variant_may_send_only_what_it_lists(more):
    class Listing(Raft):
        messages = WITHOUT_BEHIND

    with pytest.raises(ProtocolError, match=r"raft\.Behind is not among the `messages`"):
        simulate(make_scenario(LOSSY | more), protocol=Listing)


@PLAIN_AND_WRAPPED
def test_a_group_may_send_only_what_its_wrapper_lists(more):
    with pytest.raises(ProtocolError, match=r"raft\.Behind is not among the types in the `Within\[…\]` of Said"):
        simulate(make_scenario(LOSSY | more), protocol=group_of_raft(WITHOUT_BEHIND))


type Aliased = Behind


@pytest.mark.parametrize("last", [Behind, Aliased, Annotated[Behind, "a note"]])
def test_a_wrapper_carries_all_that_it_lists(last):
    result = simulate(make_scenario(LOSSY), protocol=group_of_raft((*WITHOUT_BEHIND, last)))
    assert result.network.by_kind["group_behind"].messages
