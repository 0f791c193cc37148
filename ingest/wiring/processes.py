"""Builds the core objects of each process from the settings, on first use.

Nothing is built at import time, so a process pays only for what it uses.
"""

import secrets
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from django.conf import settings
from django.core.files.storage import FileSystemStorage, storages

from ingest.adapters.catalogue.orm_catalogue import OrmCatalogue
from ingest.adapters.catalogue.orm_rollups import OrmRollups
from ingest.adapters.catalogue.orm_sums import OrmSums
from ingest.adapters.catalogue.rollback_guard import RollbackGuard
from ingest.adapters.catalogue.storages_bucket import BLOCKS_ALIAS, blocks_bucket
from ingest.adapters.catalogue.tenant_tombstones import TombstoneWatch
from ingest.adapters.cluster.pending_uploads import PendingUploads
from ingest.adapters.cluster.ring_membership import RingPlacement, RingReaders, catch_up
from ingest.adapters.cluster.ring_view import RingView
from ingest.adapters.read_path.block_cache import BlockCache, claim_folder, clear_abandoned_folders
from ingest.adapters.read_path.query_pairs import at_once
from ingest.adapters.read_path.redis_sources import RedisSources
from ingest.adapters.read_path.workers import BlockWorker
from ingest.adapters.read_path.write_times import WriteTimes
from ingest.adapters.redis.keys import acks_key, new_name
from ingest.adapters.redis.redis_pipeline import POLL_SECONDS
from ingest.adapters.write_path.metrics import count_read
from ingest.adapters.write_path.redis_acks import AckReader
from ingest.adapters.write_path.redis_limits import RedisLimits
from ingest.adapters.write_path.redis_memory import RedisMemory
from ingest.adapters.write_path.redis_publisher import RedisPublisher
from ingest.adapters.write_path.redis_shards import RedisShardMonitor
from ingest.adapters.write_path.redis_totals import RedisTotals
from ingest.adapters.write_path.sharded_publisher import RedisShard, ShardedPublisher
from ingest.clock import unix_ms
from ingest.distributor.batcher import Batcher
from ingest.distributor.ports import Publisher
from ingest.distributor.push import Distributor
from ingest.distributor.rates import RateLimiter
from ingest.distributor.series import SeriesLimiter
from ingest.ingester.directory_lock import DirectoryLock
from ingest.insights.releases.detection import Releases
from ingest.jit.warm_up import freeze_loaded_objects, warm_up_core_once
from ingest.profiles.reasons import Rejection
from ingest.profiles.record.acks import Ack
from ingest.querier.fanout import QueryFanout
from ingest.querier.history import History
from ingest.querier.ports import MinimizedReads
from ingest.querier.rollups import RollupQuerier
from ingest.querier.service import Querier
from ingest.wiring import redis_clients, tenants
from ingest.wiring.outcomes import AckRecorder
from ingest.wiring.redis_clients import REDIS_TIMEOUT_SECONDS, main_redis, named_redis, queue_clients
from ingest.wiring.singleton import singleton
from ingest.wiring.symbolization import get_native_names
from ring.client import RingClient
from ring.core.desc import MAIN_REDIS

#: Timeout for checking the distributors' shared limits. It is short, because pushes wait for the check.
LIMITS_TIMEOUT_SECONDS = 0.25
#: Idle time after which the connection that subscribes to ring changes is health-checked.
RING_CHECK_SECONDS = 5
#: Disk space for local copies of blocks from a remote bucket.
BLOCK_CACHE_BYTES = 2 << 30


# ------------------------------------------------------------------------------------------------------------ shared


@singleton
def get_ring() -> RingClient:
    """Return this process's view of the ring, which a background thread refreshes."""
    # This client mostly listens, so it needs health checks to notice a failover.
    redis_of_ring = main_redis(REDIS_TIMEOUT_SECONDS, health_check_interval=RING_CHECK_SECONDS)
    client = RingClient(redis_of_ring, settings.RING)
    client.start()
    # Requests arrive as soon as the process listens, and would otherwise see an empty ring.
    client.wait_for_first_read(REDIS_TIMEOUT_SECONDS)
    return client


