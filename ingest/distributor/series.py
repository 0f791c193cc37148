"""The per-tenant limit on active series, counted across all distributors before anything is stored.

Each combination of label set and sample type is one series, whatever the replication factor. Time is divided into
windows. After a push, a series stays active for the rest of the current window and for all of the next window. Each
distributor caches the series that it has registered in the current window, so it contacts the :class:`SeriesRegistry`
only once per series and window.

A series that the limit has no room for may use a *reserve* of the same size, so that one service cannot starve the
others. It is admitted if its service then has no more series than the reserve has free slots. The largest services are
therefore rejected first, and none can exhaust the reserve. For a service without active series, the series that all
small services have lately added to the reserve count instead of its own, so ids in service names cannot exhaust the
reserve either. The reserve never changes what the limit itself admits, and a tenant has at most twice its limit.

The count is exact with two exceptions, both in the sender's favour: everything is accepted while the registry is
unavailable, and two series with the same 64-bit hash count as one.

Series are counted centrally because counts per ingester would depend on the ring's layout. HyperLogLog is not used,
because it cannot report whether a series is already known.

A fixed share per service would reject a tenant's only large service, and evicting series would cut holes into their
data.
"""

import math
import threading
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Protocol

import xxhash

from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, go_quote, label_value
from ingest.profiles.limits import Limits
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.columns import Labels, SampleType
from ingest.scheduling.bounded_cache import bounded_cache

#: Length of a window; the same as Pyroscope's timeout for idle series.
WINDOW_SECONDS = 600
#: Maximum number of cached label sets across all tenants, at about 60 bytes each. The cache is cleared when it exceeds
#: the limit.
MAX_CACHED = 250_000
#: After a failure the registry is not contacted for this long.
UNAVAILABLE_SECONDS = 1.0
#: At least this many services of a tenant are counted separately. Further ones count as one, so that ids in service
#: names neither fill the registry nor get a share each.
MAX_SERVICES = 1000
OTHER_SERVICES = "(other services)"
#: All series of metrics count as one service.
METRICS = "(metrics)"
MAX_LISTED_SERVICES = 5
#: A service is *small* while it has less than this share of the limit.
SMALL_SHARE = 0.05
#: Rejections reuse a tenant's list of largest services for this long.
USAGE_TTL_SECONDS = 5.0
_MAX_SERVICE_CHARS = 100


@dataclass(frozen=True, slots=True)
class GroupSeries:
    """The series that one sample group of a profile is written to. There is one series per sample type."""

    key: int  #: hash of the whole group
    members: tuple[int, ...]  #: hash of each series, a signed 64-bit number
    #: The labels of a profile's group. They are set only for a registration, so that known series cost nothing.
    labels: Labels = ()

    @property
    def service(self) -> str:
        """The service whose share the series count towards. Never empty."""
        if not self.labels:
            return METRICS
        return label_value(self.labels, LABEL_SERVICE_NAME)[:_MAX_SERVICE_CHARS] or OTHER_SERVICES


@dataclass(frozen=True, slots=True)
class ServiceUsage:
    """A service's part of its tenant's active series."""

    service_name: str
    series: int
    label: str | None  #: the label with the most values; None for a small service, or if no label has two values


@dataclass(frozen=True, slots=True)
class Registration:
    """Result of registering series."""

    refused: tuple[int, ...]  #: indexes of the groups with a series beyond the limit
    active: int  #: the tenant's current number of active series
    window: int  #: number of the window in which the series were counted
    window_left_seconds: float  #: time until the window ends; all series must then be registered again


class SeriesRegistry(Protocol):
    """Counts the series of each tenant."""

    def register(self, tenant: str, groups: Sequence[GroupSeries], limit: int) -> Registration | None:
        """Count the series of these groups as active. Return None if the registry is unavailable.

        A group whose new series fit neither the limit nor the reserve is rejected as a whole.
        """
        ...

    def largest_services(self, tenant: str, limit: int) -> list[ServiceUsage] | None:
        """Return up to :data:`MAX_LISTED_SERVICES`, largest first. Return None if the registry is unavailable."""
        ...


@bounded_cache(8 << 20)
def series_of(sample_types: tuple[SampleType, ...], period_type: SampleType, placement: str) -> GroupSeries:
    """Return the series that a sample group is written to, one per sample type.

    ``placement`` is the group's labels as a string, in the form that is used for placement on the ring.
    """
    labels_hash = xxhash.xxh64_intdigest(placement.encode("utf-8", "surrogatepass"))
    names = _type_names(sample_types, period_type)
    key = xxhash.xxh64_intdigest(b"\xff\xff".join(names), labels_hash)
    return GroupSeries(key, tuple([_signed(xxhash.xxh64_intdigest(name, labels_hash)) for name in names]))


def series_of_metric(identity: bytes) -> GroupSeries:
    """Wrap a metric's series in a :class:`GroupSeries`, because the series limiter works on groups."""
    key = xxhash.xxh64_intdigest(identity, seed=1)  # a different seed than for label sets of profiles
    return GroupSeries(key, (_signed(key),))


