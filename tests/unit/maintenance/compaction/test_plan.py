"""Compaction planning: a table of due jobs, and simulated histories in which a model runs the planned jobs."""

import itertools
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ingest.maintenance.compaction.plan import (
    HOURS_BYTES,
    LARGE_BYTES,
    MANY,
    SEVERAL,
    WINDOW_NS,
    CompactionCandidate,
    PlanLimits,
    plan_jobs,
    turn_ns,
)
from ingest.maintenance.compaction.rebuild import RolledUpBlock, plan_rebuilds
from phlareweb.common.time_units import NS_PER_DAY, NS_PER_HOUR

SETTLE_NS = NS_PER_HOUR
DAY = 20_000 * NS_PER_DAY  #: a midnight
MIB = 1 << 20
BOUNDS = PlanLimits(SETTLE_NS, 1000, 50)


def block(ulid: str, level: int, first_hour: float, last_hour: float, size: int = 10) -> CompactionCandidate:
    return CompactionCandidate(
        ulid, level, DAY + round(first_hour * NS_PER_HOUR), DAY + round(last_hour * NS_PER_HOUR), size
    )


def planned(
    blocks: Iterable[CompactionCandidate], hour: float, busy: Iterable[str] = (), bounds: PlanLimits = BOUNDS
) -> list[str]:
    """Return each job as ``level: its sources``."""
    jobs = plan_jobs(blocks, set(busy), DAY + round(hour * NS_PER_HOUR), bounds)
    return [f"{job.level}: {' '.join(job.sources)}" for job in jobs]


REPLICAS = [block("a", 1, 9.3, 10.3), block("b", 1, 9.4, 10.4), block("c", 1, 9.5, 10.5)]
IMPORTED = [block("x", 1, 0, 23.9), block("y", 1, 0, 23.9)]
HOURS = [block(f"h{hour:02d}", 2, hour, hour + 0.9) for hour in range(24)]


@pytest.mark.parametrize(
    ("blocks", "hour", "expected"),
    [
        pytest.param(REPLICAS, 10.99, [], id="an hour that may still get profiles waits"),
        pytest.param(REPLICAS, 11, ["2: a b c"], id="an hour that is over takes all that touch it, whole"),
        pytest.param([block("a", 1, 9.3, 9.4)], 11, ["2: a"], id="the block of a lone ingester is cut and ordered too"),
        pytest.param([block("a", 2, 9.3, 9.4)], 11, [], id="one merged block alone is no job"),
        pytest.param([*REPLICAS, block("p", 2, 10, 10.2)], 12, ["2: a b c p"], id="a part from the hour before joins"),
        pytest.param(
            [block("late", 1, 9.3, 9.4), block("done", 2, 9, 9.9, 100)], 12, ["2: late"], id="a late one goes alone"
        ),
        pytest.param(HOURS, 72.9, [], id="hours stay by themselves for two days"),
        pytest.param(HOURS, 73, ["3: " + " ".join(one.ulid for one in HOURS)], id="then their day is merged"),
        pytest.param(HOURS[:2], 73, ["3: h00 h01"], id="however little there is"),
        pytest.param(
            [*HOURS[:2], block("late", 1, 5, 5.1)], 73, ["2: late"], id="a day waits for the last of its hours"
        ),
        pytest.param(
            [*HOURS[:2], block("day", 3, 3, 23, 20)], 73, ["3: day h00 h01"], id="a day joins as many bytes of hours"
        ),
        pytest.param([*HOURS[:2], block("day", 3, 3, 23, 21)], 73, ["3: h00 h01"], id="and is left alone by fewer"),
        pytest.param([HOURS[0], block("day", 3, 3, 23, 21)], 73, [], id="one late hour beside a large day waits"),
        pytest.param(IMPORTED, 73, ["3: x y"], id="a day that comes late skips the hours"),
        pytest.param(IMPORTED, 72.9, ["2: x y"], id="unless its hours would stay by themselves"),
        pytest.param([*IMPORTED, HOURS[3], block("day", 3, 0, 23)], 73, ["3: day h03 x y"], id="what was there joins"),
        pytest.param([block(one, 1, 0, 23.9, 600) for one in "xy"], 73, ["2: x"], id="a large one goes by hours"),
        pytest.param([block(one, 1, 0, 24.1) for one in "xy"], 25, ["2: x y"], id="over a day has a job of its own"),
        pytest.param([block("wide", 1, 0, 24.1)], 99, ["3: wide"], id="which makes days if it is old"),
        pytest.param([block("wide", 1, 0, 63 * 24)], 9999, [], id="what spans months stays as it is"),
        pytest.param([CompactionCandidate("empty", 1, 0, -1, 1)], 99, [], id="what has no profile stays as it is"),
        pytest.param([block("huge", 1, 1, 1.5, 1001), *REPLICAS], 99, ["2: a b c"], id="what no job may hold stays"),
    ],
)
def test_due_compaction_jobs(blocks: Sequence[CompactionCandidate], hour: float, expected: list[str]) -> None:
    assert planned(blocks, hour) == expected


