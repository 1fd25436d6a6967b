"""The tables of a study, and their formats: Markdown, LaTeX and CSV. Each cell has one number, with its interval."""

import io
from collections.abc import Callable, Mapping, Sequence
from copy import replace
from dataclasses import dataclass
from typing import Final, NamedTuple

import msgspec

from quorbit.escaping import command_line, latex_table, markdown_list, markdown_table, write_csv
from quorbit.study.findings import FAILED, Findings, Measure, Point, Sensitivity
from quorbit.study.metrics.metric import Metric
from quorbit.study.metrics.ranking import UNSURE_FACTOR
from quorbit.study.metrics.units import DisplayUnit, format_estimates
from quorbit.study.sensitivity.effects import describe_refusal
from quorbit.study.verdict.answer import INTERVALS

MOST_COLUMNS: Final = 6
"""The largest number of series (curves of the figure) that a table shows as columns. With more series, the table has
one row per variant."""
DENSE: Final = 0.75
"""A table with one column per series is used only if at least this share of its cells has a value."""
_COSTS: Final = (
    ("block_interval_ms", "Block interval", "ms"),
    ("messages_per_block", "Messages per block", ""),
    ("kb_per_block", "kB per block", ""),
)


class Cell(NamedTuple):
    """A table cell: a value or name, its confidence interval, and its footnote marks."""

    text: str
    interval: str = ""
    marks: str = ""

    def __str__(self) -> str:
        return " ".join(filter(None, self))


@dataclass(frozen=True)
class Table:
    header: list[str]
    rows: list[list[Cell]]
    title: str = ""
    """Name of the metric in the cells, if the header does not show it."""
    names: int = 1
    """Number of leading columns that label the rows."""
    trailing: int = 0
    """Number of text columns after the numbers. The last of them has the rows' settings."""

    @property
    def texts(self) -> list[list[str]]:
        return [list(map(str, row)) for row in self.rows]

    def split_settings(self) -> tuple[Table, list[str]]:
        """Return the table without its column of settings, and those as lines, for pages that are too narrow."""
        if not self.trailing:
            return self, []
        rest = replace(self, header=self.header[:-1], rows=[row[:-1] for row in self.rows], trailing=self.trailing - 1)
        return rest, [f"{row[0]}: {self.header[-1]} {row[-1]}" for row in self.texts if row[-1]]


def make_tables(findings: Findings) -> list[Table]:
    """Build the tables of a study. For a saturation study, the table lists only each variant's maximum throughput."""
    if findings.sensitivity:
        return [*_tabulate_sensitivity(findings, each) for each in findings.sensitivity]
    return [_tabulate_knees(findings)] if findings.capacities else _tabulate_variants(findings.with_shown_theory())


def _tabulate_sensitivity(findings: Findings, found: Sensitivity) -> list[Table]:
    """Build the table of effects. If its columns are variants, each metric beside the main one gets its own table."""
    tables = [_tabulate_effects(findings, found)]
    if len(found.labels) > 1:
        tables += [_tabulate_beside(findings, found, name, measure) for name, measure in findings.beside.items()]
    return tables


def _tabulate_beside(findings: Findings, found: Sensitivity, name: str, measure: Measure) -> Table:
    capitalise = findings.design.capitalise
    heading, values = _format_values(findings, name, measure)
    effects = (each for each in (found.as_written, *found.effects) if each.variants)
    rows = [[Cell(capitalise(each.change)), *(values[variant] for variant in each.variants)] for each in effects]
    return Table(["Change", *map(capitalise, found.labels)], rows, ", ".join(filter(None, (heading, found.subject))))


def _tabulate_effects(findings: Findings, found: Sensitivity) -> Table:
    design, compared = findings.design, len(found.labels) > 1
    heading, values = _format_values(findings, findings.label, findings)
    beside = dict(_format_values(findings, name, measure) for name, measure in findings.beside.items())
    changes, rows = {change.name: change for change in findings.changes}, []
    for effect in (found.as_written, *found.effects):
        change = changes.get(effect.change)
        cells = [values[name] for name in effect.variants] or [Cell("–")] * len(found.labels)
        mark = findings.marks[describe_refusal(change)] if change and change.refused else ""
        summary = Cell(design.capitalise(effect.clause) if compared else effect.clause, effect.margin, mark)
        settings = Cell(command_line(*change.settings) if change else "")
        cells.append(summary)
        if not compared:
            cells += [column[effect.variants[0]] if effect.variants else Cell("–") for column in beside.values()]
        rows.append([Cell(design.capitalise(effect.change)), *cells, settings])
    if not compared:
        return Table(["Change", heading, "Relative to as written", *beside, "--set"], rows, trailing=1)
    header = ["Change", *map(design.capitalise, found.labels), "Verdict", "--set"]
    return Table(header, rows, ", ".join(filter(None, (heading, found.subject))), trailing=2)


