"""Tables for incidents, their notifications, and the services behind destinations. Times are Unix milliseconds."""

from django.db import models

from ingest.profiles.tenant import MAX_TENANT_BYTES


class IncidentRecord(models.Model):
    """An ongoing or past incident. Change rows through :mod:`ingest.adapters.insights.incident_records`."""

    tenant = models.CharField(max_length=MAX_TENANT_BYTES)
    key = models.CharField(max_length=16, help_text="The incident's id.")
    since_ms = models.BigIntegerField()
    ended_ms = models.BigIntegerField(help_text="0 while the incident goes on.")
    closed_ms = models.BigIntegerField(help_text="0 while the incident can reopen.")
    document = models.BinaryField(help_text="The incident, as MessagePack.")

    class Meta:
        constraints = [models.UniqueConstraint(fields=["tenant", "key"], name="one_incident_of_a_key")]
        indexes = [
            models.Index(fields=["closed_ms", "tenant"], name="incidents_by_closing"),
            models.Index(fields=["tenant", "ended_ms"], name="incidents_by_end"),
        ]

    def __str__(self) -> str:
        return f"{self.key} of {self.tenant}"


class IncidentDelivery(models.Model):
    """The outbox: a row exists from an incident's opening until a receiver has accepted the closing message."""

    incident = models.ForeignKey(IncidentRecord, models.CASCADE)
    receiver = models.CharField(max_length=MAX_TENANT_BYTES + 50)
    sent_ms = models.BigIntegerField(default=0, help_text="When the receiver last accepted the opening message.")
    escalation = models.SmallIntegerField(db_default=0, help_text="Bit n is set if alert n is firing at the receiver.")
    lease_ms = models.BigIntegerField(default=0, help_text="Until then, no other worker sends a message.")

    class Meta:
        constraints = [models.UniqueConstraint(fields=["incident", "receiver"], name="one_delivery_per_receiver")]

    def __str__(self) -> str:
        return f"incident {self.incident_id} to {self.receiver}"


class DestinationRecord(models.Model):
    """The service behind a destination of outgoing calls."""

    tenant = models.CharField(max_length=MAX_TENANT_BYTES)
    destination = models.CharField(max_length=260)
    service = models.TextField()
    matched_ms = models.BigIntegerField(
        null=True, help_text="When the call counts last fitted; null if a user named it."
    )

    class Meta:
        constraints = [models.UniqueConstraint(fields=["tenant", "destination"], name="one_service_per_destination")]

    def __str__(self) -> str:
        return f"{self.destination} of {self.tenant}"
