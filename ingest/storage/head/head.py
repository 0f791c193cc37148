"""The head: the profiles of one tenant that are not yet in a block, readable from the moment they are appended."""

from __future__ import annotations

import sys
import threading
from collections.abc import Sequence
from enum import StrEnum
from itertools import compress

import numpy as np

from ingest.profiles.labels.labels import fingerprint, row_labels
from ingest.profiles.record.group_kinds import Kind
from ingest.profiles.record.record import PackedPush, PushRecord
from ingest.profiles.stacks.columns import I64, Labels, empty_symbols
from ingest.profiles.stacks.symbols import SymbolStore
from ingest.storage.head.columns import HeadColumns
from ingest.storage.head.states import HeadState, HeadTransition, HeadTransitionError, step
from ingest.storage.head.view import HeadView
from ingest.storage.parts.series_table import SeriesIndex, SeriesTable

#: Bytes of an identity beside its slot in the set.
_IDENTITY_BYTES = sys.getsizeof(bytes(16))


class AppendOutcome(StrEnum):
    """Result of adding one group of a push."""

    STORED = "stored"
    DUPLICATE = "duplicate"  #: the head already holds a profile of this identity; nothing changed
    PARTLY = "partly"  #: what came too late of it was left out


class Head:
    """Profiles of one tenant in memory.

    One thread appends at a time; any thread reads what :meth:`snapshot` returns. It is taken under the lock (some
    microseconds) and read without it; an append holds the lock for its whole length, so no view ever shows half a push.
    ``hash_seed`` should be unpredictable; it never influences a result.
    """

    def __init__(self, part_id: str, tenant: str, owner: str, created_at_ns: int, *, hash_seed: int = 0) -> None:
        self.part_id = part_id
        self.tenant = tenant
        self.owner = owner
        self.created_at_ns = created_at_ns
        self._lock = threading.Lock()
        self._state = HeadState.OPEN
        self._story = [HeadTransition(created_at_ns, HeadState.OPEN, "created")]
        self._hash_seed = hash_seed
        self._symbols: SymbolStore | None = None  # made for the first push, in its size
        self._index = SeriesIndex()
        self._columns = HeadColumns()
        self._identities: set[bytes] = set()
        self._series_of_kind: dict[Kind, I64] = {}
        self._kinds_bytes = 0
        self._min_time_ns = 0
        self._max_time_ns = -1

    @property
    def state(self) -> HeadState:
        """The state now."""
        return self._state

    @property
    def story(self) -> tuple[HeadTransition, ...]:
        """Every move so far, the first being the creation."""
        return tuple(self._story)

    def advance(self, to: HeadState, at_ns: int, why: str) -> None:
        """Move to ``to``; EVICTED gives the memory back. Raises IllegalTransition when the state does not allow it."""
        with self._lock:
            self._state = step(self._state, to, self._story)
            self._story.append(HeadTransition(at_ns, to, why))
            if to is HeadState.SEALED:
                self._series_of_kind, self._kinds_bytes = {}, 0
            elif to is HeadState.EVICTED:
                self._symbols, self._index, self._columns = None, SeriesIndex(), HeadColumns()
                self._identities = set()
                self._min_time_ns, self._max_time_ns = 0, -1

    def append(self, push: PushRecord | PackedPush) -> tuple[AppendOutcome, ...]:
        """Append the groups of a push; return one outcome per group, in their order.

        A group whose identity is already here changes nothing, so replaying a log twice is harmless. Raises
        IllegalTransition unless the head is OPEN and SymbolStoreFullError when no symbols fit any more; then no group
        counts as appended.
        """
        packed = push.packed() if isinstance(push, PushRecord) else push
        with self._lock:
            if self._state is not HeadState.OPEN:
                raise HeadTransitionError(self._state, HeadState.OPEN, self._story)
            fresh = self._fresh(packed.profile_ids)
            if not any(fresh):
                return (AppendOutcome.DUPLICATE,) * len(fresh)
            if self._symbols is None:
                self._symbols = SymbolStore(like=packed.symbols, hash_seed=self._hash_seed)
            node_map = self._symbols.merge(packed.symbols)
            series = [self._series_ids(kind) for kind in packed.kinds]
            is_fresh = np.array(fresh, np.bool_)
            self._columns.append(node_map, packed.samples, is_fresh, np.concatenate(series))
            self._identities.update(packed.profile_ids)
            self._extend_range(list(compress(packed.times_ns, fresh)))
            return tuple([AppendOutcome.STORED if is_new else AppendOutcome.DUPLICATE for is_new in fresh])

    def snapshot(self) -> HeadView:
        """Return the head as it is now, for reading without a lock."""
        with self._lock:
            columns = self._columns
            return HeadView(
                part_id=self.part_id,
                tenant=self.tenant,
                owner=self.owner,
                min_time_ns=self._min_time_ns,
                max_time_ns=self._max_time_ns,
                series=self._index.table(),
                symbol_columns=self._symbols.columns() if self._symbols is not None else empty_symbols(),
                table=columns.table[:, : columns.row_count],
                chunks=tuple(columns.chunks),
            )

    @property
    def row_count(self) -> int:
        """Rows: one per profile and sample type."""
        return self._columns.row_count

    @property
    def profile_count(self) -> int:
        """Distinct profile identities."""
        return len(self._identities)

    @property
    def memory_bytes(self) -> int:
        """Bytes the head occupies, within a fifth."""
        identities = sys.getsizeof(self._identities) + len(self._identities) * _IDENTITY_BYTES
        symbols = self._symbols
        parts = self._columns.memory_bytes + self._index.memory_bytes + identities + self._kinds_bytes
        return parts + (symbols.memory_bytes if symbols is not None else 0)

    @property
    def max_time_ns(self) -> int:
        """Time of the latest row, inclusive; -1 without rows."""
        return self._max_time_ns

    @property
    def series(self) -> SeriesTable:
        """Labels and fingerprint of each series present now."""
        return self._index.table()

    def _fresh(self, profile_ids: Sequence[bytes]) -> list[bool]:
        """Return for each group whether its identity is new, also among the groups before it."""
        here: set[bytes] = set()
        fresh = []
        for profile_id in profile_ids:
            fresh.append(profile_id not in self._identities and profile_id not in here)
            here.add(profile_id)
        return fresh

    def _series_ids(self, kind: Kind) -> I64:
        """Return int64[K], the series of each sample type of a group."""
        known = self._series_of_kind.get(kind)
        if known is not None:
            return known
        labels, sample_types, period_type = kind
        ids = []
        for sample_type in sample_types:
            of_row = row_labels(labels, sample_type.name, sample_type.unit, period_type.name, period_type.unit)
            ids.append(self._index.add(of_row, fingerprint(of_row)))
        series = self._series_of_kind[kind] = np.array(ids, np.int64)
        self._kinds_bytes += _labels_bytes(labels) + sys.getsizeof(series) + 400 + 64 * len(ids)
        return series

    def _extend_range(self, times_ns: Sequence[int]) -> None:
        first, last = min(times_ns), max(times_ns)
        if self._max_time_ns < self._min_time_ns:
            self._min_time_ns, self._max_time_ns = first, last
        else:
            self._min_time_ns = min(self._min_time_ns, first)
            self._max_time_ns = max(self._max_time_ns, last)


def _labels_bytes(labels: Labels) -> int:
    """Bytes of labels that share nothing with others."""
    pairs = sum(sys.getsizeof(pair) + sys.getsizeof(pair[0]) + sys.getsizeof(pair[1]) for pair in labels)
    return sys.getsizeof(labels) + pairs
