"""A weak mapping that runs no Python code when a key is freed.

Python prints and discards an exception in a finalizer, so a timeout that arrived there would never reach the program.
"""

from __future__ import annotations

from functools import partial
from typing import Generic, TypeVar
from weakref import ref

Value = TypeVar("Value")


class WeakIdentityMap(Generic[Value]):
    """Attaches values to the program's objects, without hashing them or keeping them alive."""

    def __init__(self) -> None:
        self._entries: dict[int, tuple[Value, object]] = {}

    def get(self, key: object) -> Value | None:
        entry = self._entries.get(id(key))
        return None if entry is None else entry[0]

    def set(self, key: object, value: Value, owner: object = None) -> None:
        """Store a value until ``owner``, by default the key, is freed. Does nothing if it allows no weak reference."""
        owner = key if owner is None else owner
        if type(owner).__weakrefoffset__:
            self._entries[id(key)] = value, ref(owner, partial(self._entries.pop, id(key)))
