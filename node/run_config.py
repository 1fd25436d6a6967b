"""The configuration of a run: everything that a replica's host needs, except the delays and its own endpoint.

The launcher sends it to real nodes, and the virtual-time engine uses it too, so both build replicas with one code path.
"""

import sys
from collections import Counter
from collections.abc import Callable, Iterable
from copy import replace
from functools import cache, partial
from pathlib import Path
from typing import Any, Final, Literal

import msgspec
import numpy as np

from quorbit.consensus.byzantine import (
    BEHAVIOURS,
    Adversary,
    Byzantine,
    Rounds,
    byzantine_member_factory,
    wrap_in_adversaries,
    wrap_in_partitions,
)
from quorbit.consensus.epochs.messages import wire_messages
from quorbit.consensus.epochs.participant import SyncRules
from quorbit.consensus.execution_on_arrival import executing_on_arrival
from quorbit.consensus.forecast import NO_FORECAST, Forecast
from quorbit.consensus.membership import Membership
from quorbit.consensus.messages import Message
from quorbit.consensus.recent_voters import Elect, among_recent_voters, same_leader
from quorbit.consensus.replica import (
    Dag,
    MakeMember,
    Payloads,
    ProtocolFacts,
    Replica,
    RouteRate,
    RouteRates,
    Seat,
    StateMachine,
    Term,
    ValidPayload,
    always_connected,
    always_valid,
    honest_member,
    leader_schedule,
    without_queues,
)
from quorbit.consensus.storage import IN_MEMORY, Storage
from quorbit.consensus.tally import MakeBallots, MakeTally, Tally, brought_one_by_one
from quorbit.consensus.types import Committee, Leaders, ReplicaId
from quorbit.network.arrays import NEVER_NS, IntArray
from quorbit.network.clock import Clock
from quorbit.network.delivery.channel_stack import ChannelConfig
from quorbit.node.applications.execution import Executor
from quorbit.node.applications.registry import ApplicationConfig
from quorbit.node.attack_registry import is_attack, load_attack
from quorbit.node.checked_attack import checked
from quorbit.node.contract import Contract
from quorbit.node.cpu import BlockCost, Cpu
from quorbit.node.downtimes import PeerConnections, Takers, TakersAt, takers_in
from quorbit.node.external.command import Command, CommandName
from quorbit.node.keys import Ed25519, Modelled, Notary
from quorbit.node.protocol_registry import protocol_of
from quorbit.node.random_streams import numpy_random, python_random, seed_bytes
from quorbit.node.store import Archive
from quorbit.node.trace_observers import Trace
from quorbit.node.transactions.mempool import FullBlocks, Gaps, Mempool, PartitionedMempool
lazy from quorbit.consensus.epochs.assembly import build_participant

DOMAIN: Final = b"quorbit"
"""Domain-separation tag for all signatures in a virtual-time run."""
_BASE_RECURSION_LIMIT: Final = 1000
_FRAMES_PER_ADVERSARY: Final = 10
"""Stack frames that each nested adversary may add to `_BASE_RECURSION_LIMIT`, Python's default recursion limit."""


