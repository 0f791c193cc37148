"""The counts that services upload per minute, and the checks that run on them. Minute 0 is a Monday's midnight."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import fields
from typing import Any

import numpy as np

from ingest.insights.findings.shortfalls.counts import ServiceCounts, WorkCounts
from ingest.insights.findings.shortfalls.jobs import WatchedJob, recent_jobs, watch_jobs
from ingest.insights.findings.shortfalls.shortfall import Shortfall
from ingest.insights.findings.shortfalls.thresholds import WINDOW_MINUTES
from ingest.insights.findings.shortfalls.tracking import ShortfallState, track_shortfalls
from ingest.insights.findings.suppression import SuppressionRule
from ingest.insights.process_state.schedules import JobRun
from phlareweb.common.profiles.call_types import (
    CALL_OUTCOMES,
    CALLS,
    DESTINATION_OUTCOMES,
    TASK_EVENTS,
    TASKS_DELAYED,
    TASKS_SENT,
)
from phlareweb.common.profiles.process_state import HEARTBEATS, WORKER_BUSY, WORKER_CAPACITY
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.time_units import MS_PER_MINUTE

HOUR, DAY, WEEK = 60, 1440, 7 * 1440
MONDAY_MS = 1_767_571_200_000


def time_ms(minute: float) -> int:
    return MONDAY_MS + round(minute * MS_PER_MINUTE)


class Fleet:
    """Each method adds one value per minute, or a constant."""

    def __init__(self, minutes: int, seed: int = 0) -> None:
        self.minutes, self.random = np.arange(minutes), np.random.default_rng(seed)
        self.links: dict[str, str] = {}
        self.history_reads = 0
        self.applied_rules: set[SuppressionRule] = set()
        self._counts = WorkCounts(time_ms(0), time_ms(minutes), MS_PER_MINUTE)
        self._runs: dict[str, list[JobRun]] = defaultdict(list)

    def during(self, start: float, minutes: float = np.inf) -> np.ndarray:
        """Return the fraction of each minute that is in a period."""
        return np.clip(np.minimum(self.minutes + 1, start + minutes) - np.maximum(self.minutes, start), 0, 1)

    def arrivals(self, rate: Any, spread: float = 0.1) -> np.ndarray:
        """Return Poisson counts whose rate wanders by ``spread``, over about ten minutes."""
        kernel = 0.9 ** np.arange(60)
        noise = np.convolve(self.random.normal(size=len(self.minutes) + 59), kernel / np.linalg.norm(kernel), "valid")
        return self.random.poisson(rate * np.exp(spread * noise))

    def _add(self, kind: ProfileType, service: str, leaf: str, values: Any, **labels: str) -> None:
        self._counts.add(kind, {"service_name": service, **labels}, leaf, np.zeros(len(self.minutes)) + values)

    def run(self, service: str, is_running: Any = 1, restarts: Iterable[int] = ()) -> None:
        self._add(HEARTBEATS, service, "serving", 6 * is_running)
        self._add(HEARTBEATS, service, "stopped", np.isin(self.minutes, list(restarts)))

    def serve(self, service: str, route: str, calls: Any, status: str = "HTTP 200") -> None:
        """An empty status stands for a profiler that sends no outcomes."""
        method, _, path = route.partition(" ")
        self._add(CALLS, service, path, calls, route=path, method=method)
        self._add(CALL_OUTCOMES, service, status, calls, route=path, method=method)

    def attempt(self, service: str, server: str, attempts: Any, status: str = "ok", route: str = "/") -> None:
        self._add(DESTINATION_OUTCOMES, service, f"{server}: {status}", attempts, route=route, method="GET")

    def send(self, service: str, task: str, queue: str, tasks: Any) -> None:
        self._add(TASKS_SENT, service, f"{task} to {queue}", tasks)

    def send_delayed(self, service: str, task: str, queue: str, tasks: np.ndarray, minutes: int) -> np.ndarray:
        """Return the tasks that become due in each minute."""
        self.send(service, task, queue, tasks)
        self._add(TASKS_DELAYED, service, f"{task} to {queue}", tasks)
        self._add(TASK_EVENTS, service, f"{task} to {queue}: due in {minutes} min", tasks)
        return np.append(np.zeros(minutes, int), tasks)[: len(tasks)]

    def hold(self, service: str, task: str, queue: str, tasks: np.ndarray, minutes: int) -> np.ndarray:
        """Like :meth:`send_delayed`, for tasks that their worker must send again."""
        self._add(TASK_EVENTS, service, f"{task} to {queue}: held for {minutes} min", tasks)
        return np.append(np.zeros(minutes, int), tasks)[: len(tasks)]

    def discard(self, service: str, task: str, queue: str, tasks: Any, event: str) -> None:
        self._add(TASK_EVENTS, service, f"{task} to {queue}: {event}", tasks)

    def consume(self, service: str, task: str, queue: str, sent: Any, capacity: Any) -> None:
        """Run the tasks in order, at most ``capacity`` per minute. A tenth arrive too late for their minute."""
        late = self.random.binomial(sent, 0.1)
        arrived = (sent - late + np.append(0, late[:-1])).cumsum()
        possible = (np.zeros(len(sent)) + capacity).round().cumsum()
        ran = np.diff(possible + np.minimum(0, np.minimum.accumulate(arrived - possible)), prepend=0)
        self._add(CALLS, service, task, ran, task=task, queue=queue)
        self._add(WORKER_BUSY, service, task, ran, worker_pool="celery")
        self._add(WORKER_CAPACITY, service, "1", np.max(capacity), worker_pool="celery")

    def schedule(self, service: str, starts: Iterable[float], minutes: float = 0.2) -> None:
        """Run a script, which starts up to five seconds late and takes about ``minutes``."""
        ends = np.zeros(len(self.minutes))
        for due in starts:
            start, duration = due + self.random.uniform(0, 5 / 60), minutes * self.random.uniform(0.5, 1.5)
            if start + duration < len(ends):
                ends[int(start + duration)] += 1
                self._runs[service].append(JobRun(time_ms(start), int(duration * MS_PER_MINUTE)))
        self._add(CALLS, service, "job.py", ends, task="job.py", call_kind="run")

    def read(self, service: str, start_ms: int, end_ms: int) -> WorkCounts:
        """Return the counts of one service or of all, like a query."""
        self.history_reads += bool(service)
        counts = WorkCounts(start_ms, end_ms, MS_PER_MINUTE)
        first, last = ((edge_ms - MONDAY_MS) // MS_PER_MINUTE for edge_ms in (start_ms, end_ms))

        def cut(rows: dict[Any, Any]) -> dict[Any, Any]:
            parts = {}
            for key, row in rows.items():
                if isinstance(row, dict):
                    parts |= {key: part} if (part := cut(row)) else {}
                elif np.count_nonzero(part := row[max(0, first) : max(0, last)]):
                    parts[key] = part if first >= 0 else np.append(np.zeros(-first), part)
            return parts

        for name in [service] if service else self._counts.services:
            own = self._counts.services[name]
            counts.services[name] = ServiceCounts(*(cut(getattr(own, field.name)) for field in fields(own)))
        return counts

    def states(self, minutes: Iterable[int]) -> Iterator[tuple[int, ShortfallState, list[WatchedJob]]]:
        """Check at the start of each of these minutes. Yield it with the state and the overdue jobs."""
        state, jobs = ShortfallState(), None
        for minute in minutes:
            counts = self.read("", time_ms(minute - WINDOW_MINUTES), now_ms := time_ms(minute))
            state, suppressed = track_shortfalls(state, counts, self.read, self.links, lambda _shortfall: ())
            self.applied_rules.update(rule for _, rule in suppressed)
            seen = recent_jobs(self.read("", MONDAY_MS, now_ms) if jobs is None else counts)
            jobs = watch_jobs(jobs or (), seen, lambda job, end_ms=now_ms: self._runs_of(job, end_ms), 0, now_ms)
            yield minute, state, [job for job in jobs if job.missed_ms]

    def _runs_of(self, job: WatchedJob, end_ms: int) -> list[JobRun]:
        if job.is_script:
            return [run for run in self._runs[job.service] if run.start_ms + run.duration_ms < end_ms]
        calls = self._counts.services[job.service].calls["task", job.name, "", ""][: self._counts.step_at(end_ms)]
        return [JobRun(time_ms(at), 0, int(calls[at])) for at in calls.nonzero()[0][-200:].tolist()]

    def reports(self, minutes: Iterable[int]) -> Iterator[tuple[int, Shortfall | WatchedJob]]:
        """Yield each shortfall and overdue job when it is first found."""
        known: dict[str, Any] = {}
        for minute, state, jobs in self.states(minutes):
            found = {one.work.key: one for one in state.shortfalls} | {job.service: job for job in jobs}
            yield from ((minute, one) for key, one in found.items() if key not in known)
            known = found
