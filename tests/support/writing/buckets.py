"""Simple in-memory versions of the token bucket and the series registry that Redis holds."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field

from ingest.distributor.rates import Lease
from ingest.distributor.series import (
    MAX_LISTED_SERVICES,
    SMALL_SHARE,
    WINDOW_SECONDS,
    GroupSeries,
    Registration,
    ServiceUsage,
)


@dataclass
class Clock:
    """A clock that the test advances."""

    seconds: float = 1000.0

    def __call__(self) -> float:
        return self.seconds


@dataclass
class MemoryTokenBucketStore:
    """The buckets of all tenants."""

    clock: Clock
    is_down: bool = False
    calls: int = 0
    #: token count, and the time of its last update
    levels: dict[str, tuple[float, float]] = field(default_factory=dict)

    def lend(
        self, tenant: str, need_bytes: int, want_bytes: int, rate_bytes_per_second: int, burst_bytes: int
    ) -> Lease | None:
        self.calls += 1
        if self.is_down:
            return None
        level, at_seconds = self.levels.get(tenant, (burst_bytes, self.clock.seconds))
        level = min(burst_bytes, level + (self.clock.seconds - at_seconds) * rate_bytes_per_second)
        granted = int(min(level, want_bytes)) if level >= need_bytes else 0
        self.levels[tenant] = level - granted, self.clock.seconds
        return Lease(granted, int(level - granted))


@dataclass
class MemoryRegistry:
    """The series of all tenants, each with the last window it was registered in."""

    clock: Clock
    is_down: bool = False
    calls: list[int] = field(default_factory=list)  #: the number of groups in each request
    last_window: dict[tuple[str, int], int] = field(default_factory=dict)
    last_window_in_reserve: dict[tuple[str, int], int] = field(default_factory=dict)
    groups: dict[int, GroupSeries] = field(default_factory=dict)  #: a group of each series
    added_by_small: Counter[tuple[str, int]] = field(default_factory=Counter)  #: to the reserve, by tenant and window

    def active(self, tenant: str) -> int:
        return len(self._all_series(tenant))

    def sizes(self, tenant: str) -> Counter[str]:
        """Return the number of active series by service."""
        return Counter(self.groups[member].service for member in self._all_series(tenant))

    def register(self, tenant: str, groups: Sequence[GroupSeries], limit: int) -> Registration | None:
        if self.is_down:
            return None
        self.calls.append(len(groups))
        rejected = [index for index, group in enumerate(groups) if not self._admit(tenant, group, limit)]
        left_seconds = (self._window + 1) * WINDOW_SECONDS - self.clock.seconds
        return Registration(tuple(rejected), self.active(tenant), self._window, left_seconds)

    def largest_services(self, tenant: str, limit: int) -> list[ServiceUsage] | None:
        usages = []
        for service, size in self.sizes(tenant).most_common(MAX_LISTED_SERVICES):
            groups = [self.groups[member] for member in self._all_series(tenant)]
            labels = {label for group in groups if group.service == service for label in group.labels}
            widest = [name for name, values in Counter(name for name, _ in labels).most_common(1) if values > 1]
            usages.append(ServiceUsage(service, size, widest[0] if widest else None))
        return usages

    def _admit(self, tenant: str, group: GroupSeries, limit: int) -> bool:
        members = set(group.members)
        main, reserve = self._series(tenant, self.last_window), self._series(tenant, self.last_window_in_reserve)
        size = self.sizes(tenant)[group.service]
        share = size or self.added_by_small[tenant, self._window] + self.added_by_small[tenant, self._window - 1]
        if members <= main or len(main | members) <= limit:
            pool = self.last_window
        elif members <= reserve or share + len(members - main - reserve) <= limit - len(reserve | members):
            pool = self.last_window_in_reserve
            if size < SMALL_SHARE * limit:
                self.added_by_small[tenant, self._window] += len(members - reserve)
        else:
            return False
        pool.update({(tenant, member): self._window for member in members})
        self.groups.update(dict.fromkeys(members, group))
        return True

    @property
    def _window(self) -> int:
        return int(self.clock.seconds // WINDOW_SECONDS)

    def _series(self, tenant: str, pool: dict[tuple[str, int], int]) -> set[int]:
        return {member for (owner, member), last in pool.items() if owner == tenant and last >= self._window - 1}

    def _all_series(self, tenant: str) -> set[int]:
        return self._series(tenant, self.last_window) | self._series(tenant, self.last_window_in_reserve)
