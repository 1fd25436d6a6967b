"""What a launcher tells a node that it has its fork server start, and what it hears back."""

import struct
from collections.abc import Sequence
from enum import IntEnum
from typing import Final, NamedTuple

from quorbit.node.fresh_modules import RecordedCode

OWN_FAILURE: Final = 3
"""A forked node's exit code for a `ProtocolError` that the machine did not cause. Any other one gives 2."""
STATUS_RECORD: Final = struct.Struct("ii")
"""A `Status` and its number. A pipe never splits so short a write."""


class NodeStart(NamedTuple):
    """What a node does not inherit from its fork server."""

    arguments: Sequence[str]
    """Those of `quorbit node`."""
    log: str
    """The file to which its stdout and stderr are appended."""
    process_group: int
    working_directory: str
    search_path: Sequence[str]
    """Its `sys.path`."""
    code: RecordedCode | None
    """The user's modules; None if the node needs none, or imports them from their files."""


class Status(IntEnum):
    STARTED = 1
    """With the node's process id."""
    EXITED = 2
    """With the exit code, which is negative if a signal ended the node."""
    NOT_FORKED = 3
    """With the `errno` of the failed fork."""
