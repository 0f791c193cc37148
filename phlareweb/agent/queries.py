"""Counts SQL queries by the stack that issued them. The SQL text is never read."""

from __future__ import annotations

import sys
from collections.abc import Callable, Hashable
from contextvars import ContextVar
from types import CodeType, FrameType

from phlareweb.agent.calls import Durations, move_durations
from phlareweb.agent.delivery.profiles import Frame, Samples, Stack
from phlareweb.agent.labels import current
from phlareweb.agent.sampler import fingerprint_of, frame_of
from phlareweb.agent.schemas import MAX_FRAMES, SampleKey

#: The caches are emptied when one of them has more entries.
MAX_CACHED_STACKS = 4096


class CallSite:
    """A stack that issues queries. Instances are compared by identity, which is much faster than comparing their
    frames.
    """

    __slots__ = ("stack",)

    def __init__(self, stack: Stack) -> None:
        self.stack = stack


#: The coroutines that await the current function, if it runs in another thread than they do.
awaiting: ContextVar[CallSite | None] = ContextVar("phlare_awaiting", default=None)


class _CallSites(dict[Hashable, CallSite]):
    """Maps the fingerprints of stacks to call sites."""

    def __init__(self) -> None:
        #: Fingerprints are made of addresses. The references to the code objects keep those from being reused.
        self._frames: dict[tuple[int, int], tuple[Frame, CodeType]] = {}

    def add(self, fingerprint: Hashable, frame: FrameType | None) -> CallSite:
        frames: list[Frame] = []
        while frame is not None and len(frames) < MAX_FRAMES:
            key = (id(frame.f_code), frame.f_lasti)
            frames.append((self._frames.get(key) or self._frames.setdefault(key, (frame_of(frame), frame.f_code)))[0])
            frame = frame.f_back
        return self.setdefault(fingerprint, CallSite(tuple(frames)))


class QueryCounter:
    """Counts the completed queries of one process, by stack.

    A stack's frames are read only the first time that the stack issues a query. After that, the stack is recognized by
    its fingerprint.
    """

    def __init__(self, fingerprint: Callable[[], Hashable | None]) -> None:
        """Create the counter.

        ``fingerprint`` is a function that returns a hash of the current stack, or None if the process is not being
        profiled.
        """
        self._fingerprint = fingerprint
        self._sites = _CallSites()
        self._queries: dict[Hashable, tuple[SampleKey, Durations]] = {}
        self._evicted: dict[Hashable, tuple[SampleKey, Durations]] = {}

    def call_site(self) -> CallSite | None:
        """Return the stack that issued the current query, or None if the process is not being profiled.

        This method must be called directly from a database hook.
        """
        if (fingerprint := self._fingerprint()) is None:
            return None
        return self._sites.get(fingerprint) or self._sites.add(fingerprint, sys._getframe(1).f_back)

    def count(self, duration_ns: int, suspended: FrameType | None = None) -> None:
        """Count a query for the stack that issued it. This method must be called directly from a database hook.

        If the query runs in a greenlet, ``suspended`` is the innermost frame of the greenlet that awaits the query's
        result.
        """
        if (fingerprint := self._fingerprint()) is None:
            return
        sites, labels, callers = self._sites, current.get(), awaiting.get()
        if suspended is not None:
            callers = sites.get(outer := fingerprint_of(suspended)) or sites.add(outer, suspended)
        site = sites.get(fingerprint) or sites.add(fingerprint, sys._getframe(1).f_back)
        if (entry := self._queries.get(key := (site, callers, labels))) is None:
            stack = (site.stack + callers.stack)[:MAX_FRAMES] if callers else site.stack
            entry = self._queries.setdefault(key, ((stack, labels.pairs), []))
        entry[1].append(duration_ns)

    def take(self) -> Samples:
        """Return the number and the total duration of the queries since the last call."""
        samples: Samples = {}
        for key, durations in [*self._evicted.copy().values(), *self._queries.copy().values()]:
            if durations:
                move_durations(durations, samples, key)
        self._evicted = {}
        if max(len(self._queries), len(self._sites)) > MAX_CACHED_STACKS:
            # Other threads may still add to the evicted entries, so the next call reads them once more.
            self._sites, self._evicted, self._queries = _CallSites(), self._queries, {}
        return samples
