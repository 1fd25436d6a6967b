"""The layout: who may import whom, and that names mean one thing; found in the syntax trees."""

import ast
from collections import Counter
from collections.abc import Iterator, Sequence
from functools import cache
from graphlib import CycleError, TopologicalSorter
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[1]
MAY_KNOW = {
    "consensus": ("quorbit.consensus",),
    "network": ("quorbit.network",),
    "node": ("quorbit.consensus", "quorbit.network", "quorbit.node"),
    "quorbit": ("quorbit",),
}
"""The four folders at the top level, and the packages of ours that their modules may import."""
SIDE_BY_SIDE = ("checks", "diagnosis", "bounds", "analysis")
"""Packages of one height, which do not import each other."""
DOWNWARDS = (
    "cli",
    "commands",
    "study",
    "fuzz",
    "report",
    "emulate",
    "launch",
    "virtual",
    "result",
    *SIDE_BY_SIDE,
    "measure",
    "world",
    "scenario",
    "example_topics",
    "example_menu",
    "stored_format",
    "run_warnings",
    "atomic_files",
    "install_advice",
    "escaping",
    "ctrl_c",
    "time_units",
)
"""What stands in `quorbit/`, the highest first: nobody imports what stands higher."""
MIGRATED = {
    "studies": "study",
    "rows": "study",
    "run_tables": "study",
    "emulations": "emulate",
    "results": "result",
    "folders": "result",
    "stalls": "result",
    "cross_checks": "result",
}
"""A module of `quorbit/migrations/` stands as high as the package whose files it reads; the others as `scenario`."""
STUDY_DOWNWARDS = (
    *("study_result", "demo", "resumable", "plan", "analysis", "published"),
    *("output", "sensitivity", "saturation", "verdict", "worlds", "runs", "findings", "design"),
    "published_statistics",  # released study files name a metric in this module, so it cannot move
    "metrics",
)
"""The same for `quorbit/study/`."""
NO_IO = {
    "aiomqtt", "asyncio", "concurrent", "cryptography", "datetime", "importlib", "logging", "multiprocessing",
    "networkx", "numpy", "os", "pathlib", "scipy", "secrets", "selectors", "skyfield", "socket", "ssl", "subprocess",
    "sys", "tempfile", "threading", "time", "typer", "uuid",
}  # fmt: skip
"""What a state machine has no use for: clocks, sockets, files, chance of its own, arrays."""
FORBIDDEN = {"consensus": NO_IO, "network": {"msgspec", "cryptography"}, "node": {"scipy", "skyfield", "sgp4"}}
MOST_MODULES = 35
"""The limit for a folder, except `commands/`, which is a flat list of the commands."""
MAY_MEET = {
    # It asks for the folder `quorbit.examples` and nothing else.
    ("quorbit.example_menu", "quorbit"),
}
"""Imports that may close a circle, each with the reason."""


@cache
def sources(root: Path, folder: str) -> list[tuple[Path, ast.Module]]:
    """Every module that really stands in a folder: `quorbit/` holds links to the other three."""
    return [
        (path.relative_to(root), ast.parse(path.read_text(encoding="utf-8")))
        for path in sorted((root / folder).rglob("*.py"))
        if not any(parent.is_symlink() for parent in path.parents)
    ]


def statements(node: ast.AST) -> Iterator[ast.AST]:
    """Yield every statement below a node, however deep. It skips expressions, which are most of a tree."""
    for block in ("body", "orelse", "finalbody", "handlers", "cases"):
        for inner in getattr(node, block, ()):
            yield inner
            yield from statements(inner)


def imported(tree: ast.Module) -> Iterator[str]:
    """The modules that a module imports, wherever in it, by their full names."""
    for node in statements(tree):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            assert node.level == 0, "imports name their package"
            module = node.module or ""
            # `from quorbit import x` may import a package of that name, or something that leads anywhere.
            yield from (f"{module}.{alias.name}" for alias in node.names) if module == "quorbit" else (module,)


def trespasses(root: Path) -> list[str]:
    """Every import of a folder that it must not know, in words."""
    found = []
    for folder, known in MAY_KNOW.items():
        for path, tree in sources(root, folder):
            for name in imported(tree):
                top = name.partition(".")[0]
                ours = top == "quorbit" and not any(f"{name}.".startswith(f"{each}.") for each in known)
                if ours or (top in (*MAY_KNOW, "tests") and top != "quorbit") or top in FORBIDDEN.get(folder, ()):
                    found.append(f"{path.as_posix()} imports {name}")
    return found


def package_of(parts: Sequence[str]) -> str:
    """The entry of `DOWNWARDS` for a module, whose path below `quorbit/` is `parts`."""
    package, module, *_ = (*(part.removesuffix(".py") for part in parts), "", "")
    return MIGRATED.get(module, "scenario") if package == "migrations" else package


def climbs(root: Path) -> list[str]:
    """Every import inside `quorbit/` that leads upwards, in words."""
    height = {name: len(DOWNWARDS) - place for place, name in enumerate(DOWNWARDS)}
    found = []
    for path, tree in sources(root, "quorbit"):
        here = height.get(package_of(path.parts[1:]))
        for name in imported(tree):
            top, _, rest = name.partition(".")
            there = height.get(package_of(rest.split(".")), 0) if top == "quorbit" else 0
            sideways = there != here and {path.parts[1], rest.partition(".")[0]} <= {*SIDE_BY_SIDE}
            if here is not None and (there > here or sideways):
                found.append(f"{path.as_posix()} imports {name}")
    return found


