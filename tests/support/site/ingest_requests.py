"""Builds requests to ``/ingest``."""

from __future__ import annotations

from urllib.parse import urlencode

from django.http import HttpResponse

from tests.support.site.api_site import Site

BOUNDARY = "----x"
FORM = f"multipart/form-data; boundary={BOUNDARY}"


def form(*parts: tuple[str, bytes], boundary: str = BOUNDARY, headers: str = "") -> bytes:
    body = b""
    for name, content in parts:
        head = f'--{boundary}\r\nContent-Disposition: form-data; name="{name}"; filename="{name}"\r\n{headers}\r\n'
        body += head.encode() + content + b"\r\n"
    return body + f"--{boundary}--\r\n".encode()


def ingest(
    site: Site, body: bytes, content_type: str = "", path: str = "ingest", headers: dict[str, str] | None = None,
    **query: str,
) -> HttpResponse:  # fmt: skip
    address = f"{path}?{urlencode({'name': 'app.cpu{region=eu}', **query})}"
    return site.post(address, body, content_type, **(headers or {}))
