"""Lists the work of a service, and pairs its successes with the evidence for how many there should be."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from enum import StrEnum
from typing import Final, NamedTuple

import msgspec
import numpy as np

from ingest.insights.calls.arrays import F64
from ingest.insights.findings.shortfalls.counts import ServiceCounts, WorkCounts
from ingest.insights.findings.shortfalls.thresholds import BUSY_RATE, MIN_RATE_MINUTES
from ingest.profiles.calls import LABEL_TASK, Handler
from ingest.profiles.outcomes import Server, StatusClass, class_of

#: Errors are confined to a route that has more than this share of them.
_CONFINED_SHARE: Final = 0.8


class Basis(StrEnum):
    """Where an expectation comes from, the best evidence first."""

    ATTEMPTS = "attempts"  #: what the service sent to a server
    SENT = "sent"  #: what profiled producers sent to a queue
    STATUSES = "statuses"  #: the requests that arrived
    RATE = "rate"  #: the rate until now


class Work(msgspec.Struct, frozen=True, omit_defaults=True):
    """Something that should keep succeeding."""

    basis: Basis
    service: str
    handler: Handler | None = None  #: None for all routes, or all tasks
    is_of_tasks: bool = False
    server: Server | None = None
    queue: str = ""
    former_queue: str = ""  #: the baseline of tasks that were moved to a queue which the service has never consumed
    #: The tasks of the queue that the service runs. Applications on different brokers share names such as ``celery``.
    tasks: tuple[str, ...] = ()
    former_server: Server | None = None  #: the baseline of an address that has never worked
    #: The routes whose success is a redirect, as after a form.
    redirecting: tuple[Handler, ...] = ()
    is_unknown_task: bool = False  #: the workers receive it, and discard it

    @property
    def family(self) -> tuple[str, ...]:
        """What the work of all handlers has in common with that of each one."""
        kind = "tasks" if self.is_of_tasks else ""
        if self.is_unknown_task:
            kind = "unknown tasks"
        return self.basis, self.service, kind, *(self.server or ()), self.queue

    @property
    def key(self) -> str:
        """Identifies the work."""
        return "\0".join((*self.family, *(self.handler or ())))

    def includes(self, handler: Handler) -> bool:
        """Return whether the calls of a handler belong to this work."""
        return handler == self.handler if self.handler else (handler.label == LABEL_TASK) == self.is_of_tasks


class WorkSeries(NamedTuple):
    """The counts of one work in each step. A task that has run counts as a success: failures have their own check."""

    succeeded: F64
    expected: F64 | None  #: None if only the rate is known
    errors: Mapping[str, F64] = {}  #: by status
    #: Calls that fall in a lull, but not because of these errors: those of a server's callers, or of the other routes.
    control: F64 | None = None


def list_work(counts: WorkCounts, service: str) -> Iterator[Work]:
    """Yield the work of a service in the order of :class:`Basis`.

    Within each basis, the work of all handlers together comes before that of single handlers.
    """
    own = counts.services[service]
    for server in own.attempts:
        if server.address != "[other destinations]":
            yield Work(Basis.ATTEMPTS, service, server=server, former_server=_former_server(counts, own, server))
    yield from _queue_work(counts, service)
    yield from _status_work(own, service)
    yield from _rate_work(own, service)


def _queue_work(counts: WorkCounts, service: str) -> Iterator[Work]:
    for queue, task in sorted(counts.services[service].unknown):
        handler = Handler(LABEL_TASK, task)
        yield Work(Basis.SENT, service, handler, is_of_tasks=True, queue=queue, tasks=(task,), is_unknown_task=True)
    for (queue, former), tasks in _consumed_tasks(counts, counts.services[service]).items():
        whole = Work(
            Basis.SENT, service, is_of_tasks=True, queue=queue, former_queue=former, tasks=tuple(sorted(tasks))
        )
        yield whole
        if len(tasks) > 1:
            for task in whole.tasks:
                yield msgspec.structs.replace(whole, handler=Handler(LABEL_TASK, task), tasks=(task,))


def _status_work(own: ServiceCounts, service: str) -> Iterator[Work]:
    redirecting = tuple(handler for handler, statuses in own.statuses.items() if _redirects(handler, statuses))
    yield Work(Basis.STATUSES, service, redirecting=redirecting)
    for handler in own.calls:
        is_route = handler.label != LABEL_TASK and not handler.is_mixture
        if is_route and len(own.statuses.get(handler, ())) > 1:
            yield Work(Basis.STATUSES, service, handler, redirecting=(handler,) if handler in redirecting else ())


def _rate_work(own: ServiceCounts, service: str) -> Iterator[Work]:
    """Yield the work whose rate of calls is checked: all requests of a service, all its tasks, and single handlers.

    A single handler is included only if it was busy, and has stopped while others go on.
    """
    for is_of_tasks in sorted({handler.label == LABEL_TASK for handler in own.calls}):
        whole = Work(Basis.RATE, service, is_of_tasks=is_of_tasks)
        yield whole
        handlers = [handler for handler in own.calls if whole.includes(handler) and not handler.is_mixture]
        stopped = [handler for handler in handlers if not own.calls[handler][-3:].any()]
        if stopped == handlers:
            continue
        for handler in stopped:
            if own.calls[handler].sum() >= BUSY_RATE * MIN_RATE_MINUTES:
                yield Work(Basis.RATE, service, handler, is_of_tasks)


def series_of(counts: WorkCounts, work: Work) -> WorkSeries:
    """Return the series of a work, which need not have any counts."""
    if work.server is not None:
        return _attempt_series(counts, work, work.server)
    if work.basis is Basis.STATUSES:
        return _status_series(counts, work)
    if work.basis is Basis.SENT:
        return _queue_series(counts, work)
    return _rate_series(counts, work)


def observed_minutes(counts: WorkCounts, work: Work) -> F64:
    """Return the fraction of each step for which a work's counts are known. A rate needs heartbeats."""
    if work.basis is Basis.RATE:
        return counts.lengths * (counts.heartbeats(work.service) > 0)
    return counts.lengths


