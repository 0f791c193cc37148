"""Counts and deletes what the database and the bucket store about one tenant.

Every table with a column ``tenant`` is included, so a new table needs no change here. All functions raise
django.db.DatabaseError, and those with a bucket also BucketError.
"""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import islice
from typing import Any, Final

from django.apps import apps
from django.contrib.admin.models import LogEntry
from django.db import OperationalError, connection, transaction
from django.db.models import Max, Q, QuerySet

from ingest.access.types import AccessAction
from ingest.adapters.catalogue.bucket_metadata import deletion_key, write_deletions
from ingest.adapters.catalogue.identity_records import record_change
from ingest.adapters.catalogue.retention_preview import database_now_ns
from ingest.adapters.catalogue.tenant_tombstones import with_later_tombstones
from ingest.adapters.tenants.tenant_records import SHARD_SIZE, delete_tenant
from ingest.maintenance.compaction.plan import JobState
from ingest.maintenance.retention.plan import BlockState
from ingest.models import (
    AuditEntry,
    BlockRecord,
    CompactionJob,
    MetricBlockRecord,
    ProfileDeletion,
    RollupRecord,
    SumRecord,
    Tenant,
    TenantChange,
)
from ingest.operations.identity import DELETIONS_FOLDER
from ingest.operations.types import Actor
from ingest.storage.block.meta import META_FILE
from ingest.storage.files.bucket import Bucket, LocalBucket
from ingest.storage.files.fs import escape_component
from phlareweb.common.time_units import NS_PER_MS

#: The tables whose rows describe objects in the bucket, and which must therefore outlast those.
_CATALOGUE: Final = (BlockRecord, MetricBlockRecord, RollupRecord, SumRecord, CompactionJob, ProfileDeletion)
_DELETE_THREADS: Final = 8
_KEYS_PER_BATCH: Final = 1000


def count_stored(bucket: Bucket, tenant: str, tombstone: ProfileDeletion | None = None) -> dict[str, int]:
    """Return the number of a tenant's rows by the name of their table, and of its objects. Zeros are omitted."""
    counts = {str(rows.model._meta.verbose_name_plural): rows.count() for rows in _rows_of(tenant, tombstone)}
    counts["objects in the bucket"] = sum(1 for _ in bucket.list(f"{escape_component(tenant)}/"))
    if tombstone is not None:  # a worker may have copied one while it was being deleted
        counts["copies of deletions"] = len(_earlier_deletions(bucket, tombstone))
    return {name: count for name, count in counts.items() if count}


def delete_configuration(tenant: str, actor: Actor) -> None:
    """Delete all rows but the catalogue's. That ends the tenant's access, rules and notifications."""
    with transaction.atomic():
        for row in Tenant.objects.filter(name=tenant):
            delete_tenant(row, actor.name, actor.source)
        for rows in _rows_of(tenant):
            if rows.model not in _CATALOGUE:
                rows.delete()


def hide_blocks(tenant: str) -> None:
    """Take a tenant's blocks away from queries, backups and further compactions."""
    now_ms = database_now_ns() // NS_PER_MS
    with transaction.atomic():
        for records in (BlockRecord, MetricBlockRecord, RollupRecord):
            visible = records.objects.filter(tenant=tenant, state__in=(BlockState.KEPT, BlockState.MARKED))
            visible.update(state=BlockState.DELETING, state_since_ms=now_ms)
        CompactionJob.objects.filter(tenant=tenant).exclude(state=JobState.RUNNING).delete()


def has_running_jobs(tenant: str) -> bool:
    """Return whether a worker may still upload compacted blocks or sums of a tenant."""
    now_ms = database_now_ns() // NS_PER_MS
    jobs = CompactionJob.objects.filter(tenant=tenant, state=JobState.RUNNING, until_ms__gt=now_ms)
    return bool(jobs.exists() or SumRecord.objects.filter(tenant=tenant, lease_ms__gt=now_ms).exists())


def delete_data(bucket: Bucket, tombstone: ProfileDeletion) -> None:
    """Delete a tenant's objects, and then the rows that describe them. Only tombstones stay."""
    folder = escape_component(tombstone.tenant)
    # Without its meta.json, the audit cannot add a block to the catalogue again.
    _delete_objects(bucket, (key for key in bucket.list(f"{folder}/") if key.endswith(f"/{META_FILE}")))
    _delete_objects(bucket, bucket.list(f"{folder}/"))
    if isinstance(bucket, LocalBucket):
        bucket.clear_folder(folder)
    # Earlier deletions quote selectors. The bucket's copy of the tombstone must never be missing.
    write_deletions(bucket)
    _delete_objects(bucket, iter(_earlier_deletions(bucket, tombstone)))
    with transaction.atomic():
        for rows in _rows_of(tombstone.tenant, tombstone):
            if rows.model in _CATALOGUE:
                rows.delete()
    record_change(bucket, None)


def erase_free_pages() -> None:
    """Rewrite a SQLite file, whose free pages and WAL still have deleted rows. PostgreSQL's autovacuum reuses its."""
    if connection.vendor == "sqlite":
        with connection.cursor() as cursor:
            cursor.execute("VACUUM")
            [is_blocked, *_] = cursor.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()
        if is_blocked:
            raise OperationalError("another process keeps SQLite from emptying its WAL")


def _rows_of(tenant: str, tombstone: ProfileDeletion | None = None) -> list[QuerySet[Any]]:
    """Return a tenant's rows in each table, except those that record its removal."""
    # A tombstone that is created while the rows are being deleted must stay. The next round sees other new deletions.
    newest_deletion = ProfileDeletion.objects.aggregate(newest=Max("pk", default=0))["newest"]
    tombstones = with_later_tombstones(tombstone) if tombstone else []
    remaining = {
        AuditEntry: Q(action=AccessAction.REMOVE_TENANT),
        ProfileDeletion: Q(pk__in=[row.pk for row in tombstones]) | Q(pk__gt=newest_deletion),
        TenantChange: Q(setting=SHARD_SIZE),  # losing these would make every query read all ingesters for hours
    }
    own_models = apps.get_app_config("ingest").get_models()
    tables = [model for model in own_models if any(field.name == "tenant" for field in model._meta.fields)]
    is_named = Q(object_repr__endswith=f" of {tenant}") | Q(object_repr=tenant, content_type__model="tenant")
    # SQLite's `endswith` ignores case, and tenant ids do not.
    named = LogEntry.objects.filter(is_named, content_type__app_label="ingest").values_list("pk", "object_repr")
    return [
        Tenant.objects.filter(name=tenant),
        *(model.objects.filter(tenant=tenant).exclude(remaining.get(model, Q())) for model in tables),
        LogEntry.objects.filter(pk__in=[pk for pk, text in named if text.endswith(tenant)]),
    ]


def _earlier_deletions(bucket: Bucket, tombstone: ProfileDeletion) -> list[str]:
    # Listed before the rows are read, because a row is committed before its object is written.
    keys = list(bucket.list(f"{DELETIONS_FOLDER}/{escape_component(tombstone.tenant)}/"))
    retained = set(map(deletion_key, with_later_tombstones(tombstone)))
    return [key for key in keys if key not in retained]


def _delete_objects(bucket: Bucket, keys: Iterator[str]) -> None:
    with ThreadPoolExecutor(_DELETE_THREADS) as threads:
        while batch := list(islice(keys, _KEYS_PER_BATCH)):
            list(threads.map(bucket.delete, batch))
