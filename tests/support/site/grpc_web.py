"""Decodes gRPC-Web responses."""

from __future__ import annotations

import base64
import struct

from django.http import HttpResponse


def opened(response: HttpResponse) -> tuple[list[bytes], dict[str, str]]:
    """Return the messages and the trailers of a response."""
    body = response.content
    if "-text" in response["Content-Type"]:
        body = base64.b64decode(body, validate=True)
    messages: list[bytes] = []
    trailers: dict[str, str] = {}
    while body:
        flags, length = struct.unpack_from(">BI", body)
        content, body = body[5 : 5 + length], body[5 + length :]
        assert len(content) == length
        if flags & 0x80:
            assert not body, "nothing follows the trailers"
            trailers = dict(line.split(": ", 1) for line in content.decode("ascii").splitlines())
        else:
            messages.append(content)
    return messages, trailers
