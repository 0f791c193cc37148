"""Measures the tasks of Celery, RQ and Dramatiq."""

from __future__ import annotations

import re
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import partial, wraps
from typing import Any

from phlareweb.agent.calls import Call, running_call, unix_seconds
from phlareweb.agent.delivery.profiles import LabelPairs
from phlareweb.agent.integrations.queue_time import count_wait
from phlareweb.agent.labels import BoundedNames
from phlareweb.agent.profiler import ProcessProfiler

#: Names of queues and routing keys may contain ids, which must not use up the label sets of tasks.
MAX_QUEUES = 100
#: With RabbitMQ's quorum queues, Celery puts the 28 bits of a delay before the routing key, at each retry.
_DELAY_PREFIX = r"\A(?:(?:[01]\.){28})+"
#: The header of a Celery message, or the option of a Dramatiq message, with the Unix time from which it waits.
_QUEUED_AT = "phlare_queued_at"

_queues = BoundedNames(MAX_QUEUES, "queues")


def _task_labels(task: object, queue: object) -> LabelPairs:
    return ("task", str(task)), ("queue", _queues[str(queue)])


def job_labels(function: Any) -> LabelPairs:
    """Return the labels of a task that has no other name than its function's."""
    while isinstance(function, partial):
        function = function.func
    named = function if hasattr(function, "__qualname__") else type(function)
    return (("task", f"{getattr(named, '__module__', None) or 'builtins'}.{named.__qualname__}"),)


def run_job(
    profiler: ProcessProfiler, labels: LabelPairs, function: Callable[[], Any], queued_at: object = None
) -> Any:
    """Run a function as one call, which fails if the function raises. ``queued_at`` is a Unix time."""
    call = profiler.begin_call(labels)
    if isinstance(queued_at, int | float):
        count_wait(profiler, unix_seconds() - queued_at)
    try:
        return function()
    except BaseException as error:
        call.fail(error)
        raise
    finally:
        call.end()


def _unix_time(timestamp: Any) -> float:
    """Convert a ``datetime``. Without a time zone, it is in UTC."""
    utc = sys.modules["datetime"].UTC
    return float((timestamp if timestamp.tzinfo else timestamp.replace(tzinfo=utc)).timestamp())


def _hook_celery(profiler: ProcessProfiler, signals: Any) -> None:
    running: dict[int, Call] = {}  # by the address of the task's request; a retry has the same task id

    def on_publish(headers: Any = None, **_keywords: Any) -> None:
        if type(headers) is dict and profiler.is_enabled and profiler.config.queue_time:
            headers[_QUEUED_AT] = unix_seconds()

    def count_task_wait(request: Any, due_at: float) -> None:
        if request.eta:  # the worker waits for this time by its own clock
            due_at = max(due_at, _unix_time(sys.modules["datetime"].datetime.fromisoformat(str(request.eta))))
        count_wait(profiler, unix_seconds() - due_at)

    def on_worker_start(**_keywords: Any) -> None:
        profiler.ensure_started()

    def on_task_start(task: Any = None, **_keywords: Any) -> None:
        request = getattr(task, "request", None)
        delivery = getattr(request, "delivery_info", None) or {}
        queue = re.sub(_DELAY_PREFIX, "", str(delivery.get("routing_key") or ""))
        running[id(request)] = profiler.begin_call(_task_labels(getattr(task, "name", ""), queue))
        # Protocol 2 makes each header an attribute. Sentry replaces `headers`, which is all that protocol 1 has.
        sent_at = getattr(request, _QUEUED_AT, None) or (getattr(request, "headers", None) or {}).get(_QUEUED_AT)
        if isinstance(sent_at, int | float):
            with suppress(ValueError):  # an invalid `eta`
                count_task_wait(request, sent_at)

    def fail(task: Any, error: object) -> None:
        if isinstance(error, BaseException) and (call := running.get(id(getattr(task, "request", None)))):
            call.fail(error)

    def on_failure(sender: Any = None, **_keywords: Any) -> None:
        fail(sender, sys.exception())  # the signal's exception may be a copy without a traceback

    def on_retry(sender: Any = None, reason: Any = None, **_keywords: Any) -> None:
        fail(sender, getattr(reason, "exc", None))

    def on_task_end(task: Any = None, state: Any = None, **_keywords: Any) -> None:
        if state is None:  # an eager task propagates its exception
            fail(task, sys.exception())
        if (call := running.pop(id(getattr(task, "request", None)), None)) is not None:
            call.end()

    signals.before_task_publish.connect(on_publish, weak=False)
    signals.worker_process_init.connect(on_worker_start, weak=False)
    signals.task_prerun.connect(on_task_start, weak=False)
    signals.task_failure.connect(on_failure, weak=False)
    signals.task_retry.connect(on_retry, weak=False)
    signals.task_postrun.connect(on_task_end, weak=False)


def _hook_rq(profiler: ProcessProfiler, module: Any) -> None:
    original = module.Job.perform

    @wraps(original)
    def perform(job: Any, *arguments: Any, **keywords: Any) -> Any:
        try:
            labels = _task_labels(job.func_name, job.origin)
        except Exception:  # the job cannot be deserialized, which RQ reports itself
            labels = _task_labels("", "")
        queued_at = _unix_time(job.enqueued_at) if getattr(job, "enqueued_at", None) else None
        return run_job(profiler, labels, partial(original, job, *arguments, **keywords), queued_at)

    module.Job.perform = perform


def _hook_dramatiq(profiler: ProcessProfiler, dramatiq: Any) -> None:
    thread = getattr(dramatiq.worker, "WorkerThread", None) or dramatiq.worker._WorkerThread
    process, store_exception = thread.process_message, dramatiq.MessageProxy.stuff_exception
    control_flow = (dramatiq.Retry, dramatiq.RateLimitExceeded, dramatiq.middleware.SkipMessage)
    is_worker = False

    @wraps(process)
    def process_message(worker: Any, message: Any) -> Any:
        labels = _task_labels(message.actor_name, message.queue_name)
        queued_at = message.options.get(_QUEUED_AT, message.message_timestamp / 1000)
        return run_job(profiler, labels, partial(process, worker, message), queued_at)

    # A message has the time of its creation. That is too early if a worker enqueues it: after a delay, for a retry, or
    # as the next step of a pipeline.
    @wraps(emit_before := dramatiq.Broker.emit_before)
    def stamp_message(broker: Any, signal: str, *arguments: Any, **keywords: Any) -> Any:
        nonlocal is_worker
        is_worker = is_worker or signal == "worker_boot"
        if signal == "enqueue" and is_worker and profiler.config.queue_time:
            options = arguments[0].options
            options[_QUEUED_AT] = max(unix_seconds(), options.get("eta", 0) / 1000)
        return emit_before(broker, signal, *arguments, **keywords)

    @wraps(store_exception)
    def stuff_exception(message: Any, exception: BaseException) -> None:
        if not isinstance(exception, control_flow) and (call := running_call()):
            call.fail(exception)
        store_exception(message, exception)

    thread.process_message, dramatiq.MessageProxy.stuff_exception = process_message, stuff_exception
    dramatiq.Broker.emit_before = stamp_message


HOOKS = {"celery.signals": _hook_celery, "dramatiq": _hook_dramatiq, "rq.job": _hook_rq}
