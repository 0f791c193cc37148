"""List filters for the admin. The tenant filter is a text field because there can be thousands of tenants."""

from collections.abc import Sequence
from enum import Enum
from typing import Any

from django.contrib.admin import ModelAdmin
from django.db.models import Q, QuerySet
from django.db.models.functions import Now
from django.http import HttpRequest
from unfold.contrib.filters.admin import DropdownFilter, TextFilter

from ingest.access.types import AccessAction
from ingest.adapters.db.orm_audit import BEGUN, REJECTED
from ingest.maintenance.retention.plan import BlockState
from ingest.operations.types import ActionOutcome, RingAction
from ingest.profiles.tenant_limits.limit_table import LIMIT_TABLE

Choices = Sequence[tuple[str, str]]

#: Names of the lifecycle states of a block.
STATE_TITLES = {
    BlockState.KEPT: "Stored",
    BlockState.MARKED: "Marked for deletion",
    BlockState.DELETING: "Deleting",
    BlockState.GONE: "Deleted",
    BlockState.SUPERSEDED: "Merged into others",
    BlockState.PENDING: "Being uploaded",
}


class _ExactTextFilter(TextFilter):
    """Filters on an exact match between the entered text and the field ``parameter_name``."""

    def queryset(self, request: HttpRequest, queryset: QuerySet) -> QuerySet:
        """Apply the filter if any text was entered."""
        value = self.value()
        return queryset.filter(**{self.parameter_name: value.strip()}) if value and value.strip() else queryset


class TenantNameFilter(_ExactTextFilter):
    """Filters by tenant."""

    title, parameter_name = "tenant", "tenant"


class OwnerFilter(_ExactTextFilter):
    """Filters blocks by the ingester that wrote them."""

    title, parameter_name = "ingester", "owner"


class ActorFilter(_ExactTextFilter):
    """Filters audit log entries by user or credential type."""

    title, parameter_name = "user", "actor"


class _ChoiceFilter(DropdownFilter):
    """Filters on an exact match between the selected value and the field ``parameter_name``."""

    def queryset(self, request: HttpRequest, queryset: QuerySet) -> QuerySet:
        """Apply the filter if a value is selected."""
        return queryset.filter(**{self.parameter_name: self.value()}) if self.value() else queryset


class AuditActionFilter(_ChoiceFilter):
    """Filters audit log entries by action."""

    title, parameter_name = "action", "action"

    def lookups(self, request: HttpRequest, model_admin: ModelAdmin) -> Choices:
        return _values([*RingAction, *AccessAction])


class AuditOutcomeFilter(_ChoiceFilter):
    """Filters audit log entries by result."""

    title, parameter_name = "result", "outcome"

    def lookups(self, request: HttpRequest, model_admin: ModelAdmin) -> Choices:
        return [(BEGUN, BEGUN), *_values(list(ActionOutcome)), (REJECTED, REJECTED)]


class BlockStateFilter(_ChoiceFilter):
    """Filters blocks by lifecycle state."""

    title, parameter_name = "state", "state"

    def lookups(self, request: HttpRequest, model_admin: ModelAdmin) -> Choices:
        return [(state.value, STATE_TITLES[state]) for state in BlockState]


class SettingFilter(_ChoiceFilter):
    """Filters the settings history by setting."""

    title, parameter_name = "setting", "setting"

    def lookups(self, request: HttpRequest, model_admin: ModelAdmin) -> Choices:
        return _SETTINGS


class OverrideFilter(DropdownFilter):
    """Filters tenants by the limits that they override."""

    title, parameter_name = "override", "own"

    def lookups(self, request: HttpRequest, model_admin: ModelAdmin) -> Choices:
        """Return one choice per limit, plus "any" and "none"."""
        return [("any", "Any limit"), ("none", "No overrides"), *_SETTINGS]

    def queryset(self, request: HttpRequest, queryset: QuerySet) -> QuerySet:
        """Return the tenants that match the selected choice."""
        chosen = self.value()
        columns = [name for name, _ in _SETTINGS]
        if chosen in ("any", "none"):
            nothing = Q(**{f"{column}__isnull": True for column in columns})
            return queryset.filter(nothing) if chosen == "none" else queryset.exclude(nothing)
        return queryset.filter(**{f"{chosen}__isnull": False}) if chosen in columns else queryset


class TokenStateFilter(DropdownFilter):
    """Filters tokens by state."""

    title, parameter_name = "state", "state"

    def lookups(self, request: HttpRequest, model_admin: ModelAdmin) -> Choices:
        """Return the token states, plus a choice for active tokens that were never used."""
        return [("works", "Active"), ("expired", "Expired"), ("revoked", "Revoked"), ("unused", "Active, never used")]

    def queryset(self, request: HttpRequest, queryset: QuerySet) -> QuerySet:
        """Return the tokens in the selected state."""
        is_active = Q(revoked_at=None) & (Q(expires_at=None) | Q(expires_at__gt=Now()))
        match self.value():
            case "works":
                return queryset.filter(is_active)
            case "unused":
                return queryset.filter(is_active, last_used_at=None)
            case "expired":
                return queryset.filter(revoked_at=None, expires_at__lte=Now())
            case "revoked":
                return queryset.exclude(revoked_at=None)
        return queryset


class TokenScopeFilter(DropdownFilter):
    """Filters tokens by scope."""

    title, parameter_name = "scope", "scope"

    def lookups(self, request: HttpRequest, model_admin: ModelAdmin) -> Choices:
        return [("can_push", "push"), ("can_query", "query"), ("can_admin", "admin")]

    def queryset(self, request: HttpRequest, queryset: QuerySet) -> QuerySet:
        """Return the tokens with the selected scope."""
        chosen = self.value()
        is_known = chosen in ("can_push", "can_query", "can_admin")
        return queryset.filter(**{chosen: True}) if is_known else queryset


_SETTINGS: Choices = tuple((info.column, info.title) for info in LIMIT_TABLE)


def _values(members: Sequence[Enum]) -> list[tuple[str, str]]:
    found: list[Any] = [member.value for member in members]
    return [(value, value) for value in dict.fromkeys(found)]
