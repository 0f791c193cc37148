"""Celery bootsteps: they run an ingester, or prepare a general worker.

These are *worker* steps, because consumer steps restart whenever the broker connection drops. The steps depend on the
pool, so they start before the consumer receives any message, and can still run tasks after it has stopped.
"""

import os
import sys
from typing import Any, NoReturn

import structlog
from celery import bootsteps
from celery.concurrency import get_implementation, solo
from celery.signals import worker_init
from django.conf import settings
from django.core.exceptions import ImproperlyConfigured

from ingest.adapters.cluster.ingester_process import IngesterProcess
from ingest.adapters.redis.keys import BLOCKS_QUEUE, GENERAL_QUEUE, instance_of_queue, write_queue
from ingest.adapters.redis.own_queues import celery_name, requested_worker_queues
from ingest.adapters.redis.queue_consumer import QueueConsumer, unacknowledged_queue
from ingest.adapters.redis.task_pools import GeneralWorkerPool
from ingest.jobs import periodic, rules
from ingest.storage.files.errors import NewerFormatError
from ingest.wiring import ingester, processes
from ring.errors import NameInUseError

log = structlog.get_logger(__name__)

#: Modules of the pools that run tasks in the worker process itself. An ingester's heads must be in one process.
POOL_MODULES = ("solo", "thread")


@worker_init.connect
def _configure_general_worker(sender: Any, **_kwargs: Any) -> None:
    """Select the queues and the pool. Bootsteps are created after this, so it would be too late for them."""
    if settings.ROLE != "worker":
        return
    requested = requested_worker_queues(sender.app)
    sender.app.amqp.queues.select(sorted(requested or {celery_name(GENERAL_QUEUE), celery_name(BLOCKS_QUEUE)}))
    if not _does_periodic_work(sender):
        return
    pool = _pool_name(sender)
    if pool != "thread":
        reason = "Periodic tasks share their state, so they run on threads of one process."
        log.info("pool_replaced", pool=pool, reason=reason)
    if pool == "solo":
        sender.concurrency = 1
    sender.pool_cls, sender.options["autoscale"] = GeneralWorkerPool, None
    sender.prefetch_multiplier = 0  # no limit, or jobs that wait for the pool would keep periodic tasks in the queue


def _pool_name(worker: Any) -> str:
    return str(get_implementation(worker.pool_cls).__module__.rpartition(".")[2])


def _does_periodic_work(worker: Any) -> bool:
    return celery_name(GENERAL_QUEUE) in worker.app.amqp.queues.consume_from


def _exit_as_duplicate(error: NameInUseError) -> NoReturn:
    log.critical("ingester_name_in_use", error=str(error))
    os._exit(1)  # during a shutdown, Celery would replace the exit code with 0


