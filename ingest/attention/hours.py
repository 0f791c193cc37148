"""What profiles add up to, hour by hour."""

from __future__ import annotations

from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from ingest.attention.findings import Values
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.profiles.labels.profile_type import ProfileType
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.stacks.columns import Labels
from ingest.querier.history import History, HistoryQuery
from ingest.querier.service import Querier
from ingest.querier.types import Selection, whole
from ingest.time_units import MS_PER_HOUR, NS_PER_HOUR

#: A value for each hour, that of the last whole one at the end; NaN where nothing is known.
Hours = NDArray[np.float64]


@dataclass(frozen=True, slots=True)
class HourlyProfiles:
    """The profiles of a tenant until the end of an hour. Times are Unix milliseconds.

    Methods raise QueryRejectedError and UnavailableError.
    """

    querier: Querier
    history: History
    tenant: str
    until_ms: int

    def selection(self, one: ProfileType, matchers: tuple[Matcher, ...], first: int, last: int = 0) -> Selection:
        """Return the profiles from so many hours ago until so many hours ago."""
        ends = self.until_ms - first * MS_PER_HOUR, self.until_ms - last * MS_PER_HOUR
        return Selection((self.tenant,), matchers, one, *ends)

    def recent(self, one: ProfileType, hours: int, group_by: tuple[str, ...]) -> dict[Labels, Hours]:
        """Return cores, or what is in use, by the labels of a group; NaN for hours without profiles."""
        # A point has what is before it, so the first one is that of the first hour.
        selection = self.selection(one, (), hours - 1)
        found = {}
        for line in whole(self.querier.select_series(selection, MS_PER_HOUR, group_by, None, average=False)):
            found[line.labels] = values = np.full(hours, np.nan)
            at = (np.array(line.timestamps_ms) - selection.start_ms) // MS_PER_HOUR
            values[at] = np.array(line.values) / (1 if one.is_gauge else NS_PER_HOUR)
        return found

    def earlier(self, one: ProfileType, first: int, last: int, service: str | None = None) -> dict[str, Hours]:
        """Return the cores of services from so many hours ago until so many hours ago, from sums that outlast the
        profiles; NaN for hours whose sums are not complete.
        """
        from_ms, until_ms = (self.until_ms - hours * MS_PER_HOUR for hours in (first, last))
        matchers = () if service is None else (Matcher(LABEL_SERVICE_NAME, "=", service),)
        by = (LABEL_SERVICE_NAME,)
        sums = self.history.of(
            HistoryQuery((self.tenant,), None, matchers, one, from_ms, until_ms - 1, MS_PER_HOUR, group_by=by)
        )
        found = {}
        for line in sums.lines:
            found[label_value(line.labels, LABEL_SERVICE_NAME)] = values = np.zeros(first - last)
            for point in line.points:
                values[(point.timestamp_ms - from_ms) // MS_PER_HOUR] = point.whole / NS_PER_HOUR
            for span in sums.missing:
                values[(span.from_ms - from_ms) // MS_PER_HOUR : (span.until_ms - from_ms) // MS_PER_HOUR] = np.nan
        return found


def drawn(hours: Hours) -> Values:
    """Return hours as a chart has them."""
    return tuple(None if np.isnan(one) else float(f"{one:.4g}") for one in hours.tolist())
