"""An exporter of native histograms. They need Prometheus' protobuf format, which the Python client does not support."""

from __future__ import annotations

import math
import random
import threading
from collections import Counter
from http.server import BaseHTTPRequestHandler, HTTPServer

from tests.support.writing.native_histograms import real, side, whole, zigzag
from tests.support.writing.remote_write import field, varint

_TYPE = "application/vnd.google.protobuf; proto=io.prometheus.client.MetricFamily; encoding=delimited"
_HISTOGRAM = 4
_THRESHOLD = 2.0**-128
#: The scrapes at which one histogram resets, another halves its resolution, and a third ends.
_RESET, _COARSER, _END = 6, 7, 8
#: Rounds before the first scrape. Prometheus versions extrapolate differently if a counter was recently near zero.
_ROUNDS_BEFORE = 100


class NativeExporter:
    """An exporter that records new observations before each scrape."""

    def __init__(self, port: int) -> None:
        self._chance = random.Random(1)
        self._scrapes = 0
        self._values: dict[str, list[float]] = {name: [] for name in ("steady", "reset", "coarser", "ends", "floats")}
        for _ in range(_ROUNDS_BEFORE):
            self._observe()
        exporter = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                body = exporter.scraped()
                self.send_response(200)
                self.send_header("Content-Type", _TYPE)
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, format: str, *args: object) -> None:
                """Suppress the request log."""

        self._server = HTTPServer(("127.0.0.1", port), Handler)
        self._thread = threading.Thread(target=self._server.serve_forever)
        self._thread.start()

    def close(self) -> None:
        self._server.shutdown()
        self._server.server_close()
        self._thread.join()

    def scraped(self) -> bytes:
        self._scrapes += 1
        if self._scrapes == _RESET:
            self._values["reset"] = self._values["reset"][: len(self._values["reset"]) // 2]
        if self._scrapes == _END:
            del self._values["ends"]
        self._observe()
        # A separate metric, because in a range Prometheus 2.42 shows floats in place of the series that follow them.
        integers = [name for name in self._values if name != "floats"]
        return self._family(b"native_wait_seconds", integers) + self._family(b"native_wait_seconds_floats", ["floats"])

    def _family(self, metric: bytes, kinds: list[str]) -> bytes:
        family = field(1, metric) + whole(3, _HISTOGRAM)
        for kind in kinds:
            family += field(4, field(1, field(1, b"kind") + field(2, kind.encode())) + field(7, self._histogram(kind)))
        return varint(len(family)) + family

    def _observe(self) -> None:
        for values in self._values.values():
            values += [self._chance.choice((-1, 0, 1, 1, 1)) * self._chance.lognormvariate(0, 2) for _ in range(10)]

    def _histogram(self, name: str) -> bytes:
        values, is_float = self._values[name], name == "floats"
        schema = 2 if name == "coarser" and self._scrapes >= _COARSER else 3
        weight = 0.5 if is_float else 1
        count, zero = weight * len(values), weight * values.count(0)
        written = real(4, count) + real(8, zero) if is_float else whole(1, count) + whole(7, zero)
        written += real(2, sum(values)) + whole(5, zigzag(schema)) + real(6, _THRESHOLD)
        for number, sign in ((9, -1), (12, 1)):
            counts = Counter(math.ceil(math.log2(abs(one)) * 2**schema) for one in values if one * sign > 0)
            written += side(number, {index: weight * one for index, one in counts.items()}, is_float=is_float)
        return written
