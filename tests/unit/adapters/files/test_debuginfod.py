"""Downloading a binary from a debuginfod server by its build id."""

import io
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from ingest.adapters.files.debuginfod import download
from ingest.profiles.reasons import Reason


class Debuginfod(BaseHTTPRequestHandler):
    """Has the debug information of one binary."""

    def do_GET(self) -> None:
        build_id = self.path.removeprefix("/a/buildid/").removesuffix("/debuginfo")
        self.send_response({"abcdef01": 200, "moved": 302, "loop": 302, "busy": 503, "private": 403}.get(build_id, 404))
        self.send_header("Location", self.path.replace("moved", "abcdef01"))
        self.send_header("Retry-After", "3600")
        self.end_headers()
        self.wfile.write(b"\x7fELF and more")

    def log_message(self, *_: object) -> None:
        return


@pytest.fixture
def url() -> Iterator[str]:
    with ThreadingHTTPServer(("127.0.0.1", 0), Debuginfod) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        yield f"http://127.0.0.1:{server.server_port}/a/"
        server.shutdown()
        thread.join()


def test_available_file_is_downloaded_and_missing_or_oversized_file_is_reported(url: str) -> None:
    sink = io.BytesIO()
    assert download(url, "abcdef01", sink, 1000) is None
    assert sink.getvalue() == b"\x7fELF and more"
    rejected = [download(url, "abcdef02", sink, 1000), download(url, "abcdef01", sink, 3)]
    assert [one.reason if one else None for one in rejected] == [Reason.NOT_FOUND, Reason.BODY_TOO_LARGE]


def test_a_redirect_is_followed(url: str) -> None:
    sink = io.BytesIO()
    assert download(url, "moved", sink, 1000) is None
    assert sink.getvalue() == b"\x7fELF and more"


@pytest.mark.parametrize(("build_id", "status"), [("busy", 503), ("private", 403), ("loop", 302)])
def test_a_failure_does_not_mean_that_the_file_is_missing(url: str, build_id: str, status: int) -> None:
    rejection = download(url, build_id, io.BytesIO(), 1000)
    assert rejection is not None
    assert (rejection.reason, str(status) in rejection.message) == (Reason.NO_ANSWER, True)


def test_unreachable_server_does_not_raise() -> None:
    with ThreadingHTTPServer(("127.0.0.1", 0), Debuginfod) as server:
        free = server.server_port
    rejected = download(f"http://127.0.0.1:{free}", "abcdef01", io.BytesIO(), 1000)
    assert rejected is not None
    assert rejected.reason is Reason.NO_ANSWER
