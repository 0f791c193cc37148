"""Prepares a pushed profile for storage: decode, validate, repair, normalise, split by labels, relabel, assign ids."""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from functools import lru_cache
from hashlib import blake2b
from itertools import chain
from typing import NamedTuple

import numpy as np

from ingest.profiles.label_set_kernels import digest_label_sets
from ingest.profiles.labels.labels import (
    LABEL_SAMPLE_LABELS,
    LABEL_TYPE,
    LABEL_UNIT,
    placement_string,
    split_session,
    validate_labels,
    with_sample_labels,
    without_directives,
)
from ingest.profiles.labels.relabel import RelabelRule, relabel
from ingest.profiles.labels.relabel_text import relabeling_of
from ingest.profiles.labels.sample_labels import label_sets_within
from ingest.profiles.limits import Limits
from ingest.profiles.pprof.decode import DecodedProfile, decode_pprof
from ingest.profiles.pprof.deep_stacks import without_middles
from ingest.profiles.pprof.go import without_type_parameters
from ingest.profiles.pprof.gunzip import gunzip_bounded
from ingest.profiles.pprof.language import Language, language_of
from ingest.profiles.pprof.normalize import (
    NormalizedProfile,
    describe_types,
    merge_rows,
    normalize,
    sample_types_of,
    with_head,
)
from ingest.profiles.pprof.source import with_source
from ingest.profiles.pprof.wire_kernels import DURATION_NANOS, TIME_NANOS
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.record.identity import profile_id_in, series_digest
from ingest.profiles.record.record import encode_record
from ingest.profiles.stacks.columns import Labels, ProfileGroup, SampleType, Symbols
from ingest.profiles.suspects import Suspect, suspect_content, suspect_time
from ingest.profiles.validate import ValidatedProfile, check_profile, check_size
from phlareweb.common.profiles.profile_type import is_gauge_type

_NO_SPANS = np.zeros(0, np.uint64)
#: Limits of the cache that maps sample label sets to series: the number of entries (about 2 kB each), and the
#: characters per label set, including the push's labels. The cache is effective because an agent sends the same routes
#: and tasks in every profile.
_MAX_KNOWN_SETS, _MAX_KNOWN_CHARS = 8192, 1024

#: Key in ``dropped`` for relabelling. Its value is the number of dropped groups, or 1 if no sample type was left.
DROPPED_BY_RULES = Reason.DROPPED_BY_RELABEL_RULES.value


@dataclass(frozen=True, slots=True)
class PreparedGroup(ProfileGroup):
    """The samples of a profile that have the same labels."""

    placement: str = ""

    @property
    def samples(self) -> int:
        """The number of samples."""
        return len(self.sample_node)


@dataclass(frozen=True, slots=True)
class PreparedProfile:
    """A profile ready to be sent to its ingesters."""

    symbols: Symbols
    groups: tuple[PreparedGroup, ...]  #: empty if nothing is left to store; the push still succeeds
    raw_bytes: int  #: uncompressed size, used for limits and usage accounting
    time_ns: int  #: the profile's timestamp, or the time of receipt if it has none
    language: Language
    dropped: dict[str, int]  #: counts of dropped items, by reason
    rejected_groups: tuple[Rejection, ...] = field(default=())  #: invalid label sets; the other groups are stored
    suspects: tuple[Suspect, ...] = ()  #: likely mistakes that do not cause a rejection
    damaged_text: str = ""  #: the first string that was not valid UTF-8, after repair
    label_sets: bytes = b""  #: encoded, one per group, if the groups are stored as one profile of the sender

    def record(self, tenant: str, received_ns: int, groups: Sequence[ProfileGroup]) -> bytes:
        """Encode ``groups`` as a push record."""
        return encode_record(tenant, received_ns, self.symbols, groups, self.label_sets)


class StoredSeries(NamedTuple):
    """The series that stores the samples with a given label set."""

    labels: Labels
    digest: blake2b  #: hash state from which the series' profile ids are computed
    placement: str


def prepare_profile(
    raw: bytes, tenant: str, series_labels: Labels, limits: Limits, now_ns: int
) -> PreparedProfile | Rejection:
    """Prepare one pushed pprof profile, which may be gzipped.

    ``series_labels`` come from :func:`ingest.profiles.labels.labels.prepare_series_labels`. The result depends only on
    the content: the order of samples, strings and ids in ``raw`` affects neither profile ids nor totals.
    """
    data = inflate_profile(raw, limits)
    return data if isinstance(data, Rejection) else prepare_message(data, tenant, series_labels, limits, now_ns)


def inflate_profile(raw: bytes, limits: Limits) -> bytes | Rejection:
    """Decompress a profile if it is gzipped."""
    data = gunzip_bounded(raw, limits.max_profile_size_bytes, limits.max_decompression_ratio)
    if isinstance(data, Rejection) and data.reason is Reason.DECOMPRESSED_TOO_LARGE:
        return check_size(limits.max_profile_size_bytes + 1, limits) or data
    return data


