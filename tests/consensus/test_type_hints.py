"""A type hint means the same in each spelling, to every part of Quorbit that reads a user's hints."""

from annotationlib import ForwardRef
from typing import TYPE_CHECKING, Annotated, Final, Literal, NewType, Optional

import msgspec
import pytest

from quorbit.commands.protocol_facts import describe_parameters
from quorbit.consensus.byzantine import Byzantine
from quorbit.consensus.byzantine.signature_pool import SignaturePool
from quorbit.consensus.pace import PACE, pace_keys
from quorbit.consensus.protocols.pbft import Pbft
from quorbit.consensus.type_hints import Hint, field_hints, hints_within, read_hint
from quorbit.fuzz.steps.certificates import certificate_fields
from quorbit.fuzz.steps.probes import _view_fields
from quorbit.node.attack_registry import load_attack
from quorbit.node.own_messages import wrapped_types
from quorbit.node.protocol_registry import load_protocol
from quorbit.protocol import (
    Committee,
    Fetch,
    Message,
    QuorumCertificate,
    Timeout,
    TimeoutCertificate,
    View,
    Vote,
    Within,
)
from quorbit.scenario.checks.protocol import check_parameters

if TYPE_CHECKING:
    from decimal import Decimal

type Slot = Annotated[float, PACE]
type Paced[Number] = Annotated[Number, PACE]
type Maybe[Value] = None | Value  # noqa: RUF036
type Swapped[Key, Value] = dict[Value, Key]
type Tree = tuple[Vote, Tree | None]
type Proof = QuorumCertificate
type Round = View
type Mode = Literal["fast", "slow"]


@pytest.mark.parametrize(
    ("written", "is_optional"),
    [
        (Annotated[float, PACE], False),
        (Final[Slot], False),
        (Slot, False),
        ("Slot", False),
        (Paced[float], False),
        (Annotated[float, PACE] | None, True),
        (Annotated[float | None, PACE], True),
        (Optional["Slot"], True),
        (Maybe[Paced[float]], True),
    ],
    ids=str,
)
def test_a_mark_is_found_in_every_spelling(written, is_optional):
    class Own(Pbft):
        Parameters = msgspec.defstruct("Parameters", [("tick_ms", written, 0.0)], module=__name__)

    assert field_hints(Own.Parameters) == {"tick_ms": Hint(float, (PACE,), is_optional)}
    assert pace_keys(Own) == ["tick_ms"]


def test_a_generic_alias_binds_its_arguments_by_name():
    assert read_hint(Swapped[Vote, int]).type == dict[int, Vote]


def test_a_recursive_alias_is_searched_once():
    assert [hint.kind for hint in hints_within([read_hint(Tree)]) if hint.is_record] == [Vote]


def test_a_name_for_type_checkers_leaves_the_other_fields_readable():
    class Own(msgspec.Struct):
        price: Decimal
        quoted: "Decimal"  # noqa: UP037
        proof: Proof

    price, quoted, proof = field_hints(Own).values()
    assert (type(price.type), type(quoted.type), proof.type) == (ForwardRef, ForwardRef, QuorumCertificate)


@pytest.mark.parametrize("written", [Proof, "Proof", Maybe[Proof], NewType("Named", QuorumCertificate)], ids=str)
def test_the_fuzzer_finds_a_certificate_behind_another_name(written):
    decided = msgspec.defstruct("Decided", [("proof", written)], bases=(Message,), module=__name__)
    assert certificate_fields((decided,)) == {"Decided.proof": decided}


def test_the_probes_find_a_view_behind_an_alias_and_in_a_base():
    class Base(Message, frozen=True):
        round: Round

    class Own(Base, frozen=True):
        count: int

    assert _view_fields(Own(1, 2)) == ["round"]


def test_a_group_lists_its_messages_through_an_alias():
    type Inner = Annotated[Vote, "a mark"] | Fetch

    class Own(Within[Inner], frozen=True):
        pass

    assert wrapped_types(Own) == (Vote, Fetch)


def test_the_choices_of_a_parameter_are_named_behind_an_alias():
    class Own(msgspec.Struct):
        mode: Mode = "fast"

    (mistake,) = check_parameters("own", Own, {"mode": "quick"}, ())
    assert 'must be one of "fast", "slow"' in str(mistake)
    assert describe_parameters(Own) == {"mode": 'One of "fast", "slow".'}


class Checked(Byzantine):
    def edit_message(self, outgoing: Decimal) -> Decimal:
        return outgoing


def test_methods_may_name_what_only_type_checkers_know():
    class Own(Timeout, frozen=True):
        @staticmethod
        def certified(timeouts: Decimal) -> TimeoutCertificate:
            return Timeout.certified(timeouts)

    assert SignaturePool([Own], Committee.of(4), 3)._gathered == {Own: TimeoutCertificate}
    assert load_attack(f"{__name__}:Checked", None) is Checked


class Priced(Message, frozen=True):
    price: Decimal


class Nested(Message, frozen=True):
    tree: Tree


class PricedMessage(Pbft):
    messages = (*Pbft.messages, Priced)


class PricedParameters(Pbft):
    class Parameters(msgspec.Struct):
        price: Decimal | None = None


class NestedMessage(Pbft):
    messages = (*Pbft.messages, Nested)


@pytest.mark.parametrize(
    ("name", "reason"),
    [
        ("PricedMessage", "a type in Priced is needed at run time, but name 'Decimal' is not defined; import it"),
        ("PricedParameters", "a type in Parameters is needed at run time"),
        ("NestedMessage", "a type alias in Nested contains itself"),
    ],
)
def test_a_field_that_cannot_be_decoded_is_refused(name, reason):
    with pytest.raises(LookupError, match=reason):
        load_protocol(f"{__name__}:{name}")
