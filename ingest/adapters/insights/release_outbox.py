"""The outbox of the messages about releases."""

import hashlib
from collections.abc import Callable
from typing import Final

import msgspec
from django.db.models import QuerySet

from ingest.adapters.db.database import database
from ingest.adapters.insights import outbox
from ingest.insights.releases.detection import Release
from ingest.insights.releases.notification import WARM_UP_MS, ReleaseOutbox
from ingest.models import ReleaseDelivery
from ingest.querier.types import UnavailableError
from phlareweb.common.time_units import MS_PER_DAY

#: After this long, a deploy with the same two names gets a message again.
_RETENTION_MS: Final = 30 * MS_PER_DAY
#: The key of the row with the time at which the table was created. Releases that were due before count as sent.
UPGRADE_KEY: Final = "upgrade"


class OrmReleaseOutbox(ReleaseOutbox):
    """Implements :class:`~ingest.insights.releases.notification.ReleaseOutbox`."""

    def __init__(self, now_ms: Callable[[], int]) -> None:
        self._now_ms = now_ms

    def is_sent(self, tenant: str, release: Release) -> bool:
        key = _key(tenant, release)
        with database(UnavailableError):
            sent_ms = dict(ReleaseDelivery.objects.filter(key__in=(key, UPGRADE_KEY)).values_list("key", "sent_ms"))
        if sent_ms.get(key):
            return True
        if is_sent := release.first_seen_ms + WARM_UP_MS <= sent_ms.get(UPGRADE_KEY, 0):
            self.record_sent(tenant, release)
        return is_sent

    def try_lease(self, tenant: str, release: Release) -> bool:
        return outbox.try_lease(_row(tenant, release).filter(sent_ms=0), self._now_ms())

    def record_sent(self, tenant: str, release: Release) -> None:
        with database(UnavailableError):
            _row(tenant, release).update(sent_ms=self._now_ms(), lease_ms=0)


def delete_expired(now_ms: int) -> None:
    """Delete the old rows. Raises UnavailableError."""
    with database(UnavailableError):
        ReleaseDelivery.objects.filter(sent_ms__lt=now_ms - _RETENTION_MS, lease_ms__lt=now_ms - _RETENTION_MS).delete()


def _row(tenant: str, release: Release) -> QuerySet[ReleaseDelivery]:
    """Select a release's row, after creating it if there is none."""
    with database(UnavailableError):
        ReleaseDelivery.objects.bulk_create([ReleaseDelivery(_key(tenant, release))], ignore_conflicts=True)
    return ReleaseDelivery.objects.filter(key=_key(tenant, release))


def _key(tenant: str, release: Release) -> str:
    names = msgspec.json.encode([tenant, release.service_name, release.before, release.value])
    return hashlib.blake2b(names, digest_size=16).hexdigest()
