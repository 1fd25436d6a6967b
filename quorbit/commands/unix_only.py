"""The parts of Quorbit that cannot run on Windows, and the sentence that says so."""

import os


def why_no_nodes() -> str | None:
    """Return a sentence if this system cannot run replicas as processes of their own, else None."""
    if hasattr(os, "killpg"):
        return None
    return "real nodes need the signals and process groups of Linux: use a Linux machine or WSL, or run in virtual time"
