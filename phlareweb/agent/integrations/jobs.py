"""Measures the tasks of Celery, RQ and Dramatiq, and counts those that a program sends."""

from __future__ import annotations

import re
import sys
from collections.abc import Callable
from functools import partial
from typing import Any

from phlareweb.agent.calls import now_ns, running_call, unix_seconds
from phlareweb.agent.delivery.profiles import LabelPairs
from phlareweb.agent.errors import suppress_own
from phlareweb.agent.integrations.call_scopes import CallScope
from phlareweb.agent.integrations.destinations import CLUSTER, host_name, outcome_at, status_of_error
from phlareweb.agent.integrations.queue_time import count_wait
from phlareweb.agent.labels import BoundedNames
from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.queries import ONLY_OUTCOME, TASK_EVENT, TASK_SENT
from phlareweb.agent.redaction import PLACEHOLDER, without_secrets
from phlareweb.agent.wrapping import Scope, wrap

#: Names of queues and routing keys may contain ids, which must not use up the label sets of tasks.
MAX_QUEUES = 100
MAX_SENT_NAMES = 1000
MAX_TASK_EVENTS = 2000
#: The server compares only the last two hours, which must also have some tasks that ran in time.
_MAX_DELAY_MINUTES = 60
#: With RabbitMQ's quorum queues, Celery puts the 28 bits of a delay before the routing key, at each retry.
_DELAY_PREFIX = r"\A(?:(?:[01]\.){28})+"
_ISO_TIME = r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)?"
#: The header of a Celery message, or the option of a Dramatiq message, with the Unix time from which it waits.
_QUEUED_AT = "phlare_queued_at"

_queues = BoundedNames(MAX_QUEUES, "queues")
_sent_names = BoundedNames(MAX_SENT_NAMES, "pairs of a task and the queue that it is sent to")
_task_events = BoundedNames(MAX_TASK_EVENTS, "kinds of delayed and discarded tasks")


def task_labels(task: object, queue: object) -> LabelPairs:
    """Return the labels of a task that has come from a queue."""
    return ("task", str(task)), ("queue", _queues[without_secrets(str(queue))])


def _sent_name(task: object, queue: object) -> str:
    """Return ``TASK to QUEUE``, with the names that the task's worker will report."""
    return _sent_names[" to ".join(value for _, value in task_labels(task, queue))]


def _count_sent(profiler: ProcessProfiler, task: object, queue: object, is_delayed: bool = False) -> None:
    if profiler.config.outgoing:
        profiler.count_query(now_ns(), (TASK_SENT, _sent_name(task, queue), 1, int(is_delayed)))


def _count_event(profiler: ProcessProfiler, task: object, queue: object, event: str) -> None:
    if profiler.config.outgoing:
        profiler.count_query(now_ns(), (TASK_EVENT, _task_events[f"{_sent_name(task, queue)}: {event}"], 1, 0))


def job_labels(function: Any) -> LabelPairs:
    """Return the labels of a task that has no other name than its function's."""
    while isinstance(function, partial):
        function = function.func
    named = function if hasattr(function, "__qualname__") else type(function)
    return (("task", f"{getattr(named, '__module__', None) or 'builtins'}.{named.__qualname__}"),)


class Job(CallScope):
    """One run of a task."""

    __slots__ = ("_queued_at",)

    def __init__(self, profiler: ProcessProfiler, labels: LabelPairs, queued_at: object = None) -> None:
        """``queued_at`` is a Unix time."""
        super().__init__(profiler, labels)
        self._queued_at = queued_at

    def enter(self) -> None:
        super().enter()
        if isinstance(self._queued_at, int | float):
            count_wait(self.profiler, unix_seconds() - self._queued_at)


def _unix_time(timestamp: Any) -> float:
    """Convert a ``datetime``. Without a time zone, it is in UTC."""
    utc = sys.modules["datetime"].UTC
    return float((timestamp if timestamp.tzinfo else timestamp.replace(tzinfo=utc)).timestamp())


def _celery_due_time(request: Any) -> float | None:
    # Protocol 2 makes each header an attribute. Sentry replaces `headers`, which is all that protocol 1 has.
    sent_at = getattr(request, _QUEUED_AT, None) or (getattr(request, "headers", None) or {}).get(_QUEUED_AT)
    if not isinstance(sent_at, int | float):
        return None
    if not request.eta:
        return sent_at
    eta = _parse_eta(request.eta)
    return None if eta is None else max(sent_at, eta)


def _parse_eta(eta: object) -> float | None:
    # While it formats the error for a malformed text, the parser can replace the exception of a signal handler.
    if not re.fullmatch(_ISO_TIME, str(eta)):
        return None
    with suppress_own(ValueError):
        return _unix_time(sys.modules["datetime"].datetime.fromisoformat(str(eta)))
    return None


