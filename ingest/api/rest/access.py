"""REST endpoints for access control: the caller's identity, API tokens and the audit log."""

import time
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime

from django.conf import settings
from django.core.exceptions import ValidationError
from django.db import DatabaseError
from django.http import HttpRequest, HttpResponse
from drf_spectacular.utils import extend_schema
from rest_framework.request import Request

from ingest.access.types import Principal
from ingest.api.access.administrators import administrator_of
from ingest.api.access.credentials import SESSION_TENANT, actor_of, principal_of
from ingest.api.access.gate import credentials_needed
from ingest.api.access.tenancy import Scope
from ingest.api.http.json_responses import json_response
from ingest.api.http.rejections import RequestRejectedError, raise_if_rejected
from ingest.api.rest import access_serializers as shapes
from ingest.api.rest.ring import AdministrationView
from ingest.api.rest.ring_serializers import LinesQuery
from ingest.api.rest.serializers import ErrorResponse
from ingest.api.rest.view import ApiView
from ingest.application.access import (
    create_token,
    find_token_by_prefix,
    list_tokens,
    new_tenant,
    revoke_token,
    take_over_token,
    token_document,
    token_documents,
    unsaved_token,
)
from ingest.application.tenants import all_tenants
from ingest.models import ApiToken, AuditEntry
from ingest.operations.types import Actor
from ingest.profiles.reasons import Reason, Rejection
from phlareweb.common.text.token_text import token_name

_ERRORS = {400: ErrorResponse, 401: ErrorResponse, 403: ErrorResponse}
_AUDIT_FIELDS = ("at", "actor", "action", "instance", "tenant", "outcome", "detail", "source")


class WhoView(ApiView):
    """The sender of the request."""

    scope = None

    @extend_schema(operation_id="whoami", responses={200: shapes.WhoResponse, 401: ErrorResponse})
    def get(self, request: Request) -> HttpResponse:
        """Return the user or token of the request, and its rights in each tenant."""
        if not credentials_needed(request.META):
            return json_response(_who(Principal(""), has_access_control=False))
        return json_response(_who(_principal(request._request), has_access_control=True))


class ChooseTenantView(ApiView):
    """The tenant of a session."""

    scope = None

    @extend_schema(
        operation_id="chooseTenant",
        request=None,
        parameters=[shapes.ChooseTenantQuery],
        responses={200: shapes.WhoResponse, **_ERRORS},
    )
    def post(self, request: Request) -> HttpResponse:
        """Set the session's default tenant to one of the user's tenants."""
        if not credentials_needed(request.META):
            raise RequestRejectedError(
                Rejection(Reason.BAD_REQUEST, "Access control is off: set the tenant in the X-Scope-OrgID header.")
            )
        tenant = self.read_query(shapes.ChooseTenantQuery)["tenant"]
        principal = _principal(request._request)
        if not any(principal.may(tenant, scope) for scope in Scope):
            raise RequestRejectedError(Rejection(Reason.FORBIDDEN, f"{principal.name} has no role in tenant {tenant}."))
        request._request.session[SESSION_TENANT] = tenant
        return json_response({**_who(principal, has_access_control=True), "tenant": tenant})


class TenantAdminView(ApiView):
    """Base view for routes that require a tenant's admin."""

    scope = Scope.ADMIN
    always_authenticates = True
    actor: Actor

    def perform_authentication(self, request: Request) -> None:
        """Skip the framework's authentication, which would replace the session's user with an anonymous one."""

    def initial(self, request: Request, *args: object, **kwargs: object) -> None:
        """Identify the caller.

        While access control is off, the caller must be a site administrator, because the changes still apply after
        access control is turned on.
        """
        super().initial(request, *args, **kwargs)
        if credentials_needed(request.META):
            principal = _principal(request._request)
            actor = actor_of(request._request, principal.name)
        else:
            actor = raise_if_rejected(administrator_of(request._request))
            principal = _principal(request._request)
        self.actor = replace(actor, user_id=principal.user_id)


