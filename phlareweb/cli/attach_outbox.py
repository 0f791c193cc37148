"""Uploads the profiles of ``phlare attach`` from a thread, so that sampling continues while the server is slow."""

from __future__ import annotations

import sys
import threading
from collections import deque
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import click

from phlareweb.attach.pprof import encode
from phlareweb.attach.windows import Window
from phlareweb.cli.context import Context
from phlareweb.cli.server import WHILE_BUSY, Server, ServerUnreachableError

#: Maximum number of queued profiles, which is ten minutes at the default interval. The oldest profiles are dropped
#: first.
MAX_WAITING = 60


class Outbox:
    """The upload queue for one series. After a temporary failure, the upload is retried with the next profile."""

    def __init__(self, server: Server, labels: list[tuple[str, str]]) -> None:
        self._server, self._labels = server, labels
        self._waiting: deque[bytes] = deque(maxlen=MAX_WAITING)
        self._has_work = threading.Event()
        self._is_closed = False
        self.url = server.url
        self.delay = ""  #: why profiles are still queued; empty if the latest attempt succeeded

    def add(self, window: Window, time_type: str, period_ns: int) -> None:
        """Queue a profile; ``time_type`` is ``cpu`` or ``wall``."""
        self._waiting.append(encode(window, time_type, period_ns))
        self._has_work.set()

    @contextmanager
    def sending(self, stop: threading.Event) -> Iterator[None]:
        """Upload in the background during the ``with`` block, and once more when the block ends.

        If the server rejects a profile, ``stop`` is set and the error is raised when the block ends.
        """
        with ThreadPoolExecutor(1) as executor:
            sender = executor.submit(self._run)
            sender.add_done_callback(lambda _: stop.set())
            try:
                yield
            finally:
                self._is_closed = True
                self._has_work.set()
        sender.result()

    def _run(self) -> None:
        is_last = False
        while not is_last:
            self._has_work.wait()
            self._has_work.clear()
            is_last = self._is_closed
            self.delay = self._flush()

    def _flush(self) -> str:
        while self._waiting:
            pprof = self._waiting[0]
            try:
                response = self._server.request("POST", "/api/v1/profiles", self._labels, pprof, retries=WHILE_BUSY)
            except ServerUnreachableError as error:
                return error.message
            # Without a reason, the response is a proxy's, whose backend may be restarting.
            if (
                response.status == 429
                or response.status >= 500
                or (response.status != 200 and not response.rejection.reason)
            ):
                return response.rejection.message
            if response.status != 200:
                raise response.rejection
            if self._waiting[0] is pprof:  # unless it was dropped meanwhile
                self._waiting.popleft()
        return ""


@contextmanager
def open_outbox(
    url: str, token: str, tenant: str, labels: list[tuple[str, str]], stop: threading.Event
) -> Iterator[Outbox]:
    """Yield an outbox that is sending. An invalid URL or a rejection exits as in the other commands of the client."""
    try:
        outbox = Outbox(Context(url, token, tenant).server(), labels)
        with outbox.sending(stop):
            yield outbox
    except click.ClickException as error:
        error.show()
        sys.exit(error.exit_code)
