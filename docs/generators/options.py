"""Generates `docs/reference/options.md` from what `--help` prints for each command."""

import argparse
import inspect
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

import typer

from quorbit.cli import FOR_PROGRAMS, GROUPS, app, command
from quorbit.node.__main__ import argument_parser

_INTRODUCTION: Final = """\
# Options of every command

With `-h` or `--help`, each command prints its part of this page. [Commands](commands.md) has the rules that they share.
"…" after a value means that the option takes several, as in `--set seed=2 duration_s=10`.

These options stand before any command:"""
_Sections = Mapping[str, Sequence[tuple[str, str]]]


def options_markdown() -> str:
    """Generate the text of `docs/reference/options.md`."""
    root = typer.main.get_command(app)
    context = typer.Context(root)
    parts = [_INTRODUCTION, *_format_tables({"Options": [each.get_help_record(context) for each in root.params]})]
    for heading, names in {**GROUPS, "Commands that programs call": FOR_PROGRAMS}.items():
        parts.append(f"## {heading}")
        for name in names:
            parts += [f"### `{name}`", *(_format_node() if name == "node" else _format_command(name))]
    return "\n\n".join(parts) + "\n"


def _format_command(name: str) -> Iterator[str]:
    found = command(name)
    context = typer.Context(found, info_name=name)
    arguments = [each for each in found.params if each.param_type_name == "argument"]
    words = [each.metavar if each.required or each.metavar[0] == "[" else f"[{each.metavar}]" for each in arguments]
    yield f"```text\nUsage: {' '.join(['quorbit', name, '[OPTIONS]', *words])}\n```"
    yield _as_markdown(inspect.cleandoc(found.help))
    yield from _format_tables(found.help_sections(context))


def _format_node() -> Iterator[str]:
    """Format the one command that has its own parser, so that it starts quickly."""
    parser = argument_parser()
    shown = [each for each in parser._actions if each.help != argparse.SUPPRESS and each.dest != "help"]
    rows = [
        (
            f"{each.option_strings[0]} {each.metavar or ''}".strip(),
            re.sub(r"^(.*?)( \[default.*)?$", r"\1.\2", each.help) + " [required]" * each.required,
        )
        for each in shown
    ]
    yield "```text\nUsage: quorbit node OPTIONS\n```"
    yield _as_markdown(f"{parser.description}\n{parser.epilog}")
    yield from _format_tables({"Options": [(usage, text[0].upper() + text[1:]) for usage, text in rows]})


def _format_tables(sections: _Sections) -> Iterator[str]:
    """Yield one table of the arguments and options, and another for each further section."""
    usual = [*sections.get("Arguments", ()), *sections.get("Options", ())]
    further = {heading: rows for heading, rows in sections.items() if heading not in ("Arguments", "Options")}
    for heading, records in {"": usual, **further}.items():
        cells = [(re.sub(r" <.+>$", "", usage).replace(" / ", "`, `"), text) for usage, text in records]
        rows = [
            " | ".join(each.replace("|", "\\|") for each in (f"`{one}`", _as_markdown(text)))
            for one, text in cells
            if not one.endswith("--help")
        ]
        if heading:
            yield re.sub(r"--.*", r"`\g<0>`", heading) + ":"
        if rows:
            yield "\n".join(["| option | meaning |", "|---|---|", *(f"| {row} |" for row in rows)])


def _as_markdown(text: str) -> str:
    """Turn the bracketed notes of a help text into sentences, and its options, keys and addresses into code."""
    text = re.sub(r" +\[((?:default|required|x[<>]|[\d.]+<).*?)\]", _as_sentences, text)
    code = r"`[^`]*`|(?<![\w-])(--[a-z][\w-]*|[\w.\[\]]+=[^\s;]*[^\s.,;]|\w+://\S*[^\s.,;])"
    return re.sub(code, lambda found: f"`{found[1]}`" if found[1] else found[0], text)


def _as_sentences(notes: re.Match[str]) -> str:
    text = re.sub(r"([\d.]+)<=x<=([\d.]+)", r"from \1 to \2", notes[1]).replace("x>=", "at least ")
    each = re.split(r"; (?=at least|from|required)", re.sub(r"^default: \.$", "default: the current folder", text))
    return "".join(f" {note[0].upper()}{note[1:]}." for note in each)
