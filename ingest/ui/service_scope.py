"""The service, release and baseline that a service or endpoint page shows, and the links between these pages."""

from dataclasses import dataclass
from datetime import datetime
from typing import TypedDict

from ingest.insights.service_stats.baselines import BEFORE, baselines_of, period_baseline
from ingest.insights.service_stats.scope import ComparedService, read_compared
from ingest.insights.service_stats.timelines import TimeGrid
from ingest.profiles.calls import Handler
from ingest.profiles.labels.selector import selector_text
from ingest.querier.types import Selection
from ingest.ui.charts import TimeCharts
from ingest.ui.figures import as_datetime
from ingest.ui.fleet import FleetPage
from ingest.ui.services import ServiceFigures, service_figures
from phlareweb.common.profiles.profile_type import ProfileType


class ServiceContext(TypedDict):
    """The context of ``service/base.html``."""

    service: ServiceFigures
    service_address: str
    selector: str
    release: str
    releases: list[str]
    baseline: str
    baseline_label: str
    baseline_name: str
    is_release_baseline: bool
    subject: str
    baselines: list[tuple[str, str]]  #: the names and titles of the choices
    since: datetime
    until: datetime


@dataclass(frozen=True, kw_only=True)
class ServiceScope(ComparedService):
    """The service that a page is about."""

    page: FleetPage

    @classmethod
    def of(cls, page: FleetPage, with_memory: bool = True) -> ServiceScope | None:
        """Return the scope that the page's parameters select, or None if the service has no profiles in the range."""
        name, release, baseline = (page.given.get(name, "") for name in ("service", "release", "baseline"))
        compared = read_compared(page.reader, page.selection, name, release, baseline, with_memory)
        if compared is None:
            return None
        page.notices += compared.notices
        return cls(**vars(compared), page=page)

    @property
    def baseline_label(self) -> str:
        """The baseline in a heading or legend. The page's selector has its full title."""
        if not self.baseline_release and period_baseline(self.whole, self.baseline_name):
            return "before"
        return self.baseline_release or (self.baseline and self.baseline_name.removeprefix("@"))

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
        instant = {"from": sel.start_ms, "until": sel.until_ms} if sel.start_ms == sel.end_ms else {}
        return self.page.onward("/explore", service=self.service.name, **state | instant | parameters)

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

    def context(self) -> ServiceContext:
        """Return the context of ``service/base.html``."""
        names = [period.name for period in self.service.activity.releases]
        releases = {name: name for name in (*names, self.baseline_release) if name not in ("", self.release)}
        others = {name: other.title for name, other in baselines_of(self.whole).items() if name not in names}
        if self.baseline and not self.baseline_release:
            others[self.baseline_name] = self.baseline
        return {
            "service": service_figures(self.service, self.release),
            "service_address": self.link(),
            "selector": selector_text(self.whole.matchers),
            "release": self.release,
            "releases": names,
            "baseline": self.baseline,
            "baseline_label": self.baseline_label,
            "baseline_name": self.baseline_name,
            "is_release_baseline": bool(self.baseline_release),
            "subject": self.subject,
            "baselines": [*releases.items(), *others.items()],
            "since": as_datetime(self.service.start_ms),
            "until": as_datetime(self.service.end_ms),
        }
