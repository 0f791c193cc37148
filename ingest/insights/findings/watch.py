"""Runs a check for the subjects that are due, so that checks are cheap and fair, and their delay is bounded.

Checks that can send a message also run for a tenant that seems idle. Missing uploads are their evidence, and the time
of the last push is unknown without the inbox. The other checks then run once per hour.
"""

from collections import defaultdict, deque
from collections.abc import Callable, Hashable
from dataclasses import dataclass
from typing import Any, Final

import structlog
from msgspec.structs import replace

from ingest.insights.findings.checks import SERVICES, Check, Lane
from ingest.insights.findings.scope import CheckScope, CheckSources, ServiceInventory, environment_matcher
from ingest.insights.findings.service_batch import ServiceBatch
from ingest.insights.findings.state import CheckKey, CheckRow, FindingsState, RowChanges
from ingest.insights.findings.suppression import merge_suppressed
from ingest.insights.findings.usage import last_hour_ms
from ingest.profiles.labels.selector import Matcher
from ingest.querier.types import QueryRejectedError, UnavailableError
from phlareweb.common.time_units import MS_PER_MINUTE

log = structlog.get_logger(__name__)

#: The pause between two checks of a service is this many times the last one's duration, times the number of services.
#: Each check thus takes 1 % of the time, in equal parts per service, unless that would exceed its longest pause.
_PAUSE_FACTOR: Final = 100
#: A run starts on further services for this long. Then the other checks and tenants have their turn.
SLICE_SECONDS: Final = 5.0
#: The same while users wait for one of its results. This is less than a tick, so the next run does not repeat its work.
_AWAITED_SLICE_SECONDS: Final = 12.0
#: Results can change for this long after the last push: a release comes of age.
_IDLE_MS: Final = 21 * MS_PER_MINUTE
#: A check was interrupted if it is this much later than planned.
_INTERRUPTION_MS: Final = 45_000


