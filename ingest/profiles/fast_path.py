"""The fast path for typical profiles: one kernel call decodes a profile, and one more encodes each push record.

The fast path handles valid profiles whose strings need no repair, and whose samples are not dropped or merged by a
rule. Sample types and series are the same in all profiles of an agent, so they are cached. All other profiles go
through :func:`~ingest.profiles.prepare.prepare_message`; both paths produce byte-identical records.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from operator import attrgetter
from typing import Any, NamedTuple

import numpy as np

from ingest.jit.compilation import DIRECT_KERNELS, OptionalKernels
from ingest.profiles import fast_path_kernels as kernels
from ingest.profiles.labels.sample_labels import (
    LabelSet,
    can_label_samples,
    decode_label_sets,
    decode_pairs,
    label_sets_within,
)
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
from ingest.profiles.prepare import NEVER_NS, StoredSeries, has_gauge, stored_series
from ingest.profiles.reasons import Rejection
from ingest.profiles.record.group_kinds import Kind
from ingest.profiles.record.identity import labelled_profile_id, profile_id_in
from ingest.profiles.record.record import PUSH_MAGIC, frame_body, text_columns, with_label_sets
from ingest.profiles.record.record_columns import MAX_BODY_BYTES, Counts, TextColumns, check_counts
from ingest.profiles.stacks.columns import I64, Labels, SampleType
from ingest.profiles.suspects import Suspect, suspect_content, suspect_time
from ingest.profiles.validate import MAX_SAMPLE_TYPES, check_window

#: Typed as Any because most arguments are unpacked from tuples whose length the type checker does not know.
_read_profile: Any = kernels.read_profile
_pack_record: Any = kernels.pack_record
_IS_AWAITED = OptionalKernels(DIRECT_KERNELS)
#: Entries per cache, and the maximum size of a cache key in bytes.
_CACHE_SIZE, _MAX_CACHED_BYTES = 16_384, 1024
#: Records with more groups are not cached: their combination of labels rarely repeats.
_MAX_CACHED_GROUPS = 8
_NAMES, _ENCODED = attrgetter("names"), attrgetter("encoded")


class FastPathGroup(NamedTuple):
    """The samples of a profile that have the same labels."""

    labels: Labels
    sample_types: tuple[SampleType, ...]
    period_type: SampleType
    profile_id: bytes
    placement: str
    samples: int
    number: int  #: index among the groups of the profile


@dataclass(slots=True)
class FastPathProfile:
    """A profile that is ready to be sent to ingesters.

    It has the same interface as :class:`~ingest.profiles.prepare.PreparedProfile`.
    """

    columns: tuple[Any, ...]  #: in the layout of the kernels
    text_bytes: int  #: total size of the type names and of the labels of all groups
    groups: tuple[FastPathGroup, ...]
    raw_bytes: int
    time_ns: int
    language: Language
    dropped: dict[str, int]
    suspects: tuple[Suspect, ...]
    rejected_groups: tuple[Rejection, ...] = ()
    damaged_text: str = ""
    label_sets: tuple[LabelSet, ...] = ()  #: if set, ``groups`` has one entry for the samples of all label sets

    def record(self, tenant: str, received_ns: int, groups: Sequence[FastPathGroup]) -> bytes:
        """Encode ``groups`` as a push record. Raises ``RecordError`` if an ingester would reject the record."""
        labels, types, periods, ids, _, _, numbers = zip(*groups, strict=True)
        has_few_texts = self.text_bytes <= _MAX_CACHED_BYTES and len(groups) <= _MAX_CACHED_GROUPS
        kinds = tuple(zip(labels, types, periods, strict=True))
        texts = (_cached_texts if has_few_texts else _texts)(tenant, kinds, numbers)
        if self.label_sets:
            chosen = _all_groups(len(self.label_sets), len(labels[0]))
            texts = chosen, *with_label_sets(TextColumns(*texts[1:]), len(labels[0]), self.label_sets)
            ids *= len(chosen)
        lengths = np.zeros(len(Counts._fields), np.int64)
        body = _pack_record(*self.columns, *texts, np.frombuffer(b"".join(ids), np.uint8), lengths)
        counts = Counts._make(lengths.tolist())
        if self.label_sets or not has_few_texts:
            check_counts(counts)
        return frame_body(PUSH_MAGIC, received_ns, counts, body, bool(self.label_sets))


def _texts(tenant: str, kinds: tuple[Kind, ...], numbers: tuple[int, ...]) -> tuple[Any, ...]:
    """Return the ``pack_record`` arguments that depend only on the tenant and the selected groups."""
    chosen: I64 = np.array([(number, len(kind[0])) for number, kind in zip(numbers, kinds, strict=True)], np.int64)
    return chosen, *text_columns(tenant, kinds)


_cached_texts = lru_cache(_CACHE_SIZE)(_texts)


@lru_cache(256)
def _all_groups(count: int, label_count: int) -> I64:
    """Return ``chosen`` for ``pack_record``, for groups of which only the first carries the labels of the series."""
    chosen = np.zeros((count, 2), np.int64)
    chosen[:, 0], chosen[0, 1] = np.arange(count), label_count
    return chosen


class FastPathDecoder:
    """Decodes the profiles that one tenant pushes with one label set. Immutable, and therefore thread-safe."""

    __slots__ = ("_arguments", "_label_bytes", "_labels", "_limits", "_tenant")

    def __init__(self, tenant: str, labels: Labels, limits: Limits) -> None:
        """Create the decoder. ``labels`` has the same meaning as in ``prepare_message``.

        ``limits`` must not contain sample type rules.
        """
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
        declared = declared_language(labels)
        self._arguments: tuple[Any, ...] = (
            np.array(bounds, np.int64),
            -1 if declared is None else LANGUAGES.index(declared),
            *(np.frombuffer(part, np.uint8).copy() for part in around_build_id(labels)),
            *MARKS,
            SLOT_SEED,
        )

    def read(self, data: bytes, now_ns: int, label_sets_from_ns: int = NEVER_NS) -> FastPathProfile | None:
        """Decode an uncompressed profile. The arguments are those of ``prepare_message``.

        Returns None if the profile needs the slow path, or if the kernels are still being compiled.
        """
        limits = self._limits
        if len(data) > limits.max_profile_size_bytes or _IS_AWAITED:
            return None
        report = np.zeros(kernels.REPORT_SIZE, np.int64)
        raw = np.frombuffer(data, np.uint8)
        wide, narrow, single, rows, texts = _read_profile(raw, now_ns, reserved_labels(), *self._arguments, report)
        # Reserving half of the body limit means that a record with few strings needs no further size check.
        if not 0 < wide.nbytes + narrow.nbytes + single.nbytes <= MAX_BODY_BYTES // 2:
            return None
        numbers = report.tolist()
        declared_ns, time_ns, duration_ns, period, language, names, sent = numbers[
            kernels.AT_DECLARED : kernels.AT_COUNTERS
        ]
        of_types, *of_sets = texts.tobytes().split(kernels.BEFORE_SET)
        types = (_cached_types if len(of_types) <= _MAX_CACHED_BYTES else _types)(of_types)
        if types is None or check_window(declared_ns, limits, now_ns) is not None:
            return None
        is_gauge = (_cached_has_gauge if len(of_types) <= _MAX_CACHED_BYTES else has_gauge)(types[0])
        has_sets = any(of_sets) and not is_gauge and time_ns >= label_sets_from_ns
        sender = self._cached_series(b"", False) if has_sets else None
        label_sets = self._unchanged_sets(sender.labels, of_sets) if sender else ()
        series = []
        if not label_sets:
            series = [one for of_set in of_sets if (one := self._cached_series(of_set, is_gauge))]
            if len({one.placement for one in series}) < len(of_sets):  # groups need dropping or merging
                return None
            label_sets = label_sets_within(sender.labels, [one.labels for one in series]) if sender else ()
        if sender and label_sets:
            head = np.array(with_head([(0, 0)], *types, period, duration_ns), np.uint64)
            profile_id = labelled_profile_id(sender.digest, time_ns, label_sets, rows[:, 1:] + head)
            groups = [FastPathGroup(sender.labels, *types, profile_id, sender.placement, numbers[kernels.AT_ROWS], 0)]
        else:
            counts, *lanes = rows.T.tolist()
            digests = with_head(list(zip(*lanes, strict=True)), *types, period, duration_ns)
            groups = [
                FastPathGroup(
                    one.labels, *types, profile_id_in(one.digest, time_ns, *digests[at]), one.placement, counts[at], at
                )
                for at, one in enumerate(series)
            ]
        suspects = suspect_content(sent, numbers[kernels.AT_ROWS], 0, bool(names), types[0], duration_ns)
        if (odd_time := suspect_time(declared_ns, duration_ns, now_ns)) is not None:
            suspects.append(odd_time)
        counters = numbers[kernels.AT_COUNTERS :]
        return FastPathProfile(
            columns=(wide, narrow, single, rows, report),
            text_bytes=len(of_types if label_sets else texts) + self._label_bytes,
            groups=tuple(groups),
            raw_bytes=len(data),
            time_ns=time_ns,
            language=LANGUAGES[language],
            dropped=dropped_of(counters),
            suspects=tuple(suspects),
            label_sets=label_sets,
        )

    def _unchanged_sets(self, sender: Labels, encoded: Sequence[bytes]) -> tuple[LabelSet, ...]:
        """Return the label sets if no rule, limit or label of the sender can affect them, or else an empty tuple.

        This is the usual case. It needs no cache entry per sender and label set, of which a fleet has too many.
        """
        limits = self._limits
        longest = min(limits.max_label_name_length, limits.max_label_value_length)
        if limits.ingestion_relabeling_rules or max(map(len, encoded)) > longest:
            return ()
        label_sets = decode_label_sets(encoded)
        sender_names = tuple(dict(sender))
        for names in set(map(_NAMES, label_sets)):
            if not _can_extend(sender_names, names, limits.max_label_names_per_series):
                return ()
        return label_sets if len(set(map(_ENCODED, label_sets))) == len(label_sets) else ()

    def _cached_series(self, texts: bytes, is_gauge: bool) -> StoredSeries | None:
        return (_known_series if len(texts) + self._label_bytes <= _MAX_CACHED_BYTES else _series)(
            self, texts, is_gauge
        )

    def series(self, texts: bytes, is_gauge: bool) -> StoredSeries | None:
        """Return the series for the sample labels encoded in ``texts``, or None if that series is dropped
        or rejected.
        """
        found = stored_series(self._tenant, self._labels, tuple(sorted(decode_pairs(texts))), is_gauge, self._limits)
        return None if isinstance(found, Rejection) else found


_series = FastPathDecoder.series
_known_series = lru_cache(_CACHE_SIZE)(_series)


@lru_cache(256)
def _can_extend(sender: tuple[str, ...], names: tuple[str, ...], limit: int) -> bool:
    """Return whether sample labels with these names can be added to a sender's labels as they are."""
    return len({*sender, *filter(can_label_samples, names)} - {""}) == len(sender) + len(names) <= limit


def _types(texts: bytes) -> tuple[tuple[SampleType, ...], SampleType] | None:
    """Decode the sample types and the period type from their names and units. Return None if they are invalid."""
    *named, period_type = decode_pairs(texts)
    sample_types = repaired_types(named)
    return None if isinstance(sample_types, Rejection) else (sample_types, plain_type(*period_type))


_cached_types = lru_cache(_CACHE_SIZE)(_types)
_cached_has_gauge = lru_cache(_CACHE_SIZE)(has_gauge)
