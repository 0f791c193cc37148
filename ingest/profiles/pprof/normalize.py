"""Normalises a validated profile for storage: deduplicated symbols, and one group of rows per sample label set.

The rules are Pyroscope's:

* Numeric labels are dropped, as are samples with no positive value or with an unknown location.
* Equal stacks are merged, and symbols that are used only by dropped samples are removed.
* Addresses in mappings with function names are cleared.
* ``span_id`` (formerly ``profile_id``) and ``trace_id`` stay on the sample. All other string labels split the samples
  into groups.

These deviations from Pyroscope lose no data:

* A stack that is too deep keeps its leaf, see :mod:`ingest.profiles.pprof.deep_stacks`.
* A negative value is set to 0 without dropping the other values of its sample.
* Samples are not dropped because a location lacks its mapping or function, or has neither lines nor an address. A
  location without lines retains its address in any mapping.
* Randomised (ASLR) addresses are made relative to the start of their file.
* Characters that are not allowed in a profile type become ``_``: a dash in a sample type, and a colon in any type or
  unit. A sample type without a unit gets the unit ``count``.
"""

import secrets
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import cache
from typing import Any

import numpy as np
import xxhash

from ingest.profiles.limits import Limits
from ingest.profiles.pprof import normalize_kernels as kernels
from ingest.profiles.pprof import wire_kernels as wire
from ingest.profiles.pprof.decode import DecodedProfile
from ingest.profiles.pprof.digest_kernels import digest_strings
from ingest.profiles.pprof.go import with_whole_stacks
from ingest.profiles.pprof.tree_kernels import build_tree, emit_symbols
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.columns import I64, U32, U64, SampleType, Symbols, no_traces
from ingest.scheduling.bounded_cache import bounded_cache

#: Default unit of a sample type. A profile type with an empty part could not be queried.
_NO_UNIT = "count"

#: Affects only the layout of hash tables, never a result; see normalize_kernels.
SLOT_SEED = np.uint64(secrets.randbits(64))


@cache
def reserved_labels() -> U64:
    """Return the digests of the label names that are excluded from label sets, in the order that the kernel expects.

    The digests are computed lazily, because the first kernel call loads the JIT compiler, which CLI commands do not
    need.
    """
    raw = np.frombuffer(b"span_idprofile_idtrace_id", np.uint8)
    digests = np.empty((3, 2), np.uint64)
    digest_strings(raw, np.array([[0, 7], [7, 10], [17, 8]]), digests)
    return digests


@dataclass(frozen=True, slots=True)
class NormalizedProfile:
    """A profile with deduplicated symbols. Its samples are merged later, once the series of each label set is known."""

    symbols: Symbols
    sample_types: tuple[SampleType, ...]
    period_type: SampleType
    period: int
    duration_ns: int
    dropped: dict[str, int]  #: non-zero counts of dropped samples and values, by reason
    label_sets: tuple[tuple[tuple[str, str], ...], ...]  #: string labels of each set
    decoded: DecodedProfile
    kept: I64  #: int64[n], rows of the selected samples
    leaves: I64  #: int64[n], leaf node of each selected sample
    node_digests: U64  #: uint64[N, 2]
    sample_sets: I64  #: int64[n], label set of each selected sample
    spans: U64  #: uint64[n]
    traces: U64  #: uint64[n, 2]; or uint64[0, 2] when no sample has one


@dataclass(frozen=True, slots=True)
class Rows:
    """The merged rows of all groups, sorted by group and then by node."""

    offsets: list[int]  #: first row of each group, followed by the total row count
    nodes: U32
    spans: U64
    traces: U64  #: uint64[r, 2]; or uint64[0, 2] when no sample has one
    values: I64  #: flat; one block per group, ordered by sample type and then by row
    digests: U64  #: uint64[G, 2], of each group's samples
    type_count: int

    def values_of(self, group: int) -> I64:
        """Return the values of one sample group, as a C-contiguous int64 array of shape [sample types, rows]."""
        first, last = self.offsets[group], self.offsets[group + 1]
        return self.values[first * self.type_count : last * self.type_count].reshape(self.type_count, last - first)


