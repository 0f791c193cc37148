"""Serves the site during the first start, while another process is compiling the Numba kernels.

Requests that need a kernel are rejected immediately, so no push is acknowledged. If such a request were served, it
would compile the kernel a second time, compete with the compiler for CPU, and then fail because no ingester is running
yet. Browsers get a progress page that reloads itself.
"""

import re
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any

from django.core.handlers.wsgi import WSGIRequest
from django.http import HttpRequest, HttpResponse
from django.shortcuts import render

from ingest.api.http.rejections import rejection_response
from ingest.jit.compilation import CompilationProgress
from ingest.profiles.budget import allow_body
from ingest.profiles.reasons import Reason, Rejection
from ingest.ui.page_headers import PageHeadersMiddleware
from phlareweb.server.web.base_path import Application

_NEEDS_NO_KERNEL = re.compile(
    r"/(?:(?:static|accounts|admin)/.*|healthz|ready|ready/pages|metrics|start|api/docs"
    r"|api/v1/(?:health|whoami|whoami/tenant|tokens|inbox|openapi\.json))"
)
_RELOAD_SECONDS = 2
#: The request body is drained up to the maximum push size, because a client reads the response only after it has sent
#: the whole body.
_PIECE_BYTES, _MAX_PIECES = 1 << 20, 128


class StartingSite:
    """WSGI middleware that rejects requests which need kernels until ``has_started`` returns True."""

    def __init__(
        self,
        application: Application,
        has_started: Callable[[], bool],
        progress: Callable[[], CompilationProgress | None],
    ) -> None:
        self._application = application
        self._has_started = has_started
        self._progress = progress
        self._is_open = False

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., object]) -> Iterable[bytes]:
        """Forward the request, or respond that the server is starting."""
        if self._is_open or _NEEDS_NO_KERNEL.fullmatch(environ.get("PATH_INFO", "")) or not (why := self.why_closed()):
            return self._application(environ, start_response)
        response = PageHeadersMiddleware(partial(self._wait, why))(WSGIRequest(environ))
        response["Retry-After"], response["Cache-Control"] = str(_RELOAD_SECONDS), "no-store"
        start_response(f"{response.status_code} {response.reason_phrase}", list(response.items()))
        return [response.content]

    def why_closed(self) -> Rejection | None:
        """Return the rejection for requests that need kernels, or None once the server has started."""
        self._is_open = self._is_open or self._has_started()
        if self._is_open:
            return None
        progress = self._progress()
        doing = f"{progress.done} of {progress.total} parts are compiled" if progress else "ingesters are joining"
        return Rejection(Reason.INGESTER_UNAVAILABLE, f"The server is starting: {doing}. Try again.")

    def _wait(self, why: Rejection, request: HttpRequest) -> HttpResponse:
        if request.method == "GET" and "text/html" in request.headers.get("Accept", ""):
            page = render(request, "ingest/starting.html", {"progress": self._progress()}, status=503)
            page["Refresh"] = str(_RELOAD_SECONDS)
            return page
        allow_body(_MAX_PIECES * _PIECE_BYTES)
        for _ in range(_MAX_PIECES):
            if not request.read(_PIECE_BYTES):
                break
        return rejection_response(why)
