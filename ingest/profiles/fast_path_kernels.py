"""The two kernels that turn the bytes of a profile into push record bodies.

:func:`read_profile` calls the same kernels as the slow path, in the same order. It returns empty arrays if the profile
has to be rejected or repaired, and :mod:`ingest.profiles.prepare` then decodes it again. :func:`pack_record` encodes
selected sample groups of the profile.
"""

from typing import Any

import numpy as np

from ingest.jit.byte_copy import copy_bytes
from ingest.jit.decorators import kernel
from ingest.jit.leaf import leaf
from ingest.profiles.label_set_kernels import SUMMARY_SIZE, encode_label_sets
from ingest.profiles.pprof.check_kernels import TRUNCATED_STRINGS, check_records
from ingest.profiles.pprof.decode import COLUMNS, FREE_BYTES, MAX_BYTES_PER_RAW_BYTE
from ingest.profiles.pprof.digest_kernels import digest_strings
from ingest.profiles.pprof.go_kernels import may_be_cut, repair_stacks, without_type_parameters
from ingest.profiles.pprof.language_kernels import likely_language
from ingest.profiles.pprof.normalize_kernels import COUNTERS, OVERFLOW_TYPE, group_samples, merge_rows, select_samples
from ingest.profiles.pprof.source import MAX_BUILD_IDS
from ingest.profiles.pprof.tree_kernels import build_tree, emit_symbols, location_digests
from ingest.profiles.pprof.varint_kernels import OK
from ingest.profiles.pprof.wire_kernels import (
    DURATION_NANOS,
    FUNCTION_COLUMNS,
    FUNCTIONS,
    HEADER_SIZE,
    LABEL_COLUMNS,
    LABELS,
    LINE_COLUMNS,
    LINES,
    LOCATION_COLUMNS,
    LOCATIONS,
    MAPPING_COLUMNS,
    MAPPINGS,
    PERIOD,
    PERIOD_TYPE,
    PERIOD_UNIT,
    REFS,
    SAMPLE_COLUMNS,
    SAMPLES,
    SCRATCH_SIZE,
    STRING_COLUMNS,
    STRINGS,
    TIME_NANOS,
    TYPE_COLUMNS,
    TYPES,
    VALUES,
    count_records,
    fill_records,
)
from ingest.profiles.stacks.columns import I64, U8, U32, U64

#: Indices into the report. It starts with the symbol counts in the order of a record header. Then come the total row
#: count, the sample type count, whether rows have trace ids, the declared and the stored timestamp, and so on. The
#: summary of the label sets and the normalisation counters are last.
AT_ROWS, AT_TYPES, AT_TRACED = range(7, 10)
AT_DECLARED, AT_TIME, AT_DURATION, AT_PERIOD, AT_LANGUAGE, AT_NAMES, AT_SENT, AT_SUMMARY = range(10, 18)
AT_COUNTERS = AT_SUMMARY + SUMMARY_SIZE
REPORT_SIZE = AT_COUNTERS + COUNTERS

#: Indices into ``bounds``.
MAX_TYPES, MAX_SAMPLES, MAX_SAMPLE_LABELS, MAX_STRING_BYTES, MAX_DEPTH, MAX_GROUPS = range(6)

#: Index of Go in the list of languages.
GO = 0

_QUOTE, _BACKSLASH, _SPACE = 0x22, 0x5C, 0x20


@kernel
def _tables(raw: U8, header: I64) -> Any:
    """Decode a pprof message. Return a validity flag, followed by the tables of a
    :class:`~ingest.profiles.pprof.decode.DecodedProfile`.
    """
    is_read = count_records(raw, header) == OK
    size = 0
    for table in range(len(COLUMNS)):
        size += 8 * header[table] * COLUMNS[table]
    is_read &= size <= max(FREE_BYTES, MAX_BYTES_PER_RAW_BYTE * len(raw))
    if not is_read:
        header[:] = 0
    types = np.zeros((header[TYPES], TYPE_COLUMNS), np.int64)
    samples = np.zeros((header[SAMPLES] + 1, SAMPLE_COLUMNS), np.int64)
    refs, values = np.empty(header[REFS], np.int64), np.empty(header[VALUES], np.int64)
    labels = np.empty((header[LABELS], LABEL_COLUMNS), np.int64)
    mappings = np.empty((header[MAPPINGS], MAPPING_COLUMNS), np.int64)
    locations = np.zeros((header[LOCATIONS] + 1, LOCATION_COLUMNS), np.int64)
    lines = np.empty((header[LINES], LINE_COLUMNS), np.int64)
    functions = np.zeros((header[FUNCTIONS], FUNCTION_COLUMNS), np.int64)
    strings = np.empty((header[STRINGS], STRING_COLUMNS), np.int64)
    if is_read:
        status = fill_records(
            raw, header, types, samples, refs, values, labels, mappings, locations, lines, functions, strings,
            np.zeros(SCRATCH_SIZE, np.int64),
        )  # fmt: skip
        is_read = status == OK
    return is_read, types, samples, refs, values, labels, mappings, locations, lines, functions, strings


