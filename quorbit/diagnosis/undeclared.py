"""The caveat on a user's protocol that is fast because its messages do not declare what they carry."""

from __future__ import annotations

from collections.abc import Iterator, Set
from typing import TYPE_CHECKING

from quorbit.diagnosis.caveats import RunCaveat
from quorbit.node.wire import ENCODED_SIGNATURE_BYTES

if TYPE_CHECKING:
    from quorbit.world.run_settings import Setup


def find_undeclared_parts(setup: Setup, free_blocks: Set[str] | None, free_signatures: Set[str]) -> Iterator[RunCaveat]:
    """Yield one caveat for the types of messages whose transactions or signatures the run did not charge for.

    `free_blocks` is None if transactions were sent, and empty if they were not, but no message had a block.
    """
    faults, remedies = [], []
    if free_blocks is not None:
        faults.append("blocks are sent without their transactions")
        remedies.append(f"the property payload_bytes in {_names(free_blocks) or 'the message that has them'}")
    if free_signatures and _signatures_have_a_price(setup):
        faults.append("signatures inside messages cost nothing")
        remedies.append(f"certificates() or evidence() in {_names(free_signatures)}")
    if faults:
        summary, remedy = ", and ".join(faults), f"for a fair comparison, define {', and '.join(remedies)}"
        yield RunCaveat(kind="undeclared_contents", summary=summary, detail="", remedy=remedy)


def _signatures_have_a_price(setup: Setup) -> bool:
    config = setup.config
    is_resized = config.cpu.signature_bytes != ENCODED_SIGNATURE_BYTES or config.cpu.verification == "aggregate"
    return is_resized or any(config.cpu_of(host).verifies for host in range(setup.hosts))


def _names(types: Set[str]) -> str:
    return ", ".join(sorted(types))
