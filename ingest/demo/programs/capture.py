"""Receives an agent's pushes and writes each profile to ``<folder>/<name>-<number of the push>.pb.gz``.

python -m ingest.demo.programs.capture 4141 <folder>      from the project's root; stop it with Ctrl-C
"""

from __future__ import annotations

import gzip
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import count
from pathlib import Path

from phlareweb.common.proto import push_pb2

_numbers = count(1)


class Capture(BaseHTTPRequestHandler):
    """Accepts every push."""

    folder: Path

    def do_POST(self) -> None:
        """Write the profiles of a push request."""
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if self.headers.get("Content-Encoding") == "gzip":
            body = gzip.decompress(body)
        number = next(_numbers)
        for series in push_pb2.PushRequest.FromString(body).series:
            name = next(label.value for label in series.labels if label.name == "__name__")
            for sample in series.samples:
                (self.folder / f"{name}-{number}.pb.gz").write_bytes(sample.raw_profile)
        self.send_response(200)
        self.send_header("Content-Type", self.headers["Content-Type"])
        self.send_header("Content-Length", "0")
        self.end_headers()


def main() -> None:
    """Serve until interrupted."""
    Capture.folder = Path(sys.argv[2])
    Capture.folder.mkdir(parents=True, exist_ok=True)
    ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Capture).serve_forever()


if __name__ == "__main__":
    main()
