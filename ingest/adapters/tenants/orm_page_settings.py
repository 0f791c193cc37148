"""Stores a bounded number of UI settings per tenant in the database. The latest change wins."""

from django.db import IntegrityError, transaction

from ingest.adapters.db.database import database
from ingest.models import PageSetting
from ingest.querier.types import UnavailableError
from ingest.saved_items import MAX_SETTINGS, SaveResult, Setting

#: Maximum number of attempts at a write that conflicts with a concurrent insert of the same name.
_ATTEMPTS = 3


class OrmPageSettings:
    """Reads and writes :class:`ingest.models.PageSetting`. Methods raise UnavailableError if the database is down."""

    def all(self, tenant: str) -> tuple[Setting, ...]:
        """Return the settings of a tenant, sorted by name."""
        with database(UnavailableError):
            rows = PageSetting.objects.filter(tenant=tenant).order_by("name")
            return tuple(Setting(row.name, row.value, row.modified_at_ms) for row in rows)

    def put(self, tenant: str, setting: Setting) -> SaveResult:
        """Store a setting, unless the stored value has a later modification time.

        If the times are equal, the new value wins.
        """
        with database(UnavailableError):
            for _ in range(_ATTEMPTS - 1):
                try:
                    return self._put(tenant, setting)
                except IntegrityError:
                    continue  # another process stored the same name in between
            return self._put(tenant, setting)

    def remove(self, tenant: str, name: str) -> None:
        """Delete a setting if it exists."""
        with database(UnavailableError):
            PageSetting.objects.filter(tenant=tenant, name=name).delete()

    def _put(self, tenant: str, setting: Setting) -> SaveResult:
        with transaction.atomic():
            same = PageSetting.objects.filter(tenant=tenant, name=setting.name)
            if same.filter(modified_at_ms__lte=setting.modified_at_ms).update(
                value=setting.value, modified_at_ms=setting.modified_at_ms
            ):
                return SaveResult.DONE
            if same.exists():
                return SaveResult.OLDER
            if PageSetting.objects.filter(tenant=tenant).count() >= MAX_SETTINGS:
                return SaveResult.FULL
            PageSetting.objects.create(
                tenant=tenant, name=setting.name, value=setting.value, modified_at_ms=setting.modified_at_ms
            )
            return SaveResult.DONE
