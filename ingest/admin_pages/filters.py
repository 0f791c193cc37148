"""Filters of the admin lists. Tenants are text fields, not menus, because there can be thousands."""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum
from typing import Any

from django.contrib.admin import ModelAdmin
from django.db.models import Q, QuerySet
from django.db.models.functions import Now
from django.http import HttpRequest
from unfold.contrib.filters.admin import DropdownFilter, TextFilter

from ingest.access.types import AccessAction
from ingest.adapters.db.orm_audit import BEGUN, REFUSED
from ingest.administration.types import ActionOutcome, RingAction
from ingest.profiles.tenant_limits.limit_table import LIMIT_TABLE
from ingest.retention.plan import BlockState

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
    """Rows whose field of the same name equals the text."""

    def queryset(self, request: HttpRequest, queryset: QuerySet) -> QuerySet:
        """Return the rows."""
        value = self.value()
        return queryset.filter(**{self.parameter_name: value.strip()}) if value and value.strip() else queryset


class TenantNameFilter(_ExactTextFilter):
    """Rows of one tenant."""

    title, parameter_name = "tenant", "tenant"


class OwnerFilter(_ExactTextFilter):
    """Blocks that one ingester wrote."""

    title, parameter_name = "ingester", "owner"


class ActorFilter(_ExactTextFilter):
    """Actions of one user or kind of credentials."""

    title, parameter_name = "user", "actor"


class _ChoiceFilter(DropdownFilter):
    """Rows whose field of the same name equals the selected value."""

    def queryset(self, request: HttpRequest, queryset: QuerySet) -> QuerySet:
        """Return the rows."""
        return queryset.filter(**{self.parameter_name: self.value()}) if self.value() else queryset


class AuditActionFilter(_ChoiceFilter):
    """Audit log entries of one action."""

    title, parameter_name = "action", "action"

    def lookups(self, request: HttpRequest, model_admin: ModelAdmin) -> Choices:
        """Return all actions."""
        return _values([*RingAction, *AccessAction])


class AuditOutcomeFilter(_ChoiceFilter):
    """Audit log entries with one result."""

    title, parameter_name = "result", "outcome"

    def lookups(self, request: HttpRequest, model_admin: ModelAdmin) -> Choices:
        """Return all results."""
        return [(BEGUN, BEGUN), *_values(list(ActionOutcome)), (REFUSED, REFUSED)]


class BlockStateFilter(_ChoiceFilter):
    """Blocks by lifecycle state."""

    title, parameter_name = "state", "state"

    def lookups(self, request: HttpRequest, model_admin: ModelAdmin) -> Choices:
        """Return the states."""
        return [(state.value, STATE_TITLES[state]) for state in BlockState]


class SettingFilter(_ChoiceFilter):
    """Changes of one setting."""

    title, parameter_name = "setting", "setting"

    def lookups(self, request: HttpRequest, model_admin: ModelAdmin) -> Choices:
        """Return every setting."""
        return _SETTINGS


class OverrideFilter(DropdownFilter):
    """Tenants that override a limit."""

    title, parameter_name = "override", "own"

    def lookups(self, request: HttpRequest, model_admin: ModelAdmin) -> Choices:
        """Return all limits, and entries for any and none."""
        return [("any", "Any limit"), ("none", "No overrides"), *_SETTINGS]

    def queryset(self, request: HttpRequest, queryset: QuerySet) -> QuerySet:
        """Return the rows."""
        chosen = self.value()
        columns = [name for name, _ in _SETTINGS]
        if chosen in ("any", "none"):
            nothing = Q(**{f"{column}__isnull": True for column in columns})
            return queryset.filter(nothing) if chosen == "none" else queryset.exclude(nothing)
        return queryset.filter(**{f"{chosen}__isnull": False}) if chosen in columns else queryset


class TokenStateFilter(DropdownFilter):
    """Tokens by state."""

    title, parameter_name = "state", "state"

    def lookups(self, request: HttpRequest, model_admin: ModelAdmin) -> Choices:
        """Return the states, and active tokens that were never used."""
        return [("works", "Active"), ("expired", "Expired"), ("revoked", "Revoked"), ("unused", "Active, never used")]

    def queryset(self, request: HttpRequest, queryset: QuerySet) -> QuerySet:
        """Return the rows."""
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
    """Tokens by scope."""

    title, parameter_name = "scope", "scope"

    def lookups(self, request: HttpRequest, model_admin: ModelAdmin) -> Choices:
        """Return the scopes."""
        return [("can_push", "push"), ("can_query", "query"), ("can_admin", "admin")]

    def queryset(self, request: HttpRequest, queryset: QuerySet) -> QuerySet:
        """Return the rows."""
        chosen = self.value()
        is_known = chosen in ("can_push", "can_query", "can_admin")
        return queryset.filter(**{chosen: True}) if is_known else queryset


_SETTINGS: Choices = tuple((info.column, info.title) for info in LIMIT_TABLE)


def _values(members: Sequence[Enum]) -> list[tuple[str, str]]:
    found: list[Any] = [member.value for member in members]
    return [(value, value) for value in dict.fromkeys(found)]
