"""Trials of the keys of faults, and of those that judge a run."""

from quorbit import simulate
from tests.laws.key_trials.scenarios import CRASH, LAB, MINING, ORBIT, slowed
from tests.laws.key_trials.trial import trials


def fault_trials(tables, fault, **values):
    return trials(tables | {"fault": [fault]}, {f"fault.0.{key}": value for key, value in values.items()})


def attack(behaviour, **keys):
    return {"kind": "byzantine", "target": "replica/0", "behaviour": behaviour, **keys}


def verdict(scenario):
    return simulate(scenario).ok


ALL_CRASH = CRASH | {"target": "all"}
ONE_HOUR = slowed(ORBIT, 3600)
CONNECTED, SPLIT = [[0, 1, 2, 3, 4]], [[0, 1, 2], [3, 4]]

FAULTS = [
    *fault_trials(
        LAB, CRASH | {"window_s": [0.1, 0.2]}, kind="partition", target="replica/1", window_s=[0.2, 0.3], every_s=0.2
    ),
    *fault_trials(LAB, CRASH, of_dish=True),  # loading drops such a fault, since no station has a dish
    *fault_trials(LAB, ALL_CRASH | {"window_s": [0.2]}, count=1, share=0.25),
    *fault_trials(ORBIT, {"kind": "outage", "target": "shell/a", "count": 1}, among="links"),
    *fault_trials(LAB, ALL_CRASH | {"crashes_per_day": 100_000}, crashes_per_day=300_000, reboot_s=0.05),
    *fault_trials(ONE_HOUR, ALL_CRASH | {"during": "shadow"}, during="belt", after_s=600),
    *fault_trials(ONE_HOUR, ALL_CRASH | {"during": "belt"}, protons_per_cm2_s=1000),
    *fault_trials(LAB, {"kind": "loss", "target": "replica/1", "rate": 0.1}, rate=0.9),
    *fault_trials(LAB, {"kind": "slow", "target": "replica/1", "delay_ms": 10}, delay_ms=30),
    *fault_trials(ORBIT, {"kind": "blackhole", "target": "plane/a/2"}, avoid_after_s=0.05),
]

ATTACKS = [
    *fault_trials(LAB, attack("equivocate"), behaviour="silent", victims="replica/1"),
    *fault_trials(ORBIT, attack("silent", target="plane/a/1"), relay_loss=1),
    *fault_trials(LAB, attack("assembler", habits=["Vote copies=2"]), habits=["Vote copies=5"]),
    *fault_trials(
        LAB | {"consensus": {"protocol": "hotstuff"}},
        attack("twins", leaders=[0, 1], partitions=[CONNECTED] * 2),
        leaders=[2, 3],
        partitions=[SPLIT] * 2,
        votes_reach=[[[2], [0, 1, 3, 4]]] * 2,
    ),
]

VERDICTS = [
    *trials(LAB, {"expect.progress": False, "expect.progress_after_s": 0.49, "expect.safety": False}, observe=verdict),
    *trials(MINING, {"expect.reversals_at_most": 0}, given={"consensus.parameters.confirmations": 1}, observe=verdict),
]

TRIALS = [*FAULTS, *ATTACKS, *VERDICTS]
