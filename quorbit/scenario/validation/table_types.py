"""Finds the tables and the arrays of tables among the declared types of keys."""

from collections.abc import Mapping
from functools import cache
from types import NoneType, UnionType
from typing import Annotated, Union, get_args, get_origin, get_type_hints

from quorbit.consensus.key_roles import without_role
from quorbit.scenario.base import Table
from quorbit.scenario.labels import tables_in
from quorbit.scenario.network_keys import Elements, WalkerDelta, WalkerStar

SHELL_KINDS: Mapping[str, type[Table]] = {
    "walker_delta": WalkerDelta,
    "walker_star": WalkerStar,
    "elements": Elements,
}


@cache
def key_types(model: type[Table]) -> dict[str, object]:
    """Return the type of each key of a table, with the marks that validation needs."""
    hints = get_type_hints(model, include_extras=True)
    return {name: without_role(hints[name]) for name in model.model_fields}


def inner_tables(model: type[Table], name: str) -> list[type[Table]]:
    """Return the classes of the tables that the key `name` holds; none if it holds a plain value."""
    return [table for table in tables_in(model.model_fields[name].annotation) if issubclass(table, Table)]


def table_in_array(hint: object) -> object:
    """Return the item type if a type hint describes an array of scenario tables (`tuple[X, ...]`), else None."""
    while get_origin(hint) is Annotated:
        hint = get_args(hint)[0]
    if get_origin(hint) is not tuple:
        return None
    item = get_args(hint)[0]
    return item if _is_table(item) else None


def single_table(hint: object) -> type[Table] | None:
    """Return the table class if a type hint describes one (possibly optional) scenario table, else None."""
    while get_origin(hint) is Annotated:
        hint = get_args(hint)[0]
    kinds = [kind for kind in get_args(hint) or (hint,) if kind is not NoneType]
    return kinds[0] if len(kinds) == 1 and isinstance(kinds[0], type) and issubclass(kinds[0], Table) else None


def _is_table(hint: object) -> bool:
    while get_origin(hint) is Annotated:
        hint = get_args(hint)[0]
    if get_origin(hint) in (Union, UnionType):
        return all(map(_is_table, get_args(hint)))
    return isinstance(hint, type) and issubclass(hint, Table)
