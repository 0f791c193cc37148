"""Chooses the timestamp that an upload uses as "now".

A repeated upload gets the timestamp of the first attempt, so that its profiles are deduplicated. The file's
modification time is not used, because it is often outside the ingestion window and curl does not send it. A repeated
upload is stored again instead of just being acknowledged, because the first attempt may have failed.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Mapping
from typing import NamedTuple

from ingest.application.files import get_upload_times
from ingest.profiles.limits import Limits
from ingest.text.units import shown_ns
from ingest.time_units import NS_PER_MINUTE

IDEMPOTENCY_KEY = "Idempotency-Key"
_MAX_WINDOW_NS = 30 * NS_PER_MINUTE


class UploadClock(NamedTuple):
    """The timestamp that an upload uses as "now", together with notes for the client."""

    now_ns: int
    notes: tuple[str, ...] = ()


def upload_clock(
    tenant: str, data: bytes, parameters: Mapping[str, str], idempotency_key: str, limits: Limits, now_ns: int
) -> UploadClock:
    """Return the timestamp that an upload uses as "now".

    Normally, the result is the time at which an upload with the same content, parameters and idempotency key first
    arrived. If the upload has a `time` parameter and no idempotency key, the result is the real current time, so an
    upload with `time=now` always becomes a new profile.
    """
    if not idempotency_key and parameters.get("time"):
        return UploadClock(now_ns)
    digest = hashlib.sha256(json.dumps([idempotency_key, sorted(parameters.items())]).encode())
    digest.update(data)
    # The first attempt's time must still be inside the ingestion window when the last repeat arrives.
    window_ns = min(_MAX_WINDOW_NS, limits.reject_older_than_ns // 2 or _MAX_WINDOW_NS)
    first_ns = get_upload_times().first_arrival_ns(tenant, digest.hexdigest(), now_ns, max(window_ns // 1_000_000, 1))
    if first_ns is None:
        return UploadClock(now_ns, ("Redis is unavailable: repeating this upload may store the file again.",))
    if first_ns == now_ns or idempotency_key:
        return UploadClock(first_ns)
    note = (
        f"The same file was uploaded at {shown_ns(first_ns)} UTC and is counted only once. To store it as a "
        "new measurement, pass time=now (phlare push --time now)."
    )
    return UploadClock(first_ns, (note,))
