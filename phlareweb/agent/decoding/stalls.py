"""Detects event-loop stalls, using the samples that the sampling thread takes of long-running callbacks."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import IntEnum

from phlareweb.agent.delivery.profiles import Samples
from phlareweb.agent.schemas import GARBAGE_COLLECTION, POLLS_PER_THRESHOLD, WAITING_FOR_GIL, SampleKey, add_sample

_IMPORT_FILE = "<frozen importlib._bootstrap>"
_CALL_LABELS = ("route", "queue")


class StallCause(IntEnum):
    """The reason why an event-loop callback had not returned yet when it was sampled."""

    CODE = 0  #: its own code, running or waiting
    GARBAGE_COLLECTION = 1  #: in any thread
    GIL = 2  #: another thread held the GIL


_CAUSE_FRAMES = {StallCause.GARBAGE_COLLECTION: (GARBAGE_COLLECTION,), StallCause.GIL: (WAITING_FOR_GIL,)}


@dataclass(slots=True)
class _Callback:
    number: int
    blocked_ns: int = 0
    unreported: Samples = field(default_factory=dict)
    is_counted: bool = False
    is_startup: bool = False


class StallDetector:
    """Reports the samples of each callback that has blocked its loop for at least the threshold."""

    def __init__(self, threshold_ns: int) -> None:
        self._threshold_ns = threshold_ns
        self._running: dict[int, _Callback] = {}  #: the callback that was sampled last, by thread
        self._samples: Samples = {}

    def add_sample(self, thread: int, number: int, key: SampleKey, cause: int, blocked_ns: int) -> None:
        """Record a sample of a blocking callback.

        ``number`` identifies the callback, and ``blocked_ns`` is how long the callback has blocked since its previous
        sample.
        """
        if (callback := self._running.get(thread)) is None or callback.number != number:
            self.end_thread(thread)
            callback = self._running[thread] = _Callback(number)
        callback.blocked_ns += blocked_ns
        callback.is_startup = callback.is_startup or _imports_outside_call(key)
        add_sample(callback.unreported, (_CAUSE_FRAMES.get(StallCause(cause), ()) + key[0], key[1]), blocked_ns, 0)

    def end_thread(self, thread: int) -> None:
        """Record that a thread's running callback has ended. The callback is reported if it caused a stall."""
        if (callback := self._running.pop(thread, None)) is not None:
            self._report(callback)

    def drain(self) -> Samples:
        """Return the duration and number of stalls since the last call. The duration includes unfinished stalls."""
        for callback in self._running.values():
            self._report(callback)
        samples, self._samples = self._samples, {}
        return samples

    def _report(self, callback: _Callback) -> None:
        if callback.blocked_ns < self._threshold_ns:
            return
        samples, callback.unreported = callback.unreported, {}
        if callback.is_startup:
            return
        if not callback.is_counted:
            callback.is_counted = True
            # On average, the callback ran for half a period before its first poll and after its last one.
            longest = max(samples, key=lambda key: samples[key][0])
            add_sample(samples, longest, self._threshold_ns // POLLS_PER_THRESHOLD, 1)
        for key, values in samples.items():
            add_sample(self._samples, key, *values)


def _imports_outside_call(key: SampleKey) -> bool:
    """Return whether a sample shows an import outside any request or task, which indicates start-up rather than a
    stall.

    Servers such as uvicorn import the application inside the event loop.
    """
    stack, labels = key
    return not any(name in _CALL_LABELS for name, _ in labels) and any(file == _IMPORT_FILE for _, file, _ in stack)