def _tabulate_knees(findings: Findings) -> Table:
    design = findings.design
    heading, values = _format_values(findings, findings.label, findings)
    curves = {design.label(group[0], design.others): group for group in design.groups()}
    found = ((each, each.transactions_per_s) for each in findings.capacities)
    knees = {each.name: (rate, each.low, each.high) for each, rate in found if rate is not None}
    rates, rows = format_estimates(knees, DisplayUnit(1.0, "")), []
    for each in findings.capacities:
        limit = Cell(each.bottleneck.removeprefix("the ") or ("no single one" if each.name in rates else "–"))
        gain = Cell(f"{100 * (each.gain - 1):.0f}" if each.gain > 1 else "–")
        knee = Cell(*rates[each.name]) if each.name in rates else Cell("–")
        rows.append([Cell(each.label or "–"), limit, knee, gain, values[curves[each.label][0]]])
    low_load = f"{heading} at {design.axis.levels[0].text} load"
    header = ["Variant", "Bottleneck", "Knee (tx/s)", "Gain if doubled (%)", low_load]
    first = 0 if design.others else 1  # a single curve has no name
    return Table(header[first:], [row[first:] for row in rows], names=2 - first)


def _tabulate_variants(findings: Findings) -> list[Table]:
    """Build the table of a study's variants, or a grid for each metric if several settings vary."""
    design, shown = findings.design, findings.shown
    if findings.x is not None and all(each.metric != findings.x.metric for each in shown.values()):
        shown = {findings.x.label: findings.x, **shown}
    measures = shown | findings.beside | findings.losses
    series = design.groups()
    dense = len(design.variants) >= DENSE * len(series) * len(design.axis.levels)
    if design.others and dense and len(shown) <= len(series) <= MOST_COLUMNS:
        return [_tabulate_series(findings, name, measure) for name, measure in measures.items()]
    factors = [design.main, *design.others] if not design.axis.numeric else [*design.others, design.main]
    rows = findings.level_order
    if design.axis.numeric:
        names = [*group for group in series]
    else:
        names = sorted(
            design.variants, key=lambda name: (rows.index(design.variants[name][design.main]), design.variants[name])
        )
    columns = dict(_format_values(findings, name, measure) for name, measure in measures.items())
    if len(shown) == 1 and not findings.shown_columns and not design.others:
        columns |= _format_details(findings)
    header = [*(design.factors[index].label.text for index in factors), *columns]
    cells = [
        [*(Cell(design.level(name, index).text) for index in factors), *(column[name] for column in columns.values())]
        for name in names
    ]
    return [Table(header, cells, names=len(factors))]


def _tabulate_series(findings: Findings, name: str, measure: Measure) -> Table:
    design = findings.design
    heading, cells = _format_values(findings, name, measure)
    series = [{design.variants[name][design.main]: cells[name] for name in group} for group in design.groups()]
    header = [design.label(group[0], design.others) for group in design.groups()]
    rows = [
        [Cell(design.axis.levels[level].text), *(column.get(level, Cell("–")) for column in series)]
        for level in findings.level_order
    ]
    by = " and ".join(design.factors[index].label.noun for index in design.others)
    return Table([design.axis.label.text, *map(design.capitalise, header)], rows, f"{heading}, by {by}")


def _format_values(findings: Findings, name: str, measure: Measure) -> tuple[str, dict[str, Cell]]:
    """Format one metric as the table column called `name`. Returns the column's heading and each variant's cell."""
    heading, unit = measure.display(name)
    known = {each.name: (each.mean, each.start, each.end) for each in measure.variants if each.mean is not None}
    texts, cells, symbols = format_estimates(known, unit), {}, findings.marks
    for point in measure.variants:
        caveats = measure.marked_caveats(point.name)
        if name in findings.losses and point.failures and point.name in known:
            # A loss has no footnotes of its own, but the runs that its mean lacks may have been the worst.
            first = next(iter(findings.shown.values()))
            caveats += [each for each in first.marked_caveats(point.name) if each.kind == FAILED]
        marks = " ".join(symbols[caveat.text] for caveat in caveats)
        cells[point.name] = Cell(*texts.get(point.name, ("–", "")), marks)
    return heading, cells


def _format_details(findings: Findings) -> dict[str, dict[str, Cell]]:
    """Return the non-empty extra columns of a table with one metric, as {heading: {variant name: cell}}.

    A metric with which the verdict leads takes the place of the first, and beside a loss that of the traffic too.
    """
    columns = {}
    has_room = all(each.metric not in findings.leading_metrics for each in findings.beside.values())
    if has_room and findings.design.axis.numeric:
        unit = findings.display(findings.label)[1]
        predicted = {point.name: point.predicted for point in findings.variants}
        columns[unit.heading(Metric(findings.metric).theory.capitalize())] = _format_column(predicted, unit)
    elif has_room and len(findings.variants) > 1:
        heading = "Relative to best" if findings.better else "Relative to lowest"
        columns[heading] = {point.name: _format_ratio(point, findings) for point in findings.variants}
    costs = _COSTS if len(findings.beside) < 2 else ()  # a terminal has no room for both
    for field, text, name in costs if has_room or not findings.losses else costs[:1]:
        found = {point.name: getattr(point, field) for point in findings.variants}
        values = {variant: None if value is msgspec.UNSET else value for variant, value in found.items()}
        unit = DisplayUnit.of(name, filter(None, values.values()))
        if text != findings.design.axis.label.text:
            columns[unit.heading(text)] = _format_column(values, unit)
    return {heading: cells for heading, cells in columns.items() if any(cell.text != "–" for cell in cells.values())}


