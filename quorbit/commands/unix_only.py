"""Tells users which features of Quorbit are unavailable on Windows."""

import os


def why_no_nodes() -> str | None:
    """Return an error message if this system cannot run replicas as separate processes, otherwise None."""
    if hasattr(os, "killpg"):
        return None
    return "real nodes need the signals and process groups of Linux: use a Linux machine or WSL, or run in virtual time"
