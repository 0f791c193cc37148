"""Azure's timeouts limit a stall, and not the duration of an upload."""

import hashlib
import socket
import threading
import time
from http.server import BaseHTTPRequestHandler, HTTPServer
from random import Random

import pytest

from ingest.adapters.catalogue import azure_blocks

TIMEOUT_SECONDS = 1
CHUNK_BYTES = 1 << 16
#: The upload takes three times the timeout, and is much larger than the sockets' buffers.
BODY_BYTES, BYTES_PER_SECOND = 24 << 20, 8 << 20


@pytest.mark.slow
def test_an_upload_may_take_longer_than_the_timeout_and_is_retried_whole(monkeypatch: pytest.MonkeyPatch) -> None:
    body, received = Random(1).randbytes(BODY_BYTES), list[bytes]()

    class SlowStore(BaseHTTPRequestHandler):
        def do_PUT(self) -> None:
            digest, is_retry = hashlib.sha256(), bool(received)
            for _ in range(int(self.headers["Content-Length"]) // CHUNK_BYTES):
                digest.update(self.rfile.read(CHUNK_BYTES))
                time.sleep(is_retry * CHUNK_BYTES / BYTES_PER_SECOND)
            received.append(digest.digest())
            self.send_response(201 if is_retry else 503)
            self.send_header("Content-Length", "0")
            self.end_headers()

    monkeypatch.setattr(azure_blocks, "CONNECT_TIMEOUT_SECONDS", TIMEOUT_SECONDS)
    with HTTPServer(("127.0.0.1", 0), SlowStore) as server:
        server.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, CHUNK_BYTES)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        account = f"BlobEndpoint=http://127.0.0.1:{server.server_port}/account;AccountName=account;AccountKey=c2VjcmV0"
        storage = azure_blocks.AzureBlocks(azure_container="profiles", connection_string=account)
        try:
            storage.as_bucket().put("team/block/profiles.parquet", body)
        finally:
            storage.client.close()
            server.shutdown()
    assert received == 2 * [hashlib.sha256(body).digest()]
