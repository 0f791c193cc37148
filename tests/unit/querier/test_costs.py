"""Each sample counts once per library, function and caller, for any stack and any replica."""

import random
from collections import Counter
from dataclasses import replace

import pytest

from ingest.profiles.cost_filter import CostFilter, CostView
from ingest.querier.costs import CostQuery, CostReport, cost_report
from ingest.querier.types import Selection
from ingest.storage.parts import costs
from tests.support.profiles.python_stacks import python_stack
from tests.support.profiles.stack_model import Location
from tests.support.querying.memory_sources import HOUR_MS, NOW_MS, TENANT, MemorySources
from tests.support.storage.pushes import Group, Sample

HOUR_NS = HOUR_MS * 10**6
LIBRARIES = CostFilter(CostView.LIBRARIES)


def profile(number: int, service: str, stacks: dict[tuple[Location, ...], int], name: str = "process_cpu") -> Group:
    """Return a profile in the last hour. ``stacks`` maps each stack to the cores that it uses."""
    samples = tuple(Sample(stack, (1, cores * HOUR_NS)) for stack, cores in stacks.items())
    return Group(samples, number, NOW_MS * 10**6 - 1, (("__name__", name), ("service_name", service)))


def report(sources: MemorySources, choice: CostFilter = LIBRARIES) -> CostReport:
    selection = Selection((TENANT,), (), None, NOW_MS - HOUR_MS, NOW_MS)
    return cost_report(sources.querier(), CostQuery(selection, choice, "self", 1000), {}).value


def libraries(sources: MemorySources) -> dict[str, tuple[float, float]]:
    return {one.library: (one.self_cores, one.total_cores) for one in report(sources).lists["libraries"].rows}


@pytest.mark.parametrize("max_entries", [costs.MAX_ENTRIES, 8])
def test_costs_of_random_stacks_match_a_naive_count(max_entries: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(costs, "MAX_ENTRIES", max_entries)
    chance, sources = random.Random(1), MemorySources()
    frames = [f"{package}.{name}" for package in ("app", "json", "re") for name in "fg"]
    own, total, callers = Counter(), Counter(), Counter()
    for number in range(12):
        stacks = {tuple(chance.choices(frames, k=chance.randint(1, 7))): chance.randint(1, 9) for _ in range(20)}
        group = profile(number, f"s{number % 3}", {python_stack(" ".join(one)): n for one, n in stacks.items()})
        for owner in chance.sample("abc", 2):
            sources.add(owner, group)
        for stack, cores in stacks.items():
            packages = [frame.split(".")[0] for frame in stack]
            own.update({stack[-1]: cores, packages[-1]: cores})
            total.update(dict.fromkeys({*stack, *packages}, cores))
            if "json" in packages:
                callers[("", *(frame[-1] for frame in stack))[packages.index("json")]] += cores
    assert libraries(sources) == {f"python:{name}": (own[name], total[name]) for name in ("app", "json", "re")}
    functions = report(sources, CostFilter(CostView.FUNCTIONS)).lists["functions"].rows
    found = {f"{one.library[7:]}.{one.function}": (one.self_cores, one.total_cores) for one in functions}
    assert found == {frame: (own[frame], total[frame]) for frame in frames}
    of_json = report(sources, CostFilter(CostView.CALLS, "python:json")).lists
    assert {one.function: one.total_cores for one in of_json["callers"].rows} == callers
    assert sum(one.total_cores for one in of_json["services"].rows) == total["json"]
    for frame in frames:
        chosen = report(sources, CostFilter(CostView.CALLS, f"python:{frame[:-2]}", frame[-1])).chosen
        assert (chosen.self_cores, chosen.total_cores) == (own[frame], total[frame])
    assert report(sources, CostFilter(CostView.CALLS, "python:unused")).chosen is None


def test_inlined_functions_frames_without_names_and_samples_without_stacks_count() -> None:
    inlined = Location((("strings.Index", "strings/strings.go", 1), ("main.main", "main.go", 1)))
    unnamed = Location((), 0x10, (0, "/lib/libc.so.6"))
    sources = MemorySources()
    sources.add("a", profile(1, "shop", {(inlined,): 4, (inlined, unnamed): 2, (): 1}))
    assert libraries(sources) == {"go:strings": (4, 6), "native:libc": (2, 2), "": (1, 1), "go:main": (0, 6)}


def test_time_that_two_profilers_saw_counts_once() -> None:
    sources, stack = MemorySources(), python_stack("json.dumps")
    sources.add("a", profile(1, "shop", {stack: 2}), profile(2, "shop", {stack: 1}, "ebpf"))
    sources.add("a", profile(3, "mail", {stack: 4}, "ebpf"))
    assert libraries(sources) == {"python:json": (6, 6)}
    [function] = report(sources, CostFilter(CostView.FUNCTIONS)).lists["functions"].rows
    assert function.self_cores == 6
    services = report(sources, CostFilter(CostView.CALLS, "python:json")).lists["services"].rows
    assert [(one.service, one.profile_type.split(":")[0]) for one in services] == [
        ("mail", "ebpf"),
        ("shop", "process_cpu"),
    ]


def test_wall_time_is_no_cpu_time() -> None:
    sources, group = MemorySources(), profile(1, "shop", {python_stack("json.dumps"): 2})
    sources.add("a", replace(group, sample_types=tuple(one._replace(name="wall") for one in group.sample_types)))
    assert report(sources).service_count == 0


def test_a_function_has_its_total_also_where_it_has_no_self_time() -> None:
    sources = MemorySources()
    sources.add("a", profile(1, "shop", {python_stack("app.main json.dumps"): 3}))
    sources.add("b", profile(2, "shop", {python_stack("app.main"): 1}))
    listed = report(sources, CostFilter(CostView.FUNCTIONS))
    assert [(row.function, row.total_cores) for row in listed.lists["functions"].rows] == [("dumps", 3), ("main", 4)]
    assert not listed.is_lower_bound


def test_the_list_of_functions_says_when_it_could_not_read_all() -> None:
    sources = MemorySources()
    sources.add("a", profile(1, "shop", {python_stack(f"app.f{at}"): 1 for at in range(costs.MAX_FUNCTIONS + 1)}))
    assert report(sources, CostFilter(CostView.FUNCTIONS)).is_lower_bound
    assert not report(sources).is_lower_bound
