"""The reference model: a list of everything that was pushed, and what each figure means, in the plainest Python.

It knows nothing of replicas, blocks or roll-ups, and imports nothing from the server.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import NamedTuple

from tests.support.model.workload import HOUR_MS, MINUTE_MS, Profile, Stack

Stacks = Mapping[Stack, float]


class Condition(NamedTuple):
    name: str
    operator: str
    value: str

    def holds(self, labels: Mapping[str, str]) -> bool:
        value = labels.get(self.name, "")
        is_match = bool(re.fullmatch(self.value, value)) if "~" in self.operator else value == self.value
        return is_match != self.operator.startswith("!")

    def __str__(self) -> str:
        return f'{self.name}{self.operator}"{self.value}"'


@dataclass(frozen=True)
class Query:
    """Both ends of the range are inclusive."""

    profile_type: str
    conditions: tuple[Condition, ...]
    first_ms: int
    last_ms: int

    @property
    def selector(self) -> str:
        return "{" + ",".join(map(str, self.conditions)) + "}"

    def matches(self, labels: Mapping[str, str]) -> bool:
        return all(condition.holds(labels) for condition in self.conditions)


@dataclass(frozen=True)
class Row:
    """The samples of one profile that have the same type and labels."""

    profile_type: str
    process: tuple[tuple[str, str], ...]
    labels: Mapping[str, str]
    time_ms: int
    duration_ms: int
    stacks: Mapping[Stack, int]

    @property
    def total(self) -> int:
        return sum(self.stacks.values())


class Model:
    """The contents of the database."""

    def __init__(self) -> None:
        self.rows: dict[Hashable, Row] = {}  #: keyed by identity, so a repeated push changes nothing
        self.retained_from_ms = 0  #: older profiles exist only in hourly roll-ups
        self._deletions: list[Query] = []

    def push(self, profiles: Iterable[Profile]) -> None:
        for row in (row for profile in profiles for row in _rows(profile)):
            if not any(_covers(deletion, row) for deletion in self._deletions):
                self.rows[row.profile_type, row.process, row.labels.get("route"), row.time_ms] = row

    def delete(self, deletion: Query) -> None:
        """Delete the matching profiles of every type, also those that arrive later."""
        self._deletions.append(deletion)
        self.rows = {key: row for key, row in self.rows.items() if not _covers(deletion, row)}

    def select(self, query: Query, *, with_expired: bool = False) -> Selection:
        """Return the rows that match a query, ignoring its time range."""
        oldest_ms = 0 if with_expired else self.retained_from_ms
        of_type = [r for r in self.rows.values() if r.profile_type == query.profile_type and r.time_ms >= oldest_ms]
        return Selection(of_type, query)


class Selection:
    """The rows of one profile type that match a selector. Ranges here exclude their end."""

    def __init__(self, of_type: Sequence[Row], query: Query) -> None:
        self.rows = [row for row in of_type if query.matches(row.labels)]
        durations: dict[Hashable, dict[int, int]] = defaultdict(dict)
        for row in of_type:
            durations[row.process][row.time_ms] = row.duration_ms
        self._holds = {
            process: holds(durations[process], "__session_id__" in dict(process))
            for process in {row.process for row in self.rows}
        }

    def within(self, start_ms: int, end_ms: int) -> list[Row]:
        return [row for row in self.rows if start_ms <= row.time_ms < end_ms]

    def sum(self, start_ms: int, end_ms: int, keep: Callable[[Row], bool] = lambda _: True) -> Stacks:
        """Return the stacks of a counter."""
        return _weighted((row, 1) for row in self.within(start_ms, end_ms) if keep(row))

    def rate(self, start_ms: int, end_ms: int) -> Stacks:
        """Return a counter's per-second rate, with each profile spread evenly over its duration."""
        seconds = (end_ms - start_ms) / 1000

        def part(row: Row) -> float:
            duration_ms = max(1, row.duration_ms)
            return _overlap(row.time_ms, duration_ms, start_ms, end_ms) / duration_ms

        return _weighted((row, part(row) / seconds) for row in self.rows)

    def average(self, start_ms: int, end_ms: int, keep: Callable[[Row], bool] = lambda _: True) -> Stacks:
        """Return a gauge's time-weighted average.

        This is the integral over all processes, divided by the time during which any process has a valid profile.
        """
        covered_ms = self.covered_ms(start_ms, end_ms) or 1
        return _weighted(
            (row, _overlap(row.time_ms, self._holds[row.process][row.time_ms], start_ms, end_ms) / covered_ms)
            for row in self.rows
            if keep(row)
        )

    def covered_ms(self, start_ms: int, end_ms: int) -> int:
        """Return the milliseconds of a range during which at least one process has a valid profile."""
        spans = [(t, t + hold) for of_process in self._holds.values() for t, hold in of_process.items()]
        covered_ms, reached_ms = 0, start_ms
        for from_ms, until_ms in sorted(span for span in spans if span[0] < end_ms and span[1] > start_ms):
            covered_ms += max(0, min(until_ms, end_ms) - max(from_ms, reached_ms))
            reached_ms = max(reached_ms, until_ms)
        return covered_ms

    def rollup_error(self, start_ms: int, end_ms: int) -> float:
        """Return the tolerance of a gauge from roll-ups: one profile per process at each end of an hour."""
        largest: dict[Hashable, float] = defaultdict(float)
        for row in self.within(start_ms - HOUR_MS, end_ms):
            hold_ms = self._holds[row.process][row.time_ms]
            if row.time_ms + hold_ms > start_ms:
                key = row.process, row.labels.get("route"), row.time_ms // HOUR_MS
                largest[key] = max(largest[key], row.total * hold_ms)
        return 2 * sum(largest.values()) / (self.covered_ms(start_ms, end_ms) or 1)


