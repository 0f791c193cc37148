"""A registry of this process's singletons, each built on first use."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TypeVar

T = TypeVar("T")

_lock = threading.RLock()
_built: dict[str, object] = {}


def once(name: str, build: Callable[[], T]) -> T:
    """Return the singleton `name`, calling `build` to create it on first use. Thread-safe."""
    found = _built.get(name)
    if found is None:
        with _lock:
            found = _built.get(name)
            if found is None:
                found = _built[name] = build()
    return found  # type: ignore[return-value]


@contextmanager
def override(**parts: object) -> Iterator[None]:
    """Temporarily replace singletons in tests, e.g. ``override(querier=...)``."""
    with _lock:
        before = dict(_built)
        _built.update(parts)
    try:
        yield
    finally:
        with _lock:
            _built.clear()
            _built.update(before)
