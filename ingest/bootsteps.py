"""The worker step that makes a Celery worker an ingester: replay and join before the first message, leave at the end.
And those that look after messages of older processes, and after alerts that fire.

They are *worker* steps, because a consumer step starts anew whenever the broker connection drops. They need the pool,
so that they start before the consumer takes its first message and stop after the consumer took its last.
"""

from __future__ import annotations

import os
import signal
from functools import cache
from typing import Any

import structlog
from celery import bootsteps
from django.conf import settings
from django.core.exceptions import ImproperlyConfigured

from ingest.adapters.catalogue.storages_bucket import warn_of_blocks
from ingest.adapters.cluster.ingester_process import IngesterProcess
from ingest.adapters.read_path.task_queue import TaskQueue
from ingest.adapters.redis.keys import BLOCKS_QUEUE, GENERAL_QUEUE, instance_of_queue, read_queue, write_queue
from ingest.adapters.write_path.legacy_queues import LegacyQueues
from ingest.adapters.write_path.push_queue import PushQueue
from ingest.jit.warm_up import warm_up_core_once
from ingest.wiring import administration, periodic, processes, queues, rules

log = structlog.get_logger(__name__)

#: Modules of the pools that run tasks in the worker's own process: an ingester's heads are memory of one process.
POOL_MODULES = ("solo", "thread")
_SIGNALS_AT_ONCE = 256


@cache
def _signals() -> int:
    """Return a file descriptor that has a byte to read for each signal. For the main thread."""
    reader, writer = os.pipe()
    os.set_blocking(writer, False)
    signal.set_wakeup_fd(writer, warn_on_full_buffer=False)
    return reader


def _does_periodic_work(worker: Any) -> bool:
    return any(GENERAL_QUEUE.endswith(name) for name in worker.app.amqp.queues.consume_from)


class IngesterStep(bootsteps.StartStopStep):
    """Owns the ingester and its membership for the life of the worker."""

    requires = ("celery.worker.components:Pool",)

    def __init__(self, parent: Any, **kwargs: Any) -> None:
        """Refuse a pool whose children would each hold a part of the heads."""
        super().__init__(parent, **kwargs)
        pool = parent.pool_cls.__module__.rpartition(".")[2]
        if pool not in POOL_MODULES:
            raise ImproperlyConfigured(
                f"An ingester cannot run in the {pool} pool: each child process would hold a part of the heads. "
                f"Start the worker with -P solo (or -P threads)."
            )
        if not settings.INGEST.instance_id:
            raise ImproperlyConfigured("An ingester needs an instance id: set PHLARE_INSTANCE_ID.")
        if instance_of_queue(write_queue(settings.INGEST.instance_id)) != settings.INGEST.instance_id:
            raise ImproperlyConfigured(
                "PHLARE_INSTANCE_ID names a queue: at most 200 letters, digits or ._- that neither begin with a dot "
                "nor end with .read."
            )
        self._process: IngesterProcess | None = None
        self._pushes: list[PushQueue] = []
        self._tasks: TaskQueue | None = None
        # An ingester reads its queues itself, whatever the worker's command line says.
        for queue in (write_queue(settings.INGEST.instance_id), read_queue(settings.INGEST.instance_id)):
            parent.app.amqp.queues.deselect(queue.removeprefix(settings.RING.key_prefix))

    def start(self, parent: Any) -> None:
        """Take the data directory, compile, replay, join; then take messages."""
        self._process = administration.ingester_process()
        self._pushes = administration.push_queues()
        self._process.start(prepare=warm_up_core_once, settle=processes.spare_what_stays)
        self._tasks = administration.task_queue(parent.app.tasks)
        for queue in (*self._pushes, self._tasks):
            queue.start()
        warn_of_blocks()
        log.info("ingester_serving", ingester=settings.INGEST.instance_id, zone=settings.INGEST.zone)

    def register_with_event_loop(self, parent: Any, hub: Any) -> None:
        """Give Celery's loop something to wait for: without any queue to read it would wake ten times a second."""
        hub.add_reader(_signals(), os.read, _signals(), _SIGNALS_AT_ONCE)

    def close(self, parent: Any) -> None:
        """Announce that the ingester leaves; runs before any step is stopped, so before the rest of a warm shutdown."""
        if self._tasks is not None:
            self._tasks.end()
        if self._process is not None:
            self._process.announce_leaving()

    def stop(self, parent: Any) -> None:
        """Leave: finish the pushes taken, ship if configured, stay in the ring unless all is shipped."""
        if self._tasks is not None:
            self._tasks.close()
        for queue in self._pushes:
            queue.end()
        for queue in self._pushes:
            queue.close()
        self._tasks, self._pushes = None, []
        if self._process is not None:
            self._process.stop()
            self._process = None

    def terminate(self, parent: Any) -> None:
        """A cold shutdown also closes the log; there is nothing that needs less care."""
        self.stop(parent)


class LegacyQueuesStep(bootsteps.StartStopStep):
    """Takes over what waits for this worker under the names of older versions."""

    requires = ("celery.worker.components:Pool",)

    def __init__(self, parent: Any, **kwargs: Any) -> None:
        """Start nothing yet."""
        super().__init__(parent, **kwargs)
        self._earlier: LegacyQueues | None = None

    def start(self, parent: Any) -> None:
        """Start looking, unless the names are still in use."""
        instance = settings.INGEST.instance_id if settings.ROLE == "ingester" else ""
        served = (write_queue(instance), read_queue(instance)) if instance else (GENERAL_QUEUE, BLOCKS_QUEUE)
        self._earlier = queues.earlier_queues(*served)
        if self._earlier is not None:
            self._earlier.start()

    def stop(self, parent: Any) -> None:
        """Stop looking."""
        if self._earlier is not None:
            self._earlier.close()
            self._earlier = None

    terminate = stop


class StorageStep(bootsteps.StartStopStep):
    """Checks the database against the bucket at the start, because retention and compaction wait for the result."""

    requires = ("celery.worker.components:Pool",)

    def start(self, parent: Any) -> None:
        """Start the first check, if this worker does periodic work."""
        if _does_periodic_work(parent):
            periodic.check_storage()


class RulesStep(bootsteps.StartStopStep):
    """Keeps alerts on time over a restart.

    Alertmanagers hear of those that fire before the first tick, for they are about to expire.
    """

    requires = ("celery.worker.components:Pool",)

    def start(self, parent: Any) -> None:
        """Begin to repeat alerts, if this worker is one of those that evaluate rules."""
        if _does_periodic_work(parent):
            rules.repeat_alerts()

    def stop(self, parent: Any) -> None:
        """Leave the groups that are being evaluated to the next worker."""
        rules.hand_over()

    terminate = stop
