"""Builds the columns of one pprof message from OTLP samples, copying only the dictionary entries that they use."""

from collections.abc import Callable
from dataclasses import dataclass

import numpy as np

from ingest.profiles.formats.message_fields import ranges
from ingest.profiles.formats.otlp.decode import Dictionary, OtlpSamples
from ingest.profiles.formats.otlp.references import OtlpStacks
from ingest.profiles.pprof.message import (
    FunctionColumns,
    LocationColumns,
    MappingColumns,
    SampleColumns,
    StringTable,
)
from ingest.profiles.stacks.columns import (
    I64,
    MAPPING_HAS_FILENAMES,
    MAPPING_HAS_FUNCTIONS,
    MAPPING_HAS_LINE_NUMBERS,
    U32,
)

#: Mapping attributes that identify the binary, in order of preference.
BUILD_ID_KEYS = (
    "process.executable.build_id.gnu",
    "process.executable.build_id.go",
    "process.executable.build_id.htlhash",
)
_SYMBOLIZED = MAPPING_HAS_FUNCTIONS | MAPPING_HAS_FILENAMES | MAPPING_HAS_LINE_NUMBERS

_SPAN_ID_BYTES, _TRACE_ID_BYTES = 8, 16
#: A table of this many entries is scanned in the time that sorting takes per index.
_MARKED_ENTRIES = 256

LabelOf = Callable[[int], tuple[str, str] | None]  #: converts a dictionary attribute to a label


@dataclass(frozen=True, slots=True)
class Tables:
    """The tables of a pprof message that are built from the samples and the dictionary."""

    strings: StringTable
    functions: FunctionColumns
    mappings: MappingColumns
    locations: LocationColumns
    samples: SampleColumns


def location_count(stacks: OtlpStacks, stack: I64) -> int:
    """Return the total number of locations in the given stacks."""
    return int((stacks.offsets[stack + 1] - stacks.offsets[stack]).sum())


def build_tables(dictionary: Dictionary, stacks: OtlpStacks, samples: OtlpSamples, label_of: LabelOf) -> Tables:
    """Build the pprof tables for these single-valued samples."""
    location_offsets, picked = select_lists(stacks.offsets, samples.stack)
    locations, sample_location = _distinct(stacks.locations[picked], len(dictionary.locations))
    line_offsets, picked_lines = select_lists(dictionary.line_offsets, locations)
    lines = dictionary.lines[picked_lines]
    functions, line_function = _distinct(lines[:, 0], len(dictionary.functions))
    mapping_of = dictionary.locations[locations, 0]
    is_mapped = (mapping_of != 0) | dictionary.has_first_mapping
    mappings, positions = _distinct(mapping_of[is_mapped], len(dictionary.mappings))
    location_mapping = np.zeros(len(locations), np.uint32)
    location_mapping[is_mapped] = positions + 1

    names = dictionary.functions[functions]
    mapping = dictionary.mappings[mappings]
    strings, text = _distinct(np.concatenate((names[:, :3].T.ravel(), mapping[:, 3], [0])), dictionary.strings.shape[1])
    name, system_name, filename = text[: 3 * len(names)].reshape(3, -1)
    start, limit, offset = mapping[:, :3].T.astype(np.uint64)
    texts = _Texts(dictionary, strings)
    build_ids = [texts.index(_build_id(dictionary, mapping, label_of)) for mapping in mappings.tolist()]
    labels = _labels(dictionary, samples, label_of, texts)
    return Tables(
        strings=texts.table(),
        functions=FunctionColumns(name, system_name, filename, np.ascontiguousarray(names[:, 3])),
        mappings=MappingColumns(
            start,
            limit,
            offset,
            filename=text[3 * len(names) : -1],
            build_id=np.array(build_ids, np.uint32),
            flags=_flags(len(mappings), location_mapping[line_offsets[1:] == line_offsets[:-1]]),
        ),
        locations=LocationColumns(
            mapping=location_mapping,
            address=dictionary.locations[locations, 1].astype(np.uint64),
            line_offsets=line_offsets,
            line_function=line_function,
            line_number=np.ascontiguousarray(lines[:, 1]),
        ),
        samples=SampleColumns(location_offsets, sample_location, samples.value.reshape(1, -1), *labels),
    )


