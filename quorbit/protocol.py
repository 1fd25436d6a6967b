"""The public API for protocol authors: `from quorbit.protocol import ChainReplica, Vote, Broadcast, ...`.

A protocol is a subclass of `Replica`, or of `ChainReplica`, which also keeps a tree of blocks and fetches missing ones.
It receives events and emits effects. `docs/writing-a-protocol.md` walks through a complete one, and
`quorbit init` writes it into a folder of yours. The names, by purpose:

- base classes: `Replica`, `ChainReplica`; `ChainedReplica` with its `ChainedPromise`, for protocols like HotStuff;
  `NotarizingReplica` with its `NotarizingPromise`, for protocols like Simplex;
- a replica's inputs: `Seat` when it is made, `Recovered` when it starts; the seat's `Forecast`, with each `Endpoint`;
- effects that are requests: `Send`, `Broadcast`, `Persist`, `SetTimer`, `CancelTimer`; `Effect`, the type of all;
- effects that are facts: `Entered`, `Proposed`, `Held`, `Adopted`, `Speculated`, `Committed`, `Rejected` and its
  `Reason`, for metrics and checks; `Measured`, for a number of your own;
- blocks: `Block`, `GENESIS`, `AnyPayload`, `Payload`; `with_body` and `body_of`, for a protocol's own data;
- messages: `Message`, the base of your own; `Proposal`, `Vote`, `Timeout`, `Fetch`, `Ancestors`; `Attestation`, a
  vote for a head and for a link between two of `Checkpoint`;
- proofs: `Certificate`, the base of your own, and its `Evidence`; `QuorumCertificate`, `genesis_certificate`,
  `TimeoutCertificate`;
- groups: `Group`, for a protocol among some of the replicas, with `Within`, the base of its messages, and `Settled`,
  the fact that a block is final there;
- counting: `Tally`, `TimeoutTally`, `may_open`;
- numbers: `Committee`, `ReplicaId`, `View`, `Height`, `BlockId`;
- time: `BftParameters`, `timeout_ns`, `epoch_ns`, `ProposalPace`; `PACE`, the mark of a block interval;
- describing a protocol: `ProtocolFacts`, and the shapes `AllToAll`, `TwoPaths`, `PlaneByPlane`, `Chained`, `Star`,
  `Lockstep`, `Dag`, `LaneCuts`, `Lottery`, `Checkpoints`; `CarriedCertificate` and `CollectedVotes`, the values of
  `Replica.certificate_rule`.
"""

from quorbit.consensus.certificate_rules import CarriedCertificate, CollectedVotes
from quorbit.consensus.chain import ChainReplica
from quorbit.consensus.chained import ChainedPromise, ChainedReplica
from quorbit.consensus.checkpoints import Attestation, Checkpoint
from quorbit.consensus.effects import (
    Adopted,
    Broadcast,
    CancelTimer,
    Committed,
    Effect,
    Entered,
    Held,
    Measured,
    Persist,
    Proposed,
    Reason,
    Rejected,
    Send,
    SetTimer,
    Settled,
    Speculated,
)
from quorbit.consensus.forecast import Endpoint, Forecast
from quorbit.consensus.groups import Group, Within
from quorbit.consensus.messages import (
    GENESIS,
    Ancestors,
    AnyPayload,
    Block,
    Certificate,
    Evidence,
    Fetch,
    Message,
    Payload,
    Proposal,
    QuorumCertificate,
    Timeout,
    TimeoutCertificate,
    Vote,
    body_of,
    genesis_certificate,
    with_body,
)
from quorbit.consensus.notarizing import NotarizingPromise, NotarizingReplica
from quorbit.consensus.pace import PACE
from quorbit.consensus.pacemaker import BftParameters, ProposalPace, epoch_ns, timeout_ns
from quorbit.consensus.replica import (
    AllToAll,
    Chained,
    Checkpoints,
    Dag,
    LaneCuts,
    Lockstep,
    Lottery,
    PlaneByPlane,
    ProtocolFacts,
    Recovered,
    Replica,
    Seat,
    Star,
    TwoPaths,
)
from quorbit.consensus.tally import Tally, TimeoutTally, may_open
from quorbit.consensus.types import BlockId, Committee, Height, ReplicaId, View
from quorbit.node.user_files.file_use import watch_files

__all__ = [
    "GENESIS",
    "PACE",
    "Adopted",
    "AllToAll",
    "Ancestors",
    "AnyPayload",
    "Attestation",
    "BftParameters",
    "Block",
    "BlockId",
    "Broadcast",
    "CancelTimer",
    "CarriedCertificate",
    "Certificate",
    "ChainReplica",
    "Chained",
    "ChainedPromise",
    "ChainedReplica",
    "Checkpoint",
    "Checkpoints",
    "CollectedVotes",
    "Committed",
    "Committee",
    "Dag",
    "Effect",
    "Endpoint",
    "Entered",
    "Evidence",
    "Fetch",
    "Forecast",
    "Group",
    "Height",
    "Held",
    "LaneCuts",
    "Lockstep",
    "Lottery",
    "Measured",
    "Message",
    "NotarizingPromise",
    "NotarizingReplica",
    "Payload",
    "Persist",
    "PlaneByPlane",
    "Proposal",
    "ProposalPace",
    "Proposed",
    "ProtocolFacts",
    "QuorumCertificate",
    "Reason",
    "Recovered",
    "Rejected",
    "Replica",
    "ReplicaId",
    "Seat",
    "Send",
    "SetTimer",
    "Settled",
    "Speculated",
    "Star",
    "Tally",
    "Timeout",
    "TimeoutCertificate",
    "TimeoutTally",
    "TwoPaths",
    "View",
    "Vote",
    "Within",
    "body_of",
    "epoch_ns",
    "genesis_certificate",
    "may_open",
    "timeout_ns",
    "with_body",
]

watch_files()  # a script may import the user's module itself, whose top level may go on to read data files
