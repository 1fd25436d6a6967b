"""Writes the traces: `python -m tests.consensus.gasper_oracle.record`. Verify them with `make specification`.

Some are what one host saw in a run with forks. The others come from `histories.py`. They were chosen so that
each planted mistake shows in one.
"""

import json
import random
from typing import ClassVar

from quorbit import simulate
from quorbit.consensus.protocols.gasper import Gasper
from quorbit.consensus.protocols.gasper_fork_choice import ForkChoice
from tests.consensus.gasper_oracle.histories import EPOCHS, SLOTS, History, stage_all
from tests.consensus.gasper_oracle.replay import RULES, TRACES, answer_of, name_of, write_vote
from tests.ideal import make_scenario

RUN_SEEDS = (1, 2)
HISTORY_SEEDS = (0, 2, 5, 10)


class RecordingChoice(ForkChoice):
    def __init__(self, rules, steps):
        super().__init__(rules)
        self._steps = steps

    def _note(self, taken, **what):
        at = [self.slot, self.into_slot_ns * RULES.slot_ns // self.rules.slot_ns]
        self._steps.append({"at": at, **what, "answer": answer_of(self, taken, proposing=not what)})
        return taken

    def tick(self, now_ns):
        slot = self.slot
        super().tick(now_ns)
        if self.slot > slot:
            self._note(True)

    def add_block(self, block, votes):
        names = {"block": name_of(block.id), "parent": name_of(block.parent), "slot": block.view}
        return self._note(super().add_block(block, votes), **names, votes=[write_vote(*each) for each in votes])

    def add_vote(self, vote, validators, *, in_block):
        taken = super().add_vote(vote, validators, in_block=in_block)
        return self._note(taken, vote=write_vote(vote, validators), in_block=in_block)


class RecordedGasper(Gasper):
    lines: ClassVar[list] = []

    def __init__(self, seat):
        super().__init__(seat)
        if self.me == 0:
            committees = [sum(self._duties.of_slot(slot).voters.values()) for slot in range(SLOTS * (EPOCHS + 1))]
            self.lines[:] = [{"committees": committees}]
            self.choice = RecordingChoice(self.choice.rules, self.lines)


def record_run(seed):
    """Return the trace of a run with late proposers, lost messages and two partitions."""
    rng, faults = random.Random(seed), [{"kind": "loss", "target": "all", "rate": 0.05}]
    for begin_s in (rng.uniform(12, 20), rng.uniform(36, 42)):
        target = [f"replica/{each}" for each in range(rng.choice((2, 3, 4)))]
        faults.append({"kind": "partition", "target": target, "window_s": [begin_s, begin_s + rng.uniform(4, 12)]})
    parameters = {"slot_ms": 1000, "validators": RULES.validators, "publish_ms": 200, "publish_spread_ms": 120}
    tables = {
        "seed": seed,
        "duration_s": SLOTS * EPOCHS + 0.5,
        "committee": [{"on": "laboratory", "count": 8}],
        "network": {"model": "fixed", "delay_ms": 60},
        "compute": {"signatures": "modelled"},
        "consensus": {
            "protocol": "tests.consensus.gasper_oracle.record:RecordedGasper",
            "delta_ms": 150,
            "parameters": parameters,
        },
        "fault": faults,
    }
    assert simulate(make_scenario(tables)).consensus.stale_blocks
    return RecordedGasper.lines


def main():
    traces = {f"run_{seed}": list(record_run(seed)) for seed in RUN_SEEDS}
    traces |= {f"history_{seed}": History(seed).lines for seed in HISTORY_SEEDS} | stage_all()
    for old in TRACES.iterdir():
        old.unlink()
    for name, lines in traces.items():
        text = "".join(json.dumps(line, separators=(",", ":")) + "\n" for line in lines)
        (TRACES / f"{name}.jsonl").write_text(text, encoding="utf-8")


if __name__ == "__main__":
    from tests.consensus.gasper_oracle import record  # the run loads its protocol from the module of this name

    record.main()
