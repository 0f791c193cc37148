"""The effect, message and audit log entry of each action, on the first call and when repeated."""

from collections.abc import Callable

import pytest

from ingest.operations.actions import RingActions
from ingest.operations.types import ActionOutcome, ActionResult, Actor, IngesterCommand, QueueAction, RingAction
from tests.support.site.ring_admin import UNRESPONSIVE, office

WHO = Actor("ada", "192.0.2.7")
Act = Callable[[RingActions, str], ActionResult]

ACTIONS: dict[RingAction, Act] = {
    RingAction.FLUSH: lambda actions, one: actions.flush(WHO, one, wait=False),
    RingAction.SET_READ_ONLY: lambda actions, one: actions.set_read_only(WHO, one, True),
    RingAction.UNSET_READ_ONLY: lambda actions, one: actions.set_read_only(WHO, one, False),
    RingAction.PREPARE_SHUTDOWN: lambda actions, one: actions.prepare_shutdown(WHO, one),
    RingAction.CANCEL_SHUTDOWN: lambda actions, one: actions.cancel_shutdown(WHO, one),
    RingAction.SET_UNREGISTER: lambda actions, one: actions.set_unregister_on_shutdown(WHO, one, False),
    RingAction.SHUTDOWN: lambda actions, one: actions.shutdown(WHO, one),
    RingAction.RESTART: lambda actions, one: actions.restart(WHO, one),
    RingAction.FORGET: lambda actions, one: actions.forget(WHO, one, True, QueueAction.REROUTE),
}


def test_the_table_holds_every_action() -> None:
    assert set(ACTIONS) == set(RingAction)


@pytest.mark.parametrize("action", list(RingAction))
def test_action_writes_one_audit_entry_with_its_outcome(action: RingAction) -> None:
    scene = office()
    result = ACTIONS[action](scene.actions, "a")
    assert result.is_good
    assert scene.audit.lines == [("ada", action, "a", result.outcome.value, result.message)]


@pytest.mark.parametrize("action", list(RingAction))
def test_action_on_an_unknown_ingester_is_not_found_and_audited(action: RingAction) -> None:
    scene = office()
    result = ACTIONS[action](scene.actions, "nobody")
    assert result.outcome is ActionOutcome.NOT_FOUND
    assert scene.audit.lines[0][3] == "not found"
    assert scene.ring.changes == []
    assert scene.ingesters.commands == []


@pytest.mark.parametrize("action", list(RingAction))
def test_action_is_not_performed_if_auditing_fails(action: RingAction) -> None:
    scene = office()
    scene.audit.is_down = True
    assert ACTIONS[action](scene.actions, "a").outcome is ActionOutcome.UNAVAILABLE
    assert scene.ring.changes == []
    assert scene.ingesters.commands == []
    assert scene.queues.settled == []


@pytest.mark.parametrize("action", list(RingAction))
def test_without_redis_the_audit_log_records_the_failure(action: RingAction) -> None:
    scene = office()
    scene.ring.is_down = True
    assert ACTIONS[action](scene.actions, "a").outcome is ActionOutcome.UNAVAILABLE
    assert scene.audit.lines[0][3:] == ("unavailable", "Redis is away")


def test_setting_read_only_twice_keeps_the_first_timestamp() -> None:
    scene = office()
    first = scene.actions.set_read_only(WHO, "a", True)
    scene.ring.now_ms += 60_000
    second = scene.actions.set_read_only(WHO, "a", True)
    assert (first.outcome, second.outcome) == (ActionOutcome.DONE, ActionOutcome.UNCHANGED)
    assert first.details == second.details == {"read_only": True, "timestamp": 5}
    assert scene.actions.read_only("a").details["timestamp"] == 5
    assert scene.actions.set_read_only(WHO, "a", False).details == {"read_only": False, "timestamp": 0}
    assert scene.actions.set_read_only(WHO, "a", False).outcome is ActionOutcome.UNCHANGED
    assert scene.ring.changes == ["a: read-only, by ada", "a: read-write, by ada"]


