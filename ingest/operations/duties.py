"""The work that a server must keep doing. Each periodic job of the workers is declared here, once.

Beat's schedule, the job's locks, its deadline and its entry in the health status all follow from the declaration. Its
code is the function in :mod:`ingest.jobs.periodic` that names its duty. The two are apart because beat and the web
processes need the declarations, and must not import the jobs. CONTRIBUTING.md has the recipe for a new job.
"""

from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum, StrEnum, auto
from typing import Final

from ingest.config import IngestConfig

#: The default deadline of a push.
WRITE_DEADLINE_SECONDS: Final = 5.0


class PeriodicTask(StrEnum):
    """The Celery tasks that beat sends. Each runs its jobs in the order of their declaration."""

    TICK = "ingest.tick"
    RETAIN = "ingest.retain"
    COMPACT = "ingest.compact"
    WATCH_RELEASES = "ingest.watch_releases"
    EVALUATE_RULES = "ingest.evaluate_rules"
    JUDGE_FINDINGS = "ingest.judge_attention"

    def interval_seconds(self, config: IngestConfig) -> float:
        if self is PeriodicTask.RETAIN:
            return config.retention_interval_seconds
        if self in (PeriodicTask.COMPACT, PeriodicTask.WATCH_RELEASES):
            return config.compaction_interval_seconds
        return config.tick_seconds


class Overlap(Enum):
    """What a task does if a job is still running in the same process."""

    SKIP = auto()  #: it skips the job, also for half an interval after the job has ended
    WAIT = auto()  #: one task waits and takes over, for a job that runs throughout its interval; further ones skip it
    RUN = auto()  #: it runs the job too, which keeps its own parts from overlapping


@dataclass(frozen=True, slots=True)
class ClusterLock:
    """Lets one worker at a time run a job. After a success, it is held for half an interval more.

    A run that outlasts the lock, as when the bucket hangs, may overlap with the next. That must be harmless.
    """

    name: str  #: of its key in Redis
    seconds: float  #: after which it expires, in case its worker was killed


@dataclass(frozen=True, slots=True)
class PeriodicJob:
    """How and when a job runs, and what health says if it has stopped."""

    task: PeriodicTask
    #: Returns for how long it may go without a success: a few intervals, plus the time of one slow run.
    deadline_seconds: Callable[[IngestConfig], float]
    overdue_text: str  #: says what users lose; ``{time}`` is the time without a success
    advice: str = "See the workers' logs."
    is_enabled: Callable[[IngestConfig], bool] = lambda _config: True
    overlap: Overlap = Overlap.SKIP
    lock: ClusterLock | None = None
    yields_to_pushes: bool = False  #: if so, it runs only in every third interval while pushes are shed
    #: If so, a run that ends without an error is no success in itself, and the job's code records its real progress.
    records_own_success: bool = False


def tick_patience_seconds(config: IngestConfig) -> float:
    """Return the time without a tick after which the scheduler or the workers count as down."""
    return 3 * config.tick_seconds + 15.0


def _after_four_ticks(config: IngestConfig) -> float:
    return 4 * config.tick_seconds + 240


def _after_three_retention_runs(config: IngestConfig) -> float:
    return 3 * config.retention_interval_seconds + 120


def _after_six_compaction_runs(config: IngestConfig) -> float:
    """Return a deadline of six compaction intervals: during an overload, only one run in three takes place."""
    return 6 * config.compaction_interval_seconds + 1800


