"""A comparison reads both sides per step and instance, from any replica, counting each profile once."""

import pytest

from ingest.insights.releases.analysis.comparison import ComparisonVerdict
from ingest.insights.releases.function_comparer import FunctionComparer
from ingest.profiles.labels.selector import Matcher
from ingest.querier.types import Selection
from phlareweb.common.profiles.profile_type import ProfileType
from tests.support.querying.memory_sources import HOUR_MS, NOW_MS, TENANT, MemorySources
from tests.support.storage.pushes import CPU, CPU_PERIOD, Group, samples

TYPE = ProfileType("process_cpu", CPU[0].name, CPU[0].unit, CPU_PERIOD.name, CPU_PERIOD.unit)
BASE = {"main__price__add": 500, "main__log": 400, "main__price__round": 100}


def _filled(sources: MemorySources) -> MemorySources:
    for release, stacks in (("1", BASE), ("2", BASE | {"main__price__load_tax": 900})):
        for minute in range(20):
            number = 100 * int(release) + minute
            labels = (("__name__", "process_cpu"), ("pod", f"{release}-{minute % 2}"), ("release", release))
            group = Group(samples(**stacks), number, (NOW_MS - 60_000 * minute - 1) * 1_000_000, labels)
            for owner in ("a", "b"):
                sources.add(owner, group)
    return sources


def _release(release: str) -> Selection:
    return Selection((TENANT,), (Matcher("release", "=", release),), TYPE, NOW_MS - HOUR_MS, NOW_MS)


def test_replicas_count_once_and_the_cause_is_named() -> None:
    result = FunctionComparer(_filled(MemorySources()).querier()).compare(_release("1"), _release("2"), 0.01)
    found = result.value
    assert (found.verdict, found.findings[0].function, found.findings[0].is_certain) == (
        ComparisonVerdict.SLOWER, "load_tax", True,
    )  # fmt: skip
    assert found.findings[0].right_share == pytest.approx(900 / 1900)
    assert (found.left.profiles, found.left.total, found.right.total) == (20, 20_000, 38_000)
    assert (result.profiles, result.sources.complete) == (40, True)
