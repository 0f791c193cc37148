"""Objects of which a process has one, each built on first use."""

import threading
from collections.abc import Callable
from functools import update_wrapper

#: One lock for all, because singletons build each other in any order.
_lock = threading.RLock()


class Singleton[T]:
    """A function without arguments that runs once, and then returns the same object. Thread-safe.

    Unlike ``functools.cache``, it never builds a second object, which would start a second set of threads.
    """

    def __init__(self, build: Callable[[], T]) -> None:
        update_wrapper(self, build)
        self._build = build
        self.instance: T | None = None

    def __call__(self) -> T:
        if (instance := self.instance) is not None:
            return instance
        with _lock:
            if self.instance is None:
                self.instance = self._build()
            return self.instance


#: Tests replace the instances of these.
SINGLETONS: list[Singleton[object]] = []


def singleton[T](build: Callable[[], T]) -> Singleton[T]:
    """Decorate a function that builds a singleton."""
    made = Singleton(build)
    SINGLETONS.append(made)  # type: ignore[arg-type]
    return made