class IngesterStep(bootsteps.StartStopStep):
    """Starts and stops the :class:`IngesterProcess` with the worker."""

    requires = ("celery.worker.components:Pool",)

    def __init__(self, parent: Any, **kwargs: Any) -> None:
        """Validate the instance id and the worker pool.

        A pool with child processes is rejected, because each child would have only part of the in-memory data.
        """
        super().__init__(parent, **kwargs)
        pool = _pool_name(parent)
        if pool not in POOL_MODULES:
            raise ImproperlyConfigured(
                f"An ingester cannot run in the {pool} pool, because each child process would have only a "
                "part of the ingester's in-memory data. Start the worker with -P solo."
            )
        if not settings.INGEST.instance_id:
            raise ImproperlyConfigured("An ingester needs an instance id: set PHLARE_INSTANCE_ID.")
        if instance_of_queue(write_queue(settings.INGEST.instance_id)) != settings.INGEST.instance_id:
            raise ImproperlyConfigured(
                "PHLARE_INSTANCE_ID is used as a queue name, so it must consist of at most 200 letters, "
                "digits or ._- characters. It must not begin with a dot or end with .read."
            )
        if parent.hostname.startswith("celery@"):  # the default, which all ingesters of a host would share
            parent.hostname = settings.INGEST.instance_id + parent.hostname.removeprefix("celery")
        self._process: IngesterProcess | None = None
        if pool != "solo":
            reason = "A thread pool would reorder the writes, and move their backlog from Redis into this process."
            log.info("pool_replaced", pool=pool, reason=reason)
            parent.pool_cls = solo.TaskPool

    def start(self, parent: Any) -> None:
        """See :meth:`IngesterProcess.start`."""
        process = ingester.build_ingester_process(parent)
        ingester.RUNNING_PROCESS.set_result(process)
        try:
            process.start()
        except NewerFormatError as error:
            log.critical("newer_format", error=str(error))
            sys.exit(1)
        except NameInUseError as error:
            _exit_as_duplicate(error)
        self._process = process
        log.info("ingester_serving", ingester=settings.INGEST.instance_id, zone=settings.INGEST.zone)

    def close(self, parent: Any) -> None:
        """In a warm shutdown, Celery calls this before it stops any step."""
        if self._process is not None:
            self._process.begin_stop()

    def stop(self, parent: Any) -> None:
        """See :meth:`IngesterProcess.stop`."""
        if self._process is not None:
            try:
                self._process.stop()
            except NameInUseError as error:
                _exit_as_duplicate(error)
            self._process = None

    def terminate(self, parent: Any) -> None:
        """Treat a cold shutdown like a warm shutdown, because the WAL must be closed in either case."""
        self.stop(parent)


class BlockReadsStep(bootsteps.StartStopStep):
    """Gives block reads their own consumers in a worker that has other tasks too. Some of those wait for reads."""

    requires = ("celery.worker.components:Pool",)

    def __init__(self, parent: Any, **kwargs: Any) -> None:
        super().__init__(parent, **kwargs)
        self._consumers: list[QueueConsumer] = []

    def start(self, parent: Any) -> None:
        """Take the queue of block reads from the event loop, and start as many consumers as the concurrency says."""
        app, blocks = parent.app, celery_name(BLOCKS_QUEUE)
        if not (_does_periodic_work(parent) and blocks in app.amqp.queues.consume_from):
            return
        app.amqp.queues.deselect([blocks])
        parent.consumer.threaded_queues.append(unacknowledged_queue(blocks))
        parent.consumer.update_strategies()  # prepares the tasks, which Celery would do only once it is connected
        for _ in range(parent.concurrency):
            self._consumers.append(QueueConsumer(app.connection_for_read(), blocks, parent.consumer.run_message))
            self._consumers[-1].start()

    def close(self, parent: Any) -> None:
        """Take no further reads."""
        for consumer in self._consumers:
            consumer.end()

    def stop(self, parent: Any) -> None:
        """Finish the running reads."""
        self.close(parent)
        while self._consumers:
            self._consumers.pop().close()

    terminate = stop


class StorageStep(bootsteps.StartStopStep):
    """Checks at startup that the database matches the bucket. Retention and compaction do not run before this check."""

    requires = ("celery.worker.components:Pool",)

    def start(self, parent: Any) -> None:
        """Delete earlier workers' cached blocks. Start the first check, if this worker does periodic work."""
        processes.clear_abandoned_block_caches()
        if _does_periodic_work(parent):
            periodic.check_storage()


class RulesStep(bootsteps.StartStopStep):
    """Prevents alerts from expiring during a restart.

    After a restart, firing alerts are close to their expiry in the Alertmanagers. They are therefore resent
    immediately, without waiting for the first periodic tick.
    """

    requires = ("celery.worker.components:Pool",)

    def start(self, parent: Any) -> None:
        """Start resending firing alerts, if this worker evaluates rules."""
        if _does_periodic_work(parent):
            rules.repeat_alerts()

    def stop(self, parent: Any) -> None:
        """Release the leases on the rule groups that are being evaluated, so that another worker can claim them."""
        rules.hand_over()

    terminate = stop
