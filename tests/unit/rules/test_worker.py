"""A worker evaluates the groups that are due, and has receivers told of those that are still its own."""

from __future__ import annotations

import math
import threading
from collections.abc import Collection, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace

import msgspec
import numpy as np
import pytest

from ingest.promql.evaluate import Range, Value
from ingest.rules.alerts import Alert
from ingest.rules.evaluation import NotNow
from ingest.rules.groups import parse_group
from ingest.rules.telling import About, News, Receiver
from ingest.rules.worker import Kept, RuleWorker

NOW_MS = 1_800_000_000_000
MINUTE_MS = 60_000


def group(name: str, expr: str = "vector(1)", tenant: str = "shop") -> Kept:
    text = f"{{name: {name}, query_offset: 0s, rules: [{{alert: Busy, expr: {expr}}}]}}"
    return Kept(1, 1, tenant, "x", parse_group(text), False, b"", NOW_MS)


@dataclass
class Records:
    """Groups in memory. ``lost`` ones are taken by another worker meanwhile."""

    due: list[Kept]
    lost: str = ""
    kept: dict[str, Kept] = field(default_factory=dict)
    due_ms: dict[str, int] = field(default_factory=dict)
    forgotten: list[str] = field(default_factory=list)

    def take(self, busy: Collection[str]) -> Kept | None:
        turns = sorted(self.due, key=lambda one: one.tenant in busy)
        if turns:
            self.due.remove(turns[0])
        return turns[0] if turns else None

    def hold(self, kept: Kept, after_ms: int) -> bool:
        return self.is_latest(kept)

    def keep(self, kept: Kept, state: bytes, due_ms: int) -> bool:
        if self.is_latest(kept):
            self.keep_told(kept, state)
            self.due_ms[kept.group.name] = due_ms
        return self.is_latest(kept)

    def is_latest(self, kept: Kept) -> bool:
        return kept.group.name != self.lost

    def keep_told(self, kept: Kept, state: bytes) -> None:
        self.kept[kept.group.name] = replace(kept, state=state)

    def hasten(self, kept: Kept, due_ms: int) -> None:
        self.due_ms[kept.group.name] = due_ms

    def forget(self, kept: Kept) -> None:
        self.forgotten.append(kept.group.name)


class Away(Records):
    """A database that goes away once a group was taken."""

    def keep(self, kept: Kept, state: bytes, due_ms: int) -> bool:
        raise NotNow("The database is unavailable.")


@dataclass
class Scene:
    """A worker whose expressions take so long each, and a receiver that hears at once."""

    records: Records
    takes_seconds: float = 0.0
    seconds: float = 0.0
    asked: list[str] = field(default_factory=list)
    heard: list[str] = field(default_factory=list)
    delays: list[float] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.receiver = Receiver("chat", None, self.send)

    def take(self, _group: int, news: News) -> None:
        news.tell(self.receiver)

    def send(self, about: About, alerts: Sequence[Alert], _now_ms: int) -> bool:
        self.heard += [f"{about.tenant}: {alert.state}" for alert in alerts]
        return True

    def ask(self, _tenant: str, expr: str, when: Range) -> Value:
        self.asked.append(expr)
        self.seconds += self.takes_seconds
        if expr == "vector(0)":
            raise ZeroDivisionError
        return np.ones(len(when.steps))

    def run(self, started_seconds: float = -math.inf) -> None:
        def about(tenant: str, every_ms: int) -> About:
            return About("", tenant, every_ms)

        with ThreadPoolExecutor(3) as lanes:
            RuleWorker(
                self.records,
                self.ask,
                lambda *_: None,
                [self],
                about,
                lanes,
                self.delays.append,
                lambda: self.seconds,
                started_seconds,
            ).evaluate_due()


def test_every_group_is_evaluated_though_one_has_a_defect() -> None:
    records = Records([group("a"), group("b", "vector(0)"), group("c")])
    Scene(records).run()
    assert records.due_ms == {"a": NOW_MS + MINUTE_MS, "c": NOW_MS + MINUTE_MS}


