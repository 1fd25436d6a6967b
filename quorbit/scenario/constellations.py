"""Named constellations: `constellation = "kuiper"` stands for the `[[shell]]` tables of that system.

Altitudes, inclinations and the numbers of planes and satellites come from the sources below. Most are from operators'
filings and differ from the deployed systems. The phasing, the spacing of planes unless it is given, and all links are
assumptions.
"""

from collections.abc import Iterable, Mapping
from copy import deepcopy
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import PurePath
from typing import Any, Final

from quorbit.example_menu import FOLDER, Example
from quorbit.scenario.access_presets import LATEST_PRESET
from quorbit.scenario.key_path import KeyPath

type ShellTable = dict[str, Any]
ALL_SHELLS: Final = "orbit"
"""The value of `committee.on` that stands for all shells."""
_GEOMETRY: Final = ("altitude_km", "inclination_deg", "planes", "satellites_per_plane")


@dataclass(frozen=True)
class NamedConstellation:
    """The shells of a satellite system, and where their numbers come from."""

    source: str
    shells: tuple[tuple[float, float, int, int], ...] = ()
    """For each shell: (altitude in km, inclination in degrees, planes, satellites per plane)."""
    keys: Mapping[str, object] | None = None
    """Additional `[[shell]]` keys that apply to every shell."""
    example: str | None = None
    """Name of an example scenario that supplies the shells and `[network]` keys, in place of `shells`."""
    element_file: str | None = None
    """Name of a bundled file of element sets, in place of `shells`."""
    start: datetime | None = None
    """The time at which the element sets are accurate."""
    network: Mapping[str, object] | None = None
    """The `[network]` keys that belong to this model."""
    covering_range_km: float | None = None
    """A range within which every place on Earth always has a satellite, if the default mask leaves gaps."""

    def shell_tables(self) -> list[ShellTable]:
        """Return this constellation's orbital shells as a scenario's `[[shell]]` tables, named s1, s2 and so on."""
        if self.element_file is not None:
            return [{"name": "s1", "pattern": "elements", "file": str(FOLDER / "data" / self.element_file)}]
        if self.example is not None:
            shells: Any = Example(self.example).tables["shell"]
            return _renamed(shells, [f"s{number}" for number in range(1, len(shells) + 1)])
        # Each later shell links to the first.
        return [
            {"name": f"s{index + 1}", **dict(zip(_GEOMETRY, shell, strict=True)), "phasing": 1, **(self.keys or {})}
            | ({"links_to": ["s1"]} if index else {})
            for index, shell in enumerate(self.shells)
        ]

    def network_keys(self) -> dict[str, object]:
        """Return the `[network]` settings for this constellation's links.

        All have Starlink's access delay. The others have published none, and a comparison must not favour them for it.
        """
        network: Any = (self.network or {}) if self.example is None else Example(self.example).tables["network"]
        lasers = {key: value for key, value in network.items() if key.startswith("isl_")}
        return lasers | {"access_preset": LATEST_PRESET}


def _with_each_shell(name: str, system: NamedConstellation) -> dict[str, NamedConstellation]:
    singles = (NamedConstellation(system.source, (shell,)) for shell in system.shells)
    return {name: system} | {f"{name}_shell{number}": single for number, single in enumerate(singles, start=1)}


_STARLINK: Final = NamedConstellation(
    "first generation, as filed in April 2020 (J. McDowell, planet4589.org/astro/starsim/con.html)",
    ((550, 53.0, 72, 22), (540, 53.2, 72, 22), (570, 70.0, 36, 20), (560, 97.6, 6, 58), (560, 97.6, 4, 43)),
)
STARLINK_2026: Final = NamedConstellation(
    "circular orbits from the element sets of 22 August 2026"
    " (U.S. Space Command, through Space-Track.org and CelesTrak); four lasers per"
    " satellite are assumed, and 0.9 ms per laser hop are fitted to Starlink's round trips of November 2026",
    element_file="starlink_2026.csv",
    start=datetime(2026, 8, 22, 12, tzinfo=UTC),
    network={"isl_delay_us": 900},
)
_HYPATIA: Final = "as filed (Hypatia, github.com/snkas/hypatia, satviz/scripts/visualize_constellation.py)"

CONSTELLATIONS: Final[Mapping[str, NamedConstellation]] = {
    **_with_each_shell("starlink", _STARLINK),
    "starlink_2026": STARLINK_2026,
    **_with_each_shell(
        "kuiper", NamedConstellation(_HYPATIA, ((630, 51.9, 34, 34), (610, 42.0, 36, 36), (590, 33.0, 28, 28)))
    ),
    **_with_each_shell("telesat", NamedConstellation(_HYPATIA, ((1015, 98.98, 27, 13), (1325, 50.88, 40, 33)))),
    # In both stars, neighbouring planes are half a slot apart, as in SaVi.
    "oneweb": NamedConstellation(
        "the polar shell of filing SAT-MPL-20200526-00062, as SaVi has it; it has no inter-satellite links",
        ((1200, 87.9, 12, 49),),
        {"pattern": "walker_star", "plane_spacing_deg": 15.23, "phasing": 6, "isl": "none"},
    ),
    "iridium": NamedConstellation(
        "as deployed, without spares (SaVi, data/iridium-66.tcl)",
        ((780, 86.4, 6, 11),),
        {"pattern": "walker_star", "plane_spacing_deg": 31.6, "phasing": 3},
        covering_range_km=2500,
    ),
    "starmind": NamedConstellation(
        "only reported; the shells of the example million/starmind, of which the last is a Starlink shell",
        example="million/starmind",
    ),
}
CONSTELLATION_TITLES: Final = {
    name: name.capitalize().replace("_shell", " shell ").replace("_", " ").replace("Oneweb", "OneWeb")
    for name in CONSTELLATIONS
}


