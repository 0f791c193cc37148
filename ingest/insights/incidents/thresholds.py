"""When symptoms belong together, and when an incident notifies."""

from typing import Final

from phlareweb.common.time_units import MS_PER_DAY, MS_PER_MINUTE

#: Trouble notifies once it has outlasted a burst, or has occurred this often.
RECURRING_EPISODES: Final = 3
#: The longest burst of trouble that is not measured in whole minutes, as rises are.
EXACT_BURST_MS: Final = 7 * MS_PER_MINUTE // 2
#: How long the opening message of mild trouble waits for its line, or for a finding in the service that it calls.
CULPRIT_WAIT_MS: Final = 2 * MS_PER_MINUTE
#: How long the message about dead processes waits for the checks to show what else died, and whether it is an outage.
DEATH_WAIT_MS: Final = 25_000
#: Services die together if their first or their latest deaths are at most this far apart.
TOGETHER_MS: Final = 2 * MS_PER_MINUTE
#: Two single deaths have a common cause only if they are this close, unless both processes ran out of memory.
SIMULTANEOUS_MS: Final = 30_000
#: The closing message follows this long after the last finding, so that a pause does not cause two more messages.
CLOSING_MS: Final = 7 * MS_PER_MINUTE
#: The same for recurring trouble, and without proof of a recovery.
#: An incident that has not notified can also reopen for this long.
RECURRENCE_MS: Final = 30 * MS_PER_MINUTE
#: A death counts as current for this long.
DEATH_MS: Final = 5 * MS_PER_MINUTE
#: The starts of symptoms with one cause differ by at most this much, because rare routes show it late.
ONSET_MS: Final = 10 * MS_PER_MINUTE
#: Timeouts hover around the limit of severity. Once a message has shown this many failures, crossing it is no news.
MANY_FAILURES: Final = 1 / 4
#: A callee explains a slower call if its own added time is at least this fraction of the call's.
MIN_EXPLAINED: Final = 0.25
#: A route occupies a pool or a queue's workers only if this many of its calls are running on average.
MIN_OCCUPANCY: Final = 0.5
#: If this many unrelated lines of one service slow down together, the cause is below them, such as the database.
SERVICE_WIDE_CAUSES: Final = 5
#: A route that waits for a pool also holds it if its time outside the wait is this many times its usual duration.
MIN_HOLD_FACTOR: Final = 2.0
#: Incidents are stored this long, unless their profiles expire earlier.
RETENTION_MS: Final = 400 * MS_PER_DAY
