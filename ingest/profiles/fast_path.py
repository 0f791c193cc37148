"""The direct way of an ordinary profile: one compiled call reads it, and one more writes each of its push records.

Ordinary is whatever needs no refusal, no mending of texts and no rule that drops or joins samples. What is the same in
all profiles of an agent, its types and the series of its label sets, is worked out once. Records are the same bytes as
those of :func:`~ingest.profiles.prepare.prepare_message`, which every other profile needs.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, NamedTuple

import numpy as np

from ingest.jit.compilation import DIRECT_KERNELS, OptionalKernels
from ingest.profiles import fast_path_kernels as kernels
from ingest.profiles.limits import Limits
from ingest.profiles.pprof.language import LANGUAGES, MARKS, Language, declared_language
from ingest.profiles.pprof.normalize import (
    SLOT_SEED,
    dropped_of,
    plain_type,
    repaired_types,
    reserved_labels,
    with_head,
)
from ingest.profiles.pprof.source import around_build_id
from ingest.profiles.prepare import StoredSeries, has_gauge, stored_series
from ingest.profiles.reasons import Rejection
from ingest.profiles.record.group_kinds import Kind
from ingest.profiles.record.identity import profile_id_in
from ingest.profiles.record.record import PUSH_MAGIC, frame_body, text_columns
from ingest.profiles.record.record_columns import MAX_BODY_BYTES, Counts, check_counts
from ingest.profiles.stacks.columns import I64, Labels, SampleType
from ingest.profiles.suspects import Suspect, suspect_content, suspect_time
from ingest.profiles.validate import MAX_SAMPLE_TYPES, check_window

#: Most of their arguments come from tuples, which the type checker cannot count.
_read_profile: Any = kernels.read_profile
_pack_record: Any = kernels.pack_record
_IS_AWAITED = OptionalKernels(DIRECT_KERNELS)
#: What is remembered of texts: so many entries in each place, of so many bytes at most.
_KNOWN, _KNOWN_BYTES = 4096, 1024
#: The texts of a record name the labels of each group, and seldom come again where groups are many.
_KNOWN_GROUPS = 8


class FastPathGroup(NamedTuple):
    """The samples of a profile that have the same labels."""

    labels: Labels
    sample_types: tuple[SampleType, ...]
    period_type: SampleType
    profile_id: bytes
    placement: str
    samples: int
    number: int  #: among the groups of its profile


@dataclass(slots=True)
class FastPathProfile:
    """A profile ready to be sent to its ingesters, with the fields of
    :class:`~ingest.profiles.prepare.PreparedProfile`.
    """

    columns: tuple[Any, ...]  #: as the kernels have them
    text_bytes: int  #: of its types and of the labels of all groups
    groups: tuple[FastPathGroup, ...]
    raw_bytes: int
    time_ns: int
    language: Language
    dropped: dict[str, int]
    suspects: tuple[Suspect, ...]
    rejected_groups: tuple[Rejection, ...] = ()
    damaged_text: str = ""

    def record(self, tenant: str, received_ns: int, groups: Sequence[FastPathGroup]) -> bytes:
        """Return the push record of some of its groups. Raises RecordError for one that no ingester would read."""
        labels, types, periods, ids, _, _, numbers = zip(*groups, strict=True)
        has_few_texts = self.text_bytes <= _KNOWN_BYTES and len(groups) <= _KNOWN_GROUPS
        kinds = tuple(zip(labels, types, periods, strict=True))
        texts = (_known_texts if has_few_texts else _texts)(tenant, kinds, numbers)
        lengths = np.zeros(len(Counts._fields), np.int64)
        body = _pack_record(*self.columns, *texts, np.frombuffer(b"".join(ids), np.uint8), lengths)
        counts = Counts._make(lengths.tolist())
        if not has_few_texts:
            check_counts(counts)
        return frame_body(PUSH_MAGIC, received_ns, counts, body)


def _texts(tenant: str, kinds: tuple[Kind, ...], numbers: tuple[int, ...]) -> tuple[Any, ...]:
    """Return the arguments of the kernel that follow from which groups a record has."""
    chosen: I64 = np.array([(number, len(kind[0])) for number, kind in zip(numbers, kinds, strict=True)], np.int64)
    return chosen, *text_columns(tenant, kinds)


_known_texts = lru_cache(_KNOWN)(_texts)


class FastPathDecoder:
    """Reads the profiles that one tenant pushes with the same labels. Thread-safe: it does not change."""

    __slots__ = ("_arguments", "_label_bytes", "_labels", "_limits", "_tenant")

    def __init__(self, tenant: str, labels: Labels, limits: Limits) -> None:
        """``labels`` are as for ``prepare_message``; ``limits`` have no rules for sample types."""
        self._tenant = tenant
        self._labels = labels
        self._limits = limits
        self._label_bytes = sum(len(name) + len(value) for name, value in labels)
        bounds = (
            MAX_SAMPLE_TYPES,
            limits.max_profile_stacktrace_samples,
            limits.max_profile_stacktrace_sample_labels,
            limits.max_profile_symbol_value_length,
            limits.max_profile_stacktrace_depth,
            limits.max_label_groups_per_profile,
        )
        told = declared_language(labels)
        self._arguments: tuple[Any, ...] = (
            np.array(bounds, np.int64),
            -1 if told is None else LANGUAGES.index(told),
            *(np.frombuffer(part, np.uint8).copy() for part in around_build_id(labels)),
            *MARKS,
            SLOT_SEED,
        )

    def read(self, data: bytes, now_ns: int) -> FastPathProfile | None:
        """Return an uncompressed profile that was received now.

        None for one that is not ordinary, and while a first start still compiles the kernels.
        """
        limits = self._limits
        if len(data) > limits.max_profile_size_bytes or _IS_AWAITED:
            return None
        report = np.zeros(kernels.REPORT_SIZE, np.int64)
        raw = np.frombuffer(data, np.uint8)
        wide, narrow, single, rows, texts = _read_profile(raw, now_ns, reserved_labels(), *self._arguments, report)
        # With half of a body left, a record with few texts needs no other check of its size.
        if not 0 < wide.nbytes + narrow.nbytes + single.nbytes <= MAX_BODY_BYTES // 2:
            return None
        numbers = report.tolist()
        told_ns, time_ns, duration_ns, period, language, names, sent = numbers[kernels.AT_TOLD : kernels.AT_COUNTERS]
        of_types, *of_sets = texts.tobytes().split(kernels.BEFORE_SET)
        types = (_known_types if len(of_types) <= _KNOWN_BYTES else _types)(of_types)
        if types is None or check_window(told_ns, limits, now_ns) is not None:
            return None
        counts, *lanes = rows.T.tolist()
        digests = with_head(list(zip(*lanes, strict=True)), *types, period, duration_ns)
        is_gauge = (_known_has_gauge if len(of_types) <= _KNOWN_BYTES else has_gauge)(types[0])
        groups = []
        for number, of_set in enumerate(of_sets):
            series_of = _known_series if len(of_set) + self._label_bytes <= _KNOWN_BYTES else _series
            series = series_of(self, of_set, is_gauge)
            if series is None:
                return None
            profile_id = profile_id_in(series.digest, time_ns, *digests[number])
            groups.append(FastPathGroup(series.labels, *types, profile_id, series.placement, counts[number], number))
        if len(groups) > 1 and len({group.placement for group in groups}) < len(groups):  # to be summed
            return None
        suspects = suspect_content(sent, numbers[kernels.AT_ROWS], 0, bool(names), types[0], duration_ns)
        if (odd_time := suspect_time(told_ns, duration_ns, now_ns)) is not None:
            suspects.append(odd_time)
        counters = numbers[kernels.AT_COUNTERS :]
        return FastPathProfile(
            columns=(wide, narrow, single, rows, report),
            text_bytes=len(texts) + self._label_bytes,
            groups=tuple(groups),
            raw_bytes=len(data),
            time_ns=time_ns,
            language=LANGUAGES[language],
            dropped=dropped_of(counters),
            suspects=tuple(suspects),
        )

    def series(self, texts: bytes, is_gauge: bool) -> StoredSeries | None:
        """Return the series of samples whose labels have these texts; None if they are dropped or refused."""
        found = stored_series(self._tenant, self._labels, tuple(sorted(_pairs(texts))), is_gauge, self._limits)
        return None if isinstance(found, Rejection) else found


_series = FastPathDecoder.series
_known_series = lru_cache(2 * _KNOWN)(_series)


def _types(texts: bytes) -> tuple[tuple[SampleType, ...], SampleType] | None:
    """Return sample types and period type from their names and units; None for those that are refused."""
    *named, period_type = _pairs(texts)
    sample_types = repaired_types(named)
    return None if isinstance(sample_types, Rejection) else (sample_types, plain_type(*period_type))


_known_types = lru_cache(_KNOWN)(_types)
_known_has_gauge = lru_cache(_KNOWN)(has_gauge)


def _pairs(texts: bytes) -> list[tuple[str, str]]:
    words = [text.decode() for text in texts.split(kernels.BEFORE_TEXT)[1:]]
    return list(zip(words[::2], words[1::2], strict=True))
