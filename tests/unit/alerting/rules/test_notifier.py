"""Each receiver gets the notifications that it has not received yet. A hanging receiver blocks no other."""

import threading
from collections.abc import Callable, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, field

import msgspec
import pytest

from ingest.alerting.rules.alerts import Alert, AlertState, with_notification
from ingest.alerting.rules.evaluation import RuleState, States
from ingest.alerting.rules.notifier import (
    AlertOrigin,
    Notifier,
    PendingNotifications,
    Receiver,
    ReceiverUnavailableError,
    TenantNotifiers,
    is_fully_notified,
    shut_down,
)
from ingest.alerting.rules.silences import Silence, matchers_of
from tests.support.closing import closes_every
from tests.support.waiting import wait_for

closed_notifiers = closes_every(Notifier)

MINUTE_MS = 60_000
ABOUT = AlertOrigin("https://shop.example", "", MINUTE_MS)
LABELS = (("alertname", "Busy"),)
FIRING = Alert(LABELS, (), 3.0, 1, state=AlertState.FIRING, fired_ms=1)
RESOLVED = Alert(LABELS, (), 3.0, 1, state=AlertState.RESOLVED, fired_ms=1, resolved_ms=2)
TIMEOUT_SECONDS = 20


@dataclass
class StateRecorder:
    """The stored state of a group."""

    states: States = field(default_factory=dict)
    is_newest: bool = True
    tries: threading.Semaphore = field(default_factory=lambda: threading.Semaphore(0))
    saved: threading.Event = field(default_factory=threading.Event)

    def try_claim(self) -> bool:
        return self.is_newest

    def record_sent(self, states: States) -> None:
        self.states = dict(states)
        self.saved.set()

    def try_again(self) -> None:
        self.tries.release()


@dataclass
class Chat:
    """A fake alert receiver."""

    received: list[str] = field(default_factory=list)
    is_there: Callable[[], bool] = lambda: True
    error: str = ""

    def send(self, _about: AlertOrigin, alerts: Sequence[Alert], _now_ms: int) -> bool:
        if not self.is_there():
            raise ReceiverUnavailableError
        is_taken = dict(alerts[0].labels)["alertname"] != self.error
        if is_taken:
            self.received += [alert.state[0] for alert in alerts]
        return is_taken


@pytest.mark.parametrize(("again_ms", "expected"), [(None, "fr"), (MINUTE_MS, "fffrr")])
def test_receivers_are_notified_once_or_repeatedly_and_get_missed_notifications(
    again_ms: int | None, expected: str
) -> None:
    chat, store = Chat(), StateRecorder()
    receiver = Receiver("chat", again_ms, chat.send)
    for minute, alert in enumerate([FIRING] * 4 + [RESOLVED] * 2):
        chat.is_there = lambda minute=minute: minute != 0
        before = store.states["rule"].alerts[0].told if store.states else {}
        states = {"rule": RuleState(alerts=(msgspec.structs.replace(alert, told=before),))}
        store.states = states
        with nullcontext() if minute else pytest.raises(ReceiverUnavailableError):
            PendingNotifications(ABOUT, states, minute * MINUTE_MS, store).deliver(receiver)
        assert is_fully_notified(store.states, ["chat"]) is (minute != 0)
    assert "".join(chat.received) == expected


def test_newer_notifications_take_precedence() -> None:
    chat = Chat()
    news = PendingNotifications(ABOUT, {"rule": RuleState(alerts=(FIRING,))}, 0, StateRecorder(is_newest=False))
    news.deliver(Receiver("chat", None, chat.send))
    assert chat.received == []


def test_rejected_alert_does_not_block_other_alerts() -> None:
    chat, store = Chat(error="Busy"), StateRecorder()
    other = msgspec.structs.replace(FIRING, labels=(("alertname", "Slow"),))
    states = {name: RuleState(alerts=(alert,)) for name, alert in (("a", FIRING), ("b", other))}
    PendingNotifications(ABOUT, states, 0, store).deliver(Receiver("chat", None, chat.send))
    assert chat.received == ["f"]
    assert [bool(state.alerts[0].told) for state in store.states.values()] == [False, True]


def test_hanging_receiver_blocks_no_other_and_its_notifications_are_retried() -> None:
    end, began = threading.Event(), threading.Event()

    def hang() -> bool:
        began.set()
        assert end.wait(TIMEOUT_SECONDS)
        return False

    hanging, well = Chat(is_there=hang), Chat()
    notifiers = [Notifier(Receiver(name, None, chat.send)) for name, chat in (("a", hanging), ("b", well))]
    groups = [StateRecorder({"rule": RuleState(alerts=(FIRING,))}) for _ in range(3)]

    def notify(number: int) -> None:
        news = PendingNotifications(ABOUT, groups[number].states, 0, groups[number])
        for notifier in notifiers:
            notifier.enqueue(number, news)

    notify(0)
    assert began.wait(TIMEOUT_SECONDS)
    notify(1)
    notify(2)
    for store in groups:
        assert store.saved.wait(TIMEOUT_SECONDS)
        assert set(store.states["rule"].alerts[0].told) == {"b"}
    end.set()
    for store in groups:
        assert store.tries.acquire(timeout=TIMEOUT_SECONDS)
    hanging.is_there = lambda: True
    groups[1].saved.clear()
    notify(1)
    assert groups[1].saved.wait(TIMEOUT_SECONDS)
    assert hanging.received == ["f"]


