"""Runs read requests on sum blocks. Their rows need no deduplication, so one request does the whole read."""

from collections.abc import Iterable

import msgspec
import numpy as np

from ingest.profiles.labels.selector import Matcher, matchers_from_json, matchers_to_json
from ingest.query_executor.executor import execute_on_all_rows
from ingest.query_executor.listings import Listing
from ingest.query_executor.messages import Excess, ReadOp, ReadReply, ReadRequest
from ingest.query_executor.series_limit import TooManySeriesError
from ingest.query_executor.slices import join_replies
from ingest.query_executor.time_weights import IntegralTimeline, TimedRows
from ingest.storage.block.reader import Block
from ingest.storage.files.errors import StorageError
from ingest.storage.parts.grouping import distinct
from ingest.storage.sums.reader import LABEL_INTEGRAL


def execute_on_sums(request: ReadRequest, blocks: Iterable[Block], damaged: list[str]) -> ReadReply:
    """Run a request whose range consists of whole hours. The reply's ``whole`` lists the blocks that were read.

    A timeline with more than ``request.limit`` cells per block is replaced by an excess.
    """
    reply = _execute(request, blocks, damaged)
    is_too_large = request.op is ReadOp.POINTS and 0 < request.limit * len(request.sums) < _cells(reply)
    return ReadReply(excess=Excess("")) if is_too_large and not reply.damaged else reply


def _cells(reply: ReadReply) -> int:
    columns = [*(table.columns[0] for table in reply.totals), *(line.step for line in reply.points)]
    return sum(map(len, columns)) // np.dtype(np.int64).itemsize


def _execute(request: ReadRequest, blocks: Iterable[Block], damaged: list[str]) -> ReadReply:
    plain = msgspec.structs.replace(request, matchers=matchers_to_json(_matchers(request, "=")), weighting=None)
    if request.op in (ReadOp.MERGE, ReadOp.POINTS) and request.weighting is None:
        return execute_on_all_rows(plain, blocks, damaged)
    replies = []
    for block in blocks:
        try:
            replies.append(_listing(request, block) if request.weighting is None else _gauge(request, plain, block))
        except StorageError as error:
            damaged.append(f"{block.part_id} {error}")
        except TooManySeriesError as error:
            return ReadReply(excess=error.excess)
    return join_replies([*replies, ReadReply(damaged=damaged)])


def _matchers(request: ReadRequest, op: str) -> tuple[Matcher, ...]:
    """Return the request's matchers for the plain sums (``=``) or for the integrals (``!=``)."""
    return *matchers_from_json(request.matchers), Matcher(LABEL_INTEGRAL, op, "")


def _listing(request: ReadRequest, block: Block) -> ReadReply:
    listing, series = Listing(request), block.select_series(_matchers(request, "="))
    if block.min_time_ns < request.start_ns or request.end_ns <= block.max_time_ns:
        series = distinct(block.rows(series, request.start_ns, request.end_ns).series)[0]
    listing.add(block.series, series)
    return msgspec.structs.replace(listing.reply(), whole=[block.part_id])


def _gauge(request: ReadRequest, plain: ReadRequest, block: Block) -> ReadReply:
    rows = block.rows(block.select_series(_matchers(request, "!=")), request.start_ns, request.end_ns)
    integrals, end_ns = IntegralTimeline(request), rows.time_ns + block.durations(rows.row_index)
    integrals.add(block, TimedRows(rows, rows.time_ns, end_ns, np.ones(len(rows), np.int64)), rows.total)
    return msgspec.structs.replace(execute_on_all_rows(plain, [block], []), integrals=integrals.replies())