@kernel
def _documents(raw: U8, strings: I64, mappings: I64, before: U8, after: U8) -> Any:
    """Wrap each build id in a JSON document, between ``before`` and ``after``.

    Returns the bytes of the documents and their string table rows. The caller appends both to the profile's string
    table. Returns no rows if there are too many build ids, or if a build id needs JSON escaping.
    """
    documents = np.full(len(strings), -1, np.int64)
    for row in range(len(mappings)):
        documents[mappings[row, 5]] = 0
    count = 0
    size = 0
    for text in range(len(strings)):
        if documents[text] == 0:
            documents[text] = len(strings) + count
            count += 1
            size += len(before) + strings[text, 1] + len(after)
    out = np.empty(size, np.uint8)
    rows = np.empty((count, 2), np.int64)
    target = 0
    for text in range(len(strings)):
        if documents[text] < 0:
            continue
        start, length = strings[text]
        for position in range(start, start + length):
            if raw[position] < _SPACE or raw[position] == _QUOTE or raw[position] == _BACKSLASH:
                count = 0
        row = rows[documents[text] - len(strings)]
        row[0] = len(raw) + target
        row[1] = len(before) + length + len(after)
        out[target : target + len(before)] = before
        out[target + len(before) : target + len(before) + length] = raw[start : start + length]
        target += row[1]
        out[target - len(after) : target] = after
    if count > MAX_BUILD_IDS:
        count = 0
    for row in range(len(mappings) if count else 0):
        mappings[row, 5] = documents[mappings[row, 5]]
    return out, rows[:count]


@kernel
def _with_texts(raw: U8, strings: I64, digests: U64, added: U8, rows: I64) -> Any:
    """Append the strings in ``added`` to the string table. Return the new table's bytes, rows and digests."""
    texts = np.empty(len(raw) + len(added), np.uint8)
    copy_bytes(texts, 0, raw, 0, len(raw))
    copy_bytes(texts, len(raw), added, 0, len(added))
    fresh = np.empty((len(rows), 2), np.uint64)
    digest_strings(texts, rows, fresh)
    return texts, np.concatenate((strings, rows)), np.concatenate((digests, fresh))