def normalize(
    decoded: DecodedProfile,
    string_digests: U64,
    sample_types: tuple[SampleType, ...],
    limits: Limits,
    *,
    is_go: bool = False,
) -> NormalizedProfile | Rejection:
    """Normalise a validated profile. Its tables are modified and must not be reused.

    ``sample_types`` comes from :func:`sample_types_of`. With ``is_go``, truncated Go stacks are repaired.
    """
    counts = np.zeros(kernels.COUNTERS, np.int64)
    selected = kernels.select_samples(
        decoded.samples,
        decoded.refs,
        decoded.values,
        decoded.mappings,
        decoded.locations,
        decoded.lines,
        decoded.functions,
        len(sample_types),
        SLOT_SEED,
        counts,
    )
    overflow = int(counts[kernels.OVERFLOW_TYPE])
    if overflow:
        return Rejection(
            Reason.MALFORMED_PROFILE,
            f"malformed profile: the values of sample type {sample_types[overflow - 1].name!r} "
            "add up to more than 64 bits",
        )
    if is_go:
        decoded = with_whole_stacks(decoded, selected, string_digests, SLOT_SEED)
    symbols, leaves, node_digests = _symbols(decoded, string_digests, selected, limits, counts)
    sample_sets, spans, traces, label_sets = _label_sets(decoded, string_digests, selected)
    period_type, period_unit = decoded.header[wire.PERIOD_TYPE : wire.PERIOD_UNIT + 1].tolist()
    return NormalizedProfile(
        symbols=symbols,
        sample_types=sample_types,
        period_type=plain_type(decoded.string(period_type), decoded.string(period_unit)),
        period=int(decoded.header[wire.PERIOD]),
        duration_ns=int(decoded.header[wire.DURATION_NANOS]),
        dropped=dropped_of(counts.tolist()),
        label_sets=label_sets,
        decoded=decoded,
        kept=selected,
        leaves=leaves,
        node_digests=node_digests,
        sample_sets=sample_sets,
        spans=spans,
        traces=traces,
    )


def merge_rows(normalized: NormalizedProfile, group_of_set: list[int], group_count: int) -> Rows:
    """Sum the samples of each sample group.

    ``group_of_set`` gives the group of each label set, or -1 if the label set belongs to no group.
    """
    groups = normalized.sample_sets
    if len(group_of_set) > 1 or group_of_set != [0]:
        groups = np.array(group_of_set, np.int64)[groups]
    type_count = len(normalized.sample_types)
    offsets, nodes, spans, traces, values, digests = kernels.merge_rows(
        normalized.kept,
        normalized.decoded.samples,
        normalized.decoded.values,
        type_count,
        normalized.leaves,
        normalized.node_digests,
        groups,
        normalized.spans,
        normalized.traces,
        group_count,
        SLOT_SEED,
    )
    return Rows(offsets.tolist(), nodes, spans, traces, values, digests, type_count)


def sample_types_of(decoded: DecodedProfile) -> tuple[SampleType, ...] | Rejection:
    """Return the sample types of a profile, repaired by :func:`repaired_types`."""
    return repaired_types([(decoded.string(name), decoded.string(unit)) for name, unit in decoded.types.tolist()])


def repaired_types(named: Iterable[tuple[str, str]]) -> tuple[SampleType, ...] | Rejection:
    """Return sample types with sanitised names and units, or a rejection if a type has no name or occurs twice."""
    types = tuple([SampleType(_plain(name).replace("-", "_"), _plain(unit) or _NO_UNIT) for name, unit in named])
    if not all(kind.name for kind in types):
        return Rejection(Reason.MALFORMED_PROFILE, "malformed profile: a sample type has no name")
    if len(set(types)) < len(types):
        twice = next(kind for kind in types if types.count(kind) > 1)
        return Rejection(
            Reason.MALFORMED_PROFILE, f"malformed profile: sample type {twice.name!r} {twice.unit!r} occurs twice"
        )
    return types


def plain_type(name: str, unit: str) -> SampleType:
    """Return a period type with a sanitised name and unit."""
    return SampleType(_plain(name), _plain(unit))


def _plain(text: str) -> str:
    """Replace colons in a type or unit, because they separate the parts of a profile type."""
    return text.replace(":", "_")


