"""Maps Datadog's sample types to the stored profile types.

The incoming names come from libdatadog (``sample_type.rs``), the Go runtime and V8. They are mapped to the types that
other agents send, so that pages and alerts find the profiles under the usual types. Types without an equivalent are
stored under their own name.
"""

from dataclasses import dataclass
from typing import Final

from ingest.profiles.stacks.columns import SampleType

_NONE: Final = SampleType("", "")
_COUNT, _TIME, _BYTES = "count", "nanoseconds", "bytes"


@dataclass(frozen=True, slots=True)
class Family:
    """A group of sample types that are stored as one profile."""

    name: str  #: ``__name__``
    period_type: SampleType = _NONE


CPU: Final = Family("process_cpu", SampleType("cpu", _TIME))
_WALL: Final = Family("wall", SampleType("wall", _TIME))
_MEMORY: Final = Family("memory", SampleType("space", _BYTES))
_MUTEX: Final = Family("mutex", SampleType("contentions", _COUNT))
_BLOCK: Final = Family("block", SampleType("contentions", _COUNT))
_LOCK_HOLD: Final = Family("lock_hold")
_EXCEPTIONS: Final = Family("exceptions")
_GPU: Final = Family("gpu")
_GOROUTINES: Final = Family("goroutines", SampleType("goroutine", _COUNT))

_KNOWN: Final[dict[str, tuple[Family, SampleType]]] = {
    **dict.fromkeys(("cpu-time", "cpu"), (CPU, SampleType("cpu", _TIME))),
    **dict.fromkeys(("cpu-samples", "cpu-sample", "samples"), (CPU, SampleType("samples", _COUNT))),
    **dict.fromkeys(("wall-time", "wall"), (_WALL, SampleType("wall", _TIME))),
    **dict.fromkeys(("wall-samples", "sample"), (_WALL, SampleType("samples", _COUNT))),
    **dict.fromkeys(("alloc-samples", "alloc_objects"), (_MEMORY, SampleType("alloc_objects", _COUNT))),
    **dict.fromkeys(("alloc-space", "alloc-size", "alloc_space"), (_MEMORY, SampleType("alloc_space", _BYTES))),
    **dict.fromkeys(
        ("heap-live-samples", "inuse-objects", "inuse_objects", "objects"),
        (_MEMORY, SampleType("inuse_objects", _COUNT)),
    ),
    **dict.fromkeys(
        ("heap-space", "heap-live-size", "inuse-space", "inuse_space", "space"),
        (_MEMORY, SampleType("inuse_space", _BYTES)),
    ),
    **dict.fromkeys(("lock-acquire", "lock-count", "contentions"), (_MUTEX, SampleType("contentions", _COUNT))),
    **dict.fromkeys(("lock-acquire-wait", "lock-time", "delay"), (_MUTEX, SampleType("delay", _TIME))),
    "lock-release": (_LOCK_HOLD, SampleType("releases", _COUNT)),
    "lock-release-hold": (_LOCK_HOLD, SampleType("hold", _TIME)),
    **dict.fromkeys(("exception-samples", "exception"), (_EXCEPTIONS, SampleType("exceptions", _COUNT))),
    "goroutine": (_GOROUTINES, SampleType("goroutine", _COUNT)),
}
#: The families whose events ddtrace for Python samples without scaling their values.
LOCK_FAMILIES: Final = (_MUTEX, _LOCK_HOLD)


def meaning_of(kind: SampleType, file_name: str) -> tuple[Family, SampleType]:
    """Return the family and sample type under which ``kind`` is stored.

    The file name is needed because Go's mutex and block profiles have identical sample types.
    """
    family, known = _KNOWN.get(kind.name, (None, kind))
    if family is not None and kind.unit == known.unit:
        return (_BLOCK, known) if family is _MUTEX and "block" in file_name else (family, known)
    name = kind.name.replace("-", "_").replace(":", "_")
    return (_GPU if name.startswith("gpu_") else Family(name)), SampleType(name, kind.unit)
