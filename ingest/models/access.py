"""Tokens, roles and the audit log."""

from datetime import UTC, datetime

from django.conf import settings
from django.core.exceptions import ValidationError
from django.db import models
from django.utils.timezone import get_current_timezone

from ingest.access.types import Role
from ingest.models.tenants import is_tenant_id
from ingest.profiles.tenant import MAX_TENANT_BYTES
from phlareweb.common.text.units import format_timestamp

#: Maximum number of active tokens per tenant. The same number of revoked tokens is retained.
MAX_TOKENS = 1000


class ApiToken(models.Model):
    """A token that grants a program access to one tenant. Revoked tokens are retained so that logs can name them.

    Change rows through :mod:`ingest.adapters.tenants.token_records`, which increments the change counter that all
    processes poll.
    """

    name = models.CharField(max_length=150, help_text="Purpose of the token, such as the agent or user that uses it.")
    tenant = models.CharField(
        max_length=MAX_TENANT_BYTES,
        validators=[is_tenant_id],
        help_text="Tenant of the token, which cannot be changed later. Use anonymous if multi-tenancy is disabled.",
    )
    can_push = models.BooleanField("push", default=False, help_text="Push profiles.")
    can_query = models.BooleanField("query", default=False, help_text="Query profiles.")
    can_admin = models.BooleanField("admin", default=False, help_text="Manage settings and tokens of the tenant.")
    expires_at = models.DateTimeField(
        "expires at", null=True, blank=True, help_text="Leave empty for a token that does not expire."
    )
    prefix = models.CharField(
        "prefix", max_length=16, unique=True, editable=False, help_text="First characters of the token, to identify it."
    )
    digest = models.CharField(max_length=64, unique=True, editable=False, help_text="SHA-256 hash of the token.")
    created_at = models.DateTimeField("created at", auto_now_add=True)
    created_by = models.CharField("created by", max_length=150, editable=False)
    owner_id = models.BigIntegerField(
        null=True,
        editable=False,
        help_text=(
            "The user whose rights limit the token. Empty for a token of the operator. Not a foreign key, because the "
            "id of a deleted user must remain, so that the token does not become the operator's."
        ),
    )
    revoked_at = models.DateTimeField(null=True, editable=False)
    last_used_at = models.DateTimeField(
        "last used", null=True, editable=False, help_text="When the token was last used, accurate to the hour."
    )
    changes = models.PositiveIntegerField(default=0, editable=False, help_text="Number of changes to this row.")

    class Meta:
        ordering = ["tenant", "name", "id"]
        verbose_name = "API token"

    def __str__(self) -> str:
        return f"{self.prefix} of {self.tenant}"

    def _ends_in_the_past(self) -> bool:
        return self.expires_at is not None and self.expires_at <= datetime.now(UTC)

    def clean(self) -> None:
        """Validate the token, which must have a scope and must not be expired.

        A new token is also rejected if the tenant already has ``MAX_TOKENS`` tokens. The number is limited because
        every process caches all tokens.
        """
        if self._ends_in_the_past() and not ApiToken.objects.filter(pk=self.pk, expires_at=self.expires_at).exists():
            zone = get_current_timezone()
            past = f"{format_timestamp(self.expires_at, zone)} {zone}"
            raise ValidationError({"expires_at": (f"{past} is in the past. Write a later time, or now+90d.")})
        if not (self.can_push or self.can_query or self.can_admin):
            raise ValidationError("Select at least one scope: push, query or admin.")
        if self._state.adding and ApiToken.objects.filter(tenant=self.tenant, revoked_at=None).count() >= MAX_TOKENS:
            raise ValidationError(f"The limit of {MAX_TOKENS} active tokens is reached. Revoke unused tokens first.")


class Membership(models.Model):
    """The role of a user in a tenant. Change rows through :mod:`ingest.adapters.tenants.membership_records`."""

    user = models.ForeignKey(settings.AUTH_USER_MODEL, on_delete=models.CASCADE, related_name="memberships")
    tenant = models.CharField(
        max_length=MAX_TENANT_BYTES,
        validators=[is_tenant_id],
        help_text="Use anonymous if multi-tenancy is disabled.",
    )
    role = models.CharField(
        max_length=16,
        choices=[(role.value, role.value) for role in Role],
        default=Role.MEMBER.value,
        help_text="Members can query. Pushers can query and push. Admins can also manage the tenant.",
    )

    class Meta:
        constraints = [models.UniqueConstraint(fields=["user", "tenant"], name="one_role_a_tenant")]
        ordering = ["tenant", "user__username"]

    def __str__(self) -> str:
        return f"{self.user}: {self.role} of {self.tenant}"


class AuditEntry(models.Model):
    """One entry of the audit log.

    An entry records either a request that was denied, or an action on an ingester, token, role or setting, with its
    result.
    """

    at = models.DateTimeField("time", auto_now_add=True)
    actor = models.CharField(
        "user", max_length=150, help_text="Username, or the kind of credentials if they belong to no user."
    )
    action = models.CharField("action", max_length=64)
    instance = models.CharField(
        "ingester", max_length=255, blank=True, help_text="Ingester that the action applied to."
    )
    tenant = models.CharField(max_length=MAX_TENANT_BYTES, blank=True, help_text="Tenant that the action applied to.")
    outcome = models.CharField(
        "result",
        max_length=32,
        help_text=(
            "Outcome of the action. The outcome 'begun' means that the action is in progress, or that its process "
            "stopped before finishing."
        ),
    )
    detail = models.TextField("details", blank=True)
    source = models.CharField(
        "source", max_length=64, help_text="IP address of the client, or the command that was run."
    )

    class Meta:
        ordering = ["-id"]
        verbose_name = "audit log entry"
        verbose_name_plural = "audit log entries"

    def __str__(self) -> str:
        return f"{self.action} {self.instance or self.tenant} by {self.actor}: {self.outcome}"
