"""A worker evaluates due groups, and sends notifications only for groups that it still owns."""

import math
import threading
from collections.abc import Collection, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from queue import SimpleQueue

import numpy as np
import pytest

from ingest.alerting.rules.alerts import Alert
from ingest.alerting.rules.evaluation import RetryLaterError
from ingest.alerting.rules.groups import parse_group
from ingest.alerting.rules.notifier import AlertOrigin, PendingNotifications, Receiver
from ingest.alerting.rules.worker import LANES, Claims, RuleWorker, StoredRuleGroup
from ingest.promql.evaluate import Range, Value
from ingest.promql.series import QueryError
from tests.support.waiting import HANG_SECONDS, wait_for

NOW_MS = 1_800_000_000_000
MINUTE_MS = 60_000


def group(name: str, expr: str = "vector(1)", tenant: str = "shop", offset: str = "0s") -> StoredRuleGroup:
    text = f"{{name: {name}, query_offset: {offset}, rules: [{{alert: Busy, expr: {expr}}}]}}"
    return StoredRuleGroup(1, 1, tenant, "x", parse_group(text), False, b"", NOW_MS)


@dataclass
class Records:
    """Groups in memory. ``lost`` ones are taken by another worker meanwhile."""

    due: list[StoredRuleGroup]
    lost: str = ""
    stored: dict[str, StoredRuleGroup] = field(default_factory=dict)
    due_ms: dict[str, int] = field(default_factory=dict)
    forgotten: list[str] = field(default_factory=list)

    def claim_due_group(self, busy: Collection[str], is_reserved_lane: bool) -> StoredRuleGroup | None:
        allowed = [stored for stored in self.due if not (is_reserved_lane and stored.tenant in busy)]
        turns = sorted(allowed, key=lambda stored: stored.tenant in busy)
        if turns:
            self.due.remove(turns[0])
        return turns[0] if turns else None

    def until_due_ms(self) -> int | None:
        waiting_ms = [-stored.waited_ms for stored in self.due]
        return min([*waiting_ms, *(due_ms - NOW_MS for due_ms in list(self.due_ms.values()))], default=None)

    def renew_lease(self, group: StoredRuleGroup, after_ms: int) -> bool:
        return self.is_latest(group)

    def save_state(self, group: StoredRuleGroup, state: bytes, due_ms: int) -> bool:
        if self.is_latest(group):
            self.save_notifications(group, state)
            self.due_ms[group.group.name] = due_ms
        return self.is_latest(group)

    def is_latest(self, group: StoredRuleGroup) -> bool:
        return group.group.name != self.lost

    def save_notifications(self, group: StoredRuleGroup, state: bytes) -> None:
        self.stored[group.group.name] = replace(group, state=state)

    def reschedule(self, group: StoredRuleGroup, due_ms: int) -> None:
        self.due_ms[group.group.name] = due_ms

    def forget(self, group: StoredRuleGroup) -> None:
        self.forgotten.append(group.group.name)


class Unavailable(Records):
    """A database that becomes unavailable after a group is claimed."""

    def save_state(self, group: StoredRuleGroup, state: bytes, due_ms: int) -> bool:
        raise RetryLaterError("The database is unavailable.")


@dataclass
class Scene:
    """A worker with a fixed evaluation time per expression, and a receiver that accepts at once."""

    records: Records
    takes_seconds: float = 0.0
    seconds: float = 0.0
    queries: list[str] = field(default_factory=list)
    received: list[str] = field(default_factory=list)
    delays: list[float] = field(default_factory=list)
    completions: list[bool] = field(default_factory=list)
    claims: Claims = field(default_factory=Claims)

    def __post_init__(self) -> None:
        self.receiver = Receiver("chat", None, self.send)

    def enqueue(self, _group: int, news: PendingNotifications) -> None:
        news.deliver(self.receiver)

    def send(self, about: AlertOrigin, alerts: Sequence[Alert], _now_ms: int) -> bool:
        self.received += [f"{about.tenant}: {alert.state}" for alert in alerts]
        return True

    def ask(self, _tenant: str, expr: str, when: Range) -> Value:
        self.queries.append(expr)
        self.seconds += self.takes_seconds
        if expr == "vector(0)":
            raise ZeroDivisionError
        if expr == "vector(400)":
            raise QueryError("many-to-many matching")
        if expr == "vector(503)":
            raise RetryLaterError("Too few ingesters have responded.")
        return np.ones(len(when.steps))

    def run(self, started_seconds: float = -math.inf) -> float | None:
        def about(tenant: str, every_ms: int) -> AlertOrigin:
            return AlertOrigin("", tenant, every_ms)

        with ThreadPoolExecutor(LANES.max_running) as lanes:
            return RuleWorker(
                self.records,
                self.ask,
                lambda *_: None,
                [self],
                about,
                lanes,
                self.delays.append,
                self.completions.append,
                lambda: self.seconds,
                started_seconds,
                self.claims,
            ).evaluate_due()


