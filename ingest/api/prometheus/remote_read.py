"""``POST /prometheus/api/v1/read``: Prometheus' remote read, by which other servers and tools take stored samples."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from django.http import HttpResponse
from rest_framework.request import Request

from ingest.api.http.body import read_body
from ingest.api.http.refusals import Refused
from ingest.api.prometheus.view import PrometheusView
from ingest.profiles.formats.remote_read import packed_response, read_request, written_series
from ingest.profiles.formats.remote_write import unpack_snappy
from ingest.profiles.reasons import Rejection
from ingest.promql.series import Series

#: A request has some selectors.
_MAX_BYTES = 1 << 20


class ReadView(PrometheusView):
    """Samples as they are stored."""

    schema: Any = None  # generated clients know no protobuf

    def post(self, request: Request) -> HttpResponse:
        """Return the samples of the series that each query of the request selects."""
        body = read_body(request.META, _MAX_BYTES)
        message = body if isinstance(body, Rejection) else unpack_snappy(body, _MAX_BYTES)
        wanted = message if isinstance(message, Rejection) else read_request(message)
        if isinstance(wanted, Rejection):
            raise Refused(wanted)
        stored = self.source().stored
        found = [stored.select([one.matchers], one.start_ms - 1, one.end_ms) for one in wanted]
        written = packed_response(map(_written, found))
        return HttpResponse(written, content_type="application/x-protobuf", headers={"Content-Encoding": "snappy"})


def _written(found: Series) -> Iterator[bytes]:
    placed = found.histograms
    histograms = None if placed is None else (placed.flags, placed.table)
    return written_series(found.labels, found.offsets, found.times_ms, found.values, histograms)
