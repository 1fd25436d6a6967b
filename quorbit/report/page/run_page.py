"""Builds the report of a run as one self-contained HTML file that makes no network requests."""

import re
from collections.abc import Callable
from copy import replace
from functools import partial
from pathlib import Path
from typing import Any, Final

from jinja2 import Environment, FileSystemLoader, StrictUndefined, Template
from markupsafe import Markup, escape

from quorbit.escaping import command_line
from quorbit.node.protocol_registry import BUILT_IN
from quorbit.report.answer.chainless_sentences import has_no_chain
from quorbit.report.answer.compose import answer, has_reversals, other_violations, other_warnings, shows_overload
from quorbit.report.answer.limit_sentences import summarise_search
from quorbit.report.answer.line import OPTION_LABEL
from quorbit.report.answer.stall_sentences import has_stalled, has_unusual_stall, is_long_pause
from quorbit.report.answer.time_sentences import describe_lost_transactions
from quorbit.report.committee_table import committee_table
from quorbit.report.figures.canvas import FULL_IN
from quorbit.report.figures.message_picker import message_picker
from quorbit.report.figures.registry import FIGURES, figure_svg, figures_of
from quorbit.report.globe.page import globe_page
from quorbit.report.globe.scene import why_no_globe
from quorbit.report.number_format import number, time_text
from quorbit.report.page.glossary import Glossary
from quorbit.report.page.time_bars import finality_bar, propagation_bar, wait_bar
from quorbit.report.race_tables import RIVAL_COLUMNS, rival_rows
from quorbit.report.races import Races
from quorbit.report.run_tables import cells, facts_table, head, times_table
from quorbit.report.stored_report_parts import failure_excerpt
from quorbit.report.summary import (
    block_rows,
    count_checks,
    describe_setup,
    run_name,
    shown_propagation,
    untold_invalidity,
)
from quorbit.result.model import Result
from quorbit.result.outcome import FINISHED, SPLIT, UNEVEN
from quorbit.scenario import ScenarioError
from quorbit.scenario.assumptions import list_assumptions
from quorbit.scenario.assumptions.alternatives import Assumption
from quorbit.scenario.models import values_toml
from quorbit.virtual.event_loop import Progress

_HERE: Final = Path(__file__).parent
_STYLES: Final = ("../figures/figures.css", "report.css")
_OPENING: Final = ("timeline", "race")
"""The figures that come directly after the answer, if the run has them. Phones get narrow versions of them."""
_MOST_RACES: Final = 100
"""Maximum number of races that the page lists."""
_PHONE_IN: Final = 4.0


def report_page(result: Result, folder: Path, progress: Callable[[Progress], None] | None = None) -> str:
    """Return the HTML report of the run stored in `folder`.

    A failed run is replayed up to its failure, and `progress` receives that replay's progress.
    """
    lacking: dict[str, None] = {}
    names = [name for name in figures_of(result) if FIGURES[name].is_informative(result)]
    figures = [build_if_possible(partial(_figure, result, name), lacking) for name in names]
    shown = {
        "limits": finality_bar(result),
        "spread": propagation_bar(result),
        "spread_percent": shown_propagation(result)[0],
        "waits": wait_bar(result),
        "story": build_if_possible(lambda: failure_excerpt(result, progress), lacking),
        "globe": build_if_possible(lambda: "" if why_no_globe(result.scenario) else globe_page(result), lacking),
        "figures": list(filter(None, figures)),
    }
    return page_template(_HERE / "report.html").render(
        style=Markup(report_style()),
        number=number,
        time_text=time_text,
        answer=answer(result),
        option_label=OPTION_LABEL,
        assumptions=_list_assumptions(result),
        glossary=Glossary(),
        races=_list_races(result),
        lacking=list(lacking),
        **shown,
        **_header_context(result),
        **_table_context(result),
        **_command_context(result, folder),
    )


def build_if_possible[Part](make: Callable[[], Part], lacking: dict[str, None]) -> Part | None:
    """Call `make` to build an optional part of the report page. Returns None if the call raises ScenarioError.

    The error messages are collected as the keys of `lacking`.
    """
    # Typical causes are a protocol that is not loaded, missing files and lack of memory.
    try:
        return make()
    except ScenarioError as error:
        lacking |= dict.fromkeys(error.problems)
        return None


def page_template(file: Path) -> Template:
    """Load the Jinja template of an HTML page from `file`.

    The template can use three extra filters. `prose` turns text in backticks into code, `whole` keeps numbers on one
    line with their units, and `options` does that for the options in a block of HTML.
    """
    folder = FileSystemLoader([file.parent, Path(__file__).parent])
    pages = Environment(loader=folder, autoescape=True, undefined=StrictUndefined, trim_blocks=True, lstrip_blocks=True)
    pages.filters["prose"] = _prose
    pages.filters["whole"] = _keep_units_together
    pages.filters["options"] = _keep_options_together
    return pages.get_template(file.name)


def _prose(text: str) -> Markup:
    return Markup(re.sub(r"`([^`]+)`", r"<code>\1</code>", str(escape(text.strip()))))


def _keep_units_together(text: str) -> str:
    """Join each number to its unit and its ± interval with no-break spaces."""
    return re.sub(r"(?<=\d) (?=(ms|s|min|h|%)(?!\w)|±)|(?<=±) ", "\N{NO-BREAK SPACE}", text)


