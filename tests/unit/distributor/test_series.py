"""The series limit is checked before storing: existing series are accepted, new series over the limit are
rejected.
"""

from collections.abc import Iterator
from dataclasses import replace

import pytest

from ingest.distributor import series as module
from ingest.distributor.series import UNAVAILABLE_SECONDS, USAGE_TTL_SECONDS, WINDOW_SECONDS, SeriesLimiter
from ingest.distributor.types import ItemResult, Outcome, RawSeries
from ingest.profiles.limits import DEFAULT_LIMITS, Limits
from ingest.profiles.reasons import Reason
from ingest.profiles.record.acks import AckCode
from ingest.profiles.record.record import decode_record, iter_records
from tests.support.profiles.pprof_model import Profile, Sample
from tests.support.writing.buckets import Clock, MemoryRegistry
from tests.support.writing.scripted_ingesters import NOW_NS, ScriptedIngesters, always, one_series


class Tenant:
    """Distributors that share a registry, and one tenant that pushes through them."""

    def __init__(self, limit: int, distributors: int = 1) -> None:
        self.clock = Clock()
        self.registry = MemoryRegistry(self.clock)
        self.ingesters = ScriptedIngesters(always(*[AckCode.STORED] * 3))
        self.limits = replace(DEFAULT_LIMITS, max_global_series_per_tenant=limit)
        self.limiters = [SeriesLimiter(self.registry, self.clock) for _ in range(distributors)]
        self._pushes = 0

    def push(self, *series: RawSeries, through: int = 0) -> tuple[ItemResult, ...]:
        made = self.ingesters.distributor(limits_of=self._limits, series=self.limiters[through])
        return made.push("team-a", series, "push-1").items

    def outcome(self, number: int, through: int = 0) -> Outcome:
        """Push one profile to the series identified by ``number``."""
        (item,) = self.push(one_series(number), through=through)
        return item.outcome

    def _limits(self, tenant: str) -> Limits:
        return self.limits


@pytest.fixture
def tenant() -> Iterator[Tenant]:
    made = Tenant(limit=3, distributors=2)
    yield made
    made.ingesters.batcher.close()


def test_at_the_limit_new_series_are_rejected_and_existing_ones_accepted(tenant: Tenant) -> None:
    assert [tenant.outcome(number) for number in range(4)] == [Outcome.STORED] * 3 + [Outcome.REJECTED]
    assert [tenant.outcome(number) for number in range(4)] == [Outcome.STORED] * 3 + [Outcome.REJECTED]
    assert tenant.registry.active("team-a") == 3


def test_the_rejection_names_the_limit_the_number_and_the_series(tenant: Tenant) -> None:
    for number in range(3):
        tenant.push(one_series(number))
    (item,) = tenant.push(one_series(7))
    assert item.reason is Reason.SERIES_LIMIT
    for words in ("3 of 3 active", "max_global_series_per_tenant", 'number="7"', "20 idle minutes"):
        assert words in item.message


def of_service(service: str, **labels: str) -> RawSeries:
    profile = Profile([Sample((("f", "a", 1),), (1,))], time_ns=NOW_NS).encode()
    return RawSeries((("__name__", "cpu"), ("service_name", service), *labels.items()), (profile,))


def test_at_the_limit_a_small_service_is_accepted_and_the_rejection_names_the_largest(tenant: Tenant) -> None:
    *_, rejected = tenant.push(*(of_service("mailer", pod="a", request_id=str(number)) for number in range(4)))
    assert 'The service "mailer" has 3; its label with the most values is request_id.' in rejected.message
    assert tenant.push(of_service("checkout", pod="new"))[0].outcome is Outcome.STORED

    tenant.clock.seconds += USAGE_TTL_SECONDS
    (rejected,) = tenant.push(of_service("checkout", pod="newer"))
    assert "4 of 3 active" in rejected.message
    assert 'request_id. The service "checkout" has 1. New series' in rejected.message


def test_series_seen_by_one_distributor_is_known_to_the_others(tenant: Tenant) -> None:
    assert [tenant.outcome(number, through=number % 2) for number in range(3)] == [Outcome.STORED] * 3
    assert [tenant.outcome(number, through=1 - number % 2) for number in range(3)] == [Outcome.STORED] * 3
    assert tenant.outcome(3, through=1) is Outcome.REJECTED


def test_known_series_needs_no_registry_lookup(tenant: Tenant) -> None:
    for _ in range(5):
        tenant.push(one_series(0))
    assert tenant.registry.calls == [1]


def test_every_series_is_looked_up_again_when_a_window_ends(tenant: Tenant) -> None:
    for _ in range(3):
        tenant.push(one_series(0))
        tenant.push(one_series(1))
        tenant.clock.seconds += WINDOW_SECONDS
    assert tenant.registry.calls == [1, 1] * 3


def test_idle_series_frees_its_slot_after_two_windows(tenant: Tenant) -> None:
    for number in range(3):
        tenant.push(one_series(number))
    tenant.clock.seconds += WINDOW_SECONDS
    assert [tenant.outcome(number) for number in (0, 1, 3)] == [Outcome.STORED, Outcome.STORED, Outcome.REJECTED]
    tenant.clock.seconds += WINDOW_SECONDS
    assert [tenant.outcome(number) for number in (0, 1, 3)] == [Outcome.STORED] * 3


