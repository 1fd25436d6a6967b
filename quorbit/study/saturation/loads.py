"""Makes copies of a scenario with another load, or with some of its keys scaled."""

from collections.abc import Collection
from copy import replace
from typing import Any, Final, cast

from quorbit.consensus.float_sums import sum_in_order
from quorbit.scenario import Scenario
from quorbit.scenario.base import Table

RATE: Final = "workload.transactions_per_s"


def round_rate(rate: float) -> float:
    """Round a load to three digits, so that a curve can reuse the runs of its search."""
    return float(f"{rate:.3g}")


def offered_rate(scenario: Scenario) -> float:
    """Return the transactions per second that a scenario offers, with those of all its clients."""
    of_clients = sum_in_order(each.transactions_per_s or 0.0 for each in scenario.client)
    return scenario.workload.transactions_per_s or float(f"{of_clients:.12g}")


def describe_load(scenario: Scenario) -> dict[str, float | None]:
    """Return the values that a search has chosen for a run, by key. With clients, `RATE` is the sum of theirs."""
    clients = {
        f"client.{index}.transactions_per_s": each.transactions_per_s for index, each in enumerate(scenario.client)
    }
    lengths = {"duration_s": scenario.duration_s, "duration_blocks": scenario.duration_blocks}
    return {RATE: offered_rate(scenario), **clients, **lengths}


def with_load(scenario: Scenario, rate: float, duration_s: float) -> Scenario:
    """Return a copy that runs for `duration_s` at `rate` transactions per second.

    Clients share the rate in their own proportions. They cannot be idle, so a rate of 0 keeps theirs.
    """
    scenario = replace(scenario, duration_s=duration_s)
    if scenario.client:
        return scale_keys(scenario, ["client.transactions_per_s"], rate / offered_rate(scenario) or 1.0)
    return _with_workload(scenario, transactions_per_s=rate, block_bytes=None)


def can_fill_blocks(scenario: Scenario) -> bool:
    """Return True if proposers can make up their transactions. Those of clients and batches must travel first."""
    return not scenario.client and scenario.workload.batches is None


def with_full_blocks(scenario: Scenario) -> Scenario:
    """Return a copy in which every block is full. The scenario must pass `can_fill_blocks`."""
    workload = scenario.workload
    full_bytes = workload.block_max_bytes - workload.block_max_bytes % workload.transaction_bytes
    return _with_workload(scenario, transactions_per_s=None, block_bytes=full_bytes, block_max_bytes=full_bytes)


def _with_workload(scenario: Scenario, **keys: Any) -> Scenario:
    workload = replace(scenario.workload, **keys, block_bytes_of=None)
    return replace(scenario, workload=workload)


def scale_keys[SomeTable: Table](table: SomeTable, keys: Collection[str], factor: float, prefix: str = "") -> SomeTable:
    """Return a copy of `table` in which the dotted `keys` are multiplied, in every entry of an array."""

    def scaled(key: str, value: Any) -> object:
        if isinstance(value, Table):
            return scale_keys(value, keys, factor, f"{key}.")
        if isinstance(value, tuple):
            return tuple(scaled(key, each) for each in value)
        return value * factor if key in keys and value is not None else value

    # A key that is updated counts as written, and would be reported if it has no effect.
    changed = {name: new for name, value in table if (new := scaled(prefix + name, value)) != value}
    return cast(SomeTable, replace(table, **changed))