class TokensView(TenantAdminView):
    """API tokens."""

    @extend_schema(operation_id="tokens", responses={200: shapes.TokensResponse, **_ERRORS})
    def get(self, request: Request) -> HttpResponse:
        """List the tenant's tokens, including expired and revoked ones."""
        tokens = token_documents(list_tokens(self.tenant()))
        return json_response({"tokens": tokens, **_novelty(self.tenant())})

    @extend_schema(
        operation_id="createToken",
        request=None,
        parameters=[shapes.CreateTokenQuery],
        responses={201: shapes.NewTokenResponse, **_ERRORS},
    )
    def post(self, request: Request) -> HttpResponse:
        """Create a token. The token is shown only in this response, and becomes valid within seconds."""
        tenant = self.tenant()
        query = self.read_query(shapes.CreateTokenQuery, reject_others=True)
        lifetime_ms = query["expires_in"]
        expires_at = None if lifetime_ms is None else datetime.fromtimestamp(time.time() + lifetime_ms / 1000, UTC)
        token = unsaved_token(tenant, query["name"], query["scopes"], expires_at)
        novelty = _novelty(tenant)
        try:
            text = create_token(token, self.actor)
        except ValidationError as error:
            raise RequestRejectedError(Rejection(Reason.BAD_REQUEST, " ".join(error.messages))) from error
        response = json_response({**token_document(token), "token": text, **novelty}, status=201)
        response["Cache-Control"] = "no-store"
        return response


class TokenView(TenantAdminView):
    """One API token."""

    @extend_schema(operation_id="revokeToken", responses={200: shapes.TokenResponse, **_ERRORS, 404: ErrorResponse})
    def delete(self, request: Request, prefix: str) -> HttpResponse:
        """Permanently revoke a token of the tenant. This is idempotent."""
        token = _token_of(self.tenant(), prefix)
        revoke_token(token, self.actor)
        return json_response(token_document(token))


class TokenOwnerView(TenantAdminView):
    """The owner of one API token."""

    @extend_schema(
        operation_id="takeOverToken", request=None, responses={200: shapes.TokenResponse, **_ERRORS, 404: ErrorResponse}
    )
    def post(self, request: Request, prefix: str) -> HttpResponse:
        """Become the owner of a token of the tenant. Its suspended scopes work again, for anyone who has it."""
        token = _token_of(self.tenant(), prefix)
        take_over_token(token, self.actor)
        return json_response(token_document(token))


class AccessLogView(AdministrationView):
    """The whole audit log."""

    @extend_schema(
        operation_id="audit",
        parameters=[LinesQuery],
        responses={200: shapes.AccessLogResponse, 401: ErrorResponse, 403: ErrorResponse},
    )
    def get(self, request: Request) -> HttpResponse:
        """List audit log entries, newest first.

        The log records denied requests, and changes to tokens, roles, settings and ingesters.
        """
        limit = self.read_query(LinesQuery)["limit"]
        lines = [{**line, "at": line["at"].isoformat()} for line in AuditEntry.objects.values(*_AUDIT_FIELDS)[:limit]]
        return json_response({"entries": lines})


def _token_of(tenant: str, typed_prefix: str) -> ApiToken:
    prefix = token_name(typed_prefix)
    token = find_token_by_prefix(prefix)
    if token is None or token.tenant != tenant:
        raise RequestRejectedError(Rejection(Reason.NOT_FOUND, f"There is no token {prefix}."))
    return token


def _novelty(tenant: str) -> dict[str, object]:
    """Return the response fields that warn about a new tenant, because its name may be misspelt."""
    found = new_tenant(tenant)
    return {"tenant_is_new": found is not None, "similar_tenant": found.similar if found else ""}


def _principal(request: HttpRequest) -> Principal:
    return raise_if_rejected(principal_of(request))


def offered_tenants(principal: Principal, has_access_control: bool) -> list[str]:
    """Return the sorted tenants among which a principal can choose."""
    tenants = frozenset(principal.grants)
    if settings.INGEST.multitenancy_enabled and (principal.is_operator or not has_access_control):
        with suppress(DatabaseError):  # tokens work during an outage of the database
            tenants |= all_tenants()
    return sorted(tenants)


def _who(principal: Principal, has_access_control: bool) -> dict[str, object]:
    return {
        "tenants": offered_tenants(principal, has_access_control),
        "access_enabled": has_access_control,
        "multitenancy_enabled": settings.INGEST.multitenancy_enabled,
        "name": principal.name,
        "is_operator": principal.is_operator,
        "is_staff": principal.is_staff,
        "tenant": principal.chosen_tenant,
        "grants": [{"tenant": tenant, "scopes": sorted(scopes)} for tenant, scopes in sorted(principal.grants.items())],
    }
