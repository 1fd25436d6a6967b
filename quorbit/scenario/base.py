"""The base of all tables of a scenario, and tables made from what the network's menus declare."""

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Annotated

from pydantic import BaseModel, ConfigDict, Field, GetJsonSchemaHandler, create_model
from pydantic.json_schema import JsonSchemaValue
from pydantic_core import CoreSchema

from quorbit.network.menu import Key, field_docstring
from quorbit.scenario.labels import label_of_key
from quorbit.scenario.quantities import VALUES


class UnreadableError(AttributeError):
    """A key of a draft was touched whose value could not be read; its own mistake is already known."""


class Table(BaseModel):
    """A TOML table: frozen, and a key that is not named here is a mistake.

    The docstring under each key is the reference: `quorbit schema scenario` prints it.
    """

    # A table is built as part of the scenario that it stands in, and by itself only if somebody reads it alone.
    model_config = ConfigDict(frozen=True, extra="forbid", defer_build=True)

    @classmethod
    def __get_pydantic_json_schema__(cls, schema: CoreSchema, handler: GetJsonSchemaHandler) -> JsonSchemaValue:
        """Describe each key. Pydantic can do so by itself, but then reads the source of every table for every run."""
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
"""Keys of a table by name: the type of each, and its default with its description."""


def key_fields(declared: Mapping[str, Iterable[Key]], choice: str = "") -> Fields:
    """The keys of everything on a menu. `choice` is the key by which one chooses, such as `kind`.

    A key that several things have is one key, which says what it means to each of them.
    """
    found: dict[str, Key] = {}
    meanings: dict[str, list[str]] = {}
    for name, keys in declared.items():
        for key in keys:
            found.setdefault(key.name, key)
            meanings.setdefault(key.name, []).append(f'{choice} = "{name}": {key.meaning}' if choice else key.meaning)
    return {name: _field(key, " ".join(meanings[name])) for name, key in found.items()}


def _field(key: Key, meaning: str) -> tuple[object, object]:
    kind = VALUES[key.values]
    kind = kind if key.default is not None else kind | None
    return Annotated[kind, label_of_key(key)], Field(default=key.default, description=meaning)


def with_fields(base: type[Table], fields: Fields, name: str, module: str, does: str) -> type[Table]:
    """A table with the keys of `base` and more."""
    table: type[Table] = create_model(name, __base__=base, __module__=module, __doc__=does, **fields)  # type: ignore[call-overload]
    return table
