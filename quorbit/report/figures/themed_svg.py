"""Post-process matplotlib's SVG for embedding in a page: theme colours, real text, unique ids, a third of the size."""

import re
from io import BytesIO
from typing import Final
from xml.etree import ElementTree
lazy from xml.etree.ElementTree import Element

from matplotlib.figure import Figure

from quorbit.network.tables.text_files import without_controls
from quorbit.report.figures.canvas import COLOURS, FULL_IN, styled

_SVG: Final = "{http://www.w3.org/2000/svg}"
_LINK: Final = "{http://www.w3.org/1999/xlink}href"
_VARIABLES: Final = {light: f"var(--{name}, {light})" for name, (light, _) in COLOURS.items()}
_OWN_ID: Final = re.compile(r"_\d+$")
"""Suffix of the ids that matplotlib generates for elements without an explicit id."""
_NUMBER: Final = re.compile(r"-?\d+\.\d+")
_USELESS: Final = re.compile(r"font-family:[^;]*(;|$)|stroke-linejoin:[^;]*(;|$)|stroke-linecap:butt(;|$)")


@styled
def themed_svg(figure: Figure, name: str, title: str, summary: str) -> str:
    """Render a matplotlib figure as compact SVG that uses the colours of the page's theme.

    `name` is the prefix of all element ids. `title` and `summary` are texts for screen readers.
    """
    # The attribute `data-scale` holds x₀, x₁, y₀, y₁. The data point (x, y) is drawn at (x₀ + x₁·x, y₀ + y₁·y).
    file = BytesIO()
    figure.savefig(file, format="svg", facecolor="none", metadata=dict.fromkeys(("Date", "Creator", "Format", "Type")))
    root = ElementTree.fromstring(without_controls(file.getvalue().decode()))
    _remove_invisible(root)
    _prefix_ids(root, name)
    for element in root.iter():
        _minify(element)
    for group in root.iter(f"{_SVG}g"):
        if group.get("id", "").startswith(f"{name}-dots"):
            _merge_dots(group)
        _share_style(group)
    root.attrib = {
        "class": "drawing drawing-wide" if figure.get_figwidth() >= FULL_IN else "drawing",
        "viewBox": root.attrib["viewBox"],
        "role": "img",
        "aria-labelledby": f"{name}-name {name}-summary",
        "data-scale": " ".join(f"{value:.6g}" for value in _scale(figure)),
        "style": "font-family:system-ui,sans-serif;stroke-linejoin:round",
    }
    for place, (tag, part, text) in enumerate((("title", "name", title), ("desc", "summary", summary))):
        said = ElementTree.Element(f"{_SVG}{tag}", {"id": f"{name}-{part}"})
        said.text = text
        root.insert(place, said)
    ElementTree.register_namespace("", _SVG[1:-1])
    return ElementTree.tostring(root, encoding="unicode").replace("<g />", "")


def _scale(figure: Figure) -> tuple[float, float, float, float]:
    """Return the linear map from a figure's data to SVG coordinates, as (x offset, x factor, y offset, y factor).

    The figure's axes must be linear.
    """
    (x0, y0), (x1, y1) = figure.axes[0].transData.transform([(1, 1), (2, 2)]) * 72 / figure.dpi
    top = 72 * figure.get_figheight()
    return 2 * x0 - x1, x1 - x0, top - 2 * y0 + y1, y0 - y1


def _remove_invisible(root: Element) -> None:
    """Shrink an SVG tree by removing metadata, invisible paths and indentation.

    The `<style>` element is removed too, because its rules would affect the whole HTML page.
    """
    for parent in root.iter():
        for child in list(parent):
            style = child.get("style", "")
            empty = child.tag == f"{_SVG}path" and "fill: none" in style and "stroke: #" not in style
            if empty or child.tag in (f"{_SVG}metadata", f"{_SVG}style"):
                parent.remove(child)
            child.tail = None
        if parent.tag not in (f"{_SVG}text", f"{_SVG}tspan"):
            parent.text = None


def _prefix_ids(root: Element, name: str) -> None:
    """Prefix ids with the figure's name and drop unused generated ids, so that ids are unique within a page."""
    text = ElementTree.tostring(root, encoding="unicode")
    asked = dict.fromkeys(re.findall(r'(?:url\(|href=")#(\w+)', text))
    short = {old: f"{name}-{number}" for number, old in enumerate(asked)}
    for element in root.iter():
        given = element.attrib.pop("id", "")
        if given in short:
            element.set("id", short[given])
        elif given and not _OWN_ID.search(given):
            element.set("id", f"{name}-{given}")
        if _LINK in element.attrib:
            element.set("href", f"#{short[element.attrib.pop(_LINK)[1:]]}")
        if "clip-path" in element.attrib:
            element.set("clip-path", f"url(#{short[element.attrib['clip-path'][5:-1]]})")


def _minify(element: Element) -> None:
    """Replace an element's colours by CSS variables, round its coordinates and remove redundant attributes."""
    if "style" in element.attrib:
        style = _USELESS.sub("", element.attrib["style"].replace(": ", ":").replace("; ", ";")).rstrip(";")
        element.set("style", re.sub(r"#\w{6}", lambda colour: _VARIABLES[colour[0]], style))
    if element.get("transform", "").startswith("rotate(-0 "):
        del element.attrib["transform"]
    digits = 2 if element.get("id") else 1  # markers are small
    for key in ("d", "x", "y", "transform"):
        if key in element.attrib:
            text = _NUMBER.sub(
                lambda found: f"{float(found[0]):.{digits}f}".rstrip("0").rstrip("."), element.attrib[key]
            )
            element.set(key, re.sub(r"\s*([A-Za-z])\s*", r"\1", text).strip() if key == "d" else text)


def _merge_dots(group: Element) -> None:
    """Shrink an SVG scatter plot by replacing the markers in `group` with a single path that looks the same."""
    # Each dot becomes a line of zero length, which is visible through its round or square cap.
    marker, uses = group.find(f".//{_SVG}defs/{_SVG}path"), list(group.iter(f"{_SVG}use"))
    clipped = group.find(f"{_SVG}g")
    if marker is None or clipped is None or not uses:
        return  # the marker stays where it is: legends show it too
    colour = re.search(r"fill:(var\([^)]*\))", uses[0].get("style", ""))
    assert colour is not None
    size = 2 * max(abs(float(number)) for number in re.findall(r"[\d.]+", marker.get("d", "")))
    cap = "round" if "C" in marker.get("d", "") else "square"
    points = "".join(f"M{use.get('x')} {use.get('y')}h0" for use in uses)
    style = f"fill:none;stroke:{colour[1]};stroke-width:{size:.3g};stroke-linecap:{cap}"
    for use in uses:
        clipped.remove(use)
    clipped.append(ElementTree.Element(f"{_SVG}path", {"d": points, "style": style}))


def _share_style(group: Element) -> None:
    """Move a style that all markers of a group share to the group element."""
    uses = group.findall(f"{_SVG}use")
    styles = {use.get("style", "") for use in uses}
    if len(uses) > 1 and len(styles) == 1:
        group.set("style", styles.pop())
        for use in uses:
            del use.attrib["style"]
