"""Tables for the verdicts on releases, and for the messages about them. Times are Unix milliseconds."""

from django.db import models

from ingest.profiles.tenant import MAX_TENANT_BYTES


class VerdictRecord(models.Model):
    """The comparison of a release with its baseline."""

    key = models.CharField(max_length=32, primary_key=True, help_text="A hash of the tenant and both selectors.")
    tenant = models.CharField(max_length=MAX_TENANT_BYTES)
    service = models.BinaryField(help_text="The name in UTF-8, which may contain NUL.")
    start_ms = models.BigIntegerField()
    end_ms = models.BigIntegerField()
    judged_ms = models.BigIntegerField()
    document = models.BinaryField(help_text="The verdict, as MessagePack.")

    def __str__(self) -> str:
        return f"{self.key} of {self.tenant}"


class ReleaseDelivery(models.Model):
    """The outbox row of a release's message. It has no names, so it can outlive the verdict and the profiles."""

    key = models.CharField(max_length=32, primary_key=True, help_text="A hash of the tenant, service and releases.")
    sent_ms = models.BigIntegerField(default=0, help_text="When the webhook accepted the message.")
    lease_ms = models.BigIntegerField(default=0, help_text="Until then, no other worker sends the message.")

    def __str__(self) -> str:
        return self.key