def holds(durations: Mapping[int, int], has_session: bool) -> dict[int, int]:
    """Return how long each gauge profile of a process is valid, given the declared duration at each timestamp.

    Follows the rules of "Memory in use" in docs/reference/explore.md.
    """
    times = sorted(durations)
    gaps = {n: b - a for n, (a, b) in enumerate(pairwise(times)) if b - a <= 75 * MINUTE_MS}

    def is_regular(n: int, may_return: bool) -> bool:
        if n not in gaps:
            return False
        neighbours = [gaps[other] for other in (n - 1, n + 1) if other in gaps]
        if (
            may_return
            and neighbours
            and max(neighbours) <= 2 * MINUTE_MS
            and gaps[n] > max(20_000, 1.5 * max(neighbours))
        ):
            return False
        return gaps[n] <= 2 * MINUTE_MS or not neighbours or gaps[n] <= 4 * min(neighbours)

    found = {}
    for n, time_ms in enumerate(times):
        declared_ms = durations[time_ms] if durations[time_ms] <= 2 * MINUTE_MS else 0
        may_return = declared_ms >= 1000 and not has_session
        hold_ms = next((gaps[other] for other in (n, n - 1) if is_regular(other, may_return)), 0)
        found[time_ms] = (declared_ms if hold_ms < 0.8 * declared_ms else hold_ms) or MINUTE_MS
    return found


def self_and_total(stacks: Stacks, name_of: Callable[[str], str] = str) -> dict[tuple[str, str], float]:
    """Return the self and total value of each function, or of each group if ``name_of`` maps functions to groups."""
    found: dict[tuple[str, str], float] = defaultdict(float)
    for stack, value in stacks.items():
        found[name_of(stack[-1]), "self"] += value
        for name in set(map(name_of, stack)):
            found[name, "total"] += value
    return dict(found)


def _rows(profile: Profile) -> Iterator[Row]:
    process = tuple(sorted(profile.labels.items()))
    public = {name: value for name, value in process if not name.startswith("__")}
    for column, profile_type in enumerate(profile.types):
        by_route: dict[str, Counter[Stack]] = defaultdict(Counter)
        for sample in profile.samples:
            by_route[sample.route][sample.stack] += sample.values[column]
        for route, stacks in by_route.items():
            labels = public | ({"route": route} if route else {})
            yield Row(profile_type, process, labels, profile.time_ms, profile.duration_ms, stacks)


def _covers(deletion: Query, row: Row) -> bool:
    return deletion.first_ms <= row.time_ms <= deletion.last_ms and deletion.matches(row.labels)


def _overlap(time_ms: int, length_ms: int, start_ms: int, end_ms: int) -> int:
    return max(0, min(time_ms + length_ms, end_ms) - max(time_ms, start_ms))


def _weighted(rows: Iterable[tuple[Row, float]]) -> Stacks:
    found: dict[Stack, float] = defaultdict(int)
    for row, weight in rows:
        for stack, value in row.stacks.items() if weight else ():
            found[stack] += value * weight
    return dict(found)
