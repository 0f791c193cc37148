"""The identity of the database."""

from __future__ import annotations

from django.db import models


class InstallationRecord(models.Model):
    """The ids that pair this database with its bucket. The table has a single row.

    See :mod:`ingest.administration.identity`.
    """

    database_id = models.CharField(max_length=32)
    bucket_id = models.CharField(max_length=32, blank=True, default="")
    sequence = models.BigIntegerField(default=0)
    is_replacement = models.BooleanField(default=False)
    has_stale_retention = models.BooleanField(default=False)
    worker_variables = models.JSONField(
        default=list, help_text="Names of the environment variables that are set for workers."
    )

    def __str__(self) -> str:
        return f"database {self.database_id}"
