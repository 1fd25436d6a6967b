"""The caveat on a user's protocol that is fast because none of its messages pays for the transactions."""

from collections.abc import Iterator, Set

from quorbit.diagnosis.caveats import RunCaveat


def find_undeclared_parts(free_blocks: Set[str] | None) -> Iterator[RunCaveat]:
    """Yield a caveat for the types of messages that have blocks, but neither propose them nor give their size.

    Only the author knows which of them are headers. `free_blocks` is None if transactions were sent, and empty if they
    were not, but no message had a block.
    """
    if free_blocks is not None:
        names = ", ".join(sorted(free_blocks)) or "the message that has them"
        yield RunCaveat(
            kind="undeclared_contents",
            summary="blocks are sent without their transactions",
            detail="",
            remedy=f"for a fair comparison, define proposes() or the property payload_bytes in {names}",
        )
