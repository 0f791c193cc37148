"""The demo's push schedule: a small shop with five services in two regions, and a load that rises and falls.

The schedule is a pure function of time. A second run therefore pushes identical profiles, which the server
deduplicates, and ``--follow`` continues the same curves.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

import xxhash

from ingest.demo.library import DemoRecording
from ingest.time_units import NS_PER_SECOND

#: The length of one simulated day.
DAY_SECONDS = 40 * 60
#: One region switches between checkout 1.4.0 and 1.5.0 at this interval, so that every hour contains a rollout. The
#: tracking service gets a new release at the same interval, and each release moves the N+1 query to a different route.
ROLLOUT_SECONDS = 20 * 60
#: The amplitude of the random variation in load.
JITTER = 0.15
#: Generated version numbers start again after this many releases.
_VERSIONS = 1000


@dataclass(frozen=True, slots=True)
class Stream:
    """A sequence of profiles from one service and region."""

    kinds: tuple[str, ...]  #: kinds of recordings; if there are two, they are releases that alternate
    labels: tuple[tuple[str, str], ...]
    day_shift: float = 0.0  #: the offset of the load cycle, in simulated days
    #: If set, each rollout gets a new version with this prefix. If empty, the version comes from the recordings.
    version_prefix: str = ""
    delay_seconds: int = 0  #: how long after the first region this stream gets a release


EU = (("region", "eu-west"), ("namespace", "shop"))
US = (("region", "us-east"), ("namespace", "shop"))

STREAMS = (
    Stream(("python_cpu_1.4.0", "python_cpu_1.5.0"), EU),
    Stream(("python_cpu_1.4.0",), US, 0.3),
    Stream(("go_cpu",), EU),
    Stream(("go_cpu",), US, 0.3),
    Stream(("go_heap",), EU),
    Stream(("go_heap",), US, 0.3),
    Stream(("node_wall",), EU),
    Stream(("node_wall",), US, 0.3),
    Stream(("node_heap",), EU),
    Stream(("java_cpu",), EU, 0.5),
    # The delay keeps a release running in the second region until its successor is old enough to be compared.
    Stream(("fastapi_orders", "fastapi_depots"), EU, version_prefix="2."),
    Stream(("fastapi_orders", "fastapi_depots"), US, 0.3, "2.", delay_seconds=ROLLOUT_SECONDS // 2),
)


@dataclass(frozen=True, slots=True)
class Push:
    """One profile to push."""

    recording: DemoRecording
    labels: tuple[tuple[str, str], ...]  #: sorted, including ``__name__`` and ``service_name``
    time_ns: int


def schedule(
    recordings: Sequence[DemoRecording],
    start_ns: int,
    end_ns: int,
    interval_seconds: int,
    streams: Sequence[Stream] = STREAMS,
) -> Iterator[Push]:
    """Yield the pushes with ``start_ns <= time < end_ns``, oldest first.

    Each stream pushes once per interval, at its own offset, as real agents do. A CPU profile is followed by the
    profiles of calls, queries and stalls that were recorded with it.
    """
    by_load = _by_load(recordings)
    counts: dict[str, list[DemoRecording]] = defaultdict(list)
    for one in recordings:
        counts[one.sent_with].append(one)
    step_ns = interval_seconds * NS_PER_SECOND
    for tick_ns in range(start_ns // step_ns * step_ns, end_ns, step_ns):
        for number, stream in enumerate(streams):
            time_ns = tick_ns + step_ns * number // len(streams)
            if start_ns <= time_ns < end_ns:
                choice = by_load[stream.kinds[_rollout(stream, time_ns) % len(stream.kinds)]]
                chosen = choice[round(load_at(stream, number, time_ns) * (len(choice) - 1))]
                yield from (_push(one, stream, time_ns) for one in (chosen, *counts[chosen.name]))


def load_at(stream: Stream, number: int, time_ns: int) -> float:
    """Return a stream's load at ``time_ns``, between 0 and 1."""
    turn = 2 * math.pi * (time_ns / NS_PER_SECOND / DAY_SECONDS - stream.day_shift)
    draw = xxhash.xxh64_intdigest(f"{number} {time_ns}".encode()) / 2**64
    return min(max(0.5 - 0.5 * math.cos(turn) + JITTER * (2 * draw - 1), 0.0), 1.0)


def _rollout(stream: Stream, time_ns: int) -> int:
    """Return the number of rollouts since 1970."""
    return (time_ns // NS_PER_SECOND - stream.delay_seconds) // ROLLOUT_SECONDS


def _push(recording: DemoRecording, stream: Stream, time_ns: int) -> Push:
    labels = {**recording.labels, "service_name": recording.service, **dict(stream.labels)}
    if stream.version_prefix:
        labels["version"] = f"{stream.version_prefix}{_rollout(stream, time_ns) % _VERSIONS}"
    return Push(recording, tuple(sorted(labels.items())), time_ns)


def _by_load(recordings: Iterable[DemoRecording]) -> dict[str, list[DemoRecording]]:
    """Group the recordings by kind, in order of increasing load."""
    by_kind: dict[str, list[DemoRecording]] = defaultdict(list)
    for recording in recordings:
        by_kind[recording.kind].append(recording)
    return {kind: sorted(found, key=lambda one: one.load) for kind, found in by_kind.items()}
