"""One series per process or label group."""

from itertools import count

import pytest

from ingest.profiles.processes import process_name
from ingest.profiles.stacks.columns import SampleType
from ingest.querier.types import Selection
from phlareweb.common.profiles.profile_type import ProfileType
from tests.support.querying.memory_sources import NOW_MS, TENANT, MemorySources
from tests.support.storage.pushes import Group, samples

HEAP = ProfileType("memory", "inuse_space", "bytes", "cpu", "nanoseconds")
CPU = ProfileType("process_cpu", "cpu", "nanoseconds", "cpu", "nanoseconds")
MINUTE_MS = 60_000
START_MS = NOW_MS - 60 * MINUTE_MS
NUMBERS = count()


def heap(minute: float, size: int, **labels: str) -> Group:
    named = tuple(sorted({"__name__": "memory", "service_name": "shop", **labels}.items()))
    time_ns = round(START_MS + minute * MINUTE_MS) * 10**6
    return Group(samples(main=(size,)), next(NUMBERS), time_ns, named, (SampleType("inuse_space", "bytes"),))


def by_name(groups: list[Group], step_minutes: int) -> dict[str, list[float]]:
    sources = MemorySources()
    for replica in "ab":
        sources.add(replica, *groups)
    selection = Selection((TENANT,), (), HEAP, START_MS + step_minutes * MINUTE_MS, NOW_MS)
    found = sources.querier().process_series(selection, step_minutes * MINUTE_MS).value
    return {process_name(one.labels, (other.labels for other in found)): one.values.tolist() for one in found}


def test_a_process_that_starts_within_a_step_has_its_full_size() -> None:
    groups = [heap(at + 0.5, 100, pod="old") for at in range(20)] + [
        heap(at + 0.5, 40, pod="new") for at in range(8, 20)
    ]
    assert by_name(groups, 10) == {"old": [100, 100], "new": [40, 40]}


def test_a_step_with_one_profile_has_that_profiles_value() -> None:
    assert by_name([heap(5.5, 900, pod="a"), heap(15.5, 100, pod="a")], 1) == {"a": [900, 100]}


def test_sessions_are_separate_processes_and_sample_labels_are_not() -> None:
    groups = [
        heap(at + 0.5, size, pod="a", __session_id__=session, thread=thread, __sample_labels__="thread")
        for at in range(10)
        for session, size in (("one", 10), ("two", 30))
        for thread in ("main", "worker")
    ]
    assert by_name(groups, 10) == {"a session=one": [20], "a session=two": [60]}


def test_sums_are_spread_over_the_duration_of_their_profile() -> None:
    sources = MemorySources()
    sources.add("a", Group(samples(main=(1, 3000)), time_ns=START_MS * 10**6, duration_ns=3 * MINUTE_MS * 10**6))
    selection = Selection((TENANT,), (), CPU, START_MS + MINUTE_MS, NOW_MS)
    [found] = sources.querier().step_series(selection, MINUTE_MS, ("service_name", "pod")).value
    assert (found.labels, found.first_ms) == ((("service_name", "checkout"),), START_MS + MINUTE_MS)
    assert found.values.tolist() == pytest.approx([1000] * 3)