def _attempt_series(counts: WorkCounts, work: Work, server: Server) -> WorkSeries:
    own = counts.services[work.service]
    rows = list(own.attempts.get(server, {}).items())
    if work.former_server is not None:
        rows += own.attempts.get(work.former_server, {}).items()
    callers = own.callers.get(server, {}).keys() & own.calls.keys()
    control = counts.total(own.calls[handler] for handler in callers)
    return _by_status(counts, control, ((status, _is_served(status), row) for status, row in rows))


def _status_series(counts: WorkCounts, work: Work) -> WorkSeries:
    own = counts.services[work.service]
    if work.handler is None:
        handlers, control = list(filter(work.includes, own.statuses)), None
    else:
        handlers, control = [work.handler], counts.requests(work.service) - own.calls.get(work.handler, 0)
    rows = []
    for handler in handlers:
        usual = StatusClass.REDIRECTED if handler in work.redirecting else StatusClass.SUCCEEDED
        rows += [(status, class_of(status) is usual, row) for status, row in own.statuses.get(handler, {}).items()]
    return _by_status(counts, control, rows)


def _queue_series(counts: WorkCounts, work: Work) -> WorkSeries:
    services = counts.services.values()
    ran = counts.total(tasks_of(counts, work, other.consumed) for other in services if other.consumed)
    if work.is_unknown_task:
        return WorkSeries(ran, ran + tasks_of(counts, work, counts.services[work.service].unknown))
    due = counts.total(tasks_of(counts, work, other.sent) for other in services if other.sent)
    due += _overdue_delayed_tasks(counts, work, ran)
    revoked = counts.total(tasks_of(counts, work, other.revoked) for other in services if other.revoked)
    # Those that the workers do not know are a work of their own.
    discarded = revoked + counts.total(tasks_of(counts, work, other.unknown) for other in services if other.unknown)
    if discarded.any():
        # A worker discards a task after it was due, so each discard cancels the latest task before it.
        totals = np.maximum((due - discarded).cumsum(), 0)
        due = np.diff(np.minimum.accumulate(totals[::-1])[::-1], prepend=0)
    return WorkSeries(ran, due)


def _overdue_delayed_tasks(counts: WorkCounts, work: Work, ran: F64) -> F64:
    """Return the held tasks that became due after the workers' last activity. Earlier ones have counted as sent."""
    held = counts.total(tasks_of(counts, work, other.held) for other in counts.services.values() if other.held)
    active = np.flatnonzero(ran + tasks_of(counts, work, counts.services[work.service].sent))
    # The sender's upload may count a task one step after the worker's.
    held[: active.max(initial=-1) + 2] = 0
    return held


def tasks_of(counts: WorkCounts, work: Work, rows: Mapping[tuple[str, str], F64]) -> F64:
    """Return the sum of a work's rows among those by queue and task."""
    queues = (work.queue, work.former_queue) if work.former_queue else (work.queue,)
    return counts.total(rows[queue, task] for task in work.tasks for queue in queues if (queue, task) in rows)


def _rate_series(counts: WorkCounts, work: Work) -> WorkSeries:
    own = counts.services[work.service]
    handlers = [handler for handler in own.calls if work.includes(handler)]
    # Scanners and load balancers find a server that its users cannot.
    routed = [handler for handler in handlers if not handler.is_mixture or _serves(own.statuses.get(handler, {}))]
    return WorkSeries(counts.total(own.calls[handler] for handler in routed), None)


def is_confined(counts: WorkCounts, work: Work, status: str, step: int) -> bool:
    """Return whether most of a service's errors from a step on are those of one route, or match no route."""
    statuses = counts.services[work.service].statuses
    errors = {handler: rows[status][step:].sum() for handler, rows in statuses.items() if status in rows}
    return any(
        count > _CONFINED_SHARE * sum(errors.values()) and not (handler.is_mixture and _serves(statuses[handler]))
        for handler, count in errors.items()
    )


