"""The rules by which a change that was seen is not reported.

A detector finds a change, and then yields the rules that apply to it, the cheapest first. The first one suppresses the
change, and its sentence is shown to the user who asks why there was no message.
"""

from collections import Counter
from collections.abc import Collection, Iterable
from enum import Enum, unique
from typing import Final

import msgspec
from msgspec.structs import replace

from phlareweb.common.time_units import MS_PER_DAY, MS_PER_MINUTE

#: How long a suppressed change is listed after it was last seen.
SUPPRESSED_RETENTION_MS: Final = MS_PER_DAY
#: Per check. Its stored row is read at every tick.
_MAX_PER_SERVICE: Final = 10
_MAX_CHANGES: Final = 200
#: After a longer pause, a change of the same subject is a new one.
_MAX_PAUSE_MS: Final = 5 * MS_PER_MINUTE


@unique
class SuppressionRule(Enum):
    """Each value is the reason, as a sentence for users."""

    BURST = "It had not lasted long enough to tell it from a deploy, a failover or a pause."
    UPLOADS_LOST = "This server may have rejected or missed uploads, so missing reports prove nothing."
    UPLOADS_DELAYED = "The service's uploads were late or rejected, so its silence proves nothing."

    # Have successes been lost?
    SUCCESSES_CONTINUE = "About as many calls succeeded as before, so the rest is extra load, such as a crawler."
    LULL = "The successes did not fall clearly more than the service's related calls."
    NOT_SIGNIFICANT = "The fall in successes is within the random variation of this work."
    SMALL_FALL = "Too small a part of the successes was lost to tell it from a lull."
    GRADUAL_FALL = "The calls declined gradually, as when clients leave."
    USUAL_WAIT = "The workers have let tasks wait about this long before."
    FEW_ATTEMPTS = "The server was tried in fewer than three minutes."
    UNEXPLAINED_LOSS = "Too few new errors or waiting tasks have taken the place of the lost successes."
    ERROR_FLOOD = "There are far more new errors than lost successes, as when a crawler arrives during a lull."

    # Is there a harmless explanation?
    GONE = "Status 410 says that the route was removed on purpose."
    ERRORS_OF_ONE_ROUTE = "Nearly all errors belong to one route, which is judged on its own."
    WORKERS_BUSY = "The workers were busy, so this is a backlog, which is judged by the time in the queue."
    OTHER_CONSUMER = "This service still runs its part of the tasks. Another consumer of that queue does not."
    WARM_UP = "The processes had only just started."
    ONE_LONG_TASK = "The only worker ran one long task, which does not show that others wait."
    RESUMING = "The calls had begun to return."
    NOT_RUNNING = "The service was not running, as after a shutdown."
    FEW_MISSING_CALLS = "So few calls were missing that it may be an ordinary pause."
    ALREADY_REPORTED = "Another finding about this service began at the same time, and covers it."
    AFTERMATH = "It began during other trouble of this service, which has ended."
    QUIET_WORK = "This work has too few calls per minute to notice anything but a sudden stop of the whole service."
    HANDLER_NOT_STOPPED = "A single route or task is reported only if it stops suddenly and completely."
    SENDERS_ENDED = "The programs that sent these calls have ended or send less, as at the end of a batch."
    DEPLOYED = "It began with a deploy, which may have retired this work on purpose."
    FEWER_PROGRAMS = "Fewer programs were profiled than before, so the calls may go to others."

    # What happened on earlier days?
    HISTORY_UNREAD = "The earlier days, which tell a night from an outage, could not be read."
    FIRST_DAY = "There is no earlier day to compare with."
    RECURRING = "The same happened at about this time on earlier days."
    USUALLY_QUIET = "This work is usually quiet at this time."
    END_OF_SPIKE = "The rate had been unusually high, and has returned to its usual level."
    ORDINARY_SWING = "The rate of this work often changes by this much."
    BATCH = "This work runs in batches, which may begin and end at any time."
    WAS_AS_LOW = "The rate has recently been this low."
    FREQUENT_FALLS = "The rate falls like this several times per day."

    # A finding is listed, but its incident sends no message.
    MUTED = "Its profiles have the label phlare_notify=never."
    SILENCED = "A silence matches its incident."
    NOT_PERSISTENT = "It was too short or too mild for a message, and had not occurred three times."
    AWAITING_DEATHS = "The message waits for half a minute, in case other services have died too."
    AWAITING_CAUSE = "The message waits for up to two minutes, until the cause is known."


def first_rule(rules: Iterable[SuppressionRule]) -> SuppressionRule | None:
    """Return the rule that suppresses a change, or None if none applies. The later rules are not evaluated."""
    return next(iter(rules), None)


class SuppressedChange(msgspec.Struct, frozen=True, omit_defaults=True, kw_only=True):
    """A change that a check has seen and not reported. Times are Unix milliseconds."""

    service: str
    subject: str  #: that its finding would have
    text: str  #: untrusted plain text
    rules: tuple[str, ...]  #: the names of those that have suppressed it, one after another
    since_ms: int
    last_ms: int = 0  #: when it was last seen; set by :func:`merge_suppressed`

    def is_current(self, now_ms: int) -> bool:
        """Return whether it was seen in the last minutes."""
        return now_ms - self.last_ms <= _MAX_PAUSE_MS


def merge_suppressed(
    stored: Iterable[SuppressedChange], seen: Iterable[SuppressedChange], reported: Collection[str], now_ms: int
) -> tuple[SuppressedChange, ...]:
    """Return the changes to store after a run, the latest first. ``reported`` has the subjects of its findings."""
    current = {change.subject: replace(change, last_ms=now_ms) for change in seen}
    past = []
    for change in stored:
        if change.is_current(now_ms) and change.subject in reported:
            continue
        if change.is_current(now_ms) and change.subject in current:
            later = current[change.subject]
            earlier_rules = [name for name in change.rules if name != SuppressionRule.BURST.name]  # all begin so
            current[change.subject] = replace(later, rules=tuple(dict.fromkeys((*earlier_rules, *later.rules))))
        elif now_ms - change.last_ms < SUPPRESSED_RETENTION_MS:
            past.append(change)
    merged, per_service = [], Counter[str]()
    for change in (*current.values(), *past):
        per_service[change.service] += 1
        if per_service[change.service] <= _MAX_PER_SERVICE:
            merged.append(change)
    return tuple(merged[:_MAX_CHANGES])
