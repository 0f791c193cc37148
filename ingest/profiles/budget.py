"""The resource budget of a request, which limits its decompressed size, its item count and its response size.

The HTTP gateway and the gRPC server open a budget around every request, and the shared code that reads bodies,
compressed streams and messages counts its usage against that budget. The limits therefore apply to every endpoint
automatically. The limits are listed in ``docs/reference/limits.md``.

The budget is a context variable, so a new endpoint cannot forget to pass it.
"""

from contextvars import ContextVar, Token
from typing import Final

from ingest.profiles.reasons import Reason, Rejection

#: Largest body of an endpoint that sets no limit, such as a form. It equals Django's limit.
DEFAULT_BODY_BYTES: Final = 2_621_440
#: Every request may decompress at least this many bytes in total, however small the request is.
MIN_INFLATED_BYTES: Final = 32 << 20
#: Maximum number of profiles in a push, and of list entries in a query. An eBPF agent sends several hundred profiles
#: per push.
MAX_ITEMS: Final = 10_000
#: Maximum number of series in a metrics push. Prometheus sends 2,000 series per request. The OpenTelemetry Collector
#: sends 8,192 data points, and each histogram bucket becomes a series.
MAX_SERIES: Final = 500_000
#: Maximum number of values in a JSON document, including nested values.
MAX_VALUES: Final = 1_000_000
#: Maximum body size of a remote write request or a Datadog form, before and after decompression. Real senders stay
#: below a few megabytes.
MAX_BATCH_BYTES: Final = 64 << 20
#: Maximum size of a response on the wire.
MAX_RESPONSE_BYTES: Final = 256 << 20

#: The budget of the request that the current thread is handling, or None outside a request.
CURRENT_BUDGET: ContextVar[RequestBudget | None] = ContextVar("request_budget", default=None)


class RequestBudget:
    """Counts the decompressed bytes of one request. Used as a context manager, it sets ``CURRENT_BUDGET`` to itself."""

    __slots__ = ("_last_stream", "_token", "inflated_bytes", "max_body_bytes", "received_bytes")

    _token: Token[RequestBudget | None]

    def __init__(self, received_bytes: int = 0, max_body_bytes: int = DEFAULT_BODY_BYTES) -> None:
        self.received_bytes = received_bytes
        self.max_body_bytes = max_body_bytes
        self.inflated_bytes = 0
        self._last_stream: tuple[bytes | None, int] = None, 0

    def __enter__(self) -> RequestBudget:
        self._token = CURRENT_BUDGET.set(self)
        return self

    def __exit__(self, *_: object) -> None:
        CURRENT_BUDGET.reset(self._token)

    def max_inflated_bytes(self, max_ratio: int) -> int:
        """Return the maximum total decompressed size of all compressed streams in the request, including nested
        streams.
        """
        return max(MIN_INFLATED_BYTES, min(self.max_body_bytes, max_ratio * self.received_bytes))

    def remaining_bytes(self, max_ratio: int) -> int:
        """Return how many more bytes the request may decompress. The result is negative if the limit is exceeded."""
        return self.max_inflated_bytes(max_ratio) - self.inflated_bytes

    def charge(self, stream: bytes, size_bytes: int) -> None:
        """Count the decompressed size of a stream against the budget, even if the stream is invalid."""
        self.inflated_bytes += size_bytes
        self._last_stream = stream, size_bytes

    def refund(self, stream: bytes) -> None:
        """Undo the last charge if it was for ``stream``.

        Format detection decompresses a stream that is then decompressed again for parsing. The refund prevents counting
        it twice.
        """
        last, size_bytes = self._last_stream
        if stream is last:
            self.inflated_bytes -= size_bytes
            self._last_stream = None, 0

    def size_rejection(self, max_ratio: int) -> Rejection:
        """Return the rejection of a request that decompresses to more than its limit."""
        message = (
            f"The request of {self.received_bytes} bytes decompresses to more than {self.max_inflated_bytes(max_ratio)}"
            " bytes in total (max_decompression_ratio, ingestion_body_limit_bytes). Split it into smaller requests."
        )
        return Rejection(Reason.DECOMPRESSED_TOO_LARGE, message)


def allow_body(max_bytes: int) -> None:
    """Set the body limit of the current request, before its body is read."""
    if (budget := CURRENT_BUDGET.get()) is not None:
        budget.max_body_bytes = max_bytes


def too_many_items(what: str, limit: int) -> Rejection:
    """Return the rejection of a request with more than ``limit`` items; ``what`` is a plural noun for the items."""
    return Rejection(Reason.BAD_REQUEST, f"The request has more than {limit} {what}. Split it into smaller requests.")


def check_json_values(document: bytes) -> Rejection | None:
    """Reject a JSON document that has too many values, before parsing it.

    The size limit is not enough, because the two bytes ``{}`` take 64 bytes of memory once parsed.

    Commas and brackets inside strings are counted too, which errs on the safe side.
    """
    if len(document) > MAX_VALUES and sum(map(document.count, (b",", b"[", b"{"))) > MAX_VALUES:
        return too_many_items("JSON values", MAX_VALUES)
    return None


def check_response(size_bytes: int) -> Rejection | None:
    """Reject a response that is too large.

    The size is limited because a response stays in memory until the client has read it, and clients may be slow.
    """
    if size_bytes > MAX_RESPONSE_BYTES:
        message = f"The response has {size_bytes} bytes, and the limit is {MAX_RESPONSE_BYTES}. Query less data."
        return Rejection(Reason.QUERY_LIMIT, message)
    return None
