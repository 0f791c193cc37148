"""Sends profiles to the configured server by the standard library: nothing else is sent, and nobody else is asked."""

from __future__ import annotations

import json
import ssl
import sys
import uuid
from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import Any
from urllib.parse import urlsplit

from phlareweb.agent.config import AgentConfig

#: A server that does not respond delays the end of a program by this long.
TIMEOUT_SECONDS = 5
#: Profiles that wait for a server that is away: five minutes of them. Older ones are dropped.
MAX_WAITING = 30


@dataclass(frozen=True, slots=True)
class Profile:
    """Samples from ``start`` to ``end``, seconds since 1970, as pprof, in which ``texts`` stand for label sets."""

    start: float
    end: float
    pprof: bytes
    texts: Mapping[str, Mapping[str, str]]
    short_threads: Mapping[str, tuple[int, int]]  #: see :mod:`phlareweb.agent.short_threads`


class Sender:
    """Keeps what the server could not take yet. Used by one thread at a time."""

    def __init__(self, config: AgentConfig) -> None:
        self._config = config
        self._waiting: deque[bytes] = deque(maxlen=MAX_WAITING)
        self._boundary = uuid.uuid4().hex
        self._process = uuid.uuid4().hex
        self._has_complained = False

    def forget(self) -> None:
        """Be the sender of a fork: what waits is the parent's to send."""
        self._waiting.clear()
        self._process = uuid.uuid4().hex

    def send(self, profile: Profile) -> None:
        """Send what waits and then ``profile``; what fails is sent with the next one."""
        self._waiting.append(self._form(profile))
        try:
            while self._waiting:
                status, answer = self._post(self._waiting[0])
                if status == 429 or status >= 500:
                    return
                self._waiting.popleft()
                if status >= 400:
                    self._complain(status, answer)
        except (OSError, HTTPException):
            return

    def _post(self, body: bytes) -> tuple[int, bytes]:
        address = urlsplit(self._config.url)
        if address.scheme == "https":
            connection: HTTPConnection = HTTPSConnection(
                address.hostname or "", address.port, timeout=TIMEOUT_SECONDS, context=ssl.create_default_context()
            )
        else:
            connection = HTTPConnection(address.hostname or "", address.port, timeout=TIMEOUT_SECONDS)
        headers = {"Content-Type": f"multipart/form-data; boundary={self._boundary}", "User-Agent": "phlare-agent"}
        if self._config.token:
            headers["Authorization"] = f"Bearer {self._config.token}"
        if self._config.tenant:
            headers["X-Scope-OrgID"] = self._config.tenant
        try:
            connection.request("POST", f"{address.path.rstrip('/')}/profiling/v1/input", body, headers)
            response = connection.getresponse()
            return response.status, response.read()
        finally:
            connection.close()

    def _form(self, profile: Profile) -> bytes:
        """Return the request of ddtrace's own exporter."""
        # The id tells the memory of one process from that of another.
        tags = {"service": self._config.application, "runtime-id": self._process, **dict(self._config.labels)}
        event = {
            "start": datetime.fromtimestamp(profile.start, UTC).isoformat(),
            "end": datetime.fromtimestamp(profile.end, UTC).isoformat(),
            "family": "python",
            "version": "4",
            "attachments": ["profile.pprof"],
            "tags_profiler": ",".join([f"{name}:{value.replace(',', ' ')}" for name, value in tags.items() if value]),
            "label_sets": profile.texts,
            "short_threads": profile.short_threads,
        }
        parts = (("event", "event.json", json.dumps(event).encode()), ("profile.pprof", "profile.pprof", profile.pprof))
        lines = []
        for name, file, content in parts:
            disposition = f'Content-Disposition: form-data; name="{name}"; filename="{file}"'
            lines += [f"--{self._boundary}".encode(), disposition.encode(), b"", content]
        return b"\r\n".join([*lines, f"--{self._boundary}--".encode(), b""])

    def _complain(self, status: int, answer: bytes) -> None:
        """Say once why profiles are refused: an empty page would not."""
        if self._has_complained:
            return
        self._has_complained = True
        try:
            document: Any = json.loads(answer)
            reason = document["message"]
        except (ValueError, KeyError, TypeError):
            reason = f"HTTP status {status}"
        print(f"phlare: {self._config.url} refuses profiles: {reason}", file=sys.stderr)
