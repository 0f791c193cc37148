"""``POST /prometheus/api/v1/read``: Prometheus remote read."""

from collections.abc import Iterator, Sequence
from typing import Any

from django.http import HttpResponse
from rest_framework.request import Request

from ingest.api.http.body import read_body
from ingest.api.http.rejections import raise_if_rejected
from ingest.api.prometheus.view import PrometheusView
from ingest.metrics.remote_read import RemoteReadQuery, packed_response, read_request, written_series
from ingest.metrics.remote_write import unpack_snappy
from ingest.promql.series import Series, TooManySamplesError
from ingest.querier.samples import StoredSamples
from ingest.wiring.metrics import check_length

#: Maximum request size. A request only contains selectors.
_MAX_BYTES = 1 << 20
#: Limit on the total samples of all queries in a request. The querier also applies this limit to each query.
MAX_SAMPLES = 3_000_000


class ReadView(PrometheusView):
    """Returns raw samples."""

    schema: Any = None  # generated clients do not support protobuf

    def post(self, request: Request) -> HttpResponse:
        """Return the samples of the series that each query of the request selects."""
        body = read_body(request.META, _MAX_BYTES)
        message = raise_if_rejected(unpack_snappy(raise_if_rejected(body), _MAX_BYTES))
        wanted = raise_if_rejected(read_request(message))
        for query in wanted:
            check_length(self.tenants(), query.start_ms, query.end_ms)
        found = _select(self.source().stored, wanted)
        written = packed_response(map(_encode_series, found))
        return HttpResponse(written, content_type="application/x-protobuf", headers={"Content-Encoding": "snappy"})


def _select(stored: StoredSamples, queries: Sequence[RemoteReadQuery]) -> list[Series]:
    """Return the result of each query.

    The sample limit for one query applies to all results together. Raises TooManySamplesError if the total exceeds that
    limit.
    """
    results: list[Series] = []
    samples = 0
    for query in queries:
        results.append(stored.select([query.matchers], query.start_ms - 1, query.end_ms))
        samples += _weight(results[-1])
        if samples > MAX_SAMPLES and len(results) > 1:
            raise TooManySamplesError(
                f"the queries match more than {MAX_SAMPLES} samples together; send them separately"
            )
    return results


def _weight(found: Series) -> int:
    """Return the size of a result in samples. Each label and each histogram bucket counts as one sample."""
    buckets = 0 if found.histograms is None else len(found.histograms.table.counts)
    return len(found.times_ms) + sum(map(len, found.labels)) + buckets


def _encode_series(found: Series) -> Iterator[bytes]:
    placed = found.histograms
    histograms = None if placed is None else (placed.flags, placed.table)
    return written_series(found.labels, found.offsets, found.times_ms, found.values, histograms)
