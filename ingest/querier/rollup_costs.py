"""Costs in the roll-ups of many blocks, added up week by week: pages ask the same of a month again and again, and only
its first and last week change.
"""

from __future__ import annotations

import hashlib
from collections import defaultdict
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Final

import msgspec
import structlog
from pyarrow import ArrowException

from ingest.profiles.cost_filter import CostFilter
from ingest.profiles.labels.labels import LABEL_PROFILE_TYPE
from ingest.profiles.labels.selector import Matcher
from ingest.querier.types import UnavailableError
from ingest.reading.messages import CostsReply
from ingest.storage.block.result_cache import BlockResultCache
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import ObjectNotFoundError, StorageError
from ingest.storage.files.object_file import open_object
from ingest.storage.parts.costs import Costs, added, encode_costs
from ingest.storage.rollups.costs import StoredCosts, read_costs
from ingest.time_units import NS_PER_WEEK

log = structlog.get_logger(__name__)

#: Files that are read at once: what takes long is the way to the bucket and back.
_AT_ONCE: Final = 8


@dataclass(frozen=True, slots=True)
class CostsFile:
    """The costs of one merged block."""

    block: str
    key: str  #: in the bucket
    first_ns: int  #: time of its oldest profile
    rows: int | None  #: that are to be read of the block; None if that is gone


class WeekCosts(msgspec.Struct, array_like=True):
    """The sum of some files."""

    costs: CostsReply | None = None  #: None without matching profiles
    blocks: list[str] = []  #: that are in it
    left_out: dict[str, str] = {}  #: the other blocks, each with the reason
    is_final: bool = True  #: whether reading again would give the same


def weekly_costs(
    bucket: Bucket, kept: BlockResultCache, files: Sequence[CostsFile], matchers: Sequence[Matcher], choice: CostFilter
) -> Iterator[WeekCosts]:
    """Yield the sums of files for matchers of one profile type and of services. Raises UnavailableError."""
    weeks: dict[int, list[CostsFile]] = defaultdict(list)
    for one in files:
        weeks[one.first_ns // NS_PER_WEEK].append(one)
    for week in weeks.values():
        question = hashlib.blake2b(repr((week, matchers, choice)).encode(), digest_size=16).digest()
        known = kept.get(question)
        found = _sum(bucket, week, matchers, choice) if known is None else msgspec.msgpack.decode(known, type=WeekCosts)
        if known is None and found.is_final:
            kept.put(question, msgspec.msgpack.encode(found))
        yield found


def _sum(bucket: Bucket, files: Sequence[CostsFile], matchers: Sequence[Matcher], choice: CostFilter) -> WeekCosts:
    [type_id] = {matcher.value for matcher in matchers if matcher.name == LABEL_PROFILE_TYPE}
    of_services = [matcher for matcher in matchers if matcher.name != LABEL_PROFILE_TYPE]
    found, counted = WeekCosts(), []

    def is_wanted(service: str) -> bool:
        return all(matcher.matches(service) for matcher in of_services)

    def read(one: CostsFile) -> StoredCosts | str:
        try:
            stored = read_costs(open_object(bucket, one.key, bucket.size(one.key)), type_id, is_wanted, choice)
        except ObjectNotFoundError:
            return "has no costs"
        except (ArrowException, OSError, ValueError, StorageError) as error:
            if isinstance(error, StorageError) and one.rows is None:
                raise UnavailableError(f"The bucket cannot be read: {error}") from error
            log.warning("rollup_left_out", key=one.key, problem=str(error))
            found.is_final = False
            return str(error)
        if stored.profiles and stored.first_ns is None and of_services and one.rows is not None:
            return "does not say when the service's profiles begin"  # so its block is read
        return stored if one.rows in (None, stored.profiles) else f"has {stored.profiles} rows of {one.rows}"

    def tables(pool: ThreadPoolExecutor) -> Iterator[Costs]:
        for one, stored in zip(files, pool.map(read, files), strict=True):
            if isinstance(stored, str):
                found.left_out[one.block] = stored
                continue
            found.blocks.append(one.block)
            if stored.profiles:
                counted.append((stored.profiles, stored.first_ns or one.first_ns))
                yield stored.table

    with ThreadPoolExecutor(_AT_ONCE, "rollups") as pool:
        table = added(tables(pool))
    if counted:
        rows, first_ns = zip(*counted, strict=True)
        found.costs = CostsReply(sum(rows), min(first_ns), encode_costs(table))
    return found
