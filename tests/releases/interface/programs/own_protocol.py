"""A protocol that a package brings under a name of its own, and a class that is handed in."""

import random

from quorbit import ProtocolError, make_scenario, simulate
from quorbit.protocol import (
    GENESIS,
    Adopted,
    BftParameters,
    Block,
    BlockId,
    Broadcast,
    Committee,
    Entered,
    Height,
    Payload,
    Proposal,
    QuorumCertificate,
    ReplicaId,
    Seat,
    Tally,
    Timeout,
    TimeoutTally,
    View,
    Vote,
    genesis_certificate,
    timeout_ns,
)
from tide import Tide

LABORATORY = {
    "duration_s": 6,
    "consensus": {"protocol": "tide", "delta_ms": 50, "parameters": {"patience": 4}},
    "committee": [{"on": "laboratory", "count": 4}],
    "network": {"model": "fixed", "delay_ms": 10},
    "fault": [{"kind": "crash", "target": "replica/2", "window_s": [2, 3]}],
}
result = simulate(make_scenario(LABORATORY))
assert result.ok, result.safety.violations
assert result.consensus.committed_blocks > 10


class Broken(Tide):
    """Breaks when it is to propose."""

    def propose(self):
        raise RuntimeError("no ideas")


try:
    simulate(make_scenario(LABORATORY), protocol=Broken)
except ProtocolError as error:
    assert "no ideas" in str(error)
    assert isinstance(error.__cause__, RuntimeError)
else:
    raise AssertionError("a broken protocol must end its run")

# A replica by hand, without any network.
committee = Committee.of(4)
assert (committee.n, committee.f, committee.quorum) == (4, 1, 3)
seat = Seat(
    me=ReplicaId(1),
    committee=committee,
    delta_ns=50_000_000,
    timeout_ns=None,
    random=random.Random(1),
    payloads=lambda now_ns, max_bytes, parent: Payload(0, 0, 0),
    block_max_bytes=1000,
    parameters=Tide.Parameters(),
)
replica = Tide(seat)
effects = replica.start({}, 0)
assert Entered(View(1), False) in effects
leader = replica.leader(1)
block = Block(GENESIS.id, Height(1), View(1), leader, Payload(0, 0, 0))
effects = replica.receive(leader, Proposal(block, genesis_certificate("tide")), 60_000_000)
assert Adopted(block) in effects
assert Broadcast(Vote("tide", View(1), Height(1), block.id)) in effects

tally = Tally(committee.quorum)
vote = Vote("tide", View(1), Height(1), BlockId(block.id))
assert [tally.add(ReplicaId(sender), vote) is not None for sender in (0, 0, 1, 2, 3)] == [False, False, False, True, False]
certificate = QuorumCertificate(View(1), (0, 1, 2), (b"", b"", b""), "tide", Height(1), block.id)
assert certificate.proves(3)
assert not certificate.proves(4)
timeouts = TimeoutTally(2)
assert timeouts.add(ReplicaId(0), Timeout(View(1), certificate)) is None
assert timeouts.add(ReplicaId(1), Timeout(View(1), certificate)) is not None
assert timeout_ns(seat, 8.0) == 8 * seat.delta_ns
assert BftParameters().block_interval_ms == 0
