"""Finds the built-in example scenarios and studies, which can be run by name from any folder.

This module uses only the standard library, so that listing and tab completion do not have to load numpy.
"""

import tomllib
from collections.abc import Iterator, Mapping
from copy import deepcopy
from dataclasses import dataclass
from functools import cache, cached_property
from os.path import normpath
from pathlib import Path, PurePosixPath

from quorbit import examples

FOLDER = Path(examples.__file__).parent
"""The folder of the examples: `scenarios/` in a checkout, wherever `quorbit.examples` is found."""
STUDIES = FOLDER / "studies"
"""The folder of built-in studies, such as the one that `quorbit sweep protocols` runs."""
CLAIMS = FOLDER / "claims"
"""The folder of examples that test claims about blockchains in orbit, such as `claims/power`."""
PAPERS = FOLDER / "papers"
"""The folder of scenarios and studies that reproduce published experiments, for `quorbit reproduce`."""
_MIXED = (CLAIMS, PAPERS)
"""Folders that contain both scenarios and studies."""
_DATA = "data"
"""Name of the folders that hold the examples' data files."""
_parse = cache(tomllib.loads)


@dataclass(frozen=True)
class Example:
    """A built-in example scenario. `name` is its path under `FOLDER` without `.toml`, such as `papers/cometbft_qa`."""

    name: str

    @property
    def file(self) -> Path:
        return FOLDER / f"{self.name}.toml"

    @cached_property
    def tables(self) -> dict[str, object]:
        """The content of the file, as a copy that the caller may change."""
        return deepcopy(_parse(self.file.read_text(encoding="utf-8")))

    def text(self, key: str) -> str:
        """Return the value of a top-level text key, such as `question`, on one line."""
        return " ".join(str(self.tables.get(key, "")).split())

    def files(self) -> list[Path]:
        """Return the paths of the scenario file and its data files, relative to `FOLDER`."""
        tables = {text for text in _texts(self.tables) if _DATA in PurePosixPath(text).parts[:-1]}
        here = Path(self.name).parent
        return [Path(f"{self.name}.toml"), *sorted(Path(normpath(here / table)) for table in tables)]

    def missing_keys(self) -> list[str]:
        """Return the keys, such as `shell.0.file`, that the user must set to a file of satellite orbits."""
        shells = self.tables.get("shell")
        return [
            f"shell.{index}.file"
            for index, shell in enumerate(shells if isinstance(shells, list) else ())
            if shell.get("pattern") == "elements" and "file" not in shell
        ]


def example_names() -> list[str]:
    """Return the sorted names of all example scenarios, with those in subfolders last."""
    return list(_find_example_names())


@cache
def _find_example_names() -> tuple[str, ...]:
    files = (file for file in FOLDER.rglob("*.toml") if not _is_study(file))
    names = (file.relative_to(FOLDER).with_suffix("").as_posix() for file in files)
    return tuple(sorted(names, key=lambda name: ("/" in name, name)))


@cache
def example_titled(title: str) -> Example | None:
    line = f'\ntitle = "{title}"\n'
    candidates = map(Example, example_names() if title else ())
    return next((each for each in candidates if line in each.file.read_text(encoding="utf-8")), None)


@cache
def chain_names() -> tuple[str, ...]:
    """Return the names of the examples that stand for a real chain, and that the key `chain` takes."""
    texts = {file.stem: file.read_text(encoding="utf-8") for file in FOLDER.glob("*.toml")}
    return tuple(sorted(name for name, text in texts.items() if "[real_chain]" in text.splitlines()))


@dataclass(frozen=True)
class ExampleStudy(Example):
    """A built-in study file. `name` is the argument that `quorbit sweep` takes, such as `forks` or `claims/power`."""

    @property
    def file(self) -> Path:
        return (FOLDER if "/" in self.name else STUDIES) / f"{self.name}.toml"

    def text(self, key: str) -> str:
        """Return the value of `key` in the file's `[study]` table as one line, or "" if the key is missing."""
        study = self.tables["study"]
        return " ".join(str(study.get(key, "") if isinstance(study, dict) else "").split())

    def files(self) -> list[Path]:
        """Return the relative paths that a copy of the study needs: the study file, its scenario and its data files."""
        scenario = self.text("scenario")
        if scenario.endswith(".toml"):
            scenario = Path(normpath(Path(self.name).parent / scenario)).with_suffix("").as_posix()
        values = (text.partition("=")[2] for text in _texts(self.tables))
        own = sorted({Path(scenario).parent / value for value in values if value.startswith(f"{_DATA}/")})
        return list(dict.fromkeys([Path(f"{self.name}.toml"), *Example(scenario).files(), *own]))


def all_examples() -> dict[str, Example]:
    """Return every scenario and every study by its name."""
    files = sorted(file for file in FOLDER.rglob("*.toml") if _is_study(file))
    studies = (file.relative_to(FOLDER).with_suffix("").as_posix().removeprefix("studies/") for file in files)
    return {name: Example(name) for name in example_names()} | {name: ExampleStudy(name) for name in studies}


def shipped_study(name: Path) -> Path | None:
    """Return the file of the built-in study with a name such as `protocols` or `claims/power`, or None."""
    file = next((each for each in _MIXED if each.name == name.parent.name), STUDIES) / f"{name.name}.toml"
    return file if file.is_file() and _is_study(file) else None


def published_names() -> list[str]:
    """Return the names of the published experiments that `quorbit reproduce` can run."""
    return sorted(file.stem for file in PAPERS.glob("*.toml") if _is_study(file))


def _is_study(file: Path) -> bool:
    if file.parent not in _MIXED:
        return file.parent == STUDIES
    return "[study]" in file.read_text(encoding="utf-8").splitlines()


def _texts(value: object) -> Iterator[str]:
    match value:
        case str():
            yield value
        case Mapping():
            for item in value.values():
                yield from _texts(item)
        case list():
            for item in value:
                yield from _texts(item)
