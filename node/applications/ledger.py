"""The example application: a ledger of accounts, with transfers that are signed with Ed25519 and carry nonces.

An account is a public key. The keys of named accounts derive from their names, so they are no secret: this is a ledger
for experiments.

Transfers can overtake each other or be lost on the route to a replica. An account's nonces therefore need not arrive
in order. Each is valid once, unless it is `NONCE_WINDOW` or more below the account's highest one. This is the
anti-replay window of IPsec (RFC 4303, section 3.4.3).
"""

import re
import struct
from collections.abc import Sequence
from functools import lru_cache
from hashlib import sha256
from random import Random
from typing import Annotated, Final, NamedTuple

import msgspec

from quorbit.node.applications.interface import Application, Context, FinalBlock, Reply
from quorbit.node.applications.merkle_trie import MerkleTrie
from quorbit.node.signing import PUBLIC_BYTES, SIGNATURE_BYTES, SigningKey, is_signed

NONCE_WINDOW: Final = 4096
SAMPLED_ACCOUNTS: Final = 64
MALFORMED: Final = Reply(1, "not a transfer")
BAD_SIGNATURE: Final = Reply(2, "bad signature")
USED_NONCE: Final = Reply(3, "nonce already used or too old")
INSUFFICIENT_FUNDS: Final = Reply(4, "insufficient funds")
UNKNOWN_QUERY: Final = Reply(5, 'the path must be "balance" or "nonce", and the data an account')
_ACCEPTED: Final = Reply()

_FIELDS: Final = struct.Struct(">32s32sQQ")
"""Sender, recipient, amount and nonce. A memo of any length follows, and then the sender's signature."""
_DOMAIN: Final = b"quorbit/ledger/"
_ENCODED_ACCOUNT: Final = re.compile(b" ".join([rb"(0|[1-9a-f][0-9a-f]*)"] * 3))
_SHOPS: Final = 16
"""Number of accounts to which simulated clients pay."""


