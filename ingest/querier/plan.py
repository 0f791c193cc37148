"""Assigns the rows of a query to sources, so that each profile is counted once and only one replica is read.

Replicas store the same series, and an ingester's data is spread over several *parts*: its head, its local blocks and
its blocks in the bucket. For each series, every part returns a digest of the row identities that it has in the range.
The plan applies these rules per series:

* If two sources report the same part id, it counts as one part. This happens when an ingester still has a block that it
  uploaded.
* A compacted block contains the rows of all replicas. The block is read in full if no other part overlaps it in time.
* A compacted row is preferred to its replicas, because a retention rule may have moved some of its samples to other
  rows (:mod:`ingest.storage.merge.regrouped`).
* Parts of one owner are disjoint if their time ranges do not overlap, because an identity includes the timestamp.
* Owners with equal digests have the same rows, so only one of them is read.
* Any other series is *disputed*: its identities are fetched, and each identity is assigned to exactly one part.

This module does no I/O. All arrays of a digest have one entry per series.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.coverage import overlapping
from ingest.profiles.stacks.columns import I64, U64
from ingest.storage.block.meta import COMPACTED
from ingest.storage.parts.grouping import first_occurrences


@dataclass(frozen=True, slots=True)
class PartDigest:
    """A summary of the matching rows in one part. For each series it has the row count and a digest of the row ids."""

    source: str  #: the source that reported it: an ingester id, or ``bucket``
    part_id: str  #: ULID of the head or block
    owner: str  #: the ingester that wrote it
    fingerprint: U64  #: uint64[n], ascending and unique
    count: I64
    digest_hi: U64
    digest_lo: U64
    min_time_ns: I64
    max_time_ns: I64
    process: U64 | None = None  #: gauges only, see :attr:`processes`
    profiles: I64 | None = None  #: parts with label sets only, see :attr:`profile_counts`

    @property
    def profile_counts(self) -> I64:
        """The number of sample groups in each series that are certain to match."""
        return self.count if self.profiles is None else self.profiles

    @property
    def processes(self) -> U64:
        """The id of the process that each series comes from. For a series without sample labels, this is its
        fingerprint.
        """
        return self.fingerprint if self.process is None else self.process

    def only(self, mask: NDArray[np.bool_]) -> PartDigest:
        """Return the digest of the series that the boolean mask selects."""
        if mask.all():
            return self
        columns = ("fingerprint", "count", "digest_hi", "digest_lo", "min_time_ns", "max_time_ns")
        selected = {name: getattr(self, name)[mask] for name in columns}
        return replace(self, process=self.processes[mask], profiles=self.profile_counts[mask], **selected)


@dataclass(frozen=True, slots=True)
class PartIdentities:
    """The row ids of one head or block, for the *disputed* series only.

    A series is disputed if its replicas may differ.
    """

    source: str
    part_id: str
    owner: str
    fingerprint: U64  #: uint64[n]
    id_hi: U64
    id_lo: U64


@dataclass(frozen=True, slots=True)
class PartRead:
    """Rows to read from one part: whole series by fingerprint, and single rows by (fingerprint, identity)."""

    source: str
    part_id: str
    whole: U64  #: uint64[n] fingerprints
    row_fingerprint: U64  #: uint64[m]
    row_hi: U64
    row_lo: U64


@dataclass(frozen=True, slots=True)
class ReadPlan:
    """The result of comparing digests.

    It lists the series to read in full, and the *disputed* series, whose replicas must be compared row by row.
    """

    whole: Mapping[tuple[str, str], U64]  #: (source, part id) -> fingerprints
    disputed: Mapping[tuple[str, str], U64] = field(default_factory=dict)


def collapse_parts(digests: Sequence[PartDigest]) -> list[PartDigest]:
    """Return one digest per part id, preferring the ingester's local block to the same block in the bucket."""
    best: dict[str, PartDigest] = {}
    for digest in digests:
        seen = best.get(digest.part_id)
        if seen is None or (seen.source != seen.owner and digest.source == digest.owner):
            best[digest.part_id] = digest
    return [best[part_id] for part_id in sorted(best)]


