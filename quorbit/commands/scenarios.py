"""`quorbit scenarios`: the examples and their questions, or one of them to change.

Plain text, as for `quorbit protocols`, because a list should not wait for numpy and rich.
"""

import shutil
import sys
import textwrap
from pathlib import Path
from typing import Annotated

import typer

from quorbit.atomic_files import write_whole
from quorbit.commands.options import AsJson, examples_beginning
from quorbit.commands.terminal import DONE, WIDE, print_json
from quorbit.escaping import command_line
from quorbit.example_menu import FOLDER, Example, example_names

_TEXTS = ("title", "question", "expectation")


def scenarios(
    copy: Annotated[
        str | None,
        typer.Option(
            metavar="NAME",
            help="Copy this scenario and its data into the current folder, so that you can change it.",
            autocompletion=examples_beginning,
        ),
    ] = None,
    as_json: AsJson = False,
) -> int:
    """List the scenarios that come with Quorbit, and what each asks."""
    if copy is None:
        _list_examples(as_json)
    else:
        _copy_example(copy)
    return DONE


def _list_examples(as_json: bool) -> None:
    """Print the name and the question of every example; as JSON, also what is expected and where the file is."""
    examples = [Example(name) for name in example_names()]
    if as_json:
        print_json([_described(example) for example in examples])
        return
    width = min(shutil.get_terminal_size().columns, WIDE) if sys.stdout.isatty() else WIDE
    indent = max(len(example.name) for example in examples) + 2
    for example in examples:
        text = textwrap.fill(
            f"{example.name:<{indent}}{_shown(example)}", width, subsequent_indent=" " * indent, break_on_hyphens=False
        )
        print(text)


def _copy_example(name: str) -> None:
    """Write an example and its tables into the current folder, never over another file."""
    name = name.removesuffix(".toml")
    if name not in example_names():
        from quorbit.scenario.quantities import nothing_called

        raise typer.BadParameter(nothing_called(name, "example", example_names()), param_hint="--copy")
    example = Example(name)
    files = example.files()
    changed = [str(file) for file in files if _differs(file)]
    if changed:
        raise typer.BadParameter(
            f"there is another {' and another '.join(changed)} here; nothing was written", param_hint="--copy"
        )
    try:
        for file in reversed(files):  # the scenario last: where it is, its tables are
            file.parent.mkdir(parents=True, exist_ok=True)
            write_whole(file, (FOLDER / file).read_bytes())
    except OSError as error:
        raise typer.BadParameter(
            f"{error.filename}: cannot be written: {error.strerror}", param_hint="--copy"
        ) from None
    print("\n".join(map(str, files)))
    command = "emulate" if "program" in example.tables else "run"
    print(" ".join([f"\nnext: {command_line('quorbit', command, files[0])}", *_settings(example)]))


def _described(example: Example) -> dict[str, str | list[str]]:
    texts = {key: example.text(key) for key in _TEXTS}
    return {"name": example.name, **texts, "needs": example.missing_keys(), "file": str(example.file)}


def _shown(example: Example) -> str:
    own = _settings(example)
    return " ".join([example.text("question"), *(["Needs a file of your own:", *own] if own else [])])


def _settings(example: Example) -> list[str]:
    return [f"--set {key}=PATH" for key in example.missing_keys()]


def _differs(file: Path) -> bool:
    """True if something else than the example's file stands where it would go."""
    if not file.is_file():
        return file.exists() or file.is_symlink()
    return file.read_bytes() != (FOLDER / file).read_bytes()
