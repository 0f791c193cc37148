"""Prometheus metrics of the HTTP endpoints, under the names that existing dashboards use."""

from functools import lru_cache
from http import HTTPStatus

from django.conf import settings
from prometheus_client import CollectorRegistry, Counter, Histogram
from prometheus_client.core import GaugeMetricFamily
from prometheus_client.exposition import choose_encoder
from prometheus_client.metrics_core import Metric
from prometheus_client.registry import Collector

from ingest.access.types import Scope
from ingest.application.health_status import get_health_watch
from ingest.application.own_metrics import collect_metrics
from ingest.distributor.types import Outcome, PushResult
from ingest.operations.duty_status import DutyState
from ingest.profiles.pprof.language import Language
from ingest.profiles.reasons import HTTP_STATUS, ConnectCode, Reason
from ingest.profiles.suspects import Suspect
from ingest.profiles.tenant_limits.limit_report import in_unit
from ingest.profiles.tenant_limits.limit_table import LIMIT_TABLE, LimitKind
from ingest.scheduling.cancellation import is_cancelled
from ingest.wiring.outcomes import record_request, record_shed_push
from ingest.wiring.tenants import get_tenant_settings

_REQUEST_SECONDS = Histogram(
    "pyroscope_request_duration_seconds",
    "Time from the first byte of a request to the last byte of its response.",
    ["method", "route", "status_code"],
    buckets=(0.002, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30),
)
_PUSHED = Counter("phlare_pushed_profiles", "Profiles pushed, by status.", ["tenant", "outcome"])
_SAMPLES = Counter("phlare_pushed_samples", "Samples of metrics pushed, by status.", ["tenant", "outcome"])
_DISCARDED = Counter(
    "pyroscope_discarded_samples",
    "Profiles that were discarded because they were rejected or empty.",
    ["reason", "tenant"],
)
_DISCARDED_BYTES = Counter(
    "pyroscope_discarded_bytes",
    "Bytes of rejected or empty profiles: the decompressed size, or the received size if the profile was not read.",
    ["reason", "tenant"],
)
_SUSPECT = Counter("phlare_suspect_profiles", "Accepted profiles that look unusable, by reason.", ["reason", "tenant"])
_LANGUAGES = Counter("phlare_pushed_languages", "Accepted profiles, by language.", ["language", "tenant"])

#: Cached label lookups for the push path. ``labels()`` would validate and stringify its arguments on every call.
_request_seconds = lru_cache(1024)(_REQUEST_SECONDS.labels)
_pushed = lru_cache(1024)(_PUSHED.labels)
_samples = lru_cache(1024)(_SAMPLES.labels)
_languages = lru_cache(1024)(_LANGUAGES.labels)


def observe_request(method: str, route: str, status: int, seconds: float, scope: Scope | None = None) -> None:
    """Record one request. ``route`` must be a URL pattern, not a concrete path.

    With the ``scope`` of a push or a query, its outcome also counts for the server's health.
    """
    if status == HTTPStatus.SERVICE_UNAVAILABLE and is_cancelled():
        status = HTTP_STATUS[ConnectCode.CANCELED]  # no failure of the server, which would fire an alert
    _request_seconds(method, route, status).observe(seconds)
    record_request(scope, status, seconds)


def observe_unread_request(method: str, route: str, status: int, seconds: float) -> None:
    """Record a request that the web server rejected before it reached a view."""
    observe_request(method, route, status, seconds)
    if status == HTTPStatus.SERVICE_UNAVAILABLE:
        record_shed_push(seconds)


def observe_push(tenant: str, result: PushResult) -> None:
    """Count the outcome of each profile in a push."""
    # Each increment writes to a mapped file, so the profiles of an upload are counted together.
    kinds: dict[tuple[Outcome, Language | None, tuple[Suspect, ...]], int] = {}
    for item in result.items:
        kind = item.outcome, item.language if item.time_ns else None, item.suspects
        kinds[kind] = kinds.get(kind, 0) + 1
    for (outcome, language, suspects), count in kinds.items():
        _pushed(tenant, outcome).inc(count)
        if language:
            _languages(language, tenant).inc(count)
        for suspect in suspects:
            _SUSPECT.labels(suspect.value, tenant).inc(count)
    for item in result.items:
        if item.outcome is Outcome.REJECTED or item.reason is Reason.EMPTY_PROFILE:
            observe_discarded(tenant, item.reason or Reason.UNKNOWN, 1, item.raw_bytes)
        if dropped := item.dropped.get(Reason.DROPPED_BY_RELABEL_RULES):
            size_bytes = item.raw_bytes if item.outcome is Outcome.EMPTY else 0
            observe_discarded(tenant, Reason.DROPPED_BY_RELABEL_RULES, dropped, size_bytes)


