"""Alerts are resent to receivers that expire them, however long rule evaluation takes."""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace

import msgspec
import pytest

from ingest.alerting.rules.alerts import Alert, AlertState, with_notification
from ingest.alerting.rules.evaluation import RuleState
from ingest.alerting.rules.groups import parse_group
from ingest.alerting.rules.notifier import AlertOrigin, PendingNotifications, Receiver
from ingest.alerting.rules.resend import repeat
from ingest.alerting.rules.worker import StoredRuleGroup

MINUTE_MS = 60_000
NOW_MS = 1_800_000_000_000
GROUP = parse_group("{name: g, rules: [{alert: Busy, expr: vector(1)}]}")


def firing(told_ms: int) -> StoredRuleGroup:
    """Return a group whose alert was sent at the given time and has not been evaluated since."""
    alert = Alert((("alertname", "Busy"),), (), 1.0, active_ms=1, state=AlertState.FIRING, fired_ms=1)
    states = {"Busy": RuleState(1, alerts=(with_notification(alert, "manager", told_ms),))}
    return StoredRuleGroup(7, 1, "shop", "x", GROUP, False, msgspec.msgpack.encode(states), NOW_MS)


@dataclass
class Receivers:
    """One receiver that accepts at once, and the stored groups."""

    groups: list[StoredRuleGroup]
    again_ms: int | None = MINUTE_MS
    is_unchanged_now: bool = True
    received: list[int] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.receiver = Receiver("manager", self.again_ms, self.send)

    def send(self, _about: AlertOrigin, alerts: Sequence[Alert], now_ms: int) -> bool:
        self.received += [now_ms] * len(alerts)
        return True

    def enqueue(self, group: int, news: PendingNotifications) -> None:
        assert group not in {one.id for one in self.groups}, "it would replace what an evaluation says"
        if news.is_for(self.receiver):
            news.deliver(self.receiver)

    def firing(self) -> Sequence[StoredRuleGroup]:
        return self.groups

    def is_unchanged(self, _group: StoredRuleGroup) -> bool:
        return self.is_unchanged_now


@pytest.mark.parametrize(
    ("told_ms", "changes", "received"),
    [
        pytest.param(NOW_MS - MINUTE_MS, {}, [NOW_MS], id="a minute ago"),
        pytest.param(NOW_MS - MINUTE_MS // 2, {}, [], id="a moment ago"),
        pytest.param(NOW_MS - MINUTE_MS, {"again_ms": None}, [], id="a chat, which is told once"),
        pytest.param(NOW_MS - MINUTE_MS, {"is_unchanged_now": False}, [], id="evaluated meanwhile"),
    ],
)
def test_alert_is_resent_to_receivers_that_expire_alerts(
    told_ms: int, changes: dict[str, object], received: list[int]
) -> None:
    receivers = replace(Receivers([firing(told_ms)]), **changes)
    repeat(receivers, [receivers], lambda tenant, every_ms: AlertOrigin("", tenant, every_ms))
    assert receivers.received == received


def test_all_firing_alerts_are_sent_at_startup() -> None:
    receivers = Receivers([firing(NOW_MS - 1)])
    repeat(receivers, [receivers], lambda tenant, every_ms: AlertOrigin("", tenant, every_ms), is_start=True)
    assert receivers.received == [NOW_MS]