def _celery_queue(received: Any) -> str:
    """Return the routing key of a request or a message."""
    delivery = getattr(received, "delivery_info", None) or {}
    return re.sub(_DELAY_PREFIX, "", str(delivery.get("routing_key") or ""))


def _configured_routing_keys(application: Any) -> set[str]:
    """Return the names and routing keys of a Celery application's queues, without making it create them."""
    queues = getattr(vars(application).get("amqp"), "__dict__", {}).get("queues", {})
    return {key for queue in tuple(queues.values()) for key in (queue.name, queue.routing_key)}


class _CeleryJob(Job):
    """Begins and ends in separate signals. A time limit can keep Celery from sending the second one."""

    __slots__ = ("_request", "_task")

    def __init__(self, profiler: ProcessProfiler, task: Any) -> None:
        self._task, self._request = task, getattr(task, "request", None)
        queue = _celery_queue(self._request)
        if queue and not profiler.config.free_text and queue not in _configured_routing_keys(task.app):
            queue = PLACEHOLDER
        super().__init__(profiler, task_labels(getattr(task, "name", ""), queue), _celery_due_time(self._request))

    def is_left_over(self) -> bool:
        """Return whether this is the current call, although its task has ended."""
        return (
            hasattr(self, "call")
            and self.call is running_call()
            and self._request not in self._task.request_stack.stack
        )


def _hook_celery(profiler: ProcessProfiler, signals: Any) -> None:
    running: dict[int, _CeleryJob] = {}  # by the address of the task's request; a retry has the same task id

    def on_publish(headers: Any = None, **_keywords: Any) -> None:
        if type(headers) is dict and profiler.is_enabled and profiler.config.queue_time:
            headers[_QUEUED_AT] = unix_seconds()

    def on_published(
        sender: Any = None, headers: Any = None, body: Any = None, routing_key: Any = None, **_keywords: Any
    ) -> None:
        queue = re.sub(_DELAY_PREFIX, "", str(routing_key or ""))
        # Protocol 2 has it in the headers, and protocol 1 in the body.
        eta = next((fields["eta"] for fields in (headers, body) if type(fields) is dict and fields.get("eta")), None)
        _count_sent(profiler, sender, queue, is_delayed=eta is not None)
        if eta is not None and (due_at := _parse_eta(eta)) is not None:
            minutes = max(0, round((due_at - unix_seconds()) / 60))
            if minutes <= _MAX_DELAY_MINUTES:
                _count_event(profiler, sender, queue, f"due in {minutes} min")

    def on_revoked(sender: Any = None, request: Any = None, terminated: Any = None, **_keywords: Any) -> None:
        if not terminated:  # otherwise it has run; a task that has expired is revoked too
            _count_event(profiler, getattr(sender, "name", ""), _celery_queue(request), "revoked")

    def on_unknown(name: Any = None, message: Any = None, **_keywords: Any) -> None:
        if type(name) is str:
            _count_event(profiler, name, _celery_queue(message), "unknown")

    def on_worker_start(**_keywords: Any) -> None:
        profiler.ensure_started()

    def on_task_start(task: Any = None, **_keywords: Any) -> None:
        if running_call() is not None:
            for key, job in running.copy().items():
                if job.is_left_over():
                    running.pop(key).abort(None)
        job = running[id(getattr(task, "request", None))] = _CeleryJob(profiler, task)
        job.enter()

    def fail(task: Any, error: object) -> None:
        if isinstance(error, BaseException) and (job := running.get(id(getattr(task, "request", None)))):
            job.call.fail(error)

    def on_failure(sender: Any = None, **_keywords: Any) -> None:
        fail(sender, sys.exception())  # the signal's exception may be a copy without a traceback

    def on_retry(sender: Any = None, reason: Any = None, **_keywords: Any) -> None:
        fail(sender, getattr(reason, "exc", None))

    def on_task_end(task: Any = None, state: Any = None, **_keywords: Any) -> None:
        if state is None:  # an eager task propagates its exception
            fail(task, sys.exception())
        if job := running.get(key := id(getattr(task, "request", None))):
            job.end()
            del running[key]

    def raise_interruption(responses: Any, _signal: Any, sender: Any) -> None:
        """Celery only logs the exception of a receiver, even if it is a task's time limit."""
        for receiver, error in responses:
            if isinstance(error, Exception) and receiver in receivers.values():
                if job := running.pop(id(getattr(sender, "request", None)), None):
                    job.abort(None)
                raise error

    receivers: dict[str, Callable[..., None]] = {
        "before_task_publish": on_publish,
        "after_task_publish": on_published,
        "worker_process_init": on_worker_start,
        "task_prerun": on_task_start,
        "task_failure": on_failure,
        "task_revoked": on_revoked,
        "task_unknown": on_unknown,
        "task_retry": on_retry,
        "task_postrun": on_task_end,
    }
    for name, receiver in receivers.items():
        getattr(signals, name).connect(receiver, weak=False)
    wrap(signals.Signal, "send", after=raise_interruption)