def prepare_message(
    data: bytes, tenant: str, series_labels: Labels, limits: Limits, now_ns: int, *, as_label_sets: bool = False
) -> PreparedProfile | Rejection:
    """Like :func:`prepare_profile`, for a profile that is already decompressed.

    With ``as_label_sets``, the groups share their sender's series where possible, as a distributor stores them.
    Otherwise, each set of sample labels is a series of its own. The two forms have different ids.
    """
    decoded = decode_pprof(data)
    if isinstance(decoded, Rejection):
        return decoded
    checked = check_profile(decoded, limits, now_ns)
    if isinstance(checked, Rejection):
        return checked
    decoded = checked.decoded
    relabeling = relabeling_of(limits)
    if isinstance(relabeling, Rejection):
        return relabeling
    language = language_of(decoded, series_labels)
    normalized = _normalize_profile(decoded, checked, language, series_labels, relabeling.sample_types, limits)
    if isinstance(normalized, Rejection):
        return normalized
    if len(normalized.label_sets) > limits.max_label_groups_per_profile:
        return Rejection(
            Reason.LABEL_GROUPS_LIMIT,
            f"the samples have {len(normalized.label_sets)} different sets of labels, at most "
            f"{limits.max_label_groups_per_profile} are allowed (max_label_groups_per_profile)",
        )
    return _split_into_groups(normalized, checked, language, tenant, series_labels, limits, now_ns, as_label_sets)


def _normalize_profile(
    decoded: DecodedProfile,
    checked: ValidatedProfile,
    language: Language,
    series_labels: Labels,
    rules: Sequence[RelabelRule],
    limits: Limits,
) -> NormalizedProfile | Rejection:
    """Shorten deep stacks, apply language-specific fixes, remove the sample types that rules drop, and normalise."""
    decoded, digests, deep_stacks = without_middles(
        decoded, checked.string_digests, limits.max_profile_stacktrace_depth
    )
    decoded, digests = with_source(decoded, digests, series_labels)
    if language is Language.GO:
        decoded, digests = without_type_parameters(decoded, digests)
    sample_types = sample_types_of(decoded)
    if isinstance(sample_types, Rejection):
        return sample_types
    if rules:
        columns = [column for column, kind in enumerate(sample_types) if _passes_rules(rules, series_labels, kind)]
        decoded = _with_sample_types(decoded, columns)
        sample_types = tuple(sample_types[column] for column in columns)
    normalized = normalize(decoded, digests, sample_types, limits, is_go=language is Language.GO)
    if deep_stacks and not isinstance(normalized, Rejection):
        normalized.dropped["truncated_stacks"] = deep_stacks
    return normalized


def _passes_rules(rules: Sequence[RelabelRule], series_labels: Labels, kind: SampleType) -> bool:
    labels = {**dict(series_labels), LABEL_TYPE: kind.name, LABEL_UNIT: kind.unit}
    return relabel(rules, tuple(labels.items())) is not None


def _with_sample_types(decoded: DecodedProfile, columns: list[int]) -> DecodedProfile:
    """Return a validated profile with only the given value columns."""
    if len(columns) == decoded.type_count:
        return decoded
    values = decoded.values.reshape(decoded.sample_count, decoded.type_count)[:, columns]
    decoded.samples[:, 1] = np.arange(decoded.sample_count + 1) * len(columns)
    return replace(decoded, types=decoded.types[columns], values=np.ascontiguousarray(values).reshape(-1))


def _split_into_groups(
    normalized: NormalizedProfile,
    checked: ValidatedProfile,
    language: Language,
    tenant: str,
    series_labels: Labels,
    limits: Limits,
    now_ns: int,
    as_label_sets: bool,
) -> PreparedProfile:
    """Split a normalised profile into groups, and record what was dropped or looks suspicious."""
    decoded, dropped = normalized.decoded, normalized.dropped
    if checked.truncated_strings:
        dropped["truncated_strings"] = checked.truncated_strings
    if checked.repaired_strings:
        dropped["damaged_texts"] = checked.repaired_strings
    suspects = suspect_content(
        decoded.sample_count,
        len(normalized.kept),
        dropped.get("zero_samples", 0),
        bool(normalized.symbols.function_name.any()),
        normalized.sample_types,
        normalized.duration_ns,
    )
    odd_time = suspect_time(int(decoded.header[TIME_NANOS]), int(decoded.header[DURATION_NANOS]), now_ns)
    if odd_time is not None:
        suspects.append(odd_time)
    groups: tuple[PreparedGroup, ...] = ()
    series: list[StoredSeries] = []
    rejected: tuple[Rejection, ...] = ()
    label_sets = b""
    if not normalized.sample_types:
        dropped, suspects = {DROPPED_BY_RULES: 1}, []
    else:
        series, group_of_set, rejected, dropped_sets = _series_of_sets(
            normalized.label_sets, tenant, series_labels, has_gauge(normalized.sample_types), limits
        )
        if dropped_sets:
            dropped[DROPPED_BY_RULES] = dropped_sets
        if as_label_sets and not has_gauge(normalized.sample_types):
            for sender in _series_of_sets([()], tenant, series_labels, False, limits)[0]:
                label_sets = label_sets_within(sender.labels, [cached.labels for cached in series])
                series = [sender] * len(series) if label_sets else series
        if series:
            groups = _groups(normalized, series, group_of_set, checked.time_ns, label_sets)
    return PreparedProfile(
        normalized.symbols,
        groups,
        checked.raw_bytes,
        checked.time_ns,
        language,
        dropped,
        rejected,
        tuple(suspects),
        checked.repaired_text,
        label_sets,
    )