@dataclass(frozen=True, slots=True)
class CheckRun:
    """One run of one check for one tenant."""

    check: Check
    state: FindingsState  #: has at least the rows of this check, of the one that it follows, and of the services
    interval_ms: int  #: a minute, unless ticks are shorter than by default
    last_push_ms: int
    now_ms: int

    def due(self) -> list[CheckKey]:
        """Return the subjects that are due: the urgent ones, the awaited ones, and then the others, oldest first."""
        rows = list(map(self.state.row, sorted(self._subjects())))
        rows.sort(key=lambda row: (not row.result.is_urgent, not row.result.is_awaited, self._tried_ms(row)))
        return [row.key for row in rows if self._is_due(row, len(rows))]

    def obsolete(self) -> set[CheckKey]:
        """Return the rows of subjects that no longer need the check."""
        return {row.key for row in self.state.rows_of(self.check)} - self._subjects()

    def run(self, sources: CheckSources, monotonic: Callable[[], float]) -> RowChanges:
        """Check the due subjects for one slice of time, and return what must be stored. Raises nothing."""
        changes: RowChanges = dict.fromkeys(self.obsolete())
        environments = {key: self._environment(key) for key in self.due()}
        is_awaited = any(self.state.row(key).result.is_awaited for key in environments)
        deadline = monotonic() + (_AWAITED_SLICE_SECONDS if is_awaited else SLICE_SECONDS)
        waiting = defaultdict[tuple[Matcher, ...], deque[str]](deque)  # the unchecked services by environment
        for key, environment in environments.items():
            waiting[environment].append(key.service)
        read_ahead: dict[Hashable, Any] = {}
        for key, environment in environments.items():
            if (started := monotonic()) >= deadline:
                break
            waiting[environment].popleft()
            last = self.state.row(key)
            batch = ServiceBatch(key.service, tuple(waiting[environment]), read_ahead)
            row = self._run_check(last, sources, environment, batch)
            if self._is_new_interval(last) or (row.result, row.problem) != (last.result, last.problem):
                # A timeout says nothing about the cost of the next attempt.
                changes[row.key] = replace(row, took_ms=0 if row.problem else round(1000 * (monotonic() - started)))
        return changes

    def _subjects(self) -> set[CheckKey]:
        check, state = self.check, self.state
        if check.needs is None:
            return {CheckKey(check.name)}
        keys = {row.key for row in state.rows_of(check) if row.result.findings or row.result.state}
        for service, sent in state.services.items():
            if check.needs(sent):
                has_staging = state.has_staging(service) if check.is_per_service else True in sent.muted
                key = CheckKey(check.name, service if check.is_per_service else "")
                keys |= {key, key._replace(is_staging=has_staging and check.separates_staging)}
        return keys

    def _tried_ms(self, row: CheckRow[Any]) -> int:
        return row.tried_ms if row.tried_ms <= self.now_ms else 0  # the clock was set back

    def _is_new_interval(self, row: CheckRow[Any]) -> bool:
        """Return whether an interval has begun since the check was last tried.

        Intervals are aligned to the clock, so that a late run does not delay the next one.
        """
        return row.tried_ms // self.interval_ms != self.now_ms // self.interval_ms

    def _is_due(self, row: CheckRow[Any], subjects: int) -> bool:
        check, tried_ms = self.check, self._tried_ms(row)
        if check.lane is Lane.TICK or row.result.is_urgent:
            return True
        is_settled = self.last_push_ms < tried_ms - _IDLE_MS and not (row.problem or row.result.findings)
        if is_settled and (check.lane is Lane.BACKGROUND or check is SERVICES):
            return last_hour_ms(tried_ms) != last_hour_ms(self.now_ms)
        first = check.follows
        if (
            first
            and first.needs
            and first.needs(self._inventory_of(row.key))
            and self._row_in(first, row).tried_ms <= tried_ms
        ):
            return False
        pause_ms = min(_PAUSE_FACTOR * row.took_ms * subjects, check.longest_pause_minutes * MS_PER_MINUTE)
        return self._is_new_interval(row) and (row.result.is_awaited or self.now_ms >= tried_ms + pause_ms)

    def _row_in(self, check: Check, row: CheckRow[Any]) -> CheckRow[Any]:
        return self.state.row(row.key._replace(check=check.name))

    def _inventory_of(self, key: CheckKey) -> ServiceInventory:
        return self.state.services.get(key.service) or ServiceInventory()

    def _environment(self, key: CheckKey) -> tuple[Matcher, ...]:
        """Return the matchers that keep a subject's staging and production apart, if it needs any."""
        # A service's long ranges are read from roll-ups, which an unnecessary matcher could prevent.
        is_separated = key.is_staging or not self.check.is_per_service or self.state.has_staging(key.service)
        return (environment_matcher(key.is_staging),) if is_separated and self.check.separates_staging else ()

    def _run_check(
        self,
        last: CheckRow[Any],
        sources: CheckSources,
        environment: tuple[Matcher, ...],
        batch: ServiceBatch,
    ) -> CheckRow[Any]:
        check, key, now_ms = self.check, last.key, self.now_ms
        is_late = 0 < last.succeeded_ms < now_ms - self.interval_ms - _INTERRUPTION_MS
        was_interrupted = is_late or last.result.lacks_uploads
        scope = CheckScope(
            sources,
            now_ms,
            key.service,
            self._inventory_of(key),
            environment,
            check.follows and self._row_in(check.follows, last).result.state,
            now_ms if was_interrupted else min(now_ms, last.resumed_ms),
            last.succeeded_ms,
            batch,
        )
        context = {"tenant": sources.tenant, "check": check.name, "services": [key.service]}
        failing_ms = last.failing_ms or now_ms
        try:
            result = check.run(scope, last.result)
            suppressed = merge_suppressed(last.result.suppressed, result.suppressed, result.by_subject, now_ms)
            return CheckRow(key, replace(result, suppressed=suppressed), now_ms, now_ms, scope.resumed_ms)
        except (QueryRejectedError, UnavailableError) as error:
            problem, failing_ms = str(error), 0 if isinstance(error, QueryRejectedError) else failing_ms
            log.warning("attention_not_judged", **context, problem=problem)
        except Exception as error:  # a bug that one service triggers must not blind the check for the others
            problem = f"The check {check.name!r} raised {type(error).__name__}. See the worker's log."
            log.exception("attention_not_judged", **context, problem=problem)
        result = replace(last.result, is_urgent=False, is_awaited=False)
        return replace(last, result=result, tried_ms=now_ms, problem=problem, failing_ms=failing_ms)