class _Publication(Scope):
    """Counts Celery's attempts to send a task over AMQP. With Redis and SQS, their clients' hooks do that."""

    def __init__(self, profiler: ProcessProfiler, application: Any) -> None:
        self._profiler, self._application = profiler, application

    def leave(self, result: Any, error: BaseException | None) -> None:
        pool = getattr(vars(self._application).get("amqp"), "_producer_pool", None)
        if pool is not None and (broker := pool.connections.connection).transport_cls in ("amqp", "amqps", "pyamqp"):
            # With several brokers, each connection of the pool fails over on its own.
            has_alternatives = len(set(broker.alt)) > 1
            port = broker.port or broker.transport.default_port
            address = CLUSTER if has_alternatives else host_name(broker.hostname, port)
            self._profiler.count_query(
                now_ns(), ONLY_OUTCOME, None, outcome_at("amqp", address, status_of_error(error))
            )


def _hook_celery_application(profiler: ProcessProfiler, module: Any) -> None:
    if profiler.config.outgoing:
        wrap(module.Celery, "send_task", around=lambda application: _Publication(profiler, application))


def _hook_rq_queue(profiler: ProcessProfiler, module: Any) -> None:
    def count(_result: Any, queue: Any, job: Any) -> None:
        # `func_name` would unpickle a job that was loaded, such as one whose dependency has finished.
        _count_sent(profiler, job._func_name if type(job._func_name) is str else "", queue.name)

    wrap(module.Queue, "_enqueue_job" if hasattr(module.Queue, "_enqueue_job") else "enqueue_job", after=count)


def _hook_rq(profiler: ProcessProfiler, module: Any) -> None:
    def new_job(job: Any) -> Scope:
        labels = task_labels("", "")
        with suppress_own(Exception):  # the job cannot be deserialized, which RQ reports itself
            labels = task_labels(job.func_name, job.origin)
        return Job(profiler, labels, _unix_time(job.enqueued_at) if getattr(job, "enqueued_at", None) else None)

    wrap(module.Job, "perform", around=new_job)


def _hook_dramatiq(profiler: ProcessProfiler, dramatiq: Any) -> None:
    thread = getattr(dramatiq.worker, "WorkerThread", None) or dramatiq.worker._WorkerThread
    control_flow = (dramatiq.Retry, dramatiq.RateLimitExceeded, dramatiq.middleware.SkipMessage)
    is_worker = False

    def new_job(_worker: Any, message: Any) -> Scope:
        queued_at = message.options.get(_QUEUED_AT, message.message_timestamp / 1000)
        return Job(profiler, task_labels(message.actor_name, message.queue_name), queued_at)

    # A message has the time of its creation. That is too early if a worker enqueues it: after a delay, for a retry, or
    # as the next step of a pipeline.
    def stamp_message(_broker: Any, signal: str, message: Any) -> None:
        nonlocal is_worker
        is_worker = is_worker or signal == "worker_boot"
        if signal == "enqueue" and is_worker and profiler.config.queue_time:
            message.options[_QUEUED_AT] = max(unix_seconds(), message.options.get("eta", 0) / 1000)

    def count_message(_broker: Any, signal: str, message: Any, delay: Any) -> None:
        if signal == "enqueue" and delay is None:
            _count_sent(profiler, message.actor_name, message.queue_name)
        # A worker sends a delayed message again when it is due, and only that counts as sent.
        elif signal == "enqueue" and (minutes := max(0, int(delay // 60_000))) <= _MAX_DELAY_MINUTES:
            queue = dramatiq.common.q_name(message.queue_name)
            _count_event(profiler, message.actor_name, queue, f"held for {minutes} min")

    def fail(_message: Any, exception: BaseException) -> None:
        if not isinstance(exception, control_flow) and (call := running_call()):
            call.fail(exception)

    wrap(thread, "process_message", around=new_job)
    wrap(dramatiq.MessageProxy, "stuff_exception", before=fail)
    wrap(dramatiq.Broker, "emit_before", before=stamp_message)
    wrap(dramatiq.Broker, "emit_after", before=count_message)


HOOKS = {
    "celery.app.base": _hook_celery_application,
    "celery.signals": _hook_celery,
    "dramatiq": _hook_dramatiq,
    "rq.job": _hook_rq,
    "rq.queue": _hook_rq_queue,
}