def circle(root: Path) -> list[str]:
    """Modules of which each is imported by the next, the first one again at the end; empty if there are none.

    Late imports and those for type checkers count: what two modules need of each other belongs into a third.
    """
    trees = {}
    for folder in MAY_KNOW:
        for path, tree in sources(root, folder):
            parts = path.with_suffix("").parts
            trees[".".join(("quorbit",) * (folder != "quorbit") + parts).removesuffix(".__init__")] = tree
    imports: dict[str, set[str]] = {name: set() for name in trees}
    for name, tree in trees.items():
        for node in statements(tree):
            if isinstance(node, ast.Import):
                imports[name].update(alias.name for alias in node.names)
            elif isinstance(node, ast.ImportFrom):
                inside = [f"{node.module}.{alias.name}" for alias in node.names]
                imports[name].update(each if each in trees else str(node.module) for each in inside)
    known = {name: {each for each in found if (name, each) not in MAY_MEET} for name, found in imports.items()}
    try:
        TopologicalSorter(known).prepare()
    except CycleError as error:
        return list(error.args[1])
    return []


def test_nobody_imports_what_it_must_not_know() -> None:
    assert trespasses(ROOT) == []


def test_imports_inside_the_laboratory_run_downwards() -> None:
    assert climbs(ROOT) == []


def test_imports_between_the_stages_of_a_study_run_downwards() -> None:
    crossings = {
        (path.parts[2].removesuffix(".py"), name.split(".")[2])
        for path, tree in sources(ROOT, "quorbit/study")
        for name in imported(tree)
        if name.startswith("quorbit.study.")
    }
    assert {stage for pair in crossings for stage in pair} == {*STUDY_DOWNWARDS}
    assert [pair for pair in crossings if STUDY_DOWNWARDS.index(pair[0]) > STUDY_DOWNWARDS.index(pair[1])] == []


def test_no_modules_import_each_other() -> None:
    assert circle(ROOT) == []


def test_every_folder_is_looked_at() -> None:
    for folder in MAY_KNOW:
        assert len(sources(ROOT, folder)) > 10, folder
    known = {*DOWNWARDS, "__init__", "__main__", "adversary", "application", "protocol", "starter"}
    assert {package_of(path.parts[1:]) for path, _ in sources(ROOT, "quorbit")} <= known


def test_a_tree_that_breaks_the_rules_is_caught(tmp_path: Path) -> None:
    wrong = {
        "consensus/protocols/eager.py": "def vote():\n    from quorbit.node.host import Host\n    return Host\n",
        "consensus/clocked.py": "import time\n",
        "network/nosy.py": "from quorbit.consensus.messages import Vote\n",
        "network/outside.py": "from consensus.messages import Vote\n",
        "node/reporter.py": "from quorbit import simulate\n",
        "quorbit/measure/fine.py": "import quorbit.consensus, quorbit.world, numpy\n",
        "quorbit/measure/vain.py": "from quorbit.report.summary import render_summary\n",
        "quorbit/checks/nosy.py": "from quorbit.bounds.compare import compare\n",
        "quorbit/checks/vain.py": "from quorbit import virtual\n",
        "quorbit/migrations/results.py": "from quorbit.result.outcome import Outcome\n",
        "quorbit/migrations/scenarios.py": "from quorbit.migrations.results import RESULT\n",
    }
    for name, source in wrong.items():
        path = tmp_path / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(source)
    assert trespasses(tmp_path) == [
        "consensus/clocked.py imports time",
        "consensus/protocols/eager.py imports quorbit.node.host",
        "network/nosy.py imports quorbit.consensus.messages",
        "network/outside.py imports consensus.messages",
        "node/reporter.py imports quorbit.simulate",
    ]
    assert climbs(tmp_path) == [
        "quorbit/checks/nosy.py imports quorbit.bounds.compare",
        "quorbit/checks/vain.py imports quorbit.virtual",
        "quorbit/measure/vain.py imports quorbit.report.summary",
        "quorbit/migrations/scenarios.py imports quorbit.migrations.results",
    ]


@pytest.mark.parametrize(
    "back",
    [
        "from quorbit.node.host import Host\n",
        "from quorbit.node import host\n",
        "def carry():\n    import quorbit.node.host\n",
        "from typing import TYPE_CHECKING\nif TYPE_CHECKING:\n    from quorbit.node.host import Host\n",
    ],
)
def test_a_circle_is_caught(tmp_path: Path, back: str) -> None:
    for folder, cpu in (("straight", "import numpy\n"), ("round", back)):
        (tmp_path / folder / "node").mkdir(parents=True)
        (tmp_path / folder / "node" / "host.py").write_text("from quorbit.node.cpu import Cpu\n")
        (tmp_path / folder / "node" / "cpu.py").write_text(cpu)
    assert circle(tmp_path / "straight") == []
    assert {*circle(tmp_path / "round")} == {"quorbit.node.cpu", "quorbit.node.host"}


def test_folders_stay_small() -> None:
    modules = Counter(path.parent.as_posix() for folder in MAY_KNOW for path, _ in sources(ROOT, folder))
    assert {folder for folder, count in modules.items() if count > MOST_MODULES} <= {"quorbit/commands"}


def test_no_two_public_classes_of_a_package_share_a_name() -> None:
    classes = Counter(
        (path.parent, each.name)
        for folder in MAY_KNOW
        for path, tree in sources(ROOT, folder)
        for each in tree.body
        if isinstance(each, ast.ClassDef) and each.name[0] != "_"
    )
    assert [name for name, count in classes.items() if count > 1] == []
