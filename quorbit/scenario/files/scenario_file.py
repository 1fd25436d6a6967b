"""Finds and reads a scenario's own file, and says what is wrong if that is missing or is not TOML."""

import os
import re
import unicodedata
from pathlib import Path
from tomllib import TOMLDecodeError

from quorbit.escaping import command_line
from quorbit.example_menu import Example, example_names, shipped_study
from quorbit.network.tables.text_files import EncodingError, read_text
from quorbit.scenario.chains import advice_on_name
from quorbit.scenario.mistakes import ScenarioError
from quorbit.scenario.quantities import did_you_mean, in_short

_ELEMENT_SET = re.compile(r"^1 [0-9A-Z ]{5}[A-Z ] .{60}$", re.MULTILINE)
"""Matches the first line of a two-line element set (TLE)."""
_MOST_FILES_NAMED = 3


def find_scenario_file(path: Path) -> Path:
    """Resolve a path or an example's name to a scenario file. Return the path unchanged if nothing matches."""
    if path.is_file() or path.suffix == ".toml" or not path.name:
        return path
    written = path.with_name(f"{path.name}.toml")
    if written.is_file():
        return written
    name = path.as_posix()
    return Example(name).file if name in example_names() else path


def study_message(path: Path) -> str:
    return f"{path}: is a study of many runs: {command_line('quorbit', 'sweep', path)}"


def _missing_file_message(path: Path) -> str:
    if shipped_study(path) is not None:
        return study_message(path)
    names = tuple(example_names())
    name = path.as_posix().removesuffix(".toml")
    hint = did_you_mean(name, names) or did_you_mean(path.stem, names)
    if path.suffix != ".toml" and (advice := advice_on_name(name)):
        hint = f"; {advice}"
    if not hint and path.suffix != ".toml":  # probably meant as an example's name
        hint = "; quorbit scenarios lists the examples"
    return f"{path}: no such file{hint}"


def advise_on_folder(folder: Path) -> str:
    """Return a clause that says which file to name in place of `folder`."""
    scenario, study = folder / "scenario.toml", folder / "study.toml"
    if os.path.isfile(scenario):
        or_study = f", or {command_line('quorbit', 'sweep', study)}" if os.path.isfile(study) else ""
        return f"use {command_line(scenario)}{or_study}"
    if os.path.isfile(folder / "study.json"):
        return f"it holds a study's results: {command_line('quorbit', 'report', folder)}"
    files = sorted(file for file in folder.glob("*.toml") if file.name != "pyproject.toml")
    if not files:
        return "it has no scenario, and quorbit scenarios lists the examples"
    return f"use {'one of ' if files[1:] else ''}{in_short(files, _MOST_FILES_NAMED, command_line)}"


def read_scenario_text(path: Path) -> str:
    try:
        return read_text(path, keep_blanks=True).text  # do not alter quoted strings
    except FileNotFoundError:
        raise ScenarioError([_missing_file_message(path)]) from None
    except IsADirectoryError:
        raise ScenarioError([f"{path}: must be a TOML file, this is a folder; {advise_on_folder(path)}"]) from None
    except OSError as error:
        raise ScenarioError([f"{path}: cannot be read: {error.strerror}"]) from None
    except EncodingError as error:
        raise ScenarioError([f"{path}:{error.line}: not TOML: it is not UTF-8 text; save the file as UTF-8"]) from None
    except ValueError as error:
        raise ScenarioError([f"{path}: not TOML: it {error}"]) from None


def syntax_error_message(path: Path, text: str, error: TOMLDecodeError) -> str:
    """Format the error message for a TOML syntax error, or say what else the file is."""
    if _ELEMENT_SET.search(text):
        how = f'[[shell]] with pattern = "elements" and file = "{path.name}"'
        return f"{path}: holds element sets, not a scenario; a scenario can name them: {how}"
    if path.suffix == ".py":
        scenario = path.with_name("scenario.toml")
        how = f"use {command_line(scenario)}" if scenario.is_file() else "a scenario names it in consensus.protocol"
        return f"{path}: is Python, not a scenario; {how}"
    why = error.msg[:1].lower() + error.msg[1:]
    at_end = error.pos >= len(error.doc)
    where = "at the end of the file" if at_end else f"column {error.colno}"
    odd = _odd_character(text, error.lineno, 1 if at_end else error.colno)
    return f"{path}:{error.lineno}: not TOML: {why} ({where}){odd}"


def _odd_character(text: str, line: int, column: int) -> str:
    """Name the character that probably causes a TOML syntax error, if it is invisible or only looks like ASCII."""
    written = text.split("\n")[line - 1]
    rest = written[column - 1 :].partition("#")[0]
    found = [sign for sign in rest[:1] if not sign.isascii() and not sign.isalnum()]
    found += [sign for sign in rest if not sign.isprintable() and sign != "\t"]
    if not found:
        return ""
    name = unicodedata.name(found[0], "control character").lower()
    remedy = "type the plain character instead" if found[0].isprintable() else "delete it, or type a plain space"
    return f"; the line has the character U+{ord(found[0]):04X} ({name}): {remedy}"
