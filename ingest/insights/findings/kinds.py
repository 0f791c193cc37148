"""The kinds of findings and symptoms, with every table that must cover them."""

from enum import IntEnum, StrEnum
from typing import Final, NamedTuple


class FindingKind(StrEnum):
    """The kinds of finding, most severe first."""

    SERVER = "server"  #: the server is unhealthy
    ALERT = "alert"  #: an alert is firing
    DOWN = "down"  #: a service keeps crashing, or has stopped serving
    SATURATED = "saturated"  #: all workers of a pool are busy
    STUCK = "stuck"  #: calls run far longer than usual
    LIMIT = "limit"  #: a cgroup will soon reach its memory limit
    DEATH = "death"  #: a process crashed or was killed
    SHORTFALL = "shortfall"  #: less work succeeds than there is reason to expect
    RISE = "rise"  #: a route or task got slower, began to fail, or waits longer in its queue
    RELEASE = "release"  #: a release got slower, or fails more often
    MEMORY = "memory"  #: memory in use grows steadily
    STALL = "stall"  #: an event loop is blocked again and again
    LOAD = "load"  #: CPU usage is unusually high
    ROLLBACK = "rollback"  #: a service has returned to an earlier release
    REFUSED = "refused"  #: a sender's profiles are rejected
    SILENT = "silent"  #: a sender has stopped


#: The label shown for each kind of finding.
FINDING_LABELS: Final = {
    FindingKind.SERVER: "server",
    FindingKind.ALERT: "alert",
    FindingKind.DOWN: "crashing",
    FindingKind.SATURATED: "saturated",
    FindingKind.STUCK: "stuck",
    FindingKind.LIMIT: "limit",
    FindingKind.DEATH: "died",
    FindingKind.SHORTFALL: "missing",
    FindingKind.RELEASE: "slower",
    FindingKind.RISE: "slower",
    FindingKind.MEMORY: "memory",
    FindingKind.STALL: "stall",
    FindingKind.LOAD: "load",
    FindingKind.ROLLBACK: "rollback",
    FindingKind.REFUSED: "rejected",
    FindingKind.SILENT: "silent",
}


class SymptomKind(StrEnum):
    """The kinds of symptom. Within one handler, an earlier kind explains a later one."""

    DOWN = "down"
    SLOW = "slow"
    BLOCKED = "blocked"
    STUCK = "stuck"
    SATURATED = "saturated"
    LIMIT = "limit"
    DYING = "dying"
    FAILING = "failing"
    UNAVAILABLE = "unavailable"  #: the attempts at one server do not succeed
    REJECTING = "rejecting"
    DIVERTED = "diverted"  #: requests are redirected instead of served, or the reverse
    UNCONSUMED = "unconsumed"
    QUEUED = "queued"
    IDLE = "idle"  #: fewer calls than usual
    OVERDUE = "overdue"


class Harm(IntEnum):
    """How much users suffer. A message leads with the greatest harm, and a greater one causes a further message."""

    MILD = 1
    SEVERE = 2  #: calls succeed, but far too late
    BROKEN = 3  #: most calls of a route or task do not succeed
    DOWN = 4


class SymptomTraits(NamedTuple):
    """How incidents treat one kind of symptom."""

    present: str  #: what is said about the service while it lasts
    past: str
    label: str  #: of its row
    harm: Harm = Harm.SEVERE  #: if the symptom is severe
    is_of_processes: bool = False  #: all calls suffer; its handler is only the suspect
    is_shortfall: bool = False  #: it has no line, and may be intended


SYMPTOM_TRAITS: Final = {
    SymptomKind.DOWN: SymptomTraits("is down", "was down", "down", Harm.DOWN, is_of_processes=True),
    SymptomKind.SLOW: SymptomTraits("is slow", "was slow", "slower"),
    SymptomKind.BLOCKED: SymptomTraits(
        "has a blocked event loop", "had a blocked event loop", "stall", is_of_processes=True
    ),
    SymptomKind.STUCK: SymptomTraits("has stuck calls", "had stuck calls", "stuck"),
    SymptomKind.SATURATED: SymptomTraits("is saturated", "was saturated", "saturated", is_of_processes=True),
    SymptomKind.LIMIT: SymptomTraits("is running out of memory", "was running out of memory", "limit"),
    SymptomKind.DYING: SymptomTraits("is losing processes", "lost processes", "died", is_of_processes=True),
    SymptomKind.FAILING: SymptomTraits("is failing", "was failing", "failing", Harm.BROKEN),
    SymptomKind.QUEUED: SymptomTraits("has a backlog", "had a backlog", "queued"),
    **{
        kind: SymptomTraits(present, past, label, Harm.BROKEN, is_shortfall=True)
        for kind, present, past, label in (
            (SymptomKind.UNAVAILABLE, "gets errors from a server", "got errors from a server", "errors"),
            (SymptomKind.REJECTING, "is rejecting requests", "was rejecting requests", "rejecting"),
            (SymptomKind.DIVERTED, "responds with another status", "responded with another status", "status"),
            (SymptomKind.UNCONSUMED, "is not running its tasks", "was not running its tasks", "waiting"),
            (SymptomKind.IDLE, "gets less work than usual", "got less work than usual", "quiet"),
            (SymptomKind.OVERDUE, "has an overdue job", "had an overdue job", "overdue"),
        )
    },
}
