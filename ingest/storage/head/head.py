"""The head: one tenant's profiles that are not in a block yet. A profile can be queried as soon as it is appended."""

import sys
import threading
from collections.abc import Sequence
from enum import StrEnum
from itertools import compress
from operator import attrgetter

import numpy as np

from ingest.profiles.labels.labels import fingerprint, row_labels
from ingest.profiles.labels.sample_labels import LabelSet
from ingest.profiles.record.group_kinds import Kind
from ingest.profiles.record.record import PackedPush, PushRecord
from ingest.profiles.stacks.columns import I64, U32, Labels, empty_symbols
from ingest.profiles.stacks.symbols import SymbolStore
from ingest.storage.head.columns import HeadColumns
from ingest.storage.head.states import HeadState, HeadTransition, HeadTransitionError, step
from ingest.storage.head.view import HeadView
from ingest.storage.parts.series_table import SeriesIndex, SeriesTable

#: Size of one profile id, excluding its slot in the set.
_IDENTITY_BYTES = sys.getsizeof(bytes(16))


class AppendOutcome(StrEnum):
    """Result of adding one group of a push."""

    STORED = "stored"
    DUPLICATE = "duplicate"  #: the head already has a profile with this id; nothing changed
    PARTLY = "partly"  #: the samples that arrived too late were dropped