@leaf
@kernel
def _put(planes: U8, at: int, column: Any, words: int) -> int:
    """Write a column into ``planes``, starting at word index ``at``. Return the index after the last word.

    Each byte plane is ``words`` bytes long. The first plane has the lowest byte of every word, and so on.
    """
    for plane in range(len(planes) // max(words, 1)):
        target = planes[plane * words + at : plane * words + at + len(column)]
        shift = np.uint64(8 * plane)
        for index in range(len(column)):
            target[index] = np.uint8(np.uint64(column[index]) >> shift)
    return at + len(column)


@leaf
@kernel
def _append(words: Any, at: int, column: Any) -> int:
    """Write a column starting at word ``at``. Return the end index."""
    for index in range(len(column)):
        words[at + index] = column[index]
    return at + len(column)


@kernel
def _by_width(symbols: Any, parents: U32, node_locations: U32, nodes: U32, values: I64, spans: U64, traces: U64) -> Any:
    """Concatenate the columns into three arrays, one per element width (8, 4 and 1 bytes).

    In each array, the symbol columns come first, in record order, followed by the rows of all groups.
    """
    size = len(symbols[0]) + len(symbols[15]) + len(symbols[5]) + len(symbols[17]) + 3 * len(symbols[6])
    wide = np.empty(size + len(symbols[13]) + len(values) + len(spans) + len(traces), np.uint64)
    at = _append(wide, _append(wide, 0, symbols[0]), symbols[15])
    at = _append(wide, _append(wide, at, symbols[5]), symbols[17])
    at = _append(wide, _append(wide, at, symbols[6]), symbols[7])
    at = _append(wide, _append(wide, at, symbols[8]), symbols[13])
    _append(wide, _append(wide, _append(wide, at, values), spans), traces)
    size = 3 * len(symbols[2]) + 3 * len(symbols[9]) + len(symbols[12]) + len(symbols[16])
    narrow = np.empty(size + 2 * len(parents) + len(nodes), np.uint32)
    at = _append(narrow, _append(narrow, 0, symbols[2]), symbols[3])
    at = _append(narrow, _append(narrow, at, symbols[4]), symbols[9])
    at = _append(narrow, _append(narrow, at, symbols[10]), symbols[11])
    at = _append(narrow, _append(narrow, at, symbols[12]), symbols[16])
    _append(narrow, _append(narrow, _append(narrow, at, parents), node_locations), nodes)
    single = np.empty(len(symbols[1]) + len(symbols[14]), np.uint8)
    copy_bytes(single, 0, symbols[1], 0, len(symbols[1]))
    copy_bytes(single, len(symbols[1]), symbols[14], 0, len(symbols[14]))
    return wide, narrow, single


@leaf
@kernel
def _has_any(words: U64, first: int, end: int) -> Any:
    while first < end and words[first] == 0:
        first += 1
    return first < end


@kernel
def pack_record(
    wide: U64, narrow: U32, single: U8, rows: U64, report: I64, chosen: I64, lengths: U32, refs: U32, texts: U8,
    ids: U8, counts: I64,
) -> U8:  # fmt: skip
    """Encode selected groups from :func:`read_profile` as a record body, and fill in ``counts``.

    chosen: int64[g, 2], the index and the label count of each group. The layout is that of
    :func:`ingest.profiles.record.record_columns.pack_body`.
    """
    total, types, groups = report[AT_ROWS], report[AT_TYPES], len(chosen)
    traces = len(wide) - 2 * total * report[AT_TRACED]  # start offsets of the row columns
    spans, nodes = traces - total, len(narrow) - total
    values = spans - total * types
    starts = np.zeros(len(rows) + 1, np.int64)
    for group in range(len(rows)):
        starts[group + 1] = starts[group] + np.int64(rows[group, 0])
    group_counts, times = np.empty(4 * groups, np.uint32), np.empty(3 * groups, np.uint64)
    samples = with_spans = 0
    is_traced = False
    for index in range(groups):
        first, end = starts[chosen[index, 0]], starts[chosen[index, 0] + 1]
        own_spans = end - first if _has_any(wide, spans + first, spans + end) else 0
        is_traced |= report[AT_TRACED] > 0 and _has_any(wide, traces + 2 * first, traces + 2 * end)
        group_counts[4 * index], group_counts[4 * index + 1] = chosen[index, 1], types
        group_counts[4 * index + 2], group_counts[4 * index + 3] = end - first, own_spans
        for column in range(3):
            times[column * groups + index] = report[AT_TIME + column]
        samples, with_spans = samples + end - first, with_spans + own_spans
    with_traces = 2 * samples if is_traced else 0
    for index in range(AT_ROWS):
        counts[index] = report[index]
    for index, count in enumerate(
        (samples, samples * types, with_spans, groups, len(lengths), len(texts), len(refs), with_traces)
    ):
        counts[AT_ROWS + index] = count

    words_8 = values + samples * types + with_spans + with_traces + len(times)
    words_4 = nodes + samples + len(group_counts) + len(lengths) + len(refs)
    singles = 8 * words_8 + 4 * words_4
    body = np.empty(singles + len(single) + len(texts) + len(ids), np.uint8)
    planes_8, planes_4 = body[: 8 * words_8], body[8 * words_8 : singles]
    at_value, at_node = _put(planes_8, 0, wide[:values], words_8), _put(planes_4, 0, narrow[:nodes], words_4)
    at_span = at_value + samples * types
    at_trace = at_span + with_spans
    for index in range(groups):
        first, end = starts[chosen[index, 0]], starts[chosen[index, 0] + 1]
        at_value = _put(planes_8, at_value, wide[values + first * types : values + end * types], words_8)
        at_node = _put(planes_4, at_node, narrow[nodes + first : nodes + end], words_4)
        if group_counts[4 * index + 3] > 0:
            at_span = _put(planes_8, at_span, wide[spans + first : spans + end], words_8)
        if is_traced:
            at_trace = _put(planes_8, at_trace, wide[traces + 2 * first : traces + 2 * end], words_8)
    _put(planes_8, at_trace, times, words_8)
    _put(planes_4, _put(planes_4, _put(planes_4, at_node, group_counts, words_4), lengths, words_4), refs, words_4)
    copy_bytes(body, singles, single, 0, len(single))
    copy_bytes(body, singles + len(single), texts, 0, len(texts))
    copy_bytes(body, singles + len(single) + len(texts), ids, 0, len(ids))
    return body


@kernel
def pack_labelled_record(
    wide: U64, narrow: U32, single: U8, rows: U64, report: I64, chosen: I64, lengths: U32, refs: U32, texts: U8,
    profile_id: U8, label_sets: U8, counts: I64,
) -> U8:  # fmt: skip
    """Like :func:`pack_record`, for all groups as one profile with label sets.

    ``chosen``, ``lengths``, ``refs`` and ``texts`` describe one group with the sender's labels. The other groups repeat
    its types and id.
    """
    groups, first_type = len(rows), 2 * chosen[0, 1]
    every = np.zeros((groups, 2), np.int64)
    every[0, 1] = chosen[0, 1]
    all_refs = np.empty(first_type + groups * (len(refs) - first_type), np.uint32)
    at = _append(all_refs, 0, refs[:first_type])
    ids = np.empty(groups * len(profile_id), np.uint8)
    for group in range(groups):
        every[group, 0] = group
        at = _append(all_refs, at, refs[first_type:])
        copy_bytes(ids, group * len(profile_id), profile_id, 0, len(profile_id))
    all_lengths = np.empty(len(lengths) + 1, np.uint32)
    all_lengths[_append(all_lengths, 0, lengths)] = len(label_sets)
    all_texts = np.empty(len(texts) + len(label_sets), np.uint8)
    copy_bytes(all_texts, 0, texts, 0, len(texts))
    copy_bytes(all_texts, len(texts), label_sets, 0, len(label_sets))
    return pack_record(wide, narrow, single, rows, report, every, all_lengths, all_refs, all_texts, ids, counts)


@kernel
def read_profile(
    raw: U8, now_ns: int, reserved: U64, bounds: I64, language: int, before: U8, after: U8, suffixes: U8,
    suffix_offsets: I64, suffix_languages: I64, prefixes: U8, prefix_offsets: I64, prefix_languages: I64, seed: Any,
    report: I64,
) -> Any:  # fmt: skip
    """Decode, validate and normalise a profile. Return empty arrays if it needs the slow path.

    Returns five arrays. The first three contain the columns, grouped by element width. The fourth is a uint64[G, 3]
    with each group's row count and digest. The fifth has the names and units of the sample types and of the period
    type, the label names and the label set of each group, see :func:`encode_label_sets`.

    raw: uint8[n], read-only. reserved: as for ``group_samples``. language: as declared by the agent, or -1. before,
    after: bytes to wrap each build id in; empty to leave it unchanged. report: int64[REPORT_SIZE], zeroed.
    """
    no_bytes = np.empty(0, np.uint8)
    nothing = np.empty(0, np.uint64), np.empty(0, np.uint32), no_bytes, np.empty((0, 3), np.uint64), no_bytes
    header = np.zeros(HEADER_SIZE, np.int64)
    is_read, types, samples, refs_of, values, labels, mappings, locations, lines, functions, strings = _tables(
        raw, header)  # fmt: skip
    if not is_read or not 0 < len(types) <= bounds[MAX_TYPES] or len(samples) - 1 > bounds[MAX_SAMPLES]:
        return nothing
    status = check_records(
        raw, types, samples, labels, mappings, locations, functions, strings, bounds[MAX_SAMPLE_LABELS],
        bounds[MAX_STRING_BYTES], report,
    )  # fmt: skip
    if status != OK or report[TRUNCATED_STRINGS] > 0:
        return nothing
    digests = np.empty((len(strings), 2), np.uint64)
    if digest_strings(raw, strings, digests) >= 0:
        return nothing
    if language < 0:
        language = likely_language(
            raw, strings, suffixes, suffix_offsets, suffix_languages, prefixes, prefix_offsets, prefix_languages
        )
    if not (0 <= header[PERIOD_TYPE] < len(strings) and 0 <= header[PERIOD_UNIT] < len(strings)):
        return nothing
    all_raw = raw
    if len(before) > 0 and len(mappings) > 0:
        added, rows = _documents(raw, strings, mappings, before, after)
        if len(rows) == 0:
            return nothing
        all_raw, strings, digests = _with_texts(raw, strings, digests, added, rows)
    if language == GO:
        added, rows = without_type_parameters(all_raw, strings, functions)
        if len(rows) > 0:
            all_raw, strings, digests = _with_texts(all_raw, strings, digests, added, rows)
    counts = report[AT_COUNTERS:]
    selected = select_samples(samples, refs_of, values, mappings, locations, lines, functions, len(types), seed, counts)
    if len(selected) == 0 or counts[OVERFLOW_TYPE] > 0:
        return nothing
    if language == GO and may_be_cut(all_raw, strings, types, selected, samples):
        refs_of, sample_offsets = repair_stacks(
            selected, samples, refs_of, location_digests(mappings, locations, lines, functions, digests), seed
        )
        samples[:, 0] = sample_offsets
    leaves, parents, node_locations, node_digests, sources, function_digests, mapping_digests = build_tree(
        selected, samples, refs_of, mappings, locations, lines, functions, digests, bounds[MAX_DEPTH], seed, counts
    )
    symbols = emit_symbols(
        all_raw, mappings, locations, lines, functions, strings, digests, function_digests, mapping_digests, sources,
        seed,
    )  # fmt: skip
    sets, spans, traces, members = group_samples(raw, selected, samples, labels, strings, digests, reserved, seed)
    if len(members) > bounds[MAX_GROUPS]:
        return nothing
    of_types = np.empty(types.size + 2, np.int64)
    _append(of_types, _append(of_types, 0, types.ravel()), header[PERIOD_TYPE : PERIOD_UNIT + 1])
    summary = report[AT_SUMMARY:AT_COUNTERS]
    texts = encode_label_sets(raw, strings, digests, reserved, samples, labels, members, of_types, summary)
    if len(texts) == 0:
        return nothing
    offsets, nodes, spans, traces, sums, row_digests = merge_rows(
        selected, samples, values, len(types), leaves, node_digests, sets, spans, traces, len(members), seed
    )
    rows_of = np.empty((len(members), 3), np.uint64)
    for group in range(len(members)):
        rows_of[group, 0] = offsets[group + 1] - offsets[group]
        rows_of[group, 1], rows_of[group, 2] = row_digests[group, 0], row_digests[group, 1]
    declared_ns = header[TIME_NANOS]
    for index, count in enumerate(
        (
            len(symbols[0]) - 1, len(symbols[1]), len(symbols[2]), len(symbols[6]), len(symbols[12]), len(symbols[16]),
            len(parents), len(nodes), len(types), np.int64(len(traces) > 0),
            declared_ns, declared_ns if declared_ns > 0 else now_ns,
            header[DURATION_NANOS], header[PERIOD], language, np.int64(symbols[2].any()), len(samples) - 1,
        )
    ):  # fmt: skip
        report[index] = count
    wide, narrow, single = _by_width(symbols, parents, node_locations, nodes, sums, spans, traces.ravel())
    return wide, narrow, single, rows_of, texts


def warm_up() -> None:
    """Compile the kernels for the dtypes used in production."""
    raw, bounds, report = np.frombuffer(b"\x0a\x00", np.uint8), np.zeros(6, np.int64), np.zeros(REPORT_SIZE, np.int64)
    texts, offsets, refs = np.zeros(1, np.uint8), np.array([0, 1]), np.zeros(2, np.uint32)
    marks, reserved = (texts, offsets, offsets, texts, offsets, offsets), np.zeros((3, 2), np.uint64)
    wide, narrow, single, rows, _ = read_profile(
        raw, 0, reserved, bounds, -1, texts, texts, *marks, np.uint64(1), report
    )
    columns, chosen = (wide, narrow, single, rows, report), np.zeros((1, 2), np.int64)
    pack_record(*columns, chosen[:0], refs, refs, texts, texts, report.copy())
    pack_labelled_record(
        *columns[:3], np.zeros((1, 3), np.uint64), report, chosen, refs, refs, texts, raw, raw, report.copy()
    )
