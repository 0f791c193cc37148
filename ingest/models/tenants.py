"""Per-tenant overrides of the default settings, and their history."""

from dataclasses import replace
from datetime import timedelta
from typing import Any, cast

from django.conf import settings
from django.core.exceptions import ValidationError
from django.db import models

from ingest.profiles.reasons import Rejection
from ingest.profiles.tenant import MAX_TENANT_BYTES, validate_tenant
from ingest.profiles.tenant_limits.limit_rules import contradictions, retention_contradiction
from ingest.profiles.tenant_limits.limit_table import LIMIT_TABLE, LimitInfo, LimitKind, limit_error


def is_tenant_id(text: str) -> None:
    """Raise ValidationError unless ``text`` is a valid tenant ID."""
    found = validate_tenant(text)
    if isinstance(found, Rejection):
        raise ValidationError(found.message)
    if found != text:
        raise ValidationError("A tenant ID must not contain a colon.")


def is_shard_size(size: int) -> None:
    """Raise ValidationError for a shard that is smaller than the replication factor."""
    factor = settings.RING.replication_factor
    if 0 < size < factor:
        raise ValidationError(
            f"The shard size {size} is smaller than the replication factor. Use at least {factor}, or 0 for all "
            "ingesters."
        )


class Tenant(models.Model):
    """The settings of one tenant that override the defaults.

    The model has one column for each limit in :data:`ingest.profiles.tenant_limits.limit_table.LIMIT_TABLE`. These
    columns are added below; null means the default. Change rows through :mod:`ingest.adapters.tenants.tenant_records`,
    which writes the history that all processes poll.
    """

    name = models.CharField(
        "tenant",
        max_length=MAX_TENANT_BYTES,
        unique=True,
        validators=[is_tenant_id],
        help_text="Value of the X-Scope-OrgID header of requests. Use anonymous if multi-tenancy is disabled.",
    )

    class Meta:
        ordering = ["name"]

    def __str__(self) -> str:
        return self.name

    def own_limits(self) -> dict[str, int | str]:
        """Return the tenant's overrides, keyed by ``Limits`` field name and in the field's unit."""
        values = {info.name: limit_value(getattr(self, info.column)) for info in LIMIT_TABLE}
        return {name: value for name, value in values.items() if value is not None}

    def clean(self) -> None:
        """Reject values that are out of bounds or contradict the tenant's other effective limits."""
        own = self.own_limits()
        wrong = {
            info.column: message
            for info in LIMIT_TABLE
            if info.name in own and (message := limit_error(info, own[info.name])) is not None
        }
        if wrong:
            raise ValidationError(wrong)
        is_shard_size(int(own.get("ingestion_tenant_shard_size", 0)))
        in_force = replace(settings.LIMITS, **own)
        too_short = retention_contradiction(in_force, round(settings.INGEST.held_seconds * 1e9))
        together = [*contradictions(in_force), *([too_short] if too_short is not None else [])]
        if together:
            raise ValidationError(together)


def limit_value(column_value: Any) -> int | str | None:
    """Convert a column value to the unit of its ``Limits`` field."""
    if isinstance(column_value, timedelta):
        return column_value // timedelta(microseconds=1) * 1000
    return None if column_value is None else cast(int | str, column_value)


def column_value(info: LimitInfo, value: int | str | None) -> Any:
    """Convert a ``Limits`` field value to its column type."""
    if info.kind is LimitKind.DURATION and value is not None:
        return timedelta(microseconds=int(value) // 1000)
    return value


# Bounds and help texts are not part of the columns, so that they can change without a migration.
_COLUMN_KINDS: dict[LimitKind, type[models.Field]] = {
    LimitKind.COUNT: models.PositiveIntegerField,
    LimitKind.BYTES: models.PositiveBigIntegerField,
    LimitKind.DURATION: models.DurationField,
    LimitKind.TEXT: models.TextField,
}
for _info in LIMIT_TABLE:
    Tenant.add_to_class(_info.column, _COLUMN_KINDS[_info.kind](null=True, blank=True))


class TenantChange(models.Model):
    """One change of one setting. The table is append-only; the newest row per tenant and setting is the current value.

    Times come from the database clock, so clock skew between processes does not matter.
    """

    tenant = models.CharField(
        max_length=MAX_TENANT_BYTES,
        blank=True,
        help_text="Tenant whose setting was changed. Empty if the default for all tenants was changed.",
    )
    setting = models.CharField(max_length=64, help_text="Column name in the tenant table.")
    value = models.BigIntegerField(
        null=True,
        help_text=(
            "New value of the setting, with durations in nanoseconds. Empty if the setting was reset to the "
            "default for all tenants."
        ),
    )
    text = models.TextField(null=True, help_text="New value of a text setting.")
    changed_at = models.DateTimeField("changed at")
    effective_at = models.DateTimeField(
        "effective at",
        help_text="When the new value takes effect for writes. Other operations use the new value immediately.",
    )
    changed_by = models.CharField("changed by", max_length=255)

    class Meta:
        indexes = [models.Index(fields=["tenant", "setting", "id"], name="change_by_tenant")]
        ordering = ["-id"]
        verbose_name = "settings change"

    def __str__(self) -> str:
        return f"{self.setting} of {self.tenant or 'all tenants'}"
