"""A seeded sequence of operations on a deployment and on the model, with a comparison of all readers after each."""

from __future__ import annotations

import itertools
import random
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

from tests.support.model.deployment import INGESTERS, Deployment
from tests.support.model.readers import ROLLUP_LABELS, Readers
from tests.support.model.reference import Condition, Model, Query, Row
from tests.support.model.workload import (
    COUNTERS,
    DAY_MS,
    GAUGES,
    HOUR_MS,
    MINUTE_MS,
    SERVICES,
    Fleet,
    Profile,
    push_request,
)

#: Upper bound on the time that one episode takes on the workload's clock.
EPISODE_MS = 4 * DAY_MS
_PROFILES_PER_PUSH = 100


class Scenario:
    """Runs episodes. Each has every kind of operation, in random order, so a short run cannot miss one."""

    def __init__(self, deployment: Deployment, seed: int, start_ms: int) -> None:
        self._rng = random.Random(seed)
        self._deployment = deployment
        self._model = Model()
        self.readers = Readers(deployment, self._model, self._rng)
        self._fleet = Fleet(self._rng)
        self._now_ms = start_ms
        self._pushed: list[Profile] = []
        self._held_back: list[Profile] = []
        self._stopped: str | None = None
        #: Per ingester, the hours of the rows that it has not uploaded.
        self._unflushed: dict[str, set[int]] = {ingester: set() for ingester in INGESTERS}
        self._idle_days = itertools.cycle([1, 3] if seed % 2 else [3, 1])
        self._has_two_replicas = False  #: some rows outside the bucket have no third replica
        self._is_compacted = False
        self._touched: Sequence[Profile | Row] = []  #: the profiles or rows that the last operation touched

    def episode(self) -> Iterator[str]:
        """Yield the description of each operation after it has run and the readers have been compared."""
        mixed: list[Callable[[], str]] = [self._run_fleet, self._run_fleet, self._push_late, self._push_again]
        mixed += [self._flush_one, self._flush_one, self._compact, self._delete]
        mixed += [self._stop_or_restart, self._stop_or_restart]
        self._rng.shuffle(mixed)
        # Late data must be handled although its hours already have roll-ups.
        afterwards = [self._delete, *self._rng.sample([self._push_late, self._push_again], 2)]
        before_failover = [
            self._run_fleet,
            *mixed,
            self._settle_with_clock_ahead,
            *afterwards,
            self._idle,
            self._settle,
        ]
        replicated = self._rng.randrange(len(before_failover))  # the failover loses this operation and all later ones
        for number, operation in enumerate(
            [*before_failover, self._fail_over, self._upload_late_replica, self._expire]
        ):
            if number == replicated:
                self._deployment.copy_database()
            description = operation()
            self._check()
            yield description

    # ---------------------------------------------------------------------------------------------------- operations

    def _run_fleet(self) -> str:
        start_ms = self._now_ms
        self._now_ms += self._rng.randrange(15 * MINUTE_MS, 45 * MINUTE_MS)
        self._deployment.advance_to(self._now_ms + 15 * MINUTE_MS)  # the model has no rule for the live edge
        on_time = []
        for profile in self._fleet.run(start_ms, self._now_ms):
            (self._held_back if self._rng.random() < 0.06 else on_time).append(profile)
        self._push(on_time)
        return f"push {len(on_time)} profiles from {start_ms} to {self._now_ms}"

    def _push_late(self) -> str:
        self._rng.shuffle(self._held_back)
        half = len(self._held_back) // 2
        late, self._held_back = self._held_back[half:], self._held_back[:half]
        self._push(late)
        return f"push {len(late)} profiles out of order"

    def _push_again(self) -> str:
        again = self._rng.sample(self._pushed, len(self._pushed) // 8)
        self._push(again)
        return f"push {len(again)} profiles again"

    def _upload_late_replica(self) -> str:
        """Push two profiles again, and compact after each ingester's upload.

        Each replica is compacted separately, in a block too small to be merged with the large ones.
        """
        oldest = min(self._pushed, key=lambda profile: profile.time_ms)
        self._push([oldest, self._rng.choice(self._pushed)])
        for ingester in INGESTERS:
            self._flush(ingester, evict=True)
            self._compact()
        self._is_compacted = True
        return "push 2 profiles again, and compact after each upload"

    def _flush_one(self) -> str:
        ingester = self._rng.choice([one for one in INGESTERS if one != self._stopped])
        evict = self._rng.random() < 0.5
        self._flush(ingester, evict=evict)
        return f"flush {ingester}, evict={evict}"

    def _stop_or_restart(self) -> str:
        if self._stopped is None:
            self._stopped = self._rng.choice(INGESTERS)
            self._deployment.stop(self._stopped)
            return f"stop {self._stopped}"
        ingester, self._stopped = self._stopped, None
        loses_writes = self._rng.random() < 0.5
        # A quorum tolerates the loss of one replica of a row, not of two.
        loses_disk = not self._has_two_replicas and self._rng.random() < 0.4
        self._has_two_replicas |= loses_writes or loses_disk
        self._deployment.restart(ingester, loses_writes=loses_writes, loses_disk=loses_disk)
        return f"restart {ingester}, loses_writes={loses_writes}, loses_disk={loses_disk}"

    def _compact(self) -> str:
        self._deployment.wait_until_due(self._now_ms)
        self._deployment.compact()
        return "compact"

    def _settle(self) -> str:
        for ingester in INGESTERS:
            self._flush(ingester, evict=True)
        self._compact()
        self._has_two_replicas, self._is_compacted = False, True
        return "flush all and compact"

    def _settle_with_clock_ahead(self) -> str:
        """Later deletions are then older, by the clock, than this one and the blocks that reflect it."""
        self._deployment.wait_until_due(self._now_ms)
        with self._deployment.clock_ahead(2 * HOUR_MS):
            return f"with the clock ahead: {self._delete()}, {self._settle()}"

    def _fail_over(self) -> str:
        self._deployment.fail_over()
        for types in (COUNTERS, GAUGES):  # blocks are still visible beside those that they had replaced
            self.readers.flame_graph(self._query(types))
            self.readers.timeline(self._query(types))
        self._compact()
        return "fail over to an earlier state of the database, and compact"

    def _delete(self) -> str:
        row = self._rng.choice(self._retained())
        names = ("service_name", self._rng.choice(["pod", "version", "route"]))
        last_ms = min(self._now_ms, row.time_ms + self._rng.randrange(2 * MINUTE_MS, 12 * MINUTE_MS))
        deletion = Query(
            "", tuple(Condition(name, "=", row.labels.get(name, "")) for name in names), row.time_ms, last_ms
        )
        self._deployment.delete(deletion)
        self._model.delete(deletion)
        self._is_compacted, self._touched = False, [row]
        return f"delete {deletion.selector} from {row.time_ms} to {last_ms}"

    def _idle(self) -> str:
        """Skip to shortly before a midnight, so that the next episode crosses it. After two days, hours are compacted
        into days.
        """
        days = next(self._idle_days)
        midnight_ms = (self._now_ms // DAY_MS + days + 1) * DAY_MS
        self._now_ms = midnight_ms - self._rng.randrange(10 * MINUTE_MS, HOUR_MS)
        self._deployment.advance_to(self._now_ms)
        return f"idle for {days} days"

    def _expire(self) -> str:
        """Expire the oldest day with profiles. No compacted block crosses midnight, so the model knows what
        is deleted.
        """
        before_ms = (min(row.time_ms for row in self._retained()) // DAY_MS + 1) * DAY_MS
        self._deployment.expire(before_ms)
        self._model.retained_from_ms = before_ms
        self._pushed = [profile for profile in self._pushed if profile.time_ms >= before_ms]
        self._held_back = [profile for profile in self._held_back if profile.time_ms >= before_ms]
        self._touched = [row for row in self._model.rows.values() if row.time_ms < before_ms]
        return f"expire profiles before {before_ms}"

    def _push(self, profiles: list[Profile]) -> None:
        for start in range(0, len(profiles), _PROFILES_PER_PUSH):
            self._deployment.push(push_request(profiles[start : start + _PROFILES_PER_PUSH]))
        self._model.push(profiles)
        self._pushed += profiles
        for hours in self._unflushed.values():
            hours.update(profile.time_ms // HOUR_MS * HOUR_MS for profile in profiles)
        self._is_compacted, self._touched = False, profiles

    def _flush(self, ingester: str, *, evict: bool) -> None:
        self._deployment.flush(ingester, evict=evict)
        self._unflushed[ingester].clear()

    # -------------------------------------------------------------------------------------------------------- checks

    def _check(self) -> None:
        readers, unflushed_hours = self.readers, set[int]().union(*self._unflushed.values())
        counter, gauge = self._query(COUNTERS), self._query(GAUGES)
        for query in (counter, gauge):
            readers.flame_graph(query)
            readers.top_and_export(query)
            readers.timeline(query)
            readers.compare(query)
            readers.profile_value(query)
            readers.history(query, unflushed_hours, is_compacted=self._is_compacted)
        if not unflushed_hours:
            readers.profile_function_total(counter)
        readers.costs(counter)
        readers.services(gauge)
        readers.sql([row for row in self._retained() if row.time_ms // HOUR_MS * HOUR_MS not in unflushed_hours])
        self._check_whole_days()
        if self._is_compacted:
            self._check_rollups()

    def _check_whole_days(self) -> None:
        """Repeat the same queries after each operation, so that a stale result would be found in the cache."""
        first_ms = min(row.time_ms for row in self._model.rows.values()) // DAY_MS * DAY_MS
        last_ms = (self._now_ms // DAY_MS + 1) * DAY_MS - 1
        self.readers.whole_days(Query(COUNTERS[0], (Condition("version", "!=", "0.9"),), first_ms, last_ms))
        self.readers.whole_days(Query(GAUGES[0], (), first_ms, last_ms))

    def _check_rollups(self) -> None:
        """Query a range so long that flame graphs come from roll-ups."""
        for types in (COUNTERS, GAUGES):
            query = self._query(types)
            conditions = tuple(one for one in query.conditions if one.name in ROLLUP_LABELS)
            first_ms = (min(row.time_ms for row in self._model.rows.values()) // DAY_MS - 4) * DAY_MS
            query = replace(query, conditions=conditions, first_ms=first_ms, last_ms=_end_of_hour(self._now_ms))
            self.readers.flame_graph(query)
            self.readers.history(query, set(), is_compacted=True)
        for service in SERVICES:
            self.readers.costs(replace(query, conditions=(Condition("service_name", "=", service),)))

    def _query(self, types: tuple[str, ...]) -> Query:
        """Return a random query, usually about the profiles that the last operation touched."""
        rng = self._rng
        near = rng.choice(self._touched if self._touched and rng.random() < 0.8 else list(self._model.rows.values()))
        time_ms, labels = near.time_ms, near.labels
        conditions = [Condition("service_name", "=", labels["service_name"])] if rng.random() < 0.6 else []
        if rng.random() < 0.4:
            name = rng.choice(["pod", "version"])
            conditions.append(Condition(name, rng.choice(["=", "=", "!=", "=~"]), labels[name]))
        if rng.random() < 0.2:
            conditions.append(Condition("route", rng.choice(["=", "!="]), "/cart"))
        reach_ms = rng.choice([10 * MINUTE_MS, HOUR_MS, HOUR_MS, DAY_MS])
        first_ms, last_ms = time_ms - rng.randrange(reach_ms), time_ms + rng.randrange(MINUTE_MS, reach_ms)
        if first_ms < self._model.retained_from_ms:  # roll-ups have whole hours
            first_ms, last_ms = first_ms // HOUR_MS * HOUR_MS, _end_of_hour(last_ms)
        return Query(rng.choice(types), tuple(conditions), first_ms, last_ms)

    def _retained(self) -> list[Row]:
        return [row for row in self._model.rows.values() if row.time_ms >= self._model.retained_from_ms]


def _end_of_hour(time_ms: int) -> int:
    return (time_ms // HOUR_MS + 1) * HOUR_MS - 1
