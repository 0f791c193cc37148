"""Runs read requests on an ingester's heads and local blocks."""

from collections.abc import Sequence

import msgspec

from ingest.query_executor.blocks import execute_on_blocks
from ingest.query_executor.executor import execute_read, execute_read_ahead
from ingest.query_executor.messages import ReadOp, ReadReply, ReadRequest, parts_version
from ingest.query_executor.slices import join_replies
from ingest.storage.block.reader import Block
from ingest.storage.parts.part import Part


def execute_on_ingester(request: ReadRequest, parts: Sequence[Part], process_id: int) -> ReadReply:
    """Run a request, and add the version of ``parts``, which must be all that the tenant has on this ingester."""
    is_for_costs = request.op is ReadOp.MERGE and request.costs is not None
    reply = _read_costs(request, parts) if is_for_costs else execute_read_ahead(request, parts)
    return msgspec.structs.replace(reply, parts_version=parts_version(process_id, (part.part_id for part in parts)))


def _read_costs(request: ReadRequest, parts: Sequence[Part]) -> ReadReply:
    """Use the blocks' result caches. Costs read the samples of all services, and each view of them repeats requests."""
    blocks = {part.part_id: part for part in parts if isinstance(part, Block)}
    of_blocks = [selection for selection in request.parts if selection.part_id in blocks]
    of_heads = [selection for selection in request.parts if selection.part_id not in blocks]
    from_blocks = execute_on_blocks(msgspec.structs.replace(request, parts=of_blocks), blocks.values(), [])
    return join_replies([from_blocks, execute_read(msgspec.structs.replace(request, parts=of_heads), parts)])
