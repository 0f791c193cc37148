"""Wires up an ingester process."""

import os
import secrets
import time
from collections.abc import Mapping
from concurrent.futures import Future
from pathlib import Path
from typing import Any

import structlog
from django.conf import settings
from ulid import ULID

from ingest.adapters.catalogue.identity_records import upload_bucket
from ingest.adapters.catalogue.storages_bucket import blocks_bucket
from ingest.adapters.catalogue.upload_register import UploadRegister
from ingest.adapters.catalogue.uploaded_blocks import UploadedBlocks
from ingest.adapters.cluster.ingester_consumers import IngesterConsumers
from ingest.adapters.cluster.ingester_process import IngesterProcess
from ingest.adapters.cluster.roster_records import OrmRosterArchive
from ingest.adapters.read_path.workers import IngesterWorker
from ingest.adapters.redis.keys import write_queue
from ingest.adapters.redis.redis_pipeline import PinnedConnection
from ingest.adapters.write_path.batch_writer import BatchWriter
from ingest.adapters.write_path.guarded_committer import GuardedCommitter
from ingest.adapters.write_path.metrics import count_commit, count_shipped
from ingest.ingester.ingester_lock import IngesterLock, create_lock_file
from ingest.ingester.maintenance import MaintenanceConfig
from ingest.ingester.replica_files import ReplicaFiles
from ingest.ingester.service import Ingester
from ingest.ingester.shutdown import ShutdownMarker, ShutdownPlan
from ingest.ingester.store import IngesterStore, StoreConfig
from ingest.profiles.backlog import backlog_margin_ns
from ingest.query_executor.messages import PROTOCOL_VERSION
from ingest.storage.files.fs import escape_component
from ingest.wiring.processes import (
    get_catalogue,
    get_limits,
    get_redis,
    get_write_times,
)
from ingest.wiring.redis_clients import REDIS_TIMEOUT_SECONDS, named_redis, queue_clients
from ingest.wiring.singleton import singleton
from ring.core.desc import MAIN_REDIS
from ring.lease import LeaseHolder, NameLease
from ring.lifecycler import Lifecycler
from ring.redis_store import RedisRingStore
from ring.replica import Replica

log = structlog.get_logger(__name__)

#: Resolved by the worker's bootstep, because the process needs the Celery worker. Probes may come earlier.
RUNNING_PROCESS: Future[IngesterProcess] = Future()


def build_ingester_process(worker: Any) -> IngesterProcess:
    """Return the owner of this worker's ingester."""
    config, ring, replica = settings.INGEST, settings.RING, get_replica()
    lifecycler = Lifecycler(
        get_redis(),
        ring,
        config.instance_id,
        write_queue(config.instance_id),
        config.zone,
        versions=(("read_protocol", PROTOCOL_VERSION),),
        queue_redis=settings.QUEUE_REDIS,
        before_change=replica.sync,
    )
    return IngesterProcess(
        get_ingester(),
        replica,
        lifecycler,
        IngesterConsumers(worker, get_batch_writers(), queue_clients()),
        ShutdownMarker(ingester_directory()),
        ShutdownPlan(config.flush_on_shutdown, ring.unregister_on_shutdown, ring.clear_tokens_on_shutdown),
        get_redis(),
    )


@singleton
def get_batch_writers() -> Mapping[str, BatchWriter]:
    """Return the writers of this ingester's push queues: one on the main Redis, and one on its own, if it has one."""
    return {name: _batch_writer(name) for name in dict.fromkeys((MAIN_REDIS, settings.QUEUE_REDIS))}


def _batch_writer(redis_name: str) -> BatchWriter:
    ingester, replica, store = get_ingester(), get_replica(), RedisRingStore(get_redis(), settings.RING.name)
    is_main = redis_name == MAIN_REDIS
    return BatchWriter(
        PinnedConnection(get_redis() if is_main else named_redis(redis_name, REDIS_TIMEOUT_SECONDS)),
        write_queue(ingester.instance),
        GuardedCommitter(ingester.committer, replica, needs_lease=is_main),
        before_acks=lambda: store.commits_command(ingester.instance, replica.commits),
    )


@singleton
def get_replica() -> Replica:
    """Return this ingester's lease and record in the roster."""
    return build_replica(get_ingester(), ingester_directory())


def build_replica(ingester: Ingester, directory: Path) -> Replica:
    config = settings.INGEST
    store = RedisRingStore(get_redis(), settings.RING.name)
    lease = NameLease(
        store, ingester.instance, LeaseHolder.of_this_process(create_lock_file(directory)), time.monotonic
    )
    disk, archive = ReplicaFiles(directory), OrmRosterArchive(settings.RING.name)
    return Replica(store, settings.RING, lease, disk, archive, ingester, config.push_deadline_seconds, time.monotonic)


@singleton
def get_ingester() -> Ingester:
    """Return the ingester of this process."""
    return build_ingester(settings.INGEST.instance_id, ingester_directory())


def build_ingester(instance: str, directory: Path) -> Ingester:
    """Return an ingester that has not opened its directory yet."""
    config = settings.INGEST
    store = IngesterStore(
        StoreConfig(
            instance=instance,
            directory=directory,
            head_max_bytes=config.head_max_bytes,
            heads_max_bytes=config.heads_max_bytes,
            head_max_age_ns=round(config.head_max_age_seconds * 1e9),
            wal_segment_bytes=config.wal_segment_bytes,
            wal_checkpoint_bytes=config.wal_checkpoint_bytes,
            min_free_disk_bytes=config.min_free_disk_bytes,
        ),
        now_ns=time.time_ns,
        new_ulid=lambda: str(ULID()),
        hash_seed=secrets.randbits(63),
        window_ns_of=lambda tenant: get_limits(tenant).out_of_order_window_ns,
        is_uploaded=UploadedBlocks(blocks_bucket()).has,
        on_samples=get_write_times().note,
        backlog_ns_of=lambda tenant: backlog_margin_ns(get_limits(tenant)),
    )
    return Ingester(
        instance,
        IngesterLock(directory, settings.VERSION),
        store,
        bucket=upload_bucket(),
        register=UploadRegister(get_catalogue(), upload_bucket()),
        maintenance=MaintenanceConfig(
            interval_seconds=config.upload_interval_seconds,
            retry_max_seconds=config.upload_retry_max_seconds,
            local_retention_seconds=config.local_retention_seconds,
            leave_timeout_seconds=config.leave_timeout_seconds,
        ),
        on_commit=lambda codes: count_commit(instance, codes),
        on_shipped=count_shipped,
        on_crash=_die,
    )


def ingester_directory() -> Path:
    folder: Path = settings.INGEST.data_dir / "ingesters" / escape_component(settings.INGEST.instance_id)
    return folder


def _die(error: BaseException) -> None:
    """Exit immediately after an unexpected error. The store's state is unknown, and a restart recovers it
    from the WAL.
    """
    log.critical("ingester_crashed", error=f"{type(error).__name__}: {error}", exc_info=error)
    os._exit(70)


@singleton
def get_ingester_worker() -> IngesterWorker:
    """Return the worker for reads of this ingester."""
    return IngesterWorker(get_ingester(), get_replica(), get_redis())
