"""Facts about the whole installation: its identity, its storage formats, its ingesters and its disks."""

from django.db import models


class InstallationRecord(models.Model):
    """The ids that pair this database with its bucket. The table has a single row.

    See :mod:`ingest.operations.identity`.
    """

    database_id = models.CharField(max_length=32)
    bucket_id = models.CharField(max_length=32, blank=True, default="")
    sequence = models.BigIntegerField(default=0)
    is_replacement = models.BooleanField(default=False)
    has_stale_retention = models.BooleanField(default=False)
    has_unrecorded_change = models.BooleanField(
        default=False, db_default=False, help_text="Whether a process could not advance the sequence number."
    )
    worker_variables = models.JSONField(
        default=list, help_text="Names of the environment variables that are set for workers."
    )

    def __str__(self) -> str:
        return f"database {self.database_id}"


class AccessRecord(models.Model):
    """The modes that decide who sees what, as of a web server's last start. It has one row, or none before that."""

    is_enabled = models.BooleanField()
    is_multitenant = models.BooleanField(default=False, db_default=False)

    def __str__(self) -> str:
        return f"access control {'on' if self.is_enabled else 'off'}"


class StorageFormatRecord(models.Model):
    """A storage format that all processes can read. See :mod:`ingest.adapters.catalogue.storage_format`."""

    name = models.CharField(max_length=32, primary_key=True)
    from_ns = models.BigIntegerField(help_text="Profiles with this timestamp or a later one use the format.")
    oldest_version = models.CharField(
        max_length=32, db_default="0.9.0", help_text="Earlier releases stop instead of using the database."
    )

    def __str__(self) -> str:
        return f"format {self.name}"


class RosterRecord(models.Model):
    """A copy of a ring's roster, for the case that Redis loses it. See :mod:`ring.core.roster`."""

    ring = models.CharField(max_length=64, primary_key=True)
    content = models.TextField()

    def __str__(self) -> str:
        return f"roster of {self.ring}"


class DiskRecord(models.Model):
    """The free space of a disk in one hour. See :mod:`ingest.operations.disk_forecast`."""

    name = models.CharField(max_length=255, help_text="The id of an ingester, or the name of the bucket's disk.")
    hour = models.IntegerField(help_text="Hours since 1970.")
    peak_free_bytes = models.BigIntegerField()
    last_free_bytes = models.BigIntegerField()

    class Meta:
        constraints = [models.UniqueConstraint(fields=["name", "hour"], name="one_disk_record_per_hour")]

    def __str__(self) -> str:
        return f"hour {self.hour} of {self.name}"
