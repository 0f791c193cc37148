"""Memoizes functions whose arguments come from requests. ``lru_cache`` bounds only the number of such entries."""

from collections.abc import Callable, Hashable
from functools import wraps
from typing import Any, Final

#: The memory of an entry apart from its strings.
_ENTRY_BYTES: Final = 300
#: The result is taken to be as large as the arguments.
_BYTES_PER_CHARACTER: Final = 2
#: An entry that would take more than this share of the cache is not cached.
_MAX_ENTRY_SHARE: Final = 1 / 16


class _CachedResults(dict[Hashable, Any]):
    """The results of one function, by its arguments."""

    held_bytes = 0

    def clear(self) -> None:
        super().clear()
        self.held_bytes = 0


def bounded_cache[*Arguments, T](max_bytes: int) -> Callable[[Callable[[*Arguments], T]], Callable[[*Arguments], T]]:
    """Return a decorator that caches results in about ``max_bytes``, and clears the cache when it is full.

    The arguments must be strings, numbers or tuples of them, and the size of a result must be in proportion to theirs.
    Thread-safe: a race only causes recomputation.
    """

    def decorate(function: Callable[[*Arguments], T]) -> Callable[[*Arguments], T]:
        results = _CachedResults()

        @wraps(function)
        def cached(*arguments: *Arguments) -> T:
            result: T = results.get(arguments, results)  # no result is the dictionary itself
            if result is not results:
                return result
            result = function(*arguments)
            size_bytes = _ENTRY_BYTES + _BYTES_PER_CHARACTER * len(ascii(arguments))
            if size_bytes <= max_bytes * _MAX_ENTRY_SHARE:
                if results.held_bytes + size_bytes > max_bytes:
                    results.clear()
                results[arguments] = result
                results.held_bytes += size_bytes
            return result

        return cached

    return decorate
