"""Resends firing alerts to receivers, independently of rule evaluation.

Alertmanager resolves an alert that has not been resent for a few minutes, and a slow evaluation can take that long.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final, Protocol

import structlog
from msgspec.structs import replace

from ingest.alerting.rules.evaluation import RetryLaterError, States
from ingest.alerting.rules.notifier import AlertOrigin, Notifier, PendingNotifications
from ingest.alerting.rules.worker import StoredRuleGroup

log = structlog.get_logger(__name__)

#: Interval between checks for firing alerts.
RESEND_CHECK_SECONDS: Final = 30.0
#: Shorter intervals for the first checks, because an Alertmanager that starts at the same time as the server may not be
#: listening yet.
START_PAUSES: Final = (2.0, 3.0, 5.0, 10.0)


class FiringRecords(Protocol):
    """Read access to the stored rule groups. All methods raise RetryLaterError if the store is unavailable."""

    def firing(self) -> Sequence[StoredRuleGroup]:
        """Return the groups that have firing alerts, with ``now_ms`` set to the current time."""

    def is_unchanged(self, kept: StoredRuleGroup) -> bool:
        """Return whether the group's stored state has not changed since it was read."""


def repeat(
    records: FiringRecords,
    notifiers: Sequence[Notifier],
    about: Callable[[str, int], AlertOrigin],
    is_start: bool = False,
) -> None:
    """Resend firing alerts whose resend interval has passed. Receivers without a resend interval are skipped.

    At startup, all firing alerts are resent, because the receivers may have restarted too.
    """
    wanting = [notifier for notifier in notifiers if notifier.receiver.again_ms is not None]
    if not wanting:
        return
    try:
        for stored in records.firing():
            states = _without_notifications(stored.states()) if is_start else stored.states()
            pending = PendingNotifications(
                about(stored.tenant, stored.group.every_ms), states, stored.now_ms, _DiscardingStore(records, stored)
            )
            for notifier in wanting:
                # Use a separate queue key, so that a resend never replaces the newer result of an evaluation.
                notifier.enqueue(-stored.id, pending)
    except RetryLaterError as error:
        log.warning("alerts_not_repeated", problem=str(error))


def _without_notifications(states: States) -> States:
    return {
        key: replace(state, alerts=tuple(replace(alert, told={}) for alert in state.alerts))
        for key, state in states.items()
    }


@dataclass(frozen=True, slots=True)
class _DiscardingStore:
    """A state store that saves nothing. The next evaluation may send the same alerts again, which is harmless."""

    records: FiringRecords
    kept: StoredRuleGroup

    def try_claim(self) -> bool:
        try:
            return self.records.is_unchanged(self.kept)
        except RetryLaterError:
            return True

    def record_sent(self, states: States) -> None:
        """Do nothing: only the worker that evaluates the group saves its state."""

    def try_again(self) -> None:
        """Do nothing: the next periodic check retries."""