def test_a_lowered_limit_rejects_new_series_and_a_raised_one_takes_them(tenant: Tenant) -> None:
    for number in range(3):
        tenant.push(one_series(number))
    tenant.limits = replace(tenant.limits, max_global_series_per_tenant=1)
    assert [tenant.outcome(number) for number in (0, 2, 5)] == [Outcome.STORED, Outcome.STORED, Outcome.REJECTED]
    tenant.limits = replace(tenant.limits, max_global_series_per_tenant=4)
    assert tenant.outcome(5) is Outcome.STORED


def test_each_sample_type_is_a_series(tenant: Tenant) -> None:
    heap = Profile([Sample((("f", "a", 1),), (1, 2))], types=[("space", "bytes"), ("objects", "count")])
    labels = (("__name__", "memory"), ("service_name", "web"))
    one, other = (replace(heap, time_ns=NOW_NS + number).encode() for number in range(2))
    assert tenant.push(RawSeries(labels, (one,)))[0].outcome is Outcome.STORED
    assert tenant.registry.active("team-a") == 2
    # Two more series would exceed the limit of three, so the whole group is rejected and not counted.
    assert tenant.push(RawSeries((*labels, ("pod", "b")), (other,)))[0].outcome is Outcome.REJECTED
    assert tenant.registry.active("team-a") == 2
    assert tenant.outcome(0) is Outcome.STORED


def test_sample_labels_do_not_count_towards_the_limit(tenant: Tenant) -> None:
    samples = [Sample((("f", "a", 1),), (1,), (("route", f"/{number}"),)) for number in range(50)]
    (item,) = tenant.push(RawSeries((("__name__", "cpu"),), (Profile(samples, time_ns=NOW_NS).encode(),)))
    assert (item.outcome, len(set(item.profile_ids)), tenant.registry.active("team-a")) == (Outcome.STORED, 50, 1)


def test_series_of_a_gauge_with_sample_labels_are_stored_up_to_the_limit(tenant: Tenant) -> None:
    samples = [Sample((("f", "a", 1),), (1,), (("route", f"/{number}"),)) for number in range(5)]
    labels = (("__name__", "memory"), ("service_name", "web"))
    (item,) = tenant.push(
        RawSeries(labels, (Profile(samples, types=[("inuse_space", "bytes")], time_ns=NOW_NS).encode(),))
    )
    assert (item.outcome, item.reason, item.series_count) == (Outcome.REJECTED, Reason.SERIES_LIMIT, 3)
    (batch,) = tenant.ingesters.batches
    groups = [
        group for body in batch.payloads.values() for view in iter_records(body) for group in decode_record(view).groups
    ]
    assert len(groups) == len({group.labels for group in groups}) == 3


def test_one_rejected_series_does_not_affect_the_rest_of_the_request(tenant: Tenant) -> None:
    outcomes = [item.outcome for item in tenant.push(*[one_series(number) for number in range(5)])]
    assert outcomes == [Outcome.STORED] * 3 + [Outcome.REJECTED] * 2
    assert tenant.registry.calls == [5]


def test_unavailable_registry_fails_open_and_series_are_looked_up_later(tenant: Tenant) -> None:
    tenant.registry.is_down = True
    assert [tenant.outcome(number) for number in range(9)] == [Outcome.STORED] * 9
    tenant.registry.is_down = False
    assert tenant.outcome(0) is Outcome.STORED
    assert tenant.registry.calls == []
    tenant.clock.seconds += UNAVAILABLE_SECONDS
    assert [tenant.outcome(number) for number in range(4)] == [Outcome.STORED] * 3 + [Outcome.REJECTED]


def test_registry_is_not_used_without_a_limit() -> None:
    tenant = Tenant(limit=0)
    assert [tenant.outcome(number) for number in range(9)] == [Outcome.STORED] * 9
    assert tenant.registry.calls == []
    tenant.ingesters.batcher.close()


def test_lookup_result_from_an_ended_window_is_not_cached(tenant: Tenant) -> None:
    """Two pushes at the end of a window, where the response to the later push arrives first."""
    tenant.push(one_series(0))
    tenant.clock.seconds += WINDOW_SECONDS
    tenant.push(one_series(1))
    limiter = tenant.limiters[0]
    late = module.Registration((), 1, int(tenant.clock.seconds // WINDOW_SECONDS) - 1, 0.0)
    limiter._cache("team-a", [123], tenant.clock.seconds, late)
    assert not any(123 in known for known in limiter._known.values())


def test_cache_of_known_series_is_bounded(tenant: Tenant, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "MAX_CACHED", 10)
    tenant.limits = replace(tenant.limits, max_global_series_per_tenant=1000)
    for number in range(25):
        assert tenant.outcome(number) is Outcome.STORED
    assert sum(map(len, tenant.limiters[0]._known.values())) <= 10
    assert tenant.registry.active("team-a") == 25