class _Texts:
    """Builds the string table: the used dictionary strings, followed by new strings."""

    def __init__(self, dictionary: Dictionary, used: I64) -> None:
        self._dictionary = dictionary
        self._used = used  # dictionary string indexes, starting with 0
        self._texts: dict[str, int] = {"": 0}

    def index(self, text: str) -> int:
        """Return the index of a string, adding it if necessary."""
        known = self._texts.get(text)
        if known is None:
            known = self._texts[text] = len(self._used) + len(self._texts) - 1
        return known

    def table(self) -> StringTable:
        """Return the string table. Its first string is always empty, even if the dictionary's first string is not."""
        spans = self._dictionary.strings
        starts, ends = spans[:, self._used] if spans.shape[1] else np.zeros((2, 1), np.int64)
        sizes = ends - starts
        sizes[0] = 0
        encoded = [text.encode("utf-8", "replace") for text in self._texts if text]
        all_sizes = np.concatenate((sizes, np.array([len(text) for text in encoded], np.int64)))
        offsets = np.concatenate((np.zeros(1, np.int64), np.cumsum(all_sizes, dtype=np.int64)))
        taken = self._dictionary.raw[ranges(starts, sizes)]
        return StringTable(offsets, np.concatenate((taken, np.frombuffer(b"".join(encoded), np.uint8))))


def _labels(dictionary: Dictionary, samples: OtlpSamples, label_of: LabelOf, texts: _Texts) -> tuple[I64, U32, U32]:
    """Return the labels of samples as offsets, keys and values."""
    attributes, attribute = _distinct(samples.attributes, dictionary.attribute_count)
    pairs = [label_of(attribute) for attribute in attributes.tolist()]
    key = np.array([texts.index(pair[0]) if pair else 0 for pair in pairs], np.int64)
    value = np.array([texts.index(pair[1]) if pair else 0 for pair in pairs], np.int64)
    every = np.arange(len(samples.stack))
    labels = [(np.repeat(every, np.diff(samples.attribute_offsets)), key[attribute], value[attribute])]
    if samples.link.any():
        links, link = _distinct(samples.link, dictionary.link_count)
        for name, spans, size in (
            ("span_id", dictionary.span_ids, _SPAN_ID_BYTES),
            ("trace_id", dictionary.trace_ids, _TRACE_ID_BYTES),
        ):
            sent = [dictionary.data[start:end] for start, end in np.where(links, spans[:, links], 0).T.tolist()]
            ids = np.array(
                [
                    texts.index(mapping_id.hex()) if len(mapping_id) == size and any(mapping_id) else 0
                    for mapping_id in sent
                ]
            )[link]
            if ids.any():
                labels.append((every, np.where(ids, texts.index(name), 0), ids))
    return _by_sample(len(every), *map(np.concatenate, zip(*labels, strict=True)))


def _by_sample(count: int, sample: I64, key: I64, value: I64) -> tuple[I64, U32, U32]:
    """Group the labels by sample, dropping labels that have no key. Return offsets, keys and values."""
    order = np.flatnonzero(key)
    order = order[np.argsort(sample[order], kind="stable")]
    offsets = np.zeros(count + 1, np.int64)
    np.cumsum(np.bincount(sample[order], minlength=count), out=offsets[1:])
    return offsets, key[order].astype(np.uint32), value[order].astype(np.uint32)


def _build_id(dictionary: Dictionary, mapping: int, label_of: LabelOf) -> str:
    first, last = dictionary.mapping_attribute_offsets[mapping : mapping + 2].tolist()
    found: dict[str, str] = {}
    for attribute in dictionary.mapping_attributes[first:last].tolist():
        label = label_of(attribute) if 0 <= attribute < dictionary.attribute_count else None
        if label is not None:
            found.setdefault(*label)
    return next((found[key] for key in BUILD_ID_KEYS if key in found), "")


def _flags(mappings: int, bare: U32) -> U32:
    """Return the flags of each mapping.

    ``bare`` lists the mappings that have a location without source lines. All other mappings are flagged as symbolized.
    """
    flags = np.full(mappings + 1, _SYMBOLIZED, np.uint32)
    flags[bare] = 0
    return flags[1:]


def _distinct(indexes: I64, bound: int) -> tuple[I64, U32]:
    """Return the sorted distinct values of ``indexes``, and the position of each input value in that array.

    Every index must be 0 or below ``bound``. Marking the indexes in a table is faster than sorting them, unless the
    table is far larger, as for one of thousands of services.
    """
    if bound > _MARKED_ENTRIES * (len(indexes) + _MARKED_ENTRIES):
        distinct, inverse = np.unique(indexes, return_inverse=True)
        return distinct.astype(np.int64), inverse.astype(np.uint32)
    is_used = np.zeros(max(bound, 1), np.bool_)
    is_used[indexes] = True
    distinct = is_used.nonzero()[0]
    positions = np.empty(len(is_used), np.uint32)
    positions[distinct] = np.arange(len(distinct))
    return distinct, positions[indexes]


def select_lists(offsets: I64, rows: I64) -> tuple[I64, I64]:
    """Select ``rows`` from the lists delimited by ``offsets``. Return the new offsets and the indexes of the items."""
    sizes = offsets[rows + 1] - offsets[rows]
    bounds = np.zeros(len(rows) + 1, np.int64)
    np.cumsum(sizes, out=bounds[1:])
    return bounds, ranges(offsets[rows], sizes)
