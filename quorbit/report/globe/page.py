"""Builds the globe as one self-contained HTML file that makes no network requests.

The scripts and shaders are plain files in `quorbit/report/globe` that are concatenated here, with no build step.
"""

import json
from base64 import b64encode
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from jinja2 import Environment, FileSystemLoader, StrictUndefined
from markupsafe import Markup

from quorbit.report.answer.compose import violation_text
from quorbit.report.globe.scene import Scene, scene_of
from quorbit.report.number_format import counted
from quorbit.result.model import Result
from quorbit.time_units import UNITS, format_duration

SHADERS: Final = ("common.glsl", "earth.vert", "earth.frag", "link.vert", "link.frag", "place.vert", "place.frag")
SCRIPTS: Final = (
    "words.js",
    "columns.js",
    "scene.js",
    "orbits.js",
    "light.js",
    "axis.js",
    "life.js",
    "loads.js",
    "camera.js",
    "drawing.js",
    "globe.js",
    "timeline.js",
    "panel.js",
    "labels.js",
    "search.js",
    "address.js",
    "view.js",
    "controls.js",
    "start.js",
)
"""The page's scripts, in the order in which they are concatenated."""
_HERE: Final = Path(__file__).parent


def globe_page(result: Result) -> str:
    """Return an HTML page that shows a run on an interactive globe.

    Raises ValueError if the network is defined only by delays and has no positions to draw.
    """
    return render_scene_page(scene_of(result))


def render_scene_page(scene: Scene, *, live: bool = False) -> str:
    """Return the HTML of a globe that shows `scene`. A `live` page fetches later scenes from its server."""
    shaders = f"const SHADERS = {_script_safe_json({name: _file(name) for name in SHADERS})};"
    units = f"const TIME_UNITS = {_script_safe_json(UNITS)};"
    pages = Environment(
        loader=FileSystemLoader(_HERE), autoescape=True, undefined=StrictUndefined, trim_blocks=True, lstrip_blocks=True
    )
    return pages.get_template("page.html").render(
        title=scene.manifest["title"],
        about=list(_header_notes(scene)),
        shown_part=_describe_shown_part(scene),
        wrong=next(map(violation_text, scene.manifest["violations"]), None),
        style=Markup(_file("page.css")),
        manifest=_script_safe_json(scene.manifest),
        columns=b64encode(scene.blob).decode(),
        script=Markup("\n".join([shaders, units, *map(_file, (*SCRIPTS, "live.js") if live else SCRIPTS)])),
        live=live,
        alone=scene.manifest["alone"],
        has_blocks=live or bool(scene.manifest["columns"]["height"]["shape"][0]),
        waits="contacts_ms" in scene.manifest["columns"],
    )


def _file(name: str) -> str:
    return (_HERE / name).read_text(encoding="utf-8")


def _script_safe_json(value: object) -> Markup:
    """Encode a value as JSON that is safe inside an HTML script element."""
    return Markup(json.dumps(value, ensure_ascii=False).replace("<", "\\u003c"))


def _describe_hosts(scene: Scene) -> Iterator[str]:
    """Yield phrases for the globe's header that count a run's nodes, such as "4 replicas" and "2 followers"."""
    columns = scene.manifest["columns"]
    (_, seats), (followers,) = columns["epoch_voters"]["shape"], columns["followers"]["shape"]
    yield f"{counted(seats, 'voter')} per epoch" if scene.manifest["has_epochs"] else counted(seats, "replica")
    if followers:
        yield counted(followers, "follower")


def _header_notes(scene: Scene) -> Iterator[str]:
    """Yield the notes shown below the globe's title."""
    about, columns = scene.manifest, scene.manifest["columns"]
    parts = [] if about["alone"] else [about["protocol"], *_describe_hosts(scene)]
    if about["satellites"]:
        parts.append(f"{about['satellites']:,} satellites")
    if about["alone"] and about["stations"]:
        parts.append(counted(about["stations"], "ground station"))
    yield ", ".join([*parts, "live" if about.get("open_ended") else format_duration(about["duration_s"])])
    if about["satellites"]:
        yield "Dim satellites are in the Earth's shadow."
    if columns["followers"]["shape"][0]:
        yield "Violet dots are followers."
    if about["satellites_shown"] < about["satellites"]:
        yield f"{about['satellites_shown']:,} of the satellites are drawn: a sample of whole planes."
    if "link" not in columns:
        yield f"Links are left out: there are too many {'satellites' if about['satellites'] else 'hosts'} to see any."
    if about["links_s"]:
        yield f"Links are sampled every {format_duration(round(about['links_s']))}."


def _describe_shown_part(scene: Scene) -> str:
    """Return the note that the globe ends before the run does, or "" if it shows all of the run."""
    shown_s = scene.manifest["shown_s"]
    if shown_s >= scene.manifest["duration_s"]:
        return ""
    return f"Only the first {format_duration(round(shown_s))} are shown."
