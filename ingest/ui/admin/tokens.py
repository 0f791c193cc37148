"""The admin pages for creating, renaming and revoking API tokens."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Any

from django.contrib import admin
from django.db.models import QuerySet
from django.http import HttpRequest, HttpResponse
from django.template.response import TemplateResponse
from unfold.decorators import display

from ingest.adapters.tenants.token_records import scopes_of
from ingest.application.access import change_token, create_token, revoke_token
from ingest.models import ApiToken
from ingest.text.units import counted
from ingest.ui.admin.base import EditableAdmin, actor_of, confirmation, is_confirmed
from ingest.ui.admin.filters import TenantNameFilter, TokenScopeFilter, TokenStateFilter
from ingest.ui.admin.new_tenants import NewTenantConfirmationAdmin


class ApiTokenAdmin(NewTenantConfirmationAdmin, EditableAdmin):
    """API tokens. A token is shown only when it is created. Expired and revoked tokens stay listed."""

    effect_note = "Changes take effect within seconds. Tokens are only required if access control is enabled."
    list_display = ("prefix", "name", "tenant", "scopes", "state", "expires_at", "last_used_at", "created_by")
    list_filter = (TokenStateFilter, TokenScopeFilter, TenantNameFilter)
    list_filter_submit = True
    list_per_page = 50
    search_fields = ("prefix", "name", "tenant")
    readonly_fields = ("prefix", "state", "created_at", "created_by", "revoked_at", "last_used_at")
    fieldsets = (
        (None, {"fields": ("name", "tenant", "expires_at")}),
        ("Scopes", {"fields": ("can_push", "can_query", "can_admin")}),
        ("Status", {"fields": (("prefix", "state"), ("created_at", "created_by"), "last_used_at")}),
    )
    add_fieldsets = fieldsets[:2]
    actions = ("revoke",)

    @display(description="scopes")
    def scopes(self, token: ApiToken) -> str:
        """Return the scopes, comma-separated."""
        return ", ".join(sorted(scopes_of(token)))

    @display(description="state", label={"active": "success", "expired": "warning", "revoked": "danger"})
    def state(self, token: ApiToken) -> str:
        """Return whether the token is active, expired or revoked."""
        if token.revoked_at is not None:
            return "revoked"
        is_expired = token.expires_at is not None and token.expires_at <= datetime.now(UTC)
        return "expired" if is_expired else "active"

    def get_fieldsets(self, request: HttpRequest, obj: ApiToken | None = None) -> Any:
        """Omit the status fields from the form for a new token."""
        return self.add_fieldsets if obj is None else self.fieldsets

    def get_readonly_fields(self, request: HttpRequest, obj: ApiToken | None = None) -> tuple[str, ...]:
        """Make the tenant of an existing token read-only, because clients already use the token."""
        return self.readonly_fields if obj is None else (*self.readonly_fields, "tenant")

    def has_change_permission(self, request: HttpRequest, obj: ApiToken | None = None) -> bool:
        """Revoked tokens cannot be changed."""
        return super().has_change_permission(request, obj) and (obj is None or obj.revoked_at is None)

    def has_delete_permission(self, request: HttpRequest, obj: Any = None) -> bool:
        """Tokens are revoked, not deleted."""
        return False

    def save_model(self, request: HttpRequest, obj: ApiToken, form: Any, change: bool) -> None:
        """Create a new token, or save the changes to an existing token. A new token is shown in the response."""
        if change:
            change_token(obj, actor_of(request))
            return
        self.check_tenants(request, [obj.tenant])
        obj.shown_once = create_token(obj, actor_of(request))

    def response_add(self, request: HttpRequest, obj: ApiToken, post_url_continue: str | None = None) -> HttpResponse:
        """Show the new token once, in this response. The token is not stored in a session, cookie or cache."""
        context = {
            **self.admin_site.each_context(request),
            "title": f"Token {obj.name} for {obj.tenant}",
            "opts": self.model._meta,
            "token": obj,
            "scopes": self.scopes(obj),
        }
        response = TemplateResponse(request, "ingest/admin/token_created.html", context)
        response["Cache-Control"] = "no-store"
        return response

    @admin.action(description="Revoke the selected tokens", permissions=["change"])
    def revoke(self, request: HttpRequest, queryset: QuerySet[ApiToken]) -> HttpResponse | None:
        """Revoke tokens after a confirmation."""
        tokens = list(queryset.filter(revoked_at=None))
        if not tokens:
            self.message_user(request, "The selected tokens are already revoked.")
            return None
        if not is_confirmed(request):
            consequence = "Clients that use these tokens lose access within seconds. This cannot be undone."
            title = f"Revoke {counted(len(tokens), 'token')}?"
            return confirmation(self, request, "revoke", tokens, title, consequence)
        revoked = sum(revoke_token(token, actor_of(request)) for token in tokens)
        self.message_user(request, f"Revoked {counted(revoked, 'token')}. This takes effect within seconds.")
        return None
