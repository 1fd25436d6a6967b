"""Changes the command line that `ps` shows for this process, on Linux and macOS.

The package setproctitle does not fit: on macOS it loads Apple's frameworks, which then crash in a forked process.
"""

import ctypes
import os
import sys
from typing import Final

ROOM: Final = " " * 500
"""An argument that pads the command line, because a title cannot be longer than what it overwrites."""


class ProcessTitle:
    """The memory of this process's command line. A forked child can use its parent's instance."""

    def __init__(self) -> None:
        original = b"\0".join(map(os.fsencode, sys.orig_argv))
        address = _find_command_line()
        is_found = address is not None and ctypes.string_at(address, len(original)) == original
        self._address = address if is_found else None
        self._size_bytes = len(original)

    def set(self, title: str) -> None:
        """Show as much of `title` as fits. On other systems, nothing changes."""
        if self._address is not None:
            padded = os.fsencode(title).ljust(self._size_bytes, b"\0")
            ctypes.memmove(self._address, padded, self._size_bytes)


def _find_command_line() -> int | None:
    """Return the address of C's `argv[0]`, which the other arguments follow. Python only uses its own copies."""
    library = ctypes.CDLL(None)
    if hasattr(library, "_NSGetArgv"):  # macOS
        library._NSGetArgv.restype = ctypes.POINTER(ctypes.POINTER(ctypes.c_void_p))
        address: int = library._NSGetArgv()[0][0]
        return address
    try:
        return ctypes.c_void_p.in_dll(library, "program_invocation_name").value
    except ValueError:
        return None
