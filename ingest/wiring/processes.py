"""The composition root: builds each process's parts from the settings, once, when they are first asked for.

With the other modules of :mod:`ingest.wiring` the only place that knows all of them. Nothing is built at import, so a
process pays only for what it uses.
"""

from __future__ import annotations

import gc
import os
import secrets
import time
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Any

import redis
import structlog
from django.conf import settings
from django.core.files.storage import FileSystemStorage, storages
from ulid import ULID

from ingest.adapters.catalogue.identity_records import upload_bucket
from ingest.adapters.catalogue.orm_catalogue import OrmCatalogue
from ingest.adapters.catalogue.orm_rollups import OrmRollups
from ingest.adapters.catalogue.storages_bucket import BLOCKS_ALIAS, blocks_bucket
from ingest.adapters.cluster.pending_uploads import PendingUploads
from ingest.adapters.cluster.ring_membership import RingPlacement, RingReaders
from ingest.adapters.cluster.ring_view import RingView
from ingest.adapters.read_path.block_cache import BlockCache, claim_folder
from ingest.adapters.read_path.redis_sources import RedisSources
from ingest.adapters.read_path.workers import BlockWorker, IngesterWorker
from ingest.adapters.read_path.write_times import WriteTimes
from ingest.adapters.redis.celery_messages import task_message
from ingest.adapters.redis.keys import acks_key, new_name, read_queue_beside, write_queue
from ingest.adapters.redis.redis_connections import redis_client
from ingest.adapters.redis.redis_pipeline import POLL_SECONDS
from ingest.adapters.write_path.metrics import count_commit, count_read, count_shipped
from ingest.adapters.write_path.redis_acks import AckReader
from ingest.adapters.write_path.redis_limits import RedisLimits
from ingest.adapters.write_path.redis_memory import RedisMemory
from ingest.adapters.write_path.redis_publisher import RedisPublisher
from ingest.adapters.write_path.redis_shards import RedisShardMonitor
from ingest.adapters.write_path.redis_totals import RedisTotals
from ingest.adapters.write_path.sharded_publisher import RedisShard, ShardedPublisher
from ingest.distributor.batcher import Batcher
from ingest.distributor.ports import Publisher
from ingest.distributor.push import Distributor
from ingest.distributor.rates import RateLimiter
from ingest.distributor.series import SeriesLimiter
from ingest.ingester.directory_lock import DirectoryLock
from ingest.ingester.maintenance import MaintenanceConfig
from ingest.ingester.service import Ingester
from ingest.ingester.store import IngesterStore, StoreConfig
from ingest.jit.warm_up import warm_up_core_once
from ingest.profiles.reasons import Rejection
from ingest.profiles.record.acks import Ack
from ingest.querier.fanout import QueryFanout
from ingest.querier.history import History
from ingest.querier.ports import MinimizedReads
from ingest.querier.releases import Releases
from ingest.querier.rollups import RollupQuerier
from ingest.querier.service import Querier
from ingest.storage.files.fs import escape_component
from ingest.storage.parts.cancellation import reading_while as _reading_while
from ingest.wiring import tenants
from ingest.wiring.once import once as _once
from ingest.wiring.once import override as _override
from ingest.wiring.symbolization import get_native_names
from ring.client import RingClient
from ring.core.desc import MAIN_REDIS

log = structlog.get_logger(__name__)

#: Seconds after which a Redis that does not answer counts as away. Longer than any command but long blocking ones.
REDIS_TIMEOUT_SECONDS = 5.0
#: The same for the limits that distributors share: pushes wait for them.
LIMITS_TIMEOUT_SECONDS = 0.25
#: The same for a look at a Redis with queues only, which is tried twice: pages wait for it.
LOOK_TIMEOUT_SECONDS = 2.0
#: Seconds of silence after which the connection that hears of changes of the ring is tried.
RING_CHECK_SECONDS = 5
#: Local copies of blocks from a bucket that is not a folder.
BLOCK_CACHE_BYTES = 2 << 30

#: For tests, see :mod:`ingest.wiring.once`.
override = _override


