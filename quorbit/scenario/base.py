"""The base class of all scenario tables, and functions that generate table classes from declared options."""

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Annotated

from pydantic import BaseModel, ConfigDict, Field, GetJsonSchemaHandler, create_model
from pydantic.json_schema import JsonSchemaValue
from pydantic_core import CoreSchema

from quorbit.consensus.key_roles import Needs, Role
from quorbit.network.key_declarations import Key, field_docstring
from quorbit.scenario.labels import Usual, label_of_key
from quorbit.scenario.quantities import VALUES


class UnreadableError(AttributeError):
    """Raised on access to a scenario key whose value failed validation. That failure has already been reported."""


class Table(BaseModel):
    """Base class of a TOML table in a scenario. Instances are frozen, and unknown keys are errors.

    The docstring of each key is its reference text, which `quorbit schema scenario` prints.
    """

    # Build a table's validator only when it is first needed, which keeps imports fast.
    model_config = ConfigDict(frozen=True, extra="forbid", defer_build=True)

    @classmethod
    def __get_pydantic_json_schema__(cls, schema: CoreSchema, handler: GetJsonSchemaHandler) -> JsonSchemaValue:
        """Add each key's docstring to the JSON Schema as its description.

        Pydantic has an option for this, but it reads the source of every table on every run.
        """
        found = handler(schema)
        entries = handler.resolve_ref_schema(found)["properties"]
        for name, key in cls.model_fields.items():
            if key.description is None:
                entries[name]["description"] = field_docstring(cls, name)
        return found

    if not TYPE_CHECKING:  # checkers must still see a misspelt attribute as an error

        def __getattr__(self, name: str) -> object:
            if name in type(self).model_fields:  # only a draft lacks one of its own keys
                raise UnreadableError(name)
            return super().__getattr__(name)


Fields = dict[str, tuple[object, object]]
"""Field definitions for pydantic's `create_model`: key name -> (type, default with description)."""


def key_fields(declared: Mapping[str, Iterable[Key]], choice: str = "", role: Role | None = None) -> Fields:
    """Build the pydantic fields of a scenario table whose keys depend on an option, such as the kind of fault.

    `choice` is the key that selects the option, such as "kind". `declared` lists the keys of each option, as in
    {"crash": [...], "outage": [...]}. Without a `role`, the keys have that of their table.
    """
    found: dict[str, Key] = {}
    meanings: dict[str, list[str]] = {}
    for name, keys in declared.items():
        for key in keys:
            found.setdefault(key.name, key)
            # If several choices share a key, its description lists the meaning for each choice.
            meanings.setdefault(key.name, []).append(f'{choice} = "{name}": {key.meaning}' if choice else key.meaning)
    return {name: _field_definition(key, " ".join(meanings[name]), role) for name, key in found.items()}


def _field_definition(key: Key, meaning: str, role: Role | None) -> tuple[object, object]:
    kind = VALUES[key.values]
    kind = kind if key.default is not None else kind | None
    usual = Usual(key.example) if key.example else None
    return Annotated[kind, label_of_key(key), role, usual], Field(default=key.default, description=meaning)


def with_needs(fields: Fields, needs: Mapping[str, Needs]) -> Fields:
    """Return `fields` with a condition added to those that `needs` names."""
    return fields | {name: (Annotated[fields[name][0], need], fields[name][1]) for name, need in needs.items()}


def with_fields(base: type[Table], fields: Fields, name: str, module: str, does: str) -> type[Table]:
    """Create a subclass of `base` with additional fields. `does` becomes its docstring."""
    table: type[Table] = create_model(name, __base__=base, __module__=module, __doc__=does, **fields)  # type: ignore[call-overload]
    return table
