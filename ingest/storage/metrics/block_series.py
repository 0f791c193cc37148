"""The series of a metrics block, loaded per row group and cached for later queries."""

import sys
from bisect import bisect_left, bisect_right
from collections.abc import Sequence, Set
from pathlib import Path
from typing import Any, Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
from numpy.typing import NDArray

from ingest.profiles.labels.selector import METRIC_NAME_LABEL, Matcher
from ingest.profiles.stacks.columns import I32, I64
from ingest.storage.metrics.order import Place, SeriesRange, place_of

#: Memory limit for the cached series of one file. Row groups that do not fit are read again for each query.
MAX_CACHED_BYTES: Final = 32 << 20
#: Approximate overhead of a dict entry, excluding the string itself.
_ENTRY_BYTES: Final = 100


class GroupSeries:
    """The series of one row group. The label pairs of each series are contiguous."""

    def __init__(self, labels: Any) -> None:
        """``labels`` is the row group's ``labels`` column, as one Arrow array."""
        self.identities = _identities(labels)
        self._row: I32 = np.repeat(np.arange(len(labels), dtype=np.int32), np.diff(labels.offsets.to_numpy()))
        self._names, self._name = _dictionary_encode(labels.keys)
        self._values, self._value = _dictionary_encode(labels.items)
        self._texts = list(self._values)
        #: Estimated memory use.
        self.memory_bytes = 3 * self._row.nbytes + sum(map(sys.getsizeof, self.identities))
        self.memory_bytes += sum(_ENTRY_BYTES + sys.getsizeof(text) for text in (*self._names, *self._values))

    def has_all(self, values: Set[str]) -> bool:
        """Return whether every one of these strings occurs as a label value."""
        return self._values.keys() >= values

    def select(self, matchers: Sequence[Matcher]) -> I64:
        """Return the rows that match all matchers. Each matcher is evaluated once per distinct value."""
        if not self.has_all(_needed_values(matchers)):
            return np.zeros(0, np.int64)
        mask = np.ones(len(self.identities), np.bool_)
        for matcher in matchers:
            pairs = np.flatnonzero(self._name == self._names.get(matcher.name, -1))
            values = self._value[pairs]
            accepted = np.zeros(len(self._texts), np.bool_)
            if matcher.op == "=" and matcher.value:
                accepted[self._values[matcher.value]] = True
            else:
                accepted[values] = True
                for value in np.flatnonzero(accepted).tolist():
                    accepted[value] = matcher.matches(self._texts[value])
            satisfied = np.full(len(mask), matcher.matches_empty)
            satisfied[self._row[pairs]] = accepted[values]
            mask &= satisfied
        return np.flatnonzero(mask)


class MetricBlockSeries:
    """Caches the series of one metrics file, one row group at a time. Also holds the bounds of each row group."""

    def __init__(self, path: Path, *, use_cache: bool) -> None:
        """Read the file's footer. Errors from pyarrow propagate."""
        self._path = path
        self._use_cache = use_cache
        self._metadata = pq.read_metadata(path)
        groups = range(self._metadata.num_row_groups)
        bounds = [self._metadata.row_group(group).column(0).statistics for group in groups]
        # The first and last metric name of each row group. Parquet omits statistics for very long names.
        self._metrics = [(bound.min, bound.max) if bound.has_min_max else None for bound in bounds]
        self._groups: dict[int, GroupSeries] = {}
        self._lasts: dict[int, bytes] = {}  #: the last series of each row group that was read
        self.memory_bytes = 2 * int(self._metadata.serialized_size)

    def open(self) -> Any:
        mapped = pa.memory_map(str(self._path))
        return pq.ParquetFile(mapped, metadata=self._metadata, pre_buffer=False, page_checksum_verification=True)

    def groups(self, matchers: Sequence[Matcher]) -> list[int]:
        """Return the row groups that may contain matching series."""
        groups: Sequence[int] = range(len(self._metrics))
        for name in [matcher.value for matcher in matchers if (matcher.name, matcher.op) == (METRIC_NAME_LABEL, "=")]:
            groups = [at for at in groups if (ends := self._metrics[at]) is None or ends[0] <= name <= ends[1]]
        values = _needed_values(matchers)  # a rare label value rules out most row groups
        return [at for at in groups if (known := self._groups.get(at)) is None or known.has_all(values)]

    def within(self, file: Any, groups: list[int], series_range: SeriesRange) -> list[int]:
        """Return the row groups in ``groups`` that may contain series of the given range. The file must be sorted by
        job.
        """

        def last(group: int) -> Place:
            return place_of(self._lasts.get(group) or self.of(file, group, use_cache=False).identities[-1])

        first = bisect_right(groups, place_of(series_range.after), key=last) if series_range.after else 0
        return groups[
            first : bisect_left(groups, place_of(series_range.until), key=last) + 1 if series_range.until else None
        ]

    def of(self, file: Any, group: int, *, use_cache: bool) -> GroupSeries:
        """Return the series of a row group."""
        known = self._groups.get(group)
        if known is None:
            known = GroupSeries(file.read_row_group(group, columns=["labels"])["labels"].combine_chunks())
            if group not in self._lasts:
                self._lasts[group] = known.identities[-1]
                self.memory_bytes += _ENTRY_BYTES + len(known.identities[-1])
            if use_cache and self._use_cache and self.memory_bytes + known.memory_bytes <= MAX_CACHED_BYTES:
                self._groups[group] = known
                self.memory_bytes += known.memory_bytes
        return known


class CachedBlockSeries:
    """The cached series of one metrics block. A file of the block gets an entry once it has been read."""

    def __init__(self) -> None:
        self.files: dict[str, MetricBlockSeries] = {}

    @property
    def memory_bytes(self) -> int:
        return sum(file.memory_bytes for file in list(self.files.values()))


def _needed_values(matchers: Sequence[Matcher]) -> set[str]:
    return {matcher.value for matcher in matchers if matcher.op == "=" and matcher.value}


def _dictionary_encode(texts: Any) -> tuple[dict[str, int], NDArray[np.int32]]:
    """Dictionary-encode ``texts``. Return a mapping from each distinct string to its code, and the encoded array."""
    encoded = texts.dictionary_encode()
    return {text: number for number, text in enumerate(encoded.dictionary.to_pylist())}, encoded.indices.to_numpy()


def _identities(labels: Any) -> list[bytes]:
    """A vectorized :func:`~ingest.storage.metrics.samples.identity_of` for a column of labels."""
    names, values = (column.cast(pa.binary()) for column in (labels.keys, labels.items))
    pairs = pc.binary_join_element_wise(names, values, b"", b"\xff")
    found: list[bytes] = pc.binary_join(pa.ListArray.from_arrays(labels.offsets, pairs), b"").to_pylist()
    return found
