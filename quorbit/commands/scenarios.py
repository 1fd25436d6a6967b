"""`quorbit scenarios`: lists the example scenarios and studies, or copies one into the current folder.

The output is plain text, so that the command starts without importing numpy and rich.
"""

import shutil
import sys
import textwrap
from pathlib import Path
from typing import Annotated

import typer

from quorbit.atomic_files import write_atomically
from quorbit.commands.options import AsJson, complete_example
from quorbit.commands.terminal import DONE, WIDE, print_json
from quorbit.escaping import command_line
from quorbit.example_menu import FOLDER, Example, ExampleStudy, all_examples
from quorbit.example_topics import FIRST, group_by_topic
lazy from quorbit.scenario.quantities import unknown_name_message

_TEXTS = ("title", "question", "expectation")


def scenarios(
    copy: Annotated[
        str | None,
        typer.Option(
            metavar="NAME",
            help="Copy this scenario or study, with its files, into the current folder, so that you can change it.",
            autocompletion=complete_example,
        ),
    ] = None,
    everything: Annotated[bool, typer.Option("--all", help="List all examples, as --json always does.")] = False,
    as_json: AsJson = False,
) -> int:
    """List or copy the example scenarios and studies."""
    if copy is None:
        _list_examples(everything or as_json, as_json)
    else:
        _copy_example(copy)
    return DONE


def _list_examples(everything: bool, as_json: bool) -> None:
    """Print each example's name, running time and question, grouped by topic."""
    examples = all_examples()
    topics = group_by_topic(examples if everything else FIRST)
    if as_json:
        about = {name: {"topic": topic, "about_s": each[name]} for topic, each in topics.items() for name in each}
        print_json([{**_described(example), **about[name]} for name, example in examples.items()])
        return
    width = min(shutil.get_terminal_size().columns, WIDE) if sys.stdout.isatty() else WIDE
    indent = max(len(name) for times in topics.values() for name in times) + 1
    for topic, times in topics.items():
        print(f"{topic}:")
        for name, time_s in times.items():
            time = "" if time_s is None else f"{time_s:g} s" if time_s < 60 else f"{time_s / 60:.0f} min"
            head = f"  {name:<{indent}}{time:>6}  "
            hanging = " " * len(head)
            print(
                textwrap.fill(head + _shown(examples[name]), width, subsequent_indent=hanging, break_on_hyphens=False)
            )
        print()
    print("Times are rough, for one core. Begin with: quorbit run smoke")
    if not everything:
        print(f"quorbit scenarios --all lists {len(examples) - len(FIRST)} more, such as iridium_forks.")


def _command(example: Example) -> str:
    return "sweep" if isinstance(example, ExampleStudy) else "emulate" if "program" in example.tables else "run"


def _copy_example(name: str) -> None:
    """Copy an example and its data files into the current folder. Refuses to overwrite files with different content."""
    name, examples = name.removesuffix(".toml").removeprefix("studies/"), all_examples()
    if name not in examples:
        raise typer.BadParameter(unknown_name_message(name, "example", list(examples)), param_hint="--copy")
    example = examples[name]
    files = example.files()
    sources = {file: FOLDER / file for file in files} | {files[0]: example.file}
    changed = [str(file) for file in files if _differs(file, sources[file])]
    if changed:
        raise typer.BadParameter(
            f"there is another {' and another '.join(changed)} here; nothing was written", param_hint="--copy"
        )
    try:
        for file in reversed(files):  # write the scenario last, so that it never lacks its data files
            file.parent.mkdir(parents=True, exist_ok=True)
            write_atomically(file, sources[file].read_bytes())
    except OSError as error:
        raise typer.BadParameter(
            f"{error.filename}: cannot be written: {error.strerror}", param_hint="--copy"
        ) from None
    print("\n".join(map(str, files)))
    print(" ".join([f"\nnext: {command_line('quorbit', _command(example), files[0])}", *_settings(example)]))


def _described(example: Example) -> dict[str, str | list[str]]:
    texts = {key: example.text(key) for key in _TEXTS}
    about: dict[str, str | list[str]] = {"needs": example.missing_keys(), "file": str(example.file)}
    return {"name": example.name, **texts, **about, "command": _command(example)}


def _shown(example: Example) -> str:
    own = _settings(example)
    study = ["(A study.)"] if isinstance(example, ExampleStudy) and "/" in example.name else []
    return " ".join([example.text("question"), *study, *(["Needs a file of your own:", *own] if own else [])])


def _settings(example: Example) -> list[str]:
    return [f"--set {key}=PATH" for key in example.missing_keys()]


def _differs(file: Path, source: Path) -> bool:
    if not file.is_file():
        return file.exists() or file.is_symlink()
    return file.read_bytes() != source.read_bytes()
