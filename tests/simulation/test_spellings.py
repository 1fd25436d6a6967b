"""One protocol gives the same results however it spells its types: in virtual time, on nodes and under attack."""

import re
import sys
from functools import cache
from typing import NamedTuple

import pytest

from quorbit import simulate
from quorbit.consensus.type_hints import Hint
from quorbit.fuzz.steps.certificates import Wrapping, certificate_fields
from quorbit.fuzz.steps.mutations import fields_of, mutate
from quorbit.launch.launcher import Options
from quorbit.launch.stepped.run import simulate_stepped
from quorbit.node.protocol_registry import protocol_of
from quorbit.node.protocol_source import unload_modules
from quorbit.node.wire import can_aggregate, decoder, encode
from quorbit.protocol import QuorumCertificate
from quorbit.world.build import build_world
from tests.ideal import make_scenario

# The starter, whose replicas also pass on their peers' signed timeouts and their own certificates.
PROTOCOL = """
from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated, NamedTuple

import msgspec

from quorbit.protocol import Broadcast, Measured, Message, Persist, QuorumCertificate, Timeout, View
from quorbit.starter.my_protocol import MyProtocol

lazy from {module}_state import Sent

if TYPE_CHECKING:
    from nowhere import Unknown

type Many[Item] = tuple[Item, ...]
type Numbered[Number, Item] = Mapping[Number, Item]

class InStruct[Item](msgspec.Struct, frozen=True):
    inner: tuple[Item, ...]

@dataclass(frozen=True)
class InDataclass[Item]:
    inner: Many[Item]

class InNamedTuple[Item](NamedTuple):
    inner: list[Item]

class Reports(Message, frozen=True, array_like=True, tag=True):
    view: View
    reports: {reports}

class Proofs(Message, frozen=True, array_like=True, tag=True):
    view: View
    proofs: {proofs}

def pack(numbered: Unknown):
    return {pack}

def unpack(packed):
    return {unpack}

class Spelled(MyProtocol):
    messages = (*MyProtocol.messages, Reports, Proofs)

    def on_start(self, recovered):
        self.reports, self.locks = {{}}, {{}}
        self.sent = recovered["sent"].count if "sent" in recovered else 0
        super().on_start(recovered)

    def on_message(self, sender, message):
        if isinstance(message, Reports):
            self.emit(Measured("reported", sum(each.view for each in unpack(message.reports))))
        elif isinstance(message, Proofs):
            self.emit(Measured("proven", sum(each.view * len(each.signers) for each in unpack(message.proofs))))
        else:
            super().on_message(sender, message)

    def begin_view(self):
        super().begin_view()
        self.emit(Broadcast(Timeout(self.view, self.lock)))
        self.locks[self.lock.view] = self.lock
        self.sent += 1
        self.emit(Persist("sent", Sent(self.sent)), Measured("sent", self.sent))
        self.emit(Broadcast(Proofs(self.view, pack(self.locks))))

    def learn(self, certificate, sender, message):
        if isinstance(message, Timeout):
            self.reports[sender] = message
        return super().learn(certificate, sender, message)

    def propose(self):
        # Nobody has seen these signatures, so each receiver must verify them.
        unseen = {{
            peer: msgspec.structs.replace(each, signature=bytes([peer, self.view]) * 32)
            for peer, each in self.reports.items()
        }}
        self.emit(Broadcast(Reports(self.view, pack(unseen))))
        super().propose()
"""
STATE = """
import msgspec

class Sent(msgspec.Struct, frozen=True):
    count: int
"""


class Spelling(NamedTuple):
    """How a field holds several values of the type T, which `pack` takes from the dictionary `numbered`."""

    hint: str
    pack: str = "tuple(numbered.values())"
    unpack: str = "packed"


