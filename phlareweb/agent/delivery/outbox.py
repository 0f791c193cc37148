"""Merges the profiles of each upload interval, and queues them for their server. Runs in the uploader."""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from functools import partial

from phlareweb.agent.delivery.accumulator import ProfileAccumulator, aligned
from phlareweb.agent.delivery.pprof import encode_pprof, encode_push_request
from phlareweb.agent.delivery.processes import ProcessTable, ProfiledProcess
from phlareweb.agent.delivery.profiles import LabelPairs, ProcessProfile, ProfileSchema, unix_offset_ns
from phlareweb.agent.delivery.protocol import Destination
from phlareweb.agent.delivery.push_client import PushClient, public_url
from phlareweb.agent.delivery.reporter import Reporter
from phlareweb.agent.delivery.source_text import SourceReader, SystemNames
from phlareweb.agent.delivery.upload_queue import UploadQueue

#: Half of the server's default limit for one profile.
_MAX_SAMPLES = 50_000
#: The minimum time between two reads of the event logs. Decoding is cheaper in larger batches.
_READ_SECONDS = 0.9
#: Below the default body limit of nginx, and small enough for the server's deadline. That is about 20 web workers.
_MAX_REQUEST_BYTES = 1_000_000


@dataclass(slots=True)
class _Window:
    """The profiles that are waiting for the next upload to one destination."""

    due: float = 0.0  #: monotonic time of the upload; 0 before the first upload, which follows the first profile
    profiles: dict[tuple[LabelPairs, ProfileSchema], ProfileAccumulator] = field(default_factory=dict)
    #: The oldest process of each series. A series can have several, because a restarted process may continue it.
    senders: dict[LabelPairs, ProfiledProcess] = field(default_factory=dict)


class Outbox:
    """Everything between a decoded profile and the network. Only the threads of :attr:`queues` send."""

    def __init__(self, processes: ProcessTable, reporter: Reporter) -> None:
        self._processes, self._reporter = processes, reporter
        self._sources = SourceReader()
        self._windows: dict[Destination, _Window] = {}
        self.queues: dict[Destination, UploadQueue] = {}
        self._next_read = 0.0
        processes.on_killed = self.close_log

    def add(self, process: ProfiledProcess, profiles: list[ProcessProfile]) -> None:
        """Add profiles to the next upload. Gauges must contain the sampled heap only."""
        process.heap.update({one.schema: one.samples for one in profiles if one.schema.is_gauge})
        self._merge(process, [one for one in profiles if not one.schema.is_gauge])

    def read_logs(self) -> None:
        """Read the event logs, unless that was done very recently."""
        if is_due := (now := time.monotonic()) >= self._next_read:
            self._next_read = now + _READ_SECONDS
        for process in self._processes:
            if process.log is not None and not self._windows[process.message.destination].due:
                self.add(process, process.log.take(is_flush=False))
            elif process.log is not None and is_due:
                process.log.read()

    def close_log(self, process: ProfiledProcess) -> None:
        """Add the rest of an event log that its process no longer writes."""
        log, process.log = process.log, None
        if log is not None:
            self.add(process, log.take_last(process.message.destination.upload_seconds))

    def end_process(self, process: ProfiledProcess) -> None:
        """Add the last gauges of a process that is no longer profiled, and remove it from the table."""
        process.measure()
        self.close_log(process)
        # A short program has already freed its data, so it reports its peak as memory in use.
        if time.monotonic_ns() - process.first_seen_ns < process.message.destination.upload_seconds * 10**9:
            process.memory = process.memory._replace(anonymous=process.memory.anonymous_peak)
        self._add_gauges([process])
        self._processes.remove(process)

    def upload(self, only_due: bool) -> None:
        """Measure the memory of the running processes, and queue the requests for each destination."""
        now = time.monotonic()
        for destination, window in self._windows.items():
            if only_due and not (now >= window.due if window.due else window.profiles):
                continue
            running = [one for one in self._processes.running() if one.message.destination == destination]
            for process in running:
                process.measure()
                if process.log is not None:
                    self.add(process, process.log.take(is_flush=not only_due))
            self._add_gauges(running)
            for request in _batched(self._push_requests(window), _MAX_REQUEST_BYTES):
                if not self.queues[destination].put(request):
                    url = public_url(destination.url)
                    self._reporter.notice(f"the queue of uploads to {url} is full: the oldest profiles are dropped")
            on_schedule = window.due <= now < window.due + destination.upload_seconds
            self._windows[destination] = _Window((window.due if on_schedule else now) + destination.upload_seconds)

    def _add_gauges(self, processes: list[ProfiledProcess]) -> None:
        for process, gauges in self._processes.snapshots(processes):
            self._merge(process, gauges)

    def _merge(self, process: ProfiledProcess, profiles: list[ProcessProfile]) -> None:
        if (destination := process.message.destination) not in self._windows:
            on_result = partial(self._reporter.upload_ended, destination.url)
            self.queues[destination] = UploadQueue(PushClient(destination).push, on_result)
            self._windows[destination] = _Window()
        window, labels = self._windows[destination], process.labels
        self._reporter.record(dict(labels), profiles)
        for profile in profiles:
            if (key := (labels, profile.schema)) in window.profiles or profile.samples:
                window.profiles.setdefault(key, ProfileAccumulator(profile.schema, _MAX_SAMPLES)).add(profile)
                window.senders[labels] = min(window.senders.get(labels, process), process, key=lambda one: one.source)

    def _push_requests(self, window: _Window) -> Iterator[bytes]:
        """Yield one request per process. Its calls and their costs must be stored or dropped together."""
        offset_ns = unix_offset_ns()
        series = aligned([(labels, one.profile.shifted(offset_ns)) for (labels, _), one in window.profiles.items()])
        names = self._sources.system_names([(profile, window.senders[labels].source) for labels, profile in series])
        by_process: defaultdict[LabelPairs, list[tuple[ProcessProfile, SystemNames]]] = defaultdict(list)
        for (labels, profile), system_names in zip(series, names, strict=True):
            by_process[labels].append((profile, system_names))
        for labels, profiles in by_process.items():
            sender, encoded = window.senders[labels].message, []
            for profile, system_names in profiles:
                all_labels = _unused(sender.detected_labels, profile) | dict(labels, __name__=profile.schema.name)
                encoded.append((all_labels, encode_pprof(profile, system_names, sender.packages)))
            yield encode_push_request(encoded)


def _batched(requests: Iterable[bytes], max_bytes: int) -> Iterator[bytes]:
    """Concatenate consecutive push requests up to ``max_bytes``. A larger request is yielded alone."""
    batch = bytearray()
    for request in requests:
        if batch and len(batch) + len(request) > max_bytes:
            yield bytes(batch)
            batch.clear()
        batch += request
    if batch:
        yield bytes(batch)


def _unused(labels: Iterable[tuple[str, str]], profile: ProcessProfile) -> dict[str, str]:
    """Return the labels whose names no sample has. On the server, a series label would hide the program's own."""
    used = {name for _, pairs in profile.samples for name, _ in pairs}
    return {name: value for name, value in labels if name not in used}