class SeriesLimiter:
    """Enforces the series limits of all tenants in one process. Thread-safe."""

    def __init__(self, registry: SeriesRegistry, clock_seconds: Callable[[], float]) -> None:
        self._registry = registry
        self._clock_seconds = clock_seconds
        self._lock = threading.Lock()
        self._known: dict[str, set[int]] = {}
        self._cached_count = 0
        self._usages: dict[str, tuple[float, list[ServiceUsage]]] = {}  #: by tenant, with their expiry time
        self._generation = 1
        self._window = 0
        self._window_ends_seconds = -math.inf
        self._unavailable_until_seconds = -math.inf

    def era(self) -> int:
        """Return the generation number of the cache, or 0 if the cache has expired.

        The number changes whenever all series must be registered again. If :meth:`unknown` returned False for some
        series, the caller need not check those series again until the number changes.
        """
        return self._generation if self._clock_seconds() < self._window_ends_seconds else 0

    def unknown(self, tenant: str, groups: Sequence[GroupSeries], limits: Limits) -> bool:
        """Return whether any of these groups is missing from the cache and must be registered. Costs one lookup per
        group.
        """
        if not groups or not limits.max_global_series_per_tenant:
            return False
        if self._clock_seconds() >= self._window_ends_seconds:
            return True
        known = self._known.get(tenant)
        return known is None or any(group.key not in known for group in groups)

    def admit(self, tenant: str, groups: Sequence[GroupSeries], limits: Limits) -> dict[int, Rejection]:
        """Register the groups that are not in the cache. Return the rejections, keyed by the group's index in
        ``groups``.
        """
        now_seconds = self._clock_seconds()
        if now_seconds < self._unavailable_until_seconds:
            return {}
        known = self._known_of(tenant, now_seconds)
        missing = [index for index, group in enumerate(groups) if group.key not in known]
        if not missing:
            return {}
        limit = limits.max_global_series_per_tenant
        registration = self._registry.register(tenant, [groups[index] for index in missing], limit)
        if registration is None:
            self._unavailable_until_seconds = now_seconds + UNAVAILABLE_SECONDS
            return {}
        rejected = {missing[index] for index in registration.refused}
        self._cache(
            tenant, [groups[index].key for index in missing if index not in rejected], now_seconds, registration
        )
        if not rejected:
            return {}
        usages = self._largest_services(tenant, limit, now_seconds)
        services = {index: groups[index].service for index in rejected}
        rejections = {name: _too_many(registration.active, limit, name, usages) for name in set(services.values())}
        return {index: rejections[name] for index, name in services.items()}

    def _largest_services(self, tenant: str, limit: int, now_seconds: float) -> list[ServiceUsage]:
        expiry_seconds, usages = self._usages.get(tenant, (-math.inf, []))
        if now_seconds >= expiry_seconds:
            usages = self._registry.largest_services(tenant, limit) or []
            self._usages[tenant] = now_seconds + USAGE_TTL_SECONDS, usages
        return usages

    def _known_of(self, tenant: str, now_seconds: float) -> set[int]:
        with self._lock:
            if now_seconds >= self._window_ends_seconds:
                self._forget()
            return self._known.get(tenant, set())

    def _cache(self, tenant: str, keys: Sequence[int], now_seconds: float, registration: Registration) -> None:
        with self._lock:
            if registration.window < self._window:
                return  # the window has ended, so these series must be registered again
            if registration.window > self._window or self._cached_count + len(keys) > MAX_CACHED:
                self._forget()
            self._window = registration.window
            self._window_ends_seconds = now_seconds + registration.window_left_seconds
            known = self._known.setdefault(tenant, set())
            before = len(known)
            known.update(keys)
            self._cached_count += len(known) - before

    def _forget(self) -> None:
        self._known = {}
        self._usages = {}
        self._cached_count = 0
        self._generation += 1


def _too_many(active: int, limit: int, service: str, usages: Sequence[ServiceUsage]) -> Rejection:
    """Return the rejection of a series of ``service``. It describes the largest service, and also this one."""
    if usages and usages[0].series < SMALL_SHARE * limit:
        causes = [
            f"They belong to many services with at most {usages[0].series} each; check {LABEL_SERVICE_NAME} for ids.",
            "New services are rejected first; existing series are still accepted.",
        ]
    else:
        described = [*usages[:1], *(usage for usage in usages[1:] if usage.service_name == service)]
        causes = [
            *map(_describe, described),
            "New series of the largest services are rejected; existing ones are still accepted.",
        ]
    sentences = [
        f"Series limit reached: {active} of {limit} active (max_global_series_per_tenant).",
        *causes,
        "Drop labels with many values or raise the limit.",
        f"A series stops counting after {2 * WINDOW_SECONDS // 60} idle minutes.",
    ]
    return Rejection(Reason.SERIES_LIMIT, " ".join(sentences))


def _describe(usage: ServiceUsage) -> str:
    if usage.service_name == METRICS:
        return f"Metrics have {usage.series}."
    if usage.service_name == OTHER_SERVICES:
        return f"Services beyond the first {MAX_SERVICES} have {usage.series}; check {LABEL_SERVICE_NAME} for ids."
    label = f"; its label with the most values is {usage.label}" if usage.label else ""
    return f"The service {go_quote(usage.service_name)} has {usage.series}{label}."


@bounded_cache(8 << 20)
def _type_names(sample_types: tuple[SampleType, ...], period_type: SampleType) -> tuple[bytes, ...]:
    """Return a name for each series of one label set, one per sample type."""
    period = f"{period_type.name}\xff{period_type.unit}"
    return tuple([f"{sample_type.name}\xff{sample_type.unit}\xff{period}".encode() for sample_type in sample_types])


def _signed(number: int) -> int:
    return number - (1 << 64) if number >= 1 << 63 else number
