"""Supported events, with their fields, profiles and constant pools.

Event and field names come from the JDK (``metadata.xml``) and async-profiler. Profile types and units match those of
Pyroscope's Java agent and server.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum, IntEnum, auto

from ingest.profiles.formats.jfr import chunk_kernels as chunk
from ingest.profiles.formats.jfr.layouts import Slot, SlotKind
from ingest.profiles.stacks.columns import SampleType

#: The event field that references the stack trace.
STACK_FIELD = "stackTrace"


class Pool(IntEnum):
    """The JFR constant pools that are read. The enum values identify a constant's pool in the kernels' tables."""

    STACK = chunk.STACK_KIND
    METHOD = 2
    CLASS = 3
    SYMBOL = 4
    STATE = 5
    STRING = 6
    THREAD = 7


#: By class name: the pool, and the slot of each field.
POOLS: Mapping[str, tuple[Pool, Mapping[str, Slot]]] = {
    "jdk.types.StackTrace": (
        Pool.STACK,
        {
            "frames": Slot(0, SlotKind.ROWS),
            "frames.method": Slot(chunk.FIRST, SlotKind.REFERENCE),
            "frames.lineNumber": Slot(chunk.SECOND, SlotKind.NUMBER),
        },
    ),
    "jdk.types.Method": (
        Pool.METHOD,
        {"type": Slot(chunk.FIRST, SlotKind.REFERENCE), "name": Slot(chunk.SECOND, SlotKind.REFERENCE)},
    ),
    "java.lang.Class": (Pool.CLASS, {"name": Slot(chunk.FIRST, SlotKind.REFERENCE)}),
    "jdk.types.Symbol": (Pool.SYMBOL, {"string": Slot(chunk.FIRST, SlotKind.TEXT)}),
    "jdk.types.ThreadState": (Pool.STATE, {"name": Slot(chunk.FIRST, SlotKind.TEXT)}),
    "java.lang.String": (Pool.STRING, {"": Slot(chunk.FIRST, SlotKind.TEXT)}),
}


class ThreadState(IntEnum):
    """State of a sample's thread."""

    UNKNOWN = 0  #: the state is not in its pool
    RUNNABLE = 1
    SLEEPING = 2
    OTHER = 3


STATES = {"STATE_RUNNABLE": ThreadState.RUNNABLE, "STATE_SLEEPING": ThreadState.SLEEPING}


class EventCondition(Enum):
    """The condition under which an event contributes to a profile."""

    ALWAYS = auto()
    #: The thread state is known and not sleeping, and the recording has no better source of CPU time.
    AWAKE = auto()
    ALONE = auto()  #: the recording has no better source of CPU time
    OF_WALL = auto()  #: the sample measures wall time
    RUNNABLE_IN_WALL_MODE = auto()  #: the thread is runnable, and the profiler takes only wall-time samples


@dataclass(frozen=True, slots=True)
class ProfileKind:
    """One of the profiles that a recording is converted to."""

    name: str  #: ``__name__``
    #: if there are two types, the first counts events and the second sums their values
    sample_types: tuple[SampleType, ...]
    period_type: SampleType
    is_time: bool = False  #: sample counts are converted to nanoseconds using the sample rate


_NANOSECONDS, _COUNT, _BYTES = "nanoseconds", "count", "bytes"


def _sizes(prefix: str, period_type: SampleType) -> ProfileKind:
    types = SampleType(f"{prefix}_objects", _COUNT), SampleType(f"{prefix}_bytes", _BYTES)
    return ProfileKind("memory", types, period_type)


def _objects(prefix: str) -> ProfileKind:
    """Return a memory ``ProfileKind`` with the sample types ``<prefix>_objects`` and ``<prefix>_space``.

    Agents for other languages use the same names.
    """
    types = SampleType(f"{prefix}_objects", _COUNT), SampleType(f"{prefix}_space", _BYTES)
    return ProfileKind("memory", types, SampleType("space", _BYTES))


def _waits(name: str) -> ProfileKind:
    types = SampleType("contentions", _COUNT), SampleType("delay", _NANOSECONDS)
    return ProfileKind(name, types, SampleType(name, _COUNT))


def _time(name: str, kind: str) -> ProfileKind:
    return ProfileKind(name, (SampleType(kind, _NANOSECONDS),), SampleType(kind, _NANOSECONDS), is_time=True)


_SPACE = SampleType("space", _BYTES)
CPU = _time("process_cpu", "cpu")
WALL = _time("wall", "wall")
IN_NEW_TLAB = _sizes("alloc_in_new_tlab", _SPACE)
OUTSIDE_TLAB = _sizes("alloc_outside_tlab", _SPACE)
ALLOC_SAMPLE = _sizes("alloc_sample", _SPACE)
MALLOC = _sizes("malloc", SampleType("", ""))
MUTEX = _waits("mutex")
BLOCK = _waits("block")
EXCEPTIONS = ProfileKind("exceptions", (SampleType("exceptions", _COUNT),), SampleType("", ""))
ALLOCATED = _objects("alloc")
IN_USE = _objects("inuse")
LIVE = ProfileKind("memory", (SampleType("live", _COUNT),), SampleType("objects", _COUNT))


