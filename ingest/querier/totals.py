"""Merges the sources' replies to a query for totals."""

from collections.abc import Sequence

from ingest.query_executor.messages import ReadReply
from ingest.storage.parts.totals import Totals

__all__ = ["Totals", "merge_totals"]


def merge_totals(replies: Sequence[ReadReply]) -> Totals:
    """Add up the replies."""
    return Totals.together([totals.decoded() for reply in replies for totals in reply.totals])
