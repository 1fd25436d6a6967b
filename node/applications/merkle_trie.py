"""A hash of a growing dictionary, which is updated in logarithmic time for each changed entry."""

from dataclasses import dataclass, field
from hashlib import sha256
from typing import Final, NamedTuple

_LEAF, _BRANCH = b"\x00", b"\x01"
"""Prefixes that keep a leaf from passing for a branch, as in RFC 6962, section 2.1."""
_DIGITS: Final = "0123456789abcdef"
_NO_CHILD: Final = bytes(32)


class _Leaf(NamedTuple):
    path: str
    """The hash of the key, in hexadecimal digits."""
    hashed: bytes


@dataclass(slots=True)
class _Branch:
    children: dict[str, _Branch | _Leaf] = field(default_factory=dict)
    """The subtrees, by the next digit of their paths."""
    hashed: bytes = b""
    """Empty if an entry below has changed since the hash was computed."""


class MerkleTrie:
    """A Merkle tree with 16 children per branch, whose root depends on the entries but not on their history.

    An entry lies at the shortest prefix of its key's hash that no other entry shares. Hashing the keys keeps the tree
    shallow, also if an attacker chooses them. Two dictionaries with one root would be a collision of SHA-256.
    """

    def __init__(self) -> None:
        self._top = _Branch()

    def put(self, key: bytes, value: bytes) -> None:
        """Add an entry, or replace the value of `key`."""
        hashed_key = sha256(key).digest()  # its fixed length marks where the value begins
        leaf = _Leaf(hashed_key.hex(), sha256(_LEAF + hashed_key + value).digest())
        branch = self._top
        for depth, digit in enumerate(leaf.path):
            branch.hashed = b""
            child = branch.children.get(digit)
            if isinstance(child, _Leaf) and child.path != leaf.path:
                child = branch.children[digit] = _Branch({child.path[depth + 1]: child})
            if not isinstance(child, _Branch):
                branch.children[digit] = leaf
                return
            branch = child

    def root(self) -> bytes:
        """Return the hash of all entries. Only the branches above changed entries are hashed again."""
        return _hash_of(self._top)


def _hash_of(node: _Branch | _Leaf) -> bytes:
    if isinstance(node, _Branch) and not node.hashed:
        children = map(node.children.get, _DIGITS)
        below = [_NO_CHILD if child is None else child.hashed or _hash_of(child) for child in children]
        node.hashed = sha256(_BRANCH + b"".join(below)).digest()
    return node.hashed