# ------------------------------------------------------------------------------------------------------------ shared


def get_redis() -> redis.Redis:
    """Return the client for commands that answer at once, or within a fraction of its time-out."""
    return _once("redis", lambda: _redis(REDIS_TIMEOUT_SECONDS))


def _redis(timeout_seconds: float, **options: Any) -> redis.Redis:
    return named_redis(MAIN_REDIS, timeout_seconds, **options)


def named_redis(name: str, timeout_seconds: float, **options: Any) -> redis.Redis:
    """Return a new client of the main Redis, or of one for queues."""
    if name == MAIN_REDIS:
        url, socket_options = settings.REDIS_URL, settings.REDIS_SOCKET_OPTIONS
    else:
        url, socket_options = settings.QUEUE_REDIS_URLS[name], settings.QUEUE_REDIS_SOCKET_OPTIONS[name]
    return redis_client(url, timeout_seconds, min(timeout_seconds, REDIS_TIMEOUT_SECONDS), **socket_options, **options)


def queue_clients() -> Mapping[str, redis.Redis]:
    """Return a client of each Redis that may have push queues, by name, for looks from outside."""
    urls = settings.QUEUE_REDIS_URLS
    others = _once("queue_clients", lambda: {name: named_redis(name, LOOK_TIMEOUT_SECONDS) for name in urls})
    return {MAIN_REDIS: get_redis(), **others}


def get_ring() -> RingClient:
    """Return this process's view of the ring, kept current by a thread of its own."""

    def build() -> RingClient:
        # It mostly listens. Only what it sends finds out that the server is not the one to listen to any more.
        redis_of_ring = _redis(REDIS_TIMEOUT_SECONDS, health_check_interval=RING_CHECK_SECONDS)
        client = RingClient(redis_of_ring, settings.RING)
        client.start()
        # The first requests come as soon as the process listens, and would find no ingester.
        client.wait_for_first_read(REDIS_TIMEOUT_SECONDS)
        return client

    return _once("ring", build)


# What light processes need as well is built in a module of its own.
get_limits = tenants.get_limits
get_tenant_settings = tenants.get_tenant_settings


def write_address(instance: str) -> str:
    """Return the queue from which an ingester takes its pushes, as it says in the ring: older ones have other names."""
    found = get_ring().snapshot.ring.get(instance)
    return write_queue(instance) if found is None else found.addr


def read_address(instance: str) -> str:
    """Return the queue from which an ingester takes its reads."""
    return read_queue_beside(write_address(instance))


def get_placement() -> RingPlacement:
    """Return the placement of series on the ring."""
    return RingPlacement(get_ring(), get_tenant_settings().write_size)


def get_write_times() -> WriteTimes:
    """Return the times of the last writes of metrics. Commits wait for it, and go on without it."""
    timeout_seconds = LIMITS_TIMEOUT_SECONDS if settings.ROLE == "ingester" else REDIS_TIMEOUT_SECONDS
    return _once("write_times", lambda: WriteTimes(_redis(timeout_seconds), time.monotonic))


def get_catalogue() -> OrmCatalogue:
    """Return the catalogue of blocks in the bucket."""
    return _once("catalogue", OrmCatalogue)


# --------------------------------------------------------------------------------------------------------------- web


def _build_distributor() -> Distributor:
    return Distributor(
        get_placement(),
        get_batcher(),
        get_tenant_settings().limits,
        time.time_ns,
        settings.INGEST.push_deadline_seconds,
        redis_rejection(),
        RateLimiter(get_shared_limits(), time.monotonic),
        SeriesLimiter(get_shared_limits(), time.monotonic),
        get_shared_limits(),
        hash_seed=secrets.randbits(63),
        totals=RedisTotals(_redis(REDIS_TIMEOUT_SECONDS)),
    )


#: Returns the distributor of this process.
get_distributor = partial(_once, "distributor", _build_distributor)


def get_shared_limits() -> RedisLimits:
    """Return the limits of tenants that all distributors share."""
    # Pushes wait for its answers, and go on without one.
    return _once("shared_limits", lambda: RedisLimits(_redis(LIMITS_TIMEOUT_SECONDS)))


