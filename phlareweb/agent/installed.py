"""The profiler of this process, for the code that labels its samples."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from typing import Protocol


class ProcessProfiler(Protocol):
    """Profiles the process it is used in."""

    knows_tasks: bool  #: whether asyncio tasks and greenlets have labels of their own, and not those of their thread

    @property
    def is_running(self) -> bool:
        """Whether this process is profiled."""
        ...

    def ensure_started(self) -> None:
        """Profile this process from now on. Quick when it is profiled already; a failure is tried once."""
        ...

    def stop(self) -> None:
        """Send what was sampled and end."""
        ...

    def labelled(self, labels: Mapping[str, str]) -> AbstractContextManager[None]:
        """Give samples of what runs here these labels for as long as the block lasts."""
        ...

    def prepared(self, labels: Mapping[str, str]) -> Callable[[], Callable[[], object]]:
        """Return a function that enters such a block, and returns the function that leaves it."""
        ...


_parts: dict[str, ProcessProfiler] = {}


def keep(profiler: ProcessProfiler) -> ProcessProfiler:
    """Make a profiler that of this process, and return it."""
    _parts["profiler"] = profiler
    return profiler


def sampler() -> ProcessProfiler | None:
    """Return the profiler of this process; None when it has none."""
    return _parts.get("profiler")
