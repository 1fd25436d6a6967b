"""The tables of docs/findings.md and docs/claims.md that no single `quorbit sweep` prints.

`python -m benchmarks.findings chains` joins what `quorbit compare CHAIN --worlds` finds for each real chain, and
`chains_relayed` does so with `--relay`.
`python -m benchmarks.findings claims/reversals` prints a study as ratios to its first row.
"""

import subprocess
import sys
from pathlib import Path
from typing import Final

from quorbit import load_study, run_study
from quorbit.escaping import markdown_table
from quorbit.node.capacity import usable_cores
from quorbit.study.findings import Findings
from quorbit.study.metrics.defaults import FINALITY, PREDICTED_STALE, PROPAGATION, WRONG_VOTES
from quorbit.study.metrics.units import format_interval
from quorbit.study.output.stored_study import read_stored_study
from quorbit.study.output.tables import make_tables
from quorbit.study.runs.run_table import rows_in_table
from quorbit.study.verdict.comparison import Comparison
from quorbit.study.verdict.orbit_verdict import format_change
from quorbit.study.worlds.placements import (
    FILED,
    FILED_ALL,
    FILED_ONE,
    FLOWN,
    FLOWN_ALL,
    ON_GROUND,
    OVER_FIBRE,
)

FIGURES: Final = {
    "bitcoin": {PROPAGATION: "Bitcoin: propagation (ms)", PREDICTED_STALE: "Bitcoin: stale blocks (%)"},
    "cardano": {PROPAGATION: "Cardano: propagation (ms)", PREDICTED_STALE: "Cardano: stale blocks (%)"},
    "ethereum": {PROPAGATION: "Ethereum: propagation (ms)", WRONG_VOTES: "Ethereum: wrong votes (%)"},
    "cosmos_hub": {FINALITY: "Cosmos Hub: finality (ms)"},
}
"""The rows of the table of real chains, by preset and metric."""


def compare(study: str) -> dict[str, Comparison]:
    """Run a study, or reuse its stored runs, and compare its variants by each column, keyed by its heading."""
    result = run_study(study, workers=usable_cores())
    stored = read_stored_study(result.folder)
    assert stored is not None
    rows = rows_in_table(result.runs, stored.design)
    return {
        heading: Comparison.of(rows, measure.metric, stored.over, stored.design)
        for heading, measure in stored.shown.items()
    }


def chains() -> str:
    """Tabulate the figures of each real chain on the ground and on both models of Starlink."""
    rows, notes = [], []
    for chain, labels in FIGURES.items():
        stored = _compare_worlds(chain)
        (table,) = make_tables(stored)
        cells = {row[0]: row for row in table.texts}
        for column, measure in enumerate(stored.shown.values(), start=1):
            if measure.metric in labels:
                rows.append([labels[measure.metric], *(cells[world][column] for world in (ON_GROUND, FILED, FLOWN))])
        # Each study has its own symbols, so a footnote names its chain.
        name = labels[stored.metric].partition(":")[0]
        notes += (f"{mark} {name}: {text}" for text, mark in stored.marks.items())
    return markdown_table(["Figure", ON_GROUND.capitalize(), FILED, FLOWN], rows, notes=notes)


def chains_relayed() -> str:
    """Tabulate by how much the lasers as a relay change each real chain's first figure, paired by repetition."""
    rows, worlds = [], (FILED_ALL, FLOWN_ALL, FILED_ONE)
    for chain, labels in FIGURES.items():
        stored = _compare_worlds(chain, "relay")
        runs = rows_in_table(load_study(Path("studies", stored.name)).runs, stored.design)
        comparison = Comparison.of(runs, stored.metric, stored.over, stored.design)
        changes = (format_change(comparison.against(world, OVER_FIBRE)) for world in worlds)
        rows.append([labels[stored.metric].replace("(ms)", "(%)"), *changes])
    return markdown_table(["Change against fibre", *(world.replace("Starlink as", "As") for world in worlds)], rows)


def _compare_worlds(chain: str, *options: str) -> Findings:
    # The verdicts go to the terminal, to be compared with the text of the page.
    words = ["compare", chain, *(f"--{option}" for option in ("worlds", *options))]
    subprocess.run([sys.executable, "-m", "quorbit", *words], check=True, stdout=sys.stderr)
    stored = read_stored_study(Path("studies", "-".join((chain, "worlds", *options))))
    assert stored is not None
    return stored


def ratios(study: str) -> str:
    """Tabulate a study as ratios to its first row, which are paired by repetition.

    The first set of variants makes the rows. A second set makes the columns; otherwise the metrics do.
    """
    comparisons = compare(study)
    design = next(iter(comparisons.values())).design
    columns = {}
    for heading, comparison in comparisons.items():
        for names in design.groups(0):
            label = design.level(names[0], 1).text if len(design.factors) > 1 else heading.partition(" (")[0]
            columns[label] = [_ratio(comparison, name, names[0]) for name in names]
    rows = zip((level.text for level in design.factors[0].levels), *columns.values(), strict=True)
    return markdown_table([design.factors[0].label.text, *columns], rows)


def _ratio(comparison: Comparison, name: str, first: str) -> str:
    if comparison.values[name] == comparison.values[first]:
        return "1"
    found = comparison.against(name, first)
    return f"{found.ratio:.2f} {format_interval(found.ratio, found.low, found.high, 2)}".strip()


if __name__ == "__main__":
    (wanted,) = sys.argv[1:]
    joined = {"chains": chains, "chains_relayed": chains_relayed}
    print(joined[wanted]() if wanted in joined else ratios(wanted))
