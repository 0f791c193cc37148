"""The objects that the program receives in place of its own."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

_own = object.__getattribute__


class StandIn:
    """Reads, sets and deletes every attribute on the original, except those in ``REPLACED``.

    That includes ``__self__``, ``__doc__`` and ``__class__``, so ``isinstance`` and ``inspect`` see the original too.
    """

    __slots__ = ("__weakref__", "_original")

    REPLACED: tuple[str, ...] = ()

    def __getattribute__(self, name: str) -> Any:
        return _own(self, name) if name in type(self).REPLACED else getattr(_own(self, "_original"), name)

    def __setattr__(self, name: str, value: object) -> None:
        setattr(_own(self, "_original"), name, value)

    def __delattr__(self, name: str) -> None:
        delattr(_own(self, "_original"), name)

    def __eq__(self, other: object) -> Any:
        return _own(self, "_original") == other

    def __hash__(self) -> int:
        return hash(_own(self, "_original"))

    def __repr__(self) -> str:
        return repr(_own(self, "_original"))


_set_original = vars(StandIn)["_original"].__set__


class CallableStandIn(StandIn):
    """Calls ``replacement`` instead of the original. As that is stored in a slot, a call adds no frame."""

    __slots__ = REPLACED = ("__call__",)

    __call__: Callable[..., Any]

    def __init__(self, original: object, replacement: Callable[..., Any]) -> None:
        _set_original(self, original)
        _set_call(self, replacement)


_set_call = vars(CallableStandIn)["__call__"].__set__


class IterableStandIn(StandIn):
    """Is iterated and closed through ``replacement``."""

    __slots__ = ("__next__", "close")

    REPLACED = ("__iter__", *__slots__)

    def __init__(self, original: object, replacement: Any) -> None:
        _set_original(self, original)
        for name in IterableStandIn.__slots__:
            object.__setattr__(self, name, getattr(replacement, name))

    def __iter__(self) -> Any:
        return self