def redis_rejection() -> Callable[[], Rejection | None]:
    """Return the check of whether Redis is too full for any push. One of several only costs its ingesters."""
    return (lambda: None) if settings.QUEUE_REDIS_URLS else _get_redis_memory().refusal


def get_queue_redises() -> RedisShardMonitor | None:
    """Return the watch over all Redis with push queues; None where there is only the main one."""

    def build() -> RedisShardMonitor:
        ring = get_ring()
        made = RedisShardMonitor(queue_clients(), settings.REDIS_MAX_MEMORY_BYTES, lambda: ring.snapshot.ring)
        made.start()
        return made

    return _once("queue_redises", build) if settings.QUEUE_REDIS_URLS else None


def _get_redis_memory() -> RedisMemory:
    """Return the gauge of how full the only Redis is."""

    def build() -> RedisMemory:
        ring = get_ring()
        memory = RedisMemory(get_redis(), settings.REDIS_MAX_MEMORY_BYTES, lambda: ring.snapshot.topology.ids)
        memory.start()
        return memory

    return _once("redis_memory", build)


def get_batcher() -> Batcher:
    """Return this process's way to the ingesters."""
    return _once("batcher", _build_batcher)


def _build_batcher() -> Batcher:
    several = get_queue_redises()
    if several is None:
        publisher = _publisher(MAIN_REDIS, _get_redis_memory())
        batcher = _batcher(publisher)
        _read_acks(MAIN_REDIS, publisher, batcher.deliver)
        return batcher
    publishers = {name: _publisher(name, memory) for name, memory in several.memories.items()}
    lanes = {name: RedisShard(name, publishers[name], memory) for name, memory in several.memories.items()}
    batcher = _batcher(ShardedPublisher(lanes, several.name_for))
    for name, lane in lanes.items():
        lane.start(batcher)
        _read_acks(name, publishers[name], lane.deliver)
    return batcher


def _publisher(name: str, memory: RedisMemory) -> RedisPublisher:
    config = settings.INGEST
    # Pushes send themselves: one that finds Redis away is refused at its deadline, after two attempts.
    sending = named_redis(name, min(REDIS_TIMEOUT_SECONDS, config.push_deadline_seconds / 2))
    key = acks_key(new_name())
    return RedisPublisher(sending, key, config.payload_keep_seconds, config.max_queue_messages, memory, write_address)


def _batcher(publisher: Publisher) -> Batcher:
    return Batcher(
        publisher,
        new_batch_id=new_name,
        clock_seconds=time.monotonic,
        max_outstanding_bytes=settings.INGEST.max_outstanding_bytes,
        ttl_seconds=settings.INGEST.payload_keep_seconds,
    )


def _read_acks(name: str, publisher: RedisPublisher, deliver: Callable[[Ack], None]) -> None:
    # Not the client of queries, whose reads wait for half a minute: on a connection that is dead every push would wait.
    client = named_redis(name, POLL_SECONDS + REDIS_TIMEOUT_SECONDS)
    AckReader(client, publisher.reply_key, deliver, publisher.take_discarded).start()


def get_querier() -> Querier:
    """Return the querier of this process."""
    return _once("querier", _build_querier)