def affected_callers(counts: WorkCounts, work: Work, status: str, steps: slice) -> list[Handler]:
    """Return the handlers whose attempts on the work's server had a status, the most affected first."""
    callers = counts.services[work.service].callers.get(work.server, {}) if work.server else {}
    errors = {handler: rows[status][steps].sum() for handler, rows in callers.items() if status in rows}
    return sorted(filter(errors.__getitem__, errors), key=lambda handler: (-errors[handler], handler))


def server_callers(counts: WorkCounts, service: str, server: Server, steps: slice) -> Iterator[dict[str, float]]:
    """Yield the attempts by status of each route and task that uses a service's server."""
    for name, other in counts.services.items():
        if server.has_address or name == service:
            for statuses in other.callers.get(server, {}).values():
                yield {status: float(row[steps].sum()) for status, row in statuses.items()}


def sent_to(counts: WorkCounts, work: Work, links: Mapping[str, str]) -> dict[str, F64]:
    """Return the counts sent to ``work``, by profiled caller. ``links`` has the service behind each address."""
    if work.is_of_tasks:
        consumed = (key for key in counts.services[work.service].consumed if work.includes(Handler(LABEL_TASK, key[1])))
        keys = {(work.queue, task) for task in work.tasks} or set(consumed)
        rows = {name: [other.sent[key] for key in keys & other.sent.keys()] for name, other in counts.services.items()}
        if work.basis is Basis.SENT:  # its senders are only named, so it is harmless that released tasks count twice
            for name, other in counts.services.items():
                rows[name] += [other.held[key] for key in keys & other.held.keys()]
    else:
        rows = {
            name: [
                row
                for server, statuses in other.attempts.items()
                if links.get(server.address) == work.service
                for row in statuses.values()
            ]
            for name, other in counts.services.items()
        }
    return {name: counts.total(own) for name, own in sorted(rows.items()) if own}


def _by_status(counts: WorkCounts, control: F64 | None, rows: Iterable[tuple[str, bool, F64]]) -> WorkSeries:
    successes, errors = [], dict[str, F64]()
    for status, is_success, row in rows:
        if is_success:
            successes.append(row)
        else:
            errors[status] = errors.get(status, 0) + row
    succeeded = np.maximum(counts.total(successes), 0)
    return WorkSeries(succeeded, succeeded + counts.total(errors.values()), errors, control)


def _is_served(status: str) -> bool:
    return class_of(status) in (StatusClass.SUCCEEDED, StatusClass.REDIRECTED)


def _serves(statuses: Mapping[str, F64]) -> bool:
    return any(class_of(status) is StatusClass.SUCCEEDED for status in statuses)


def _redirects(handler: Handler, statuses: Mapping[str, F64]) -> bool:
    """Return whether most of the first requests to a form, or all to any other route, were redirected."""
    redirects = [row for status, row in statuses.items() if class_of(status) is StatusClass.REDIRECTED]
    if not redirects or handler.is_mixture:
        return False
    if handler.method != "POST":
        return not _serves(statuses)
    calls = np.sum(list(statuses.values()), axis=0).cumsum()
    third = int(calls.searchsorted(calls[-1] / 3))
    return bool(2 * np.sum(redirects, axis=0)[: third + 1].sum() > calls[third])


def _is_replaced(old: F64, new: F64) -> bool:
    """Return whether one series ended when another began, as in a rolling deploy."""
    if not (old.any() and new.any()) or old[-3:].any():
        return False
    return bool(-3 <= old.nonzero()[0][-1] - new.nonzero()[0][0] <= 10)


def _former_server(counts: WorkCounts, own: ServiceCounts, server: Server) -> Server | None:
    """Return the only server that an address without any success has replaced, at a deploy."""
    if any(map(_is_served, statuses := own.attempts.get(server, {}))):
        return None
    new = counts.total(statuses.values())
    if not counts.was_deployed(own, int(np.argmax(new > 0))):  # a crawler moves from site to site
        return None
    replaced = [
        other
        for other, rows in own.attempts.items()
        if other != server and other.system == server.system and _is_replaced(counts.total(rows.values()), new)
    ]
    return replaced[0] if len(replaced) == 1 else None


def _consumed_tasks(counts: WorkCounts, own: ServiceCounts) -> dict[tuple[str, str], set[str]]:
    """Return the tasks that are sent to a service, by their queue and their former queue."""
    tasks: dict[tuple[str, str], set[str]] = defaultdict(set)
    queues: dict[str, dict[str, F64]] = defaultdict(dict)
    for (queue, task), ran in own.consumed.items():
        queues[task][queue] = ran
    if not queues:
        return {}
    for other in counts.services.values():
        for (queue, task), row in other.sent.items():
            if queue in queues[task]:
                tasks[queue, ""].add(task)
            elif former := next((name for name, ran in queues[task].items() if _is_replaced(ran, row)), ""):
                tasks[queue, former].add(task)
    return tasks
