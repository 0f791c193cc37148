"""Gauges such as memory in use: the sum over processes, averaged over the time that their profiles cover."""

import random
from collections.abc import Sequence
from dataclasses import replace

import pytest

from ingest.insights.releases.function_comparer import FunctionComparer
from ingest.profiles.labels.profile_type import parse_profile_type
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.stacks.columns import SampleType
from tests.support.querying.gauges import HEAP, querier_for
from tests.support.querying.memory_sources import NOW_MS, MemorySources
from tests.support.storage.pushes import Group, read_names, samples

HOUR = 3600
#: A pod's memory in use, and the times in seconds of the profiles that report it.
Pod = tuple[int, Sequence[float]]


def pushed(pods: Sequence[Pod], seconds: float, holders: str = "a") -> MemorySources:
    """Return sources with the pods' profiles, whose times count from ``seconds`` ago.

    The ``holders`` store the profiles in turn. If they are separated by ``+``, each of them stores every profile.
    """
    sources = MemorySources()
    takers = holders.split("+") if "+" in holders else list(holders)
    for owner in takers:
        sources.add(owner)
    number = 0
    for pod, (held, times) in enumerate(pods):
        for at in times:
            number += 1
            time_ns = NOW_MS * 10**6 - round((seconds - at) * 10**9)
            labels = (("__name__", "memory"), ("pod", str(pod)), ("service_name", "shop"))
            group = Group(samples(**{f"main__of_{pod}": (held,)}), number, time_ns, labels, HEAP)
            for owner in takers if "+" in holders else takers[number % len(takers)]:
                sources.add(owner, group)
    return sources


every = range
CASES = {
    "two pods": ([(100, every(0, 240, 60)), (50, every(0, 240, 60))], 150),
    "which take their profiles at other moments": ([(100, every(0, HOUR, 60)), (50, every(5, HOUR, 60))], 150),
    "and one of them more often": ([(100, every(0, 240, 15)), (50, every(0, 240, 60))], 150),
    "or once an hour": ([(100, every(0, 4 * HOUR, 60)), (50, every(0, 4 * HOUR, HOUR))], 150),
    "for hours": ([(100, every(3, 24 * HOUR, 60)), (50, every(0, 24 * HOUR, 15))], 150),
    "one profile of each": ([(100, [10]), (50, [10])], 150),
    "one profile": ([(100, [10])], 100),
    "pods that replaced each other": ([(100, every(first, first + 240, 60)) for first in (0, 240, 480)], 100),
    "late": ([(100, every(first, first + 240, 60)) for first in (0, 290, 580)], 100),
    "with one profile each": ([(100, [0]), (100, [60]), (100, [120])], 100),
    "a pod for a quarter of the time": ([(100, every(0, 4 * HOUR, 60)), (100, every(HOUR, 2 * HOUR, 60))], 125),
    "one that sleeps at night": ([(80, [*every(0, 6 * HOUR, 60), *every(18 * HOUR, 24 * HOUR, 60)])], 80),
    "beside one that does not": (
        [(80, [*every(0, 6 * HOUR, 60), *every(18 * HOUR, 24 * HOUR, 60)]), (50, every(0, 24 * HOUR, 60))], 90,
    ),
    "a push in ten is lost": ([(100, [at for at in every(0, HOUR, 15) if at % 150]), (50, every(0, HOUR, 15))], 150),
    "processes with the same labels": ([(100, [0, 1, 60, 61, 120, 121])], 100),
}  # fmt: skip


@pytest.mark.generated
@pytest.mark.parametrize("holders", ["a", "a+b+c"])
@pytest.mark.parametrize(("pods", "average"), CASES.values(), ids=CASES)
def test_a_flame_graph_and_a_timeline_have_the_average(pods: Sequence[Pod], average: float, holders: str) -> None:
    seconds = 24 * HOUR
    querier, selection = querier_for(pushed(pods, seconds, holders), seconds)
    graph = querier.merge_stacktraces(selection, 0).value
    assert graph.total == pytest.approx(average, rel=0.005, abs=0.5)
    assert [one.value for one in querier.gauge_averages(selection, ()).value] == [pytest.approx(average, rel=0.005)]
    [line] = querier.select_series(selection, 1000 * seconds, (), None, average=False).value
    assert line.values[-1] == pytest.approx(average, rel=0.005)


