"""Tracks which weekly reports were sent."""

from django.db import models

from ingest.profiles.tenant import MAX_TENANT_BYTES


class WeeklyReportRecord(models.Model):
    """The latest weekly report sent to the webhook for a tenant. Times are Unix milliseconds."""

    tenant = models.CharField(max_length=MAX_TENANT_BYTES, unique=True)
    told_until_ms = models.BigIntegerField(default=0, help_text="End of the week that the last sent report covers.")
    claimed_until_ms = models.BigIntegerField(
        default=0, help_text="End of the lease. No other worker creates the next report before this time."
    )

    def __str__(self) -> str:
        return self.tenant