def _keep_options_together(html: Markup) -> Markup:
    """Mark options such as --no-cross-check, so that no line breaks at their hyphens.

    Unlike no-break hyphens, this leaves a command that can be copied.
    """
    skipped = r"<(svg|script|style|pre)\b.*?</\1>|<[^>]*>"
    found = re.compile(rf"{skipped}|(?<![\w-])(--[a-z][a-z-]{{0,30}})(?![\w-])", re.DOTALL)
    return Markup(found.sub(lambda each: f'<span class="option">{each[2]}</span>' if each[2] else each[0], html))


def report_style() -> str:
    return "".join((_HERE / name).read_text(encoding="utf-8") for name in _STYLES)


def _list_assumptions(result: Result) -> list[Assumption]:
    """Return a run's assumptions. A user's protocol counts as unknown, so that a page is the same without its code."""
    scenario = result.scenario
    if scenario.consensus.protocol not in BUILT_IN:
        scenario = replace(scenario, consensus=replace(scenario.consensus, protocol=""))
    return list_assumptions(scenario, chainless=has_no_chain(result))


def _header_context(result: Result) -> dict[str, Any]:
    """Return the template variables for the top of the page: title, question, measurements, verdict and warnings."""
    scenario, safety = result.scenario, result.safety
    lacks_blocks = not len(result.blocks) and not has_no_chain(result)
    no_blocks = ["No block was proposed in this run, so there are no figures of blocks."] if lacks_blocks else []
    loses_transactions = any(describe_lost_transactions(result))
    is_troubled = has_stalled(result) or has_reversals(result) or loses_transactions
    return {
        "title": run_name(result) or scenario.consensus.protocol,
        "question": scenario.question or run_name(result),
        "expectation": scenario.expectation,
        "measured": list(block_rows(result)),
        "tone": "bad" if not result.ok or result.invalid else "neutral" if is_troubled else "good",
        "verdict": _verdict(result),
        "passed": count_checks(result),
        "long_stall": is_long_pause(result) or has_unusual_stall(result) or result.outcome.is_interrupted,
        "uneven": result.outcome.kind in (SPLIT, UNEVEN)
        or has_reversals(result)
        or shows_overload(result)
        or loses_transactions,
        "violated": bool(safety.violations),
        "violations": other_violations(result),
        "cross_check": summarise_search(result),
        "run": f"{describe_setup(result)}{', stopped before its end' if result.partial else ''}",
        "warnings": [*other_warnings(result), *untold_invalidity(result), *no_blocks],
    }


def _verdict(result: Result) -> str:
    if not result.ok:
        return "FAILED"
    if result.invalid:
        return "INVALID"
    if result.safety.violations:
        return "As expected"
    if has_no_chain(result):  # no check knows what safety means for it
        return "Finished" if result.outcome.kind == FINISHED else "No check failed"
    if result.outcome.kind == SPLIT:
        return "The replicas disagree"
    if has_reversals(result):
        return "Final blocks were reversed"
    return "No safety violation, but long waits" if is_long_pause(result) else "No safety violation"


def _figure(result: Result, name: str) -> dict[str, Any]:
    """Return the template variables of one figure: title, caption, SVG and controls."""
    entry = FIGURES[name]
    return {
        "name": name,
        "title": entry.title,
        "caption": entry.caption,
        "half": entry.width_in < FULL_IN,
        "svg": Markup(figure_svg(result, name)),
        "narrow_svg": Markup(figure_svg(result, name, "-narrow", width_in=_PHONE_IN) if name in _OPENING else ""),
        "opens": name in _OPENING,
        "controls": Markup(message_picker(result) if name == "messages" else ""),
    }


def _list_races(result: Result) -> dict[str, Any]:
    """Return the template variables for the table of races: their number, and the rows of the first ones by height."""
    races = Races(result)
    listed = {height: rival_rows(races.at(height)) for height in races.heights[:_MOST_RACES]}
    undecided = len(races.heights) - len(races.decided)
    return {"count": len(races.heights), "undecided": undecided, "head": RIVAL_COLUMNS, "listed": listed}


def _table_context(result: Result) -> dict[str, Any]:
    """Return the template variables for the page's tables and the scenario listing."""
    times, losses = times_table(result), committee_table(result.consensus, verbose=True)
    return {
        "losses": {"head": head(losses), "rows": cells(losses), "note": losses.caption},
        "statistics": head(times),
        "times": cells(times),
        "facts": cells(facts_table(result)),
        "checks": result.safety.checks,
        "kinds": result.network.by_kind,
        "scenario": values_toml(result.scenario),
    }


def _command_context(result: Result, folder: Path) -> dict[str, Any]:
    """Return the template variables for the commands that repeat or explore the run, its version and its hash."""
    scenario = folder / "scenario.toml"
    others = " and the committee" if has_no_chain(result) else ", the committee and the first leader"
    return {
        "drawn": f"the start time{others}",
        "repeat": command_line("quorbit", "run", scenario),
        "sweep": command_line("quorbit", "sweep", scenario),
        "trace": command_line("quorbit", "trace", folder),
        "plot": command_line("quorbit", "plot", folder),
        "version": result.quorbit,
        "digest": result.digest[:16],
    }