def test_every_group_is_evaluated_though_one_has_a_defect() -> None:
    records = Records([group("a"), group("b", "vector(0)"), group("c")])
    Scene(records).run()
    assert records.due_ms == {"a": NOW_MS + MINUTE_MS, "c": NOW_MS + MINUTE_MS}


@pytest.mark.parametrize(("value", "is_complete"), [(1, True), (400, True), (503, False), (0, False)])
def test_an_evaluation_is_complete_unless_it_needs_a_retry(value: int, is_complete: bool) -> None:
    scene = Scene(Records([group("a", f"vector({value})")]))
    scene.run()
    assert scene.completions == [is_complete]


def test_receiver_is_notified_and_the_delivery_is_stored() -> None:
    scene = Scene(Records([group("a")]))
    scene.run()
    assert scene.received == ["shop: firing"]
    (state,) = scene.records.stored["a"].states().values()
    assert [set(alert.told) for alert in state.alerts] == [{"chat"}]


def test_worker_that_lost_a_group_sends_no_notification() -> None:
    scene = Scene(Records([group("a")], lost="a"))
    scene.run()
    assert (scene.queries, scene.received, scene.records.stored) == (["vector(1)"], [], {})


def test_group_lost_during_a_long_evaluation_runs_no_more_queries() -> None:
    rules = ", ".join(f"{{record: 'x{n}', expr: vector(1)}}" for n in range(5))
    long = replace(group("a"), group=parse_group(f"{{name: a, rules: [{rules}]}}"))
    scene = Scene(Records([long], lost="a"), takes_seconds=40)
    scene.run()
    assert len(scene.queries) == 2


def test_run_ends_when_the_database_is_unavailable() -> None:
    scene = Scene(Unavailable([group(f"g{number}") for number in range(9)]))
    assert scene.run() is None
    assert (len(scene.queries), scene.received) == (4, [])
    assert len(scene.records.due) == 5


class SlowScene(Scene):
    """The expression ``vector(2)`` runs until the test releases it."""

    def __post_init__(self) -> None:
        super().__post_init__()
        self.started: SimpleQueue[str] = SimpleQueue()  #: the tenant of each evaluation
        self.release = threading.Event()

    def ask(self, tenant: str, expr: str, when: Range) -> Value:
        self.started.put(tenant)
        assert expr != "vector(2)" or self.release.wait(HANG_SECONDS)
        return super().ask(tenant, expr, when)

    @contextmanager
    def running(self) -> Iterator[None]:
        with ThreadPoolExecutor(1) as background:
            cycle = background.submit(self.run)
            try:
                yield
            finally:
                self.release.set()
            cycle.result()

    def next_started(self, count: int) -> list[str]:
        return sorted(self.started.get(timeout=HANG_SECONDS) for _ in range(count))


def test_groups_are_evaluated_concurrently_and_fairly_across_tenants() -> None:
    many = [group(f"a{number}", "vector(2)", "large") for number in range(5)]
    scene = SlowScene(Records([*many, *(group(name, "vector(2)", name) for name in ("b", "c", "d"))]))
    with scene.running():
        assert scene.next_started(LANES.slots) == ["b", "c", "d", "large"]
    assert len(scene.records.stored) == 8


