"""Chooses the timestamp that an upload uses as "now".

A retry, which has the same idempotency key as an earlier request, gets the timestamp of the first attempt, so that its
profiles are deduplicated. It is stored again instead of just being acknowledged, because the first attempt may have
failed. Equal content alone is no retry: an idle program sends the same profile again and again.
"""

import hashlib
import json
import time
from collections.abc import Mapping
from typing import Any, NamedTuple

from ingest.application.files import get_upload_times
from ingest.profiles.limits import Limits
from phlareweb.common.time_units import NS_PER_MINUTE

IDEMPOTENCY_KEY = "Idempotency-Key"
_MAX_WINDOW_NS = 30 * NS_PER_MINUTE


class UploadClock(NamedTuple):
    """The timestamp that an upload uses as "now", together with notes for the client."""

    now_ns: int
    notes: tuple[str, ...] = ()


def upload_clock(
    tenant: str, environ: Mapping[str, Any], data: bytes, parameters: Mapping[str, str], limits: Limits
) -> UploadClock:
    """Return when an upload with this idempotency key, content and parameters first arrived. Without a key, now."""
    now_ns, idempotency_key = time.time_ns(), environ.get("HTTP_IDEMPOTENCY_KEY", "")
    if not idempotency_key:
        return UploadClock(now_ns)
    digest = hashlib.sha256(json.dumps([idempotency_key, sorted(parameters.items())]).encode())
    digest.update(data)
    # The first attempt's time must still be inside the ingestion window when the last repeat arrives.
    window_ns = min(_MAX_WINDOW_NS, limits.reject_older_than_ns // 2 or _MAX_WINDOW_NS)
    first_ns = get_upload_times().first_arrival_ns(tenant, digest.hexdigest(), now_ns, max(window_ns // 1_000_000, 1))
    if first_ns is None:
        return UploadClock(now_ns, ("Redis is unavailable: repeating this upload may store the file again.",))
    return UploadClock(first_ns)
