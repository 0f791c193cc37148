"""Tells receivers again of alerts that fire, whatever holds up the evaluation of their rules.

Alertmanager takes an alert for resolved of which it has not heard for minutes, as long as a busy evaluation may take.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final, Protocol

import structlog
from msgspec.structs import replace

from ingest.rules.evaluation import RetryLaterError, States
from ingest.rules.notifier import AlertOrigin, Notifier, PendingNotifications
from ingest.rules.worker import StoredRuleGroup

log = structlog.get_logger(__name__)

#: Time between two looks at the alerts that fire.
LOOK_SECONDS: Final = 30.0
#: Seconds after each of the first looks: an Alertmanager that starts with the server may not listen yet.
START_PAUSES: Final = (2.0, 3.0, 5.0, 10.0)


class FiringRecords(Protocol):
    """Storage of groups. Everything raises RetryLaterError while it is away."""

    def firing(self) -> Sequence[StoredRuleGroup]:
        """Return the groups with alerts that fire, with the time."""

    def is_unchanged(self, kept: StoredRuleGroup) -> bool:
        """Return whether the states of a group's rules are as they were."""


def repeat(
    records: FiringRecords,
    messengers: Sequence[Notifier],
    about: Callable[[str, int], AlertOrigin],
    is_start: bool = False,
) -> None:
    """Have those receivers that forget alerts told of what fires and of which they have not heard lately.

    At a start they are told of all that fires: they may have been started anew as well.
    """
    wanting = [one for one in messengers if one.receiver.again_ms is not None]
    if not wanting:
        return
    try:
        for kept in records.firing():
            states = _untold(kept.states()) if is_start else kept.states()
            news = PendingNotifications(
                about(kept.tenant, kept.group.every_ms), states, kept.now_ms, _DiscardingStore(records, kept)
            )
            for messenger in wanting:
                # A number of its own: what an evaluation says is not replaced by what was said before.
                messenger.take(-kept.id, news)
    except RetryLaterError as error:
        log.warning("alerts_not_repeated", problem=str(error))


def _untold(states: States) -> States:
    return {
        key: replace(state, alerts=tuple(replace(alert, told={}) for alert in state.alerts))
        for key, state in states.items()
    }


@dataclass(frozen=True, slots=True)
class _DiscardingStore:
    """Keeps nothing: the next evaluation tells of the same alerts anew, which does no harm."""

    records: FiringRecords
    kept: StoredRuleGroup

    def is_latest(self) -> bool:
        try:
            return self.records.is_unchanged(self.kept)
        except RetryLaterError:
            return True

    def keep(self, states: States) -> None:
        """Leave the records to whoever evaluates the group."""

    def try_again(self) -> None:
        """Wait for the next look."""
