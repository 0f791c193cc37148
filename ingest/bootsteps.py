"""Celery bootsteps that run an ingester, drain legacy queues, check storage and resend firing alerts.

The ingester step replays the WAL and joins the ring before the first message, and leaves the ring at shutdown. These
are *worker* steps, because consumer steps restart whenever the broker connection drops. The steps depend on the pool,
so they start before the consumer receives any message, and can still run tasks after it has stopped.
"""

from __future__ import annotations

import os
import sys
from typing import Any, NoReturn

import structlog
from celery import bootsteps
from celery.concurrency import solo
from django.conf import settings
from django.core.exceptions import ImproperlyConfigured

from ingest.adapters.cluster.ingester_process import IngesterProcess
from ingest.adapters.redis.keys import BLOCKS_QUEUE, GENERAL_QUEUE, instance_of_queue, read_queue, write_queue
from ingest.adapters.write_path.legacy_queues import LegacyQueues
from ingest.jobs import periodic, rules
from ingest.storage.files.errors import NewerFormatError
from ingest.wiring import ingester, queues
from ring.errors import NameInUseError

log = structlog.get_logger(__name__)

#: Modules of the pools that run tasks in the worker process itself. An ingester's heads must be in one process.
POOL_MODULES = ("solo", "thread")


def _does_periodic_work(worker: Any) -> bool:
    return any(GENERAL_QUEUE.endswith(name) for name in worker.app.amqp.queues.consume_from)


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
        pool = parent.pool_cls.__module__.rpartition(".")[2]
        if pool not in POOL_MODULES:
            raise ImproperlyConfigured(
                f"An ingester cannot run in the {pool} pool, because each child process would have only a "
                "part of the ingester's in-memory data. Start the worker with -P solo (or -P threads)."
            )
        if not settings.INGEST.instance_id:
            raise ImproperlyConfigured("An ingester needs an instance id: set PHLARE_INSTANCE_ID.")
        if instance_of_queue(write_queue(settings.INGEST.instance_id)) != settings.INGEST.instance_id:
            raise ImproperlyConfigured(
                "PHLARE_INSTANCE_ID is used as a queue name, so it must consist of at most 200 letters, "
                "digits or ._- characters. It must not begin with a dot or end with .read."
            )
        self._process: IngesterProcess | None = None
        # A thread pool would reorder the writes, and move their backlog from Redis into this process.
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


class LegacyQueuesStep(bootsteps.StartStopStep):
    """Takes over this worker's messages from legacy queues, whose names older versions used."""

    requires = ("celery.worker.components:Pool",)

    def __init__(self, parent: Any, **kwargs: Any) -> None:
        super().__init__(parent, **kwargs)
        self._earlier: LegacyQueues | None = None

    def start(self, parent: Any) -> None:
        """Start polling the legacy queues, unless they have the same names as the current queues."""
        instance = settings.INGEST.instance_id if settings.ROLE == "ingester" else ""
        served = (write_queue(instance), read_queue(instance)) if instance else (GENERAL_QUEUE, BLOCKS_QUEUE)
        self._earlier = queues.earlier_queues(*served)
        if self._earlier is not None:
            self._earlier.start()

    def stop(self, parent: Any) -> None:
        """Stop polling."""
        if self._earlier is not None:
            self._earlier.close()
            self._earlier = None

    terminate = stop


class StorageStep(bootsteps.StartStopStep):
    """Checks at startup that the database matches the bucket. Retention and compaction do not run before this check."""

    requires = ("celery.worker.components:Pool",)

    def start(self, parent: Any) -> None:
        """Start the first check, if this worker does periodic work."""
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
