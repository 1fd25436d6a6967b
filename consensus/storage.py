"""The collections in which a replica keeps data that grows with the chain, such as old blocks for peers that lag."""

from __future__ import annotations

from collections.abc import Hashable
from typing import Any, Final, Protocol, TypeVar

from quorbit.consensus.blocktree import FinalChain

Key_contra = TypeVar("Key_contra", bound=Hashable, contravariant=True)
Value = TypeVar("Value")


class GrowingMap(Protocol[Key_contra, Value]):
    """The interface of a dictionary from which nothing is deleted. An implementation may keep old entries on disk.

    A lookup may return a copy, so a value that was changed in place must be stored again.
    """

    def __len__(self) -> int: ...

    def __contains__(self, key: Key_contra, /) -> bool: ...

    def __getitem__(self, key: Key_contra, /) -> Value: ...

    def __setitem__(self, key: Key_contra, value: Value, /) -> None: ...

    def get(self, key: Key_contra, /) -> Value | None: ...


class Storage:
    """A factory of a replica's growing collections, which keeps them in memory. A subclass may keep them on disk.

    The collections do not survive a crash: a replica rebuilds them from its persisted state.
    """

    def create_chain(self) -> FinalChain:
        return []

    def create_map(self, value_type: Any, entries_per_height: int = 1) -> GrowingMap[Any, Any]:
        """Create an empty dictionary whose values have the type `value_type` and are never None.

        `entries_per_height` is the number of entries that the protocol adds for each height or round.
        """
        return {}


IN_MEMORY: Final = Storage()
