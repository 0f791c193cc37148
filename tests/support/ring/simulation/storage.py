"""Simulated disks and a bucket. A profile is a number, and a head or block is a set of them."""

from __future__ import annotations

import struct
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import NamedTuple

import msgspec

from ingest.operations.identity import BucketIdentity, DatabaseIdentity, Pairing
from ingest.query_executor.messages import PartDigestReply, PartIdentitiesReply, ReadOp, ReadReply, ReadRequest
from ingest.storage.block.meta import COMPACTED
from ring.core.roster import NO_ROSTER, Roster
from ring.errors import RingStoreError

SERIES = 4


class Part(NamedTuple):
    owner: str
    profiles: frozenset[int]


@dataclass
class Disk:
    """An ingester's directory."""

    parts: dict[str, Part] = field(default_factory=dict)
    head: str = ""  #: id of the open part
    pending: frozenset[str] = frozenset()  #: ids of the parts that are not uploaded
    roster: Roster = NO_ROSTER
    commits: int = 0
    tokens: tuple[int, ...] = ()
    is_blank: bool = True

    def copy(self) -> Disk:
        return replace(self, parts=dict(self.parts))

    def load(self) -> tuple[Roster, int]:
        return self.roster, self.commits

    def save_roster(self, roster: Roster) -> None:
        self.roster = roster

    def load_tokens(self) -> tuple[int, ...]:
        return self.tokens

    def save_tokens(self, tokens: tuple[int, ...]) -> None:
        self.tokens = tokens

    def save_commits(self, commits: int) -> None:
        self.commits = commits


@dataclass
class Archive:
    """The roster's copy in the database."""

    roster: Roster = NO_ROSTER
    is_available: bool = True

    def update(self, change: Callable[[Roster], Roster]) -> None:
        if not self.is_available:
            raise RingStoreError("the database is unavailable")
        self.roster = change(self.roster)


class Catalogue(NamedTuple):
    """One state of the catalogue in the database."""

    listed: frozenset[str] = frozenset()
    sequence: int = 0
    superseded: frozenset[str] = frozenset()


@dataclass
class Bucket:
    """The bucket with its catalogue."""

    parts: dict[str, Part] = field(default_factory=dict)
    accepts_uploads: bool = True
    #: The common profiles of heads that a clone has taken over. The rest of such a head counts as lost.
    forks: dict[str, frozenset[int]] = field(default_factory=dict)
    catalogue: Catalogue = field(default_factory=Catalogue)
    sequence: int = 0
    replaced: frozenset[str] = frozenset()  #: by compaction
    deleted: frozenset[str] = frozenset()  #: they stay in ``parts``, so that their rows in the catalogue have an owner

    @property
    def pairing(self) -> Pairing:
        return Pairing(DatabaseIdentity("id", "id", self.catalogue.sequence), BucketIdentity("id", "id", self.sequence))

    def upload(self, part_id: str, part: Part) -> None:
        self.parts.setdefault(part_id, part)
        self._change_catalogue(added=part_id, replaced=frozenset())

    def compact(self, part_ids: Collection[str]) -> None:
        if not self.pairing.is_behind:
            compacted_id = f"compacted {len(self.parts)}"
            profiles = frozenset().union(*(self.parts[part_id].profiles for part_id in part_ids))
            self.parts[compacted_id] = Part(COMPACTED, profiles)
            self.replaced = self.replaced.union(part_ids)
            self._change_catalogue(added=compacted_id, replaced=frozenset(part_ids))

    def delete_replaced(self) -> None:
        self.deleted = self.replaced

    def read(self, request: ReadRequest) -> ReadReply:
        """Run a request as a worker does."""
        part_ids = [block.part_id for block in request.blocks]
        reply = execute(request, {part_id: self.parts[part_id] for part_id in part_ids if part_id not in self.deleted})
        damaged = [f"{part_id} is missing" for part_id in part_ids if part_id in self.deleted]
        return msgspec.structs.replace(reply, damaged=damaged)

    def recover_if_behind(self) -> None:
        if self.pairing.is_behind:
            self.catalogue = Catalogue(frozenset(self.parts) - self.replaced, self.sequence, self.replaced)

    def _change_catalogue(self, added: str, replaced: frozenset[str]) -> None:
        sequence, superseded = self.catalogue.sequence, self.catalogue.superseded | replaced
        if self.pairing.may_advance:
            self.sequence = sequence = sequence + 1
        self.catalogue = Catalogue((self.catalogue.listed | {added}) - superseded, sequence, superseded)


def series_of(profile: int) -> int:
    return profile % SERIES


def execute(request: ReadRequest, parts: Mapping[str, Part]) -> ReadReply:
    """Run a read request. The result lists the selected profiles in ``strings``, so that duplicates show."""
    if request.op in (ReadOp.DIGESTS, ReadOp.SAMPLES, ReadOp.LABEL_VALUES):
        parts = {part_id: part for part_id, part in parts.items() if part_id not in request.superseded}
        has_result = request.ahead is not None or request.op is not ReadOp.DIGESTS
        result = [str(profile) for part in parts.values() for profile in part.profiles] if has_result else []
        digests = [_digest(*item) for item in parts.items()] if request.op is ReadOp.DIGESTS else []
        return ReadReply(rows=len(result), digests=digests, strings=result, whole=list(parts))
    if gone := [selection.part_id for selection in request.parts if selection.part_id not in parts]:
        return ReadReply(gone=gone)
    identities, result = [], []
    for selection in request.parts:
        part = parts[selection.part_id]
        series, rows = set(memoryview(selection.whole).cast("Q")), set(memoryview(selection.row_hi).cast("Q"))
        selected = [profile for profile in sorted(part.profiles) if series_of(profile) in series or profile in rows]
        fingerprints, ids = _column(map(series_of, selected)), _column(selected)
        identities.append(PartIdentitiesReply(selection.part_id, part.owner, fingerprints, ids, ids))
        result += map(str, selected)
    if request.op is ReadOp.IDENTITIES:
        return ReadReply(identities=identities)
    return ReadReply(rows=len(result), strings=result)


def _timestamp(profile: int) -> int:
    """Every seventh profile is out of order."""
    return profile if profile % 7 else profile // 7


def _digest(part_id: str, part: Part) -> PartDigestReply:
    rows = []
    for series in range(SERIES):
        if profiles := [profile for profile in part.profiles if series_of(profile) == series]:
            checksum = sum(pow(3, 100 + profile, 2**55 - 55) for profile in profiles)
            timestamps = list(map(_timestamp, profiles))
            rows.append((series, len(profiles), checksum, checksum, min(timestamps), max(timestamps)))
    return PartDigestReply(part_id, part.owner, *map(_column, zip(*rows, strict=True)))


def _column(values: Iterable[int]) -> bytes:
    numbers = list(values)
    return struct.pack(f"<{len(numbers)}Q", *numbers)
