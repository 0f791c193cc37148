"""Tables for the settings and ad hoc uploads that the web UI stores for a tenant."""

from django.db import models

from ingest.profiles.tenant import MAX_TENANT_BYTES


class PageSetting(models.Model):
    """A setting that the web UI or a plugin stores for a tenant."""

    tenant = models.CharField(max_length=MAX_TENANT_BYTES)
    name = models.CharField(max_length=255)
    value = models.TextField()
    modified_at_ms = models.BigIntegerField(help_text="Modification time in Unix milliseconds, as sent by the browser.")

    class Meta:
        constraints = [models.UniqueConstraint(fields=["tenant", "name"], name="page_setting_by_name")]
        ordering = ["tenant", "name"]

    def __str__(self) -> str:
        return f"{self.name} of {self.tenant}"


class AdHocProfile(models.Model):
    """One uploaded profile that can be viewed, but is not part of queries."""

    tenant = models.CharField(max_length=MAX_TENANT_BYTES)
    key = models.CharField(
        max_length=300, unique=True, help_text="Key of the upload: its ULID and its name, joined by a dash."
    )
    name = models.CharField(max_length=255)
    uploaded_at_ms = models.BigIntegerField(help_text="Time of the upload, in Unix milliseconds.")
    uploader = models.CharField(
        max_length=150, default="", db_default="", help_text="The user or token that sent it. Empty if unknown."
    )
    plain_bytes = models.BigIntegerField()
    stored_bytes = models.BigIntegerField(help_text="Size of the stored content, compressed with zstd.")
    content = models.BinaryField()

    class Meta:
        indexes = [models.Index(fields=["tenant", "uploaded_at_ms"], name="adhoc_by_tenant_and_time")]
        ordering = ["-uploaded_at_ms"]

    def __str__(self) -> str:
        return f"{self.key} of {self.tenant}"