def test_many_blocks_do_not_wait_for_the_end_of_the_hour() -> None:
    waiting = [block(f"{number:02d}", 1, 9.1, 9.2) for number in range(MANY)]
    assert planned(waiting[1:], 9.5) == []
    assert planned(waiting, 9.5) == ["2: " + " ".join(one.ulid for one in waiting)]


def test_window_with_a_busy_block_waits_and_its_neighbours_do_not() -> None:
    far = block("far", 1, 5.1, 5.2)
    assert planned([*REPLICAS, far], 12, busy=["a"]) == ["2: far"]


def test_unscheduled_old_days_wait_and_are_not_split_into_hours() -> None:
    before = block("before", 1, -20, 1)  # extends into the day of the other blocks
    assert planned([*IMPORTED, before, block("own", 1, -23, -22)], 99) == ["3: before x y"]
    assert planned([*IMPORTED, block("part", 1, 5, 6)], 99, busy=["part"]) == []


def test_a_job_has_no_more_bytes_than_allowed_and_keeps_replicas_together() -> None:
    blocks = [block(f"{minute:02d}{owner}", 1, 9 + minute / 60, 9.9) for owner in "xyz" for minute in (0, 10, 20)]
    assert planned(blocks, 12, bounds=PlanLimits(SETTLE_NS, 65, 50)) == ["2: 00x 00y 00z 10x 10y 10z"]


