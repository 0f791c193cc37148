"""The service, release and baseline that a service or endpoint page shows, and the links between these pages."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Any

from ingest.profiles.calls import Handler
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.profile_type import ProfileType
from ingest.profiles.labels.selector import Matcher, selector_text
from ingest.querier.types import Selection
from ingest.service_stats.activity import aligned, earlier_releases
from ingest.service_stats.baselines import BEFORE, OTHERS, YESTERDAY, baselines_of
from ingest.service_stats.reader import narrowed
from ingest.service_stats.services import ServiceSummary, read_services
from ingest.service_stats.timelines import TimeGrid
from ingest.time_units import MS_PER_HOUR
from ingest.ui.charts import TimeCharts
from ingest.ui.figures import as_datetime
from ingest.ui.fleet import FleetPage
from ingest.ui.services import service_figures


@dataclass(frozen=True, slots=True)
class ServiceScope:
    """One service in the page's time range. The selections have the service's main profile type."""

    page: FleetPage
    service: ServiceSummary
    whole: Selection  #: all releases
    release: str  #: empty if the service has no release label
    baseline: str  #: its title: a release, or else a phrase; empty if there is none
    before: Selection | None  #: the baseline, in an earlier range if it did not run in the page's
    subject: str  #: the title of what is compared with the baseline
    baseline_name: str  #: in URLs

    @classmethod
    def of(cls, page: FleetPage, with_memory: bool = True) -> ServiceScope | None:
        """Return the scope that the page's parameters select, or None if the service has no profiles in the range."""
        name = page.given.get("service", "")
        sel = narrowed(page.selection, Matcher(LABEL_SERVICE_NAME, "=", name))
        service = next(iter(read_services(page.reader, sel, with_memory)), None)
        if service is None:
            return None
        sel, names = replace(sel, profile_type=service.main_type), [one.name for one in service.activity.releases]
        release = page.given.get("release", service.current.value)
        if release and release not in names:
            page.notices.append(f"Release {release} has no profiles in this time range. The current release is shown.")
            release = service.current.value
        wanted = page.given.get("baseline", "")
        if wanted not in names and (other := baselines_of(sel).get(wanted)):
            before = page.reader.of_release(other.selection, release if other.is_same_release else "")
            if page.reader.querier.reads_all_of(before):
                return cls(page, service, sel, release, other.title, before, other.subject, wanted)
        baseline, earlier = _release_baseline(page, service, sel, release) if release else ("", None)
        of_release = earlier and page.reader.of_release(earlier, baseline)
        return cls(page, service, sel, release, baseline, of_release, subject=release, baseline_name=baseline)

    @property
    def now(self) -> Selection:
        """The release that the page is about."""
        return self.page.reader.of_release(self.whole, self.release)

    @property
    def baseline_release(self) -> str:
        """The release that is the baseline. Empty if the baseline is not defined by a release."""
        return self.baseline if self.baseline == self.baseline_name else ""

    @property
    def has_baseline_in_range(self) -> bool:
        """Whether the baseline is a release that ran in the page's own range."""
        return bool(self.baseline_release) and self.before is not None and self.before.end_ms == self.whole.end_ms

    def link(self, path: str = "/service", **parameters: object) -> str:
        """Return the URL of a page about the same service and releases."""
        chosen = {name: self.page.given.get(name) for name in ("service", "release", "baseline")}
        return self.page.onward(path, **chosen | parameters)

    def endpoint(self, handler: Handler, **parameters: object) -> str:
        """Return the URL of the page of a route or task."""
        return self.link("/endpoint", **handler.labels, **parameters)

    def explore(self, sel: Selection, kind: ProfileType, **parameters: object) -> str:
        """Return the URL of a flame graph."""
        state = {"query": selector_text(sel.matchers), "type": kind.id, "code": "own" if self.page.own_only else ""}
        # The stacks of a script's run have one timestamp, and nothing else tells the runs of a host apart.
        instant = {"from": sel.start_ms, "until": sel.end_ms + 1} if sel.start_ms == sel.end_ms else {}
        return self.page.onward("/explore", **state | instant | parameters)

    def charts(self) -> TimeCharts | None:
        """Return the axis of the service's charts, or None if the service ran too briefly for a chart.

        If the baseline is the time before the range, the axis includes it.
        """
        grid, marks = TimeGrid.of(self.service), self.service.deployments
        if self.before is not None and self.baseline_name == BEFORE and not self.baseline_release:
            earlier = (grid.start_ms - self.before.start_ms) // grid.step_ms
            if earlier <= 2 * grid.steps:  # otherwise the service ran in only a small part of the range
                grid = TimeGrid(grid.start_ms - earlier * grid.step_ms, grid.step_ms, earlier + grid.steps)
                marks = [*marks, (self.whole.start_ms, self.subject)]
        return TimeCharts(grid, marks) if grid.steps > 2 else None

    def context(self) -> dict[str, Any]:
        """Return the context of ``service/base.html``."""
        names = [period.name for period in self.service.activity.releases]
        releases = {name: name for name in (*names, self.baseline_release) if name not in ("", self.release)}
        others = {name: other.title for name, other in baselines_of(self.whole).items() if name not in names}
        return {
            "service": service_figures(self.service, self.release),
            "service_address": self.link(),
            "selector": selector_text(self.whole.matchers),
            "release": self.release,
            "releases": names,
            "baseline": self.baseline,
            "baseline_name": self.baseline_name,
            "is_release_baseline": bool(self.baseline_release),
            "subject": self.subject,
            "baselines": [*releases.items(), *others.items()],
            "since": as_datetime(self.service.start_ms),
            "until": as_datetime(self.service.end_ms),
        }


def _release_baseline(
    page: FleetPage, service: ServiceSummary, sel: Selection, release: str
) -> tuple[str, Selection | None]:
    """Return the requested or else the previous release, and a range in which it ran."""
    names = [one.name for one in service.activity.releases]
    rollback = service.current.rollback if release == service.current.value else None
    wanted = page.given.get("baseline", release)
    if wanted == release:
        wanted = rollback.withdrawn if rollback else next(iter(names[names.index(release) + 1 :]), "")
    if wanted in names:
        return wanted, sel
    for one in earlier_releases(page.reader, sel, service.name):
        if one.name != release and wanted in ("", one.name):
            start_ms = max(one.start_ms, one.end_ms - max(2 * MS_PER_HOUR, sel.end_ms - sel.start_ms))
            return one.name, aligned(replace(sel, start_ms=start_ms, end_ms=one.end_ms - 1))
    if wanted in (BEFORE, YESTERDAY, OTHERS):
        page.notices.append("This baseline is not available for this time range and filter.")
    elif wanted:
        page.notices.append(f"Release {wanted} has no profiles in or shortly before this time range.")
    return "", None
