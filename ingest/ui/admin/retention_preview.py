"""Preview of a retention period: which blocks of a tenant it would delete, and when."""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import Any

from django import forms
from django.conf import settings
from django.utils.timezone import get_current_timezone

from ingest.adapters.catalogue.retention_preview import limits_in_force
from ingest.application.retention import retention_effect
from ingest.maintenance.retention.preview import PERIOD, ROLLUP_PERIOD, RULES
from ingest.models import Tenant, limit_value
from ingest.profiles.limits import Limits
from ingest.profiles.tenant_limits.limit_rules import retention_contradiction
from ingest.profiles.tenant_limits.limit_table import format_limit
from ingest.ui.admin.limit_fields import LimitField

#: The settings in the preview's form, by field name.
PREVIEWED = {"period": PERIOD, "rules": RULES, "rollup_period": ROLLUP_PERIOD}


@dataclass(frozen=True, slots=True)
class FormattedPreview:
    """The effect of a retention period, formatted for display."""

    period: str
    title: str
    sentences: tuple[str, ...]
    deletes_something: bool
    facts: object  #: changes if more or less would be deleted, but not with the time alone


class RetentionPreviewForm(forms.Form):
    """The retention settings to preview. Empty fields mean the defaults."""

    def __init__(self, *args: object, tenant: str, **kwargs: object) -> None:
        super().__init__(*args, **kwargs)
        self._tenant = tenant
        for name, info in PREVIEWED.items():
            self.fields[name] = LimitField(info, info.value_in(settings.LIMITS))

    def clean(self) -> dict[str, Any]:
        """Validate the values as the tenant form does, and add the resulting limits to the cleaned data."""
        found: dict[str, Any] = super().clean() or {}
        if not self.errors:
            own = {info.name: limit_value(found[name]) for name, info in PREVIEWED.items()}
            tried: dict[str, Any] = {name: value for name, value in own.items() if value is not None}
            defaults = {info.name: info.value_in(settings.LIMITS) for info in PREVIEWED.values()}
            found["limits"] = replace(limits_in_force(self._tenant), **{**defaults, **tried})
            wrong = retention_contradiction(found["limits"], round(settings.INGEST.held_seconds * 1e9))
            if wrong is not None:
                self.add_error("period", wrong)
        return found


def preview_limits(tenant: str, limits: Limits) -> FormattedPreview:
    """Return the effect of the retention settings on a tenant's blocks. Raises ``django.db.DatabaseError``."""
    effect = retention_effect(tenant, limits, get_current_timezone())
    period_ns = limits.compactor_blocks_retention_period_ns
    period = format_limit(PERIOD, period_ns) if period_ns else "0 (keep indefinitely)"
    if limits.compactor_retention_rules:
        period += " and these rules"
    title = "Profiles will be deleted" if effect.has_other_expired else "No blocks will be deleted"
    return FormattedPreview(
        period=period,
        title="Blocks will be deleted" if effect.deleted_blocks else title,
        sentences=effect.sentences,
        deletes_something=effect.deletes_something,
        facts=(effect.deleted_blocks, effect.has_other_expired),
    )


def losses_by_defaults(tenants: Iterable[Tenant]) -> list[str]:
    """Describe what the default retention would delete of these tenants. Raises ``django.db.DatabaseError``."""
    found = ((tenant, preview_limits(tenant.name, settings.LIMITS)) for tenant in tenants)
    return [
        f"{tenant.name} gets the default retention period of {preview.period}. {' '.join(preview.sentences)}"
        for tenant, preview in found
        if preview.deletes_something
    ]


def facts_of_defaults(tenants: Iterable[Tenant]) -> list[object]:
    """Return the facts behind :func:`losses_by_defaults`. Raises ``django.db.DatabaseError``."""
    return [preview_limits(tenant.name, settings.LIMITS).facts for tenant in tenants]
