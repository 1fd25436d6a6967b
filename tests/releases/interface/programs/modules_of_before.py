"""What the changelog told those to write who had imported `consensus.…` and `testbed`."""

from quorbit import load_scenario, make_scenario, simulate
from quorbit.consensus.chain import ChainReplica
from quorbit.consensus.effects import Adopted, Broadcast, Entered, Persist, Reason, Send, SetTimer
from quorbit.consensus.messages import GENESIS, Block, Message, Proposal, QuorumCertificate, Timeout, Vote
from quorbit.consensus.messages import genesis_certificate
from quorbit.consensus.pacemaker import BftParameters, epoch_ns
from quorbit.consensus.replica import AllToAll, ProtocolFacts, Recovered, Seat
from quorbit.consensus.tally import Tally
from quorbit.consensus.types import Height, ReplicaId, View

from quorbit import protocol

for name in protocol.__all__:
    assert globals().get(name, getattr(protocol, name)) is getattr(protocol, name), name
assert callable(load_scenario) and callable(make_scenario) and callable(simulate)
