"""The catalogue of blocks and roll-ups in the bucket, compaction jobs and deletions.

The catalogue is an index, not a source of truth: ``phlareweb catalogue rebuild`` recreates it from the bucket.
"""

from django.db import models

from ingest.maintenance.compaction.plan import JobState
from ingest.maintenance.retention.plan import BlockState
from ingest.models.tenants import is_tenant_id
from ingest.profiles.tenant import MAX_TENANT_BYTES


class BlockRecord(models.Model):
    """One complete block in the bucket, with its lifecycle state: see :mod:`ingest.maintenance.retention.plan`."""

    ulid = models.CharField(max_length=26, unique=True, help_text="Unique ID of the block.")
    tenant = models.CharField(max_length=150, help_text="Tenant that owns the profiles.")
    owner = models.CharField("ingester", max_length=255, help_text="Ingester that wrote the block.")
    prefix = models.CharField("folder", max_length=1024, help_text="Folder of the tenant in the bucket.")
    min_time_ns = models.BigIntegerField(help_text="Time of the oldest profile, in Unix nanoseconds.")
    max_time_ns = models.BigIntegerField(help_text="Time of the newest profile, inclusive, in Unix nanoseconds.")
    series = models.BigIntegerField(help_text="Number of series: unique label sets, one per sample type.")
    profiles = models.BigIntegerField(
        help_text="Number of profiles. A pushed profile counts once per set of sample labels, not per sample type."
    )
    rows = models.BigIntegerField(help_text="Number of rows: one per profile and sample type.")
    samples = models.BigIntegerField(help_text="Number of samples in all rows.")
    size_bytes = models.BigIntegerField("bytes", help_text="Size in the bucket.")
    objects_count = models.IntegerField("objects", help_text="Number of objects in the bucket, including meta.json.")
    created_at = models.DateTimeField(help_text="When the ingester wrote the block.")
    registered_at = models.DateTimeField(auto_now_add=True, help_text="When the block became visible to queries.")
    state = models.CharField(
        max_length=16,
        choices=[(state.value, state.value) for state in BlockState],
        default=BlockState.KEPT.value,
        help_text="Lifecycle state of the block. Queries only read stored blocks.",
    )
    state_since_ms = models.BigIntegerField(
        default=0,
        help_text="When the state last changed, in Unix milliseconds of the database clock. 0 if it never changed.",
    )
    level = models.PositiveSmallIntegerField(
        default=1,
        db_default=1,
        help_text="Compaction level: 1 for a block written by an ingester, 2 for an hourly block, 3 for a daily block.",
    )
    is_superseded = models.BooleanField(
        default=False,
        db_default=False,
        help_text=(
            "Whether compaction has copied this block's profiles into other blocks. Remains true while this "
            "block is being deleted."
        ),
    )
    retention_rule = models.TextField(
        blank=True,
        default="",
        db_default="",
        help_text="Selector of the retention rule that applies to all profiles in the block, if there is one.",
    )
    deletions_ms = models.BigIntegerField(
        default=0,
        db_default=0,
        help_text="Watermark of the deletion requests that have been applied to the block.",
    )

    class Meta:
        indexes = [
            models.Index(fields=["tenant", "max_time_ns", "min_time_ns"], name="block_by_tenant_and_time"),
            models.Index(
                fields=["tenant"], condition=~models.Q(state=BlockState.KEPT.value), name="block_on_its_way_out"
            ),
            models.Index(
                fields=["tenant", "max_time_ns"],
                condition=models.Q(state=BlockState.KEPT.value, level__lt=3),
                name="block_to_compact",
            ),
            # Retention searches for expired blocks across all tenants.
            models.Index(fields=["max_time_ns"], condition=models.Q(state=BlockState.KEPT.value), name="block_by_age"),
            models.Index(fields=["state", "state_since_ms"], name="block_by_state"),
            # Planning searches for the days that have new or uncompacted blocks.
            models.Index(fields=["registered_at"], name="block_by_registration"),
            models.Index(
                fields=["max_time_ns"],
                condition=models.Q(state=BlockState.KEPT.value, level=1),
                name="block_uncompacted",
            ),
        ]
        ordering = ["-ulid"]
        verbose_name = "block"

    def __str__(self) -> str:
        return f"{self.ulid} of {self.tenant}"