def make_plan(digests: Sequence[PartDigest], rotation: int = 0, ahead: Collection[str] = ()) -> ReadPlan:
    """Decide which part to read each series from. Series whose replicas differ are marked as disputed instead.

    If several ingesters have equal digests, the plan prefers the ingesters listed in ``ahead``, because they have
    already computed their result. Among the other ingesters, ``rotation`` determines the choice, which spreads repeated
    queries over the replicas.
    """
    parts = collapse_parts(digests)
    alone = _compacted_alone(parts)
    whole = {_key(part): part.fingerprint[mine] for part, mine in zip(parts, alone, strict=True) if mine.any()}
    rest = [part.only(~mine) for part, mine in zip(parts, alone, strict=True) if not mine.all()]
    compared = _compare(rest, rotation, ahead) if rest else ReadPlan({})
    for key, fingerprint in compared.whole.items():
        whole[key] = np.concatenate([whole[key], fingerprint]) if key in whole else fingerprint
    return ReadPlan(whole, compared.disputed)


def _key(part: PartDigest) -> tuple[str, str]:
    return part.source, part.part_id


def _compacted_alone(parts: Sequence[PartDigest]) -> list[NDArray[np.bool_]]:
    """Mark the series of every compacted block that does not overlap another part in time.

    The rows of such a series cannot also be in another part, because a row's identity includes its timestamp.
    """
    if not any(part.owner == COMPACTED for part in parts):
        return [np.zeros(len(part.fingerprint), np.bool_) for part in parts]
    fingerprint = np.concatenate([part.fingerprint for part in parts])
    low = np.concatenate([part.min_time_ns for part in parts])
    high = np.concatenate([part.max_time_ns for part in parts])
    alone = ~overlapping(fingerprint, low, high)
    ends = np.cumsum([len(part.fingerprint) for part in parts])[:-1]
    return [mine & (part.owner == COMPACTED) for part, mine in zip(parts, np.split(alone, ends), strict=True)]


def _compare(parts: Sequence[PartDigest], rotation: int, ahead: Collection[str]) -> ReadPlan:
    """Compare the owners' digests of each series. An owner is the instance that wrote a part.

    If the digests are equal, the series is read from one owner. If they differ, the series is marked as disputed, and
    is compared row by row later.
    """
    owners = sorted({part.owner for part in parts})
    owner_of_part = np.array([owners.index(part.owner) for part in parts], np.int64)
    fingerprint = np.concatenate([part.fingerprint for part in parts])
    part_index = np.repeat(np.arange(len(parts)), [len(part.fingerprint) for part in parts])
    series, series_index = np.unique(fingerprint, return_inverse=True)
    cell = series_index * len(owners) + owner_of_part[part_index]
    cells = len(series) * len(owners)
    count, high, low = (np.zeros(cells, np.uint64) for _ in range(3))
    np.add.at(count, cell, np.concatenate([part.count for part in parts]).astype(np.uint64))
    np.add.at(high, cell, np.concatenate([part.digest_hi for part in parts]))
    np.add.at(low, cell, np.concatenate([part.digest_lo for part in parts]))
    overlaps = _cells_with_overlap(parts, cell, cells)
    held = (count > 0).reshape(len(series), len(owners))
    table = np.stack([count, high, low], axis=1).reshape(len(series), len(owners), 3)
    turns = [
        (owner != COMPACTED, owner not in ahead, (number - rotation) % len(owners))
        for number, owner in enumerate(owners)
    ]
    chosen = _first_holder(held, sorted(range(len(owners)), key=turns.__getitem__))
    reference = table[np.arange(len(series)), chosen][:, None, :]
    agree = ((table == reference).all(axis=2) | ~held).all(axis=1)
    agree &= ~overlaps.reshape(len(series), len(owners)).any(axis=1)
    return _assemble(parts, fingerprint, part_index, series_index, owner_of_part, chosen, agree)


def _first_holder(held: NDArray[np.bool_], order: Sequence[int]) -> I64:
    """Return, for each series, the first owner in ``order`` that has the series."""
    first: I64 = np.array(order, np.int64)[np.argmax(held[:, order], axis=1)]
    return first


def _cells_with_overlap(parts: Sequence[PartDigest], cell: I64, cells: int) -> NDArray[np.bool_]:
    """Mark each (series, ingester) pair in which two of the ingester's parts overlap in time.

    Such parts may contain the same rows.
    """
    low = np.concatenate([part.min_time_ns for part in parts])
    high = np.concatenate([part.max_time_ns for part in parts])
    order = np.lexsort((low, cell))
    cell, low, high = cell[order], low[order], high[order]
    marked = np.zeros(cells, np.bool_)
    if len(cell) < 2:
        return marked
    # Within a (series, owner) cell, the parts are sorted by start time. If any two parts of a cell overlap, then two
    # adjacent parts overlap too, so it is enough to compare neighbours.
    clash = (cell[1:] == cell[:-1]) & (low[1:] <= high[:-1])
    marked[cell[1:][clash]] = True
    return marked