@pytest.mark.parametrize(("slow_groups", "tenant"), [(1, "analytics"), (1, "shop"), (20, "shop")])
def test_a_group_that_becomes_due_does_not_wait_for_slow_ones(slow_groups: int, tenant: str) -> None:
    scene = SlowScene(Records([group(f"slow{number}", "vector(2)", "analytics") for number in range(slow_groups)]))
    scene.records.due_ms["soon"] = NOW_MS
    with scene.running():
        scene.next_started(min(slow_groups, LANES.slots))
        scene.records.due.append(group("urgent", tenant=tenant))
        assert scene.next_started(1) == [tenant]


def test_stopping_worker_hands_over_its_groups_and_claims_no_more() -> None:
    scene = Scene(Records([group("done")]))
    scene.run()
    scene.records.due = [group("begun"), group("waiting")]
    assert scene.claims.claim(scene.records, 0) == group("begun")

    scene.claims.give_up(scene.records)
    scene.run()

    assert scene.records.due_ms == {"done": NOW_MS + MINUTE_MS, "begun": NOW_MS}
    assert scene.records.due == [group("waiting")]


@pytest.mark.parametrize(("running_ms", "waiting_ms", "delay_seconds"), [(7_000, 2_000, 7), (7_000, 90_000, 90)])
def test_the_delay_is_that_of_the_oldest_group_that_is_running_or_waiting(
    running_ms: int, waiting_ms: int, delay_seconds: int
) -> None:
    running = [replace(group(f"slow{number}", "vector(2)"), waited_ms=running_ms) for number in range(LANES.slots)]
    scene = SlowScene(Records([*running, replace(group("next"), waited_ms=waiting_ms)]))
    with scene.running():
        wait_for(lambda: bool(scene.delays), "the delay is reported")
    assert (scene.delays[0], scene.delays[-1]) == (delay_seconds, 0)


@pytest.mark.parametrize("is_deleted", [False, True])
def test_deleted_group_resolves_its_alerts_and_is_removed(is_deleted: bool) -> None:
    scene = Scene(Records([group("a")]))
    scene.run()
    after = replace(scene.records.stored["a"], is_deleted=is_deleted, now_ms=NOW_MS + MINUTE_MS)
    scene.records.due = [replace(after, group=parse_group("{name: a}")) if is_deleted else after]
    scene.run()
    assert scene.received == ["shop: firing", *["shop: resolved"] * is_deleted]
    assert not scene.records.forgotten, "ALERTS ends at the next evaluation time, which has the default offset"
    scene.records.due = [replace(scene.records.stored["a"], now_ms=NOW_MS + 2 * MINUTE_MS)]
    scene.run()
    assert scene.records.forgotten == ["a"] * is_deleted


@pytest.mark.parametrize(
    ("expr", "offset", "seconds"),
    [
        ("up", "null", 10),
        ("up * profile_value", "null", 60),
        ("'{__name__=~\"profile_.+\"}'", "null", 60),
        ("profile_value", "25s", 25),
    ],
)
def test_next_run_starts_as_soon_as_a_groups_input_has_arrived(expr: str, offset: str, seconds: int) -> None:
    assert Scene(Records([group("a", expr, offset=offset), group("later", offset="60s")])).run() == seconds


def test_without_groups_there_is_no_next_round() -> None:
    assert Scene(Records([])).run() == math.inf


@pytest.mark.parametrize(
    ("expr", "offset", "down_minutes", "up_seconds", "waits_ms"),
    [
        ("profile_value", "null", 3, 10, 20_000),
        ("profile_value", "null", 3, 31, 0),
        ("profile_value", "null", 1, 10, 0),
        ("up", "null", 1, 10, 20_000),
        ("up", "null", 1, 31, 0),
        ("up", "0s", 3, 10, 0),
    ],
)
def test_after_startup_rules_wait_for_senders_to_flush_their_backlog(
    expr: str, offset: str, down_minutes: int, up_seconds: int, waits_ms: int
) -> None:
    first = Scene(Records([group("a", expr, offset=offset)]))
    first.run(started_seconds=0)
    now_ms = NOW_MS + down_minutes * MINUTE_MS
    later = Scene(Records([replace(first.records.stored["a"], now_ms=now_ms)]))

    later.run(started_seconds=-up_seconds)

    assert first.queries, "a new group has nothing to lose"
    assert (0 if later.queries else later.records.due_ms["a"] - now_ms) == waits_ms
