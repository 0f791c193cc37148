"""Converts the events of a recording to the columns of a pprof message."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

import numpy as np

from ingest.profiles.formats.errors import ConversionError, malformed, too_large
from ingest.profiles.formats.jfr.event_types import CPU, EVENT_TYPES, EventCondition, ProfileKind, ThreadState
from ingest.profiles.formats.jfr.labels_snapshot import LabelsSnapshot
from ingest.profiles.formats.jfr.recording import Recording
from ingest.profiles.formats.jfr.rows import Mask, distinct, offsets_of, rows_of, used_of
from ingest.profiles.pprof.message import (
    FunctionColumns,
    LocationColumns,
    MappingColumns,
    PprofMessage,
    SampleColumns,
    StringTable,
)
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.columns import I64, MAPPING_HAS_FUNCTIONS

#: Maximum number of location and label references, per byte of the profile size limit. A larger profile would be
#: rejected on push anyway. This limit bounds the work done before that rejection, because a short recording can
#: reference one deep stack many times.
_MAX_REFERENCES_RATIO = 4
#: Maximum number of labels across all distinct sets. Many events can combine one large context with different spans.
_MAX_LABEL_PAIRS = 1 << 20
_MASK_64 = (1 << 64) - 1


@dataclass(frozen=True, slots=True)
class Times:
    """The start time and duration of the profiles, as given in the request."""

    start_ns: int
    duration_ns: int


@dataclass(frozen=True, slots=True)
class _Sums:
    """The N samples that remain after samples with equal stacks and labels have been summed."""

    stack: I64  #: int64[N]
    label_set: I64  #: int64[N]
    values: I64  #: int64[T, N]


class LabelSets:
    """The distinct label sets of a recording's events. Set 0 is empty.

    Agents allocate context ids per request, so many ids have the same labels. Without deduplication, a busy program
    would exceed the sample limit.
    """

    def __init__(self, recording: Recording, labels: LabelsSnapshot) -> None:
        """Build the label sets from the correlations (context and span ids) of the events.

        Raises ConversionError if there are too many labels.
        """
        rows, of_row = np.unique(recording.correlations, axis=0, return_inverse=True)
        known: dict[tuple[tuple[str, str], ...], int] = {(): 0}
        numbers: list[int] = []
        pairs = 0
        for row in rows.tolist():
            named = _labels_of(row, labels)
            pairs += len(named)
            if pairs > _MAX_LABEL_PAIRS:
                raise ConversionError(
                    Rejection(Reason.SAMPLE_LABELS_LIMIT, f"the samples have more than {_MAX_LABEL_PAIRS} labels")
                )
            numbers.append(known.setdefault(named, len(known)))
        self.sets = list(known)
        self._of_correlation = np.concatenate((np.zeros(1, np.int64), np.array(numbers, np.int64)[of_row.reshape(-1)]))

    def of(self, correlation: I64) -> I64:
        """Return the index of each event's label set, given the event's correlation (its context and span ids)."""
        return self._of_correlation[correlation]


def kinds_in(recording: Recording) -> list[ProfileKind]:
    """Return the profile kinds that a recording produces, in the order of EVENT_TYPES.

    A recording without supported events produces an empty CPU profile, so that the client can be notified that the
    recording was empty.
    """
    kinds: list[ProfileKind] = []
    for index, event_type in enumerate(EVENT_TYPES):
        of_type = recording.events.kind == index
        for kind, when in event_type.feeds:
            if kind not in kinds and bool((of_type & _satisfies(recording, when)).any()):
                kinds.append(kind)
    return kinds or [CPU]


def message_of(
    recording: Recording, label_sets: LabelSets, kind: ProfileKind, times: Times, max_bytes: int
) -> PprofMessage:
    """Build the profile of one kind. Raises ConversionError if it would far exceed ``max_bytes``."""
    sums = _sum_samples(recording, label_sets, kind)
    starts, ends = recording.stack_offsets[sums.stack], recording.stack_offsets[sums.stack + 1]
    used_sets, sample_set = used_of(sums.label_set, len(label_sets.sets))
    named = [label_sets.sets[index] for index in used_sets.tolist()]
    set_offsets = offsets_of(np.array([len(pairs) for pairs in named], np.int64))
    label_starts, label_ends = set_offsets[sample_set], set_offsets[sample_set + 1]
    if int((ends - starts).sum() + (label_ends - label_starts).sum()) > _MAX_REFERENCES_RATIO * max_bytes:
        raise too_large(f"the {kind.name} profile of the recording would be larger than {max_bytes} bytes")
    locations, location = used_of(recording.stack_locations[rows_of(starts, ends)], len(recording.location_line))
    functions, line_function = used_of(recording.location_function[locations], len(recording.functions))
    texts_of_labels = dict.fromkeys(text for pairs in named for pair in pairs for text in pair)
    index_of = {text: 1 + len(functions) + index for index, text in enumerate(texts_of_labels)}
    pairs_of_sets = [[index_of[name], index_of[value]] for pairs in named for name, value in pairs]
    labels = np.array(pairs_of_sets, np.uint32).reshape(-1, 2)[rows_of(label_starts, label_ends)]
    return PprofMessage(
        sample_types=kind.sample_types,
        period_type=kind.period_type,
        period=0,
        time_ns=times.start_ns,
        duration_ns=times.duration_ns,
        strings=_strings(map(recording.functions.__getitem__, functions.tolist()), texts_of_labels),
        functions=_functions(len(functions)),
        locations=_locations(line_function, recording.location_line[locations]),
        samples=SampleColumns(
            location_offsets=offsets_of(ends - starts),
            location=location.astype(np.uint32),
            values=sums.values,
            label_offsets=offsets_of(label_ends - label_starts),
            label_key=np.ascontiguousarray(labels[:, 0]),
            label_str=np.ascontiguousarray(labels[:, 1]),
        ),
        mappings=_MAPPINGS,
    )


def _satisfies(recording: Recording, when: EventCondition) -> Mask:
    """Return a mask of the events that satisfy a condition."""
    events = recording.events
    if recording.has_cpu_time and when in (
        EventCondition.AWAKE,
        EventCondition.ALONE,
        EventCondition.RUNNABLE_IN_WALL_MODE,
    ):
        return np.zeros(len(events.kind), bool)
    if when is EventCondition.AWAKE:
        is_awake = (events.state != ThreadState.SLEEPING) & (events.state != ThreadState.UNKNOWN)
        return np.asarray(is_awake & (events.in_wall_mode >= events.is_wall))
    if when is EventCondition.OF_WALL:
        return np.asarray(events.is_wall == 1)
    if when is EventCondition.RUNNABLE_IN_WALL_MODE:
        return np.asarray((events.in_wall_mode == 1) & (events.state == ThreadState.RUNNABLE))
    return np.ones(len(events.kind), bool)


def _sum_samples(recording: Recording, label_sets: LabelSets, kind: ProfileKind) -> _Sums:
    """Sum the samples of one kind. As in Pyroscope, events without a known stack are skipped."""
    events = recording.events
    chosen = np.zeros(len(events.kind), bool)
    has_value = np.zeros(len(events.kind), bool)
    for index, event_type in enumerate(EVENT_TYPES):
        for fed, when in event_type.feeds:
            if fed is kind:
                of_type = (events.kind == index) & _satisfies(recording, when)
                chosen |= of_type
                has_value |= of_type & bool(event_type.value_field)
    rows = np.flatnonzero(chosen & (events.stack >= 0))
    stack, label_set = events.stack[rows], label_sets.of(events.correlation[rows])
    values = np.where(has_value[rows], events.value[rows], 1).reshape(1, -1)
    if len(kind.sample_types) == 2:
        values = np.concatenate((events.count[rows].reshape(1, -1), values))
    scale = events.period_ns[rows] if kind.is_time else np.ones(len(rows), np.int64)
    _check_sums(values, scale)
    # Negative values are dropped on push, so they must not be summed with positive values.
    keys = (label_set * len(recording.stack_offsets) + stack) * 2 + (values[-1] < 0)
    found, sample = distinct(keys)
    sums = np.zeros((len(values), len(found)), np.int64)
    for total, column in zip(sums, values, strict=True):
        np.add.at(total, sample, column * scale)
    groups = found // 2
    return _Sums(groups % len(recording.stack_offsets), groups // len(recording.stack_offsets), sums)


def _check_sums(values: I64, scale: I64) -> None:
    """Raise ConversionError if a sum could overflow int64."""
    if float((np.abs(values.astype(np.float64)) * np.maximum(scale, 1)).sum(axis=1).max()) >= float(1 << 63):
        raise malformed("the values of the recording are too large to be summed")


def _labels_of(correlation: Sequence[int], labels: LabelsSnapshot) -> tuple[tuple[str, str], ...]:
    """Convert the ids of one correlation (the context and span that an event belongs to) to labels."""
    context, span, span_name, trace_high, trace_low = correlation
    found = list(labels.contexts.get(context, ()))
    if span:
        found.append(("profile_id", f"{span & _MASK_64:016x}"))
    if labels.strings.get(span_name):
        found.append(("span_name", labels.strings[span_name]))
    if trace_high or trace_low:
        found.append(("trace_id", f"{trace_high & _MASK_64:016x}{trace_low & _MASK_64:016x}"))
    return tuple(found)


def _strings(functions: Iterable[bytes], labels: Iterable[str]) -> StringTable:
    """Build the string table: the empty string, then function names, then label names and values."""
    texts = [b"", *functions, *(text.encode("utf-8", "replace") for text in labels)]
    sizes = np.fromiter(map(len, texts), np.int64, len(texts))
    return StringTable(offsets_of(sizes), np.frombuffer(b"".join(texts), np.uint8))


def _functions(count: int) -> FunctionColumns:
    """Return ``count`` functions whose names are the strings 1 to ``count``."""
    names = np.arange(1, count + 1, dtype=np.uint32)
    return FunctionColumns(names, np.zeros(count, np.uint32), np.zeros(count, np.uint32), np.zeros(count, np.int64))


def _locations(function: I64, line: I64) -> LocationColumns:
    """Build the location columns, with exactly one source line per location."""
    count = len(line)
    return LocationColumns(
        mapping=np.ones(count, np.uint32),
        address=np.zeros(count, np.uint64),
        line_offsets=np.arange(count + 1, dtype=np.int64),
        line_function=function.astype(np.uint32),
        line_number=np.ascontiguousarray(line),
    )


_ZERO_U32, _ZERO_U64 = np.zeros(1, np.uint32), np.zeros(1, np.uint64)
_MAPPINGS = MappingColumns(
    _ZERO_U64, _ZERO_U64, _ZERO_U64, _ZERO_U32, _ZERO_U32, np.full(1, MAPPING_HAS_FUNCTIONS, np.uint32)
)
