"""Subclasses of built-in protocols, as the page on writing a protocol shows them."""

from importlib import import_module

from quorbit import make_scenario, simulate
from quorbit.consensus.protocols.hotstuff import HotStuff
from quorbit.protocol import Broadcast, Committee, Group, LaneCuts, PlaneByPlane, Settled, Star, Within

CLASSES = {
    "alpenglow": "Alpenglow",
    "autobahn": "Autobahn",
    "hotstuff": "HotStuff",
    "hotstuff2": "HotStuff2",
    "jolteon": "Jolteon",
    "longest_chain": "LongestChain",
    "minimmit": "Minimmit",
    "monadbft": "MonadBft",
    "mysticeti": "Mysticeti",
    "orbitbft": "OrbitBft",
    "pbft": "Pbft",
    "raft": "Raft",
    "simplex": "Simplex",
    "streamlet": "Streamlet",
    "tendermint": "Tendermint",
}
for module, name in CLASSES.items():
    assert getattr(import_module(f"quorbit.consensus.protocols.{module}"), name).facts.name == module


class Patient(HotStuff):
    def _hold_back_ns(self) -> int:
        """The time for which a leader still waits before it proposes."""
        return max(0, self._turn_began_ns + 20_000_000 - self.now_ns)


LABORATORY = {
    "duration_s": 1,
    "consensus": {"protocol": "hotstuff", "delta_ms": 50},
    "committee": [{"on": "laboratory", "count": 4}],
    "network": {"model": "fixed", "delay_ms": 10},
}
plain, patient = (simulate(make_scenario(LABORATORY), protocol=each) for each in (HotStuff, Patient))
assert plain.ok and patient.ok
assert patient.consensus.block_interval_ms.p50 > plain.consensus.block_interval_ms.p50 + 15

assert Committee.of(4).spare == 1
assert all(callable(each) for each in (Broadcast, Group, LaneCuts, PlaneByPlane, Settled, Star, Within))
