"""Leases on the rows of messages that are due, so that one worker sends each."""

from typing import Any, Final

from django.db.models import Q, QuerySet

from ingest.adapters.alerting.webhook import DELIVERY_SECONDS
from ingest.adapters.db.database import database
from ingest.querier.types import UnavailableError
from phlareweb.common.time_units import MS_PER_SECOND

#: Longer than a delivery with its one retry. It is also the pause after a receiver has rejected a message.
LEASE_MS: Final = round(4 * DELIVERY_SECONDS * MS_PER_SECOND)


def try_lease(rows: QuerySet[Any], now_ms: int) -> bool:
    """Set a row's ``lease_ms``. Return False if it is gone, or another worker has it. Raises UnavailableError."""
    is_leased = Q(lease_ms__gt=now_ms, lease_ms__lte=now_ms + 10 * LEASE_MS)  # beyond that, the clock was set back
    with database(UnavailableError):
        return bool(rows.filter(~is_leased).update(lease_ms=now_ms + LEASE_MS))
