"""The type of the fixture that runs ``phlare``, and a chat server that records messages."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler
from typing import Any

Run = Callable[..., subprocess.CompletedProcess[str]]


class Chat(BaseHTTPRequestHandler):
    """Records the messages that it receives."""

    messages: list[dict[str, Any]] = []

    def do_POST(self) -> None:
        self.messages.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        self.send_response(200)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_: object) -> None:
        """Suppress the request log."""
