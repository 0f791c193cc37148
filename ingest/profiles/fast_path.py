"""The fast path for typical profiles: one kernel call decodes a profile, and one more encodes each push record.

The fast path handles valid profiles whose strings need no repair, and whose samples are not dropped or merged by a
rule. Sample types and series are the same in all profiles of an agent, so they are cached. All other profiles go
through :func:`~ingest.profiles.prepare.prepare_message`; both paths produce byte-identical records.

With a dozen kernels, the Python between them would dominate.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, NamedTuple

import numpy as np

from ingest.jit.compilation import DIRECT_KERNELS, OptionalKernels
from ingest.profiles import fast_path_kernels as kernels
from ingest.profiles.label_set_kernels import HAS_REPEATED_NAME, LONGEST_VALUE, MAX_LABELS, digest_label_sets
from ingest.profiles.labels.sample_labels import (
    BEFORE_TEXT,
    BETWEEN_SETS,
    can_label_samples,
    decode_pairs,
    label_sets_within,
)
from ingest.profiles.limits import Limits
from ingest.profiles.pprof.language import LANGUAGES, MARKS, Language, declared_language
from ingest.profiles.pprof.normalize import (
    SLOT_SEED,
    describe_types,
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
from ingest.scheduling.bounded_cache import bounded_cache

#: Typed as Any because most arguments are unpacked from tuples whose length the type checker does not know.
_read_profile: Any = kernels.read_profile
_pack_record: Any = kernels.pack_record
_pack_labelled_record: Any = kernels.pack_labelled_record
_IS_AWAITED = OptionalKernels(DIRECT_KERNELS)
#: Entries per cache, and the maximum size of a cache key in bytes.
_CACHE_SIZE, _MAX_CACHED_BYTES = 16_384, 1024
#: Records with more groups are not cached: their combination of labels rarely repeats.
_MAX_CACHED_GROUPS = 8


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
    label_sets: bytes = b""  #: encoded; if set, ``groups`` has one entry for the samples of all label sets

    def record(self, tenant: str, received_ns: int, groups: Sequence[FastPathGroup]) -> bytes:
        """Encode ``groups`` as a push record. Raises ``RecordError`` if an ingester would reject the record."""
        labels, types, periods, ids, _, _, numbers = zip(*groups, strict=True)
        has_few_texts = self.text_bytes <= _MAX_CACHED_BYTES and len(groups) <= _MAX_CACHED_GROUPS
        kinds = tuple(zip(labels, types, periods, strict=True))
        texts = (_cached_texts if has_few_texts else _texts)(tenant, kinds, numbers)
        lengths = np.zeros(len(Counts._fields), np.int64)
        if self.label_sets:
            profile_id, label_sets = np.frombuffer(ids[0], np.uint8), np.frombuffer(self.label_sets, np.uint8)
            body = _pack_labelled_record(*self.columns, *texts, profile_id, label_sets, lengths)
        else:
            body = _pack_record(*self.columns, *texts, np.frombuffer(bytearray().join(ids), np.uint8), lengths)
        counts = Counts._make(lengths.tolist())
        if self.label_sets or not has_few_texts:
            check_counts(counts)
        return frame_body(PUSH_MAGIC, received_ns, counts, body, bool(self.label_sets))


def _texts(tenant: str, kinds: tuple[Kind, ...], numbers: tuple[int, ...]) -> tuple[Any, ...]:
    """Return the ``pack_record`` arguments that depend only on the tenant and the selected groups."""
    chosen: I64 = np.array([(number, len(kind[0])) for number, kind in zip(numbers, kinds, strict=True)], np.int64)
    return chosen, *text_columns(tenant, kinds)


_cached_texts = lru_cache(_CACHE_SIZE)(_texts)


class _Types(NamedTuple):
    """The sample types and the period type of a profile."""

    sample_types: tuple[SampleType, ...]
    period_type: SampleType
    is_gauge: bool
    description: str  #: for :func:`with_head`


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

    def read(self, data: bytes, now_ns: int) -> FastPathProfile | None:
        """Decode an uncompressed profile, as ``prepare_message`` does with ``as_label_sets``.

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
        dropped = dropped_of(numbers[kernels.AT_COUNTERS :])
        if "truncated_stacks" in dropped:  # the kernel has cut their leaves; the slow path cuts the middle
            return None
        declared_ns, time_ns, duration_ns, period, language, names, sent = numbers[
            kernels.AT_DECLARED : kernels.AT_SUMMARY
        ]
        of_types, label_names, of_sets = texts.tobytes().split(BETWEEN_SETS, 2)
        types = (_cached_types if len(of_types) <= _MAX_CACHED_BYTES else _types)(of_types)
        if types is None or check_window(declared_ns, limits, now_ns) is not None:
            return None
        sample_types, period_type, is_gauge, description = types
        has_sets = label_names and not is_gauge
        sender = self._cached_series(b"", False) if has_sets else None
        series = []
        if sender and self._accepts(sender.labels, label_names, numbers[kernels.AT_SUMMARY : kernels.AT_COUNTERS]):
            label_sets = of_sets
        else:
            each = of_sets.split(BETWEEN_SETS)
            series = [cached for of_set in each if (cached := self._cached_series(of_set, is_gauge))]
            if len({cached.placement for cached in series}) < len(each):  # groups need dropping or merging
                return None
            label_sets = label_sets_within(sender.labels, [cached.labels for cached in series]) if sender else b""
        if sender and label_sets:
            series, counts = [sender], [numbers[kernels.AT_ROWS]]
            digests = [digest_label_sets(np.frombuffer(label_sets, np.uint8), rows)]
        else:
            counts, digests = rows[:, 0].tolist(), rows[:, 1:].tolist()
        groups = []
        for at, digest in enumerate(with_head(digests, description, period, duration_ns)):
            labels, hasher, placement = series[at]
            profile_id = profile_id_in(hasher, time_ns, *digest)
            groups.append(FastPathGroup(labels, sample_types, period_type, profile_id, placement, counts[at], at))
        suspects = suspect_content(sent, numbers[kernels.AT_ROWS], 0, bool(names), sample_types, duration_ns)
        if (odd_time := suspect_time(declared_ns, duration_ns, now_ns)) is not None:
            suspects.append(odd_time)
        return FastPathProfile(
            columns=(wide, narrow, single, rows, report),
            text_bytes=len(of_types if label_sets else texts) + self._label_bytes,
            groups=tuple(groups),
            raw_bytes=len(data),
            time_ns=time_ns,
            language=LANGUAGES[language],
            dropped=dropped,
            suspects=tuple(suspects),
            label_sets=label_sets,
        )

    def _accepts(self, sender: Labels, names: bytes, summary: Sequence[int]) -> bool:
        """Return whether no rule, limit or label of the sender can affect the label sets.

        This is the usual case. It needs no cache entry per sender and label set, of which a fleet has too many.
        """
        limits = self._limits
        return (
            not (limits.ingestion_relabeling_rules or summary[HAS_REPEATED_NAME])
            and summary[LONGEST_VALUE] <= limits.max_label_value_length
            and len(sender) + summary[MAX_LABELS] <= limits.max_label_names_per_series
            and len(names) <= _MAX_CACHED_BYTES
            and _can_extend(tuple(dict(sender)), names, limits.max_label_name_length)
        )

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


@bounded_cache(1 << 20)
def _can_extend(sender: tuple[str, ...], encoded: bytes, max_name_bytes: int) -> bool:
    """Return whether sample labels with the encoded names can be added to a sender's labels as they are."""
    names = [name.decode() for name in encoded.split(BEFORE_TEXT)[1:] if 0 < len(name) <= max_name_bytes]
    return len({*sender, *filter(can_label_samples, names)}) == len(sender) + encoded.count(BEFORE_TEXT)


def _types(texts: bytes) -> _Types | None:
    """Decode the sample types and the period type from their names and units. Return None if they are invalid."""
    *named, period = decode_pairs(texts)
    sample_types, period_type = repaired_types(named), plain_type(*period)
    if isinstance(sample_types, Rejection):
        return None
    return _Types(sample_types, period_type, has_gauge(sample_types), describe_types(sample_types, period_type))


_cached_types = lru_cache(_CACHE_SIZE)(_types)
