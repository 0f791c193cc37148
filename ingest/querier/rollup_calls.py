"""Serves totals from the roll-ups of compacted blocks, so that calls and costs over a long range read no profiles."""

import hashlib
from dataclasses import dataclass

import numpy as np
import structlog
from pyarrow import ArrowException

from ingest.profiles.labels.selector import matchers_from_json
from ingest.profiles.stacks.columns import I64
from ingest.query_executor.messages import ReadReply, ReadRequest, TotalsReply, decode_reply, encode_reply
from ingest.query_executor.timeline import steps_of
from ingest.storage.block.result_cache import BlockResultCache
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import ObjectNotFoundError, StorageError
from ingest.storage.files.object_file import open_object
from ingest.storage.rollups.calls import CallsQuery, read_calls
from phlareweb.common.time_units import NS_PER_HOUR

log = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True)
class BlockTotalsResult:
    """The exact contribution of one compacted block to a query."""

    times_ns: tuple[int, int]  #: of the block's oldest and newest profile
    reply: ReadReply


def block_totals(
    bucket: Bucket, cache: BlockResultCache, key: str, times_ns: tuple[int, int], request: ReadRequest
) -> BlockTotalsResult | None:
    """Run a request for totals on the roll-up file ``key``. Return None if the block itself must be read."""
    matchers = matchers_from_json(request.matchers)
    steps = _steps_of_hours(request, *times_ns)
    if steps is None:
        return None
    known = tuple((matcher.name, matcher.value) for matcher in matchers if matcher.op == "=")
    if any(deletion.may_affect(known, *times_ns) for deletion in request.deleted):
        return None
    inputs = key, request.matchers, request.labels, request.by_leaf, steps.tolist()
    cache_key = hashlib.blake2b(repr(inputs).encode(), digest_size=16).digest()
    if (cached := cache.get(cache_key)) is not None:
        return BlockTotalsResult(times_ns, decode_reply(cached)) if cached else None
    query = CallsQuery(matchers, request.labels, request.by_leaf)
    try:
        found = read_calls(open_object(bucket, key, bucket.size(key)), query, times_ns[0] // NS_PER_HOUR, steps)
    except ObjectNotFoundError:  # the file is optional
        found = None
    except (ArrowException, OSError, LookupError, ValueError, StorageError) as error:
        log.warning("rollup_left_out", key=key, problem=str(error))
        return None
    reply = None if found is None else ReadReply(found[1], totals=[TotalsReply.of(found[0])])
    cache.put(cache_key, b"" if reply is None else encode_reply(reply))
    return None if reply is None else BlockTotalsResult(times_ns, reply)


def _steps_of_hours(request: ReadRequest, first_ns: int, last_ns: int) -> I64 | None:
    """Return the step of each hour of a block, or -1 outside the range. Return None if a step ends within an hour."""
    hours_ns = np.arange(first_ns // NS_PER_HOUR, last_ns // NS_PER_HOUR + 1) * NS_PER_HOUR
    ends_ns = np.clip([hours_ns, hours_ns + NS_PER_HOUR - 1], first_ns, last_ns)
    steps = steps_of(ends_ns, request.origin_ns, request.step_ns)
    steps[ends_ns < request.start_ns], steps[ends_ns >= request.end_ns] = -1, -2
    return np.maximum(steps[0], -1) if np.array_equal(*steps) else None
