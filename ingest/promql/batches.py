"""Splits the work of a kernel, which cannot be interrupted, so that a query can be cancelled in between."""

from collections.abc import Iterator

import numpy as np

from ingest.promql.series import I64
from ingest.scheduling.cancellation import check_wanted


def cancellable_batches(costs: I64, max_cost: int) -> Iterator[slice]:
    """Yield consecutive ranges of items that cost at most ``max_cost`` together, or that have a single item.

    Raises QueryCancelledError.
    """
    totals, start = np.cumsum(costs), 0
    while start < len(costs):
        check_wanted()
        stop = max(start + 1, int(np.searchsorted(totals, totals[start] - costs[start] + max_cost, "right")))
        yield slice(start, stop)
        start = stop