def _format_column(values: Mapping[str, float | None], unit: DisplayUnit) -> dict[str, Cell]:
    texts = format_estimates({name: (value, None, None) for name, value in values.items() if value is not None}, unit)
    return {name: Cell(*texts.get(name, ("–", ""))) for name in values}


def _format_ratio(point: Point, measure: Measure) -> Cell:
    if point.unranked:
        return Cell("not ranked")
    if point is measure.variants[0]:
        return Cell("–" if point.mean is None or point.mean < 0 else "1.00")
    remark = ("(unsure)" if _is_unsure(point, measure) else "(tie)") if point.ties else ""
    return Cell("–" if point.ratio is None else f"{point.ratio:,.2f}", remark)


def _is_unsure(point: Point, measure: Measure) -> bool:
    """Return True if a variant that ties with the best one may still differ from it."""
    if any(caveat.kind == "wide" and point.name in caveat.variants for caveat in measure.caveats):
        return True
    if point.ratio is None:  # the best value is 0, and only an exact 0 equals it
        return bool(point.end or measure.variants[0].end)
    return any(end is not None and abs(end - 1) > UNSURE_FACTOR - 1 for end in (point.low, point.high))


def as_markdown(findings: Findings) -> str:
    """Format the verdict and the tables in Markdown, with their footnotes."""
    tables = make_tables(findings)
    notes = [note for note in table_footnotes(findings, tables) if note not in findings.sentences]
    return f"{markdown_list(findings.headings, findings.sentences)}\n{_join_tables(tables, markdown_table, notes)}"


def as_latex(findings: Findings) -> str:
    """Format the tables in LaTeX for the package booktabs, with their footnotes and the meaning of the intervals."""
    intervals = [findings.scope] if findings.scope.startswith(INTERVALS) else []
    tables, settings = zip(*(each.split_settings() for each in make_tables(findings)), strict=True)
    notes = [*table_footnotes(findings, tables), *intervals, *dict.fromkeys(*lines for lines in settings)]
    return _join_tables(tables, latex_table, notes)


def table_footnotes(findings: Findings, tables: Sequence[Table], *, unmarked: bool = True) -> list[str]:
    """Return the footnotes whose symbols appear in a study's `tables`, and then all notes without a symbol.

    Without `unmarked`, the tables stand beside the verdict and the warnings, and what those say is left out.
    """
    used = {*cell.marks.split() for each in tables for row in each.rows for cell in row}
    unused = set(findings.marks.values()) - used  # a table of knees leaves out the points that only the figure has
    notes = [note for note in findings.footnotes(unmarked=unmarked) if note.split()[0] not in unused]
    return [*notes, *findings.describe_means()] if unmarked else [*notes, *findings.remarks()]


def _join_tables(tables: Sequence[Table], write: Callable[..., str], notes: Sequence[str]) -> str:
    return "\n".join(
        write(
            each.header,
            each.texts,
            names=each.names,
            trailing=each.trailing,
            title=each.title,
            notes=notes if each is tables[-1] else (),
        )
        for each in tables
    )


def as_csv(findings: Findings) -> str:
    """Format the variants as CSV, with plain numbers in the metric's own unit, for each metric that is shown."""
    design, rows = findings.design, []
    for name, measure in findings.shown.items():
        points = measure.points
        order = [*group for group in design.groups()] if design.axis.numeric else list(points)
        for variant in order:
            texts = (caveat.text for caveat in measure.caveats if variant in (caveat.variants or [variant]))
            caveats = " ".join(dict.fromkeys(texts))
            values = {key: text.strip('"') for key, text in design.values.get(variant, {}).items()}
            shown = {"shown": name} if findings.shown_columns else {}
            about = {"caveats": caveats, "metric": measure.metric, "better": measure.better}
            rows.append({**shown, **msgspec.to_builtins(points[variant]), **values, **about})
    keys = list(dict.fromkeys(*row for row in rows))
    text = io.StringIO()
    write_csv(text, [keys, *([row.get(key) for key in keys] for row in rows)])
    return text.getvalue()


FORMATS: Final[Mapping[str, Callable[[Findings], str]]] = {"markdown": as_markdown, "latex": as_latex, "csv": as_csv}
"""Functions that format a study's tables for other tools, by format name. JSON is handled separately."""
