"""Merges the sources' replies to a query for totals."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from ingest.querier.types import UnavailableError
from ingest.query_executor.messages import PointsReply, ReadReply, i64_column
from ingest.storage.parts.totals import Totals

__all__ = ["Totals", "merge_totals"]


def merge_totals(replies: Sequence[ReadReply], by_leaf: bool) -> Totals:
    """Add up the replies. Sources of version 0.8 and earlier send timeline points, which have no leaves."""
    points = [group for reply in replies for group in reply.points]
    if points and by_leaf:
        raise UnavailableError(
            "A server process runs an older version that cannot sum by function. Try again after the upgrade."
        )
    return Totals.together(
        [*(totals.decoded() for reply in replies for totals in reply.totals), *map(_of_points, points)]
    )


def _of_points(points: PointsReply) -> Totals:
    step = i64_column(points.step)
    return Totals.of_rows([tuple(points.labels)], np.zeros_like(step), step, i64_column(points.total))