# Defined in separate modules, because lightweight processes need them too.
get_redis = redis_clients.get_redis
get_limits = tenants.get_limits
get_tenant_settings = tenants.get_tenant_settings


def get_placement() -> RingPlacement:
    """Return the object that maps each series to its replica set on the ring."""
    return RingPlacement(get_ring(), get_tenant_settings().write_size, partial(catch_up, get_ring()))


@singleton
def get_write_times() -> WriteTimes:
    """Return the tracker of recent metric writes.

    An ingester's commit waits until the tracker has recorded the write, but succeeds even if recording fails.
    """
    timeout_seconds = LIMITS_TIMEOUT_SECONDS if settings.ROLE == "ingester" else REDIS_TIMEOUT_SECONDS
    return WriteTimes(main_redis(timeout_seconds), time.monotonic)


@singleton
def get_catalogue() -> OrmCatalogue:
    """Return the catalogue of blocks in the bucket."""
    return OrmCatalogue(get_rollback_guard())


@singleton
def get_rollback_guard() -> RollbackGuard:
    """Return the guard that this process's storage checks update, and that its queries consult."""
    return RollbackGuard()


# --------------------------------------------------------------------------------------------------------------- web


@singleton
def get_distributor() -> Distributor:
    """Return the distributor of this process."""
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
        totals=RedisTotals(main_redis(REDIS_TIMEOUT_SECONDS)),
    )


@singleton
def get_shared_limits() -> RedisLimits:
    """Return the tenant limits that all distributors share."""
    # Pushes wait for this client, and proceed if it times out.
    return RedisLimits(main_redis(LIMITS_TIMEOUT_SECONDS))


def redis_rejection() -> Callable[[], Rejection | None]:
    """Return a function that rejects pushes while Redis is nearly full.

    With several Redis servers, the function never rejects a push, because a full server affects only its own ingesters.
    """
    return (lambda: None) if settings.QUEUE_REDIS_URLS else _get_redis_memory().rejection


def get_queue_redises() -> RedisShardMonitor | None:
    """Return the monitor of all Redis servers with push queues, or None if only the main Redis is configured."""
    return _get_shard_monitor() if settings.QUEUE_REDIS_URLS else None


@singleton
def _get_shard_monitor() -> RedisShardMonitor:
    ring = get_ring()
    monitor = RedisShardMonitor(queue_clients(), settings.REDIS_MAX_MEMORY_BYTES, lambda: ring.snapshot.ring)
    monitor.start()
    return monitor


@singleton
def _get_redis_memory() -> RedisMemory:
    """Return the memory monitor for a setup with a single Redis."""
    ring = get_ring()
    memory = RedisMemory(get_redis(), settings.REDIS_MAX_MEMORY_BYTES, lambda: ring.snapshot.topology.ids)
    memory.start()
    return memory


@singleton
def get_batcher() -> Batcher:
    """Return the batcher that sends this process's pushes to the ingesters."""
    monitor = get_queue_redises()
    if monitor is None:
        publisher = _publisher(MAIN_REDIS, _get_redis_memory())
        batcher = _batcher(publisher)
        _read_acks(MAIN_REDIS, publisher, batcher.deliver)
        return batcher
    publishers = {name: _publisher(name, memory) for name, memory in monitor.memories.items()}
    shards = {name: RedisShard(name, publishers[name], memory) for name, memory in monitor.memories.items()}
    batcher = _batcher(ShardedPublisher(shards, monitor.name_for))
    for name, shard in shards.items():
        shard.start(batcher)
        _read_acks(name, publishers[name], shard.deliver)
    return batcher


def _publisher(name: str, memory: RedisMemory) -> RedisPublisher:
    config = settings.INGEST
    # Request threads send batches themselves, so both attempts must fit within the push deadline.
    sending = named_redis(name, min(REDIS_TIMEOUT_SECONDS, config.push_deadline_seconds / 2))
    key = acks_key(new_name())
    return RedisPublisher(sending, key, config.payload_keep_seconds, config.max_queue_messages, memory)


