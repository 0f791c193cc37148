"""The event log of one profiled process, as the uploader reads it."""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from phlareweb.agent.decoding.aggregator import EventAggregator
from phlareweb.agent.decoding.ring import RingReader
from phlareweb.agent.delivery.profiles import ProcessProfile
from phlareweb.agent.delivery.protocol import SamplingSettings


class EventLog:
    """No method raises, because one damaged log must not end the uploads of the other processes.

    A damaged log is no longer read. Its process notices that, and starts a new one.
    """

    def __init__(self, descriptor: int, settings: SamplingSettings, notice: Callable[[str], None]) -> None:
        """Map the log, and close ``descriptor``."""
        self._aggregator, self._notice = EventAggregator(settings, os.urandom), notice
        self._ring: RingReader | None = None
        with self._guard():
            self._ring = RingReader(descriptor)
        os.close(descriptor)

    def read(self) -> None:
        """Decode the new events, which makes room for more."""
        if self._ring is not None:
            with self._guard():
                self._aggregator.feed(self._ring.read())
                if self._ring.lost_events:
                    self._notice("some samples or calls were dropped: the uploader process could not keep up")

    def take(self, is_flush: bool) -> list[ProcessProfile]:
        """Return the profiles since the last call. Unless ``is_flush``, the last few seconds may follow later."""
        self.read()
        profiles = []
        with self._guard():
            if is_flush:
                self._aggregator.flush()
            profiles += self._aggregator.take()
        return profiles

    def take_last(self, upload_seconds: int) -> list[ProcessProfile]:
        """Return the remaining profiles of a log that is no longer written."""
        self.read()
        profiles = []
        with self._guard():
            self._aggregator.finish(time.monotonic_ns())
            profiles += self._aggregator.take(min_lifetime_ns=upload_seconds * 10**9)
        return profiles

    @contextmanager
    def _guard(self) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            self._ring = None
            self._notice(f"some samples were dropped: {type(error).__name__}: {error}")
