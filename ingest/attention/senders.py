"""Detects services that sent profiles every hour and then stopped."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from typing import Final
from urllib.parse import urlencode

import numpy as np

from ingest.attention.findings import Finding, FindingKind, Sparkline
from ingest.attention.hours import Hours, drawn
from ingest.attention.thresholds import SENT_HOURS
from ingest.time_units import MS_PER_HOUR

#: If more services than this stop in the same hour, they share one finding, since the cause is probably the same.
_MOST_ALONE: Final = 3


def hours_since_stopped(sent: Hours) -> int:
    """Return the number of hours since a service's last profile.

    Returns 0 unless the service had sent profiles in each of the ``SENT_HOURS`` hours before it stopped.
    """
    has_sent = ~np.isnan(sent)
    last = np.flatnonzero(has_sent)
    if not len(last):
        return 0
    before = has_sent[: last[-1] + 1][-SENT_HOURS:]
    return len(sent) - 1 - int(last[-1]) if len(before) == SENT_HOURS and before.all() else 0


def judge_senders(
    sent: Mapping[str, Hours], resting: Collection[str], last_push_ms: Mapping[str, int], until_ms: int
) -> Iterator[Finding]:
    """Yield findings for the services that stopped sending profiles. ``sent`` is NaN for hours without profiles.

    Two kinds of service are skipped. The services in ``resting`` also had no profiles at this hour a week ago. Services
    that still push according to ``last_push_ms`` are merely idle, and send empty profiles.
    """
    stopped: dict[int, list[str]] = defaultdict(list)
    for service, hours in sent.items():
        count = hours_since_stopped(hours)
        since_ms = until_ms - count * MS_PER_HOUR
        if count and service not in resting and last_push_ms.get(service, 0) < since_ms:
            stopped[since_ms].append(service)
    for since_ms, services in stopped.items():
        groups = [services] if len(services) > _MOST_ALONE else [[service] for service in services]
        for group in groups:
            yield _finding(sorted(group), since_ms, sent)


def _finding(services: list[str], since_ms: int, sent: Mapping[str, Hours]) -> Finding:
    first, more = services[0], len(services) - 1
    names = f"{first} and {more} more services" if more else first
    sum_of_all = np.nansum([sent[service] for service in services], axis=0)
    return Finding(
        kind=FindingKind.SILENT,
        subject="\0".join(services),
        text=f"{names} stopped sending profiles. Until then, profiles arrived every hour.",
        path="/inbox" if more else f"/inbox?{urlencode({'service_name': first})}",
        since_ms=since_ms,
        size=float(len(services)),
        chart=Sparkline(f"cores, {len(sum_of_all)} hours", drawn(sum_of_all)),
    )