@dataclass(frozen=True, slots=True)
class EventType:
    """A JFR event class and the profiles that it contributes to."""

    name: str
    feeds: tuple[tuple[ProfileKind, EventCondition], ...]
    value_field: str = ""  #: if empty, the value is 1
    is_ticks: bool = False  #: the value is in clock ticks, and is converted to nanoseconds
    has_labels: bool = False  #: it may carry a context, a span and a trace
    weight_field: str = ""  #: a float field with the number of real events that a recorded event represents

    @property
    def slots(self) -> dict[str, Slot]:
        """The slot (column of the output row) in which each event field is stored."""
        wanted = {STACK_FIELD: Slot(chunk.FIRST, SlotKind.REFERENCE), "state": Slot(chunk.THIRD, SlotKind.REFERENCE)}
        if self.value_field:
            wanted[self.value_field] = Slot(chunk.SECOND, SlotKind.NUMBER)
        if self.weight_field:
            wanted[self.weight_field] = Slot(chunk.THIRD, SlotKind.FLOAT)
        if self.has_labels:
            wanted |= _LABEL_SLOTS
        return wanted


_LABEL_SLOTS = {
    "contextId": Slot(chunk.CONTEXT, SlotKind.NUMBER),
    "spanId": Slot(chunk.SPAN, SlotKind.NUMBER),
    "spanName": Slot(chunk.SPAN_NAME, SlotKind.NUMBER),
    "traceIdHi": Slot(chunk.TRACE_HIGH, SlotKind.NUMBER),
    "traceIdLo": Slot(chunk.TRACE_LOW, SlotKind.NUMBER),
}

#: The class whose settings contain the sampling interval.
SAMPLE_NAME = "jdk.ExecutionSample"
WALL_SAMPLE_NAME = "profiler.WallClockSample"
CPU_TIME_SAMPLE_NAME = "jdk.CPUTimeSample"
#: The corresponding classes of Datadog's profiler. Each class has its own settings.
DATADOG_SAMPLE_NAME, DATADOG_WALL_SAMPLE_NAME = "datadog.ExecutionSample", "datadog.MethodSample"

EVENT_TYPES: tuple[EventType, ...] = (
    EventType(SAMPLE_NAME, ((CPU, EventCondition.AWAKE), (WALL, EventCondition.OF_WALL)), has_labels=True),
    EventType(
        WALL_SAMPLE_NAME,
        ((CPU, EventCondition.RUNNABLE_IN_WALL_MODE), (WALL, EventCondition.ALWAYS)),
        value_field="samples",
        has_labels=True,
    ),
    EventType("jdk.ObjectAllocationInNewTLAB", ((IN_NEW_TLAB, EventCondition.ALWAYS),), "tlabSize", has_labels=True),
    EventType(
        "jdk.ObjectAllocationOutsideTLAB", ((OUTSIDE_TLAB, EventCondition.ALWAYS),), "allocationSize", has_labels=True
    ),
    EventType("jdk.ObjectAllocationSample", ((ALLOC_SAMPLE, EventCondition.ALWAYS),), "weight"),
    EventType("jdk.JavaMonitorEnter", ((MUTEX, EventCondition.ALWAYS),), "duration", is_ticks=True, has_labels=True),
    EventType("jdk.ThreadPark", ((BLOCK, EventCondition.ALWAYS),), "duration", is_ticks=True),
    EventType("profiler.LiveObject", ((LIVE, EventCondition.ALWAYS),)),
    EventType("profiler.Malloc", ((MALLOC, EventCondition.ALWAYS),), "size"),
    EventType(CPU_TIME_SAMPLE_NAME, ((CPU, EventCondition.ALWAYS),), "samplingPeriod", is_ticks=True),
    EventType("profiler.NativeLock", ((MUTEX, EventCondition.ALWAYS),), "duration", is_ticks=True),
    EventType(DATADOG_SAMPLE_NAME, ((CPU, EventCondition.ALONE),), "weight", has_labels=True),
    EventType(DATADOG_WALL_SAMPLE_NAME, ((WALL, EventCondition.ALWAYS),), "weight", has_labels=True),
    EventType(
        "datadog.ObjectSample", ((ALLOCATED, EventCondition.ALWAYS),), "size", has_labels=True, weight_field="weight"
    ),
    EventType(
        "datadog.HeapLiveObject", ((IN_USE, EventCondition.ALWAYS),), "size", has_labels=True, weight_field="weight"
    ),
    EventType("datadog.ExceptionSample", ((EXCEPTIONS, EventCondition.ALWAYS),), has_labels=True),
)
SAMPLE, WALL_SAMPLE, CPU_TIME_SAMPLE, DATADOG_WALL_SAMPLE = (
    next(index for index, event_type in enumerate(EVENT_TYPES) if event_type.name == name)
    for name in (SAMPLE_NAME, WALL_SAMPLE_NAME, CPU_TIME_SAMPLE_NAME, DATADOG_WALL_SAMPLE_NAME)
)

#: The event types that flame charts show, and the event and thread fields that are read for them.
TIMED_SAMPLES = tuple(
    index for index, event_type in enumerate(EVENT_TYPES) if any(kind.is_time for kind, _ in event_type.feeds)
)
TIMED_SLOTS = {
    STACK_FIELD: Slot(chunk.FIRST, SlotKind.REFERENCE),
    "startTime": Slot(chunk.SECOND, SlotKind.NUMBER),
    "sampledThread": Slot(chunk.THIRD, SlotKind.REFERENCE),
    "eventThread": Slot(chunk.THIRD, SlotKind.REFERENCE),
}
TIMED_POOLS = {
    **POOLS,
    "java.lang.Thread": (
        Pool.THREAD,
        {"javaName": Slot(chunk.FIRST, SlotKind.TEXT), "osName": Slot(chunk.SECOND, SlotKind.TEXT)},
    ),
}

#: The event that carries the name and value of one profiler setting.
SETTING_NAME = "jdk.ActiveSetting"
SETTING_SLOTS = {
    "name": Slot(chunk.FIRST, SlotKind.TEXT),
    "value": Slot(chunk.SECOND, SlotKind.TEXT),
    "id": Slot(chunk.THIRD, SlotKind.NUMBER),  # id of the event class that the setting applies to
}