def test_each_function_has_the_value_of_its_pod() -> None:
    pods = [(100, every(0, HOUR, 15)), (50, every(0, HOUR, 60)), (7, every(0, HOUR, 300))]
    querier, selection = querier_for(pushed(pods, HOUR), HOUR)
    merged = querier.merge_by_name(selection, None).value
    assert read_names(merged) == {("main", f"of_{pod}"): held for pod, (held, _) in enumerate(pods)}


def test_labelled_samples_count_only_while_they_are_in_the_profile() -> None:
    """Goroutines of a request are there in one profile of ten."""
    labels = (("__name__", "goroutine"), ("service_name", "shop"))
    sources = MemorySources()
    for number, at in enumerate(every(0, HOUR, 15)):
        time_ns = NOW_MS * 10**6 - (HOUR - at) * 10**9
        kind = (SampleType("goroutine", "count"),)
        sources.add("a", Group(samples(main=(200,)), 2 * number, time_ns, labels, kind))
        if number % 10 == 3:
            of_request = tuple(sorted((*labels, ("path", "/cart"))))
            sources.add("a", Group(samples(handle=(50,)), 2 * number + 1, time_ns, of_request, kind))
    querier, selection = querier_for(sources, HOUR)
    selection = replace(selection, profile_type=parse_profile_type("goroutine:goroutine:count:cpu:nanoseconds"))
    assert read_names(querier.merge_by_name(selection, None).value) == {("main",): 200, ("handle",): 5}
    assert [one.value for one in querier.gauge_averages(selection, ()).value] == [205]


def test_a_constant_gauge_is_constant_at_each_step_however_far_profiles_are_apart() -> None:
    pods = [(100, every(-43, HOUR, 15)), (50, every(-393, HOUR, 300))]
    querier, selection = querier_for(pushed(pods, HOUR, "a+b"), HOUR)
    [line] = querier.select_series(selection, 20_000, (), None, average=False).value
    assert (set(line.values), len(line.values)) == ({150.0}, 181)


def test_lines_add_up_to_the_whole_where_pods_replace_each_other() -> None:
    pods = [(100, every(0, 900, 15)), (100, every(900, 3600, 15)), (30, every(0, 3600, 15))]
    querier, selection = querier_for(pushed(pods, HOUR), HOUR)
    lines = querier.select_series(selection, 1_200_000, ("pod",), None, average=False).value
    by_pod = {dict(line.labels)["pod"]: dict(zip(line.timestamps_ms, line.values, strict=True)) for line in lines}
    first_ms = selection.start_ms + 1_200_000
    assert {pod: line.get(first_ms) for pod, line in by_pod.items()} == {"0": 75.0, "1": 25.0, "2": 30.0}
    assert {sum(line.get(at, 0) for line in by_pod.values()) for at in by_pod["1"]} == {130.0}


@pytest.mark.parametrize("step_ms", [15_000, 700_000])
def test_the_averages_of_a_timeline_are_those_of_flame_graphs(step_ms: int) -> None:
    pods = [(100, every(-900, 900, 15)), (70, every(1500, 3000, 60)), (30, every(2400, 3300, 15))]
    querier, selection = querier_for(pushed(pods, HOUR, "a+b"), HOUR)
    lines = querier.select_series(selection, step_ms, ("pod",), None, average=False).value
    found = sorted((line.average for line in lines if line.average), key=lambda one: one.labels)
    assert [one.value for one in found] == [100, 70, 30]
    assert [one.covered_ms for one in found] == pytest.approx([900_000, 1_500_000, 900_000], abs=1)
    total = (100 * 900 + 70 * 1500 + 30 * 900) / 2700
    assert sum(one.contribution for one in found) == pytest.approx(total, abs=0.01)
    assert querier.merge_stacktraces(selection, 0).value.total == pytest.approx(total, abs=1)


def test_replicas_with_holes_change_nothing() -> None:
    pods = [(100, every(0, HOUR, 15)), (50, every(0, HOUR, 15))]
    querier, selection = querier_for(pushed(pods, HOUR, "aaab"), HOUR)
    assert querier.merge_stacktraces(selection, 0).value.total == 150


