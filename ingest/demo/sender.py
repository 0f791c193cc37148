"""Pushes profiles with bounded concurrency, and counts the results."""

import threading
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from dataclasses import dataclass, field
from itertools import islice

from ingest.demo.client import DemoPushResult
from ingest.demo.schedule import Push

#: Profiles per request. A request has a fixed cost in the client, the web process and each ingester, which is several
#: times that of a small profile.
BATCH_SIZE = 64
#: Batches in flight or queued, per thread. This is enough to saturate the threads and still stop quickly.
_AHEAD = 2


@dataclass(slots=True)
class PushTally:
    """Results of all pushes so far."""

    stored: Counter[tuple[str, str]] = field(default_factory=Counter)  #: by service and ``__name__``
    not_stored: Counter[tuple[str, str]] = field(default_factory=Counter)
    reasons: Counter[str] = field(default_factory=Counter)
    messages: dict[str, str] = field(default_factory=dict)  #: one example per reason
    retries: int = 0

    def add(self, push: Push, result: DemoPushResult) -> None:
        """Count one push."""
        key = (push.recording.service, push.recording.labels["__name__"])
        (self.not_stored if result.reason else self.stored)[key] += 1
        if result.reason:
            self.reasons[result.reason] += 1
            self.messages.setdefault(result.reason, result.message)
        self.retries += result.attempts - 1

    def lines(self) -> list[str]:
        """Return the summary: one line per service and profile name, then one per rejection reason."""
        rows, keys = [], sorted(self.stored.keys() | self.not_stored.keys())
        width = max([12, *(len(name) for _, name in keys)])
        for key in keys:
            failed = f", {self.not_stored[key]} not stored" if self.not_stored[key] else ""
            rows.append(f"  {key[0]:<12} {key[1]:<{width}} {self.stored[key]:>6} stored{failed}")
        for reason, count in self.reasons.most_common():
            message = f": {self.messages[reason]}" if self.messages[reason] else ""
            rows.append(f"  rejected as {reason} {count} times{message[:300]}")
        if self.retries:
            rows.append(f"  {self.retries} profiles were sent again because the server asked for it or was unreachable")
        return rows


def send_all(
    pushes: Iterable[Push],
    push: Callable[[Sequence[Push]], Sequence[DemoPushResult]],
    threads: int,
    stop: threading.Event,
    on_done: Callable[[Push, DemoPushResult], None],
) -> None:
    """Send ``pushes`` in batches, from ``threads`` threads, until all are done or ``stop`` is set.

    A batch that has been submitted to a thread always completes. ``on_done`` is called in the calling thread.
    """
    waiting = iter(pushes)
    in_flight: dict[Future[Sequence[DemoPushResult]], list[Push]] = {}
    with ThreadPoolExecutor(threads, thread_name_prefix="push") as pool:
        while True:
            while (
                not stop.is_set() and len(in_flight) < threads * _AHEAD and (batch := list(islice(waiting, BATCH_SIZE)))
            ):
                in_flight[pool.submit(push, batch)] = batch
            if not in_flight:
                return
            done, _ = wait(in_flight, return_when=FIRST_COMPLETED)
            for future in done:
                for sent, result in zip(in_flight.pop(future), future.result(), strict=True):
                    on_done(sent, result)
