"""Computing time of replicas: the `[compute]` table and its presets."""

from collections.abc import Iterable, Mapping
from copy import replace
from typing import TYPE_CHECKING, Annotated, Any, Final, Literal

from pydantic import Field

from quorbit.consensus.key_roles import Needs, Refines, Small, Varied
from quorbit.consensus.replica import ProtocolFacts
from quorbit.scenario.base import Table, with_fields
from quorbit.scenario.labels import Label, Usual
from quorbit.scenario.quantities import Choice, MicrosecondsOrZero, SignatureSize
from quorbit.scenario.unused import needs


def _supplies_a_time(table: Any, used: Any) -> bool:
    times = preset_times(table.preset, used.scenario.compute.verification)
    return any(getattr(table, key) == time_us for key, time_us in times.items())


_UNSET_TIME: Final = Needs(_supplies_a_time, "on times that its table gives; delete sign_us and the other times")
_EXECUTION_TIME: Final = Needs(
    lambda _, used: any(each.execute_us for each in used.scenario.group_computes),
    "while execution takes no time; set compute.execute_us",
)
_NO_AGGREGATES: Final = Needs(
    lambda compute, _: compute.verification != "aggregate",
    'with verification = "aggregate", whose signatures have the 96 bytes of BLS; set compute.verification = "single"',
)


class Compute(Table):
    """Processing time of replicas, in virtual time. Each replica's CPU handles one message at a time."""

    signatures: Annotated[
        Literal["ed25519", "modelled"], Choice(), Label("Signatures", values={"ed25519": "Ed25519"}), Small("modelled")
    ] = "ed25519"
    """Kind of signatures. ed25519: real signatures are made and verified. modelled: only their size and processing time
    are simulated."""
    signature_bytes: Annotated[SignatureSize, Label("Signature size"), Refines("Processors"), _NO_AGGREGATES] = 64
    """Size in bytes with which each signature of a replica is sent, such as 2420 for ML-DSA-44. It changes neither the
    times of signatures nor the size of transactions."""
    preset: Annotated[
        Annotated[Literal["server", "radiation_hardened"], Choice()] | None,
        Usual('"radiation_hardened"'),
        Label("Processor"),
        Varied("Processors"),
        _UNSET_TIME,
    ] = None
    """Processor that supplies the defaults of all times below. The times are for Ed25519, and for BLS12-381
    where verification is aggregate. The times of a server are measured. The times of a radiation-hardened processor are
    scaled from published figures."""
    sign_us: Annotated[MicrosecondsOrZero, Usual("50"), Label("Signing time"), Refines("Processors")] = 50.0
    """Time in µs to make one signature."""
    verify_us: Annotated[MicrosecondsOrZero, Usual("130"), Label("Verification time"), Refines("Processors")] = 130.0
    """Time in µs to check one signature alone."""
    verification: Annotated[
        Literal["single", "batch", "aggregate", "published"],
        Choice(),
        Label("Verification method"),
        Refines("Processors"),
    ] = "single"
    """Method for verifying several signatures in one message. single: one by one. batch: all in one batch. aggregate:
    each certificate is verified and sent as one signature, of 96 bytes plus one bit per replica. published: the method
    that the protocol's authors use, with the times of a preset; raft then signs nothing. Recently verified signatures
    are cached and take no time. When left out, it is aggregate for a protocol whose authors aggregate certificates
    (alpenglow, monadbft)."""
    batch_base_us: Annotated[MicrosecondsOrZero | None, Label("Time per batch"), Refines("Processors")] = None
    """verification = "batch": Fixed time in µs for each batch of two signatures or more."""
    batch_us: Annotated[MicrosecondsOrZero | None, Label("Time per batched signature"), Refines("Processors")] = None
    """verification = "batch": Additional time in µs for each signature in a batch."""
    aggregate_base_us: Annotated[MicrosecondsOrZero | None, Label("Time per certificate"), Refines("Processors")] = None
    """verification = "aggregate": Fixed time in µs for each certificate. When left out, it is verify_us."""
    aggregate_us: Annotated[MicrosecondsOrZero | None, Label("Time per signer"), Refines("Processors")] = None
    """verification = "aggregate": Additional time in µs for each signer of a certificate. When left out, it is a
    thousandth of verify_us, the ratio of preset = "server"."""
    hash_us_per_mb: Annotated[MicrosecondsOrZero, Label("Hashing time"), Varied("Block checks")] = 0.0
    """Time in µs to hash 10⁶ bytes. A message and its transactions are hashed once by its signer and once by each
    replica that verifies it. Transactions that clients send and replicas pass on are hashed by each replica that
    receives them, before they enter its mempool."""
    execute_us: Annotated[
        MicrosecondsOrZero,
        Usual("100"),
        Label("Execution time per transaction"),
        Refines("Processors"),
        needs.TRANSACTIONS,
    ] = 0.0
    """Time in µs to execute one transaction. A block's validation time is that of all its transactions.
    `compute.execute` says when that happens."""
    execute: Annotated[
        Annotated[Literal["on_commit", "on_arrival"], Choice()] | None,
        Label("Execution of blocks", values={"on_commit": "on commit", "on_arrival": "on arrival"}),
        Refines("Processors"),
        needs.EXECUTION_ON_ARRIVAL,
        needs.TRANSACTIONS,
        _EXECUTION_TIME,
    ] = None
    """When a replica executes a block. on_commit: after it has committed the block, so the commit does not wait.
    on_arrival: before it builds on the block or votes for it, as real miners and Ethereum's validators do. A second
    core then executes other proposers' blocks one at a time, so that relaying, other messages and timers do not wait.
    When left out, it is on_arrival for longest_chain, gasper and their variants. No other protocol can do that."""

    def for_group(self, own: GroupCompute | None) -> Compute:
        """Return the times of a `[[committee]]` table's replicas, given the table's own `compute`."""
        return self if own is None else replace(self, **{key: each for key, each in own if each is not None})