class Head:
    """One tenant's profiles in memory.

    One thread appends at a time, and any thread may read a :meth:`snapshot`. Taking a snapshot holds the lock for a few
    microseconds; reading it needs no lock. An append holds the lock throughout, so a snapshot never contains half a
    push. ``hash_seed`` should be unpredictable; it does not affect results.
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
        self._symbols: SymbolStore | None = None  # created on the first push, and sized for it
        self._index = SeriesIndex()
        self._label_sets: SeriesIndex | None = None  # created by the first push with sample labels
        self._label_set_ids: dict[int, int] = {}  # by fingerprint
        self._columns = HeadColumns()
        self._identities: set[bytes] = set()
        self._series_of_kind: dict[Kind, I64] = {}
        self._kinds_bytes = 0
        self._min_time_ns = 0
        self._max_time_ns = -1
        self._view: HeadView | None = None  # reads share it, and its cached selectors, until the content changes

    @property
    def state(self) -> HeadState:
        return self._state

    @property
    def story(self) -> tuple[HeadTransition, ...]:
        """All state transitions so far, starting with the creation."""
        return tuple(self._story)

    def advance(self, to: HeadState, at_ns: int, why: str) -> None:
        """Change the state to ``to``. Changing to EVICTED frees the head's memory.

        Raises HeadTransitionError if the transition is not allowed.
        """
        with self._lock:
            self._state = step(self._state, to, self._story)
            self._story.append(HeadTransition(at_ns, to, why))
            if to is HeadState.SEALED:
                self._series_of_kind, self._label_set_ids, self._kinds_bytes = {}, {}, 0
            elif to is HeadState.EVICTED:
                self._symbols, self._index, self._columns = None, SeriesIndex(), HeadColumns()
                self._identities, self._label_sets, self._view = set(), None, None
                self._min_time_ns, self._max_time_ns = 0, -1

    def append(self, push: PushRecord | PackedPush) -> tuple[AppendOutcome, ...]:
        """Append the groups of a push and return one outcome per profile id, in order.

        A group whose profile id is already stored is skipped, so replaying the WAL twice is harmless. Raises
        HeadTransitionError unless the head is OPEN, and SymbolStoreFullError if the symbols do not fit. In both cases
        no group is appended.
        """
        packed = push.packed() if isinstance(push, PushRecord) else push
        with self._lock:
            if self._state is not HeadState.OPEN:
                raise HeadTransitionError(self._state, HeadState.OPEN, self._story)
            fresh = self._fresh(packed.profile_ids)
            if not any(fresh):
                return (AppendOutcome.DUPLICATE,) * len(fresh)
            self._view = None
            if self._symbols is None:
                self._symbols = SymbolStore(like=packed.symbols, hash_seed=self._hash_seed)
            node_map = self._symbols.merge(packed.symbols)
            series = [self._series_ids(kind) for kind in packed.kinds]
            joined = series[0] if len(series) == 1 else np.concatenate(series)
            if packed.label_sets:
                self._columns.append_labelled(node_map, packed.samples, self._ids_of(packed.label_sets), joined)
            else:
                self._columns.append(node_map, packed.samples, np.array(fresh, np.bool_), joined)
            self._identities.update(packed.profile_ids)
            self._extend_range(list(compress(packed.times_ns, fresh)))
            return tuple([AppendOutcome.STORED if is_new else AppendOutcome.DUPLICATE for is_new in fresh])

    def snapshot(self) -> HeadView:
        """Return an immutable view of the current content, which can be read without a lock."""
        with self._lock:
            if self._view is not None:
                return self._view
            columns = self._columns
            self._view = HeadView(
                part_id=self.part_id,
                tenant=self.tenant,
                owner=self.owner,
                min_time_ns=self._min_time_ns,
                max_time_ns=self._max_time_ns,
                series=self._index.table(),
                symbol_columns=self._symbols.columns() if self._symbols is not None else empty_symbols(),
                table=columns.table[:, : columns.row_count],
                chunks=tuple(columns.chunks),
                label_sets=None if self._label_sets is None else self._label_sets.table(),
                groups=columns.groups,
            )
            return self._view

    @property
    def row_count(self) -> int:
        """Number of rows: one per profile and sample type."""
        return self._columns.row_count

    @property
    def profile_count(self) -> int:
        """Number of distinct profile ids."""
        return len(self._identities)

    @property
    def memory_bytes(self) -> int:
        """Estimated memory use, accurate to 20 %."""
        identities = sys.getsizeof(self._identities) + len(self._identities) * _IDENTITY_BYTES
        parts = self._columns.memory_bytes + self._index.memory_bytes + identities + self._kinds_bytes
        return parts + sum(table.memory_bytes for table in (self._symbols, self._label_sets) if table is not None)

    @property
    def max_time_ns(self) -> int:
        """Time of the latest row, inclusive; -1 without rows."""
        return self._max_time_ns

    @property
    def series(self) -> SeriesTable:
        """Labels and fingerprint of each series that the head currently has."""
        return self._index.table()

    def _fresh(self, profile_ids: Sequence[bytes]) -> list[bool]:
        """Return, for each profile id, whether it is new.

        An id is not new if the head already has it, or if it occurs earlier in the same push.
        """
        here: set[bytes] = set()
        fresh = []
        for profile_id in profile_ids:
            fresh.append(profile_id not in self._identities and profile_id not in here)
            here.add(profile_id)
        return fresh

    def _series_ids(self, kind: Kind) -> I64:
        """Return int64[K], the series index for each sample type of a group."""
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

    def _ids_of(self, label_sets: Sequence[LabelSet]) -> U32:
        """Return the index of each label set, adding those that are new."""
        if self._label_sets is None:
            self._label_sets = SeriesIndex()
            self._label_sets.add((), 0)
        known = self._label_set_ids
        try:
            return np.fromiter(map(known.__getitem__, map(attrgetter("fingerprint"), label_sets)), np.uint32)
        except KeyError:
            for label_set in label_sets:
                if label_set.fingerprint not in known:
                    known[label_set.fingerprint] = self._label_sets.add(label_set.labels, label_set.fingerprint)
                    self._kinds_bytes += 140
            return self._ids_of(label_sets)

    def _extend_range(self, times_ns: Sequence[int]) -> None:
        first, last = min(times_ns), max(times_ns)
        if self._max_time_ns < self._min_time_ns:
            self._min_time_ns, self._max_time_ns = first, last
        else:
            self._min_time_ns = min(self._min_time_ns, first)
            self._max_time_ns = max(self._max_time_ns, last)


def _labels_bytes(labels: Labels) -> int:
    """Return the memory size of the labels, assuming that no label string is shared with another series."""
    pairs = sum(sys.getsizeof(pair) + sys.getsizeof(pair[0]) + sys.getsizeof(pair[1]) for pair in labels)
    return sys.getsizeof(labels) + pairs
