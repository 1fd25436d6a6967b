"""The check that a replica which catches up is sent what it missed about once."""

import pytest

from quorbit.consensus.protocols.pbft import Pbft
from quorbit.fuzz.draw import draw_for_campaign
from quorbit.fuzz.trial import attempt
from quorbit.protocol import Ancestors, Broadcast, Fetch, Send
from tests.laboratory import constant, run_matrix

SLEEP = {"kind": "crash", "target": "replica/2", "window_s": [0.1, 1.0]}
LOAD = {"transactions_per_s": 1000, "transaction_bytes": 1000}


class ImpatientPbft(Pbft):
    """Sends every request to all, twice."""

    def emit(self, *effects):
        for effect in effects:
            asks = type(effect) is Send and type(effect.message) is Fetch
            super().emit(*([Broadcast(effect.message)] * 2 if asks else [effect]))


class VerbosePbft(Pbft):
    """Answers with the whole chain, whatever the peer has."""

    def on_message(self, sender, message):
        if type(message) is not Fetch:
            super().on_message(sender, message)
        elif block := self.tree.get(message.block, message.height):
            self.emit(Send(sender, Ancestors(tuple(self.tree.ancestors(block, 0)))))


def fetched_bytes(*faults, mutant=None, delta_ms=50, duration_s=1.8):
    tables = {"consensus": {"delta_ms": delta_ms}, "fault": list(faults), "workload": LOAD}
    result = run_matrix("pbft", constant(4, 20), duration_s, protocol_class=mutant, **tables)
    return result, next(check for check in result.safety.checks if check.name == "fetched bytes")


def test_a_replica_that_fetches_once_passes():
    result, check = fetched_bytes(SLEEP)
    fetched, missed = (int(word.replace(",", "")) for word in check.detail.split() if word[0].isdigit())
    assert (result.ok, check.applies) == (True, True)
    assert 800_000 < missed <= fetched < 1.5 * missed


def test_asking_every_peer_fails():
    result, check = fetched_bytes(SLEEP, mutant=ImpatientPbft)
    assert not check.ok
    assert not result.ok
    assert result.safety.first_violation.replicas == [2]
    assert (check.kind, result.outcome.kind) == ("liveness", "healthy")


def test_blocks_that_were_committed_before_do_not_count_as_missed():
    nap = SLEEP | {"window_s": [2.0, 2.1]}
    assert not fetched_bytes(nap, mutant=VerbosePbft, duration_s=2.6)[1].ok


@pytest.mark.parametrize(
    ("faults", "delta_ms", "why"),
    [
        ([SLEEP | {"window_s": [0.1]}], 50, "no answers"),
        ([SLEEP, {"kind": "loss", "target": "replica/2", "rate": 0.01}], 50, "loss"),
        ([SLEEP], 15, "longer than Δ"),
    ],
)
def test_it_says_why_it_does_not_apply(faults, delta_ms, why):
    _, check = fetched_bytes(*faults, mutant=ImpatientPbft, delta_ms=delta_ms, duration_s=1.4)
    assert (check.ok, check.applies) == (True, False)
    assert why in check.detail


@pytest.mark.validate
def test_the_fuzzer_draws_a_long_sleep_that_shows_it():
    tables = draw_for_campaign("pbft", 1, 4)
    assert not attempt(tables).failed
    assert "fetched bytes" in attempt(tables, ImpatientPbft).failed
