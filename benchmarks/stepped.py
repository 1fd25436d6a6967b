"""What the presets cost on stepped nodes, as a multiple of their wall time in virtual time. The target is at most 5."""

import json
import time
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from benchmarks.trees import Tree

PRESETS: Final = ("bitcoin", "cardano", "cosmos_hub", "ethereum")


def _run(tree: Tree, *words: str) -> tuple[str, float]:
    """Return the digest and the wall seconds of a complete `quorbit run`."""
    with TemporaryDirectory() as folder:
        began_s = time.perf_counter()
        printed, _ = tree.python("-m", "quorbit", "run", *words, "--json", folder=Path(folder))
        return json.loads(printed)["digest"], time.perf_counter() - began_s


def presets(tree: Tree) -> dict[str, float]:
    # The cross-check would add the same time to both runs, and so flatter the ratio.
    plain = tree.without_reruns("run")
    ratios = {}
    for name in PRESETS:
        digest, stepped_s = _run(tree, name, *plain, "--bus", "mqtt", "--clock", "stepped")
        expected, virtual_s = _run(tree, name, *plain)
        assert digest == expected, f"{name} differs on stepped nodes"
        ratios[f"stepped-{name}"] = stepped_s / virtual_s
    return ratios
