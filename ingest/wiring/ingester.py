"""Wires up an ingester process."""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path

import redis
from django.conf import settings

from ingest.adapters.cluster.ingester_process import IngesterProcess
from ingest.adapters.cluster.redis_commands import claim_command, send_result
from ingest.adapters.cluster.replica_runner import ReplicaRunner
from ingest.adapters.cluster.roster_records import OrmRosterArchive
from ingest.adapters.cluster.status_publisher import StatusPublisher
from ingest.adapters.read_path.write_times import NOTES_WRITES
from ingest.adapters.redis.keys import write_queue
from ingest.adapters.redis.redis_pipeline import Command, PinnedConnection
from ingest.adapters.write_path.batch_writer import BatchWriter
from ingest.adapters.write_path.stall_monitor import StallMonitor
from ingest.ingester.ingester_lock import LOCK_FILE
from ingest.ingester.replica_files import ReplicaFiles
from ingest.ingester.service import Ingester
from ingest.ingester.shutdown import ShutdownMarker, ShutdownPlan
from ingest.wiring.processes import (
    REDIS_TIMEOUT_SECONDS,
    get_ingester,
    get_redis,
    ingester_directory,
    named_redis,
    queue_clients,
)
from ingest.wiring.singleton import singleton
from ring.core.desc import MAIN_REDIS
from ring.lease import LeaseHolder, NameLease
from ring.lifecycler import Lifecycler
from ring.redis_store import RedisRingStore
from ring.replica import Replica


@singleton
def ingester_process() -> IngesterProcess:
    """Return the object that manages this ingester process's lifecycle."""
    config, ring = settings.INGEST, settings.RING
    ingester, queue = get_ingester(), write_queue(config.instance_id)
    return IngesterProcess(
        ingester,
        Lifecycler(
            get_redis(),
            ring,
            config.instance_id,
            queue,
            config.zone,
            versions=(NOTES_WRITES,),
            queue_redis=settings.QUEUE_REDIS,
        ),
        _replica_runner(),
        StatusPublisher(ingester, get_redis(), _poll_write_stall),
        ShutdownMarker(ingester_directory()),
        ShutdownPlan(config.flush_on_shutdown, ring.unregister_on_shutdown, ring.clear_tokens_on_shutdown),
        lambda: os.kill(os.getpid(), signal.SIGTERM),
        _drain_pushes,
    )


def _poll_write_stall() -> float:
    """Return the seconds of the longest current stall among this ingester's push queues."""
    if get_ingester().queue_problem():  # the poll would only delay the status that reports this
        return 0.0
    return max(monitor.poll() for monitor in _get_stall_monitors())


@singleton
def _get_stall_monitors() -> list[StallMonitor]:
    queue, clients = write_queue(settings.INGEST.instance_id), queue_clients()
    writers = batch_writers().items()
    return [StallMonitor(writer, partial(clients[name].llen, queue), time.monotonic) for name, writer in writers]


def _drain_pushes() -> None:
    for writer in batch_writers().values():
        writer.drain(settings.INGEST.push_deadline_seconds)


@singleton
def _replica_runner() -> ReplicaRunner:
    ingester = get_ingester()
    return ReplicaRunner(ingester, partial(new_replica, ingester, ingester_directory()), _commits_on_own_redis)


def new_replica(ingester: Ingester, directory: Path) -> Replica:
    """Return the replica of an ingester that has locked its directory."""
    config = settings.INGEST
    store = RedisRingStore(get_redis(), settings.RING.name)
    lease = NameLease(store, ingester.instance, LeaseHolder.of_this_process(directory / LOCK_FILE), time.monotonic)
    disk, archive = ReplicaFiles(directory), OrmRosterArchive(settings.RING.name)
    return Replica(store, settings.RING, lease, disk, archive, ingester, config.push_deadline_seconds, time.monotonic)


def _commits_on_own_redis() -> int:
    """Return the commit count that was sent with the acks on the ingester's own Redis, or 0 if it is unknown."""
    if settings.QUEUE_REDIS != MAIN_REDIS:
        with suppress(redis.RedisError), named_redis(settings.QUEUE_REDIS, REDIS_TIMEOUT_SECONDS) as client:
            return RedisRingStore(client, settings.RING.name).commits(settings.INGEST.instance_id) or 0
    return 0


@singleton
def batch_writers() -> Mapping[str, BatchWriter]:
    """Return the writers of this ingester's push queues, by the name of their Redis.

    There is always a queue on the main Redis. If the ingester has its own Redis server, there is a second queue on that
    server.
    """
    ingester, queue, name = get_ingester(), write_queue(settings.INGEST.instance_id), settings.QUEUE_REDIS
    runner, store = _replica_runner(), RedisRingStore(get_redis(), settings.RING.name)

    def record_commits() -> Command:
        return store.commits_command(ingester.instance, runner.replica.commits)

    writers = {MAIN_REDIS: BatchWriter(PinnedConnection(get_redis()), queue, runner.write, before_acks=record_commits)}
    if name != MAIN_REDIS:
        # The lease is on the main Redis, and these pushes must continue without that.
        write = partial(runner.write, needs_lease=False)
        connection = PinnedConnection(named_redis(name, REDIS_TIMEOUT_SECONDS))
        writers[name] = BatchWriter(connection, queue, write, before_acks=record_commits)
    return writers


def execute_command(name: str, reply_to: str) -> None:
    """Execute an operator command on this ingester, unless its caller has timed out."""
    command = claim_command(get_redis(), name)
    if command is not None:
        ingester_process().follow(command, lambda result: send_result(get_redis(), reply_to, result))
