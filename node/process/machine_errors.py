"""Tells the errors that the machine causes from those of the user's code, in a simulation and on a node alike."""

from collections.abc import Iterator
from typing import Final

from quorbit.node.contract import ProtocolError
from quorbit.node.external.process import KilledError, ProgramError, StartError
from quorbit.node.handler_timeout import is_overdue


class MachineError(ProtocolError):
    """A node has reported a `ProtocolError` that its machine caused. The cause itself stays in the node."""


_OF_THE_MACHINE: Final = (MemoryError, OSError, ImportError, SystemError, StartError, KilledError, MachineError)
"""Errors that depend on memory, disks, files, libraries, the interpreter or other processes. That holds also if they
arise in a protocol's handler."""


def is_of_machine(error: BaseException) -> bool:
    """Return True if the same code and scenario might not give `error` on another machine, or at another time."""
    if is_overdue(error):  # the limit is in wall time, which a faster machine or `QUORBIT_PATIENCE_S` may meet
        return True
    return any(isinstance(each, _OF_THE_MACHINE) for each in with_causes(error))


def with_causes(error: BaseException | None) -> Iterator[BaseException]:
    """Yield `error`, and then the errors that led to it."""
    while error is not None:
        yield error
        if isinstance(error, ProgramError):
            return  # a broken pipe is only how the program's own exit was noticed
        error = error.__cause__ or error.__context__