def expand_constellation(tables: dict[str, object], name: object, lines: Mapping[KeyPath, int]) -> dict[KeyPath, int]:
    """Add the shells of a built-in constellation, such as "kuiper", to the parsed scenario `tables`.

    `lines` maps each scenario key to its line number in the file. Returns a copy of `lines` that fits the new shells.
    """
    # If the file has a `constellation` key, the file's own shells modify or extend the built-in shells.
    written = tables.get("shell", [])
    if not isinstance(name, str) or name not in CONSTELLATIONS or not _is_array_of_tables(written):
        # Leave an unknown name or malformed shells for validation to report.
        tables["constellation"] = name
        return dict(lines)
    assert isinstance(written, list)
    shells, start = CONSTELLATIONS[name].shell_tables(), CONSTELLATIONS[name].start
    if start is not None and (tables.get("constellation") != name or "start" not in tables):
        tables["start"] = start  # the file's own start was chosen for other satellites
    if tables.pop("constellation", None) is None:
        # The name comes only from an override. The built-in shells replace those of the file and take their names.
        shells = _renamed(shells, [shell.get("name", f"s{index + 1}") for index, shell in enumerate(written)])
        written = []
    moved = {index: _merge_shell(shells, shell, index) for index, shell in enumerate(written)}
    tables["shell"] = shells
    for key, value in CONSTELLATIONS[name].network_keys().items():
        if isinstance(network := tables.setdefault("network", {}), dict):
            network.setdefault(key, value)
    kept = {path: line for path, line in lines.items() if path[:1] != ("shell",)}
    if ("constellation",) in lines:
        kept["shell",] = lines["constellation",]
    for index, target in moved.items():
        kept |= {("shell", target, *path[2:]): line for path, line in lines.items() if path[:2] == ("shell", index)}
    return kept


def is_starlink(shell: ShellTable) -> bool:
    """Return True if `shell` has the orbits of one of Starlink's filed shells."""
    return tuple(shell.get(key) for key in _GEOMETRY) in _STARLINK.shells


def is_flown(shells: Iterable[ShellTable]) -> bool:
    """Return True if the only element sets among `shells` are those of `starlink_2026`, or a stored run's copy."""
    files = [PurePath(str(shell.get("file"))).name for shell in shells if shell.get("pattern") == "elements"]
    return files == [STARLINK_2026.element_file]


def find_larger_system(shell: ShellTable) -> str | None:
    """Return the name of a constellation of several shells, whose first has the orbits of `shell`; or None."""
    orbits = tuple(shell.get(key) for key in _GEOMETRY)
    return next((name for name, each in CONSTELLATIONS.items() if each.shells[1:] and each.shells[0] == orbits), None)


def find_covering_range_km(shell: ShellTable) -> float | None:
    """Return the `covering_range_km` of the constellation whose orbits `shell` has, or None."""
    orbits = tuple(shell.get(key) for key in _GEOMETRY)
    for each in CONSTELLATIONS.values():
        if each.shells == (orbits,) and all(shell.get(key) == value for key, value in (each.keys or {}).items()):
            return each.covering_range_km
    return None


def expand_all_shells(committees: list[dict[str, object]], shells: list[dict[str, object]]) -> None:
    """In each `[[committee]]` table, replace `on = "orbit"` by the names of all shells.

    Nothing is replaced if a shell is itself called "orbit".
    """
    names = [shell["name"] for shell in shells]
    for committee in committees if names and ALL_SHELLS not in names else ():
        if committee.get("on") == ALL_SHELLS:
            committee["on"] = names if len(names) > 1 else names[0]


def _is_array_of_tables(value: object) -> bool:
    return isinstance(value, list) and all(isinstance(table, dict) for table in value)


def _merge_shell(shells: list[ShellTable], written: ShellTable, position: int) -> int:
    """Apply a user's `[[shell]]` table `written` to a built-in constellation's `shells`, by updating or adding a shell.

    Returns that shell's index. `position` is the table's index in the user's file.
    """
    # A table with the name of a listed shell updates that shell. An unnamed table that does not fully define its orbits
    # updates `shells[position]`. Any other table is appended.
    names = [shell.get("name") for shell in shells]
    if "name" in written:
        index = names.index(written["name"]) if written["name"] in names else len(shells)
    else:
        complete = "file" in written or all(key in written for key in _GEOMETRY)
        index = len(shells) if complete else min(position, len(shells))
    if index == len(shells):
        shells.append({})
    shells[index].update(written)
    return index


def _renamed(shells: list[ShellTable], names: list[object]) -> list[ShellTable]:
    """Return copies of the shells, the first ones renamed to `names`, in their `links_to` too."""
    new = {shell["name"]: name for shell, name in zip(shells, names, strict=False)}
    copies = deepcopy(shells)
    for shell in copies:
        shell["name"] = new.get(shell["name"], shell["name"])
        if "links_to" in shell:
            shell["links_to"] = [new.get(name, name) for name in shell["links_to"]]
    return copies