class RollupRecord(models.Model):
    """The catalogue row for the roll-up of one compacted block. A roll-up has the same lifecycle states as a block.

    See :mod:`ingest.maintenance.compaction.rollups`.
    """

    ulid = models.CharField(max_length=26, unique=True, help_text="Unique ID of the block.")
    tenant = models.CharField(max_length=MAX_TENANT_BYTES)
    prefix = models.CharField(max_length=1024, help_text="Folder of the tenant's roll-ups in the bucket.")
    min_time_ns = models.BigIntegerField()
    max_time_ns = models.BigIntegerField()
    size_bytes = models.BigIntegerField()
    state = models.CharField(max_length=16, choices=[(state.value, state.value) for state in BlockState])
    state_since_ms = models.BigIntegerField()
    is_superseded = models.BooleanField()
    flamegraphs_bytes = models.BigIntegerField(
        default=0,
        db_default=0,
        help_text="Size of the roll-up's flame graphs in bytes. 0 if the roll-up has no flame graphs.",
    )
    deletions_ms = models.BigIntegerField(
        default=0,
        db_default=0,
        help_text="Watermark of the deletion requests that have been applied to the roll-up.",
    )
    gauge_version = models.SmallIntegerField(
        null=True,
        default=0,
        db_default=0,
        help_text=(
            "Version of the method that weighted the roll-up's gauge profiles. NULL if the roll-up has no gauge "
            "profiles."
        ),
    )

    class Meta:
        indexes = [
            models.Index(fields=["tenant", "max_time_ns"], name="rollup_by_tenant_and_time"),
            models.Index(fields=["max_time_ns"], condition=models.Q(state=BlockState.KEPT.value), name="rollup_by_age"),
            models.Index(fields=["state", "state_since_ms"], name="rollup_by_state"),
            models.Index(fields=["gauge_version"], name="rollup_by_gauge_version"),
        ]
        ordering = ["-ulid"]

    def __str__(self) -> str:
        return f"{self.ulid} of {self.tenant}"


class CompactionJob(models.Model):
    """A job that compacts blocks of one tenant, see :mod:`ingest.maintenance.compaction`. The row is deleted when the
    job is done.
    """

    tenant = models.CharField(max_length=MAX_TENANT_BYTES)
    level = models.PositiveSmallIntegerField(help_text="Compaction level of the blocks that replace the source blocks.")
    window_start_ns = models.BigIntegerField(help_text="Start of the hour or day that the source blocks overlap.")
    sources = models.JSONField(help_text="ULIDs of the blocks to be replaced.")
    size_bytes = models.BigIntegerField(help_text="Size of the sources.")
    turn_ms = models.BigIntegerField(help_text="Scheduling order. Jobs with a smaller value run first.")
    state = models.CharField(
        max_length=16, choices=[(state.value, state.value) for state in JobState], default=JobState.WAITING.value
    )
    token = models.BigIntegerField(
        default=0, help_text="Fencing token, incremented by each worker that claims the job."
    )
    until_ms = models.BigIntegerField(
        default=0,
        help_text="When the job's lease or its retry delay ends, in Unix milliseconds of the database clock.",
    )
    failures = models.PositiveSmallIntegerField(default=0)
    reason = models.TextField(blank=True, help_text="Reason for the job's last failure.")
    is_rewrite = models.BooleanField(
        default=False, db_default=False, help_text="Whether the job only removes deleted profiles."
    )
    of_metrics = models.BooleanField(
        default=False, db_default=False, help_text="Whether the source blocks contain metrics rather than profiles."
    )

    class Meta:
        constraints = [
            models.UniqueConstraint(
                fields=["tenant", "level", "window_start_ns", "of_metrics"],
                condition=~models.Q(state=JobState.ASIDE.value),
                name="one_job_a_window",
            )
        ]
        ordering = ["turn_ms", "id"]

    def __str__(self) -> str:
        return f"{self.id} of {self.tenant}"


class ProfileDeletion(models.Model):
    """A request to delete profiles. Add rows through :mod:`ingest.adapters.catalogue.deletion_records`."""

    tenant = models.CharField(
        max_length=MAX_TENANT_BYTES,
        validators=[is_tenant_id],
        help_text="Use anonymous if multi-tenancy is disabled.",
    )
    selector = models.TextField(help_text='Selector of the profiles to delete, such as {service_name="web"}.')
    start_ns = models.BigIntegerField(help_text="Start of the range in Unix nanoseconds.")
    end_ns = models.BigIntegerField(help_text="End of the range in Unix nanoseconds, exclusive.")
    created_ms = models.BigIntegerField(
        help_text="When the deletion was requested, in Unix milliseconds of the database clock."
    )
    created_by = models.CharField(max_length=150)
    removed_ms = models.BigIntegerField(
        default=0,
        help_text=(
            "When the profiles had been removed from all stored blocks, in Unix milliseconds. 0 while a block may "
            "still contain them."
        ),
    )

    class Meta:
        indexes = [models.Index(fields=["tenant", "end_ns"], name="deletion_by_tenant_and_time")]
        ordering = ["-id"]
        verbose_name = "deletion"

    def __str__(self) -> str:
        return f"{self.selector} of {self.tenant}"


class SumRecord(models.Model):
    """The sum blocks of one tenant and day. See :mod:`ingest.maintenance.sums.service`."""

    tenant = models.CharField(max_length=MAX_TENANT_BYTES)
    day = models.IntegerField(help_text="Days since 1970.")
    manifest = models.BinaryField(default=b"", help_text="The sum blocks and their hours, as MessagePack.")
    lease_ms = models.BigIntegerField(default=0, help_text="Until then, no other worker changes the day's files.")
    is_suspect = models.BooleanField(default=False, help_text="Whether a query could not read one of the files.")

    class Meta:
        constraints = [models.UniqueConstraint(fields=["tenant", "day"], name="one_sum_record_per_day")]

    def __str__(self) -> str:
        return f"day {self.day} of {self.tenant}"