class RunConfig(msgspec.Struct, frozen=True, kw_only=True):
    """Settings that all nodes of a run share; times are integer nanoseconds."""

    protocol: str
    """The name of a built-in protocol, or "package.module:Class"."""
    protocol_folder: str | None = None
    """A folder to search for the modules of the protocol and of attacks, if they are not on the import path."""
    command: Command | None = None
    """The program that implements the protocol; None for a protocol in Python."""
    parameters: dict[str, Any]
    """The protocol's own parameters, as the scenario gives them."""
    own_parameters: tuple[dict[str, Any], ...] = ()
    """For the first hosts, the parameters that their groups set in place of the shared ones."""
    committee: Committee
    delta_ns: int
    timeout_ns: int | None
    seed: int
    duration_ns: int
    transactions_per_s: float
    transaction_bytes: int
    block_max_bytes: int
    full_blocks: bool = False
    """True if every block is filled to `block_max_bytes` with new transactions."""
    first_leader: int = 0
    """Offset of the round-robin order of leaders."""
    recent_voters: bool = False
    """True if leaders are chosen among recent voters; round robin then applies only after a view has timed out."""
    keeps_leader: bool = False
    """True if a leader stays until one of its views times out; round robin then gives its successor."""
    signatures: Literal["ed25519", "modelled"]
    cpu: Cpu
    """Costs of signing, verifying, hashing and executing on the modelled CPU."""
    cpus: tuple[Cpu, ...] = ()
    """The costs of the first hosts, where groups of replicas have their own. All share `cpu.verification`."""
    conditions: ChannelConfig
    """The network model's parameters and its faults."""
    adversaries: tuple[Adversary, ...] = ()
    """Behaviours of Byzantine replicas."""
    application: ApplicationConfig | None = None
    """The application that executes the transactions; None if they have no content."""
    membership: Membership | None = None
    """The voters of each epoch and the followers; None if all hosts always vote."""
    sync: SyncRules | None = None
    """How hosts follow the chain and take over from the previous committee; None if all hosts always vote."""
    downtimes: tuple[tuple[tuple[int, int | None], ...], ...] = ()
    """Each host's (crash, restart) times; empty if none crashes. No replica is given them."""
    takers: tuple[Takers, ...] = ()
    """For nodes, the replicas that take a DAG's load in each period of the run."""

    @property
    def hosts(self) -> int:
        """The total number of hosts, including those that vote only in some epochs or never."""
        return self.committee.n if self.membership is None else self.membership.hosts

    @property
    def faulty(self) -> frozenset[int]:
        """The replicas that are Byzantine at some time. Metrics and checks ignore their commits and other reports."""
        return frozenset(*adversary.replicas for adversary in self.adversaries)

    @property
    def scheduled(self) -> Adversary | None:
        """The adversary that dictates the leader and the network partitions of each round; None if there is none."""
        return next((adversary for adversary in self.adversaries if adversary.schedule is not None), None)

    def cpu_of(self, host: int) -> Cpu:
        return self.cpus[host] if host < len(self.cpus) else self.cpu

    def block_costs(self, hosts: Iterable[int], size_bytes: int, transactions: int) -> set[BlockCost]:
        """Return the distinct costs that such a block has among `hosts`."""
        return {cpu.block_cost(size_bytes, transactions) for cpu in set(map(self.cpu_of, hosts))}

    def parameters_of(self, host: int, protocol: type[Replica]) -> Any:
        """Return the parameters of one host, as the protocol's `Parameters`."""
        own = self.own_parameters[host] if host < len(self.own_parameters) else {}
        return msgspec.convert(self.parameters | own, protocol.Parameters)

    def rounds(self, protocol: type[Replica], later: Leaders | None = None) -> Rounds | None:
        """Return the leaders and partitions that an adversary dictates, or None. `later` leads after its last round."""
        adversary = self.scheduled
        if adversary is None or adversary.schedule is None:
            return None
        return Rounds(adversary.schedule, protocol, self.committee, later)

    def terms(
        self, protocol: type[Replica], forecast: Forecast = NO_FORECAST, route_rates: RouteRates | None = None
    ) -> Callable[[int], Term]:
        """Return a function that gives each epoch's forecast and leaders, given the `forecast` for all hosts.

        The protocol chooses the leaders, unless an adversary dictates them.
        """
        parameters, membership = msgspec.convert(self.parameters, protocol.Parameters), self.membership

        @cache
        def term(epoch: int) -> Term:
            own = forecast
            if membership is not None:
                own = forecast.among(membership.committees[epoch], membership.begin_ns(epoch))
            chosen = partial(leader_schedule, protocol, self.committee, own, parameters)
            rounds = self.rounds(protocol, chosen())
            return Term(own, chosen(self.first_leader) if rounds is None else rounds.leader, route_rates)

        return term

    @property
    def elect(self) -> Elect | None:
        """The function that elects the next leader; None if leaders take turns."""
        if self.keeps_leader:
            return same_leader
        return among_recent_voters(self.committee, self.first_leader) if self.recent_voters else None

    def rng(self, consumer: str) -> np.random.Generator:
        return numpy_random(self.seed, consumer)

    def seeded_notary(self) -> Notary:
        """Create a notary with all hosts' keys, derived from the seed so that the run can be repeated."""
        make_scheme = Ed25519.derived if self.signatures == "ed25519" else Modelled
        return Notary(make_scheme(self.hosts, seed_bytes(self.seed, "keys")), DOMAIN)

    def mempool(self, facts: ProtocolFacts, takers: TakersAt | None = None) -> Mempool:
        """Create the kind of mempool that suits the workload and the protocol's properties, `facts`.

        Transaction arrival times derive from the seed, so all nodes agree on them without communicating. `takers`
        replaces the list in this configuration.
        """
        if self.full_blocks:
            return FullBlocks(self.transaction_bytes, self.block_max_bytes, per_replica=isinstance(facts.shape, Dag))
        if isinstance(facts.shape, Dag):
            takers = takers or partial(takers_in, self.takers)
            return PartitionedMempool(self._gaps(), self.transaction_bytes, self.committee.n, takers)
        return Mempool(self._gaps(), self.transaction_bytes)

    def _gaps(self) -> Gaps | None:
        rate = self.transactions_per_s
        if not rate:
            return None
        rng = self.rng("workload")

        def gaps(count: int) -> IntArray:
            drawn_ns = np.minimum(rng.exponential(1e9 / rate, count), NEVER_NS / 2)
            return np.rint(drawn_ns).astype(np.int64)

        return gaps

    def protocol_class(self) -> type[Replica]:
        """Load the protocol's class. Raises `LookupError`, with a message for the user, if that fails."""
        name = self.protocol
        if self.command is not None:
            # On another machine, `protocol_folder` names that machine's copy of the program.
            folder = self.protocol_folder or self.command.folder
            name = CommandName(name, replace(self.command, folder=folder))
        return protocol_of(name, None if self.protocol_folder is None else Path(self.protocol_folder))

    def attacks(self, host: int) -> dict[str, type[Byzantine]]:
        """Load the classes of the user's attacks on a host, by name. Raises `LookupError` if that fails."""
        folder = None if self.protocol_folder is None else Path(self.protocol_folder)
        names = (each.behaviour for each in self.adversaries if is_attack(each.behaviour) and host in each.replicas)
        return {name: load_attack(name, folder) for name in names}

    def contract(self, protocol: type[Replica], name: str | None = None) -> Contract:
        """Create the rules that the hosts of a process share. Raises `LookupError` if an attack cannot be loaded."""
        attacks = {host: self.attacks(host) for host in self.faulty}
        return Contract(name or self.protocol, protocol, self.hosts, self.membership, attacks)

    def executor(self, me: ReplicaId, archive: Archive, trace: Trace) -> Executor | None:
        """Create the executor of the application at replica `me`, or return None if the run has no application."""
        if self.application is None:
            return None
        return Executor(me, self.application, archive, trace, hidden=me in self.faulty)

    def wire_messages(self, protocol: type[Replica]) -> tuple[type[Message], ...]:
        return wire_messages(protocol.messages, self.membership)

    def _connected(self, parameters: object, clock: Clock | None) -> Callable[[ReplicaId], bool]:
        """Return `Seat.connected`. A loss is noticed after the parameter `disconnect_ms`, or else after Δ."""
        if clock is None or not self.downtimes:
            return always_connected
        delay_ms = getattr(parameters, "disconnect_ms", None)
        delay_ns = self.delta_ns if delay_ms is None else round(min(delay_ms * 1e6, NEVER_NS))
        return PeerConnections(self.downtimes, clock, delay_ns, self.delta_ns).connected

    def spawner(
        self,
        protocol: type[Replica],
        me: ReplicaId,
        payloads: Payloads,
        misbehaviours: Counter[int],
        tally: MakeTally = Tally,
        ballots: MakeBallots = brought_one_by_one,
        storage: Storage = IN_MEMORY,
        executor: Executor | None = None,
        clock: Clock | None = None,
        valid: ValidPayload = always_valid,
        terms: Callable[[int], Term] | None = None,
    ) -> Callable[[], StateMachine]:
        """Return a function that creates the replica `me`. The host calls it at every start and restart.

        The replica gets any Byzantine behaviour that the scenario assigns to it, and its misbehaving actions are
        counted in `misbehaviours`. `payloads` supplies the transactions for its blocks. Replicas share `terms`.
        """
        # `tally` and `ballots` create the replica's vote collectors, and `storage` its collections of old
        # blocks. `executor` has the application's state for the voters of a later epoch. Without the host's
        # `clock`, no connection is ever lost.
        parameters = self.parameters_of(me, protocol)
        elect, connected = self.elect, self._connected(parameters, clock)
        terms = terms or self.terms(protocol)
        make, member = self._factories(protocol, me, misbehaviours, executor, terms)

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
                leaders=terms(0).leaders,
                forecast=terms(0).forecast,
                elect=elect,
                keeps_leader=self.keeps_leader,
                tally=tally,
                ballots=ballots,
                member=member,
                storage=storage,
                connected=connected,
                valid=valid,
                route_bytes_per_s=_route_rate(me, terms(0).route_rates, clock),
            )
            return make(seat)

        return spawn

    def _factories(
        self,
        protocol: type[Replica],
        me: ReplicaId,
        misbehaviours: Counter[int],
        executor: Executor | None,
        terms: Callable[[int], Term],
    ) -> tuple[Callable[[Seat], StateMachine], MakeMember]:
        """Return the functions that create a host's replica, and its replicas in groups, with their behaviours."""
        mine = [each for each in self.adversaries if me in each.replicas]
        # Each adversary wraps the previous one, so the call stack grows with their number.
        sys.setrecursionlimit(max(sys.getrecursionlimit(), _BASE_RECURSION_LIMIT + _FRAMES_PER_ADVERSARY * len(mine)))
        attacks = {name: checked(attack) for name, attack in self.attacks(me).items()}
        behaviours = BEHAVIOURS | attacks
        honest = _honest_factory(protocol, self.cpu_of(me))
        make = wrap_in_adversaries(
            honest, protocol, mine, misbehaviours, behaviours=behaviours, of_run=self.adversaries
        )
        member = byzantine_member_factory(mine, misbehaviours, behaviours) if mine else honest_member
        scheduled, rounds = self.scheduled, self.rounds(protocol)
        if scheduled is not None and rounds is not None and me not in scheduled.replicas:
            make = wrap_in_partitions(make, rounds, ReplicaId(scheduled.replicas[0]))

        if self.membership is not None and self.sync is not None:
            make = partial(
                build_participant,
                protocol,
                self.membership,
                self.sync,
                mine,
                behaviours,
                misbehaviours,
                executor,
                terms,
            )
        return make, member


def _honest_factory(protocol: type[Replica], cpu: Cpu) -> Callable[[Seat], StateMachine]:
    if not cpu.executes_on_arrival:
        return protocol
    return partial(executing_on_arrival(protocol), executing_ns=cpu.executing_ns)


def _route_rate(me: ReplicaId, route_rates: RouteRates | None, clock: Clock | None) -> RouteRate:
    """Return `Seat.route_bytes_per_s` for the host `me`."""
    if route_rates is None or clock is None:
        return without_queues
    return lambda peer: route_rates(me, peer, clock.now_ns)