def _symbols(
    decoded: DecodedProfile, string_digests: U64, selected: I64, limits: Limits, counts: I64
) -> tuple[Symbols, I64, U64]:
    """Return the symbols of the selected samples, the leaf node of each sample, and the digest of each node."""
    leaves, parents, node_locations, node_digests, sources, function_digests, mapping_digests = build_tree(
        selected,
        decoded.samples,
        decoded.refs,
        decoded.mappings,
        decoded.locations,
        decoded.lines,
        decoded.functions,
        string_digests,
        limits.max_profile_stacktrace_depth,
        SLOT_SEED,
        counts,
    )
    columns: tuple[Any, ...] = emit_symbols(
        decoded.raw,
        decoded.mappings,
        decoded.locations,
        decoded.lines,
        decoded.functions,
        decoded.strings,
        string_digests,
        function_digests,
        mapping_digests,
        sources,
        SLOT_SEED,
    )
    columns += (parents, node_locations)
    return Symbols(*columns), leaves, node_digests


def _label_sets(
    decoded: DecodedProfile, string_digests: U64, selected: I64
) -> tuple[I64, U64, U64, tuple[tuple[tuple[str, str], ...], ...]]:
    """Return the label set, span id and trace id of each selected sample, and the labels of each set."""
    if not len(decoded.labels):
        no_sets = np.zeros(len(selected), np.int64)
        return no_sets, np.zeros(len(selected), np.uint64), no_traces(), ((),) if len(selected) else ()
    sets, spans, traces, members = kernels.group_samples(
        decoded.raw,
        selected,
        decoded.samples,
        decoded.labels,
        decoded.strings,
        string_digests,
        reserved_labels(),
        SLOT_SEED,
    )
    return sets, spans, traces, tuple([_labels_of(decoded, sample) for sample in members.tolist()])


def _labels_of(decoded: DecodedProfile, sample: int) -> tuple[tuple[str, str], ...]:
    """Return the sorted string labels of a sample, without span and trace ids."""
    first, last = decoded.samples[sample : sample + 2, 2].tolist()
    if first == last:
        return ()
    pairs: Iterable[tuple[str, str]] = [
        (decoded.string(key), decoded.string(value)) for key, value in decoded.labels[first:last].tolist() if value != 0
    ]
    return tuple(sorted(pair for pair in pairs if pair[0] not in _RESERVED_NAMES))


def dropped_of(counts: Sequence[int]) -> dict[str, int]:
    """Convert the kernels' counters to counts of dropped items by reason."""
    if not any(counts[kernels.NEGATIVE :]):
        return {}
    named = {
        "negative_samples": kernels.NEGATIVE,
        "negative_values": kernels.NEGATIVE_VALUES,
        "zero_samples": kernels.ZERO,
        "samples_with_unknown_location": kernels.UNKNOWN_LOCATION,
        "truncated_stacks": kernels.TRUNCATED_STACKS,
    }
    return {why: counts[counter] for why, counter in named.items() if counts[counter]}


def with_head(digests: Sequence[Sequence[int]], of_types: str, period: int, duration_ns: int) -> list[list[int]]:
    """Hash a profile's types, period and duration into the digests of its samples.

    Each digest consists of two 64-bit halves. ``of_types`` comes from :func:`describe_types`.
    """
    hi, lo = divmod(xxhash.xxh3_128_intdigest(f"{of_types}{period}, {duration_ns}))".encode()), 1 << 64)
    return [[(a + hi) % (1 << 64), (b + lo) % (1 << 64)] for a, b in digests]


@bounded_cache(1 << 20)
def describe_types(sample_types: tuple[SampleType, ...], period_type: SampleType) -> str:
    """Return the description of the profile's types that :func:`with_head` includes in its hash.

    The text is formatted like a Python tuple. That format must not change, because the ids of stored profiles depend on
    it.
    """
    types = [(kind.name, kind.unit) for kind in sample_types]
    return f"({types!r}, ({period_type.name!r}, {period_type.unit!r}, "


_RESERVED_NAMES = frozenset({"span_id", "profile_id", "trace_id"})
