"""The command that installs a package into the environment in which Quorbit runs."""

import shutil
import sys
from importlib.util import find_spec

from quorbit.escaping import command_line


def install_command(requirement: str) -> str:
    """Return the command that installs `requirement`, which must not be `quorbit[extra]`: PyPI does not have Quorbit.

    It names the interpreter, because a plain `pip` may be another environment's, as after `uv tool install` or pipx.
    """
    if find_spec("pip") is not None:
        line = command_line(sys.executable, "-m", "pip", "install", requirement)
    elif shutil.which("uv") is not None:
        line = command_line("uv", "pip", "install", "--python", sys.executable, requirement)
    else:
        line = command_line("pip", "--python", sys.executable, "install", requirement)
    return f"{line} (in PowerShell, put & before it)" if line.startswith('"') else line
