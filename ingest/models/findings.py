"""Tables for the findings on a tenant's home page, and for users' dismissals of these findings."""

from django.db import models

from ingest.profiles.tenant import MAX_TENANT_BYTES


class AttentionRecord(models.Model):
    """The lock for a tenant's findings and incidents."""

    tenant = models.CharField(max_length=MAX_TENANT_BYTES, unique=True)

    def __str__(self) -> str:
        return self.tenant


class CheckRecord(models.Model):
    """The last run of one check for one subject. The empty tenant has the last round of each lane."""

    tenant = models.CharField(max_length=MAX_TENANT_BYTES)
    name = models.CharField(max_length=32)
    subject = models.CharField(max_length=16, help_text="A hash, because a service may have any name.")
    tried_ms = models.BigIntegerField()
    failing_ms = models.BigIntegerField(default=0, help_text="Since when the check has failed, or 0.")
    document = models.BinaryField(help_text="A row of ingest.insights.findings.state, as MessagePack.")

    class Meta:
        constraints = [models.UniqueConstraint(fields=["tenant", "name", "subject"], name="one_row_per_check")]

    def __str__(self) -> str:
        return f"{self.name} of {self.tenant}"


class PutAsideRecord(models.Model):
    """A finding that was dismissed, either for one user or for all users."""

    tenant = models.CharField(max_length=MAX_TENANT_BYTES)
    finding = models.CharField(max_length=16, help_text="Id of the dismissed finding.")
    person = models.CharField(
        max_length=150,
        blank=True,
        help_text="The user who dismissed the finding. Empty if the finding is dismissed for all users.",
    )
    size = models.FloatField(help_text="Severity of the finding when it was dismissed.")
    at_ms = models.BigIntegerField(help_text="When the finding was dismissed, in Unix milliseconds.")

    class Meta:
        constraints = [
            models.UniqueConstraint(fields=["tenant", "finding", "person"], name="put_aside_once"),
        ]

    def __str__(self) -> str:
        return f"{self.finding} of {self.tenant}"
