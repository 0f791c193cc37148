"""The cached minutes always equal the stored profiles, and a run reads only the minutes that have changed."""

import random
from collections import Counter
from dataclasses import dataclass, field
from typing import NamedTuple

import pytest

from ingest.insights.calls.step_table import StepTable
from ingest.insights.findings.minute_cache import CACHE_BYTES, MinuteCache, MinuteQuery
from ingest.profiles.labels.selector import Matcher
from ingest.querier.service import Querier
from ingest.querier.types import Selection, UnavailableError
from phlareweb.common.profiles.call_types import CALL_OUTCOMES, CALLS
from phlareweb.common.profiles.profile_type import ProfileType
from tests.support.findings.tenant import MINUTE_MS, Tenant
from tests.support.querying.memory_sources import NOW_MS, TENANT

START_MS = NOW_MS - 60 * MINUTE_MS
QUERY = MinuteQuery((CALLS, CALL_OUTCOMES), ("route",), by_leaf=True)
SERVICES = ("blog", "shop", "shop-2")


class Upload(NamedTuple):
    second: int  #: after ``START_MS``
    calls: int = 1
    service: str = "shop"
    route: str = "/"
    leaf: str = "HTTP 200"
    kind: ProfileType = CALLS
    environment: str = "production"


@dataclass
class Store:
    """The uploads, behind a real querier. It records the start of each query by route."""

    uploads: list[Upload] = field(default_factory=list)
    deletions: int = 0
    read_from_minutes: list[int] = field(default_factory=list)
    is_failing: bool = False

    def querier(self) -> Querier:
        tenant = Tenant()
        for upload in self.uploads:
            labels = {"service_name": upload.service, "route": upload.route, "env": upload.environment}
            tenant.add(upload.kind, 60 - upload.second / 60, {upload.leaf: upload.calls}, **labels)
        return tenant.querier()

    def totals(self, sel: Selection, step_ms: int, group_by: tuple[str, ...], by_leaf: bool):
        if "route" in group_by:
            if self.is_failing:
                raise UnavailableError("The ingesters do not respond.")
            self.read_from_minutes.append((sel.start_ms - START_MS) // MINUTE_MS)
        return self.querier().totals(sel, step_ms, group_by, by_leaf)

    def read(self, cache: MinuteCache, start: int, end: int, *matchers: Matcher) -> Counter:
        """Return the calls from one second up to another, in the form of :meth:`expected`."""
        sel = Selection((TENANT,), matchers, None, START_MS + 1000 * start, START_MS + 1000 * end - 1)
        return cells_of(cache.read(self, sel, QUERY, self.deletions))

    def expected(self, start: int, end: int, *matchers: Matcher) -> Counter:
        cells = Counter()
        for upload in self.uploads:
            labels = {"service_name": upload.service, "env": upload.environment}
            if start <= upload.second < end and all(matcher.matches(labels[matcher.name]) for matcher in matchers):
                minute = (upload.second - start) // 60
                cells[upload.service, upload.kind.id, upload.route, upload.leaf, minute] += upload.calls
        return cells


def cells_of(tables: dict[str, StepTable]) -> Counter:
    cells = Counter()
    for service, table in tables.items():
        assert list(table.keys) == sorted(set(table.keys))
        for labels, leaf, row in table.rows():
            assert row.any()
            for minute in row.nonzero()[0].tolist():
                cells[service, labels["__profile_type__"], labels["route"], leaf, minute] = row[minute]
    return cells


def new_cache(max_bytes: int = CACHE_BYTES) -> MinuteCache:
    return MinuteCache(lambda: 0.0, max_bytes)


def random_upload(choices: random.Random, second: int) -> Upload:
    """Counts are small and often equal, so that different changes can have the same total."""
    return Upload(
        max(0, second),
        choices.randint(1, 2),
        choices.choice(SERVICES),
        f"/{choices.randrange(2 + max(0, second) // 300)}",
        choices.choice(["HTTP 200", "HTTP 404"]),
        choices.choice(QUERY.types),
        choices.choice(["production", "staging"]),
    )


@pytest.mark.generated
@pytest.mark.parametrize("seed", range(10))
def test_every_read_equals_the_stored_uploads(seed: int) -> None:
    choices, now = random.Random(seed), 600
    store, cache = Store(), new_cache(choices.choice([CACHE_BYTES, CACHE_BYTES, 6000]))
    for _ in range(25):
        now += choices.choice([15, 15, 60, 60, 60, 130, -70])  # the clock may be set back
        store.uploads += [random_upload(choices, now - choices.randrange(-20, 40)) for _ in range(3)]
        match choices.randrange(8):
            case 0:  # a late upload
                store.uploads.append(random_upload(choices, now - choices.randrange(600)))
            case 1:  # a deletion, and the same calls under another name
                at = choices.randrange(max(0, len(store.uploads) - 20), len(store.uploads))
                store.uploads[at] = store.uploads[at]._replace(route="/renamed")
                store.deletions += 1
            case 2:  # retention
                store.uploads = [upload for upload in store.uploads if upload.second > now - 300]
        start = max(0, now // 60 - choices.choice([8, 8, 8, 5])) * 60 + choices.choice([0, 0, 0, 0, 7])
        services = Matcher("service_name", "=~", "|".join(choices.sample(SERVICES, choices.randint(1, 3))))
        matchers = choices.choice([(), (), (services,), (services, Matcher("env", "!=", "staging"))])

        assert store.read(cache, start, now, *matchers) == store.expected(start, now, *matchers)


def test_only_the_minutes_from_the_first_change_are_read_again() -> None:
    store, cache = Store([Upload(second) for second in range(0, 1200, 10)]), new_cache()
    store.read(cache, 0, 630)

    store.read(cache, 60, 690)
    store.read(cache, 60, 690)
    store.uploads.append(Upload(250))
    store.read(cache, 120, 750)

    assert store.read_from_minutes == [0, 10, 4]


def test_a_service_that_was_read_with_others_is_cached_for_its_own_query() -> None:
    store, cache = Store([Upload(second, service=name) for second in (0, 500) for name in SERVICES]), new_cache()
    store.read(cache, 0, 300)

    store.read(cache, 0, 600, Matcher("service_name", "=", "blog"))

    assert store.read_from_minutes == [0, 8]


def test_a_change_that_could_not_be_read_is_read_by_the_next_run() -> None:
    store, cache = Store([Upload(0)]), new_cache()
    store.read(cache, 0, 300)
    store.uploads.append(Upload(70))
    store.is_failing = True
    with pytest.raises(UnavailableError):
        store.read(cache, 0, 300)
    store.is_failing = False

    assert store.read(cache, 0, 300) == store.expected(0, 300)


@pytest.mark.parametrize(("max_bytes", "pause_seconds"), [(1000, 0), (CACHE_BYTES, 3600)])
def test_a_service_that_is_too_large_or_was_not_read_lately_is_not_cached(max_bytes: int, pause_seconds: int) -> None:
    clock = [0.0]
    store, cache = Store([Upload(0)]), MinuteCache(lambda: clock[0], max_bytes)
    store.read(cache, 0, 300)
    clock[0] += pause_seconds

    assert store.read(cache, 0, 300) == store.expected(0, 300)
    assert store.read_from_minutes == [0, 0]


def test_staging_and_production_with_equal_totals_are_cached_apart() -> None:
    store, cache = Store([Upload(0, route="/old"), Upload(0, route="/new", environment="staging")]), new_cache()

    for environment in (Matcher("env", "=", "staging"), Matcher("env", "!=", "staging")):
        assert store.read(cache, 0, 60, environment) == store.expected(0, 60, environment)


def test_minutes_that_begin_at_another_second_are_read_again_although_their_totals_are_equal() -> None:
    store, cache = Store([Upload(second, route=f"/{second}") for second in (0, 60, 120)]), new_cache()
    store.read(cache, 0, 120)

    assert store.read(cache, 30, 150) == store.expected(30, 150)
