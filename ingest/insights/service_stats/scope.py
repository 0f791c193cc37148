"""Resolves a service, its release and a baseline into selections, for pages, the API, ``phlare`` and MCP."""

from dataclasses import dataclass, replace
from typing import Final

from ingest.insights.service_stats.activity import aligned, earlier_releases
from ingest.insights.service_stats.baselines import BEFORE, OTHERS, YESTERDAY, baselines_of, period_baseline
from ingest.insights.service_stats.reader import PageReader, any_of, narrowed
from ingest.insights.service_stats.services import ServiceSummary, read_services, with_calls
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import Matcher, none_of
from ingest.querier.types import Selection
from phlareweb.common.profiles.call_types import CALLS
from phlareweb.common.time_units import MS_PER_HOUR

#: Calls are read by handler for this many releases. A year of deploys times the routes exceeds ``max_query_series``.
_DETAILED_RELEASES: Final = 20


@dataclass(frozen=True)
class ComparedService:
    """One service in a time range. The selections have the service's main profile type."""

    reader: PageReader
    service: ServiceSummary
    whole: Selection  #: all releases
    release: str  #: empty if the service has no release label
    subject: str = ""  #: the title of what is compared with the baseline
    baseline: str = ""  #: its title: a release, or else a phrase; empty if there is none
    baseline_name: str = ""  #: in URLs
    before: Selection | None = None  #: the baseline, in an earlier range if it did not run in this one
    notices: tuple[str, ...] = ()  #: say what was requested but is not available

    @property
    def now(self) -> Selection:
        """The release that is compared."""
        return self.reader.of_release(self.whole, self.release)

    @property
    def baseline_release(self) -> str:
        """The release that is the baseline. Empty if the baseline is not defined by a release."""
        return self.baseline if self.baseline == self.baseline_name else ""

    @property
    def has_baseline_in_range(self) -> bool:
        """Whether the baseline is a release that ran in the same range."""
        return bool(self.baseline_release) and self.before is not None and self.before.end_ms == self.whole.end_ms


def read_compared(
    reader: PageReader, sel: Selection, name: str, release: str = "", baseline: str = "", with_memory: bool = False
) -> ComparedService | None:
    """Return a service, or None if it has no profiles in the range.

    By default, the current release is compared with the previous one.
    """
    sel = narrowed(sel, Matcher(LABEL_SERVICE_NAME, "=", name))
    service = next(iter(read_services(reader, sel, with_memory)), None)
    if service is None:
        return None
    sel, names = replace(sel, profile_type=service.main_type), [period.name for period in service.activity.releases]
    notices = []
    if release and release not in names:
        notices.append(f"Release {release} has no profiles in this time range. The current release is shown.")
    release = release if release in names else service.current.value
    compared = ComparedService(reader, service, sel, release, release, notices=tuple(notices))
    canonical, period = f"@{baseline.removeprefix('@')}", period_baseline(sel, baseline)
    if baseline not in names and (period or canonical in (BEFORE, YESTERDAY, OTHERS)):
        if other := period or baselines_of(sel).get(canonical):
            before = reader.of_release(other.selection, release if other.is_same_release else "")
            if reader.querier.reads_all_of(before):
                return replace(
                    compared, subject=other.subject, baseline=other.title, baseline_name=canonical, before=before
                )
        return replace(compared, notices=(*notices, "This baseline is not available for this time range and filter."))
    return _with_release_baseline(compared, baseline) if release else compared


def read_handler_calls(compared: ComparedService, histograms_of: str = "") -> ServiceSummary:
    """Return the service with the calls by handler of the compared and the newest releases. Others are only counted.

    ``histograms_of`` names the only release that needs histograms.
    """
    reader, service, whole = compared.reader, compared.service, compared.whole
    names = [period.name for period in service.activity.releases]
    if len(names) <= _DETAILED_RELEASES or CALLS not in service.types.every:
        return with_calls(reader, whole, [service], by_handler=True, release=histograms_of)[0]
    releases = {*names[:_DETAILED_RELEASES], compared.release, compared.baseline_release}
    detailed = narrowed(whole, any_of(reader.release_label, releases))
    [service] = with_calls(reader, detailed, [service], by_handler=True, release=histograms_of)
    others = narrowed(replace(whole, profile_type=CALLS), *none_of(reader.release_label, releases))
    counts = reader.log.value(reader.querier.totals(others, whole.end_ms - whole.start_ms + 1, ()))
    return replace(service, omitted_calls=int(counts.total.sum()))


def _with_release_baseline(compared: ComparedService, wanted: str) -> ComparedService:
    """Add the requested or else the previous release, with a range in which it ran."""
    reader, service, sel, release = compared.reader, compared.service, compared.whole, compared.release
    names = [period.name for period in service.activity.releases]
    if wanted in ("", release):
        rollback = service.current.rollback if release == service.current.value else None
        wanted = rollback.withdrawn if rollback else next(iter(names[names.index(release) + 1 :]), "")
    if wanted in names:
        return replace(compared, baseline=wanted, baseline_name=wanted, before=reader.of_release(sel, wanted))
    for period in earlier_releases(reader, sel, service.name):
        if period.name != release and wanted in ("", period.name):
            start_ms = max(period.start_ms, period.end_ms - max(2 * MS_PER_HOUR, sel.end_ms - sel.start_ms))
            before = reader.of_release(aligned(replace(sel, start_ms=start_ms, end_ms=period.end_ms - 1)), period.name)
            return replace(compared, baseline=period.name, baseline_name=period.name, before=before)
    missing = [f"Release {wanted} has no profiles in or shortly before this time range."] if wanted else []
    return replace(compared, notices=(*compared.notices, *missing))
