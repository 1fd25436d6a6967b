"""Small mutations of real messages, as in ByzzFuzz (Winter et al., OOPSLA 2023). They work for any protocol.

A field is named by its path, such as `block.height` or `cut.tips.2.block`. Sets and mappings count as
lists, as `message_parts` describes. The changes are:

- `+k`, `-k`: add to a number. With `*` before the path, all fields of that name and value change together.
- `other k`: another value that this field has had, the k-th from the newest.
- `unknown`: a hash of no existing block. `flip`: the opposite truth value.
- `shorter`: a list without its last item, a certificate without its last signer, or a block without transactions.
- `repeated`: a list or a certificate with its first item in place of its last.
"""

import random
from collections.abc import Iterator, Sequence
from copy import replace
from functools import lru_cache
from hashlib import blake2b
from itertools import islice
from typing import Any, Final

from quorbit.consensus.message_parts import is_collection, map_parts, named_parts, parts_of, with_items
from quorbit.consensus.messages import Block, Message

CHANGE: Final = r"[+-]\d{1,12}|other \d{1,6}|unknown|flip|shorter|repeated"
"""The regular expression that matches the text of any change."""
_SKIPPED: Final = ("signature", "signatures", "signers", "payload")
"""Fields that are never mutated on their own. Replicas do not validate transactions, and signers pair with
signatures."""
_ITEMS: Final = 4
"""Only this many leading items of a list are candidates for mutation."""
_HASH_BYTES: Final = 32

Path = tuple[str, ...]


def _list_fields(value: Any, path: Path = (), owner: object = None) -> Iterator[tuple[Path, object, Any]]:
    """Yield the fields within `value` as `fields_of` lists them. `value` has the `path` and the key `owner`."""
    has_items = is_collection(value)
    for name, part in islice(named_parts(value), _ITEMS if has_items else None):
        if name not in _SKIPPED:
            key = (owner, "item") if has_items else (type(value), name)
            yield (*path, name), key, part
            yield from _list_fields(part, (*path, name), key)


@lru_cache(maxsize=256)
def _fields(message: Message) -> list[tuple[Path, object, Any]]:
    return [*_list_fields(message)]


def fields_of(message: Message) -> list[tuple[Path, object, Any]]:
    """List all fields of `message`, including nested ones, as (path, key, value).

    The path locates a field, as in `("block", "height")`. The key is its (class, name), for matching it in other
    messages.
    """
    # The result is cached if the message is hashable.
    try:
        return _fields(message)
    except TypeError:
        return [*_list_fields(message)]


def value_at(message: Message, field: str) -> Any:
    """Return the value of the field with a path such as "block.view" or "*view", which must exist."""
    wanted = tuple(field.removeprefix("*").split("."))
    return next(value for path, _, value in fields_of(message) if path == wanted)


def draw_changes(rng: random.Random, message: Message, cycle: int) -> list[tuple[str, str]]:
    """Draw one mutation for every field of `message`, as (field path, change) pairs such as ("view", "+1").

    `cycle` is the number of views until the same replica leads again. Some mutations add it to a field.
    """
    # The order is random, but outer fields tend to come first.
    fields = sorted(fields_of(message), key=lambda each: rng.expovariate(1 / len(each[0])))
    return [_draw_change(rng, path, value, cycle) for path, _, value in fields]


def _draw_change(rng: random.Random, path: Path, value: object, cycle: int) -> tuple[str, str]:
    field, other = ".".join(path), f"other {rng.choice([0, 0, 1, 2, 4])}"
    if type(value) is bool:
        return field, "flip"
    if type(value) is int:
        change = rng.choice(["+1", "-1", other, f"+{cycle}", f"+{1000 * cycle}", f"+{1000 * cycle}"])
        if change != other and rng.random() < 0.3:
            return f"*{field}", change
        return field, change
    if type(value) is bytes:
        return field, rng.choice([other, other, "unknown"])
    if isinstance(value, Block):
        return field, rng.choice([other, "shorter"])
    if is_collection(value) or hasattr(value, "signers"):
        return field, rng.choice([other, other, "shorter", "repeated"])
    return field, other


def mutate(message: Message, field: str, change: str, known: Sequence[Message]) -> Message | None:
    """Return an unsigned copy of `message` with one field changed, or None if the change does not fit the field.

    `field` is a path such as "block.height", and `change` is a mutation such as "+1". `known` lists earlier messages,
    oldest first, from which a mutation can borrow a value.
    """
    if change:
        fields = fields_of(message)
        wanted = tuple(field.removeprefix("*").split("."))
        found = next((each for each in fields if each[0] == wanted), None)
        if found is None:
            return None
        _, key, old = found
        try:
            new = _other(key, old, known, int(change[6:])) if change.startswith("other") else _changed(old, change)
            paths = [wanted]
            if field.startswith("*"):
                paths = [path for path, _, value in fields if path[-1] == wanted[-1] and value == old]
            message = _replaced(message, paths, new)
        except LookupError, TypeError, ValueError, AttributeError:  # also from a struct that validates its fields
            return None
    return replace(message, signature=b"")


def _other(key: object, old: Any, known: Sequence[Message], age: int) -> Any:
    """Return a replacement for the value `old` of a message field, taken from the same field in the `known` messages.

    `key` identifies the field. `age` picks the candidate: 0 is the newest, 1 the one before it. Raises `IndexError` if
    there is no candidate.
    """
    # For a hash field, the ids of all known blocks are candidates too.
    values: list[Any] = []
    for message in reversed(known):
        for _, its_key, value in fields_of(message):
            if type(old) is bytes and isinstance(value, Block):
                its_key, value = key, value.id
            if its_key == key and value != old and value not in values:
                values.append(value)
        if len(values) > age:
            return values[age]
    return values[-1]


def _changed(value: Any, change: str) -> Any:
    """Return `value` after a mutation such as "+1" or "flip". Raises `TypeError` if `change` does not fit."""
    if change[0] in "+-" and type(value) is int:
        return value + int(change)
    if change == "flip" and type(value) is bool:
        return not value
    if change == "unknown" and type(value) is bytes:
        return blake2b(value, digest_size=_HASH_BYTES).digest()
    if change == "shorter" and isinstance(value, Block):
        return replace(value, payload=value.payload.emptied())
    if change in ("shorter", "repeated") and is_collection(value):
        items = parts_of(value)
        last = items[:1] if change == "repeated" else ()
        return with_items(value, [*items[:-1], *last])
    if change in ("shorter", "repeated") and hasattr(value, "signers"):

        def change_per_signer(_: str, part: Any) -> Any:
            is_per_signer = is_collection(part) and len(part) == len(value.signers)
            return _changed(part, change) if is_per_signer else part

        return map_parts(value, change_per_signer)
    raise TypeError(change)


def _replaced(value: Any, paths: Sequence[Path], new: Any) -> Any:
    """Return `value` with `new` at all `paths`. They change together, because each change may reorder a set."""
    if not paths:
        return value
    if () in paths:
        return new
    return map_parts(value, lambda name, part: _replaced(part, [path[1:] for path in paths if path[0] == name], new))
