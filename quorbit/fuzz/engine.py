"""Fuzzing of Quorbit itself: every scenario runs twice, in processes with different `PYTHONHASHSEED` values.

The two digests differ if a run depends on the iteration order of a set, or on earlier runs in its process.
"""

import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from copy import replace
from itertools import count

from quorbit.fuzz.campaign import Campaign
from quorbit.fuzz.combine import combine
from quorbit.fuzz.draw import Tables, is_within_fault_bound
from quorbit.fuzz.hash_worker import HashWorker
from quorbit.fuzz.shrink import shrink
from quorbit.fuzz.trial import Trial
from quorbit.node.capacity import usable_cores
from quorbit.node.protocol_registry import load_protocol
from quorbit.scenario import ScenarioError, make_scenario

HASH_SEEDS = ("1", "2")
DETERMINISM = "determinism"
"""The name of the check that both runs of a scenario give the same result."""
MAX_CANDIDATES = 200
"""The maximum number of candidates tried while shrinking. Each candidate runs twice."""


class WorkerPair:
    """Two worker processes with different hash seeds, which run the same scenarios."""

    def __init__(self) -> None:
        self._workers = [HashWorker(seed) for seed in HASH_SEEDS]

    def submit(self, tables: Tables) -> Callable[[], Trial]:
        """Start a scenario in both processes. Return a function that awaits the outcome, failed if they differ."""
        one, other = (worker.submit(tables) for worker in self._workers)
        return lambda: _compare_trials(one.result(), other.result())

    def close(self) -> None:
        for worker in self._workers:
            worker.close()


def _compare_trials(one: Trial, other: Trial) -> Trial:
    """Compare the outcomes of two runs of a scenario. Return `one`, with a failed determinism check if they differ."""
    if (one.failed, one.digest, one.deliveries) == (other.failed, other.digest, other.deliveries):
        return one
    digests = " and ".join(
        f"{trial.digest[:16] or trial.failed[0]} with PYTHONHASHSEED={seed}"
        for trial, seed in zip((one, other), HASH_SEEDS, strict=True)
    )
    return replace(one, failed=(*one.failed, DETERMINISM), sentences=(*one.sentences, f"{DETERMINISM}: {digests}"))


def run_engine_campaign(
    protocols: Sequence[str],
    *,
    seed: int,
    runs: int | None,
    seconds: float | None = None,
    progress: Callable[[Campaign], None] | None = None,
) -> tuple[Campaign, tuple[Tables, Trial] | None]:
    """Fuzz the simulator itself with random scenarios of `protocols`, and stop at the first failure.

    `runs` and `seconds` limit the campaign, and Ctrl-C ends it early. Returns the campaign's counts and the failure, if
    any. The failure is a shrunk scenario together with its outcome.
    """
    campaign = Campaign("the engine", seed)
    deadline_s = None if seconds is None else time.monotonic() + seconds
    pairs = [WorkerPair() for _ in range(max(1, usable_cores() // len(HASH_SEEDS)))]
    try:
        for number, tables, trial in _run_in_order(
            pairs, protocols, seed, iter(count() if runs is None else range(runs))
        ):
            campaign.add(number, replace(trial, features=features_of(tables)))
            if progress is not None:
                progress(campaign)
            if trial.failed:
                return campaign, _shrink_failure(pairs[0], tables, trial)
            if deadline_s is not None and time.monotonic() >= deadline_s:
                break
    except KeyboardInterrupt:
        campaign.interrupted = True
    finally:
        for pair in pairs:
            pair.close()
    return campaign, None


def _run_in_order(
    pairs: Sequence[WorkerPair], protocols: Sequence[str], seed: int, numbers: Iterator[int]
) -> Iterator[tuple[int, Tables, Trial]]:
    """Run a random scenario for each of `numbers` on `pairs`, and yield (number, scenario, outcome) in order."""
    under_way: deque[tuple[int, Tables, Callable[[], Trial]]] = deque()
    for number in numbers:
        tables = combine(protocols, seed, number)
        under_way.append((number, tables, pairs[number % len(pairs)].submit(tables)))
        if len(under_way) > 2 * len(pairs):
            begun, tables, outcome = under_way.popleft()
            yield begun, tables, outcome()
    for begun, tables, outcome in under_way:
        yield begun, tables, outcome()


def _shrink_failure(pair: WorkerPair, tables: Tables, trial: Trial) -> tuple[Tables, Trial]:
    facts = load_protocol(tables["consensus"]["protocol"]).facts

    def fails(candidate: Tables) -> bool:
        try:
            make_scenario(candidate)
        except ScenarioError:
            return False
        return is_within_fault_bound(candidate, facts) and bool(
            set(trial.failed) & set(pair.submit(candidate)().failed)
        )

    smallest = shrink(tables, fails, MAX_CANDIDATES, keys_too=True)
    return smallest, pair.submit(smallest)()


def features_of(tables: Tables) -> frozenset[str]:
    """Return the features that a scenario uses, as strings such as `network.model = "links"`."""
    network = tables["network"]
    chosen = [
        ("consensus.protocol", tables["consensus"]["protocol"]),
        ("network.model", network["model"]),
        ("network.dissemination", network.get("dissemination", "unicast")),
        *(("fault.kind", fault["kind"]) for fault in tables["fault"]),
        *(("committee.on", block["on"]) for block in tables["committee"]),
        *(("client.at", client["at"].partition("/")[0]) for client in tables.get("client", ())),
    ]
    present = {"epochs": "epochs" in tables["consensus"], "followers": tables.get("follower")}
    return frozenset([*(f'{key} = "{name}"' for key, name in chosen), *filter(present.get, present)])
