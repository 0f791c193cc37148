"""Serializers for the access control endpoints."""

from typing import Any

from rest_framework import serializers

from ingest.access.types import Scope
from ingest.api.rest.fields import PeriodField, WordsField
from ingest.api.rest.serializers import comma_separated
from ingest.profiles.reasons import Rejection
from ingest.profiles.tenant import validate_tenant


class TenantField(serializers.CharField):
    """The id of one tenant."""

    def to_internal_value(self, data: Any) -> str:
        """Validate and return the tenant id."""
        found = validate_tenant(super().to_internal_value(data))
        if isinstance(found, Rejection):
            raise serializers.ValidationError(found.message)
        return found


class ScopesField(WordsField):
    """Scopes in one parameter, separated by commas."""

    def to_internal_value(self, data: Any) -> frozenset[Scope]:
        """Parse the scopes. At least one is required, and unknown names are rejected."""
        names = comma_separated(super().to_internal_value(data))
        unknown = sorted(set(names) - set(Scope))
        if unknown or not names:
            raise serializers.ValidationError(f"Name at least one of {', '.join(Scope)}.")
        return frozenset(Scope(name) for name in names)


class LifetimeField(PeriodField):
    """Lifetime of a token, in milliseconds."""

    def to_internal_value(self, data: Any) -> int:
        """Parse a duration into milliseconds. It must be positive and less than a thousand years."""
        lifetime_ms: int = super().to_internal_value(data)
        if not 0 < lifetime_ms < 1000 * 366 * 86_400_000:
            raise serializers.ValidationError("The duration must be more than zero and less than a thousand years.")
        return lifetime_ms


class ChooseTenantQuery(serializers.Serializer):
    """Parameters for selecting the session's tenant."""

    tenant = TenantField(help_text="Id of the tenant.")


class CreateTokenQuery(serializers.Serializer):
    """Parameters of a new token."""

    name = serializers.CharField(
        max_length=150, help_text="Purpose of the token, such as the name of the agent that uses it."
    )
    scopes = ScopesField(help_text="Scopes of the token. Any of push, query and admin, separated by commas.")
    expires_in = LifetimeField(
        default=None,
        allow_null=True,
        help_text="Lifetime of the token, such as 90d. By default the token never expires.",
    )


class GrantResponse(serializers.Serializer):
    """Rights in one tenant."""

    tenant = serializers.CharField()
    scopes = serializers.ListField(
        child=serializers.CharField(), help_text="Granted scopes. Any of push, query and admin."
    )


class WhoResponse(serializers.Serializer):
    """The user or token that sent the request, and its permissions."""

    access_enabled = serializers.BooleanField(
        help_text="Whether access control is on. If it is off, every request may do everything."
    )
    multitenancy_enabled = serializers.BooleanField(
        help_text="Whether multi-tenancy is on. If it is off, the only tenant is `anonymous`."
    )
    name = serializers.CharField(allow_blank=True)
    is_operator = serializers.BooleanField(help_text="Whether the caller has full access to every tenant.")
    is_staff = serializers.BooleanField(
        help_text="Whether the caller may see the installation's status and change the ring."
    )
    tenant = serializers.CharField(allow_blank=True, help_text="The tenant selected in the session.")
    tenants = serializers.ListField(child=serializers.CharField(), help_text="The tenants that the caller can select.")
    grants = GrantResponse(many=True)


class TokenResponse(serializers.Serializer):
    """A token, without its secret."""

    prefix = serializers.CharField(help_text="First characters of the token, which are not secret.")
    name = serializers.CharField()
    tenant = serializers.CharField()
    scopes = serializers.ListField(child=serializers.CharField())
    suspended_scopes = serializers.ListField(
        child=serializers.CharField(), help_text="The scopes that do not work, because the owner has lost them."
    )
    owner = serializers.CharField(
        allow_null=True,
        allow_blank=True,
        help_text="The user whose rights limit the token. Empty if they were deleted; null for the operator.",
    )
    created_at = serializers.DateTimeField()
    created_by = serializers.CharField()
    expires_at = serializers.DateTimeField(allow_null=True)
    revoked_at = serializers.DateTimeField(allow_null=True)
    last_used_at = serializers.DateTimeField(
        allow_null=True, help_text="When the token was last used, accurate to the hour."
    )


class NoveltyResponse(serializers.Serializer):
    """Whether the request created a new tenant. The first token or role creates a tenant, even if its name
    is misspelt.
    """

    tenant_is_new = serializers.BooleanField(
        help_text="Whether the tenant is new: it has no profiles, settings, roles or other active tokens."
    )
    similar_tenant = serializers.CharField(allow_blank=True, help_text="An existing tenant with a similar name.")


class NewTokenResponse(TokenResponse, NoveltyResponse):
    """A newly created token, including its secret."""

    token = serializers.CharField(help_text="The token itself. It is shown only once.")


class TokensResponse(NoveltyResponse):
    """The tokens of a tenant."""

    tokens = TokenResponse(many=True)


class AccessLineResponse(serializers.Serializer):
    """One audit log entry."""

    at = serializers.DateTimeField()
    actor = serializers.CharField()
    action = serializers.CharField()
    instance = serializers.CharField(allow_blank=True)
    tenant = serializers.CharField(allow_blank=True)
    outcome = serializers.CharField()
    detail = serializers.CharField(allow_blank=True)
    source = serializers.CharField(allow_blank=True)


class AccessLogResponse(serializers.Serializer):
    """The latest audit log entries, newest first."""

    entries = AccessLineResponse(many=True)
