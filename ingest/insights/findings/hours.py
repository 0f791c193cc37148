"""Hourly totals of a tenant's profiles."""

from dataclasses import dataclass, replace

import numpy as np
from numpy.typing import NDArray

from ingest.insights.findings.findings import Values
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.profiles.labels.selector import Matcher
from ingest.querier.history import History, HistoryQuery
from ingest.querier.service import Querier
from ingest.querier.types import Selection, whole
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.time_units import MS_PER_HOUR, NS_PER_HOUR

#: One value per hour, ending with the last complete hour. NaN means unknown.
Hours = NDArray[np.float64]


@dataclass(frozen=True, slots=True)
class HourlyProfiles:
    """Queries a tenant's profiles by hour, up to ``until_ms`` in Unix milliseconds.

    Methods may raise QueryRejectedError and UnavailableError.
    """

    querier: Querier
    history: History
    tenant: str
    until_ms: int

    def selection(self, kind: ProfileType, matchers: tuple[Matcher, ...], first: int, last: int = 0) -> Selection:
        """Return a selection that starts ``first`` hours before ``until_ms`` and ends ``last`` hours before it."""
        ends = self.until_ms - first * MS_PER_HOUR, self.until_ms - last * MS_PER_HOUR
        return Selection((self.tenant,), matchers, kind, *ends)

    def recent(self, kind: ProfileType, hours: int) -> dict[str, Hours]:
        """Return each service's hourly CPU usage, in cores. Hours without profiles are NaN."""
        selection = replace(self.selection(kind, (), hours), end_ms=self.until_ms - 1)
        # The tenant's lookback limit may cut off the first hours.
        skipped = -(-(self.querier.bounds(selection)[0] - selection.start_ms) // MS_PER_HOUR)
        if skipped >= hours:
            return {}
        selection = replace(selection, start_ms=selection.start_ms + skipped * MS_PER_HOUR)
        totals = whole(self.querier.totals(selection, MS_PER_HOUR, (LABEL_SERVICE_NAME,)))
        cores = np.full((len(totals.groups), hours), np.nan)
        cores[totals.group, skipped + totals.step] = totals.total / NS_PER_HOUR
        return {
            label_value(totals.groups[at], LABEL_SERVICE_NAME): cores[at] for at in np.unique(totals.group).tolist()
        }

    def earlier(self, kind: ProfileType, first: int, last: int, service: str | None = None) -> dict[str, Hours]:
        """Return each service's hourly CPU usage, in cores, from ``first`` hours ago to ``last`` hours ago.

        The values come from roll-ups, which are retained longer than profiles. Hours with incomplete roll-ups are NaN.
        """
        from_ms, until_ms = (self.until_ms - hours * MS_PER_HOUR for hours in (first, last))
        matchers = () if service is None else (Matcher(LABEL_SERVICE_NAME, "=", service),)
        by = (LABEL_SERVICE_NAME,)
        sums = self.history.of(
            HistoryQuery((self.tenant,), None, matchers, kind, from_ms, until_ms - 1, MS_PER_HOUR, group_by=by)
        )
        found = {}
        for line in sums.lines:
            found[label_value(line.labels, LABEL_SERVICE_NAME)] = values = np.zeros(first - last)
            for point in line.points:
                values[(point.timestamp_ms - from_ms) // MS_PER_HOUR] = point.whole / NS_PER_HOUR
            for span in sums.missing:
                values[(span.from_ms - from_ms) // MS_PER_HOUR : (span.until_ms - from_ms) // MS_PER_HOUR] = np.nan
        return found


def sparkline_values(hours: Hours) -> Values:
    """Convert hourly values for a sparkline: four significant digits, and None for NaN."""
    return tuple(None if np.isnan(value) else float(f"{value:.4g}") for value in hours.tolist())
