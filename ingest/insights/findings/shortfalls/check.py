"""The two checks of this package. Each takes a few queries per minute and tenant, unless something is missing."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from typing import Final

import msgspec

from ingest.insights.findings.scope import CheckResult, CheckScope
from ingest.insights.findings.shortfalls.counts import RATE_TYPES, WorkCounts, read_counts, read_recent_counts
from ingest.insights.findings.shortfalls.jobs import WatchedJob, recent_jobs, watch_jobs
from ingest.insights.findings.shortfalls.shortfall import Shortfall
from ingest.insights.findings.shortfalls.thresholds import WINDOW_MINUTES
from ingest.insights.findings.shortfalls.tracking import ShortfallState, track_shortfalls
from ingest.insights.findings.shortfalls.wording import job_finding, shortfall_finding, suppressed_change
from ingest.insights.findings.suppression import SuppressionRule
from ingest.insights.process_state.availability import OUTAGE_MS
from ingest.insights.process_state.reader import of_service
from ingest.insights.process_state.schedules import JobRun, read_job_runs, read_weeks
from ingest.insights.process_state.uploads import UPLOAD_INTERVAL_MS, read_uploaders
from ingest.profiles.calls import LABEL_TASK
from ingest.profiles.labels.selector import Matcher
from ingest.querier.types import QueryRejectedError, Selection, UnavailableError
from phlareweb.common.profiles.call_types import CALLS
from phlareweb.common.profiles.process_state import HEARTBEATS, RESIDENT
from phlareweb.common.time_units import MS_PER_HOUR, MS_PER_MINUTE, MS_PER_SECOND

#: A profile has the timestamp of its start, and arrives after its end.
_UPLOAD_MS: Final = 12_000
#: After an interruption of this server, profilers need this long to send what they have queued.
_CATCH_UP_MS: Final = 3 * MS_PER_MINUTE


class JobsState(msgspec.Struct, frozen=True):
    """The jobs of a tenant, and when the last weeks were searched for more."""

    jobs: tuple[WatchedJob, ...] = ()
    searched_ms: int = 0


def check_shortfalls(scope: CheckScope, last: CheckResult[ShortfallState]) -> CheckResult[ShortfallState]:
    """Compare the successes of routes, queues and destinations with what is expected."""
    sources, window = scope.sources, _window(scope, scope.now_ms - _UPLOAD_MS)

    def read_history(service: str, start_ms: int, end_ms: int) -> WorkCounts | None:
        sel = replace(of_service(window, service), start_ms=start_ms, end_ms=end_ms - 1)
        is_readable = sources.querier.reads_all_of(sel)
        return read_counts(scope.reader, sources.kinds, sel, MS_PER_MINUTE, RATE_TYPES) if is_readable else None

    def upload_rules(shortfall: Shortfall) -> Iterator[SuppressionRule]:
        if scope.now_ms - scope.resumed_ms < _CATCH_UP_MS or sources.loses_uploads():
            yield SuppressionRule.UPLOADS_LOST
        if not shortfall.is_running and sources.may_be_delayed(shortfall.work.service):
            yield SuppressionRule.UPLOADS_DELAYED

    counts = read_recent_counts(
        sources.read_minutes, sources.kinds, scope.reader.bounded(window), sources.release_label
    )
    state, suppressed = track_shortfalls(
        last.state or ShortfallState(), counts, read_history, sources.links(), upload_rules
    )
    return CheckResult(
        tuple(map(shortfall_finding, state.shortfalls)),
        None if state == ShortfallState() else state,
        suppressed=tuple(suppressed_change(shortfall_finding(shortfall), rule) for shortfall, rule in suppressed),
        lacks_uploads=any(rule is SuppressionRule.UPLOADS_LOST for _, rule in suppressed) and sources.loses_uploads(),
    )


def check_jobs(scope: CheckScope, last: CheckResult[JobsState]) -> CheckResult[JobsState]:
    """Compare the runs of scripts and periodic tasks with their schedules."""
    state, reader, kinds, now_ms = last.state or JobsState(), scope.reader, scope.sources.kinds, scope.now_ms
    window = _window(scope, now_ms, Matcher(LABEL_TASK, "!=", ""))

    def read_runs(job: WatchedJob) -> list[JobRun]:
        sel = of_service(window, job.service, Matcher(LABEL_TASK, "=", job.name))
        try:
            return read_job_runs(reader, sel).get((job.service, job.name), [])
        except QueryRejectedError:  # too many runs for a job
            return []

    seen = list(recent_jobs(read_counts(reader, kinds, window, MS_PER_MINUTE, (CALLS,))))
    # This finds the jobs that ran before an upgrade or during an interruption of the check, and imported ones.
    if is_searched := not 0 <= now_ms - state.searched_ms < MS_PER_HOUR:
        hours = replace(window, end_ms=now_ms - now_ms % MS_PER_HOUR - 1)
        with suppress(QueryRejectedError, UnavailableError):
            seen += recent_jobs(
                read_weeks(reader, hours, lambda sel: read_counts(reader, kinds, sel, MS_PER_HOUR, (CALLS,)))
            )
    # A script cannot retry its upload after it has ended, so only runs that are due after a gap can be missed.
    lacks_uploads = bool(state.jobs or seen) and (scope.sources.loses_uploads() or _have_uploads_stopped(scope))
    jobs = watch_jobs(state.jobs, seen, read_runs, now_ms if lacks_uploads else scope.resumed_ms, now_ms)
    if not jobs and is_searched and last.state:  # lets the check end if the tenant has no calls any more
        return CheckResult()
    findings = tuple(job_finding(job) for job in jobs if job.missed_ms)
    return CheckResult(
        findings,
        JobsState(jobs, now_ms if is_searched else state.searched_ms),
        suppressed=tuple(
            suppressed_change(job_finding(job), SuppressionRule.UPLOADS_LOST) for job in jobs if job.unconfirmed_ms
        ),
        lacks_uploads=lacks_uploads,
    )


def _have_uploads_stopped(scope: CheckScope) -> bool:
    """Return whether nothing has arrived for an upload interval, although programs were running until then."""
    reader, window = scope.reader, _window(scope, scope.now_ms)
    start_ms, tables = reader.totals(window, (HEARTBEATS, RESIDENT), (), MS_PER_SECOND, by_leaf=False)
    last_ms = start_ms + MS_PER_SECOND * max(int(table.step.max(initial=0)) for table in tables)
    recent_ms = scope.now_ms - UPLOAD_INTERVAL_MS - _UPLOAD_MS
    if last_ms > recent_ms:
        return False
    uploaders = read_uploaders(reader, replace(window, start_ms=last_ms - OUTAGE_MS))
    running = {uploader.service for uploader in uploaders if uploader.is_running}
    # If a service still pushes, its clock is slow.
    return bool(running) and not any(map(scope.sources.may_be_delayed, running))


def _window(scope: CheckScope, end_ms: int, *matchers: Matcher) -> Selection:
    start_ms = (end_ms // MS_PER_MINUTE + 1 - WINDOW_MINUTES) * MS_PER_MINUTE
    return Selection((scope.tenant,), (*scope.matchers, *matchers), None, start_ms, end_ms)
