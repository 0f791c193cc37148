"""The profiles that a sampler hands over for delivery."""

from __future__ import annotations

import time
from typing import NamedTuple, TypeAlias

# These are sent with `marshal`, which accepts exact built-in types only: no subclasses of tuple, dict, str or int.
Frame: TypeAlias = tuple[str, str, int]  #: function, file, line (0 if unknown)
Stack: TypeAlias = tuple[Frame, ...]  #: innermost frame first, as in pprof
LabelPairs: TypeAlias = tuple[tuple[str, str], ...]
Samples: TypeAlias = dict[tuple[Stack, LabelPairs], list[int]]  #: one value per sample type
ValueType: TypeAlias = tuple[str, str]  #: type and unit

#: Sample labels that the server stores with the sample, instead of creating a series.
TRACE_ID, SPAN_ID = "trace_id", "span_id"
#: The server's default for ``max_label_groups_per_profile``. It rejects a profile with more.
MAX_LABEL_SETS_PER_PROFILE = 2000


class ProfileSchema(NamedTuple):
    """What the values of a profile measure. Each sample type becomes one profile type on the server."""

    name: str  #: the label ``__name__``
    sample_types: tuple[ValueType, ...]
    period_type: ValueType = ("", "")
    period: int = 0
    #: Whether a profile is a snapshot that replaces the previous one (memory in use). Otherwise profiles add up.
    is_gauge: bool = False


class ProcessProfile(NamedTuple):
    """The samples of one process between two readings of ``CLOCK_MONOTONIC``.

    The times become Unix times only when the profile is encoded, so a step of the wall clock has no lasting effect.
    """

    schema: ProfileSchema
    start_ns: int
    end_ns: int
    samples: Samples

    def shifted(self, offset_ns: int) -> ProcessProfile:
        """Return the profile with ``offset_ns`` added to both times."""
        return self._replace(start_ns=self.start_ns + offset_ns, end_ns=self.end_ns + offset_ns)


def without_span(labels: LabelPairs) -> LabelPairs:
    """Return the labels without the ids of a trace and a span."""
    return tuple([pair for pair in labels if pair[0] not in (TRACE_ID, SPAN_ID)])


def unix_offset_ns() -> int:
    """Return the current difference between Unix time and ``CLOCK_MONOTONIC``."""
    # Preemption between the two readings can only make a difference too small.
    return max(time.time_ns() - time.monotonic_ns() for _ in range(3))
