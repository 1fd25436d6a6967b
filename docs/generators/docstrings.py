"""Formats functions, classes and constants as Markdown, from their source and docstrings.

The source is read, and not the objects, because only it has the docstrings of attributes and the types as written.
"""

import ast
import inspect
import re
import sys
from collections.abc import Collection, Iterator, Sequence
from functools import cache
from textwrap import indent
from types import ModuleType
from typing import Final, NamedTuple

_WIDEST: Final = 80
"""A longer signature gets a line for each argument."""


class Entry(NamedTuple):
    """A name, with its signature or its type and default, and its docstring."""

    name: str
    code: str
    meaning: str


class _WithoutMarks(ast.NodeTransformer):
    """Reduces `Annotated[T, ...]` and `Final[T]` to `T`."""

    def visit_Subscript(self, node: ast.Subscript) -> ast.AST:
        self.generic_visit(node)
        if ast.unparse(node.value) not in ("Annotated", "Final"):
            return node
        return node.slice.elts[0] if isinstance(node.slice, ast.Tuple) else node.slice


@cache
def _statements(module: ModuleType) -> list[ast.stmt]:
    return _WithoutMarks().visit(ast.parse(inspect.getsource(module))).body


def _code(node: ast.AST) -> str:
    return re.sub(r"""("[^"]*")|'([^'"]*)'""", lambda text: text[1] or f'"{text[2]}"', ast.unparse(node))


def _function(node: ast.FunctionDef) -> Entry:
    marks = {_code(each) for each in node.decorator_list}
    returns, meaning = _code(node.returns), ast.get_docstring(node) or ""
    if marks & {"property", "cached_property"}:
        return Entry(node.name, f"{node.name}: {returns}", meaning)
    arguments = re.sub(r"^(self|cls)\b(, )?", "", _code(node.args)).replace("=", " = ")
    kind = "".join(f"@{each} " for each in ("classmethod", "staticmethod", "abstractmethod") if each in marks)
    return Entry(node.name, f"{kind}{node.name}({arguments}) -> {returns}", meaning)


def _entries(body: Sequence[ast.stmt], prefix: str = "") -> Iterator[Entry]:
    """Yield the functions and variables that `body` defines. With the `prefix` "self.", yield only attributes."""
    for node, following in zip(body, [*body[1:], None], strict=True):
        if isinstance(node, ast.FunctionDef) and not prefix:
            yield _function(node)
            if node.name == "__init__":
                yield from _entries(node.body, "self.")
        elif isinstance(node, ast.Assign | ast.AnnAssign):
            target = node.targets[0] if isinstance(node, ast.Assign) else node.target
            has_text = isinstance(following, ast.Expr) and isinstance(following.value, ast.Constant)
            meaning = inspect.cleandoc(following.value.value) if has_text else ""
            for each in map(_code, target.elts if isinstance(target, ast.Tuple) else [target]):
                if each.startswith(prefix) and (name := each.removeprefix(prefix)).isidentifier():
                    kind = f": {_code(node.annotation)}" if isinstance(node, ast.AnnAssign) else ""
                    value = "" if prefix or node.value is None else f" = {_code(node.value)}"
                    yield Entry(name, f"{name}{kind}{value}".replace(": Final =", " ="), meaning)


def members(kind: type, described: Collection[object] = ()) -> dict[str, Entry]:
    """Return the constructor and public members of a class, except those that it only inherits from the `described`."""
    covered = {*each.__mro__ for each in kind.__mro__[1:] if each in described}
    found: dict[str, Entry] = {}
    for base in reversed(kind.__mro__):
        if base not in covered and base.__module__.startswith("quorbit"):
            classes = (each for each in _statements(sys.modules[base.__module__]) if isinstance(each, ast.ClassDef))
            for entry in _entries(next(each for each in classes if each.name == base.__name__).body):
                is_public = entry.name == "__init__" or not entry.name.startswith(("_", "model_"))
                if is_public and (entry.meaning or entry.name not in found):
                    found[entry.name] = entry
    inherited = {*members(base) for base in covered if base.__module__.startswith("quorbit")}
    return {name: each for name, each in found.items() if each.meaning or name not in inherited}


def definition(module: ModuleType, name: str) -> Entry:
    """Return the function or constant `name`, which `module` defines or imports."""
    for node in ast.walk(ast.Module(_statements(module), [])):
        if isinstance(node, ast.ImportFrom) and any(each.name == name for each in node.names):
            return definition(sys.modules[node.module], name)
    return [each for each in _entries(_statements(module)) if each.name == name][-1]


def format_text(docstring: str) -> str:
    """Put a docstring's indented examples into blocks of code."""
    paragraphs = docstring.split("\n\n")
    return "\n\n".join(f"```py\n{inspect.cleandoc(each)}\n```" if each[:4] == "    " else each for each in paragraphs)


def format_code(code: str) -> str:
    """Format a signature or an assignment as a block of code."""
    call = re.fullmatch(r"(\w+)\((.*)\)( -> .*)?", code)
    if call and len(code) > _WIDEST:
        arguments = "".join(f"    {each},\n" for each in re.split(r", (?=\*|\w+:)", call[2]))
        code = f"{call[1]}(\n{arguments}){call[3] or ''}"
    return f"```py\n{code}\n```"


def format_members(entries: Collection[Entry]) -> str:
    """Format members as a list, in which each docstring follows its signature."""
    return "\n".join(f"- `{each.code}`\\\n{indent(format_text(each.meaning), '  ')}".rstrip("\\\n") for each in entries)
