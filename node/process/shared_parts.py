"""The objects that all replicas of one node process share: protocol, mempool and verification caches."""

from collections.abc import Callable, Mapping, Sequence

from quorbit.consensus.forecast import NO_FORECAST
from quorbit.consensus.types import ReplicaId
from quorbit.network.cache import Cache
from quorbit.node.applications.execution import TransactionGenerator
from quorbit.node.keys import Ed25519, Modelled, Notary, SignatureScheme, fingerprint
from quorbit.node.process.node_clients import ReplicatedLanes
from quorbit.node.process.node_config import NodeConfig
from quorbit.node.process.node_gossip import MAX_RUMOURS, Rumours
from quorbit.node.random_streams import seed_bytes
from quorbit.node.signing import SIGNATURE_BYTES, SigningKey
from quorbit.node.transactions.mempool import Pool
from quorbit.node.value_limit import ValueLimit

_VERIFIED_PER_REPLICA = 128
"""Number of recent signatures of each replica whose verification a process remembers."""
_OWN_SIGNATURES = 4096
"""Number of recent signatures and frames of this process that are recognised without verification."""


def domain(run: str) -> bytes:
    """Return the prefix of all data signed in `run`, which makes a signature invalid in any other run."""
    return b"quorbit/" + run.encode()


class _CachingEd25519(Ed25519):
    """An Ed25519 signature scheme that skips verifying the signatures that this process has recently made itself."""

    def __init__(self, private: Mapping[ReplicaId, SigningKey], public: Sequence[bytes]) -> None:
        super().__init__(private, public)
        self._made: Cache[bytes, tuple[ReplicaId, bytes]] = Cache(limit=_OWN_SIGNATURES)

    def sign(self, replica: ReplicaId, statement: bytes) -> bytes:
        signature = super().sign(replica, statement)
        self._made.put(signature, (replica, fingerprint(statement)))
        return signature

    def verify(self, replica: ReplicaId, statement: bytes, signature: bytes) -> bool:
        is_own = self._made.get(signature) == (replica, fingerprint(statement))
        return is_own or super().verify(replica, statement, signature)


class SharedParts:
    """The protocol, mempool and verification caches of a node process, which all its replicas use."""

    def __init__(self, run: str, common: NodeConfig, keys: Mapping[ReplicaId, SigningKey]) -> None:
        """Load the protocol, and create the objects that the replicas of this process share.

        `common` is the configuration of any one of these replicas. `keys` holds the private key of each. Raises
        `LookupError` if the protocol, an attack or the application cannot be loaded.
        """
        config, members, n = common.run, common.members, common.run.hosts
        self.run = run
        self.config = config
        self.local = frozenset(keys)
        """The replicas that this process runs."""
        self.members = dict(enumerate(members))
        self.protocol = config.protocol_class()
        self.terms = config.terms(self.protocol, NO_FORECAST if common.forecast is None else common.forecast.forecast())
        self.contract = config.contract(self.protocol)
        self.contract.value_limit = ValueLimit.of_node(len(keys), n)
        self.generator = None if config.application is None else TransactionGenerator(config.application, config.seed)
        """The source of the clients' transactions; None without an application."""
        self.lanes = (
            None
            if common.clients is None
            else ReplicatedLanes(n, common.clients, self.local, self.generator is not None)
        )
        """The replicas' own mempools; None without clients."""
        self.mempool: Pool = self.lanes or config.mempool(self.protocol.facts)
        self.rumours = None if common.gossip is None else Rumours(limit=MAX_RUMOURS)
        """The recent broadcasts; None without gossip."""
        scheme: SignatureScheme = Modelled(n, seed_bytes(config.seed, "keys"))
        if config.signatures == "ed25519":
            scheme = _CachingEd25519(keys, members)
        self.notary = Notary(scheme, domain(run), _VERIFIED_PER_REPLICA * n)
        self.unflushed: list[Callable[[], None]] = []
        """The flush function of each replica that has queued messages since the last `flush`."""
        self._own_frames: Cache[bytes, bytes] = Cache(limit=_OWN_SIGNATURES)

    def flush(self) -> None:
        """Publish the queued messages of all local replicas, each after its sender's state has been saved."""
        while self.unflushed:
            self.unflushed.pop()()

    def expect_own(self, payload: bytes) -> None:
        """Remember an outgoing frame of this process, so that it is recognised when the broker echoes it back."""
        self._own_frames.put(payload[:SIGNATURE_BYTES], fingerprint(payload))

    def is_own(self, payload: bytes) -> bool:
        """Return True if `payload` is one of this process's own messages, echoed back by the MQTT broker.

        The message must have been registered with `expect_own`. Only its first echo gives True.
        """
        expected = self._own_frames.pop(payload[:SIGNATURE_BYTES], None)
        return expected is not None and expected == fingerprint(payload)
