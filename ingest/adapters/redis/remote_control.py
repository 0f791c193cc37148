"""Replaces those of Celery's remote commands that would omit a queue, reveal a secret, or divert or hold back tasks.

Celery's configuration is Django's settings, with the URLs of Redis and of webhooks. Flower would show them all.
"""

from typing import Any

import celery
from celery.worker.control import control_command, inspect_command
from django.conf import settings


@inspect_command()
def active_queues(state: Any) -> list[dict[str, Any]]:
    """List the task queues that a worker is consuming, on any thread."""
    consumer = state.consumer
    of_event_loop = consumer.task_consumer.queues if consumer.task_consumer else []
    return [queue.as_dict(recurse=True) for queue in (*of_event_loop, *consumer.threaded_queues)]


@inspect_command()
def stats(state: Any, **_options: Any) -> dict[str, Any]:
    """Request worker statistics."""
    found: dict[str, Any] = state.consumer.controller.stats()
    found.get("broker", {}).pop("hostname", None)  # the whole URL, with its password
    return found


@inspect_command(alias="dump_conf")
def conf(state: Any, **_options: Any) -> dict[str, Any]:
    """List the configuration of tasks and workers."""
    return {
        name: getattr(settings, name) for name in dir(settings) if name.startswith(("CELERY_TASK", "CELERY_WORKER"))
    }


@inspect_command()
def report(state: Any) -> dict[str, str]:
    """Show the versions, for bug reports."""
    return {"ok": f"phlareweb {settings.VERSION}, Celery {celery.__version__}"}


@control_command(name="add_consumer", alias="cancel_consumer")
def change_queues(state: Any, **_options: Any) -> dict[str, str]:
    """Reject the command: a worker would discard another application's tasks, or neglect its own."""
    return {"error": "The queues of a phlareweb process follow from its role and its id, and cannot be changed."}


@control_command()
def rate_limit(state: Any, **_options: Any) -> dict[str, str]:
    """Reject the command: a limited worker would take writes from their queue, but not store them."""
    return {"error": "The tasks of phlareweb cannot be rate limited. Set the tenant's ingestion rate limit instead."}
