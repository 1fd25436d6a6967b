"""`quorbit init`: writes a starter protocol, variant or application with its scenario into a folder."""

import os
from importlib.resources import files
from pathlib import Path
from typing import Annotated

import typer

from quorbit.atomic_files import staging_folder
from quorbit.commands.terminal import DONE, report_write_errors
from quorbit.escaping import command_line
lazy from quorbit.node.protocol_registry import BUILT_IN

FILES = {
    "my_protocol.py": "the protocol: complete, and short enough to read",
    "scenario.toml": "a run of it in orbit",
    "test_my_protocol.py": "what it promises",
    "pyproject.toml": "for pip install -e, which gives it a name",
}
"""The files that are copied from `quorbit.starter`, each with the description that is printed."""
FORKING_FILES = {
    "my_chain.py": "the protocol: replicas sign without votes, and the heaviest branch wins",
    "scenario.toml": "a run of it in orbit",
    "test_my_chain.py": "what it promises",
}
"""The same for `--forks`. These files are in the subfolder `forking`."""
APPLICATION_FILES = {
    "my_application.py": "the application: a key-value store",
    "scenario.toml": "a run of it in orbit, with two clients",
    "test_my_application.py": "what it promises",
}
"""The same for `--application`. These files are in the subfolder `application`."""
VARIANT_FILES = {
    "my_variant.py": "the variant: well-placed replicas lead",
    "scenario.toml": "a run of it in orbit",
    "study.toml": "its comparison with the original",
    "test_my_variant.py": "what it promises",
}
"""The same for `--from`. These files are in the subfolder `variant`, and are written for HotStuff."""
FORK_CHOICE_FILES = VARIANT_FILES | {"my_variant.py": "the variant: GHOST, which follows the heaviest subtree"}
"""The same for `--from longest_chain`, which has no leaders. These files are in the subfolder `fork_choice`."""
_FOR_RAFT = {"my_variant.py": "raft_variant.py", "test_my_variant.py": "test_raft_variant.py"}
"""The sources that differ for Raft, whose leaders are elected, so that `choose_leaders` decides only the first."""
_LONGER_RUNS = {
    # Votes that a crash has lost are sent again only after a standstill of 40Δ.
    "alpenglow": {'"duration_s": 15': '"duration_s": 30'},
    # The first block is final only after several epochs.
    "gasper": {
        "duration_s = 10": "duration_s = 120",
        '"duration_s": 4': '"duration_s": 120',
        '"duration_s": 15': '"duration_s": 120',
    },
}
"""The replacements for protocols for which the runs of the variant's scenario and tests are too short."""
_SHARED = {"scenario.toml": "a run of it in orbit", "README.md": "how to run, fuzz and compare it"}
LANGUAGES = {
    "python": FILES,
    "javascript": {
        "replica.js": "the protocol's rules",
        "chain.js": "stores and fetches blocks",
        "quorbit.js": "exchanges JSON lines with Quorbit",
        **_SHARED,
    },
    "go": {
        "replica.go": "the protocol's rules",
        "chain.go": "stores and fetches blocks",
        "quorbit.go": "exchanges JSON lines with Quorbit",
        "go.mod": "the module, which needs no other",
        **_SHARED,
    },
}
"""The files of each language's starter. Those not in Python are in a subfolder with the language's name."""


def init(
    folder: Annotated[Path, typer.Argument(metavar="DIR", help="Folder to write to. It is created if necessary.")],
    application: Annotated[bool, typer.Option("--application", help="Write an application, not a protocol.")] = False,
    language: Annotated[str, typer.Option(metavar="|".join(LANGUAGES), help="Language of the protocol.")] = "python",
    base: Annotated[
        str | None, typer.Option("--from", metavar="PROTOCOL", help="Write a variant of this built-in protocol.")
    ] = None,
    forks: Annotated[bool, typer.Option("--forks", help="Write a protocol that forks, not one that votes.")] = False,
) -> int:
    """Write a starter protocol or application."""
    if forks and (application or base is not None or language != "python"):
        text = "this starter is a whole protocol in Python; leave out --application, --from and --language"
        raise typer.BadParameter(text, param_hint="--forks")
    if base is not None and (application or language != "python"):
        text = f"{base}: a variant is a protocol in Python; leave out --application and --language"
        raise typer.BadParameter(text, param_hint="--from")
    changes = {} if base is None else _changes_for(base)
    if language not in LANGUAGES:
        raise typer.BadParameter(f"{language}: must be one of {', '.join(LANGUAGES)}", param_hint="--language")
    if application and language != "python":
        raise typer.BadParameter(f"{language}: applications are in Python; leave it out", param_hint="--language")
    starter, names, page = files("quorbit.starter"), LANGUAGES[language], "writing-a-protocol"
    test = command_line("pytest", folder)
    if base is not None:
        subfolder, names = ("fork_choice", FORK_CHOICE_FILES) if base == "longest_chain" else ("variant", VARIANT_FILES)
        starter, page = starter / subfolder, "variants"
        test += f", {command_line('quorbit', 'sweep', folder / 'study.toml')}"
    elif forks:
        starter, names = starter / "forking", FORKING_FILES
    elif application:
        starter, names, page = starter / "application", APPLICATION_FILES, "applications"
    elif language != "python":
        starter, page = starter / language, "any-language"
        test = command_line("quorbit", "fuzz", folder / "scenario.toml", "--minutes", "1")
    there = [str(folder / name) for name in names if os.path.lexists(folder / name)]
    if there:
        exist = "exists" if len(there) == 1 else "exist"
        raise typer.BadParameter(f"{', '.join(there)} {exist} already; nothing was written", param_hint="DIR")
    with report_write_errors(folder, "DIR"):
        folder.mkdir(parents=True, exist_ok=True)
    with report_write_errors(folder, "DIR"), staging_folder(folder) as unfinished:
        for name in names:
            source = _FOR_RAFT.get(name, name) if base == "raft" else name
            text = starter.joinpath(source).read_text(encoding="utf-8")
            for old, new in changes.items():
                text = text.replace(old, new)
            (unfinished / name).write_bytes(text.encode())
        for name in names:
            (unfinished / name).replace(folder / name)
    for name, what in names.items():
        print(f"{folder / name!s:<32} {what}")
    print(f"\nnext: {command_line('quorbit', 'run', folder / 'scenario.toml')}, {test}")
    print(f"docs/{page}.md in Quorbit's repository explains it")
    return DONE


def _changes_for(base: str) -> dict[str, str]:
    """Return the replacements that turn the variant of HotStuff into one of the built-in protocol `base`."""
    if base not in BUILT_IN:
        text = f"{base} is not a built-in protocol; use one of {', '.join(BUILT_IN)}"
        raise typer.BadParameter(text, param_hint="--from")
    module, _, name = BUILT_IN[base].partition(":")
    changes = {"HotStuff": name, "quorbit.consensus.protocols.hotstuff": module, "=hotstuff,": f"={base},"}
    return changes | {"RaftVariant": "MyVariant"} | _LONGER_RUNS.get(base, {})