def uneven_profiles(rng: random.Random) -> list[Group]:
    """Return three hours of pods that change their interval, lose pushes, pause, and have a route now and then."""
    groups: list[Group] = []
    for pod in "xyz":
        at, interval = rng.uniform(0, HOUR), 60
        labels = (("__name__", "memory"), ("pod", pod), ("service_name", "shop"))
        of_route = tuple(sorted((*labels, ("route", "/a"), ("__sample_labels__", "route"))))
        while at < 3 * HOUR:
            time_ns = NOW_MS * 10**6 - round((6 * HOUR - at) * 10**9)
            for own, stack in rng.sample([(labels, "main"), (of_route, "route")], rng.choice([1, 2])):
                held = samples(**{f"{stack}__of_{pod}": (rng.randrange(10**6, 10**7),)})
                groups.append(Group(held, len(groups), time_ns, own, HEAP))
            interval = rng.choice([15, 60, 200, 900]) if rng.random() < 0.05 else interval
            at += interval * rng.uniform(0.9, 1.1) * rng.choices([1, 2, 12], [20, 2, 1])[0]
    return sorted(groups, key=lambda group: group.time_ns)


def scattered(groups: Sequence[Group], rng: random.Random) -> MemorySources:
    """Return the profiles in consecutive parts, some of a single profile, with late profiles and partial replicas."""
    sources, part = MemorySources(), 0
    late = rng.choice([0, 0.05])
    for group in groups:
        part += rng.random() < 0.06
        sources.add("late" if rng.random() < late else f"part-{part}", group)
        if rng.random() < late:
            sources.add("replica", group)
    return sources


@pytest.mark.generated
@pytest.mark.parametrize("seed", range(8))
def test_results_do_not_depend_on_where_rows_are_stored(seed: int) -> None:
    rng = random.Random(seed)
    groups = uneven_profiles(rng)
    together = MemorySources()
    together.add("a", *groups)
    (one, everything), (many, _) = querier_for(together, 6 * HOUR), querier_for(scattered(groups, rng), 6 * HOUR)
    for matchers in ((), (Matcher("route", "=", "/a"),), (Matcher("route", "!=", "/a"), Matcher("pod", "=", "x"))):
        start_ms = everything.start_ms + rng.randrange(2 * HOUR * 1000)
        selection = replace(everything, matchers=matchers, start_ms=start_ms, end_ms=start_ms + HOUR * 1000)
        expected = read_names(one.merge_by_name(selection, None).value)
        assert read_names(many.merge_by_name(selection, None).value) == pytest.approx(expected, rel=1e-5, abs=2)
        lines = [each.select_series(selection, 300_000, (), None, average=False).value[0] for each in (one, many)]
        assert lines[1].timestamps_ms == lines[0].timestamps_ms
        assert lines[1].values == pytest.approx(lines[0].values)


def test_a_selected_sample_label_is_averaged_over_the_time_of_its_process() -> None:
    sources = MemorySources()
    for number, at in enumerate(every(0, HOUR, 15)):
        route = "/rare" if number % 4 == 1 else "/usual"
        labels = (("__name__", "memory"), ("__sample_labels__", "route"), ("route", route), ("service_name", "shop"))
        time_ns = NOW_MS * 10**6 - (HOUR - at) * 10**9
        sources.add(route, Group(samples(main=(400,)), number, time_ns, labels, HEAP))
    querier, selection = querier_for(sources, HOUR)
    result = querier.merge_stacktraces(replace(selection, matchers=(Matcher("route", "=", "/rare"),)), 0)
    assert (result.value.total, result.profiles) == (100, 60)


def test_end_of_a_live_timeline_does_not_dip_while_profiles_are_in_flight() -> None:
    querier, selection = querier_for(pushed([(100, every(2, 590, 15)), (50, every(11, 580, 15))], 600), 600)
    [line] = querier.select_series(selection, 5_000, (), None, average=False).value
    assert line.values[-8:] == [150.0] * 8


def test_profiles_can_be_added_up_as_before() -> None:
    querier, selection = querier_for(pushed(CASES["two pods"][0], HOUR), HOUR)
    selection = replace(selection, adds_up=True)
    assert querier.merge_stacktraces(selection, 0).value.total == 600
    [line] = querier.select_series(selection, 1000 * HOUR, (), None, average=True).value
    assert sum(line.values) / len(line.values) == 75


def test_sides_of_a_comparison_are_averages() -> None:
    pods = [(100, every(0, HOUR, 15)), (50, every(0, HOUR, 60))]
    querier, selection = querier_for(pushed(pods, HOUR), HOUR)
    half = replace(selection, end_ms=selection.start_ms + 1_800_000)
    found = FunctionComparer(querier).compare(half, selection, 0.01).value
    assert (found.left.total, found.right.total, found.findings, found.why_unsure) == (150, 150, (), "")
    graph = querier.diff(half, selection, 0).value
    assert (graph.left_total, graph.right_total) == (150, 150)