def _assemble(
    parts: Sequence[PartDigest],
    fingerprint: U64,
    part_index: NDArray[np.int64],
    series_index: NDArray[np.int64],
    owner_of_part: I64,
    chosen: I64,
    agree: NDArray[np.bool_],
) -> ReadPlan:
    settled = agree[series_index]
    read = settled & (owner_of_part[part_index] == chosen[series_index])
    whole: dict[tuple[str, str], U64] = {}
    disputed: dict[tuple[str, str], U64] = {}
    for index, part in enumerate(parts):
        mine = part_index == index
        for mask, target in ((read, whole), (~settled, disputed)):
            selected = fingerprint[mine & mask]
            if len(selected):
                target[(part.source, part.part_id)] = selected
    return ReadPlan(whole, disputed)


def is_all_of(digests: Sequence[PartDigest], plan: ReadPlan) -> bool:
    """Return whether the plan reads every row that ``digests`` describe, and has no disputed series."""
    empty = np.zeros(0, np.uint64)
    return all(
        np.array_equal(np.sort(plan.whole.get(_key(digest), empty)), digest.fingerprint)
        and _key(digest) not in plan.disputed
        for digest in digests
    )


def settle(plan: ReadPlan, identities: Sequence[PartIdentities]) -> list[PartRead]:
    """Complete a plan by assigning each row of the disputed series to one part, and return all reads to perform.

    The result also includes the plan's undisputed series. Rows are assigned to the parts with the most rows first, so
    that few sources have to select individual rows. No rows are assigned to a part that did not respond; the caller
    reports that part as missing.
    """
    ordered = sorted(
        identities, key=lambda part: (part.owner != COMPACTED, -len(part.fingerprint), part.source, part.part_id)
    )
    claims = _first_claims(ordered)
    reads: list[PartRead] = []
    claimed: dict[tuple[str, str], NDArray[np.bool_]] = {
        (part.source, part.part_id): claim for part, claim in zip(ordered, claims, strict=True)
    }
    by_key = {(part.source, part.part_id): part for part in ordered}
    shared = _series_of_several_owners(ordered, claims)
    empty = np.zeros(0, np.uint64)
    for key in sorted({*plan.whole, *by_key}):
        whole = plan.whole.get(key, empty)
        part = by_key.get(key)
        if part is None:
            reads.append(PartRead(*key, whole, empty, empty, empty))
            continue
        mine = claimed[key]
        more, single = _whole_or_single(part, mine, empty if part.owner == COMPACTED else shared)
        read = PartRead(
            *key,
            np.concatenate([whole, more]),
            part.fingerprint[single],
            part.id_hi[single],
            part.id_lo[single],
        )
        if len(read.whole) or len(read.row_fingerprint):
            reads.append(read)
    return reads


def _first_claims(ordered: Sequence[PartIdentities]) -> list[NDArray[np.bool_]]:
    """Return a mask per part that marks the first occurrence of each identity across all parts."""
    if not ordered:
        return []
    names = "fingerprint", "id_hi", "id_lo"
    first = first_occurrences([np.concatenate([getattr(part, name) for part in ordered]) for name in names])
    claimed = first == np.arange(len(first))
    bounds = np.cumsum([len(part.fingerprint) for part in ordered])[:-1]
    return list(np.split(claimed, bounds))


def _series_of_several_owners(ordered: Sequence[PartIdentities], claims: Sequence[NDArray[np.bool_]]) -> U64:
    """Return the series whose rows are read from more than one ingester.

    The rows of these series must be requested individually, by identity. A row that arrives between planning and
    reading is stored on all replicas, so it would be counted twice if each ingester returned the whole series.
    """
    owners = sorted({part.owner for part in ordered} - {COMPACTED})
    seen: list[U64] = []
    for owner in owners:
        mine = [part.fingerprint[claim] for part, claim in zip(ordered, claims, strict=True) if part.owner == owner]
        seen.append(np.unique(np.concatenate(mine)))
    if not seen:
        return np.zeros(0, np.uint64)
    series, owners_of_series = np.unique(np.concatenate(seen), return_counts=True)
    return series[owners_of_series > 1]


def _whole_or_single(part: PartIdentities, mine: NDArray[np.bool_], shared: U64) -> tuple[U64, NDArray[np.bool_]]:
    """Return the series to read in full from this part, and a mask of the remaining rows to read individually."""
    series, index = np.unique(part.fingerprint, return_inverse=True)
    complete = ~np.isin(series, shared)
    np.logical_and.at(complete, index, mine)
    return series[complete], mine & ~complete[index]
