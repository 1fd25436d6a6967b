"""The configuration of a run: everything that a replica's host needs, apart from delays and its own place.

The launcher sends it to real nodes, and the engine in virtual time uses the same, so nothing is wired twice.
"""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final, Literal

import msgspec
import numpy as np

from quorbit.consensus.byzantine import Adversary, Rounds, corrupted, corrupted_member, listening
from quorbit.consensus.recent_voters import Elect, among_recent_voters
from quorbit.consensus.replica import Dag, Payloads, ProtocolFacts, Replica, Seat, StateMachine, honest_member
from quorbit.consensus.tally import MakeBallots, MakeTally, Tally, brought_one_by_one
from quorbit.consensus.types import Committee, Leaders, ReplicaId
from quorbit.network.arrays import NEVER_NS, IntArray
from quorbit.network.delivery.stack import ChannelConfig
from quorbit.node.chance import numpy_random, python_random
from quorbit.node.cpu import Cpu
from quorbit.node.mempool import DealtMempool, Gaps, Mempool
from quorbit.node.protocol_menu import protocol_of

_OWN_CALLS: Final = 1000
_CALLS_EACH: Final = 10
"""Depth of calls that Python allows by itself, and that one adversary may need on top."""


class RunConfig(msgspec.Struct, frozen=True, kw_only=True):
    """Settings that all nodes of a run share; times are integer nanoseconds."""

    protocol: str
    """The name of a built-in protocol, or "package.module:Class"."""
    protocol_folder: str | None = None
    """A folder in which to look for the protocol's module if it is found nowhere else."""
    parameters: dict[str, Any]
    """The protocol's own parameters, as the scenario gives them."""
    committee: Committee
    delta_ns: int
    timeout_ns: int | None
    seed: int
    duration_ns: int
    transactions_per_s: float
    transaction_bytes: int
    block_max_bytes: int
    first_leader: int = 0
    """Number of replicas by which the order of leaders is moved on."""
    recent_voters: bool = False
    """True if leaders are drawn from recent voters; they take turns only where a view was given up."""
    signatures: Literal["ed25519", "modelled"]
    cpu: Cpu
    """Costs of signing, verifying, hashing and executing on the modelled CPU."""
    conditions: ChannelConfig
    """The network model's parameters and its faults."""
    adversaries: tuple[Adversary, ...] = ()
    """Behaviours of Byzantine replicas."""

    @property
    def faulty(self) -> frozenset[int]:
        """The replicas that are Byzantine at some time; nothing that they report of themselves is counted."""
        return frozenset(replica for adversary in self.adversaries for replica in adversary.replicas)

    @property
    def scheduled(self) -> Adversary | None:
        """The adversary whose schedule sets the leader and the partitions of each round, if there is one."""
        return next((adversary for adversary in self.adversaries if adversary.schedule is not None), None)

    def rounds(self, protocol: type[Replica]) -> Rounds | None:
        """The rounds of that schedule, mapped to the protocol's views."""
        adversary = self.scheduled
        if adversary is None or adversary.schedule is None:
            return None
        return Rounds(adversary.schedule, protocol, self.committee)

    def leaders(self, protocol: type[Replica]) -> Leaders:
        """The leader of each view: round robin, unless a schedule says otherwise."""
        rounds = self.rounds(protocol)
        if rounds is not None:
            return rounds.leader
        return protocol.facts.leaders(self.first_leader)

    @property
    def elect(self) -> Elect | None:
        """The rule by which a leader follows from the certificate before, if leaders do not only take turns."""
        return among_recent_voters(self.committee, self.first_leader) if self.recent_voters else None

    def chance(self, consumer: str) -> np.random.Generator:
        """The random generator of one named consumer."""
        return numpy_random(self.seed, consumer)

    def mempool(self, facts: ProtocolFacts) -> Mempool:
        """The transactions of the run. They come from the seed, so all nodes have the same without exchanging any."""
        if isinstance(facts.shape, Dag):
            return DealtMempool(self._gaps(), self.transaction_bytes, self.committee.n)
        return Mempool(self._gaps(), self.transaction_bytes)

    def _gaps(self) -> Gaps | None:
        rate = self.transactions_per_s
        if not rate:
            return None
        rng = self.chance("workload")

        def gaps(count: int) -> IntArray:
            drawn_ns = np.minimum(rng.exponential(1e9 / rate, count), NEVER_NS / 2)
            return np.rint(drawn_ns).astype(np.int64)

        return gaps

    def protocol_class(self) -> type[Replica]:
        """Load the protocol. Raises `LookupError` with one sentence."""
        return protocol_of(self.protocol, None if self.protocol_folder is None else Path(self.protocol_folder))

    def spawner(
        self,
        protocol: type[Replica],
        me: ReplicaId,
        payloads: Payloads,
        misbehaviours: Counter[int],
        tally: MakeTally = Tally,
        ballots: MakeBallots = brought_one_by_one,
    ) -> Callable[[], StateMachine]:
        """A function that makes replica `me` at each start of its node, wrapped in its adversaries.

        They count in `misbehaviours`, by the fault's number, how often they deviate. `tally` and `ballots` are those of
        `Seat`.
        """
        parameters = msgspec.convert(self.parameters, protocol.Parameters)
        mine = [each for each in self.adversaries if me in each.replicas]
        # Each adversary wraps the one before, so what they say passes through as many calls.
        sys.setrecursionlimit(max(sys.getrecursionlimit(), _OWN_CALLS + _CALLS_EACH * len(mine)))
        elect = self.elect
        make = corrupted(protocol, protocol, mine, misbehaviours)
        member = corrupted_member(mine, misbehaviours) if mine else honest_member
        scheduled, rounds, leaders = self.scheduled, self.rounds(protocol), self.leaders(protocol)
        if scheduled is not None and rounds is not None and me not in scheduled.replicas:
            make = listening(make, rounds, ReplicaId(scheduled.replicas[0]))

        def spawn() -> StateMachine:
            seat = Seat(
                me=me,
                committee=self.committee,
                delta_ns=self.delta_ns,
                timeout_ns=self.timeout_ns,
                random=python_random(self.seed, f"replica/{me}"),
                payloads=payloads,
                block_max_bytes=self.block_max_bytes,
                parameters=parameters,
                leaders=leaders,
                elect=elect,
                tally=tally,
                ballots=ballots,
                member=member,
            )
            return make(seat)

        return spawn
