"""Totals by label group, step and leaf equal a naive sum, however many replicas store a profile."""

import random
from collections import Counter

import pytest

from ingest.querier.types import Selection
from phlareweb.common.profiles.call_types import CPU_TIME
from tests.support.querying.memory_sources import NOW_MS, TENANT, MemorySources
from tests.support.storage.pushes import Group, samples


@pytest.mark.parametrize("step_ms", [1, 7, 100, 10**6])
@pytest.mark.parametrize("by_leaf", [False, True])
def test_totals_match_a_naive_sum(step_ms, by_leaf):
    chance, sources, expected = random.Random(1), MemorySources(), Counter()
    start_ms = NOW_MS - 99
    for number in range(300):
        offset_ms, route, pod = chance.randrange(-5, 105), chance.choice("abc"), chance.choice("xy")
        values = {name: (1, chance.randrange(1, 1000)) for name in chance.sample("fgh", 2)}
        labels = (("__name__", "process_cpu"), ("pod", pod), ("route", route), ("service_name", "shop"))
        for owner in chance.sample("abc", 2):
            sources.add(owner, Group(samples(**values), number, (start_ms + offset_ms) * 10**6 + number, labels))
        for name, (_, value) in values.items() if 0 <= offset_ms < 100 else ():
            expected[(("route", route),), offset_ms // step_ms, name if by_leaf else ""] += value

    selection = Selection((TENANT,), (), CPU_TIME, start_ms, NOW_MS)
    found = sources.querier().totals(selection, step_ms, ("route",), by_leaf).value

    entries = zip(found.group, found.step, found.leaf, found.total, strict=True)
    assert [((found.groups[g], s, found.leaves[f]), total) for g, s, f, total in entries] == sorted(expected.items())
