"""Stores ad-hoc profile uploads in the database, bounded in size, number and age.

The bucket is not used, because not every web process may write to it.
"""

from collections.abc import Callable

import pyarrow as pa
from django.db import transaction
from django.db.models import QuerySet

from ingest.adapters.db.database import database
from ingest.models import AdHocProfile
from ingest.querier.types import UnavailableError
from ingest.saved_items import UPLOAD_RETENTION_MS, AdHocUpload, StoredUpload, Uploader, uploads_to_evict

_ZSTD = pa.Codec("zstd", compression_level=3)


class OrmAdHocProfiles:
    """Reads and writes :class:`ingest.models.AdHocProfile`. Methods raise UnavailableError if the database is down."""

    def __init__(self, now_ms: Callable[[], int], new_ulid: Callable[[], str]) -> None:
        self._now_ms = now_ms
        self._new_ulid = new_ulid

    def add(self, tenant: str, name: str, content: bytes, uploader: Uploader) -> AdHocUpload | None:
        """Store a file, evicting older uploads as needed. Return None if no room can be made for it."""
        packed = _ZSTD.compress(content, asbytes=True)
        entry = AdHocUpload(f"{self._new_ulid()}-{name}", name, self._now_ms())
        with database(UnavailableError), transaction.atomic():
            rows = self._unexpired(tenant).reverse().values_list("id", "uploader", "stored_bytes")
            if (evicted := uploads_to_evict([StoredUpload(*row) for row in rows], uploader, len(packed))) is None:
                return None
            AdHocProfile.objects.filter(id__in=evicted).delete()
            AdHocProfile.objects.create(
                tenant=tenant,
                key=entry.key,
                name=name,
                uploaded_at_ms=entry.uploaded_at_ms,
                uploader=uploader.name,
                plain_bytes=len(content),
                stored_bytes=len(packed),
                content=packed,
            )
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
