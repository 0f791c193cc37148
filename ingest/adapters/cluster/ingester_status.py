"""Reads the status of ingesters and workers from Redis in one round trip, for the health check."""

import json
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

import redis
from django.conf import settings

from ingest.adapters.cluster.duty_records import parse_records
from ingest.adapters.redis.keys import DUTIES_KEY, GENERAL_QUEUE, TICK_KEY, ingester_status_key
from ingest.operations.causes import DISK_ADVICE
from ingest.operations.duties import WRITE_DEADLINE_SECONDS, Duty, deadline_seconds
from ingest.operations.duty_status import DutyStatus, WorkerRecords, worker_duties
from ingest.operations.facts import IngesterReport, Service
from ring.core.desc import MAIN_REDIS, Instance

#: A published status expires after this long, because older figures would be misleading.
STATUS_TTL_SECONDS = 60
#: A hanging disk can also block the status. After this long without one, nothing shows that waiting writes are stored.
_STALE_STATUS_SECONDS = 20
#: A worker that returns empties the queue before it records a tick, and a scheduler that returns fills it. So the queue
#: must point to the other component for this long before that one is blamed.
_RETURN_MS = 10_000


@dataclass(frozen=True, slots=True)
class StatusSnapshot:
    """The status of the ingesters and the periodic tasks at one point in time."""

    reports: Mapping[str, IngesterReport]  #: by ingester id
    tick_left_ms: int | None  #: remaining TTL of the last periodic run's heartbeat; None if there is none
    waiting_rounds: int  #: length of the general workers' queue
    ingester_duties: tuple[DutyStatus, ...] = ()
    worker_records: WorkerRecords = field(default_factory=WorkerRecords)

    def duties(self, outages: Collection[Service]) -> tuple[DutyStatus, ...]:
        """Return the status of all duties."""
        are_ticks_down = Service.BEAT in outages or Service.WORKER in outages
        return (*self.ingester_duties, *worker_duties(self.worker_records, settings.INGEST, are_ticks_down))


def listen(client: redis.Redis, members: Collection[Instance], max_queue_messages: int) -> StatusSnapshot:
    """Read the status of the given ring members. Raises redis.RedisError."""
    pipeline = client.pipeline(transaction=False)
    pipeline.pttl(TICK_KEY)
    pipeline.llen(GENERAL_QUEUE)
    pipeline.hgetall(DUTIES_KEY)
    pipeline.time()
    for member in members:
        pipeline.get(ingester_status_key(member.id))
        pipeline.ttl(ingester_status_key(member.id))
        pipeline.llen(member.addr)
    left_ms, waiting, stored_records, (seconds, microseconds), *replies = pipeline.execute()
    reports, duties = {}, list[DutyStatus]()
    for member, raw, ttl_seconds, depth in zip(members, replies[0::3], replies[1::3], replies[2::3], strict=True):
        status, age_seconds = parse_status(raw), max(0, STATUS_TTL_SECONDS - ttl_seconds)
        may_have_writes = depth > 0 or member.queue_redis != MAIN_REDIS
        writes = writes_duty(member.id, status, age_seconds, may_have_writes)
        duties += (writes, uploads_duty(member.id, status, age_seconds))
        report = report_from_status(status, depth > max_queue_messages)
        reports[member.id] = replace(report, is_stalled=writes.is_overdue and not report.rejection)
    records = parse_records(stored_records, seconds + microseconds / 1e6)
    return StatusSnapshot(reports, left_ms if left_ms >= 0 else None, waiting, tuple(duties), records)


def writes_duty(ingester: str, status: Mapping[str, Any], age_seconds: float, may_have_writes: bool) -> DutyStatus:
    """Return the state of an ingester's writes, from a status that was published ``age_seconds`` ago."""
    waiting_seconds = status.get("write_stall_seconds")
    if may_have_writes and age_seconds > _STALE_STATUS_SECONDS:
        waiting_seconds = max(waiting_seconds or 0, age_seconds)
    success_age_seconds = _add_age(status.get("write_age_seconds"), age_seconds)
    if status.get("read_only_reason"):  # its writes finish, but fail
        waiting_seconds = success_age_seconds
    return DutyStatus(Duty.WRITES, WRITE_DEADLINE_SECONDS, success_age_seconds, waiting_seconds, ingester)


