"""Decides which queues a worker consumes. A task from a foreign queue would be lost, or run in the wrong name."""

from typing import Any

import structlog
from django.conf import settings

from ingest.adapters.redis.keys import BLOCKS_QUEUE, GENERAL_QUEUE

log = structlog.get_logger(__name__)


def celery_name(queue: str) -> str:
    """Return a queue's name without the ring's prefix, which Celery adds by itself."""
    return queue.removeprefix(settings.RING.key_prefix)


def requested_worker_queues(app: Any, *own: str) -> set[str]:
    """Return the queues of general workers that the option -Q, or else the role, has selected.

    Any other name is logged and left out, except those in ``own``, which the process consumes anyway.
    """
    requested = set(app.amqp.queues.consume_from)
    of_workers = {celery_name(GENERAL_QUEUE), celery_name(BLOCKS_QUEUE)}
    if foreign := sorted(requested - of_workers - set(own)):
        hint = "Remove them from -Q. A process finds its queues without that option."
        log.warning("foreign_queues_ignored", queues=foreign, hint=hint)
    return requested & of_workers
