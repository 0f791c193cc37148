"""The table of checks. CONTRIBUTING.md has the recipe for a new one.

Each check has its own test for "it also happened on earlier days". They read different data, and a miss costs
differently: one earlier night excuses a busy queue, but yesterday's slowdown must not excuse today's.
"""

from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, Final

from ingest.alerting.rules.alerts import NEVER_NOTIFY
from ingest.insights.findings.deaths import check_deaths
from ingest.insights.findings.down import check_down
from ingest.insights.findings.findings import Sparkline
from ingest.insights.findings.memory import check_memory
from ingest.insights.findings.memory_limit import check_memory_limit
from ingest.insights.findings.release_check import Assessments, check_releases
from ingest.insights.findings.rises import Rises, check_rises
from ingest.insights.findings.saturation import check_saturation
from ingest.insights.findings.scope import CheckResult, CheckScope, ServiceInventory
from ingest.insights.findings.shortfalls.check import JobsState, check_jobs, check_shortfalls
from ingest.insights.findings.shortfalls.tracking import ShortfallState
from ingest.insights.findings.stalls import check_stalls
from ingest.insights.findings.stuck_calls import check_stuck_calls
from ingest.insights.findings.thresholds import LAST_RELEASE_MINUTES
from ingest.insights.findings.usage import check_usage
from ingest.profiles.labels.labels import LABEL_PROFILE_TYPE, LABEL_SERVICE_NAME, label_value
from ingest.querier.types import Selection, whole
from phlareweb.common.profiles.call_types import CALL_DURATION, CALLS, STALLS
from phlareweb.common.profiles.process_state import CGROUP_LIMIT, DEATHS, RESIDENT, RUNNING_CALLS, RUNS
from phlareweb.common.time_units import MS_PER_MINUTE

Inventories = dict[str, ServiceInventory]


class Lane(StrEnum):
    """The checks of one lane take turns. They never wait for those of another."""

    TICK = "tick"  #: at every tick; a few short queries per tenant, which do not yield to users' queries
    MINUTE = "minute"  #: the other checks that can cause a message
    BACKGROUND = "background"  #: costs; once per hour while a tenant pushes nothing


@dataclass(frozen=True, slots=True)
class Check:
    """One check. If ``run`` raises, its last result stays."""

    name: str  #: identifies its stored rows
    lane: Lane
    run: Callable[[CheckScope, CheckResult[Any]], CheckResult[Any]]
    #: Whether a service can have its findings. Without this, it always runs, on all series of the tenant.
    needs: Callable[[ServiceInventory], object] | None = None
    is_per_service: bool = True  #: otherwise, one run covers all services
    separates_staging: bool = True
    longest_pause_minutes: int = 0  #: if it is expensive, it runs less often, but at least this often
    state_type: Any = None  #: for msgspec
    follows: Check | None = None  #: a check whose state it needs
    finds: str = ""  #: for users; empty if it only prepares data


def _list_services(scope: CheckScope, _last: CheckResult[Inventories]) -> CheckResult[Inventories]:
    recent = Selection((scope.tenant,), (), None, scope.now_ms - LAST_RELEASE_MINUTES * MS_PER_MINUTE, scope.now_ms)
    label, services = scope.sources.release_label, defaultdict[str, ServiceInventory](ServiceInventory)
    names = tuple(filter(None, (LABEL_SERVICE_NAME, LABEL_PROFILE_TYPE, NEVER_NOTIFY[0], label)))
    for labels in whole(scope.sources.querier.series(recent, names)):
        sent = services[label_value(labels, LABEL_SERVICE_NAME)]
        sent.type_ids.add(label_value(labels, LABEL_PROFILE_TYPE))
        sent.releases.update({label_value(labels, label)} - {""})
        sent.muted.add(NEVER_NOTIFY in labels)
    return CheckResult(state=dict(services))


def _draw_alerts(scope: CheckScope, _last: object) -> CheckResult[dict[str, Sparkline]]:
    return CheckResult(state=scope.sources.alert_charts())


def _has_process_state(sent: ServiceInventory) -> bool:
    return sent.has(RESIDENT, RUNNING_CALLS, DEATHS)


def _has_calls(sent: ServiceInventory) -> bool:
    return sent.has(CALLS)


#: In the order in which they run.
CHECKS: Final = (
    SERVICES := Check("services", Lane.MINUTE, _list_services, state_type=Inventories),
    Check("deaths", Lane.TICK, check_deaths, _has_process_state, is_per_service=False, finds="processes that died"),
    Check("down", Lane.TICK, check_down, _has_process_state, is_per_service=False, finds="outages and crash loops"),
    Check(
        "saturation",
        Lane.TICK,
        check_saturation,
        _has_process_state,
        is_per_service=False,
        finds="workers that are all busy",
    ),
    Check("stuck", Lane.TICK, check_stuck_calls, _has_process_state, is_per_service=False, finds="stuck calls"),
    Check(
        "limits",
        Lane.MINUTE,
        check_memory_limit,
        lambda sent: sent.has(CGROUP_LIMIT),
        longest_pause_minutes=2,
        finds="memory near its limit",
    ),
    Check(
        "stalls",
        Lane.MINUTE,
        check_stalls,
        lambda sent: sent.has(STALLS),
        longest_pause_minutes=1,
        finds="blocked event loops",
    ),
    RISES := Check(
        "rises",
        Lane.MINUTE,
        check_rises,
        lambda sent: sent.has(CALL_DURATION, RUNS),
        state_type=Rises,
        finds="slow, failing and queued calls",
    ),
    Check(
        "shortfalls",
        Lane.MINUTE,
        check_shortfalls,
        _has_calls,
        is_per_service=False,
        state_type=ShortfallState,
        finds="missing work",
    ),
    Check(
        "jobs", Lane.MINUTE, check_jobs, _has_calls, is_per_service=False, state_type=JobsState, finds="overdue jobs"
    ),
    RELEASES := Check(
        "releases",
        Lane.BACKGROUND,
        check_releases,
        lambda sent: len(sent.releases) > 1,
        separates_staging=False,
        longest_pause_minutes=2,
        state_type=Assessments,
        finds="slower releases",
        follows=RISES,  # a release is not blamed for a rise that began later
    ),
    Check(
        "memory",
        Lane.BACKGROUND,
        check_memory,
        lambda sent: sent.memory,
        separates_staging=False,
        longest_pause_minutes=20,
        finds="memory leaks",
    ),
    Check(
        "usage", Lane.BACKGROUND, check_usage, longest_pause_minutes=20, finds="unusual CPU usage and silent senders"
    ),
    CHARTS := Check("charts", Lane.BACKGROUND, _draw_alerts, state_type=dict[str, Sparkline]),
)
