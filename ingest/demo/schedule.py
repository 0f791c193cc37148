"""The demo's push schedule: a small shop with seven services in two regions, and a load that rises and falls.

Two services get a worse release at the same time, one leaks memory, and one slows down later without a deploy, and
with it its caller. The schedule is a pure function of time and of that release time, so a second run pushes identical
profiles, which the server deduplicates, and ``--follow`` continues the same curves.
"""

import math
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

import xxhash

from ingest.alerting.rules.alerts import NEVER_NOTIFY
from ingest.demo.library import DemoRecording, Leak
from phlareweb.common.time_units import NS_PER_SECOND

#: The length of one simulated day.
DAY_SECONDS = 40 * 60
#: The age of the new releases when the demo is first run. The server does not judge a release in its first minutes.
RELEASE_AGE_SECONDS = 25 * 60
#: The release time is a multiple of this step, so that a later run can read it exactly from a timeline.
RELEASE_STEP_SECONDS = 60
NEW_RELEASES = '{namespace="shop", service_name=~"checkout|tracking", version=~"1.5.0|2.4.0"}'
#: The amplitude of the random variation in load.
JITTER = 0.15
#: The leak begins this long before the new releases, so that it lasts long enough for the server to report it.
LEAK_LEAD_SECONDS = 25 * 60
LEAK_BYTES_PER_SECOND = 200_000
#: The leaking process runs out of memory and restarts after this time.
LEAK_RESTART_SECONDS = 4 * 3600
#: The incident begins this long after the new releases, so that it is not mistaken for an effect of theirs.
INCIDENT_DELAY_SECONDS = 10 * 60


@dataclass(frozen=True, slots=True)
class Stream:
    """A sequence of profiles from one process."""

    kinds: tuple[str, ...]  #: kinds of recordings; if there are two, the second follows the change
    labels: tuple[tuple[str, str], ...]
    day_shift: float = 0.0  #: the offset of the load cycle, in simulated days
    swing: float = 0.5  #: how far the load rises above and falls below its mean
    leaking: str = ""  #: the function whose memory grows, in a stream of heap profiles
    change_delay_seconds: int = 0  #: the time from the new releases to the change


EU = (("region", "eu-west"), ("namespace", "shop"))
US = (("region", "us-east"), ("namespace", "shop"))

STREAMS = (
    # The checkout counts no calls, so a larger swing could hide that its new release is slower.
    Stream(("python_cpu_1.4.0", "python_cpu_1.5.0"), EU, swing=0.05),
    Stream(("python_cpu_1.4.0",), US, 0.3, swing=0.05),
    Stream(("go_cpu",), EU),
    Stream(("go_cpu",), US, 0.3),
    Stream(("go_heap",), EU),
    Stream(("go_heap",), US, 0.3),
    Stream(("node_wall",), EU),
    Stream(("node_wall",), US, 0.3),
    # The function has no samples of its own in the recording with the lowest load.
    Stream(("node_heap",), EU, swing=0.05, leaking="handleHome"),
    Stream(("java_cpu",), EU, 0.5),
    # Services that count their calls can have incidents.
    Stream(("payments_usual",), (*EU, NEVER_NOTIFY, ("host", "pay-1"))),
    Stream(
        ("payments_usual", "payments_slow"),
        (*EU, NEVER_NOTIFY, ("host", "pay-2")),
        change_delay_seconds=INCIDENT_DELAY_SECONDS,
    ),
    Stream(("fastapi_2.3.0", "fastapi_2.4.0"), (*EU, NEVER_NOTIFY)),
    Stream(("fastapi_2.3.0", "fastapi_2.4.0"), (*US, NEVER_NOTIFY), 0.3),
)


@dataclass(frozen=True, slots=True)
class Push:
    """One profile to push."""

    recording: DemoRecording
    labels: tuple[tuple[str, str], ...]  #: sorted, including ``__name__`` and ``service_name``
    time_ns: int
    leak: Leak | None = None

    @property
    def body(self) -> bytes:
        """The uncompressed profile."""
        return self.recording.restamped(self.time_ns, self.leak)


def release_time(start_ns: int, end_ns: int) -> int:
    """Return when the new releases begin in a history of this range. A short history is split in the middle."""
    step_ns = RELEASE_STEP_SECONDS * NS_PER_SECOND
    return max(end_ns - RELEASE_AGE_SECONDS * NS_PER_SECOND, (start_ns + end_ns) // 2) // step_ns * step_ns


def schedule(
    recordings: Sequence[DemoRecording],
    start_ns: int,
    end_ns: int,
    interval_seconds: int,
    release_ns: int,
    streams: Sequence[Stream] = STREAMS,
) -> Iterator[Push]:
    """Yield the pushes with ``start_ns <= time < end_ns``, oldest first.

    Each stream pushes once per interval, at its own offset, as real agents do. A CPU profile is followed by the
    profiles that were recorded with it. Pushes after ``release_ns`` come from the new releases.
    """
    by_load = _by_load(recordings)
    companions: dict[str, list[DemoRecording]] = defaultdict(list)
    for recording in recordings:
        companions[recording.sent_with].append(recording)
    step_ns = interval_seconds * NS_PER_SECOND
    for tick_ns in range(start_ns // step_ns * step_ns, end_ns, step_ns):
        for number, stream in enumerate(streams):
            time_ns = tick_ns + step_ns * number // len(streams)
            if start_ns <= time_ns < end_ns:
                has_changed = time_ns > release_ns + stream.change_delay_seconds * NS_PER_SECOND
                choice = by_load[stream.kinds[-1 if has_changed else 0]]
                chosen = choice[round(load_at(stream, number, time_ns) * (len(choice) - 1))]
                for recording in (chosen, *companions[chosen.name]):
                    yield _push(recording, stream, time_ns, release_ns)


def load_at(stream: Stream, number: int, time_ns: int) -> float:
    """Return a stream's load at ``time_ns``, between 0 and 1."""
    turn = 2 * math.pi * (time_ns / NS_PER_SECOND / DAY_SECONDS - stream.day_shift)
    draw = xxhash.xxh64_intdigest(f"{number} {time_ns}".encode()) / 2**64
    return min(max(0.5 - stream.swing * math.cos(turn) + JITTER * (2 * draw - 1), 0.0), 1.0)


def _push(recording: DemoRecording, stream: Stream, time_ns: int, release_ns: int) -> Push:
    labels = {**recording.labels, "service_name": recording.service, **dict(stream.labels)}
    leaked_seconds = max(0, (time_ns - release_ns) // NS_PER_SECOND + LEAK_LEAD_SECONDS) % LEAK_RESTART_SECONDS
    leak = Leak(stream.leaking, leaked_seconds * LEAK_BYTES_PER_SECOND) if stream.leaking else None
    return Push(recording, tuple(sorted(labels.items())), time_ns, leak)


def _by_load(recordings: Iterable[DemoRecording]) -> dict[str, list[DemoRecording]]:
    """Group the recordings by kind, in order of increasing load."""
    by_kind: dict[str, list[DemoRecording]] = defaultdict(list)
    for recording in recordings:
        by_kind[recording.kind].append(recording)
    return {kind: sorted(found, key=lambda recording: recording.load) for kind, found in by_kind.items()}
