"""A flush is complete when enough ingesters have uploaded, however long that took."""

from types import SimpleNamespace

import pytest

from ingest.application import backup
from ingest.application import ring as ring_actions
from ingest.application.ring import COMMAND_TIMEOUT_SECONDS, FLUSH_SECONDS
from ingest.maintenance.backup.errors import BackupError
from ingest.operations.types import ActionOutcome, ActionResult, Actor
from ring.core.hashring import Snapshot
from ring.core.roster import NO_ROSTER, Roster
from tests.support.ring.rings import NOW_MS, TIMEOUT_MS, instance, snapshot
from tests.support.singletons import override


class SlowRing:
    """Three ingesters, each of whose flushes takes longer than the heartbeat timeout."""

    def __init__(self, states: str, failing: str) -> None:
        self.snapshot = snapshot(
            [instance(name, [ord(name)], state) for name, state in zip("abc", states, strict=True)]
        )
        self._failing, self._now_ms = failing, NOW_MS

    def wait_until_ready(self, seconds: float) -> None:
        pass

    def membership(self) -> tuple[Snapshot, Roster]:
        return self.snapshot, NO_ROSTER

    def now_ms(self) -> int:
        return self._now_ms

    def flush(self, actor: Actor, name: str, wait: bool) -> ActionResult:
        self._now_ms = NOW_MS + 10 * TIMEOUT_MS
        return (
            ActionResult(ActionOutcome.FAILED, f"{name} failed.")
            if name in self._failing
            else ActionResult(ActionOutcome.DONE, "done")
        )


def flush_for_a_backup(monkeypatch: pytest.MonkeyPatch, states: str, failing: str) -> None:
    ring = SlowRing(states, failing)
    monkeypatch.setattr(ring_actions, "_ring_actions", lambda seconds: SimpleNamespace(flush=ring.flush))
    with override(ring=ring):
        backup.flush_running(Actor("operator", "manage.py"))


@pytest.mark.parametrize(
    ("states", "failing", "why"),
    [("AAA", "", ""), ("AAA", "a", ""), ("AAA", "ab", "a failed. b failed."), ("ASS", "", "ingesters are unhealthy")],
)
def test_a_backup_continues_after_a_long_flush_or_reports_why_not(
    monkeypatch: pytest.MonkeyPatch, states: str, failing: str, why: str
) -> None:
    failure = ""
    try:
        flush_for_a_backup(monkeypatch, states, failing)
    except BackupError as error:
        failure = str(error)
    assert why in failure
    assert bool(failure) == bool(why)


def test_a_backup_waits_only_briefly_for_an_ingester_without_a_heartbeat(monkeypatch: pytest.MonkeyPatch) -> None:
    ring, timeouts = SlowRing("ASA", failing="b"), {}

    def actions_with(timeout_seconds: float) -> SimpleNamespace:
        def flush(actor: Actor, name: str, wait: bool) -> ActionResult:
            timeouts[name] = timeout_seconds
            return ring.flush(actor, name, wait)

        return SimpleNamespace(flush=flush)

    monkeypatch.setattr(ring_actions, "_ring_actions", actions_with)
    with override(ring=ring):
        backup.flush_running(Actor("operator", "manage.py"))
    assert timeouts == {"a": FLUSH_SECONDS, "b": COMMAND_TIMEOUT_SECONDS, "c": FLUSH_SECONDS}