class LedgerParameters(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    accounts: tuple[str, ...] = ("alice", "bob", "carol")
    """Names of the accounts that start with a balance. The accounts client-0, client-1, … of clients do too."""
    balance: Annotated[int, msgspec.Meta(ge=0, le=10**12)] = 1_000_000
    """The initial balance of each of these accounts."""


class Account(NamedTuple):
    """An account's balance, and the nonces that it has used."""

    balance: int = 0
    next_nonce: int = 0
    """One more than the highest nonce used."""
    used: int = 0
    """Bit k is set if the nonce `next_nonce - 1 - k` was used."""

    def allows(self, nonce: int) -> bool:
        """Return True if `nonce` is unused, and less than `NONCE_WINDOW` below the highest one used."""
        age = self.next_nonce - 1 - nonce
        return age < 0 or (age < NONCE_WINDOW and not self.used >> age & 1)

    def debited(self, amount: int, nonce: int) -> Account:
        """Return this account with `amount` subtracted and `nonce` marked as used."""
        next_nonce = max(self.next_nonce, nonce + 1)
        used = self.used << min(next_nonce - self.next_nonce, NONCE_WINDOW) | 1 << (next_nonce - 1 - nonce)
        return Account(self.balance - amount, next_nonce, used & ((1 << NONCE_WINDOW) - 1))

    def encode(self) -> bytes:
        return b"%x %x %x" % self

    @classmethod
    def decode(cls, encoded: bytes) -> Account:
        """Reverse `encode`. Raises `ValueError` for other spellings, and for nonces that no transfers could leave."""
        fields = _ENCODED_ACCOUNT.fullmatch(encoded)
        if fields is None:
            raise ValueError("an account must be three hexadecimal numbers: balance, next nonce and used nonces")
        account = cls(*(int(field, 16) for field in fields.groups()))
        fits = account.next_nonce <= 2**64 and account.used.bit_length() <= min(account.next_nonce, NONCE_WINDOW)
        if not fits or (account.next_nonce and account.allows(account.next_nonce - 1)):
            raise ValueError("an account's used nonces contradict its next nonce")
        return account


def account_key(name: str) -> SigningKey:
    """Derive the private key of a named account. Its `public` key is the account's address."""
    return _key_from_seed(sha256(_DOMAIN + name.encode(errors="surrogateescape")).digest())


# The cache is keyed by the seed, because a name in a query can have hundreds of kilobytes.
_key_from_seed = lru_cache(maxsize=4096)(SigningKey)


def sign_transfer(sender: SigningKey, recipient: bytes, amount: int, nonce: int, memo: bytes = b"") -> bytes:
    """Build a signed transaction that pays `amount` to the account with the public key `recipient`.

    The transaction has 144 bytes plus the memo. `amount` and `nonce` must be from 0 to 2⁶⁴ - 1.
    """
    body = _FIELDS.pack(sender.public, recipient, amount, nonce) + memo
    return body + sender.sign(_DOMAIN + body)


class Ledger(Application):
    """A ledger of account balances. The queries "balance" and "nonce" take an account's name, or its key in hex."""

    Parameters = LedgerParameters

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._accounts: dict[bytes, Account] = {}
        self._trie = MerkleTrie()
        self._changed: set[bytes] = set()
        """The addresses of the accounts that have changed since the last state root."""
        for name in (*context.parameters.accounts, *(f"client-{number}" for number in range(context.clients))):
            self._store(account_key(name).public, Account(context.parameters.balance))

    def check(self, transaction: bytes) -> Reply:
        if len(transaction) < _FIELDS.size + SIGNATURE_BYTES:
            return MALFORMED
        if not _is_signed_by_sender(transaction):
            return BAD_SIGNATURE
        sender, _, amount, nonce = _FIELDS.unpack_from(transaction)
        account = self._accounts.get(sender, Account())
        if not account.allows(nonce):
            return USED_NONCE
        if not amount:  # it would create accounts at no cost
            return MALFORMED
        return _ACCEPTED if amount <= account.balance else INSUFFICIENT_FUNDS

    def apply(self, block: FinalBlock) -> Sequence[Reply]:
        return [self._transfer(transaction) for transaction in block.transactions]

    def state_root(self) -> bytes:
        for address in self._changed:
            self._trie.put(address, self._accounts[address].encode())
        self._changed.clear()
        return self._trie.root()

    def query(self, path: str, data: bytes) -> Reply:
        field = {"balance": "balance", "nonce": "next_nonce"}.get(path.strip("/"))
        if field is None or not data:
            return UNKNOWN_QUERY
        account = self._accounts.get(address_of(data.decode(errors="surrogateescape")), Account())
        return Reply(data=b"%d" % getattr(account, field))

    def snapshot(self) -> bytes:
        return msgspec.msgpack.encode({address: account.encode() for address, account in self._accounts.items()})

    def restore(self, snapshot: bytes, position: int) -> None:
        """Replace all accounts. Raises `ValueError`, and changes nothing, if one of them is malformed."""
        stored = msgspec.msgpack.decode(snapshot, type=dict[bytes, bytes])
        if any(len(address) != PUBLIC_BYTES for address in stored):
            raise ValueError(f"an account's address must have {PUBLIC_BYTES} bytes")
        self._accounts = {address: Account.decode(encoded) for address, encoded in stored.items()}
        self._trie, self._changed = MerkleTrie(), set(stored)

    def sample_queries(self) -> list[tuple[str, bytes]]:
        """Read up to `SAMPLED_ACCOUNTS` accounts, evenly spaced by address. Replicas ask at every checkpoint."""
        sampled = sorted(self._accounts)[:: 1 + len(self._accounts) // SAMPLED_ACCOUNTS]
        return [(path, address.hex().encode()) for address in sampled for path in ("balance", "nonce")]

    @classmethod
    def generate(cls, parameters: LedgerParameters, client: int, number: int, size_bytes: int, rng: Random) -> bytes:
        shop = account_key(f"shop-{rng.randrange(_SHOPS)}").public
        memo = bytes(max(0, size_bytes - _FIELDS.size - SIGNATURE_BYTES))
        return sign_transfer(account_key(f"client-{client}"), shop, 1, number, memo)

    def _transfer(self, transaction: bytes) -> Reply:
        reply = self.check(transaction)
        if not reply.code:
            sender, recipient, amount, nonce = _FIELDS.unpack_from(transaction)
            self._store(sender, self._accounts[sender].debited(amount, nonce))
            credited = self._accounts.get(recipient, Account())
            self._store(recipient, credited._replace(balance=credited.balance + amount))
        return reply

    def _store(self, address: bytes, account: Account) -> None:
        self._changed.add(address)
        self._accounts[address] = account


def address_of(account: str) -> bytes:
    """Return the public key of an account that is given by its name, or as 64 hexadecimal digits."""
    if len(account) == 2 * PUBLIC_BYTES and all(digit in "0123456789abcdefABCDEF" for digit in account):
        return bytes.fromhex(account)
    return account_key(account).public


def _is_signed_by_sender(transaction: bytes) -> bool:
    """Verify the signature of a transfer. Recent results for small transfers are cached."""
    return (_verify_cached if len(transaction) <= 1024 else _verify)(transaction)


def _verify(transaction: bytes) -> bool:
    body, signature = transaction[:-SIGNATURE_BYTES], transaction[-SIGNATURE_BYTES:]
    return is_signed(_DOMAIN + body, signature, body[:PUBLIC_BYTES])


# In virtual time all replicas share this cache, so a run verifies each transfer once.
_verify_cached = lru_cache(maxsize=8192)(_verify)
