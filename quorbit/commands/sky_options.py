"""The options of `quorbit sky`."""

from pathlib import Path
from typing import Annotated

import typer

At = Annotated[
    list[str] | None,
    typer.Option(
        metavar="S …",
        help="Times in seconds after the start, e.g. 0..86400:3600. Changes are counted up to the last.",
    ),
]
Delays = Annotated[
    Path | None,
    typer.Option(
        metavar="FILE", help="Write the delays between the replicas, or between the places of --between, as CSV."
    ),
]
Between = Annotated[
    list[str] | None,
    typer.Option(metavar="PLACE …", help="Show the route between these places over time, e.g. gs/tokyo gs/london."),
]
SpreadFrom = Annotated[
    list[str] | None,
    typer.Option(
        metavar="PLACE …", help="Show when a block from this place has reached all satellites, e.g. gs/london."
    ),
]
GraphFile = Annotated[
    Path | None,
    typer.Option(metavar="FILE", help="Write satellites, stations and links as GraphML, with their positions."),
]
PassFile = Annotated[
    Path | None,
    typer.Option(
        metavar="FILE", help="Write the passes over ground stations as CSV, or all contacts for ION (.ionrc)."
    ),
]
Domains = Annotated[
    bool,
    typer.Option("--domains", help="Show how many planes, shells or operators must fail before no quorum is left."),
]
Data = Annotated[
    str | None,
    typer.Option(
        metavar="K/N", help="Show what clients learn of data in N coded columns, of which K rebuild it, e.g. 64/128."
    ),
]
Export = Annotated[
    str | None,
    typer.Option(
        metavar="netem|shadow|cometbft", help="Print the delays between replicas for a testbed of another kind."
    ),
]
View = Annotated[
    bool, typer.Option("--view", help="Write a page with the constellation on a globe, up to the last time of --at.")
]
ViewFile = Annotated[
    Path | None, typer.Option("-o", "--out", metavar="FILE", help="File for --view. [default: sky.html]")
]
