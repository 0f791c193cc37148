"""Findings about worker pools in which every worker is busy.

Queues are often meant to be busy, so task workers get no finding if they were that busy for most of the last day, or at
about this time yesterday or a week ago.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace

from ingest.insights.findings.causes import Cause
from ingest.insights.findings.findings import Condition, Finding, Link, endpoint, service_page
from ingest.insights.findings.kinds import FindingKind, SymptomKind
from ingest.insights.findings.scope import CheckResult, CheckScope
from ingest.insights.findings.suppression import SuppressedChange, SuppressionRule, first_rule
from ingest.insights.process_state.availability import OUTAGE_MS
from ingest.insights.process_state.reader import ProcessStateReader, of_service
from ingest.insights.process_state.stacks import CodeStack
from ingest.insights.process_state.thresholds import RELIEVED_UTILIZATION, SATURATED_UTILIZATION
from ingest.insights.process_state.workers import WorkerPool, WorkerTime, read_worker_count, read_worker_time
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.stacks.site_nodes import call_sites
from ingest.querier.types import Selection
from phlareweb.common.profiles.call_sites import NO_SITE
from phlareweb.common.profiles.call_types import CALLS, WALL_TIME
from phlareweb.common.profiles.process_state import LABEL_WORKER_POOL
from phlareweb.common.time_units import MS_PER_DAY, MS_PER_HOUR, MS_PER_MINUTE


def check_saturation(scope: CheckScope, last: CheckResult[None]) -> CheckResult[None]:
    """Return a finding for each saturated pool. This takes one query unless a pool is saturated."""
    reader, recent, known = scope.reader, scope.latest(OUTAGE_MS - 1), last.by_subject
    findings, suppressed = [], []
    for pool, steps in sorted(read_worker_time(reader, recent, OUTAGE_MS).items()):
        time, previous = WorkerTime.total(steps.values()), known.get("\0".join(pool))
        if time.utilization < (RELIEVED_UTILIZATION if previous else SATURATED_UTILIZATION):
            continue
        sel = of_service(recent, pool.service, Matcher(LABEL_WORKER_POOL, "=", pool.name))
        if previous:
            since_ms, rule = previous.since_ms, None
        else:
            hour = _saturated_minutes(reader, sel, pool, sel.start_ms - MS_PER_HOUR, sel.start_ms)
            relieved_ms = max((time_ms for time_ms, is_saturated in hour.items() if not is_saturated), default=0)
            since_ms = min((time_ms for time_ms in hour if time_ms > relieved_ms), default=sel.start_ms)
            rule = first_rule(_rules(reader, sel, pool, time, hour, since_ms))
        if rule is None:
            findings.append(_finding(reader, recent, pool, time, read_worker_count(reader, sel), since_ms))
        else:
            text = f"all workers busy ({pool.name})"
            suppressed.append(
                SuppressedChange(
                    service=pool.service, subject="\0".join(pool), text=text, rules=(rule.name,), since_ms=since_ms
                )
            )
    return CheckResult(tuple(findings), suppressed=tuple(suppressed))


def _saturated_minutes(
    reader: ProcessStateReader, sel: Selection, pool: WorkerPool, start_ms: int, end_ms: int
) -> dict[int, bool]:
    """Return whether a pool was saturated, by the start of each minute in which it ran."""
    period = replace(sel, start_ms=start_ms, end_ms=end_ms - 1)
    pools = read_worker_time(reader, period, MS_PER_MINUTE) if reader.querier.reads_all_of(period) else {}
    return {time_ms: step.utilization >= RELIEVED_UTILIZATION for time_ms, step in pools.get(pool, {}).items()}


def _rules(
    reader: ProcessStateReader,
    sel: Selection,
    pool: WorkerPool,
    time: WorkerTime,
    hour: Mapping[int, bool],
    since_ms: int,
) -> Iterator[SuppressionRule]:
    """Yield the rules by which busy workers are harmless. ``hour`` has the minutes before ``sel``."""
    if not hour:
        yield SuppressionRule.WARM_UP
    if pool.is_web:  # only queues are meant to be busy
        return
    if all(hour.values()):
        yield SuppressionRule.BATCH
    for days in (1, 7):  # the margin allows for daylight saving time
        then_ms = since_ms - days * MS_PER_DAY
        if any(
            _saturated_minutes(reader, sel, pool, then_ms - MS_PER_HOUR, then_ms + MS_PER_HOUR + OUTAGE_MS).values()
        ):
            yield SuppressionRule.RECURRING
    day = _saturated_minutes(reader, sel, pool, since_ms - MS_PER_DAY, since_ms)
    # Workers take time to start, and batch queues pause.
    spare_minutes = len(day) - sum(day.values())
    if spare_minutes <= max(len(day) / 2, OUTAGE_MS / MS_PER_MINUTE):
        yield SuppressionRule.BATCH
    if read_worker_count(reader, sel) <= 1 and not _has_next_tasks(reader, sel, pool, time):
        yield SuppressionRule.ONE_LONG_TASK


def _has_next_tasks(reader: ProcessStateReader, sel: Selection, pool: WorkerPool, time: WorkerTime) -> bool:
    """Return whether a single worker went from task to task. One long task does not show that others wait."""
    [rows] = reader.rows(of_service(sel, pool.service), (CALLS,), (), OUTAGE_MS)
    return sum(row.total for row in rows if row.leaf in time.busy_ns) > 1


def _finding(
    reader: ProcessStateReader, sel: Selection, pool: WorkerPool, time: WorkerTime, workers: int, since_ms: int
) -> Finding:
    [(frame, busy_ns)] = time.busy_ns.most_common(1)
    handler = pool.handler(frame)
    sites = call_sites(reader.profile(of_service(sel, pool.service, *handler.matchers), WALL_TIME))
    site = max((site for site in sites if site.file), key=sites.__getitem__, default=NO_SITE)
    line = CodeStack(site=site).title
    subject, verb, pronoun = (
        ("The only worker", "is", "its") if workers == 1 else (f"All {workers} workers", "are", "their")
    )
    change = f"{handler.title} holds {100 * time.fraction(busy_ns):.0f} % of {pronoun} time"
    owner = pool.service if pool.is_web else f"{pool.service} ({pool.name})"
    from_ms = since_ms - MS_PER_HOUR // 2
    return Finding(
        kind=FindingKind.SATURATED,
        subject="\0".join(pool),
        service=pool.service,
        title=f"{subject} busy",
        change=change,
        cause=line,
        condition=Condition(kind=SymptomKind.SATURATED, cause=Cause(site=site), is_severe=True),
        text=f"{subject} of {owner} {verb} busy; {change}.{f' Its slowest line is in {line}.' if line else ''}",
        path=endpoint(pool.service, handler, site, from_ms),
        more=(Link("Busy workers", service_page(pool.service, from_ms)),),
        since_ms=since_ms,
        handlers=(handler,),
    )
