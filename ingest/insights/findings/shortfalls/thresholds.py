"""When missing work is reported. Change these only together with the figures of ``make bench ARGS=shortfalls``."""

import math
from typing import Final

from ingest.insights.findings.thresholds import SUDDEN, RiseSize
from phlareweb.common.time_units import MS_PER_DAY, MS_PER_HOUR, MS_PER_MINUTE

#: The period that each check reads, and the part before a shortfall that gives the usual rate.
WINDOW_MINUTES: Final = 120
BASELINE_MINUTES: Final = 30
#: The minutes on each side of an onset that show whether a change came at once.
EDGE_MINUTES: Final = 5
#: A rate is evidence only once it has been observed for this long.
MIN_RATE_MINUTES: Final = 20
#: The smallest rise of the missing share of some work. It is well below a half, which few calls only estimate.
MIN_MISSING: Final = RiseSize(factor=1.3, added=0.25)
#: One minute may have all the evidence, as when a batch of tasks is sent. The duration is checked separately.
MISSING_PATTERN: Final = SUDDEN._replace(max_score=SUDDEN.min_evidence, min_score=-math.inf)
#: From this share on, the work has stopped, and from the second one most of it has.
STOPPED_SHARE: Final = 0.9
MOST_SHARE: Final = 0.4
#: What monitors and scanners leave of a rate. A night or the end of a spike usually leaves more.
TRICKLE_SHARE: Final = 0.03
#: A deploy or a failover interrupts work for up to three minutes. A rate alone needs longer.
BURST_MINUTES: Final = 3.3
STOPPED_RATE_MINUTES: Final = 5
RATE_MINUTES: Final = 12
#: A low rate is not known well, so pauses occur that would have been very unlikely. This many calls must be missing.
MIN_RATE_CALLS: Final = 30
#: The z-score that a fall of the successes needs: if errors have taken their place, if errors have merely begun at the
#: same time, and if there is no other evidence.
MIN_REPLACED_Z: Final = 2.2
MIN_COINCIDENT_Z: Final = 3.5
MIN_RATE_Z: Final = 4.5
#: The usual rate per minute from which a single route is missed, and from which a shortfall can be severe.
BUSY_RATE: Final = 8
#: Workers that spend more of their time in tasks have a backlog, which other checks judge.
BUSY_UTILIZATION: Final = 0.7
IDLE_UTILIZATION: Final = 0.2

#: Two estimates of one onset, or an onset and the deploy that caused it, are at most this far apart.
NEAR_MINUTES: Final = 10
#: A pause is usual if it began within this time of day on earlier days. Daylight saving time shifts it by an hour.
PAUSE_TOLERANCE_MINUTES: Final = 70
#: Without attempts or live processes for this long, a shortfall is no longer observed.
UNOBSERVED_MS: Final = 30 * MS_PER_MINUTE
#: After this time, the new state is the usual one, unless it is severe. A lower rate soon merges with the daily cycle.
MAX_SHORTFALL_MS: Final = 3 * MS_PER_DAY
MAX_LOWER_RATE_MS: Final = 3 * MS_PER_HOUR
