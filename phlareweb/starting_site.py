"""The site of a first start, while another process compiles the kernels: what needs none, and how far the others are.

A request that needs a kernel would compile it once more, on the cores that the compiler needs, and then find no
ingester. It is refused at once instead, so nothing is acknowledged; a browser gets a page that reloads itself.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any

from django.core.handlers.wsgi import WSGIRequest
from django.http import HttpRequest, HttpResponse
from django.shortcuts import render

from ingest.api.http.rejections import refusal
from ingest.jit.compilation import CompilationProgress
from ingest.profiles.budget import allow_body
from ingest.profiles.reasons import Reason, Rejection
from ingest.ui.page_headers import PageHeadersMiddleware
from phlareweb.base_path import Application

_NEEDS_NO_KERNEL = re.compile(
    r"/(?:(?:static|accounts|admin)/.*|healthz|ready|metrics|start|api/docs"
    r"|api/v1/(?:health|whoami|whoami/tenant|tokens|inbox|openapi\.json))"
)
_RELOAD_SECONDS = 2
#: A body is read and dropped up to the size of the largest push: a client that cannot send it reads no answer.
_PIECE_BYTES, _MOST_PIECES = 1 << 20, 128


class StartingSite:
    """A WSGI application that is ``application`` from the moment on in which ``has_started`` says so."""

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
        """Pass a request on, or say that it has to wait."""
        if self._is_open or _NEEDS_NO_KERNEL.fullmatch(environ.get("PATH_INFO", "")) or not (why := self.why_closed()):
            return self._application(environ, start_response)
        response = PageHeadersMiddleware(partial(self._wait, why))(WSGIRequest(environ))
        response["Retry-After"], response["Cache-Control"] = str(_RELOAD_SECONDS), "no-store"
        start_response(f"{response.status_code} {response.reason_phrase}", list(response.items()))
        return [response.content]

    def why_closed(self) -> Rejection | None:
        """Return what a request that needs kernels is told; None once the server has started."""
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
        allow_body(_MOST_PIECES * _PIECE_BYTES)
        for _ in range(_MOST_PIECES):
            if not request.read(_PIECE_BYTES):
                break
        return refusal(why)