SPELLINGS = {
    "tuple": Spelling("tuple[T, ...]"),
    "string": Spelling('"tuple[T, ...]"'),
    "marked": Spelling("Annotated[tuple[Annotated[T, []], ...], 'a mark']"),
    "alias": Spelling("Many[T]"),
    "list": Spelling("list[T]", "list(numbered.values())"),
    "set": Spelling("set[T]", "set(numbered.values())"),
    "frozenset": Spelling("frozenset[T]", "frozenset(numbered.values())"),
    "dict": Spelling("dict[int, T]", "dict(numbered)", "packed.values()"),
    "frozendict": Spelling("frozendict[int, T]", "frozendict(numbered)", "packed.values()"),
    "mapping": Spelling("Numbered[int, T]", "dict(numbered)", "packed.values()"),
    "keys": Spelling("frozendict[T, int]", "frozendict({each: key for key, each in numbered.items()})"),
    "pairs": Spelling("tuple[tuple[int, T], ...]", "tuple(numbered.items())", "[each for _, each in packed]"),
    "struct": Spelling("InStruct[T]", "InStruct(tuple(numbered.values()))", "packed.inner"),
    "dataclass": Spelling("InDataclass[T]", "InDataclass(tuple(numbered.values()))", "packed.inner"),
    "named_tuple": Spelling("InNamedTuple[T]", "InNamedTuple(list(numbered.values()))", "packed.inner"),
}
OTHERS = [name for name in SPELLINGS if name != "tuple"]
CRASH = {"kind": "crash", "target": "replica/2", "window_s": [0.5, 0.9]}
ATTACKS = {
    "assembler": {"habits": ["Reports coins=1", "Proofs coins=2", "Reports coins=3 invents=true"]},
    "stale_certificate": {},
    "weak_certificate": {},
}


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("spellings")
    for name, (hint, pack, unpack) in SPELLINGS.items():
        text = PROTOCOL.format(
            module=f"spelled_{name}",
            reports=re.sub(r"\bT\b", "Timeout", hint),
            proofs=re.sub(r"\bT\b", "QuorumCertificate", hint),
            pack=pack,
            unpack=unpack,
        )
        (folder / f"spelled_{name}.py").write_text(text)
        (folder / f"spelled_{name}_state.py").write_text(STATE)
    yield folder
    unload_modules(folder)


def scenario_of(folder, spelling, fault):
    return make_scenario(
        {
            "duration_s": 1.5,
            "consensus": {"protocol": f"spelled_{spelling}:Spelled", "protocol_folder": str(folder), "delta_ms": 50},
            "committee": [{"on": "laboratory", "count": 4}],
            "network": {"model": "fixed", "delay_ms": 10},
            "workload": {"transactions_per_s": 40},
            "compute": {"sign_us": 1000, "verify_us": 3000},
            "fault": [fault],
        }
    )


@cache
def figures_of(folder, spelling, attack=None):
    """Return what must not depend on the spelling. The digest does, because a mapping has other bytes than a list."""
    byzantine = {"kind": "byzantine", "behaviour": attack, "target": "replica/1", "window_s": [0.0]}
    result = simulate(scenario_of(folder, spelling, CRASH if attack is None else byzantine | ATTACKS[attack]))
    return result.consensus, result.measured, result.compute, result.faults


@pytest.mark.parametrize("spelling", OTHERS)
def test_every_spelling_gives_the_same_figures(folder, spelling):
    assert figures_of(folder, spelling) == figures_of(folder, "tuple")


@pytest.mark.parametrize("spelling", OTHERS)
@pytest.mark.parametrize("attack", ATTACKS)
def test_an_attack_does_the_same_to_every_spelling(folder, attack, spelling):
    *_, (fault,) = expected = figures_of(folder, "tuple", attack)
    assert fault.effect.count > 0
    assert figures_of(folder, spelling, attack) == expected


@pytest.mark.validate
@pytest.mark.parametrize("spelling", SPELLINGS)
@pytest.mark.ci_cases("frozenset")
def test_nodes_with_a_crash_give_the_digest_of_virtual_time(folder, spelling):
    scenario, told = scenario_of(folder, spelling, CRASH), []
    on_nodes = simulate_stepped(build_world(scenario), Options(processes=2, tell=told.append))
    assert on_nodes.digest == simulate(scenario).digest
    assert not any("beginning again" in line for line in told)


@pytest.mark.parametrize("spelling", SPELLINGS)
def test_the_fuzzer_places_and_changes_a_certificate_in_every_spelling(folder, spelling):
    protocol_of(f"spelled_{spelling}:Spelled", folder)
    module = sys.modules[f"spelled_{spelling}"]
    certificate = QuorumCertificate(7, (0, 1), (b"0", b"1"), "certify", 3, b"block")

    (path,) = certificate_fields((module.Proofs,))
    message = Wrapping(certificate, 1, ()).build(Hint(module.Proofs), tuple(path.split(".")[1:]))
    assert [*module.unpack(message.proofs)] == [certificate]
    assert decoder([module.Proofs]).decode(encode(message)) == message
    assert can_aggregate([module.Proofs])

    (field,) = (".".join(path) for path, _, value in fields_of(message) if value is certificate)
    shorter = mutate(message, field, "shorter", ())
    assert [each.signers for each in module.unpack(shorter.proofs)] == [(0,)]
    later = mutate(message, f"*{field}.view", "+1", ())
    assert [each.view for each in module.unpack(later.proofs)] == [8]
