"""The stored results of a tenant's checks: one row per check and subject."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import msgspec

from ingest.insights.findings.checks import CHARTS, RELEASES, RISES, SERVICES, Check, Inventories
from ingest.insights.findings.findings import Finding, Sparkline
from ingest.insights.findings.release_check import Assessments
from ingest.insights.findings.rise_findings import rise_findings, with_rises
from ingest.insights.findings.scope import CheckResult


class CheckKey(NamedTuple):
    """Identifies a row within its tenant."""

    check: str
    service: str = ""
    is_staging: bool = False  #: covers only the series with ``phlare_notify=never``


class CheckRow[S](msgspec.Struct, frozen=True, omit_defaults=True):
    """The last run of a check. Times are Unix milliseconds."""

    key: CheckKey
    result: CheckResult[S] = CheckResult()
    tried_ms: int = 0
    succeeded_ms: int = 0
    resumed_ms: int = 0  #: the first run after the last interruption
    took_ms: int = 0
    problem: str = ""  #: the error message if the run failed
    failing_ms: int = 0  #: since when it has failed, unless a limit of the tenant is the reason


#: None deletes a row.
RowChanges = dict[CheckKey, CheckRow[Any] | None]


@dataclass(frozen=True)
class FindingsState:
    """The rows of some or all checks."""

    rows: Mapping[CheckKey, CheckRow[Any]] = field(default_factory=dict)

    @classmethod
    def of(cls, rows: Iterable[CheckRow[Any] | None]) -> FindingsState:
        """Index rows by their keys."""
        return cls({row.key: row for row in rows if row})

    def row(self, key: CheckKey) -> CheckRow[Any]:
        """Return a row, which is empty if the check has not run."""
        return self.rows.get(key) or CheckRow(key)

    def rows_of(self, check: Check) -> list[CheckRow[Any]]:
        """Return the rows of one check."""
        return [row for key, row in self.rows.items() if key.check == check.name]

    @property
    def services(self) -> Inventories:
        """What each service has sent lately."""
        return self.row(CheckKey(SERVICES.name)).result.state or {}

    @property
    def releases(self) -> Assessments:
        """The current releases of all services."""
        return {key: release for row in self.rows_of(RELEASES) for key, release in (row.result.state or {}).items()}

    @property
    def charts(self) -> Mapping[str, Sparkline]:
        """The charts of alerts, by ``alert_subject``."""
        return self.row(CheckKey(CHARTS.name)).result.state or {}

    @property
    def judged_ms(self) -> int:
        """The start of the last round that reached the last check, or 0."""
        return min(self.row(CheckKey(SERVICES.name)).succeeded_ms, self.row(CheckKey(CHARTS.name)).tried_ms)

    @property
    def findings(self) -> list[Finding]:
        """All current findings."""
        return list({finding.id: finding for finding in self._findings()}.values())

    @property
    def failed(self) -> dict[str, list[str]]:
        """The services whose last check failed, by error message. A check of all services has an empty name."""
        by_problem = defaultdict(set)
        for key, row in self.rows.items():
            by_problem[row.problem].add(key.service)
        return {problem: sorted(services) for problem, services in by_problem.items() if problem}

    def has_staging(self, service: str) -> bool:
        """Return whether a service has series both with and without ``phlare_notify=never``."""
        return service in self.services and len(self.services[service].muted) > 1

    def _findings(self) -> Iterator[Finding]:
        rises = {}
        for key, row in sorted(self.rows.items()):
            findings = row.result.findings
            if key.check == RISES.name and key.is_staging:
                findings = tuple(rise_findings(key.service, row.result.state or ()))
            elif key.check == RISES.name:
                rises[key.service] = [rise for rise in row.result.state or () if not rise.is_over]
            yield from (self._mark_finding(finding, key) for finding in findings)
        for finding in with_rises(
            [finding for release in self.releases.values() for finding in release.findings], rises
        ):
            yield self._mark_finding(finding, CheckKey(RISES.name, finding.service))

    def _mark_finding(self, finding: Finding, key: CheckKey) -> Finding:
        if key.is_staging and self.has_staging(finding.service):  # production may have the same finding
            return msgspec.structs.replace(finding, is_muted=True, subject=f"{finding.subject}\0staging")
        is_muted = key.is_staging or (key.service in self.services and self.services[key.service].muted == {True})
        return msgspec.structs.replace(finding, is_muted=True) if is_muted else finding
