"""Runs the queries of one page, and records the sources of their results."""

import re
from collections.abc import Collection
from dataclasses import dataclass, field, replace
from typing import Final

from ingest.insights.calls.reader import CallReader
from ingest.insights.calls.summaries import CallGroup
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.stacks.columns import StackProfile
from ingest.querier.query_log import QueryLog
from ingest.querier.service import Querier
from ingest.querier.types import Selection
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.time_units import MS_PER_MINUTE

#: With more services than this, selecting all is cheaper than listing them in a regular expression.
_MAX_LISTED: Final = 20


@dataclass(frozen=True)
class ServiceReader:
    """A querier with a log of results. Every query may raise QueryRejectedError and UnavailableError."""

    querier: Querier
    release_label: str  #: empty if releases are switched off
    log: QueryLog = field(default_factory=QueryLog, kw_only=True)

    @property
    def by_release(self) -> tuple[str, ...]:
        """The labels that identify a release of a service."""
        return tuple(filter(None, (LABEL_SERVICE_NAME, self.release_label)))

    def bounded(self, sel: Selection) -> Selection:
        """Cut a selection to the range that the tenant's limits allow."""
        start_ms, end_ms = self.querier.bounds(sel)
        # The look-back limit moves with the clock, and would shift the steps of each later query.
        start_ms = start_ms if start_ms == sel.start_ms else min(start_ms + MS_PER_MINUTE, end_ms)
        return replace(sel, start_ms=start_ms, end_ms=end_ms)


@dataclass(frozen=True)
class PageReader(ServiceReader):
    """Also reads the calls and stacks of services."""

    calls: CallReader

    def of_release(self, sel: Selection, release: str) -> Selection:
        """Restrict a selection to a release, unless ``release`` is empty."""
        return narrowed(sel, Matcher(self.release_label, "=", release)) if release else sel

    def stacks(self, sel: Selection, kind: ProfileType) -> StackProfile:
        """Return the merged stacks of one profile type, with files and lines."""
        return self.log.value(self.querier.merge_by_location(replace(sel, profile_type=kind)))

    def call_stacks(self, sel: Selection, kind: ProfileType) -> StackProfile:
        """Like :meth:`stacks`, for finished calls only."""
        return self.log.value(self.calls.stacks(replace(sel, profile_type=kind)))


def release_of(group: CallGroup) -> str:
    """Return the release of calls that are grouped by :attr:`PageReader.by_release`."""
    return "".join(group.values[1:])


def narrowed(sel: Selection, *matchers: Matcher) -> Selection:
    """Add matchers to a selection."""
    return replace(sel, matchers=tuple(dict.fromkeys((*sel.matchers, *matchers))))


def including(sel: Selection, services: Collection[str]) -> Selection:
    """Restrict a selection to some services where that makes a query cheaper. The result may include others."""
    if len(services) > _MAX_LISTED:
        return sel
    if len(services) == 1:  # roll-ups have an index for this matcher
        return narrowed(sel, Matcher(LABEL_SERVICE_NAME, "=", *services))
    return narrowed(sel, any_of(LABEL_SERVICE_NAME, services))


def any_of(label: str, values: Collection[str]) -> Matcher:
    return Matcher(label, "=~", "|".join(map(re.escape, sorted(values))))
