"""Stores ad-hoc profile uploads in the database, bounded in size, number and age.

The bucket is not used, because not every web process may write to it. A tenant's oldest uploads are evicted first.
"""

from collections.abc import Callable

import pyarrow as pa
from django.db import transaction
from django.db.models import QuerySet

from ingest.adapters.db.database import database
from ingest.models import AdHocProfile
from ingest.querier.types import UnavailableError
from ingest.saved_items import MAX_UPLOADS, MAX_UPLOADS_BYTES, UPLOAD_RETENTION_MS, AdHocUpload

_ZSTD = pa.Codec("zstd", compression_level=3)


class OrmAdHocProfiles:
    """Reads and writes :class:`ingest.models.AdHocProfile`. Methods raise UnavailableError if the database is down."""

    def __init__(self, now_ms: Callable[[], int], new_ulid: Callable[[], str]) -> None:
        self._now_ms = now_ms
        self._new_ulid = new_ulid

    def add(self, tenant: str, name: str, content: bytes) -> AdHocUpload | None:
        """Store a file, evicting older uploads as needed. Return None if the file alone exceeds the size limit."""
        packed = _ZSTD.compress(content, asbytes=True)
        if len(packed) > MAX_UPLOADS_BYTES:
            return None
        entry = AdHocUpload(f"{self._new_ulid()}-{name}", name, self._now_ms())
        with database(UnavailableError), transaction.atomic():
            AdHocProfile.objects.create(
                tenant=tenant,
                key=entry.key,
                name=name,
                uploaded_at_ms=entry.uploaded_at_ms,
                plain_bytes=len(content),
                stored_bytes=len(packed),
                content=packed,
            )
            self._evict(tenant)
        return entry

    def all(self, tenant: str) -> tuple[AdHocUpload, ...]:
        """Return a tenant's uploads, newest first."""
        with database(UnavailableError):
            rows = self._unexpired(tenant).defer("content")
            return tuple(AdHocUpload(row.key, row.name, row.uploaded_at_ms) for row in rows)

    def get(self, tenant: str, key: str) -> tuple[AdHocUpload, bytes] | None:
        """Return an upload and its content, or None if it does not exist."""
        with database(UnavailableError):
            row = self._unexpired(tenant).filter(key=key).first()
        if row is None:
            return None
        content: bytes = _ZSTD.decompress(bytes(row.content), row.plain_bytes, asbytes=True)
        return AdHocUpload(row.key, row.name, row.uploaded_at_ms), content

    def delete_expired(self) -> None:
        """Delete the expired uploads of all tenants."""
        with database(UnavailableError):
            AdHocProfile.objects.filter(uploaded_at_ms__lte=self._now_ms() - UPLOAD_RETENTION_MS).delete()

    def _unexpired(self, tenant: str) -> QuerySet:
        rows = AdHocProfile.objects.filter(tenant=tenant, uploaded_at_ms__gt=self._now_ms() - UPLOAD_RETENTION_MS)
        return rows.order_by("-uploaded_at_ms", "-key")

    def _evict(self, tenant: str) -> None:
        stored_bytes = 0
        doomed = []
        rows = self._unexpired(tenant).values_list("id", "stored_bytes")
        for position, (number, size) in enumerate(rows):
            stored_bytes += size
            if position >= MAX_UPLOADS or stored_bytes > MAX_UPLOADS_BYTES:
                doomed.append(number)
        AdHocProfile.objects.filter(id__in=doomed).delete()
