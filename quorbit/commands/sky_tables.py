"""Format the results of `quorbit sky` as terminal tables and sentences."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from rich.console import Group, RenderableType
from rich.table import Table
from rich.text import Text

from quorbit.commands.sky_exports import DelayRow
from quorbit.report.number_format import NAMED, counted, format_percent
from quorbit.scenario.quantities import in_short
from quorbit.time_units import format_duration

_LABELS: Final = {
    "until_s": "counted over, s",
    "choices": "link updates",
    "per_station_per_minute": "handovers per station and minute",
    "per_hour": "acquisitions per hour",
    "per_satellite_per_hour": "acquisitions per satellite and hour",
    "mean_hold_s": "mean link lifetime, s",
    "isl": "ISLs",
    "members": "replicas",
    "least_members": "least replicas",
    "most_members": "most replicas",
}
"""Display labels for result keys whose names do not read well."""
_UNITS: Final = ("s", "ms", "km", "deg")
MOST_STATIONS: Final = 20
"""Greatest number of stations that a table lists."""
MOST_NODES: Final = 40
"""Greatest number of the nodes of `network.file` that a table lists."""
_IN_VIEW: Final = """\
A satellite is in view while a link to it is possible: above the station's elevation mask or, with gsl_max_range_km,
within that range and above the horizon. A pass is the time for which one satellite is in view, and counts when it
begins. A gap is a time without any."""


def sky_tables(found: Mapping[str, Any]) -> Group:
    """Format the overview of a network as terminal tables: general figures, shells, stations, links and routes."""
    single = {key: found[key] for key in found if not _is_list(found[key]) and key != "contacts"}
    parts: list[RenderableType] = [_values_table("", single)]
    for key in ("shells", "planes", "conditions", "stations", "handovers", "links"):
        if not (rows := found[key]):
            continue
        if key == "stations":
            parts += ["", _stations_table(rows), Text(_IN_VIEW)]
        else:
            parts += ["", _values_table(key, rows[0]) if key == "handovers" else _rows_table(key, rows)]
    if nodes := found.get("nodes"):
        some = f"the first {MOST_NODES} of {len(nodes):,} nodes" if len(nodes) > MOST_NODES else "nodes"
        parts += ["", _rows_table(some, nodes[:MOST_NODES])]
    if "contacts" in found:
        parts += ["", Text(_describe_contacts(found["contacts"]))]
    elif rows := found["routes"]:
        who = f"{found['members']:,} replicas" if found["members"] else f"{found['ground_stations']:,} ground stations"
        parts += ["", _rows_table(f"routes between {who}, delays in ms", rows, title_unit="ms")]
    return Group(*parts)


def _describe_contacts(contacts: Mapping[str, Any]) -> str:
    """Describe how often store-and-forward links come up, how long delivery takes, and the timeouts."""
    times = {
        "Δ is {}": contacts["delta_s"],
        "the first view lasts {}": contacts["first_view_s"],
        "the block interval is {}": contacts["block_interval_s"],
    }
    told = ", ".join(what.format(format_duration(time_s)) for what, time_s in times.items() if time_s)
    longest_s = contacts["longest_wait_s"]
    takes = (
        "Some replicas can never reach each other."
        if longest_s is None
        else f"Delivery between replicas takes up to {format_duration(longest_s)}."
    )
    come = (
        f"Messages wait for contacts. There are {contacts['contacts_per_day']:,.0f} per day, and the median one lasts"
        f" {format_duration(contacts['usual_pass_s'])}."
        if contacts["usual_pass_s"]
        else "Messages wait for a contact, but no link comes or goes."
    )
    return " ".join((come, takes, *([f"Under {contacts['protocol']}, {told}."] if told else [])))


def _stations_table(rows: Sequence[Mapping[str, Any]]) -> Table:
    """Build the table of ground-station coverage. With many stations, list only those with the longest gaps."""
    over = format_duration(rows[0]["until_s"])
    title = f"what stations see over {over}"
    if len(rows) > MOST_STATIONS:
        title = f"what the {MOST_STATIONS} of {len(rows):,} stations with the longest gaps see over {over}"
        rows = sorted(rows, key=lambda row: -row["longest_gap_s"])[:MOST_STATIONS]
    shown = [
        {
            "station": row["station"].removeprefix("gs/"),
            "in view, %": 100 * row["in_view"],
            "longest_gap_s": row["longest_gap_s"],
            "passes_per_day": row["passes_per_day"],
        }
        for row in rows
    ]
    return _rows_table(title, shown)


def route_tables(found: Mapping[str, Any], delays: Sequence[DelayRow]) -> Group:
    """Build a table of the route over time for each pair of endpoints in `quorbit sky --between`."""
    routes: dict[str, list[dict[str, object]]] = {}
    for delay in delays:
        routes.setdefault(f"{delay.source} to {delay.target}", []).append(_route_row(delay))
    parts: list[RenderableType] = []
    for history in found["between"]:
        title = f"{history['source']} to {history['target']}"
        parts += [_rows_table(title, routes[title]), Text(_describe_route_history(history)), ""]
    longest_s = found.get("longest_wait_s", 0)
    if longest_s is not None and longest_s <= 1:  # there is always a route
        return Group(*parts[:-1])
    there = "may never get there" if longest_s is None else f"are there after {format_duration(longest_s)} at most"
    return Group(*parts, Text(f"Messages that wait for contacts {there}."))


def _route_row(delay: DelayRow) -> dict[str, object]:
    return {"at_s": delay.at_s, "one_way_ms": delay.one_way_ms, "hops": delay.hops, "through": _through(delay)}


def _through(delay: DelayRow) -> str:
    """Format the first and last intermediate node of a route, or "no route"."""
    if delay.one_way_ms is None:
        return "no route"
    between = [place.removeprefix("sat/") for place in delay.path[1:-1]]
    return " … ".join(dict.fromkeys((between[0], between[-1]))) if between else ""


def _describe_route_history(history: Mapping[str, Any]) -> str:
    span = f"From 0 to {_cell('until_s', history['until_s'])} s"
    if history["min_ms"] is None:
        return f"{span}: no route."
    least, mean, most = (_cell(key, history[key]) for key in ("min_ms", "mean_ms", "max_ms"))
    delay = f"{least} ms one way" if least == most else f"{least} to {most} ms one way, {mean} on average"
    without = _cell("without_route_s", history["without_route_s"])
    gap = "" if without == "0" else f", no route for {without} s"
    changes = [counted(history["route_changes"], "route change"), counted(history["handovers"], "handover")]
    sentence = f"{span}: {delay}{gap}; {', '.join(changes)}."
    if history["jitter_ms"]:
        return f"{sentence} These are the least delays: jitter adds {history['jitter_ms']:g} ms on average."
    return sentence


def arrival_tables(rows: Sequence[Mapping[str, Any]]) -> Group:
    """Build tables of how long a block takes to reach the satellites, one table per place that sends the block."""
    parts: list[RenderableType] = []
    for source in dict.fromkeys(row["source"] for row in rows):
        own = [row for row in rows if row["source"] == source]
        shown = [{key: row[key] for key in row if key != "source"} for row in own]
        parts.append(_rows_table(f"an empty block from {source}", shown))
        if len(own) > 2:
            parts.append(Text(_span_sentence(own)))
        parts.append("")
    return Group(*parts[:-1])


def _span_sentence(rows: Sequence[Mapping[str, Any]]) -> str:
    lasers, light = (
        [row["t100_ms"] for row in rows if row["by"] == by] for by in dict.fromkeys(row["by"] for row in rows)
    )
    found = [time_ms for time_ms in lasers if time_ms is not None]
    if not found:
        return "The block never reaches all satellites at these times."
    least, mean, most = (f"{time_ms:,.1f}" for time_ms in (min(found), sum(found) / len(found), max(found)))
    missed = f", but not at {len(lasers) - len(found):,} of {len(lasers):,} times" if len(found) < len(lasers) else ""
    ratio = sum(found) / len(found) / (sum(light) / len(light))
    return (
        f"The block reaches all satellites after {least} to {most} ms, {mean} on average{missed}:"
        f" {ratio:.2f} times as long as light alone."
    )


def domain_table(rows: Sequence[Mapping[str, Any]]) -> Table:
    """Build a table of how many failure domains, such as orbital planes, must fail before the chain stops."""
    shown = [
        {
            "failure domain": row["domains"],
            "total": row["there"],
            "fewest with ⅓ of the votes": row["hold_a_third"],
            "fewest that stop the chain": _between(row["cut_at_least"], row["cut_at_most"]),
            "data survives": row["data_survives"],
            "example": in_short(row["cut"], NAMED),
        }
        for row in rows
    ]
    return _rows_table("failures that stop the chain", shown)


def _between(least: int | None, most: int | None) -> str:
    return "-" if most is None else f"{most:,}" if least == most else f"{least:,} to {most:,}"


def data_tables(found: Mapping[str, Any]) -> Group:
    """Format the output of `quorbit sky --data`, which analyses erasure-coded data stored on satellites.

    The output says how many failures the data survives, and how reliably and quickly clients can check it by sampling.
    """
    samples = [
        {
            "samples": row["samples"],
            "false acceptance": format_percent(row["fooled"]),
            "kB per client": row["bytes"] / 1e3,
        }
        for row in found["samples"]
    ]
    parts: list[RenderableType] = [
        Text(_survival(found)),
        "",
        _rows_table("", samples),
    ]
    if clients := found["clients"]:
        parts += ["", _rows_table("median time to receive all samples", clients)]
    return Group(*parts)


def _survival(found: Mapping[str, Any]) -> str:
    """Return a sentence that says how many orbital planes can fail before erasure-coded data is lost."""
    needed, columns, left = found["needed"], found["columns"], found["columns_left"]
    rebuild = f"Any {needed:,} of {counted(columns, 'column')} rebuild the data"
    if left < needed:
        return f"{rebuild}, and {left:,} are left: it is lost."
    there = f", and {left:,} are left" if left < columns else ""
    if not found["planes"]:
        return f"{rebuild}{there}. Their satellites are in no recognised plane."
    planes, survives = counted(found["planes"], "plane"), found["data_survives"]
    return f"{rebuild}{there}. They are spread over {planes}, of which any {survives:,} can fail without data loss."


def _is_list(value: object) -> bool:
    return isinstance(value, Sequence) and not isinstance(value, str)


def _values_table(title: str, values: Mapping[str, object]) -> Table:
    table = Table(title=title or None, title_justify="left", show_header=False, box=None, pad_edge=False)
    table.add_column()
    table.add_column(justify="right" if title else "left")
    for key, value in values.items():
        table.add_row(_heading(key), _cell(key, value))
    return table


def _rows_table(title: str, rows: Sequence[Mapping[str, object]], title_unit: str = "") -> Table:
    """Build a table from dictionaries, with a row for each dictionary and a column for each key.

    If the title already states a unit, pass that unit as `title_unit` to leave it out of the column headings.
    """
    table = Table(title=title or None, title_justify="left", box=None, pad_edge=False)
    for column, value in rows[0].items():
        words = _heading(column).removesuffix(f", {title_unit}")
        table.add_column(
            words,
            justify="left" if isinstance(value, str) else "right",
            overflow="fold",  # nothing is cut where there is no room
            min_width=max(map(len, words.split())),
        )
    for row in rows:
        table.add_row(*(_cell(column, value) for column, value in row.items()))
    return table


def _heading(key: str) -> str:
    """Convert a result key to a heading, such as `max_km` to `max, km`."""
    words, _, unit = key.rpartition("_")
    return _LABELS.get(key) or (f"{words}, {unit}" if unit in _UNITS else key).replace("_", " ")


def _cell(key: str, value: object) -> str:
    match value:
        case None:
            return "-"
        case float() if key.endswith(("_s", "_per_day")):
            return f"{round(value, 1):,}".removesuffix(".0")
        case float():
            return f"{value:,.{0 if key.endswith('_km') else 2}f}"
        case int():
            return f"{value:,}"
        case _:
            return str(value)