@pytest.mark.parametrize(
    ("name", "minutes", "expected"),
    [
        pytest.param("Busy", (0, 1, 2), "", id="throughout"),
        pytest.param("Busy", (0,), "fr", id="ends while the alert fires"),
        pytest.param("Busy", (1, 2, 3), "fr", id="begins after the first message"),
        pytest.param("Other", (0, 1, 2, 3), "fr", id="of another alert"),
    ],
)
def test_a_silence_withholds_messages(name: str, minutes: tuple[int, ...], expected: str) -> None:
    chat, store = Chat(), StateRecorder()
    silence = Silence("id", matchers_of({"alertname": name}), 0, "", "")
    for minute, alert in enumerate([FIRING, FIRING, RESOLVED, RESOLVED]):
        before = store.states["rule"].alerts[0].told if store.states else {}
        store.states = {"rule": RuleState(alerts=(msgspec.structs.replace(alert, told=before),))}
        receiver = Receiver("chat", None, chat.send, lambda _, minute=minute: [silence] * (minute in minutes))
        PendingNotifications(ABOUT, store.states, minute * MINUTE_MS, store).deliver(receiver)
    assert "".join(chat.received) == expected
    assert is_fully_notified(store.states, ["chat"])


def test_the_thread_of_a_deleted_receiver_ends() -> None:
    notifiers = TenantNotifiers()
    staying, deleted = (Receiver(name, None, Chat().send) for name in ("staying", "deleted"))
    first, _ = notifiers.of("ours", [staying, deleted])
    [thread] = [one for one in threading.enumerate() if one.name == "notify-deleted"]
    assert notifiers.of("theirs", []) == []
    assert notifiers.of("ours", [staying]) == [first]
    thread.join(TIMEOUT_SECONDS)
    assert not thread.is_alive()


def test_a_shutdown_records_the_delivery_in_flight_and_starts_no_other() -> None:
    began, notifiers = threading.Event(), TenantNotifiers()

    def respond_during_shutdown() -> bool:
        began.set()
        idle.thread.join(TIMEOUT_SECONDS)
        return True

    chat, stores = Chat(is_there=respond_during_shutdown), [StateRecorder(), StateRecorder()]
    busy, idle = notifiers.of("ours", [Receiver(name, None, chat.send) for name in ("busy", "idle")])
    for group, store in enumerate(stores):
        busy.enqueue(group, PendingNotifications(ABOUT, {"rule": RuleState(alerts=(FIRING,))}, 0, store))
    assert began.wait(TIMEOUT_SECONDS)
    shut_down(notifiers.all(), TIMEOUT_SECONDS)
    assert (chat.received, [store.saved.is_set() for store in stores]) == (["f"], [True, False])


@pytest.mark.parametrize(
    ("attempts", "stall_seconds"),
    [
        ("down claimed down claimed", 240),
        ("rejected rejected claimed", 180),
        ("down accepted", 0),
        ("down accepted down", 60),
        ("claimed claimed", 0),
        ("down claimed claimed", 0),  # another worker has sent it
    ],
)
def test_an_attempt_that_sends_nothing_does_not_end_a_stall(attempts: str, stall_seconds: int) -> None:
    chat, seconds = Chat(), 0
    notifier = Notifier(Receiver("chat", None, chat.send), lambda: seconds)
    for attempt in attempts.split():
        chat.is_there = lambda attempt=attempt: attempt != "down"
        chat.error = "Busy" if attempt == "rejected" else ""
        store = StateRecorder(is_newest=attempt != "claimed")
        notifier.enqueue("group", PendingNotifications(ABOUT, {"rule": RuleState(alerts=(FIRING,))}, 0, store))
        wait_for(lambda: not notifier._is_busy, "the attempt has ended")
        seconds += 60
    shut_down([notifier], TIMEOUT_SECONDS)
    assert notifier.stall_seconds() == stall_seconds


@pytest.mark.parametrize(("added_ms", "messages"), [(0, 1), (RESOLVED.resolved_ms + 1, 0)])
def test_a_receiver_is_not_notified_of_an_alert_that_ended_before_it_was_added(added_ms: int, messages: int) -> None:
    chat, store = Chat(), StateRecorder()
    pending = PendingNotifications(ABOUT, {"rule": RuleState(alerts=(RESOLVED,))}, MINUTE_MS, store)
    pending.deliver(Receiver("chat", None, chat.send, added_ms=added_ms))
    assert len(chat.received) == messages
    assert is_fully_notified(store.states, ["chat"])


def test_a_new_receiver_that_saw_an_alert_fire_sees_it_resolve_although_evaluations_lag() -> None:
    chat, store = Chat(), StateRecorder()
    alert = msgspec.structs.replace(RESOLVED, told=with_notification(FIRING, "chat", 0).told)
    pending = PendingNotifications(ABOUT, {"rule": RuleState(alerts=(alert,))}, MINUTE_MS, store)
    pending.deliver(Receiver("chat", None, chat.send, added_ms=RESOLVED.resolved_ms + 1))
    assert "".join(chat.received) == "r"
