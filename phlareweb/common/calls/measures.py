"""The table of what is measured per call. Readers, verdicts, JSON documents and pages are derived from it."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum, StrEnum, auto
from typing import Final

from phlareweb.common.profiles import call_types
from phlareweb.common.profiles.profile_type import ProfileType


class Measure(StrEnum):
    """What is measured per call, in the order in which changes are described."""

    FAILURES = "failures"
    CPU = "cpu"
    QUERIES = "queries"
    OUTGOING_CALLS = "outgoing_calls"
    DURATION = "duration"
    SQL_TIME = "sql_time"
    OUTGOING_TIME = "outgoing_time"
    QUEUE_TIME = "queue_time"
    FIRST_BYTE_TIME = "first_byte_time"


class MeasureKind(Enum):
    """Selects a measure's significance test and format. The earlier a kind, the more specific its causes are."""

    OUTCOME = auto()  #: a number of calls that ended in some way; its mean is a fraction
    COUNT = auto()  #: an exact number of operations, which does not depend on the machine
    WAIT = auto()  #: an exactly timed part of the duration
    DURATION = auto()
    CPU = auto()
    DELAY = auto()  #: a time until a call or its stream begins, which has no stacks of its own


@dataclass(frozen=True, slots=True, kw_only=True)
class MeasureInfo:
    """One row of :data:`MEASURE_TABLE`."""

    kind: MeasureKind
    profile_type: ProfileType
    title: str  #: of the mean, on pages
    figure: str  #: the name of the mean in templates
    json_name: str  #: the field with the mean
    change_json_name: str  #: the field that says whether the mean changed
    #: A predicate with the ``{mean}``. ``{calls}`` names the calls; ``{s}`` and ``{ies}`` are plural endings.
    phrase: str
    suffix: str  #: follows a difference, as in "+2 queries"
    #: Counts the calls for which the measure is known. None: all calls of a profiler that times calls.
    base_type: ProfileType | None = None
    #: Has the samples that ``profile_type`` got while their call was running, again at the end of that call.
    backlog_type: ProfileType | None = None
    counted_by: Measure | None = None  #: for a wait, the number of its operations
    is_nullable: bool = True  #: False if the JSON of a comparison has 0 for an unknown mean
    #: Whether a profiler may not measure it. It is then unknown, and not 0, for a release that has none of it.
    is_optional: bool = False


MEASURE_TABLE: Final = {
    Measure.FAILURES: MeasureInfo(
        kind=MeasureKind.OUTCOME,
        profile_type=call_types.FAILURES,
        base_type=call_types.BUCKET_CALLS,
        title="Failed",
        figure="failed",
        json_name="failure_rate",
        change_json_name="failure_change",
        phrase="fails in {mean} of {calls}",
        suffix=" failed",
    ),
    Measure.CPU: MeasureInfo(
        kind=MeasureKind.CPU,
        profile_type=call_types.CPU_TIME,
        backlog_type=call_types.BACKLOG_CPU,
        title="CPU time per call",
        figure="cpu",
        json_name="cpu_ns",
        change_json_name="cpu_change",
        phrase="takes {mean} of CPU",
        suffix=" CPU",
        is_nullable=False,
    ),
    Measure.QUERIES: MeasureInfo(
        kind=MeasureKind.COUNT,
        profile_type=call_types.QUERIES,
        backlog_type=call_types.BACKLOG_QUERIES,
        title="Queries per call",
        figure="queries",
        json_name="queries",
        change_json_name="query_change",
        phrase="runs {mean} quer{ies}",
        suffix=" queries",
        is_nullable=False,
    ),
    Measure.OUTGOING_CALLS: MeasureInfo(
        kind=MeasureKind.COUNT,
        profile_type=call_types.OUTGOING_CALLS,
        backlog_type=call_types.BACKLOG_REQUESTS,
        title="Outgoing calls",
        figure="outgoing",
        json_name="outgoing_calls",
        change_json_name="outgoing_call_change",
        phrase="makes {mean} outgoing call{s}",
        suffix=" outgoing",
        is_optional=True,
    ),
    Measure.DURATION: MeasureInfo(
        kind=MeasureKind.DURATION,
        profile_type=call_types.CALL_DURATION,
        title="Mean duration",
        figure="mean",
        json_name="duration_ns",
        change_json_name="duration_change",
        phrase="lasts {mean}",
        suffix="",
    ),
    Measure.SQL_TIME: MeasureInfo(
        kind=MeasureKind.WAIT,
        profile_type=call_types.QUERY_DURATION,
        backlog_type=call_types.BACKLOG_SQL,
        counted_by=Measure.QUERIES,
        title="SQL time per call",
        figure="sql",
        json_name="sql_ns",
        change_json_name="sql_time_change",
        phrase="spends {mean} in SQL",
        suffix=" SQL",
        is_nullable=False,
    ),
    Measure.OUTGOING_TIME: MeasureInfo(
        kind=MeasureKind.WAIT,
        profile_type=call_types.OUTGOING_DURATION,
        backlog_type=call_types.BACKLOG_OUTGOING,
        counted_by=Measure.OUTGOING_CALLS,
        title="Time in outgoing calls",
        figure="outgoing_time",
        json_name="outgoing_ns",
        change_json_name="outgoing_time_change",
        phrase="spends {mean} in outgoing calls",
        suffix=" in outgoing calls",
        is_optional=True,
    ),
    Measure.QUEUE_TIME: MeasureInfo(
        kind=MeasureKind.DELAY,
        profile_type=call_types.QUEUE_TIME,
        base_type=call_types.QUEUED_CALLS,
        title="Time in the queue",
        figure="queue",
        json_name="queue_ns",
        change_json_name="queue_time_change",
        phrase="waits {mean} in its queue",
        suffix=" in the queue",
    ),
    Measure.FIRST_BYTE_TIME: MeasureInfo(
        kind=MeasureKind.DELAY,
        profile_type=call_types.FIRST_BYTE_TIME,
        base_type=call_types.STARTED_STREAMS,
        title="Time to first byte",
        figure="first_byte",
        json_name="first_byte_ns",
        change_json_name="first_byte_time_change",
        phrase="sends its first bytes after {mean}",
        suffix=" to first byte",
    ),
}


def measures_of(*kinds: MeasureKind) -> tuple[Measure, ...]:
    """Return the measures of some kinds, in the order of ``kinds``."""
    return tuple(measure for kind in kinds for measure, info in MEASURE_TABLE.items() if info.kind is kind)