@pytest.mark.parametrize(
    ("entry", "force", "outcome"),
    [
        pytest.param("a", False, ActionOutcome.CONFLICT, id="alive"),
        pytest.param("a", True, ActionOutcome.DONE, id="alive and forced"),
        pytest.param("silent", False, ActionOutcome.DONE, id="silent"),
        pytest.param("silent", True, ActionOutcome.DONE, id="silent and forced"),
    ],
)
def test_live_ingester_is_forgotten_only_with_force(entry: str, force: bool, outcome: ActionOutcome) -> None:
    scene = office(silent=UNRESPONSIVE)
    assert scene.actions.forget(WHO, entry, force, QueueAction.REROUTE).outcome is outcome
    assert (entry in scene.ring.entries) is (outcome is ActionOutcome.CONFLICT)
    assert scene.queues.settled == ([] if outcome is ActionOutcome.CONFLICT else [(entry, QueueAction.REROUTE)])


@pytest.mark.parametrize("fate", list(QueueAction))
def test_result_reports_the_fate_of_the_ingesters_queue(fate: QueueAction) -> None:
    result = office(silent=UNRESPONSIVE).actions.forget(WHO, "silent", False, fate)
    assert result.message == f"silent is forgotten. Its queue: {fate}."


def test_the_last_copy_of_some_data_is_forgotten_only_by_force() -> None:
    scene = office(silent=UNRESPONSIVE)
    scene.ring.losses["silent"] = "It has the last copy."
    result = scene.actions.forget(WHO, "silent", False, QueueAction.REROUTE)
    assert (result.outcome, scene.ring.changes) == (ActionOutcome.CONFLICT, [])
    assert result.message.startswith("It has the last copy.")
    assert scene.actions.forget(WHO, "silent", True, QueueAction.REROUTE).outcome is ActionOutcome.DONE


def test_uploads_get_a_longer_timeout_than_queries() -> None:
    scene = office()
    scene.actions.flush(WHO, "a", wait=True)
    scene.actions.flush(WHO, "a", wait=False)
    scene.actions.shutdown(WHO, "a")
    scene.actions.shutdown_preparation("a")
    assert scene.ingesters.commands == [
        ("a", IngesterCommand.FLUSH_AND_WAIT, 60.0),
        ("a", IngesterCommand.FLUSH, 1.0),
        ("a", IngesterCommand.SHUTDOWN, 60.0),
        ("a", IngesterCommand.GET_PREPARED, 1.0),
    ]


@pytest.mark.parametrize(
    ("unregister", "order"),
    [
        (True, IngesterCommand.UNREGISTER),
        (False, IngesterCommand.KEEP_REGISTERED),
        (None, IngesterCommand.UNREGISTER_AS_CONFIGURED),
    ],
)
def test_unregistering_is_switched_on_off_and_back(unregister: bool | None, order: IngesterCommand) -> None:
    scene = office()
    scene.actions.set_unregister_on_shutdown(WHO, "a", unregister)
    assert scene.ingesters.commands[0][1] is order


def test_ingester_that_left_the_ring_takes_commands_while_its_process_is_alive() -> None:
    scene = office()
    scene.ingesters.heard.add("left")
    assert scene.actions.shutdown(WHO, "left").is_good


def test_an_ingester_that_does_not_respond_is_in_the_audit_log() -> None:
    scene = office()
    scene.ingesters.answer = ActionResult(ActionOutcome.NO_ANSWER, "a did not respond within 1 s")
    assert scene.actions.prepare_shutdown(WHO, "a").outcome is ActionOutcome.NO_ANSWER
    assert scene.audit.lines[0][3:] == ("no answer", "a did not respond within 1 s")


def test_status_request_is_not_an_action() -> None:
    scene = office()
    scene.actions.read_only("a")
    scene.actions.shutdown_preparation("a")
    scene.actions.unregister_on_shutdown("a")
    assert scene.audit.lines == []
