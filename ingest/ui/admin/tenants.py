"""The admin pages for tenants: limits, the settings history, a relabelling rule tester and a retention preview."""

from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any
from urllib.parse import urlencode

from django.conf import settings
from django.contrib import admin, messages
from django.db.models import Count, F, Field, Max, OuterRef, QuerySet, Subquery, Sum
from django.db.models.functions import Coalesce
from django.http import HttpRequest, HttpResponse, HttpResponseRedirect
from django.template.loader import render_to_string
from django.template.response import TemplateResponse
from django.urls import path, reverse
from django.utils import timezone
from django.utils.html import format_html
from unfold.decorators import action, display

from ingest.adapters.tenants.tenant_records import delete_tenant, save_tenant
from ingest.application.tenants import all_tenants
from ingest.maintenance.retention.plan import BlockState
from ingest.maintenance.retention.preview import RETENTION_LIMITS
from ingest.models import ApiToken, BlockRecord, Tenant
from ingest.profiles.tenant import DEFAULT_TENANT
from ingest.profiles.tenant_limits.limit_table import BY_COLUMN, LIMIT_TABLE, LimitKind, format_limit
from ingest.ui.admin.base import Confirmation, EditableAdmin, actor_of, question_for, require_confirmation
from ingest.ui.admin.filters import OverrideFilter
from ingest.ui.admin.limit_fields import LimitField
from ingest.ui.admin.limit_rows import MAX_CHANGES, shown_changes, shown_limits, used_share
from ingest.ui.admin.navigation import list_url
from ingest.ui.admin.new_tenants import check_tenants
from ingest.ui.admin.retention_preview import (
    PREVIEWED,
    RetentionPreviewForm,
    facts_of_defaults,
    losses_by_defaults,
    preview_limits,
)
from ingest.ui.admin.rule_tester import RuleTestForm, run_rules
from ingest.ui.admin.time_fields import local_time_ns
from ingest.wiring.tenants import get_limits
from phlareweb.common.text.units import counted, quantity

SERIES = "max_global_series_per_tenant"
#: The key in ``request.META`` of the retention preview, which is made outside the transaction because it may be slow.
_PREVIEW_KEY = "phlare.retention_preview"


def _rows_of(group: str) -> list[Any]:
    """Lay out a group of limits in rows. Numeric fields are placed two per row; each text field gets its own row."""
    infos = [info for info in LIMIT_TABLE if info.group == group]
    texts = [info.column for info in infos if info.kind is LimitKind.TEXT]
    numbers = [info.column for info in infos if info.kind is not LimitKind.TEXT]
    return [*(tuple(numbers[at : at + 2]) for at in range(0, len(numbers), 2)), *texts]