class Duty(StrEnum):
    """Work whose last success health watches. A member is its name, followed by its job if the workers do the work."""

    job: PeriodicJob | None

    def __new__(cls, name: str, job: PeriodicJob | None = None) -> Duty:
        member = str.__new__(cls, name)
        member._value_, member.job = name, job
        return member

    # Each ingester has these two, and reports them in its status.
    WRITES = "writes"
    UPLOADS = "uploads"

    TICK = (
        "ticks",
        PeriodicJob(
            PeriodicTask.TICK,
            _after_four_ticks,
            "The workers' tick has not completed for {time}, so the queues of removed ingesters are not rerouted.",
        ),
    )
    BLOCK_READS = (
        "block-reads",
        PeriodicJob(
            PeriodicTask.TICK,
            lambda config: tick_patience_seconds(config) + config.query_deadline_seconds,
            "No worker has executed a read for {time}, so queries that need the bucket fail.",
            "Check that a worker consumes phlare.blocks, and that the bucket does not hang.",
        ),
    )
    NOTIFICATIONS = (
        "notifications",
        PeriodicJob(
            PeriodicTask.EVALUATE_RULES,
            _after_four_ticks,
            "Notifications have been waiting for {time} without a delivery.",
            "See the receivers on /alerts, and the workers' logs.",
        ),
    )
    RULES = (
        "rules",
        PeriodicJob(
            PeriodicTask.EVALUATE_RULES,
            _after_four_ticks,
            "Rules have been due for {time} without being evaluated, so their alerts are late or do not fire.",
            "See the lag of each group on /alerts, and the workers' logs.",
            overlap=Overlap.WAIT,
        ),
    )
    CHECKS = (
        "checks",
        PeriodicJob(
            PeriodicTask.JUDGE_FINDINGS,
            lambda config: 20 * config.tick_seconds + 120,  # an overload leaves the analysis one run in 12 ticks
            "The checks for findings have not completed for {time}, so no incident is reported.",
            overlap=Overlap.RUN,
            records_own_success=True,
        ),
    )
    COMPACTION = (
        "compaction",
        PeriodicJob(
            PeriodicTask.COMPACT,
            _after_six_compaction_runs,
            "Compaction has made no progress for {time}.",
            'See "phlareweb compaction status", and the workers\' logs.',
            is_enabled=lambda config: config.compaction_enabled,
            yields_to_pushes=True,
            records_own_success=True,
        ),
    )
    SUMS = (
        "sums",
        PeriodicJob(
            PeriodicTask.COMPACT,
            _after_six_compaction_runs,
            "The sums of blocks have not been updated for {time}, so queries of long ranges become slower.",
            overlap=Overlap.WAIT,
            yields_to_pushes=True,
        ),
    )
    AUDIT = (
        "audit",
        PeriodicJob(
            PeriodicTask.RETAIN,
            _after_three_retention_runs,
            "The audit of the bucket has made no progress for {time}, so damage may go unnoticed.",
            lock=ClusterLock("audit:turn", 120),
        ),
    )
    DISKS = (
        "disks",
        PeriodicJob(
            PeriodicTask.RETAIN,
            _after_three_retention_runs,
            "The disks have not been measured for {time}, so nothing warns before one is full.",
        ),
    )
    RETENTION = (
        "retention",
        PeriodicJob(
            PeriodicTask.RETAIN,
            _after_three_retention_runs,
            "Retention has not succeeded for {time}, so data that should have expired may still be stored.",
            lock=ClusterLock("retention", 30),
        ),
    )
    RELEASE_MESSAGES = (
        "release-messages",
        PeriodicJob(
            PeriodicTask.WATCH_RELEASES,
            _after_six_compaction_runs,
            "Releases have not been checked and announced for {time}.",
            "See the receivers on /alerts, and the workers' logs.",
            is_enabled=lambda config: bool(config.release_webhook),
        ),
    )
    WEEKLY_REPORT = (
        "weekly-report",
        PeriodicJob(
            PeriodicTask.WATCH_RELEASES,
            _after_six_compaction_runs,
            "The job that sends the weekly report has not succeeded for {time}.",
            "See the receivers on /alerts, and the workers' logs.",
            is_enabled=lambda config: bool(config.release_webhook) and config.weekly_report,
        ),
    )


#: The duties that the workers share, in the order of their declaration.
JOBS: Final = {duty: duty.job for duty in Duty if duty.job is not None}


def deadline_seconds(duty: Duty, config: IngestConfig) -> float:
    """Return for how long a duty's work may wait without a success."""
    if duty.job is not None:
        return duty.job.deadline_seconds(config)
    if duty is Duty.UPLOADS:
        return 2 * config.upload_interval_seconds + config.leave_timeout_seconds + 60
    return WRITE_DEADLINE_SECONDS


def enabled_duties(config: IngestConfig) -> list[Duty]:
    """Return the duties whose jobs run with these settings."""
    return [duty for duty, job in JOBS.items() if job.is_enabled(config)]


def scheduled_tasks(config: IngestConfig) -> list[PeriodicTask]:
    """Return the tasks that beat must send: those that have an enabled job."""
    return list(dict.fromkeys(JOBS[duty].task for duty in enabled_duties(config)))
