"""Signing and verifying of replicas' messages, with real Ed25519 or a cheap substitute.

`Notary` caches results, so that a signature is verified once per process and not once per receiver.
"""

from collections.abc import Iterable, Mapping, Sequence
from hashlib import blake2b
from typing import Protocol

from quorbit.consensus.messages import Evidence, Message
from quorbit.consensus.types import ReplicaId
from quorbit.network.cache import Cache
from quorbit.node.signing import SigningKey, is_signed
from quorbit.node.wire import Envelope, signed_bytes

_CACHE_SIZE = 1 << 17


class SignatureScheme(Protocol):
    """A signature scheme with the keys of a whole committee."""

    def sign(self, replica: ReplicaId, statement: bytes) -> bytes:
        """Sign `statement` with the key of `replica`. Returns 64 bytes."""

    def verify(self, replica: ReplicaId, statement: bytes, signature: bytes) -> bool:
        """Return True if `signature` is a valid signature of `replica` on `statement`."""


def _secret(seed: bytes, replica: int) -> bytes:
    return blake2b(b"key of replica %d" % replica, key=seed[:64], digest_size=32).digest()


class Ed25519:
    """Real Ed25519 signatures, with the public keys of all replicas and the private keys of those in this process."""

    def __init__(self, private: Mapping[ReplicaId, SigningKey], public: Sequence[bytes]) -> None:
        self._private = private
        self._public = public

    @classmethod
    def derived(cls, n: int, seed: bytes) -> Ed25519:
        """Derive all keys of a committee from a seed, so that a run in virtual time can be repeated."""
        keys = {ReplicaId(i): SigningKey(_secret(seed, i)) for i in range(n)}
        return cls(keys, [key.public for key in keys.values()])

    def sign(self, replica: ReplicaId, statement: bytes) -> bytes:
        return self._private[replica].sign(statement)

    def verify(self, replica: ReplicaId, statement: bytes, signature: bytes) -> bool:
        return 0 <= replica < len(self._public) and is_signed(statement, signature, self._public[replica])


class Modelled:
    """A cheap substitute for Ed25519 in large experiments: each signature is a keyed hash of the same size.

    The simulated CPU time is the same as with Ed25519.
    """

    def __init__(self, n: int, seed: bytes) -> None:
        self._secrets = [_secret(seed, i) for i in range(n)]

    def sign(self, replica: ReplicaId, statement: bytes) -> bytes:
        return blake2b(statement, key=self._secrets[replica]).digest()

    def verify(self, replica: ReplicaId, statement: bytes, signature: bytes) -> bool:
        return 0 <= replica < len(self._secrets) and self.sign(replica, statement) == signature


def fingerprint(data: bytes) -> bytes:
    """Return at most 288 bytes that identify `data`, so that a cache need not keep large messages."""
    # A fingerprint with a hash is longer than any without, so the two kinds cannot collide.
    return data if len(data) <= 256 else data[:256] + blake2b(data, digest_size=32).digest()


class Notary:
    """Signs messages for replicas and verifies envelopes, with a cache of recently verified signatures."""

    def __init__(self, scheme: SignatureScheme, domain: bytes, cache_size: int = _CACHE_SIZE) -> None:
        self._scheme = scheme
        self._domain = domain
        self._valid: Cache[tuple[ReplicaId, bytes], bytes] = Cache(limit=cache_size)
        self.verifications = 0
        """Number of distinct signatures verified."""

    def sign(self, replica: ReplicaId, message: Message) -> bytes:
        """Return the signature of `replica` for `message`. It covers `message.statement()`, the part that is signed."""
        return self._scheme.sign(replica, signed_bytes(message.statement(), self._domain))

    def check(self, envelope: Envelope) -> bool:
        """Return True if all signatures on and inside the message are valid. The result is cached in `envelope`."""
        if envelope.valid is None:
            message = envelope.message
            envelope.valid = self._is_valid(envelope.sender, message.statement(), message.signature) and all(
                self._is_valid(*evidence) for evidence in message.evidence()
            )
        return envelope.valid

    def vouches(self, evidence: Iterable[Evidence]) -> bool:
        return all(self._is_valid(*piece) for piece in evidence)

    def _is_valid(self, replica: ReplicaId, statement: Message, signature: bytes) -> bool:
        covered = signed_bytes(statement, self._domain)
        place = (replica, signature)
        short = fingerprint(covered)
        if self._valid.get(place) == short:
            return True
        self.verifications += 1
        if not self._scheme.verify(replica, covered, signature):
            return False
        self._valid.put(place, short)
        return True