def observe_rejected(tenant: str, reason: Reason, profiles: int, size_bytes: int) -> None:
    """Update the metrics for a push that was rejected as a whole.

    The push's profiles are counted as discarded. If the reason is the rate limit, the profiles are also added to the
    counter of pushed profiles, with the outcome "rejected".
    """
    observe_discarded(tenant, reason, profiles, size_bytes)
    if reason is Reason.RATE_LIMITED:
        _pushed(tenant, Outcome.REJECTED).inc(profiles)


def observe_samples(tenant: str, result: PushResult) -> None:
    """Count the outcomes of the samples in a metrics push."""
    for item in result.items:
        rejected = sum(item.dropped.values())
        _samples(tenant, item.outcome.value).inc(item.samples or rejected)
        if rejected:
            observe_discarded(tenant, item.reason or Reason.UNKNOWN, rejected, 0)


def observe_discarded(tenant: str, reason: Reason, profiles: int, size_bytes: int) -> None:
    """Count profiles that were discarded for a non-retryable reason."""
    _DISCARDED.labels(reason.value, tenant).inc(profiles)
    _DISCARDED_BYTES.labels(reason.value, tenant).inc(size_bytes)


def exposition(accept: str) -> tuple[bytes, str]:
    """Return the metrics page and its content type.

    In the Prometheus client's multiprocess mode, the page covers all processes. In single-process mode, it covers only
    this process.
    """
    families = collect_metrics()
    page = CollectorRegistry()
    page.register(_Families([*families, *_write_de_amplification(families), *_limits(), _overdue_duties()]))
    encode, content_type = choose_encoder(accept)
    return encode(page), content_type


def discarded_profiles() -> dict[tuple[str, str], float]:
    """Return the number of rejected or empty profiles, keyed by reason and tenant.

    The counts cover the time since the web processes started.
    """
    found: dict[tuple[str, str], float] = {}
    for family in collect_metrics():
        for sample in family.samples:
            if sample.name == "pyroscope_discarded_samples_total" and sample.value:
                key = (sample.labels["reason"], sample.labels["tenant"])
                found[key] = found.get(key, 0.0) + sample.value
    return found


class _Families(Collector):
    """A collector for metric families that have already been collected."""

    def __init__(self, families: list[Metric]) -> None:
        self._families = families

    def collect(self) -> list[Metric]:
        """Return all metrics."""
        return self._families


def _overdue_duties() -> Metric:
    """Return whether each duty is overdue. A duty whose state is unknown has no sample."""
    text = "Whether work has been waiting for longer than the duty's deadline without a success."
    overdue = GaugeMetricFamily("phlare_duty_overdue", text, labels=["duty", "ingester"])
    for status in get_health_watch().facts.duties:
        if status.state is not DutyState.UNKNOWN:
            overdue.add_metric([status.duty.value, status.ingester], status.is_overdue)
    return overdue


def _limits() -> list[Metric]:
    """Return the numeric limits as gauges: defaults and per-tenant overrides. Durations are in seconds."""
    defaults = GaugeMetricFamily("pyroscope_limits_defaults", "Default limits.", labels=["limit_name"])
    overrides = GaugeMetricFamily(
        "pyroscope_limits_overrides",
        "Limits that are overridden for individual tenants.",
        labels=["limit_name", "tenant"],
    )
    numbers = [info for info in LIMIT_TABLE if info.kind is not LimitKind.TEXT]
    for info in numbers:
        defaults.add_metric([info.column], float(in_unit(info, info.value_in(settings.LIMITS))))
    for tenant, own in get_tenant_settings().overrides().items():
        for info in numbers:
            if info.name in own:
                overrides.add_metric([info.column, tenant], float(in_unit(info, own[info.name])))
    return [defaults, overrides]


def _write_de_amplification(families: list[Metric]) -> list[Metric]:
    """Return two gauges that show the effect of batching: objects uploaded and bytes uploaded per stored profile.

    Without batching there would be one object per replica of each profile. No gauges are returned before the first
    upload.
    """
    totals: dict[str, float] = {}
    for family in families:
        for sample in family.samples:
            if sample.name != "phlare_pushed_profiles_total" or sample.labels.get("outcome") == Outcome.STORED.value:
                totals[sample.name] = totals.get(sample.name, 0.0) + sample.value
    profiles = totals.get("phlare_pushed_profiles_total", 0.0)
    if not profiles or not totals.get("phlare_uploaded_objects_total"):
        return []
    return [
        GaugeMetricFamily(
            f"phlare_uploaded_{what}_per_profile",
            f"Average number of {what} written to the bucket per stored profile since the process started.",
            value=totals.get(f"phlare_uploaded_{what}_total", 0.0) / profiles,
        )
        for what in ("objects", "bytes")
    ]
