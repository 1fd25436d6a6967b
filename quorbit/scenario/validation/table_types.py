"""Finds the tables and the arrays of tables among the declared types of keys."""

from collections.abc import Mapping
from functools import cache
from typing import Annotated, Any, get_args, get_origin, get_type_hints

from quorbit.consensus.key_roles import Needs, Role
from quorbit.consensus.type_hints import read_hint
from quorbit.scenario.base import Table
from quorbit.scenario.labels import tables_in
from quorbit.scenario.models import Scenario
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
    return {name: _without_role(hints[name]) for name in model.model_fields}


def _without_role(hint: Any) -> Any:
    """Return a type hint with all its marks but the role and the conditions."""
    if get_origin(hint) is not Annotated:
        return hint
    kind, *marks = get_args(hint)
    others = [mark for mark in marks if not isinstance(mark, Role | Needs)]
    return Annotated[(kind, *others)] if others else kind


def inner_tables(model: type[Table], name: str) -> list[type[Table]]:
    """Return the classes of the tables that the key `name` holds; none if it holds a plain value."""
    return [table for table in tables_in(model.model_fields[name].annotation) if issubclass(table, Table)]


def table_in_array(written: object) -> object:
    """Return the item type if a type hint describes an array of scenario tables (`tuple[X, ...]`), else None."""
    hint = read_hint(written)
    if hint.is_optional or hint.kind is not tuple or hint.item is None:
        return None
    holds_tables = all(each.is_subclass(Table) for each in hint.item.alternatives)
    return get_args(hint.type)[0] if holds_tables else None


def is_array(name: str) -> bool:
    """Return True if a scenario has an array of tables of this name."""
    return name in Scenario.model_fields and table_in_array(key_types(Scenario)[name]) is not None


def table_header(name: str) -> str:
    """Return the line that begins one of a scenario's tables: `[network]` or `[[fault]]`."""
    return f"[[{name}]]" if is_array(name) else f"[{name}]"


def single_table(written: object) -> type[Table] | None:
    """Return the table class if a type hint describes one (possibly optional) scenario table, else None."""
    hint = read_hint(written)
    return hint.kind if hint.is_subclass(Table) else None
