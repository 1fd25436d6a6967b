"""One Byzantine replica of four lends its votes to some honest ones and not to the last, which must go on all the same.

The cases were found by `quorbit fuzz pbft`.
"""

from typing import Any

import pytest

from quorbit.consensus.protocols.pbft import Pbft, StableCheckpoint
from quorbit.protocol import ReplicaId
from tests.laboratory import constant, run_matrix
from tests.simulation.runs import failed, partition

DELTA_MS = 20.0


class DeafPbft(Pbft):
    """Takes no proof of what others have committed from them."""

    def _on_stable_checkpoint(self, sender: ReplicaId, message: StableCheckpoint) -> None:
        pass


def twins(replica: int, begin_s: float, *victims: int) -> dict[str, Any]:
    keys = {"victims": [f"replica/{i}" for i in victims]} if victims else {}
    return {
        "kind": "byzantine",
        "behaviour": "twins",
        "target": f"replica/{replica}",
        "window_s": [begin_s],
        **keys,
    }


CASES = {
    "two leaders": [twins(0, 0.0)],
    "two leaders, one for a single victim": [twins(0, 0.0, 2)],
    "a backup, after a loss": [
        twins(2, 0.3, 1),
        {"kind": "loss", "target": "replica/1", "window_s": [0.4, 0.43], "rate": 1.0},
    ],
    "a later leader": [partition([3], 0.1, 0.35), twins(2, 0.0, 1)],
    "two partitions": [partition([0], 0.5, 0.53), partition([1], 0.3, 0.32), twins(2, 0.0, 1, 3)],
}


def broken(case: str, protocol: type[Pbft]) -> set[str]:
    """The checks that fail; whoever commits nothing after 0.8 s fails "recovery"."""
    consensus, expect = {"delta_ms": DELTA_MS}, {"progress_after_s": 0.8}
    faults = CASES[case]
    return failed(
        run_matrix(
            "pbft", constant(4, 10), 1.6, protocol_class=protocol, consensus=consensus, fault=faults, expect=expect
        )
    )


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize("case", CASES)
def test_whoever_is_kept_out_commits_what_the_others_do(case: str) -> None:
    assert not broken(case, Pbft)


def test_without_the_proof_it_never_would() -> None:
    assert broken("two leaders", DeafPbft) == {"recovery"}
