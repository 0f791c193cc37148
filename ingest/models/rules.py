"""Alerting and recording rules over profiles and metrics, and their evaluation state."""

from django.db import models

from ingest.models.tenants import is_tenant_id
from ingest.profiles.tenant import MAX_TENANT_BYTES


class RuleGroup(models.Model):
    """One group of alerting and recording rules. Change rows through :mod:`ingest.adapters.alerting.rule_records`."""

    tenant = models.CharField(
        max_length=MAX_TENANT_BYTES,
        validators=[is_tenant_id],
        help_text="Use anonymous if multi-tenancy is disabled.",
    )
    namespace = models.CharField(
        max_length=255, help_text="Namespace of the group. Corresponds to the name of a rule file in Prometheus."
    )
    name = models.CharField("group", max_length=255)
    definition = models.TextField(
        help_text=(
            "The rules as JSON. Empty for a deleted group, whose row remains until the receivers have been "
            "notified that its alerts ended."
        )
    )
    state = models.BinaryField(default=b"", help_text="State of each rule and its alerts, as MessagePack.")
    due_ms = models.BigIntegerField(
        default=0, help_text="When the next evaluation is due, in Unix milliseconds of the database clock."
    )
    token = models.BigIntegerField(
        default=0, help_text="Fencing token, incremented by each worker that claims the group."
    )

    class Meta:
        constraints = [models.UniqueConstraint(fields=["tenant", "namespace", "name"], name="one_group_of_a_name")]
        indexes = [models.Index(fields=["due_ms"], name="rules_by_turn")]
        ordering = ["tenant", "namespace", "name"]
        verbose_name = "rule group"

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name} of {self.tenant}"


class SilenceRecord(models.Model):
    """A silence. Change rows through :mod:`ingest.adapters.alerting.silence_records`."""

    id = models.UUIDField(primary_key=True, help_text="Also the id of its copy in the tenant's Alertmanager, if any.")
    tenant = models.CharField(max_length=MAX_TENANT_BYTES, db_index=True)
    labels = models.TextField(help_text="The labels that an alert must have, as a JSON object.")
    until_ms = models.BigIntegerField()
    created_by = models.CharField(max_length=150)
    comment = models.TextField()

    def __str__(self) -> str:
        return f"{self.labels} of {self.tenant}"


class TenantReceiver(models.Model):
    """A webhook for a tenant's alerts. Change rows through :mod:`ingest.adapters.alerting.tenant_receivers`."""

    tenant = models.CharField(max_length=MAX_TENANT_BYTES)
    name = models.CharField(max_length=64)
    url = models.TextField(help_text="Secret: only its origin is ever shown.")
    incidents = models.BooleanField(db_default=False, default=False, help_text="Whether it is notified of incidents.")
    site_url = models.TextField(db_default="", default="", help_text="For links, unless PHLARE_SITE_URL is set.")
    added_ms = models.BigIntegerField(db_default=0, default=0, help_text="Unix time; 0 if unknown.")

    class Meta:
        constraints = [models.UniqueConstraint(fields=["tenant", "name"], name="one_receiver_of_a_name")]
        ordering = ["tenant", "name"]

    def __str__(self) -> str:
        return f"{self.name} of {self.tenant}"


class ReceiverStateRecord(models.Model):
    """A copy of a receiver's delivery state. See :mod:`ingest.adapters.alerting.durable_receiver_records`."""

    digest = models.CharField(max_length=255, unique=True, help_text="Identifies the receiver; contains no secret.")
    tenant = models.CharField(max_length=MAX_TENANT_BYTES, blank=True, help_text="Empty for the operator's receivers.")
    state = models.TextField(help_text="The last success and the current failure, as JSON.")
    saved_ms = models.BigIntegerField(help_text="Unix milliseconds.")

    def __str__(self) -> str:
        return self.digest
