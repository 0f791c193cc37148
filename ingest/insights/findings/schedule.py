"""Decides when each service is checked, so that checks are cheap and fair, and their delay is bounded."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from enum import StrEnum
from typing import Final

import msgspec

from ingest.time_units import MS_PER_MINUTE


class CheckKind(StrEnum):
    """The checks that read profiles, in the order in which they run."""

    LIMITS = "limits"
    RISES = "rises"  #: before the releases, which are not blamed for them
    RELEASES = "releases"
    STALLS = "stalls"
    MEMORY = "memory"
    USAGE = "usage"  #: load and silence; one check covers all services, because it reads hourly totals


#: The pause between two checks of a service is this many times the last one's duration, times the number of services.
#: Each kind thus takes 1 % of the time, in equal parts per service, unless that would exceed the longest pause.
_PAUSE_FACTOR: Final = 100
LONGEST_PAUSE_MS: Final = {
    CheckKind.LIMITS: 2 * MS_PER_MINUTE,
    CheckKind.RELEASES: 2 * MS_PER_MINUTE,
    CheckKind.RISES: 0,  # in every run, whatever it costs
    CheckKind.STALLS: 5 * MS_PER_MINUTE,
    CheckKind.MEMORY: 20 * MS_PER_MINUTE,
    CheckKind.USAGE: 20 * MS_PER_MINUTE,
}
#: A run starts checks of one kind for this long. Then the other kinds and tenants have their turn.
SLICE_SECONDS: Final = 5.0


class CheckRecord(msgspec.Struct, frozen=True, omit_defaults=True):
    """The last check of one kind for one service."""

    tried_ms: int = 0
    took_ms: int = 0
    problem: str = ""  #: the error message if the check failed


def has_elapsed(since_ms: int, pause_ms: int, now_ms: int) -> bool:
    """Return whether a pause is over. A pause that begins in the future is over too: the clock was set back."""
    return not since_ms <= now_ms < since_ms + pause_ms


def is_new_interval(since_ms: int, interval_ms: int, now_ms: int) -> bool:
    """Return whether two times are in different intervals of the clock. A late run thus does not delay the next one."""
    return not interval_ms or since_ms // interval_ms != now_ms // interval_ms


def due_services(kind: CheckKind, records: Mapping[str, CheckRecord], pause_ms: int, now_ms: int) -> Iterable[str]:
    """Return the services whose check is due, longest waiting first. Each is due at most once per ``pause_ms``."""

    def is_due(one: CheckRecord) -> bool:
        paced_ms = min(_PAUSE_FACTOR * one.took_ms * len(records), LONGEST_PAUSE_MS[kind])
        return is_new_interval(one.tried_ms, pause_ms, now_ms) and has_elapsed(one.tried_ms, paced_ms, now_ms)

    waiting = {service: one.tried_ms * (one.tried_ms <= now_ms) for service, one in records.items() if is_due(one)}
    return sorted(waiting, key=waiting.__getitem__)