class _GroupPreset(Table):
    preset: Annotated[
        Annotated[Literal["server", "radiation_hardened"], Choice()] | None, Label("Processor"), _UNSET_TIME
    ] = None
    """Processor that supplies the defaults of all keys below. When left out, `[compute]` supplies them."""


if TYPE_CHECKING:  # the generated keys are read through `Compute.for_group`
    GroupCompute = _GroupPreset
else:
    GroupCompute = with_fields(
        _GroupPreset,
        {
            key: (
                Annotated[
                    MicrosecondsOrZero | None, *(each for each in field.metadata if isinstance(each, Label | Needs))
                ],
                Field(default=None, description=f"As `compute.{key}`, for the replicas of this group."),
            )
            for key, field in Compute.model_fields.items()
            if "_us" in key
        },
        "GroupCompute",
        __name__,
        "Processing time of the replicas of one host group. The kind and size of signatures and the method of"
        " verification decide what is sent, so all replicas take them from `[compute]`.",
    )


VERIFICATION_KEYS: Final[Mapping[str, tuple[str, ...]]] = frozendict(
    {
        "single": (),
        "batch": ("batch_base_us", "batch_us"),
        "aggregate": ("aggregate_base_us", "aggregate_us"),
    }
)
"""The `[compute]` keys that each verification method requires. `fill_in_compute` supplies defaults for some of them."""

_SERVER: Final = {"hash_us_per_mb": 1_300.0, "execute_us": 0.4}
_ED25519: Final = {"sign_us": 24.0, "verify_us": 64.0}
_BLS: Final = {"sign_us": 450.0, "verify_us": 1_400.0}
_SERVERS: Final = {
    "single": _SERVER | _ED25519,
    "batch": _SERVER | _ED25519 | {"batch_base_us": 0.0, "batch_us": 31.0},
    "aggregate": _SERVER | _BLS | {"aggregate_base_us": 1_400.0, "aggregate_us": 1.4},
}
"""Processing times by verification method, for one core of a cloud server (AMD EPYC). They are the best of several runs
of `python -m benchmarks.compute`, rounded: Ed25519 by libsodium, BLS12-381 by chia-rs, BLAKE2b, and a transfer of 250
bytes. libsodium has no batches: in one of 64 a signature takes 0.49 of the time of one alone (134,000 and 273,364
cycles: ed25519.cr.yp.to)."""

_COST_PER_SIGNER: Final = 0.001
"""Time per additional signer of an aggregate signature, as a fraction of one verification: 1.4 of 1,400 µs."""
_HARDENED_SLOWDOWN: Final = 180
"""Factor by which a radiation-hardened core is slower than the server preset. It is estimated, not measured.

The core is a GR740's, a LEON4FT of 250 MHz and 32 bits with 2.1 CoreMark/MHz (its vendor's figure). Compiled for 32
bits by gcc, ed25519-donna verifies a signature in 1,693,000 cycles of a Core 2 (its README, E5200), which has 3.6
CoreMark/MHz a core (github.com/fm4dd/sbc-benchmarks, T7200, over its two cores). Scaled by CoreMark these are 2.9
million cycles, or 11.6 ms: 181 times the server's 64 µs. The same calculation gives 171 for signing and 159 for a
batch. One factor is used for all operations, because there are no published figures for the others."""


_PRESETS: Final[Mapping[str, Mapping[str, Mapping[str, float]]]] = {
    "server": _SERVERS,
    "radiation_hardened": {
        verification: {key: time_us * _HARDENED_SLOWDOWN for key, time_us in times.items()}
        for verification, times in _SERVERS.items()
    },
}


def preset_times(preset: str | None, verification: str) -> Mapping[str, float]:
    """Return the times that a preset gives to keys of `[compute]`; none if there is no such preset."""
    return _PRESETS.get(preset or "", {}).get(verification, {})


def fill_in_compute(tables: dict[str, object], groups: Iterable[dict[str, Any]], facts: ProtocolFacts | None) -> None:
    """Fill in the missing keys of a scenario's `[compute]` table, such as the CPU time to verify a signature.

    The defaults depend on the table's `preset` and `verification` keys, and on how the protocol verifies signatures.
    `facts` describes the protocol, and is None if the protocol is unknown. `groups` are the `[[committee]]` tables,
    whose own `compute` is filled in too.
    """
    aggregates = facts is not None and facts.aggregates
    compute = tables.setdefault("compute", {}) if aggregates else tables.get("compute")
    compute = compute if isinstance(compute, dict) else {}
    if aggregates:
        compute.setdefault("verification", "aggregate")
    # With a preset, "published" stands for the verification method that the protocol declares.
    if compute.get("verification") == "published" and "preset" in compute:
        compute["verification"] = "single" if facts is None else facts.published_verification
    verification = compute.get("verification", "single")
    _fill_in_times(compute, verification, Compute.model_fields["verify_us"].default)
    for group in groups:
        if isinstance(own := group.get("compute"), dict):
            _fill_in_times(own, verification, None)


def _fill_in_times(compute: dict[str, object], verification: object, usual_verify_us: float | None) -> None:
    preset = compute.get("preset")
    if isinstance(preset, str) and isinstance(verification, str):
        for key, time_us in preset_times(preset, verification).items():
            compute.setdefault(key, time_us)
    verify_us = compute.get("verify_us", usual_verify_us)
    if verification == "aggregate" and isinstance(verify_us, int | float):
        compute.setdefault("aggregate_base_us", verify_us)
        compute.setdefault("aggregate_us", verify_us * _COST_PER_SIGNER)