class TenantAdmin(EditableAdmin):
    """Settings of tenants. Tenants without a row use the defaults."""

    effect_note = (
        "Changes take effect within seconds. A new shard size takes effect after 30 s. Tenants that are not "
        "listed here use the default limits."
    )
    list_display = ("name", "overrides", "active_series", "active_tokens", "stored", "newest")
    list_filter = (OverrideFilter,)
    list_filter_submit = True
    list_per_page = 50
    search_fields = ("name",)
    search_help_text = "Tenant ID"
    readonly_fields = ("effective_limits", "changes")
    actions = ("reset_to_defaults",)
    actions_detail = ("try_rules", "preview_retention")
    delete_confirmation_template = "ingest/admin/tenant_delete.html"
    compressed_fields = False
    warn_unsaved_form = True
    fieldsets: tuple[Any, ...] = (
        (None, {"fields": ("name",)}),
        ("Effective limits", {"fields": ("effective_limits",)}),
        *((group, {"fields": _rows_of(group)}) for group in dict.fromkeys(info.group for info in LIMIT_TABLE)),
        (f"Last {MAX_CHANGES} changes", {"fields": ("changes",)}),
    )

    def get_fieldsets(self, request: HttpRequest, obj: Tenant | None = None) -> Any:
        """Omit the effective limits and the history from the form for a new tenant."""
        known = ("effective_limits", "changes")
        return [row for row in self.fieldsets if obj is not None or not set(row[1]["fields"]) & set(known)]

    def get_readonly_fields(self, request: HttpRequest, obj: Tenant | None = None) -> tuple[str, ...]:
        """The name cannot be changed, because the data would stay under the old name and lose its settings."""
        return self.readonly_fields if obj is None else (*self.readonly_fields, "name")

    def get_urls(self) -> list[Any]:
        """Add a URL that finds a tenant by its tenant ID, because other pages do not know the row's primary key."""
        by_name = self.admin_site.admin_view(self.form_of)
        return [path("of/<str:name>/", by_name, name="ingest_tenant_of"), *super().get_urls()]

    def changelist_view(self, request: HttpRequest, extra_context: dict[str, Any] | None = None) -> HttpResponse:
        """Also offer the tenants that have no row, because none of their settings has been changed."""
        names = all_tenants() if settings.INGEST.multitenancy_enabled else {DEFAULT_TENANT}
        unlisted = sorted({*names} - {*Tenant.objects.values_list("name", flat=True)})
        response: HttpResponse = super().changelist_view(request, {**(extra_context or {}), "unlisted": unlisted})
        return response

    def form_of(self, request: HttpRequest, name: str) -> HttpResponseRedirect:
        """Redirect to a tenant's change form. If the tenant has no database row, redirect to a prefilled add form."""
        tenant = Tenant.objects.filter(name=name).first()
        if tenant is None:
            return HttpResponseRedirect(f"{reverse('admin:ingest_tenant_add')}?{urlencode({'name': name})}")
        return HttpResponseRedirect(reverse("admin:ingest_tenant_change", args=[tenant.pk]))

    def get_queryset(self, request: HttpRequest) -> QuerySet[Tenant]:
        """Return the tenants, annotated with their stored bytes, newest profile time and number of tokens."""
        rows = BlockRecord.objects.filter(tenant=OuterRef("name")).exclude(state=BlockState.GONE)
        blocks = rows.order_by().values("tenant")
        tokens = ApiToken.objects.filter(tenant=OuterRef("name"), revoked_at=None).order_by().values("tenant")
        return (
            super()
            .get_queryset(request)
            .annotate(
                stored_bytes=Coalesce(Subquery(blocks.annotate(found=Sum("size_bytes")).values("found")), 0),
                newest_ns=Subquery(blocks.annotate(found=Max("max_time_ns")).values("found")),
                tokens=Coalesce(Subquery(tokens.annotate(found=Count("id")).values("found")), 0),
            )
        )

    @display(description="overrides")
    def overrides(self, tenant: Tenant) -> str:
        """Return the limits that differ from the defaults."""
        own = tenant.own_limits()
        shown = [
            f"{info.column}={' '.join(format_limit(info, own[info.name]).split())[:40]}"
            for info in LIMIT_TABLE
            if info.name in own
        ]
        return ", ".join(shown) or "none"

    @display(description="active series")
    def active_series(self, tenant: Tenant) -> str:
        """Return the number of active series and its limit."""
        used, limit = _used_of(tenant.name).get(SERIES), get_limits(tenant.name).max_global_series_per_tenant
        return "not tracked" if used is None else used_share(used, limit)

    @display(description="active tokens", ordering="tokens")
    def active_tokens(self, tenant: Any) -> str:
        """Return the number of tokens that are not revoked, with a link to the token list."""
        return format_html('<a href="{}?tenant={}">{}</a>', list_url("ingest.apitoken"), tenant.name, tenant.tokens)

    @display(description="stored", ordering="stored_bytes")
    def stored(self, tenant: Any) -> str:
        """Return the total size of the blocks, with a link to the block list."""
        size = quantity(tenant.stored_bytes, "bytes")
        return format_html('<a href="{}?tenant={}">{}</a>', list_url("ingest.blockrecord"), tenant.name, size)

    @display(description="newest profile", ordering=F("newest_ns").asc(nulls_first=True))
    def newest(self, tenant: Any) -> str:
        """Return the timestamp of the newest profile in the tenant's blocks."""
        return "" if tenant.newest_ns is None else local_time_ns(tenant.newest_ns)

    @display(description="")
    def effective_limits(self, tenant: Tenant) -> str:
        """Return a table of all limits: default, override, effective value, usage."""
        rows = shown_limits(tenant, datetime.now(UTC), get_limits(tenant.name), _used_of(tenant.name))
        context = {"rows": rows, "time_zone": timezone.get_current_timezone_name()}
        return render_to_string("ingest/admin/limits_table.html", context)

    @display(description="")
    def changes(self, tenant: Tenant) -> str:
        """Return a table of the latest changes, with a link to the full history."""
        all_url = f"{list_url('ingest.tenantchange')}?tenant={tenant.name}"
        return render_to_string(
            "ingest/admin/changes_table.html", {"changes": shown_changes(tenant.name), "all_url": all_url}
        )

    def formfield_for_dbfield(self, db_field: Field, request: HttpRequest, **kwargs: Any) -> Any:
        """Accept sizes and durations with units."""
        info = BY_COLUMN.get(db_field.name)
        if info is None:
            return super().formfield_for_dbfield(db_field, request, **kwargs)
        return LimitField(info, info.value_in(settings.LIMITS))

    def save_model(self, request: HttpRequest, obj: Tenant, form: Any, change: bool) -> None:
        """Save the tenant and record the change in the settings history. Retention that deletes blocks is confirmed."""
        if not change:
            check_tenants(request, [obj.name])
        if _changes_retention(form):
            require_confirmation(request, "retention", lambda: _retention_question(request, obj))
        _save(request, obj)

    def save_related(self, request: HttpRequest, form: Any, formsets: Any, change: bool) -> None:
        """If a retention setting changed, show which blocks will be deleted as a result."""
        super().save_related(request, form, formsets, change)
        if _changes_retention(form):
            preview = request.META[_PREVIEW_KEY]
            level = messages.WARNING if preview.deletes_something else messages.INFO
            self.message_user(request, f"{preview.title}. {' '.join(preview.sentences)}", level)

    def delete_model(self, request: HttpRequest, obj: Tenant) -> None:
        """Reset the tenant to the defaults."""
        _delete(request, obj)

    def delete_queryset(self, request: HttpRequest, queryset: QuerySet[Tenant]) -> None:
        """Reset the tenants to the defaults."""
        for tenant in queryset:
            _delete(request, tenant)

    def get_deleted_objects(self, objs: Any, request: HttpRequest) -> Any:
        """List on the confirmation pages what the default retention settings would delete."""
        listed, *others = super().get_deleted_objects(objs, request)
        return [*listed, *(losses_by_defaults(objs) or ["No profiles are deleted."])], *others

    def deletion_facts(self, rows: Sequence[Tenant]) -> object:
        """Return how much the default retention settings would delete."""
        return facts_of_defaults(rows)

    @admin.action(description="Reset selected tenants to default limits", permissions=["change"])
    def reset_to_defaults(self, request: HttpRequest, queryset: QuerySet[Tenant]) -> HttpResponse | None:
        """Remove all overrides after a confirmation."""
        tenants = [tenant for tenant in queryset if tenant.own_limits()]
        if not tenants:
            self.message_user(request, "The selected tenants already use the default limits.")
            return None
        consequence = (
            "This removes all limits and relabelling rules of these tenants. The defaults take effect within "
            "seconds, the default shard size after 30 s. The history keeps the previous values."
        )
        needed = Confirmation(
            f"Reset {counted(len(tenants), 'tenant')} to the default limits?",
            consequence,
            [*(losses_by_defaults(tenants) or ["No profiles are deleted."]), *map(str, tenants)],
            facts=([(tenant.name, tenant.own_limits()) for tenant in tenants], facts_of_defaults(tenants)),
        )
        if (question := question_for(self, request, "reset_to_defaults", tenants, needed)) is not None:
            return question
        for tenant in tenants:
            for info in LIMIT_TABLE:
                setattr(tenant, info.column, None)
            _save(request, tenant)
        self.message_user(request, f"Reset to default limits: {', '.join(tenant.name for tenant in tenants)}")
        return None

    @action(description="Test relabelling rules", url_path="try-rules", permissions=["view"])
    def try_rules(self, request: HttpRequest, object_id: str) -> HttpResponse:
        """Show the effect of each rule on a series, without saving anything."""
        tenant = self.get_object(request, object_id)
        if tenant is None:
            return self._get_obj_does_not_exist_redirect(request, self.opts, object_id)
        is_post = request.method == "POST"
        form = RuleTestForm(request.POST) if is_post else RuleTestForm(initial=_rules_of(tenant))
        context = {
            **self.admin_site.each_context(request),
            "title": f"Test relabelling rules for {tenant.name}",
            "opts": self.model._meta,
            "original": tenant,
            "form": form,
            "result": run_rules(form) if is_post and form.is_valid() else None,
        }
        return TemplateResponse(request, "ingest/admin/rule_tester.html", context)

    @action(description="Preview retention", url_path="preview-retention", permissions=["view"])
    def preview_retention(self, request: HttpRequest, object_id: str) -> HttpResponse:
        """Preview retention settings without saving them: show which blocks they would delete, and when."""
        tenant = self.get_object(request, object_id)
        if tenant is None:
            return self._get_obj_does_not_exist_redirect(request, self.opts, object_id)
        is_post = request.method == "POST"
        current = {name: getattr(tenant, info.column) for name, info in PREVIEWED.items()}
        form = (
            RetentionPreviewForm(request.POST, tenant=tenant.name)
            if is_post
            else RetentionPreviewForm(initial=current, tenant=tenant.name)
        )
        context = {
            **self.admin_site.each_context(request),
            "title": f"Preview retention for {tenant.name}",
            "opts": self.model._meta,
            "original": tenant,
            "form": form,
            "preview": preview_limits(tenant.name, form.cleaned_data["limits"])
            if is_post and form.is_valid()
            else None,
        }
        return TemplateResponse(request, "ingest/admin/retention_preview.html", context)


