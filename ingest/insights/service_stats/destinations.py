"""Finds out which service is behind each destination of outgoing calls.

Callers count their calls by destination, and servers count their requests by a checksum of the ``Host`` header. Any
client can write that header, so an equal name only makes a service a candidate: the counts must fit as well.
A client can also guess the rate of the calls. It can neither know their timing, nor hide the service's real name.
"""

import math
from binascii import crc32
from collections import Counter, defaultdict
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from enum import IntEnum
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ingest.insights.process_state.reader import ProcessStateReader
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.querier.types import Selection
from phlareweb.common.profiles.call_types import ADDRESSED_CALLS, OUTGOING_CALLS, OUTGOING_ERRORS
from phlareweb.common.time_units import MS_PER_MINUTE

#: Calls per minute.
Counts = NDArray[np.float64]

_MINUTES: Final = 60
#: A match in these last minutes suffices, because the service may have got its address or its profiler only then.
_RECENT_MINUTES: Final = 15
#: With fewer successful calls, a destination is neither linked nor unlinked.
_MIN_CALLS: Final = 10
#: The fraction of the calls by which the counts of both sides may differ, for example through lost uploads.
_TOLERANCE: Final = 0.2
#: A smaller fraction of a destination's or a service's calls is ignored.
_NEGLIGIBLE: Final = 0.05
#: The correlation of the counts, in standard errors, that chance does not produce.
_MIN_CORRELATION_SCORE: Final = 4.0
#: Timing is evidence only after this many minutes with calls.
_MIN_MINUTES: Final = 10
#: How far the uploads of both sides may be apart, with a margin for chance.
_MAX_LAG_MINUTES: Final = 0.4


class HostClaim(NamedTuple):
    """A service's report that it was addressed by a name."""

    service: str
    digest: str


class _Fit(IntEnum):
    NONE = 0
    PART = 1  #: the calls are a part of the requests; clients without the profiler use the name too
    EQUAL = 2


@dataclass(frozen=True, slots=True)
class Traffic:
    """The calls within one tenant, in the same minutes."""

    sent: Mapping[str, Counts]  #: by destination
    failed: Mapping[str, Counts]  #: the part of ``sent`` that may never have arrived
    received: Mapping[HostClaim, Counts]


def is_address(destination: str) -> bool:
    """Return whether a destination is a host and port, as opposed to a Redis command or a placeholder."""
    return destination.rpartition(":")[2].isdecimal() and ":" in destination


def host_digest(name: str) -> str:
    """Return the checksum that the profiler reports for a ``Host`` header."""
    return f"{crc32(name.removesuffix(':80').removesuffix(':443').encode(errors='replace')):08x}"


def read_traffic(reader: ProcessStateReader, tenant: str, now_ms: int) -> Traffic:
    """Return the traffic of the last hour. Raises QueryRejectedError and UnavailableError."""
    sel = Selection((tenant,), (), None, now_ms - _MINUTES * MS_PER_MINUTE + 1, now_ms)
    types = OUTGOING_CALLS, OUTGOING_ERRORS, ADDRESSED_CALLS
    _, (calls, errors, requests) = reader.totals(sel, types, (LABEL_SERVICE_NAME,), MS_PER_MINUTE)
    by_destination = []
    for table in (calls, errors):
        counts = np.zeros((len(table.leaves), _MINUTES))
        np.add.at(counts, (table.leaf, table.step), table.total)
        by_destination.append({name: row for name, row in zip(table.leaves, counts, strict=True) if is_address(name)})
    pairs, rows = np.unique(np.stack([requests.group, requests.leaf], axis=1), axis=0, return_inverse=True)
    counts = np.zeros((len(pairs), _MINUTES))
    np.add.at(counts, (rows, requests.step), requests.total)
    claims = (
        HostClaim(label_value(requests.groups[group], LABEL_SERVICE_NAME), requests.leaves[leaf])
        for group, leaf in pairs.tolist()
    )
    sent, failed = by_destination
    return Traffic(sent, failed, dict(zip(claims, counts, strict=True)))


def match_destinations(traffic: Traffic) -> dict[str, str]:
    """Return the service behind each destination, or an empty string if none fits or several do.

    Destinations are omitted if they have too few successful calls, or if only the rate fits. Their links then stay as
    they are, and so survive an outage.
    """
    recent = Traffic(
        {name: counts[-_RECENT_MINUTES:] for name, counts in traffic.sent.items()},
        {name: counts[-_RECENT_MINUTES:] for name, counts in traffic.failed.items()},
        {claim: counts[-_RECENT_MINUTES:] for claim, counts in traffic.received.items()},
    )
    sole_claims = _sole_claims(traffic.received)
    candidates = _candidates(traffic, sole_claims)
    candidates |= {name: claim for name, claim in _candidates(recent, sole_claims).items() if claim}
    return {
        name: claim.service if claim else ""
        for name, claim in candidates.items()
        if claim is None or claim in sole_claims or _has_same_timing(traffic.sent[name], traffic.received[claim])
    }


