"""The rules by which a change that was seen is not reported.

A detector finds a change, and then yields the rules that apply to it, the cheapest first. The first one suppresses the
change, and its sentence is shown to the user who asks why there was no message.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import Enum, unique


@unique
class SuppressionRule(Enum):
    """Each value is the reason, as a sentence for users."""

    BURST = "It had not lasted longer than a deploy or a failover may take."
    UPLOADS_DELAYED = "The service's uploads were late or rejected, so its silence proves nothing."

    # Have successes been lost?
    SUCCESSES_CONTINUE = "About as many calls succeeded as before, so the rest is extra load, such as a crawler."
    LULL = "The successes did not fall clearly more than the service's related calls."
    EARLIER_DECLINE = "Most of the decline had happened before this change began."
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
    RESUMING = "The calls had begun to return."
    NOT_RUNNING = "The service was not running, as after a shutdown."
    FEW_MISSING_CALLS = "So few calls were missing that it may be an ordinary pause."
    ALREADY_REPORTED = "Another finding about this service began at the same time, and covers it."
    AFTERMATH = "It began during other trouble of this service, which has ended."
    QUIET_WORK = "This work has too few calls per minute to notice anything but a sudden stop of the whole service."
    HANDLER_NOT_STOPPED = "A single route or task is reported only if it stops suddenly and completely."
    DAILY_CYCLE = "After half an hour, a lower rate cannot be told from the daily cycle."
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
    NOT_PERSISTENT = "It was too short or too mild for a message, and had not occurred three times."
    AWAITING_DEATHS = "The message waits for half a minute, in case other services have died too."
    AWAITING_CAUSE = "The message waits for up to two minutes, until the cause is known."


def first_rule(rules: Iterable[SuppressionRule]) -> SuppressionRule | None:
    """Return the rule that suppresses a change, or None if none applies. The later rules are not evaluated."""
    return next(iter(rules), None)
