"""Serves the static files, a page that mounts the flame graph, and graph responses. Needs no cluster."""

from __future__ import annotations

import json
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from django.template import Context, Engine
from playwright.sync_api import Page

from tests.support.browser.flame import graphs

HERE = Path(__file__).parent
ROOT = HERE.parents[3]
LARGE_NODES = 220_000

GRAPHS: dict[str, Callable[[], graphs.Answer]] = {
    "go": lambda: graphs.graph_response(graphs.recorded("go_cpu_*")),
    "java": lambda: graphs.graph_response(graphs.recorded("java_cpu_*")),
    "python": lambda: graphs.graph_response(graphs.recorded("python_cpu_*")),
    "node": lambda: graphs.graph_response(graphs.recorded("node_wall_*")),
    "diff": lambda: graphs.diff_response(graphs.recorded("go_cpu_[1-4]*"), graphs.recorded("go_cpu_[5-8]*")),
    "large": lambda: graphs.large_graph(LARGE_NODES),
    "deep": lambda: graphs.deep(5000),
}


@cache
def graph(name: str) -> graphs.Answer:
    """Return a graph response by name."""
    return GRAPHS[name]()


@cache
def frame_menu() -> bytes:
    """Return the explore page's frame menu."""
    template = Engine().from_string((ROOT / "templates" / "ingest" / "frame_menu.html").read_text("utf-8"))
    return template.render(Context({"can_compare": True, "has_address": True})).encode()


class _Handler(SimpleHTTPRequestHandler):
    def do_GET(self) -> None:
        if self.path.startswith("/graphs/"):
            self._send(json.dumps(graph(self.path.removeprefix("/graphs/"))).encode(), "application/json")
        elif self.path in ("/", "/stage.js"):
            name, kind = {"/": ("stage.html", "text/html"), "/stage.js": ("stage.js", "text/javascript")}[self.path]
            self._send((HERE / name).read_bytes().replace(b"<!-- frame menu -->", frame_menu()), kind)
        else:
            super().do_GET()

    def _send(self, body: bytes, kind: str) -> None:
        self.send_response(200)
        self.send_header("Content-Type", kind)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def end_headers(self) -> None:
        self.send_header("Content-Security-Policy", "default-src 'self'")
        super().end_headers()

    def log_message(self, format: str, *args: Any) -> None:
        """Suppress the request log."""


@contextmanager
def serving() -> Iterator[str]:
    """Serve the test page on a free port and yield its URL."""
    server = ThreadingHTTPServer(("127.0.0.1", 0), lambda *args: _Handler(*args, directory=str(ROOT)))
    thread = threading.Thread(target=server.serve_forever, daemon=True)
    thread.start()
    yield f"http://127.0.0.1:{server.server_port}"
    server.shutdown()
    server.server_close()
    thread.join()


def show(page: Page, address: str, name: str) -> None:
    """Open the test page with a graph."""
    if not page.url.startswith(address):
        page.goto(address)
        page.wait_for_function("window.stage")
    page.evaluate("async (url) => stage.paint(await (await fetch(url)).text())", f"{address}/graphs/{name}")