def test_a_receiver_hears_of_an_alert_and_that_is_kept() -> None:
    scene = Scene(Records([group("a")]))
    scene.run()
    assert scene.heard == ["shop: firing"]
    (state,) = scene.records.kept["a"].states().values()
    assert [set(alert.told) for alert in state.alerts] == [{"chat"}]


def test_whoever_lost_a_group_to_another_worker_tells_nobody() -> None:
    scene = Scene(Records([group("a")], lost="a"))
    scene.run()
    assert (scene.asked, scene.heard, scene.records.kept) == (["vector(1)"], [], {})


def test_no_more_is_asked_for_a_group_that_was_lost_during_a_long_evaluation() -> None:
    rules = ", ".join(f"{{record: 'x{n}', expr: vector(1)}}" for n in range(5))
    long = replace(group("a"), group=parse_group(f"{{name: a, rules: [{rules}]}}"))
    scene = Scene(Records([long], lost="a"), takes_seconds=40)
    scene.run()
    assert len(scene.asked) == 2


def test_the_round_ends_where_the_database_is_away() -> None:
    scene = Scene(Away([group(f"g{number}") for number in range(9)]))
    scene.run()
    assert (len(scene.asked), scene.heard) == (4, [])
    assert len(scene.records.due) == 5


def test_groups_are_evaluated_side_by_side_those_of_other_tenants_first() -> None:
    class Meeting(Scene):
        """Expressions that wait until four groups are being evaluated."""

        all_here = threading.Barrier(4)
        tenants: list[str] = []

        def ask(self, tenant: str, expr: str, when: Range) -> Value:
            self.tenants.append(tenant)
            self.all_here.wait(10)
            return super().ask(tenant, expr, when)

    many = [group(f"a{number}", tenant="large") for number in range(5)]
    scene = Meeting(Records([*many, *(group(name, tenant=name) for name in ("b", "c", "d"))]))
    scene.run()
    assert {*scene.tenants[:4]} == {"large", "b", "c", "d"}
    assert len(scene.records.kept) == 8


def test_it_is_shown_how_late_a_group_was_done() -> None:
    scene = Scene(Records([replace(group("a"), now_ms=NOW_MS + 7_000)]), takes_seconds=5)
    scene.run()
    assert scene.delays == [12]


@pytest.mark.parametrize("is_deleted", [False, True])
def test_a_deleted_group_is_forgotten_once_its_receivers_know(is_deleted: bool) -> None:
    scene = Scene(Records([group("a")]))
    scene.run()
    after = replace(scene.records.kept["a"], is_deleted=is_deleted, now_ms=NOW_MS + MINUTE_MS)
    scene.records.due = [replace(after, group=parse_group("{name: a}")) if is_deleted else after]
    scene.run()
    assert scene.heard == ["shop: firing", *["shop: resolved"] * is_deleted]
    assert scene.records.forgotten == ["a"] * is_deleted


@pytest.mark.parametrize(("away_minutes", "up_seconds", "waits_ms"), [(3, 10, 20_000), (3, 31, 0), (1, 10, 0)])
def test_after_a_start_alerts_are_not_judged_before_senders_have_sent_what_they_kept(
    away_minutes: int, up_seconds: int, waits_ms: int
) -> None:
    fresh = group("a")
    first = Scene(Records([replace(fresh, group=msgspec.structs.replace(fresh.group, offset_ms=None))]))
    first.run()
    now_ms = NOW_MS + away_minutes * MINUTE_MS
    later = Scene(Records([replace(first.records.kept["a"], now_ms=now_ms)]))
    later.run(started_seconds=-up_seconds)
    assert (bool(later.asked), later.records.due_ms["a"] - now_ms) == (not waits_ms, waits_ms or MINUTE_MS)
