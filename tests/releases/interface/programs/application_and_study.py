"""An application of one's own, and a study that is run and read from Python."""

import os
from hashlib import sha256

from quorbit import Observer, load_scenario, load_study, run_study, simulate
from quorbit.application import Application, Reply


class Counter(Application):
    """Counts transactions."""

    count = 0

    def apply(self, block):
        self.count += len(block.transactions)
        return [Reply() for _ in block.transactions]

    def state_root(self):
        return sha256(str(self.count).encode()).digest()


class Applied(Observer):
    """Collects the replicas that have applied a block."""

    def __init__(self):
        self.replicas = set()

    def applied(self, now_ns, replica, execution):
        self.replicas.add(replica)


if __name__ == "__main__":
    seen = Applied()
    own = {"application.name": "application_and_study:Counter", "application.folder": os.path.abspath("programs")}
    result = simulate(load_scenario("0.3.0/scenarios/ledger_tendermint.toml", set=own), observers=[seen])
    assert result.ok and result.application.succeeded > 0 and seen.replicas == {0, 1, 2, 3}

    vary = {"network.delay_ms": [10, 20]}
    study = run_study("0.3.0/scenarios/ledger_tendermint.toml", vary=vary, set={"duration_blocks": 3}, repeat=2, out="kept")
    again = load_study("kept")
    assert again.answer == study.answer and len(again.runs) == 4
    assert "|" in again.markdown("network.messages") and "tabular" in again.latex()
