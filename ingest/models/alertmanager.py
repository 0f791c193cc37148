"""Per-tenant Alertmanager configuration and state."""

from django.db import models

from ingest.profiles.tenant import MAX_TENANT_BYTES


class AlertmanagerRecord(models.Model):
    """The Alertmanager of one tenant. Change rows through :mod:`ingest.adapters.alerting.alertmanager_records`."""

    tenant = models.CharField(max_length=MAX_TENANT_BYTES, unique=True)
    config = models.TextField(help_text="Configuration and templates as JSON, with the passwords of receivers.")
    digest = models.CharField(max_length=32, help_text="Digest of the stored configuration.")
    running = models.CharField(
        max_length=32, default="", help_text="Digest of the configuration that Alertmanager has loaded."
    )
    address = models.CharField(
        max_length=400,
        default="",
        help_text="Address on which the Alertmanager listens. Empty while the Alertmanager is not running.",
    )
    silences = models.BinaryField(null=True, help_text="A copy of Alertmanager's snapshot file, for backups.")

    def __str__(self) -> str:
        return f"Alertmanager of {self.tenant}"
