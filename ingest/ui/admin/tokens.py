"""The admin pages for creating, renaming and revoking API tokens."""

import secrets
from datetime import UTC, datetime
from typing import Any

from django.contrib import admin
from django.contrib.auth import get_user_model
from django.db.models import QuerySet
from django.http import HttpRequest, HttpResponse
from django.template.response import TemplateResponse
from unfold.decorators import display

from ingest.adapters.tenants.token_owners import lost_scopes, owner_names, suspended_of
from ingest.adapters.tenants.token_records import scopes_of
from ingest.application.access import change_token, create_token_once, revoke_token, take_over_token
from ingest.models import ApiToken
from ingest.ui.admin.base import Confirmation, EditableAdmin, actor_of, question_for
from ingest.ui.admin.filters import TenantNameFilter, TokenScopeFilter, TokenStateFilter
from ingest.ui.admin.new_tenants import check_tenants
from phlareweb.common.text.units import counted


class ApiTokenAdmin(EditableAdmin):
    """API tokens. A token is shown only when it is created. Expired and revoked tokens stay listed."""

    effect_note = "Changes take effect within seconds. Tokens are only required if access control is enabled."
    list_display = ("prefix", "name", "tenant", "working_scopes", "state", "expires_at", "last_used_at", "created_by")
    list_filter = (TokenStateFilter, TokenScopeFilter, TenantNameFilter)
    list_filter_submit = True
    list_per_page = 50
    search_fields = ("prefix", "name", "tenant")
    readonly_fields = ("prefix", "state", "created_at", "created_by", "owner", "revoked_at", "last_used_at")
    fieldsets = (
        (None, {"fields": ("name", "tenant", "expires_at")}),
        ("Scopes", {"fields": ("can_push", "can_query", "can_admin")}),
        ("Status", {"fields": (("prefix", "state"), ("created_at", "created_by"), ("owner", "last_used_at"))}),
    )
    add_fieldsets = fieldsets[:2]
    actions = ("revoke", "take_over")

    def get_changelist_instance(self, request: HttpRequest) -> Any:
        """Find the suspended scopes of the listed tokens, with one query."""
        listing, lost = super().get_changelist_instance(request), lost_scopes()
        for token in listing.result_list:
            token.suspended = suspended_of(lost, token)
        return listing

    @display(description="scopes")
    def working_scopes(self, token: Any) -> str:
        """Return the scopes, comma-separated, and mark the suspended ones."""
        scopes = sorted(scopes_of(token))
        return ", ".join(f"{scope} (suspended)" if scope in token.suspended else scope for scope in scopes)

    @display(description="owner")
    def owner(self, token: ApiToken) -> str:
        """Return the user whose rights limit the token."""
        return "the operator" if token.owner_id is None else owner_names().get(token.owner_id, "a deleted user")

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

    def render_change_form(self, request: HttpRequest, context: dict[str, Any], *args: Any, **options: Any) -> Any:
        """Add the random value that identifies a submission of this form."""
        return super().render_change_form(request, {**context, "submission": secrets.token_urlsafe()}, *args, **options)

    def save_model(self, request: HttpRequest, obj: ApiToken, form: Any, change: bool) -> None:
        """Create a new token, or save the changes to an existing token. A new token is shown in the response."""
        if change:
            change_token(obj, actor_of(request))
            return
        check_tenants(request, [obj.tenant])
        actor = actor_of(request)
        get_user_model().objects.select_for_update().get(pk=actor.user_id)  # a repeated submission waits for this one
        saved, obj.shown_once = create_token_once(obj, actor, _seed_of(request))
        obj.pk, obj.prefix, obj.expires_at, obj.revoked_at = saved.pk, saved.prefix, saved.expires_at, saved.revoked_at

    def response_add(self, request: HttpRequest, obj: ApiToken, post_url_continue: str | None = None) -> HttpResponse:
        """Show the new token once, in this response. The token is not stored in a session, cookie or cache."""
        context = {
            **self.admin_site.each_context(request),
            "title": f"Token {obj.name} for {obj.tenant}",
            "opts": self.model._meta,
            "token": obj,
            "scopes": ", ".join(sorted(scopes_of(obj))),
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
        consequence = "Clients that use these tokens lose access within seconds. This cannot be undone."
        needed = _confirmation(f"Revoke {counted(len(tokens), 'token')}?", consequence, tokens)
        if (question := question_for(self, request, "revoke", tokens, needed)) is not None:
            return question
        revoked = sum(revoke_token(token, actor_of(request)) for token in tokens)
        self.message_user(request, f"Revoked {counted(revoked, 'token')}. This takes effect within seconds.")
        return None

    @admin.action(description="Take over the selected tokens", permissions=["change"])
    def take_over(self, request: HttpRequest, queryset: QuerySet[ApiToken]) -> HttpResponse | None:
        """Become the owner of tokens after a confirmation."""
        tokens = list(queryset.filter(revoked_at=None))
        if not tokens:
            self.message_user(request, "The selected tokens are revoked.")
            return None
        consequence = (
            "Your rights then limit these tokens, and their suspended scopes work again. If the previous owner "
            "still has a copy of a token, they can use it: create a new token instead."
        )
        needed = _confirmation(f"Take over {counted(len(tokens), 'token')}?", consequence, tokens)
        if (question := question_for(self, request, "take_over", tokens, needed)) is not None:
            return question
        for token in tokens:
            take_over_token(token, actor_of(request))
        self.message_user(request, f"You now own {counted(len(tokens), 'token')}. This takes effect within seconds.")
        return None


def _confirmation(question: str, consequence: str, tokens: list[ApiToken]) -> Confirmation:
    facts = [(token.pk, token.changes) for token in tokens]
    return Confirmation(question, consequence, [str(token) for token in tokens], facts=facts)


def _seed_of(request: HttpRequest) -> str:
    """Return a secret that is the same only if this session submits the same form again, as a reload does."""
    fields = sorted(item for item in request.POST.lists() if item[0] not in ("csrfmiddlewaretoken", "confirmed"))
    return repr((request.session.session_key, request.POST.get("submission") or secrets.token_urlsafe(), fields))
