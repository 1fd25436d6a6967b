"""A user's message may call its fields what it likes, also what Quorbit's own messages call theirs."""

import msgspec
import pytest

from quorbit import ScenarioError, simulate
from quorbit.consensus.byzantine import BEHAVIOURS
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from quorbit.protocol import Broadcast, Message
from quorbit.starter.my_protocol import MyProtocol
from tests.cases import quickly
from tests.ideal import make_scenario

OURS = {field for name in BUILT_IN for kind in load_protocol(name).messages for field in kind.__struct_fields__}
NAMES = sorted((OURS | {"signers", "signatures"}) - set(dir(Message)))


def announcing(names, hint, value):
    """Return a correct protocol that also broadcasts a message with `value` under each of `names`."""
    fields = [(name, hint) for name in names]
    note = msgspec.defstruct("Note", fields, bases=(Message,), module=__name__, frozen=True, array_like=True, tag=True)

    class Announcing(MyProtocol):
        messages = (*MyProtocol.messages, note)

        def on_proposal(self, sender, proposal):
            super().on_proposal(sender, proposal)
            self.emit(Broadcast(note(**dict.fromkeys(names, value))))

        def on_message(self, sender, message):
            if not isinstance(message, note):
                super().on_message(sender, message)

    return Announcing


Hashes = announcing(NAMES, tuple[bytes, ...], (bytes(32),))
Texts = announcing(NAMES, str, "seven")
Numbers = announcing(NAMES, int, 2**63)


def run(protocol, **keys):
    tables = {
        "duration_s": 0.3,
        "consensus": {"protocol": f"{__name__}:{protocol}", "delta_ms": 20},
        "committee": [{"on": "laboratory", "count": 4}],
        "network": {"model": "fixed", "delay_ms": 5},
    }
    return simulate(make_scenario(tables | keys))


@pytest.mark.parametrize("protocol", ["Hashes", "Texts", "Numbers"])
def test_a_run_passes_whatever_the_fields_hold(protocol, tmp_path):
    crash = {"kind": "crash", "target": "replica/3", "window_s": [0.2]}
    result = run(protocol, fault=[crash], compute={"verification": "aggregate"})
    result.write(tmp_path)
    assert result.ok
    assert "note" in result.messages["kind"].to_pylist()


ATTACKS = [name for name, kind in BEHAVIOURS.items() if kind.suits != "mining" and kind.aims_at != "clients"]


@pytest.mark.parametrize("behaviour", quickly(ATTACKS, lambda name: name == "twins"))
@pytest.mark.ci_cases("equivocate", "double_vote", "fork", "inflate_view", "*_certificate")
def test_attackers_cope_with_such_fields(behaviour):
    for protocol in ("Hashes", "Texts", "Numbers"):
        result = run(protocol, fault=[{"kind": "byzantine", "target": "replica/3", "behaviour": behaviour}])
        assert result.consensus.committed_blocks
        assert not result.safety.violations


@pytest.mark.parametrize("name", ["signature", "statement", "evidence", "proposes", "certificates"])
def test_a_field_that_message_defines_is_named(name, monkeypatch):
    monkeypatch.setitem(globals(), "Reserved", announcing([name], int, 7))
    with pytest.raises(ScenarioError, match=f"defines '{name}', so rename that field of Note"):
        run("Reserved")


Signed = announcing(["signature"], bytes | None, b"")


def test_a_message_may_declare_its_signature_again():
    assert run("Signed").ok
