"""The tables of docs/findings.md that no single `quorbit sweep` prints.

`python -m benchmarks.findings chains` sets the studies of real chains in orbit beside the chains' measurements.
`python -m benchmarks.findings claims/reversals` prints a study as ratios to its first row.
"""

from __future__ import annotations

import os
import sys
import tomllib
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

from quorbit import run_study
from quorbit.escaping import markdown_table
from quorbit.example_menu import FOLDER
from quorbit.study.comparison import Comparison
from quorbit.study.ranking import NEGLIGIBLE, Estimate
from quorbit.study.run_table import rows_in_table
from quorbit.study.stored_study import read_stored_study
from quorbit.study.units import format_interval

GROUND: Final = "On the ground"
MODELS: Final = ("Starlink as filed", "Starlink as flown")


class Figure(NamedTuple):
    """A row of the table of real chains. Less is better in each."""

    label: str
    study: str
    column: str
    papers: tuple[str, ...]
    """The files in `scenarios/papers/` that have its measurements."""
    blocks: str = ""
    """The study's variant of blocks, if it has several."""


PROPAGATION: Final = "Median propagation (ms)"
STALE: Final = "Predicted stale rate (%)"
FIGURES: Final = (
    Figure("Bitcoin: median propagation (ms)", "orbit_bitcoin", PROPAGATION, ("bitcoin_median",)),
    Figure("Bitcoin: stale blocks (%)", "orbit_bitcoin", STALE, ("bitcoin_stale",)),
    Figure(
        "Cardano: median propagation, empty blocks (ms)", "orbit_cardano", PROPAGATION, ("cardano_median",), "Empty"
    ),
    Figure("Cardano: stale blocks (%)", "orbit_cardano", STALE, (), "Mean size"),
    Figure("Ethereum: p95 of propagation (ms)", "orbit_ethereum", "Propagation, p95 (ms)", ("ethereum_blocks",)),
    Figure(
        "Cosmos Hub: time to agree (ms)",
        "orbit_cosmos_hub",
        "Block interval beyond the wait (ms)",
        ("cosmos_hub_2019", "cosmos_hub_2020"),
    ),
)


def compare(study: str) -> dict[str, Comparison]:
    """Run a study, or reuse its stored runs, and compare its variants by each column, keyed by its heading."""
    result = run_study(study, workers=os.cpu_count() or 1)
    stored = read_stored_study(result.folder)
    assert stored is not None
    rows = rows_in_table(result.runs, stored.design)
    return {
        heading: Comparison.of(rows, measure.metric, stored.over, stored.design)
        for heading, measure in stored.shown.items()
    }


def judge(ground: Estimate, orbit: Sequence[Estimate]) -> str:
    """Say what orbit does to a figure of which less is better. It takes all models, with their intervals, to decide."""
    low, high = min(each.low for each in orbit), max(each.high for each in orbit)
    if ground.mean * (1 - NEGLIGIBLE) <= low and high <= ground.mean * (1 + NEGLIGIBLE):
        return "no change"
    if high < ground.low:
        return "gains"
    if low > ground.high:
        return "loses"
    return "not known"


def chains() -> str:
    """Tabulate each figure of a real chain: measured, simulated on the ground, and simulated in orbit."""
    studies = {name: compare(f"claims/{name}") for name in dict.fromkeys(figure.study for figure in FIGURES)}
    rows = []
    for figure in FIGURES:
        comparison = studies[figure.study][figure.column]
        ground, *orbit = (_estimate(comparison, place, figure.blocks) for place in (GROUND, *MODELS))
        decimals = max(0, 3 - len(f"{ground.mean:.0f}")) if ground.mean >= 1 else 3
        interval = format_interval(ground.mean, ground.low, ground.high, decimals)
        ends = min(each.low for each in orbit), max(each.high for each in orbit)
        rows.append(
            [
                figure.label,
                judge(ground, orbit),
                _as_range(ends, decimals),
                f"{ground.mean:,.{decimals}f} {interval}".strip(),
                _as_range([_measured(paper) for paper in figure.papers], decimals) or "–",
            ]
        )
    header = ["Figure", "Answer", "Simulated in orbit", "Simulated on the ground", "Measured on the ground"]
    return markdown_table(header, rows, names=2)


def _estimate(comparison: Comparison, *levels: str) -> Estimate:
    """Return the estimate of the one variant that has all these levels, in per cent if the metric is a share."""
    design = comparison.design
    (name,) = (
        name
        for name in design.variants
        if set(filter(None, levels)) == {design.level(name, factor).text for factor in range(len(design.factors))}
    )
    found, scale = comparison.estimates[name], 100 if comparison.metric.label.unit == "%" else 1
    return Estimate(scale * found.mean, scale * found.low, scale * found.high, found.count)


def _measured(paper: str) -> float:
    """Return a published value without its fixed part, such as the Cosmos Hub's wait."""
    published = tomllib.loads(Path(FOLDER, "papers", f"{paper}.toml").read_text(encoding="utf-8"))["published"]
    return float(published["value"] - published.get("fixed", 0))


def _as_range(values: Sequence[float], decimals: int) -> str:
    return " to ".join(dict.fromkeys(f"{value:,.{decimals}f}" for value in sorted(values)))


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
    print(chains() if wanted == "chains" else ratios(wanted))