def test_hours_that_are_large_together_become_several_blocks() -> None:
    hours = [block(f"h{hour:02d}", 2, hour, hour + 0.9, HOURS_BYTES // 10) for hour in range(24)]
    large = [block("huge", 2, 4, 4.9, HOURS_BYTES + 1)]
    first = planned([*hours[:4], *hours[5:], *large], 99, bounds=PlanLimits(SETTLE_NS, 1 << 40, 50))
    assert first == ["3: h00 h01 h02 h03 h05 h06 h07 h08 h09 h10"]


def test_small_jobs_go_first_tenants_alternate_and_no_job_starves() -> None:
    small, large = turn_ns(0, 0, MIB), turn_ns(0, 0, 600 * MIB)
    assert small < large
    assert turn_ns(0, 0, MIB) < turn_ns(0, 1, MIB)
    assert large < turn_ns(NS_PER_HOUR, 0, MIB)


@dataclass
class Model:
    """Models a block as a set of profile times, in minutes since midnight, and runs the planned jobs."""

    profiles: dict[str, frozenset[int]] = field(default_factory=dict)
    levels: dict[str, int] = field(default_factory=dict)
    names: Iterable[int] = field(default_factory=itertools.count)
    written: int = 0

    def put(self, level: int, times: Iterable[int]) -> None:
        name = f"{next(iter(self.names)):06d}"
        self.profiles[name], self.levels[name] = frozenset(times), level

    def blocks(self) -> list[CompactionCandidate]:
        minute = NS_PER_HOUR // 60
        return [
            CompactionCandidate(
                name, self.levels[name], DAY + min(times) * minute, DAY + max(times) * minute, len(times)
            )
            for name, times in self.profiles.items()
        ]

    def merge(self, now_ns: int, bounds: PlanLimits) -> int:
        """Carry out all that is planned now; returns the number of jobs."""
        jobs = plan_jobs(self.blocks(), (), now_ns, bounds)
        sources = [ulid for job in jobs for ulid in job.sources]
        assert len(sources) == len(set(sources)), "two jobs share a block"
        for job in jobs:
            assert sum(len(self.profiles[ulid]) for ulid in job.sources) == job.size_bytes <= bounds.job_bytes
            merged = frozenset().union(*(self.profiles.pop(ulid) for ulid in job.sources))
            minutes = WINDOW_NS[job.level] * 60 // NS_PER_HOUR
            self.written += len(merged)
            for _, times in itertools.groupby(sorted(merged), key=lambda time: time // minutes):
                self.put(job.level, times)
        return len(jobs)


@given(
    st.lists(st.tuples(st.integers(0, 3000), st.integers(1, 200)), min_size=1, max_size=40),
    st.integers(20, 400),
    st.integers(1, 60),
)
def test_planning_ends_loses_nothing_and_leaves_few_blocks(
    heads: list[tuple[int, int]], job_bytes: int, jobs: int
) -> None:
    """A head is (first minute, number of profiles), with one profile per minute. Each head has three replicas."""
    model = Model()
    for first, count in heads:
        for _ in range(3):
            model.put(1, range(first, first + count))
    everything = frozenset().union(*model.profiles.values())
    bounds, rounds = PlanLimits(SETTLE_NS, job_bytes, jobs), 0
    while model.merge(DAY + 10 * NS_PER_DAY, bounds):
        rounds += 1
        assert rounds < 1000
    assert frozenset().union(*model.profiles.values()) == everything
    if job_bytes >= max(count for _, count in heads):
        assert 1 not in {model.levels[name] for name in model.profiles}


def test_late_profiles_do_not_rewrite_their_day_each_time() -> None:
    model = Model()
    model.put(3, range(1440))
    for late in range(200):
        for _ in range(3):
            model.put(1, [late * 7])
        while model.merge(DAY + 10 * NS_PER_DAY, PlanLimits(SETTLE_NS, 10**6, 50)):
            pass
    assert model.written < 200 * 12
    assert len(model.profiles) < 40


def test_a_busy_hour_is_compacted_early_without_rewriting_its_large_blocks() -> None:
    fresh = [block(str(number), 1, 9.5, 9.6, LARGE_BYTES // 2) for number in range(SEVERAL)]
    done = [block("large", 2, 9, 9.5, LARGE_BYTES), block("small", 2, 9, 9.5)]
    bounds = PlanLimits(NS_PER_HOUR, 1 << 30, 5)
    assert planned(fresh[1:] + done, 9.7, bounds=bounds) == []
    assert planned(fresh + done, 9.7, bounds=bounds) == ["2: 0 1 2 3 4 5 small"]


def test_the_last_blocks_of_a_busy_hour_are_compacted_once_the_next_hour_has_blocks() -> None:
    last = [block("a", 1, 9.98, 9.99, LARGE_BYTES // 4), block("b", 1, 9.99, 10.01, LARGE_BYTES // 4)]
    bounds = PlanLimits(NS_PER_HOUR, 1 << 30, 5)
    assert planned(last, 10.1, bounds=bounds) == []
    last.append(block("next", 1, 10.01, 10.02))
    slices = [replace(block(f"s{job}", 2, 9, 9.5, 46 * MIB), committed_ms=job) for job in range(2)]
    assert planned(last + slices[:1], 10.1, bounds=bounds) == ["2: a b"]
    assert planned(last + slices, 10.1, bounds=bounds) == ["2: a b s0 s1"]


def test_a_late_block_does_not_rewrite_an_hour_that_one_job_wrote() -> None:
    hour = [replace(block(name, 2, 9, 9.9, 30 * MIB), committed_ms=1) for name in "ab"]
    blocks = [*hour, block("late", 1, 9.3, 9.4), block("next", 2, 10, 10.9)]
    assert planned(blocks, 12, bounds=PlanLimits(NS_PER_HOUR, 1 << 30, 5)) == ["2: late"]


def test_slices_of_a_busy_hour_are_merged_once() -> None:
    fresh = [block(str(number), 1, 9.5, 9.6, 8 * MIB) for number in range(SEVERAL)]
    slices = [replace(block(f"s{job}", 2, 9, 9.5, 46 * MIB), committed_ms=job) for job in range(3)]
    merged = [replace(block(f"m{size}", 2, 9, 9.2, size * MIB), committed_ms=9) for size in (1, 50, 60)]
    bounds = PlanLimits(NS_PER_HOUR, 1 << 30, 5)
    assert planned(fresh + merged + slices[:2], 9.7, bounds=bounds) == ["2: 0 1 2 3 4 5"]
    assert planned(fresh + merged + slices, 9.7, bounds=bounds) == ["2: 0 1 2 3 4 5 s0 s1 s2"]
    assert planned(fresh + slices, 9.7, bounds=replace(bounds, job_bytes=170 * MIB)) == ["2: 0 1 2 3 4 5"]
    assert planned(merged + slices, 9.7, bounds=bounds) == []


def test_large_gauge_roll_ups_are_rebuilt_only_after_their_hour_has_settled() -> None:
    stale = [RolledUpBlock(block(str(job), 2, 9, 9.5, LARGE_BYTES), False, job) for job in range(2)]
    bounds = PlanLimits(NS_PER_HOUR, 1 << 30, 5)
    assert [len(plan_rebuilds(stale, (), DAY + hour * NS_PER_HOUR, bounds)) for hour in (10, 11)] == [0, 1]