def _retention_question(request: HttpRequest, tenant: Tenant) -> Confirmation | None:
    preview = request.META[_PREVIEW_KEY] = preview_limits(tenant.name, replace(settings.LIMITS, **tenant.own_limits()))
    if not preview.deletes_something:
        return None
    consequence = f"With a retention period of {preview.period}:"
    question = f"Delete the expired data of {tenant.name}?"
    return Confirmation(question, consequence, preview.sentences, facts=preview.facts)


def _changes_retention(form: Any) -> bool:
    return any(info.column in form.changed_data for info in RETENTION_LIMITS)


def _rules_of(tenant: Tenant) -> dict[str, str]:
    """Return the tenant's current rules, as initial values for the rule tester."""
    limits, own = settings.LIMITS, tenant.own_limits()
    names = (
        "ingestion_relabeling_rules",
        "ingestion_relabeling_default_rules_position",
        "sample_type_relabeling_rules",
    )
    rules, position, sample_type_rules = (str(own.get(name, getattr(limits, name))) for name in names)
    return {"rules": rules, "position": position, "sample_type_rules": sample_type_rules}


def _used_of(tenant: str) -> dict[str, int]:
    from ingest.ui.admin.current_usage import used_of

    return used_of(tenant)


def _save(request: HttpRequest, tenant: Tenant) -> None:
    actor = actor_of(request)
    save_tenant(tenant, actor.name, actor.source)


def _delete(request: HttpRequest, tenant: Tenant) -> None:
    actor = actor_of(request)
    delete_tenant(tenant, actor.name, actor.source)
