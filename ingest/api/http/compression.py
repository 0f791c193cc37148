"""gzip compression of responses.

Every client supports gzip. A flame graph with 200 000 nodes is 7 MB of JSON, which the ISA-L library compresses in 12
to 18 ms at level 1. zlib takes four times as long at level 1, and ten times as long at its default level. The
compressed sizes differ by only a few percent. Django's GZipMiddleware is not used, because it cannot use ISA-L.
"""

from django.http import HttpResponse
from isal import isal_zlib

#: Smaller responses fit in one packet, and are not compressed.
MIN_BYTES = 1400

_LEVEL = 1
_GZIP_WINDOW = 31


def offers_gzip(accept_encoding: str) -> bool:
    """Return whether an ``Accept-Encoding`` header names gzip with a weight above zero."""
    for part in accept_encoding.split(","):
        coding, _, parameters = part.partition(";")
        if coding.strip().lower() == "gzip":
            weight = parameters.replace(" ", "").lower()
            return not (weight.startswith("q=") and weight[2:].strip("0.") == "")
    return False


def compress(response: HttpResponse, accept_encoding: str) -> HttpResponse:
    """Gzip ``response`` in place if the client accepts gzip and the content is large enough."""
    response["Vary"] = "Accept-Encoding"
    if "Content-Encoding" in response:
        return response
    if len(response.content) >= MIN_BYTES and offers_gzip(accept_encoding):
        response.content = isal_zlib.compress(response.content, level=_LEVEL, wbits=_GZIP_WINDOW)
        response["Content-Encoding"] = "gzip"
    return response