def _sole_claims(received: Mapping[HostClaim, Counts]) -> set[HostClaim]:
    """Return the claims of the services that are addressed by only one name.

    Requests under other names are ignored only if they are also few in absolute terms. Otherwise a flood of requests
    under one name could hide another name.
    """
    totals: dict[str, float] = defaultdict(float)
    for claim, counts in received.items():
        totals[claim.service] += counts.sum()
    return {
        claim
        for claim, counts in received.items()
        if totals[claim.service] - counts.sum() < min(_MIN_CALLS, _NEGLIGIBLE * counts.sum())
    }


def _candidates(traffic: Traffic, sole_claims: Collection[HostClaim]) -> dict[str, HostClaim | None]:
    """Return the claim whose counts fit each destination with enough calls, or None unless there is exactly one."""
    claims: dict[str, list[HostClaim]] = defaultdict(list)
    for claim in traffic.received:
        claims[claim.digest].append(claim)
    matches: dict[str, HostClaim | None] = {}
    for destination, sent in traffic.sent.items():
        succeeded = sent - traffic.failed.get(destination, 0)
        if succeeded.sum() < _MIN_CALLS:
            continue
        # nginx's usual setting, `Host $host`, drops the port. Some clients drop the final dot of an absolute name.
        host, _, port = destination.rpartition(":")
        exact, portless = (
            {
                claim: traffic.received[claim]
                for name in (host, host.removesuffix("."))
                for claim in claims[host_digest(name + suffix)]
            }
            for suffix in (f":{port}", "")
        )
        matches[destination] = _best_claim(sent, succeeded, exact, sole_claims) or _best_claim(
            sent, succeeded, portless, ()
        )
    # The same requests cannot be the calls to two ports.
    uses = Counter(matches.values())
    return {name: claim if uses[claim] == 1 else None for name, claim in matches.items()}


def _best_claim(
    sent: Counts, succeeded: Counts, candidates: Mapping[HostClaim, Counts], sole_claims: Collection[HostClaim]
) -> HostClaim | None:
    fits = {claim: _fit(sent, succeeded, received, claim in sole_claims) for claim, received in candidates.items()}
    best = [claim for claim, fit in fits.items() if fit and fit == max(fits.values())]
    if len(best) != 1:
        return None
    # A proxy that routes by path gives the remaining calls to other services.
    own, everyone = candidates[best[0]], np.sum(list(candidates.values()), axis=0)
    is_shared = _missing(succeeded, own) - _missing(succeeded, everyone) >= _NEGLIGIBLE * succeeded.sum()
    return None if is_shared else best[0]


def _fit(sent: Counts, succeeded: Counts, received: Counts, is_only_name: bool) -> _Fit:
    if _missing(succeeded, received) > _TOLERANCE * succeeded.sum():
        return _Fit.NONE
    if _missing(received, sent) <= _TOLERANCE * received.sum():
        return _Fit.EQUAL
    return _Fit.PART if is_only_name or _vary_together(succeeded, received) else _Fit.NONE


def _missing(expected: Counts, available: Counts) -> float:
    """Return how many calls have no counterpart in the same or an adjacent minute. Uploads are not synchronized."""
    left, missing = [0.0, *available.tolist(), 0.0], 0.0
    for minute, count in enumerate(expected.tolist()):
        unmatched = count
        for near in range(minute, minute + 3):
            matched = min(unmatched, left[near])
            left[near] -= matched
            unmatched -= matched
        missing += unmatched
    return missing


def _has_same_timing(sent: Counts, received: Counts) -> bool:
    """Return whether the running totals stay together, or else the counts rise and fall together.

    Totals of the same calls differ only by those that one side has not uploaded yet, whose variance is about their
    number. Totals of unrelated calls drift apart, even at the same rate.
    """
    minutes = np.flatnonzero(sent)[1:-1]
    gaps = np.cumsum(received - sent)[minutes]
    if len(minutes) >= _MIN_MINUTES and gaps.var() <= _MAX_LAG_MINUTES * sent[minutes].mean():
        return True
    return _vary_together(sent, received)


def _vary_together(sent: Counts, received: Counts) -> bool:
    """Compare the changes from minute to minute, because all traffic shares the daily trend, the start and the end."""
    minutes = np.flatnonzero((sent > 0) & (received > 0))[1:-1]
    changes = np.diff([sent[minutes], received[minutes]])
    if len(minutes) < _MIN_MINUTES or not changes.std(axis=1).all():
        return False
    return bool(np.corrcoef(changes)[0, 1] >= math.tanh(_MIN_CORRELATION_SCORE / math.sqrt(len(minutes) - 4)))