def uploads_duty(ingester: str, status: Mapping[str, Any], age_seconds: float) -> DutyStatus:
    """Return the state of an ingester's uploads. It is unknown if the status is empty."""
    deadline = status.get("upload_deadline_seconds") or deadline_seconds(Duty.UPLOADS, settings.INGEST)
    success_age_seconds = _add_age(status.get("upload_age_seconds"), age_seconds)
    waiting_seconds = _add_age(status.get("upload_wait_seconds"), age_seconds)
    return DutyStatus(Duty.UPLOADS, deadline, success_age_seconds, waiting_seconds, ingester)


def _add_age(seconds: float | None, age_seconds: float) -> float | None:
    return None if seconds is None else seconds + age_seconds


def report_from_status(status: Mapping[str, Any], is_behind: bool = False) -> IngesterReport:
    """Extract the health-related fields of an ingester's status. An empty status gives an empty report."""
    return IngesterReport(
        is_starting=status.get("phase") == "starting",
        rejection=str(status.get("read_only_reason", "")),
        rejecting_since_ms=status.get("read_only_since_ms"),
        is_behind=is_behind,
        queue_problem=str(status.get("queue_problem", "")),
        upload_problem=str(status.get("last_error") or "") if status.get("is_upload_failing") else "",
        failing_tenants=tuple(status.get("failing_tenants", ())),
        is_stalled=status.get("write_stall_seconds", 0) > WRITE_DEADLINE_SECONDS,
    )


def why_not_ready(status: Mapping[str, Any]) -> str:
    """Return the reason why an ingester is not ready, or "" if the ingester is ready."""
    if not status:
        return "The ingester has not reported its status for a minute."
    rejection = report_from_status(status).rejection
    return str(status.get("why_not_ready", "")) or (f"{rejection} {DISK_ADVICE}" if rejection else "")


def parse_status(status: bytes | None) -> Mapping[str, Any]:
    """Decode an ingester's published status. The result is empty if the ingester has published nothing for a minute."""
    found = json.loads(status) if status else {}
    return found if isinstance(found, dict) else {}


class PeriodicWork:
    """Detects that periodic tasks have stopped running. Not thread-safe."""

    def __init__(self, ttl_seconds: float, patience_seconds: float, listens_anew: bool = True) -> None:
        """Configure the timeouts.

        Each periodic run writes a heartbeat, which expires after ``ttl_seconds``. The next run is overdue
        ``patience_seconds`` after the previous run. If ``listens_anew`` is true, no run is overdue until
        ``patience_seconds`` after this object's first check. This grace period allows for a scheduler that started
        together with this process and has not run yet.
        """
        self._ttl_ms = round(1000 * ttl_seconds)
        self._patience_ms = round(1000 * patience_seconds)
        self._from_ms = None if listens_anew else 0  #: start of uninterrupted monitoring
        self._latest_ms = 0
        self._had_lasting_heartbeat = False
        self._culprit: Service | None = None  #: of the current outage
        self._confirmed_ms = 0  #: when the queue last pointed to that culprit

    def away(self, snapshot: StatusSnapshot, now_ms: int) -> dict[Service, int]:
        """Return the services that are down, each with the start of its outage."""
        # Monitoring was interrupted if Redis was down or the clock was stepped.
        if self._from_ms is None or (self._latest_ms and abs(now_ms - self._latest_ms) > self._patience_ms // 2):
            self._from_ms = now_ms
        if snapshot.tick_left_ms is None and self._had_lasting_heartbeat:  # Redis has lost its data
            self._from_ms = now_ms
        self._had_lasting_heartbeat = (snapshot.tick_left_ms or 0) > self._patience_ms
        self._latest_ms = now_ms
        if snapshot.tick_left_ms is None or snapshot.tick_left_ms > self._ttl_ms:  # no run since the clock went back
            last_ms = self._from_ms or now_ms
        else:
            last_ms = now_ms - (self._ttl_ms - snapshot.tick_left_ms)
        if now_ms - max(last_ms, self._from_ms) <= self._patience_ms:
            self._culprit = None
            return {}
        # Queued messages mean that the scheduler is running but no worker consumes them.
        suspect = Service.WORKER if snapshot.waiting_rounds else Service.BEAT
        if self._culprit in (None, suspect) or now_ms - self._confirmed_ms > _RETURN_MS:
            self._culprit, self._confirmed_ms = suspect, now_ms
        return {self._culprit: last_ms}
