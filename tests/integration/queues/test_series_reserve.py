"""One service cannot starve the others: the series registry in a real Redis, beside a model and a plain limit."""

import random
from collections.abc import Iterator
from dataclasses import dataclass, field

import pytest
import redis
import xxhash

from ingest.adapters.redis.keys import series_key
from ingest.adapters.write_path import redis_limits, series_scripts
from ingest.adapters.write_path.redis_limits import RedisLimits
from ingest.distributor.series import OTHER_SERVICES, WINDOW_SECONDS, GroupSeries, SeriesLimiter, ServiceUsage
from ingest.profiles.limits import Limits
from tests.support.writing.buckets import Clock, MemoryRegistry

pytestmark = pytest.mark.integration

TENANT = "team-a"


class Registry:
    """The registry in Redis, with a clock that the test advances."""

    def __init__(self, client: redis.Redis) -> None:
        self.client = client
        self.clock = Clock()
        self.shared = RedisLimits(client)
        self.advance(0)

    def advance(self, windows: int) -> None:
        self.clock.seconds += windows * WINDOW_SECONDS
        self.client.set("clock", int(self.clock.seconds))

    def accepted(self, groups: list[GroupSeries], limit: int) -> int:
        registration = self.shared.register(TENANT, groups, limit)
        assert registration is not None
        return len(groups) - len(registration.refused)


@pytest.fixture
def registry(client: redis.Redis, monkeypatch: pytest.MonkeyPatch) -> Registry:
    script = series_scripts.REGISTER.replace("redis.call('TIME')", "{redis.call('GET', 'clock'), 0}")
    monkeypatch.setattr(series_scripts, "REGISTER", script)
    return Registry(client)


@dataclass
class PlainLimit:
    """The limit without a reserve."""

    last_window: dict[int, int] = field(default_factory=dict)

    def active(self, window: int) -> set[int]:
        return {member for member, last in self.last_window.items() if last >= window - 1}

    def admit(self, group: GroupSeries, limit: int, window: int) -> bool:
        active = self.active(window)
        is_admitted = active.issuperset(group.members) or len(active.union(group.members)) <= limit
        if is_admitted:
            self.last_window.update(dict.fromkeys(group.members, window))
        return is_admitted


def group(service: str, types: tuple[str, ...] = ("cpu",), **labels: object) -> GroupSeries:
    pairs = (("service_name", service), *((name, str(value)) for name, value in labels.items()))
    members = tuple(xxhash.xxh64_intdigest(f"{pairs} {name}".encode()) - 2**63 for name in types)
    return GroupSeries(hash(members), members, pairs)


def pods(service: str, count: int, release: int = 1) -> list[GroupSeries]:
    return [group(service, pod=f"{release}-{number}") for number in range(count)]


def requests(service: str, count: int, first: int = 0) -> list[GroupSeries]:
    return [group(service, pod=number % 7, request_id=number) for number in range(first, first + count)]


def generated_pushes(drawn: random.Random) -> Iterator[list[GroupSeries]]:
    """Yield pushes of services with few or many label values. The sample types of a label set overlap."""
    values = {f"service-{number}": drawn.choice((2, 6, 30, 10**6)) for number in range(drawn.randint(1, 5))}
    for _ in range(50):
        yield [
            group(service, drawn.choice((("cpu",), ("cpu", "wall"), ("heap",))), pod=drawn.randrange(values[service]))
            for service in drawn.choices(list(values), k=drawn.randrange(8))
        ]


@pytest.mark.parametrize("seed", range(12))
def test_the_registry_matches_the_model_and_only_adds_to_a_plain_limit(registry: Registry, seed: int) -> None:
    drawn = random.Random(seed)
    limit = drawn.choice((3, 12, 40))
    model, plain = MemoryRegistry(registry.clock), PlainLimit()
    for groups in generated_pushes(drawn):
        registry.advance(drawn.choices((0, 1, 2), (20, 3, 1))[0])
        registration = registry.shared.register(TENANT, groups, limit)
        assert registration is not None
        assert registration == model.register(TENANT, groups, limit)
        usages = registry.shared.largest_services(TENANT, limit) or []
        assert {usage.service_name: usage.series for usage in usages} == model.sizes(TENANT)

        assert registration.active <= 2 * limit
        admitted = {index for index, each in enumerate(groups) if plain.admit(each, limit, registration.window)}
        assert admitted.isdisjoint(registration.refused)
        in_first_pool = sum(map(int, registry.client.hmget(series_key(TENANT), ["before", "fresh"])))
        assert in_first_pool == len(plain.active(registration.window))


def test_small_services_deploy_in_every_window_beside_two_that_flood(registry: Registry) -> None:
    limit = 200
    for window in range(6):
        for flooding in ("mailer", "search"):
            assert registry.accepted(requests(flooding, 300, first=1000 * window), limit) < 300
        for service in ("checkout", "billing"):
            running = pods(service, 10, window) + pods(service, 10, window + 1)
            assert registry.accepted(running, limit) == len(running)
        registry.advance(1)


def test_the_largest_service_is_listed_with_its_widest_label_until_its_series_expire(registry: Registry) -> None:
    registry.accepted(pods("checkout", 9), 100)
    for first in range(0, 120, 10):
        registry.accepted(requests("mailer", 10, first), 100)
    # 91 series are within the limit. With 4 more, the service has about as many as the reserve has free slots.
    expected = [ServiceUsage("mailer", 95, "request_id"), ServiceUsage("checkout", 9, None)]
    for usages in (expected, expected, []):
        assert registry.shared.largest_services(TENANT, 100) == usages
        registry.advance(1)
    assert all(registry.client.pttl(key) > 0 for key in registry.client.keys(f"{series_key(TENANT)}*"))


def test_ids_in_service_names_count_as_one_service(registry: Registry, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(redis_limits, "MAX_SERVICES", 5)
    for window in range(4):
        assert registry.accepted(pods("checkout", 5, window), 100) == 5
        registry.accepted([group(f"job-{window}-{number}") for number in range(300)], 100)
        assert registry.accepted(pods("checkout", 5, window + 1), 100) == 5
        largest, *_ = registry.shared.largest_services(TENANT, 100) or []
        assert largest.service_name == OTHER_SERVICES
        registry.advance(1)
    assert max(map(registry.client.hlen, registry.client.keys(f"{series_key(TENANT)}:services:*"))) <= 2 * 5 + 3


@pytest.mark.parametrize("pods_per_job", [1, 3, 9])
def test_a_service_deploys_beside_many_small_ones_and_is_not_blamed(registry: Registry, pods_per_job: int) -> None:
    limit = 400
    limiter, limits = SeriesLimiter(registry.shared, registry.clock), Limits(max_global_series_per_tenant=limit)
    assert registry.accepted(pods("checkout", 5, 0), limit) == 5
    for window in range(3):
        jobs = [series for job in range(900 // pods_per_job) for series in pods(f"job-{window}-{job}", pods_per_job)]
        rejections = limiter.admit(TENANT, jobs, limits)
        assert registry.accepted(pods("checkout", 5, window + 1), limit) == 5
        [message] = {rejection.message for rejection in rejections.values()}
        assert "check service_name for ids" in message
        assert "checkout" not in message
        registry.advance(1)
