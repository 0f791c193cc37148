"""The catalogue of metric blocks."""

from django.db import models

from ingest.maintenance.retention.plan import BlockState
from ingest.profiles.tenant import MAX_TENANT_BYTES


class MetricBlockRecord(models.Model):
    """One complete metric block in the bucket. It has the same states as a profile block."""

    ulid = models.CharField(max_length=26, unique=True, help_text="Unique ID of the block.")
    tenant = models.CharField(max_length=MAX_TENANT_BYTES)
    prefix = models.CharField(max_length=1024, help_text="Folder of the tenant's metrics in the bucket.")
    min_time_ns = models.BigIntegerField()
    max_time_ns = models.BigIntegerField()
    size_bytes = models.BigIntegerField()
    state = models.CharField(
        max_length=16, choices=[(state.value, state.value) for state in BlockState], default=BlockState.KEPT.value
    )
    state_since_ms = models.BigIntegerField(default=0)
    is_superseded = models.BooleanField(default=False)
    level = models.PositiveSmallIntegerField(
        default=1,
        db_default=1,
        help_text=("Compaction level, as for profile blocks: 1 for a block written by an ingester."),
    )
    retention_rule = models.TextField(
        blank=True,
        default="",
        db_default="",
        help_text=("Selector of the retention rule that applies to the whole block, if any."),
    )
    deletions_ms = models.BigIntegerField(
        default=0,
        db_default=0,
        help_text=("Watermark of the deletion requests that have been applied to the block."),
    )

    class Meta:
        indexes = [
            models.Index(fields=["tenant", "max_time_ns"], name="metrics_by_tenant_and_time"),
            models.Index(
                fields=["max_time_ns"], condition=models.Q(state=BlockState.KEPT.value), name="metrics_by_age"
            ),
            models.Index(fields=["state", "state_since_ms"], name="metrics_by_state"),
        ]
        ordering = ["-ulid"]

    def __str__(self) -> str:
        return f"{self.ulid} of {self.tenant}"
