"""Countable metric samples: one series per pusher, whose values are the sequence numbers of its pushes."""

from __future__ import annotations

import json
from urllib.parse import urlencode

from tests.support.cluster.marked_profiles import Endpoint
from tests.support.writing.remote_write import series, snappy


def marked_sample(book: str, pusher: str, sequence: int, time_ms: int) -> bytes:
    """Return the body of a remote write with one sample."""
    return snappy(series({"__name__": "marked", "book": book, "pusher": pusher}, [(time_ms, float(sequence))]))


def counted_samples(cluster: Endpoint, book: str, start_ms: int, end_ms: int) -> tuple[dict[str, int], bool]:
    """Return the count of each ``sample-<pusher>-<sequence>``, and whether the query succeeded. The query fails while
    required sources are unavailable.
    """
    query = f'marked{{book="{book}"}}[{end_ms - start_ms}ms]'
    address = f"/prometheus/api/v1/query?{urlencode({'query': query, 'time': end_ms / 1000})}"
    status, body, _ = cluster.request("GET", address)
    if status == 503:
        return {}, False
    assert status == 200, body[:2000]
    counts: dict[str, int] = {}
    for line in json.loads(body)["data"]["result"]:
        for _, value in line["values"]:
            mark = f"sample-{line['metric']['pusher']}-{value}"
            counts[mark] = counts.get(mark, 0) + 1
    return counts, True
