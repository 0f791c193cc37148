"""Describes each problem of an installation and its remedy. All pages and commands show these same messages."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from ingest.operations.disk_forecast import SPACE_ADVICE
from ingest.operations.duties import JOBS, Duty
from ingest.operations.duty_status import DutyStatus
from ingest.operations.facts import EMPTY_REPORT, MUTE, Condition, DamagedBlock, HealthFacts, RedisFaultKind, Service
from ingest.operations.outcomes import FailureReason, Failures
from ingest.profiles.tenant import DEFAULT_TENANT, SERVER_QUEUE, UNAUTHENTICATED_QUEUE
from phlareweb.common.text.units import counted, elapsed
from ring.core.desc import MAIN_REDIS
from ring.core.findings import Severity, placement_findings
from ring.core.replication import min_success

#: Maximum number of names listed in a message. The rest are only counted.
_MAX_NAMED = 5


@dataclass(frozen=True, slots=True)
class HealthCause:
    """One problem that affects the health status."""

    kind: str  #: identifies the problem together with `ingesters`; `text` may change on every check
    text: str
    advice: str  #: refers to a command or a page
    ingesters: tuple[str, ...] = ()
    passes: bool = False  #: whether it is expected to resolve itself


#: Advice for an ingester that rejects pushes because its disk is full or broken.
DISK_ADVICE = (
    f"Free up space on the disk, or replace the disk. {SPACE_ADVICE} "
    "PHLARE_MIN_FREE_DISK_BYTES sets the minimum free space."
)

#: Singular text, plural text and advice for each condition. UNREACHED ingesters are reported with their Redis instead.
_OF_INGESTERS = {
    Condition.STARTING: (
        "is starting and replaying its WAL",
        "are starting and replaying their WALs",
        "See /ring for the progress.",
    ),
    Condition.SILENT: (
        "has sent no heartbeat for over {silence:g} s",
        "have sent no heartbeat for over {silence:g} s",
        'Start {first} again; if it will not come back, run "phlareweb ring forget {first}".',
    ),
    Condition.JOINING: ("is joining the ring", "are joining the ring", "See /ring for the progress."),
    Condition.LEAVING: (
        "is leaving the ring",
        "are leaving the ring",
        "Start {first} again if it should not have been stopped.",
    ),
    Condition.READ_ONLY: (
        "is read-only",
        "are read-only",
        'Run "phlareweb ring read-only {first} --off", or use Read-write on /ring.',
    ),
    Condition.REJECTING: ("stores no pushes", "store no pushes", DISK_ADVICE),
    Condition.CUT_OFF: (
        "gets no pushes",
        "get no pushes",
        "Check PHLARE_QUEUE_REDIS_URLS of {first}, and its network.",
    ),
    Condition.BEHIND: (
        "cannot keep up with its pushes",
        "cannot keep up with their pushes",
        'Run "phlareweb queues", and check the disk and CPU load of {first}.',
    ),
    Condition.STALLED: (
        "has pushes waiting, but stores none",
        "have pushes waiting, but store none",
        "Check the disk and CPU load of {first}. If both are normal, restart it.",
    ),
    Condition.SLOW: (
        "has not acknowledged its latest pushes by their deadline",
        "have not acknowledged their latest pushes by their deadline",
        "See /ring for the write latency, and check the disk and CPU load of {first}.",
    ),
}
_PASSING = frozenset({Condition.STARTING, Condition.JOINING})
#: Conditions that the operator caused on purpose. They are reported only if writes get too few replicas.
_WANTED = frozenset({Condition.JOINING, Condition.LEAVING, Condition.READ_ONLY})

_OF_SERVICES = {
    Service.REDIS: ("Redis does not respond.", "Start it, or correct PHLARE_REDIS_URL."),
    Service.DATABASE: (
        "The database does not respond.",
        "If /status names a lock, wait for its session or end it. Otherwise start the database, or correct "
        "PHLARE_DATABASE_URL.",
    ),
    Service.BUCKET: (
        "The bucket cannot be used, so queries find only what ingesters still hold.",
        "See /status for the error, and check the settings PHLARE_S3_* or PHLARE_BUCKET_DIR.",
    ),
    Service.WORKER: (
        "No worker is available to run periodic tasks or read blocks from the bucket.",
        "Start a worker. If /status shows that the existing workers are busy, add more.",
    ),
    Service.BEAT: (
        "Periodic tasks, such as retention and alerts, are not being scheduled.",
        "Start beat, Celery's scheduler; see docs/how-to/operations.md.",
    ),
}

_FULL_REDIS_ADVICE = (
    'Run "phlareweb queues". If no ingester has a backlog, other keys fill Redis: raise its maxmemory, or give this '
    "server its own Redis."
)

#: What an overdue duty means, and the advice. Overdue writes are the condition STALLED.
_OF_DUTIES = {
    Duty.UPLOADS: (
        "Uploads of {ingesters} have not succeeded for {time}, so new data is stored only on local disk.",
        "Check the bucket, and the disk and the log of {first}.",
    ),
    **{duty: (job.overdue_text, job.advice) for duty, job in JOBS.items()},
}

#: The problem description and the advice for each fault of a Redis that holds push queues.
_OF_REDISES = {
    RedisFaultKind.AWAY: (
        "Redis {name} does not respond, so no pushes reach {ingesters}.",
        "Start that Redis server (it needs no previous data), or correct {variable}.",
    ),
    RedisFaultKind.FULL: (
        "Redis {name} is nearly full, so no pushes reach {ingesters}.",
        _FULL_REDIS_ADVICE,
    ),
    RedisFaultKind.UNKNOWN: (
        "Redis {name} is not configured in this process, so pushes for {ingesters} are sent through the "
        "main Redis instead.",
        "Restart this process with {name} listed in {variable}.",
    ),
}

#: The explanation and the advice for requests that fail although no component is known to be down.
_OF_FAILURES = {
    FailureReason.OVERLOAD: (
        "the web processes are overloaded",
        "Add CPUs or web processes, or lower the ingestion rate limits. See /status for heavy queries, which use the "
        "same CPUs.",
    ),
    FailureReason.DEADLINE: (
        "they missed their deadline",
        "Check the CPU load, and see /status and /ring for heavy queries or a slow component.",
    ),
    FailureReason.UNAVAILABLE: (
        "a component was unavailable",
        "See /status. The responses name the component.",
    ),
    FailureReason.INTERNAL: ("of internal errors", "See the log of the web processes."),
}


def failures_cause(requests: str, failures: Failures) -> HealthCause:
    """Return the cause for failing ``requests``, which is "pushes" or "queries"."""
    reason, advice = _OF_FAILURES[failures.reason]
    kind = "overload" if failures.reason is FailureReason.OVERLOAD else f"failing-{requests}"
    text = f"Recent {requests} failed ({failures.failed} of {failures.total}), mostly because {reason}."
    return HealthCause(kind, text, advice)


def query_overload_cause(facts: HealthFacts) -> HealthCause | None:
    """Return the cause for queries that wait too long for a thread or are rejected, or None if there are none."""
    overloaded = [queue for queue in facts.query_queues if queue.is_overloaded]
    if not overloaded:
        return None
    text = f"Queries arrive faster than they finish: {sum(queue.queued for queue in overloaded)} are queued"
    text += ", and some were rejected." if any(queue.has_rejections for queue in overloaded) else "."
    tenants = {queue.tenant for queue in overloaded} - {SERVER_QUEUE, UNAUTHENTICATED_QUEUE}
    return HealthCause(
        "query-overload",
        text + _tenants_affected(tenants, facts.hides_tenants),
        "See /status for the queries and their clients. Send fewer or cheaper queries, or add CPUs and web processes.",
    )


def causes_of(facts: HealthFacts, found: Mapping[str, Condition], lacks_copies: bool) -> Iterator[HealthCause]:
    """Yield the installation's problems. Problems that this process observes directly come first.

    ``found`` maps each ingester that has a problem to its condition. ``lacks_copies`` is true if pushes get fewer
    replicas than configured.
    """
    for message in facts.unprepared:
        yield HealthCause(
            "unprepared", message, "If this persists, check the log of this web process.", passes=facts.is_young
        )
    yield from _of_services(facts)
    yield from _of_storage(facts)
    if Service.REDIS in facts.away or (facts.unprepared and facts.ring.is_empty):
        return  # the ingesters' state is stale or not loaded yet
    if facts.is_redis_full:
        yield HealthCause("redis-full", "Redis is nearly full.", _FULL_REDIS_ADVICE)
    yield from _of_redises(facts)
    yield from _of_shape(facts)
    for condition in _OF_INGESTERS:
        names = tuple(name for name, its in found.items() if its is condition)
        if names and (lacks_copies or condition not in _WANTED):
            yield from _of_ingesters(facts, condition, names)
    yield from _of_roster(facts)
    yield from _of_duties(facts, found)


def _of_duties(facts: HealthFacts, found: Mapping[str, Condition]) -> Iterator[HealthCause]:
    """Yield the overdue duties that no other cause explains."""
    storage = facts.storage
    if facts.away or facts.is_redis_full or storage.mismatch is not None or storage.is_recovering:
        return
    for duty, (text, advice) in _OF_DUTIES.items():
        overdue = [
            status
            for status in facts.duties
            if status.duty is duty and status.is_overdue and not _has_own_cause(facts, found, status)
        ]
        if overdue:
            names = tuple(status.ingester for status in overdue if status.ingester)
            waited = elapsed(int(min(status.waiting_seconds or 0 for status in overdue)))
            values = {"time": waited, "ingesters": _format_names(names), "first": overdue[0].ingester}
            yield HealthCause(duty.value, text.format(**values), advice.format(**values), names)


def _has_own_cause(facts: HealthFacts, found: Mapping[str, Condition], status: DutyStatus) -> bool:
    if status.duty is Duty.UPLOADS:
        is_failing = bool(facts.reports.get(status.ingester, EMPTY_REPORT).upload_problem)
        return is_failing or found.get(status.ingester) in (*MUTE, Condition.REJECTING)
    return status.duty is Duty.RETENTION and bool(facts.storage.overdue)


def _of_roster(facts: HealthFacts) -> Iterator[HealthCause]:
    """Yield the risks to data that is not uploaded yet."""
    if absent := tuple(sorted(facts.roster.absent(facts.ring.ring))):
        yield HealthCause(
            "absent",
            f"{_format_names(absent)} may have data that is not uploaded, but did not rejoin the ring.",
            _OF_INGESTERS[Condition.SILENT][2].format(first=absent[0]),
            absent,
            passes=facts.is_young,
        )
    if required := facts.roster.required_members(facts.ring.rules.replication):
        names = tuple(sorted(required))
        yield HealthCause(
            "repair",
            f"{_format_names(names)} may have the only copy of recent data, because {required[names[0]]}.",
            f"Keep {'it' if len(names) == 1 else 'them'} running until the automatic upload is confirmed. "
            "If this persists, check on /ring that uploads succeed, and that all processes have the same version and "
            "replication settings.",
            names,
            passes=facts.is_young,
        )


def _of_services(facts: HealthFacts) -> Iterator[HealthCause]:
    for service in facts.away:
        text, advice = _OF_SERVICES[service]
        yield HealthCause(service.value, text, advice, passes=facts.is_young)


def _of_storage(facts: HealthFacts) -> Iterator[HealthCause]:
    """Yield the problems of the stored data. Yield nothing while the bucket, the database or Redis is unavailable."""
    storage = facts.storage
    if not facts.away.keys().isdisjoint((Service.BUCKET, Service.DATABASE, Service.REDIS)):
        return
    if storage.mismatch is not None:
        yield HealthCause(storage.mismatch.value, storage.mismatch.message, storage.mismatch.advice)
        if storage.mismatch.is_about_bucket:
            return
    if storage.is_recovering:
        text = "The catalogue is out of date compared with the bucket, so queries fail until it is recovered."
        yield HealthCause(
            "recovering",
            text,
            "A worker will rebuild the catalogue. If the problem persists, see the worker's log.",
            passes=facts.is_young,
        )
    if storage.damaged:
        yield damaged_blocks_cause(storage.damaged, facts.hides_tenants)
    if storage.quarantined:
        yield HealthCause(
            "quarantined-blocks",
            f"Compaction has quarantined {counted(len(storage.quarantined), 'block')}, to which retention rules and "
            f"deletions are not applied: {_format_names(storage.quarantined)}."
            + _tenants_affected(storage.quarantined_tenants, facts.hides_tenants),
            'Run "phlareweb compaction status" for the reason, and "phlareweb compaction retry" after the repair.',
        )
    if storage.overdue:
        yield HealthCause(
            "retention",
            f"Data that should have expired may still be stored. {' '.join(storage.overdue)}",
            'See "phlareweb compaction status", PHLARE_COMPACTION_ENABLED and docs/how-to/retention.md.',
        )
    if failing := tuple(sorted(name for name, report in facts.reports.items() if report.upload_problem)):
        rejected = (tenant for name in failing for tenant in facts.reports[name].failing_tenants)
        tenants = _tenants_affected(rejected, facts.hides_tenants)
        yield HealthCause(
            "uploads",
            f"Uploads of {_format_names(failing)} fail, so new data is stored only on local disk.{tenants}",
            f'See /status for the error; after the repair, "phlareweb ring flush {failing[0]} --wait" retries at once.',
            failing,
        )


def damaged_blocks_cause(damaged: Sequence[DamagedBlock], hides_tenants: bool = False) -> HealthCause:
    """Return a HealthCause that describes one or more damaged blocks."""
    return HealthCause(
        "damaged-blocks",
        f"{counted(len(damaged), 'block')} cannot be read: {_format_names([block.ulid for block in damaged])}."
        + _tenants_affected((block.tenant for block in damaged), hides_tenants),
        'Restore the blocks\' folders from a backup, or exclude a block with "phlareweb catalogue set-aside BLOCK".',
    )


def _of_redises(facts: HealthFacts) -> Iterator[HealthCause]:
    """Yield the faults of the Redis servers that hold push queues.

    Also report any server that is a single point of failure for pushes.
    """
    rules = facts.ring.rules
    spare_copies = rules.replication_factor - min_success(rules.replication_factor)
    for name in sorted({member.queue_redis for member in facts.ring.instances}):
        members = [member for member in facts.ring.instances if member.queue_redis == name]
        names = tuple(member.id for member in members)
        if (fault := facts.redis_faults.get(name)) is not None:
            variable = "PHLARE_REDIS_URL" if name == MAIN_REDIS else "PHLARE_QUEUE_REDIS_URLS"
            text, advice = (
                part.format(name=name, ingesters=_format_names(names), variable=variable)
                for part in _OF_REDISES[fault.trouble]
            )
            yield HealthCause(
                f"redis-{fault.trouble}", text, advice, names, facts.is_young and fault.trouble is RedisFaultKind.AWAY
            )
        # With zone awareness a series has one replica per zone; without it, one per ingester.
        domains = {
            (rules.zone_awareness_enabled and member.zone) or member.id for member in members if not member.read_only
        }
        if name != MAIN_REDIS and 0 < spare_copies < len(domains):
            yield HealthCause(
                f"redis-layout {name}",
                f"Pushes fail if Redis {name} is lost, because it hosts the queues of "
                f"{_format_names(sorted(domains))}.",
                "Give each zone its own Redis; see docs/explanation/scale.md.",
            )


def _tenants_affected(tenants: Iterable[str], hides_names: bool) -> str:
    """Return a sentence to append to a cause, or nothing if there is only the default tenant."""
    names = sorted(set(tenants))
    if names in ([], [DEFAULT_TENANT]):
        return ""
    if hides_names:
        return f" This affects {counted(len(names), 'tenant')}."
    return f" This affects the tenant{'s' if names[1:] else ''} {_format_names(names)}."


def _format_names(names: Sequence[str]) -> str:
    return ", ".join(names[:_MAX_NAMED]) + (f" and {len(names) - _MAX_NAMED} more" if names[_MAX_NAMED:] else "")


def _of_shape(facts: HealthFacts) -> Iterator[HealthCause]:
    """Yield problems with the number of ingesters and zones."""
    ring = facts.ring
    if ring.is_empty:
        advice = "Start ingesters; see docs/how-to/deployment.md."
        yield HealthCause("empty", "No ingester has joined the ring.", advice, passes=facts.is_young)
        return
    for finding in placement_findings(ring.rules, [member.zone for member in ring.instances]):
        if finding.weight is not Severity.NOTICE:
            advice = "Start ingesters in as many zones as there are replicas, or lower PHLARE_REPLICATION_FACTOR."
            yield HealthCause("shape", finding.sentence, advice, passes=facts.is_young)


def _of_ingesters(facts: HealthFacts, condition: Condition, names: tuple[str, ...]) -> Iterator[HealthCause]:
    singular, several, advice = _OF_INGESTERS[condition]
    text = (
        f"{_format_names(names)} {(singular if len(names) == 1 else several).format(silence=facts.silence_ms / 1000)}."
    )
    if condition is Condition.REJECTING:  # the reason differs per ingester
        text = " ".join([text, *(facts.reports[name].rejection for name in names[:_MAX_NAMED])])
    if condition is Condition.CUT_OFF:
        text = f"{text} {names[0]}: {facts.reports[names[0]].queue_problem}"
    passes = condition in _PASSING or (facts.is_young and condition in (Condition.SILENT, Condition.CUT_OFF))
    yield HealthCause(condition.value, text, advice.format(first=names[0]), names, passes)
