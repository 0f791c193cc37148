"""Parses the strings of a push record: its tenant, and the labels and types of its groups.

Every push of a series has the same strings, so the result is cached.
"""

from functools import lru_cache
from itertools import pairwise

import numpy as np

from ingest.profiles.record.record_columns import RecordError, cut
from ingest.profiles.stacks.columns import Labels, SampleType

#: Entries in the cache, and the maximum string bytes per entry. A full cache takes about 30 MB for
#: typical labels. A profiled Python process needs about ten entries.
_CACHE_SIZE, _MAX_CACHED_BYTES = 16_384, 1024

#: Labels, sample types and period type of a group.
Kind = tuple[Labels, tuple[SampleType, ...], SampleType]


def read_kinds(
    text_bytes: bytes, text_lengths: bytes, refs: bytes, shapes: tuple[tuple[int, int], ...]
) -> tuple[str, tuple[Kind, ...]]:
    """Return the record's tenant, and the labels and types of each sample group.

    ``shapes`` has each group's number of labels and sample types. The first three arguments are columns of the record,
    and the length of ``refs`` must match ``shapes``. Raises :class:`RecordError` if the columns are invalid.
    """
    read = _read_cached if len(text_bytes) <= _MAX_CACHED_BYTES else _read
    return read(text_bytes, text_lengths, refs, shapes)


def _read(
    text_bytes: bytes, text_lengths: bytes, refs: bytes, shapes: tuple[tuple[int, int], ...]
) -> tuple[str, tuple[Kind, ...]]:
    lengths = np.frombuffer(text_lengths, np.uint32).tolist()
    if not lengths or sum(lengths) != len(text_bytes):
        raise RecordError("the text lengths do not add up to the size of the text column")
    try:
        texts = [piece.decode() for piece in cut(text_bytes, lengths)]
    except UnicodeDecodeError as error:
        raise RecordError("a text is not UTF-8") from error
    indexes = np.frombuffer(refs, np.uint32).tolist()
    if indexes and max(indexes) >= len(texts):
        raise RecordError(f"text {max(indexes)} is out of range: the record has {len(texts)} texts")
    pairs = [(texts[name], texts[value]) for name, value in zip(indexes[::2], indexes[1::2], strict=True)]
    kinds = []
    end = 0
    for label_count, type_count in shapes:
        types = end + label_count
        labels = tuple(pairs[end:types])
        _check_labels(labels)
        end = types + type_count + 1
        *sample_types, period_type = [SampleType(name, unit) for name, unit in pairs[types:end]]
        kinds.append((labels, tuple(sample_types), period_type))
    return texts[0], tuple(kinds)


_read_cached = lru_cache(_CACHE_SIZE)(_read)


def _check_labels(labels: Labels) -> None:
    """Raise :class:`RecordError` unless label names are sorted and unique."""
    names = [name for name, _ in labels]
    if any(a >= b for a, b in pairwise(names)):
        raise RecordError("labels are not sorted by name")