def _batcher(publisher: Publisher) -> Batcher:
    suffix = settings.RING.rules.replication.batch_suffix
    return Batcher(
        publisher,
        new_batch_id=lambda: new_name() + suffix,
        clock_seconds=time.monotonic,
        max_outstanding_bytes=settings.INGEST.max_outstanding_bytes,
        ttl_seconds=settings.INGEST.payload_keep_seconds,
        observer=AckRecorder(),
    )


def _read_acks(name: str, publisher: RedisPublisher, deliver: Callable[[Ack], None]) -> None:
    # Use a client with a short timeout, because every push would wait on a dead connection.
    client = named_redis(name, POLL_SECONDS + REDIS_TIMEOUT_SECONDS)
    AckReader(client, publisher.reply_key, deliver, publisher.drain_discarded).start()


@singleton
def get_querier() -> Querier:
    """Return the querier of this process."""
    config = settings.INGEST
    readers = get_readers()
    sources = RedisSources(get_redis(), readers.has_stopped)
    minimized = None
    if config.query_hedge_seconds > 0:
        minimized = MinimizedReads(sources, config.query_hedge_seconds, config.zone)
    fanout = QueryFanout(
        readers,
        sources,
        get_catalogue(),
        config.query_deadline_seconds,
        config.query_max_blocks,
        minimized,
        get_catalogue().deletions,
        RollupQuerier(OrmRollups(), blocks_bucket(), config.rollup_labels),
    )
    return Querier(
        fanout,
        get_limits,
        unix_ms,
        get_native_names(),
        at_once,
        OrmSums(get_rollback_guard()),
    )


@singleton
def get_history() -> History:
    """Return the querier for the long-term history of functions."""
    config = settings.INGEST
    return History(
        OrmRollups(get_rollback_guard()),
        blocks_bucket(),
        config.rollup_labels,
        round(config.upload_seconds * 1000),
        unix_ms,
        config.query_deadline_seconds,
        time.monotonic,
    )


def get_releases() -> Releases:
    """Return the service that finds releases."""
    return Releases(get_querier(), get_history())


def get_readers() -> RingReaders:
    """Return the object that selects the ingesters for a query."""
    config = settings.INGEST
    return RingReaders(get_ring(), get_tenant_settings(), PendingUploads(get_redis()), config.shard_lookback_seconds)


@singleton
def get_ring_view() -> RingView:
    """Return the view of the ring for pages."""
    return RingView(get_ring(), get_redis(), settings.INGEST.payload_keep_seconds, get_queue_redises())


@singleton
def warm_up() -> bool:
    """Load the kernels once, before the first request needs them."""
    warm_up_core_once()
    freeze_loaded_objects()
    return True


# ---------------------------------------------------------------------------------------------------- general worker


@singleton
def get_block_worker() -> BlockWorker:
    """Return the worker that reads blocks of the bucket."""
    storage = storages[BLOCKS_ALIAS]
    root = Path(storage.location) if isinstance(storage, FileSystemStorage) else None
    _, folder = _get_block_cache_folder()
    cache = BlockCache(blocks_bucket(), root, folder, BLOCK_CACHE_BYTES)
    if root is None:  # only then does the cache have copies on disk
        TombstoneWatch(cache.evict_tenants).start()
    return BlockWorker(cache, get_redis(), count_read)


def clear_abandoned_block_caches() -> None:
    """Delete what earlier workers have downloaded. No process would evict a removed tenant's blocks from there."""
    clear_abandoned_folders(_block_caches())


@singleton
def _get_block_cache_folder() -> tuple[DirectoryLock, Path]:
    """The folder is ours only while its lock is held, so the lock lives as long as the process."""
    return claim_folder(_block_caches())


def _block_caches() -> Path:
    return Path(settings.INGEST.data_dir, "block-cache")