def _build_querier() -> Querier:
    config = settings.INGEST
    sources = RedisSources(get_redis(), read_address)
    minimized = None
    if config.query_hedge_seconds > 0:
        minimized = MinimizedReads(sources, config.query_hedge_seconds, config.zone)
    gatherer = QueryFanout(
        get_readers(),
        sources,
        get_catalogue(),
        config.query_deadline_seconds,
        config.query_max_blocks,
        minimized,
        get_catalogue().deletions,
        RollupQuerier(OrmRollups(), blocks_bucket(), config.rollup_labels),
    )
    return Querier(gatherer, get_limits, lambda: time.time_ns() // 1_000_000, get_native_names())


def get_history() -> History:
    """Return the history of functions over months."""

    def build() -> History:
        config = settings.INGEST
        return History(
            OrmRollups(),
            blocks_bucket(),
            config.rollup_labels,
            round(config.upload_seconds * 1000),
            lambda: time.time_ns() // 1_000_000,
            config.query_deadline_seconds,
            time.monotonic,
        )

    return _once("history", build)


def get_releases() -> Releases:
    """Return the finder of services' releases."""
    return Releases(get_querier(), get_history())


#: Ends what a thread asks the querier once the client is gone.
reading_while = _reading_while


def get_readers() -> RingReaders:
    """Return the choice of ingesters for queries."""
    config = settings.INGEST
    return RingReaders(get_ring(), get_tenant_settings(), PendingUploads(get_redis()), config.shard_lookback_seconds)


def get_ring_view() -> RingView:
    """Return the view of the ring for pages."""
    return _once(
        "ring_view",
        lambda: RingView(get_ring(), get_redis(), settings.INGEST.payload_keep_seconds, get_queue_redises()),
    )


def warm_up() -> None:
    """Load the kernels unless that is done, before the first request needs one."""
    _once("warm", _warm_up)


def _warm_up() -> bool:
    warm_up_core_once()
    spare_what_stays()
    return True


def spare_what_stays() -> None:
    """Exclude everything that is loaded now from garbage collection, for it stays as long as the process.

    Modules, models and compiled kernels are some hundred thousand objects. Going through them stops every thread for
    a tenth of a second and was a tenth of the CPU of a push. What is left costs a third of a millisecond and what
    garbage there is in it, so full collections are frequent: a push over REST leaves its request, view and session in a
    cycle, and those that were under way when a younger generation was collected wait for a full one.
    """
    gc.collect()
    gc.freeze()
    # A full collection has to be worth it: CPython puts it off until what is new is a quarter of what the last one
    # left, which is all that was frozen just now. This one leaves next to nothing.
    gc.collect()
    gc.set_threshold(10_000, 10, 5)


# ---------------------------------------------------------------------------------------------------------- ingester


def get_ingester() -> Ingester:
    """Return the ingester of this process."""
    return _once("ingester", lambda: build_ingester(settings.INGEST.instance_id, ingester_directory()))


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
    )
    store.on_samples = get_write_times().note
    return Ingester(
        instance,
        DirectoryLock(directory),
        store,
        bucket=upload_bucket(),
        register=get_catalogue(),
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
    """End the process: its store is in a state that nobody foresaw, and the log has everything for a fresh start."""
    log.critical("ingester_crashed", error=f"{type(error).__name__}: {error}", exc_info=error)
    os._exit(70)


def ingester_worker() -> IngesterWorker:
    """Return the worker for reads and maintenance of this ingester."""
    return _once("ingester_worker", lambda: IngesterWorker(get_ingester(), get_redis()))


# ---------------------------------------------------------------------------------------------------- general worker


def block_worker() -> BlockWorker:
    """Return the worker that reads blocks of the bucket."""

    def build() -> BlockWorker:
        storage = storages[BLOCKS_ALIAS]
        root = Path(storage.location) if isinstance(storage, FileSystemStorage) else None
        # The lock is kept for the life of the process, which is what holds the folder.
        _, folder = _once("block_cache_folder", lambda: claim_folder(settings.INGEST.data_dir / "block-cache"))
        return BlockWorker(BlockCache(blocks_bucket(), root, folder, BLOCK_CACHE_BYTES), get_redis(), count_read)

    return _once("block_worker", build)


def request_maintenance(flush: bool) -> tuple[str, ...]:
    """Have every ingester of the ring seal what is due and upload; with ``flush`` everything is due.

    Returns who was asked. Raises redis.RedisError when nobody could be.
    """
    instances = tuple(instance.id for instance in get_ring().snapshot.instances)
    pipeline = get_redis().pipeline(transaction=False)
    for instance in instances:
        queue = read_address(instance)
        pipeline.lpush(queue, task_message("ingest.maintain", [flush], queue))
    pipeline.execute()
    return instances