def _series_of_sets(
    label_sets: Sequence[Labels], tenant: str, series_labels: Labels, is_gauge: bool, limits: Limits
) -> tuple[list[StoredSeries], list[int], tuple[Rejection, ...], int]:
    """Map each set of sample labels to the series in which its samples are stored.

    Returns four values: the distinct series, the series index of each label set (-1 for none), the rejections of
    invalid label sets, and the number of label sets that a relabelling rule dropped.
    """
    series: list[StoredSeries] = []
    group_of_labels: dict[Labels, int] = {}
    group_of_set: list[int] = []
    rejected: list[Rejection] = []
    dropped = 0
    spare_chars = _MAX_KNOWN_CHARS - _characters(series_labels)
    for sample_labels in label_sets:
        series_of = _known_series if _characters(sample_labels) <= spare_chars else stored_series
        set_series = series_of(tenant, series_labels, sample_labels, is_gauge, limits)
        group = -1
        if set_series is None:
            dropped += 1
        elif isinstance(set_series, Rejection):
            rejected.append(set_series)
        elif (group := group_of_labels.setdefault(set_series.labels, len(series))) == len(series):
            series.append(set_series)
        group_of_set.append(group)
    return series, group_of_set, tuple(rejected), dropped


def has_gauge(sample_types: Sequence[SampleType]) -> bool:
    """Return whether any of the sample types is a gauge."""
    return any(is_gauge_type(kind.name) for kind in sample_types)


def stored_series(
    tenant: str, series_labels: Labels, sample_labels: Labels, is_gauge: bool, limits: Limits
) -> StoredSeries | Rejection | None:
    """Return the series for samples with these labels, or None if a relabelling rule drops the samples.

    For a gauge, the series must identify the sending process. The series therefore retains the session id, and has an
    extra label that lists which of its labels came from samples.
    """
    relabeling = relabeling_of(limits)
    if isinstance(relabeling, Rejection):
        return relabeling
    series_labels, session = split_session(series_labels, limits)
    labels = relabel(relabeling.rules, with_sample_labels(series_labels, sample_labels))
    if labels is None:
        return None
    labels = without_directives(labels)
    if (rejection := validate_labels(labels, limits)) is not None:
        return rejection
    if is_gauge:
        of_process = dict(relabel(relabeling.rules, series_labels) or series_labels)
        stored = {name: value for name, value in labels if name != LABEL_SAMPLE_LABELS}
        if of_samples := [name for name in stored if name not in of_process]:
            stored[LABEL_SAMPLE_LABELS] = ",".join(of_samples)
        labels = tuple(sorted({**stored, **dict(session)}.items()))
    return StoredSeries(labels, series_digest(tenant, labels), placement_string(labels))


_known_series = lru_cache(_MAX_KNOWN_SETS)(stored_series)


def _characters(labels: Labels) -> int:
    return sum(map(len, chain.from_iterable(labels)))


def _groups(
    normalized: NormalizedProfile,
    series: Sequence[StoredSeries],
    group_of_set: list[int],
    time_ns: int,
    label_sets: bytes,
) -> tuple[PreparedGroup, ...]:
    """Return one group per series. Label sets that map to the same series are merged."""
    rows = merge_rows(normalized, group_of_set, len(series))
    has_spans, has_traces = rows.spans.any(), rows.traces.any()
    head = describe_types(normalized.sample_types, normalized.period_type), normalized.period, normalized.duration_ns
    if label_sets:
        [digest] = with_head([digest_label_sets(np.frombuffer(label_sets, np.uint8), rows.digests)], *head)
        digests = [digest] * len(series)
    else:
        digests = with_head(rows.digests.tolist(), *head)
    ids = [profile_id_in(cached.digest, time_ns, *digest) for cached, digest in zip(series, digests, strict=True)]
    groups = []
    for group, cached in enumerate(series):
        first, last = rows.offsets[group], rows.offsets[group + 1]
        spans, traces = rows.spans[first:last], rows.traces[first:last]
        groups.append(
            PreparedGroup(
                labels=cached.labels,
                profile_id=ids[group],
                time_ns=time_ns,
                duration_ns=normalized.duration_ns,
                period=normalized.period,
                sample_types=normalized.sample_types,
                period_type=normalized.period_type,
                sample_node=rows.nodes[first:last],
                sample_values=rows.values_of(group),
                sample_span=spans if has_spans and spans.any() else _NO_SPANS,
                sample_trace=traces if has_traces and traces.any() else traces[:0],
                placement=cached.placement,
            )
        )
    return tuple(groups)
