"""The walk through a message reads and rebuilds every kind of value."""

import os
import subprocess
import sys
from dataclasses import dataclass, field
from typing import NamedTuple

import msgspec
import pytest

from quorbit.consensus.groups import Within
from quorbit.consensus.message_parts import encode_with_sorted_sets, map_parts, named_parts, parts_of
from quorbit.consensus.messages import Message, Vote
from quorbit.node.wire import encode


class Struct(msgspec.Struct, frozen=True):
    first: int
    second: int


@dataclass(frozen=True)
class Data:
    first: int
    second: int


class Named(NamedTuple):
    first: int
    second: int


def doubled(_, value):
    return 2 * value if isinstance(value, int) else map_parts(value, doubled)


@pytest.mark.parametrize("record", [Struct, Data, Named])
def test_a_record_has_its_fields(record):
    assert [*named_parts(record(2, 1))] == [("first", 2), ("second", 1)]
    changed = doubled("", record(2, 1))
    assert (type(changed), changed) == (record, record(4, 2))


@pytest.mark.parametrize("collection", [tuple, list, set, frozenset])
def test_a_collection_has_its_items(collection):
    assert [*named_parts(collection([1, 8]))] == [("0", 1), ("1", 8)]
    changed = doubled("", collection([1, 8]))
    assert (type(changed), changed) == (collection, collection([2, 16]))


@pytest.mark.parametrize("mapping", [dict, frozendict])
def test_a_mapping_has_its_keys_and_values(mapping):
    assert parts_of(mapping({Named(1, 2): 3})) == ((Named(1, 2), 3),)
    changed = doubled("", mapping({Named(1, 2): 3}))
    assert (type(changed), changed) == (mapping, {Named(2, 4): 6})


def test_a_value_without_changes_is_not_copied():
    value = {"key": [frozenset({b"a"})]}
    assert doubled("", value) is value


def test_a_record_that_checks_its_set_can_be_encoded():
    class Checked(msgspec.Struct, array_like=True):
        voters: frozenset[int]

        def __post_init__(self):
            assert self.voters <= {1, 8}

    assert msgspec.msgpack.decode(encode_with_sorted_sets(Checked(frozenset([8, 1])))) == [[1, 8]]


def test_a_dataclass_keeps_the_fields_that_its_constructor_does_not_take():
    @dataclass
    class Late:
        voters: frozenset[int] = field(init=False)
        round: int = field(default=0, init=False)

    late = Late()
    late.voters, late.round = frozenset([8, 1]), 7
    assert msgspec.msgpack.decode(encode_with_sorted_sets(late)) == {"voters": [1, 8], "round": 7}


def test_a_wrapper_sorts_the_set_of_a_statement_that_it_does_not_declare():
    class Statement(Message, frozen=True, array_like=True):
        voters: frozenset[int]

    class Wrapper(Within[Vote], frozen=True):
        pass

    voters = frozenset([8, 1])
    assert list(voters) == [8, 1]
    assert encode(Wrapper(b"", Statement(voters))) == msgspec.msgpack.encode(Wrapper(b"", Statement((1, 8))))


def test_sets_have_one_order_under_any_hash_seed():
    code = (
        "from quorbit.consensus.message_parts import *\n"
        "words = {frozenset(word) for word in ('fed', 'cba', 'ihg')}\n"
        "print(msgspec.msgpack.decode(encode_with_sorted_sets(words)), [min(each) for each in parts_of(words)])"
    )
    for seed in "12":
        printed = subprocess.check_output([sys.executable, "-c", code], env=os.environ | {"PYTHONHASHSEED": seed})
        assert printed.strip() == b"[['a', 'b', 'c'], ['d', 'e', 'f'], ['g', 'h', 'i']] ['a', 'd', 'g']"
