"""Sums the cost files of roll-ups and caches the sums per week.

The web UI repeatedly queries the last month. Between such queries, only the first and the last week change.
"""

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
from ingest.query_executor.messages import CostsReply
from ingest.storage.block.result_cache import BlockResultCache
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import ObjectNotFoundError, StorageError
from ingest.storage.files.object_file import open_object
from ingest.storage.parts.costs import Costs, added, encode_costs
from ingest.storage.rollups.costs import StoredCosts, read_costs
from phlareweb.common.time_units import NS_PER_WEEK

log = structlog.get_logger(__name__)

#: Number of files read concurrently. Round trips to the bucket dominate the latency.
_AT_ONCE: Final = 8


@dataclass(frozen=True, slots=True)
class CostsFile:
    """The cost file of one compacted block."""

    block: str
    key: str  #: object key in the bucket
    first_ns: int  #: time of its oldest profile
    rows: int | None  #: number of rows that the query needs from the block; None if the block is deleted


class WeekCosts(msgspec.Struct, array_like=True):
    """The summed costs of one week's files."""

    costs: CostsReply | None = None  #: None without matching profiles
    blocks: list[str] = []  #: blocks included in the sum
    left_out: dict[str, str] = {}  #: excluded blocks, with the reason for each
    is_final: bool = True  #: False after a read error, which prevents caching


def weekly_costs(
    bucket: Bucket, cache: BlockResultCache, files: Sequence[CostsFile], matchers: Sequence[Matcher], choice: CostFilter
) -> Iterator[WeekCosts]:
    """Yield the summed costs of each week. Raises UnavailableError.

    ``matchers`` must select one profile type. The only other label that they may use is the service name.
    """
    weeks: dict[int, list[CostsFile]] = defaultdict(list)
    for file in files:
        weeks[file.first_ns // NS_PER_WEEK].append(file)
    for week in weeks.values():
        cache_key = hashlib.blake2b(repr((week, matchers, choice)).encode(), digest_size=16).digest()
        cached = cache.get(cache_key)
        found = (
            _sum(bucket, week, matchers, choice) if cached is None else msgspec.msgpack.decode(cached, type=WeekCosts)
        )
        if cached is None and found.is_final:
            cache.put(cache_key, msgspec.msgpack.encode(found))
        yield found


def _sum(bucket: Bucket, files: Sequence[CostsFile], matchers: Sequence[Matcher], choice: CostFilter) -> WeekCosts:
    [type_id] = {matcher.value for matcher in matchers if matcher.name == LABEL_PROFILE_TYPE}
    of_services = [matcher for matcher in matchers if matcher.name != LABEL_PROFILE_TYPE]
    found, counted = WeekCosts(), []

    def is_wanted(service: str) -> bool:
        return all(matcher.matches(service) for matcher in of_services)

    def read(file: CostsFile) -> StoredCosts | str:
        try:
            stored = read_costs(open_object(bucket, file.key, bucket.size(file.key)), type_id, is_wanted, choice)
        except ObjectNotFoundError:
            return "has no costs"
        except (ArrowException, OSError, ValueError, StorageError) as error:
            if isinstance(error, StorageError) and file.rows is None:
                raise UnavailableError(f"The bucket cannot be read: {error}") from error
            log.warning("rollup_left_out", key=file.key, problem=str(error))
            found.is_final = False
            return str(error)
        if stored.profiles and stored.first_ns is None and of_services and file.rows is not None:
            return "does not record when the service's profiles begin"  # fall back to the block
        return (
            stored
            if file.rows in (None, stored.profiles)
            else f"covers {stored.profiles} rows, but the query needs {file.rows}"
        )

    def tables(pool: ThreadPoolExecutor) -> Iterator[Costs]:
        for file, stored in zip(files, pool.map(read, files), strict=True):
            if isinstance(stored, str):
                found.left_out[file.block] = stored
                continue
            found.blocks.append(file.block)
            if stored.profiles:
                counted.append((stored.profiles, stored.first_ns or file.first_ns))
                yield stored.table

    with ThreadPoolExecutor(_AT_ONCE, "rollups") as pool:
        table = added(tables(pool))
    if counted:
        rows, first_ns = zip(*counted, strict=True)
        found.costs = CostsReply(sum(rows), min(first_ns), encode_costs(table))
    return found
