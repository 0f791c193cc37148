"""gRPC status codes, error messages and trailers."""

import re
from urllib.parse import quote

from ingest.api.proto import rpc_status_pb2
from ingest.api.rpc.errors import ConnectError, invalid
from ingest.profiles.reasons import ConnectCode

OK = 0

#: Number of each code in ``grpc-status``.
GRPC_STATUS: dict[ConnectCode, int] = {
    ConnectCode.CANCELED: 1,
    ConnectCode.UNKNOWN: 2,
    ConnectCode.INVALID_ARGUMENT: 3,
    ConnectCode.DEADLINE_EXCEEDED: 4,
    ConnectCode.NOT_FOUND: 5,
    ConnectCode.ALREADY_EXISTS: 6,
    ConnectCode.PERMISSION_DENIED: 7,
    ConnectCode.RESOURCE_EXHAUSTED: 8,
    ConnectCode.FAILED_PRECONDITION: 9,
    ConnectCode.ABORTED: 10,
    ConnectCode.OUT_OF_RANGE: 11,
    ConnectCode.UNIMPLEMENTED: 12,
    ConnectCode.INTERNAL: 13,
    ConnectCode.UNAVAILABLE: 14,
    ConnectCode.DATA_LOSS: 15,
    ConnectCode.UNAUTHENTICATED: 16,
}

#: Maximum length of an error message. The message is sent twice: percent-encoded, and in the status details. By default
#: clients accept 8 KiB of trailers; for larger trailers they report a size error instead of the actual error.
MAX_MESSAGE_CHARS = 600
#: Longest value of any other trailer.
_MAX_VALUE_CHARS = 600

#: Characters that the gRPC specification allows unescaped in a message: printable ASCII except the percent sign.
_UNQUOTED = "".join(chr(code) for code in range(0x20, 0x7F) if chr(code) != "%")
_RETRY_INFO = "type.googleapis.com/google.rpc.RetryInfo"
_TIMEOUT = re.compile(r"([0-9]{1,8})([HMSmun])", re.ASCII)
_UNIT_SECONDS = {"H": 3600.0, "M": 60.0, "S": 1.0, "m": 1e-3, "u": 1e-6, "n": 1e-9}


def message_of(error: ConnectError) -> str:
    """Return the error message, truncated and valid as UTF-8, but not yet percent-encoded."""
    message = error.message
    if len(message) > MAX_MESSAGE_CHARS:
        message = message[:MAX_MESSAGE_CHARS] + " …"
    return message.encode("utf-8", "replace").decode()


def percent_encoded(message: str) -> str:
    """Encode a message for the ``grpc-message`` trailer."""
    return quote(message, safe=_UNQUOTED)


def metadata_of(headers: list[tuple[str, str]]) -> list[tuple[str, str]]:
    """Convert headers to gRPC metadata, with lower-case names and sanitized values."""
    return [(name.lower(), _clean(value)) for name, value in headers]


def details_of(error: ConnectError) -> bytes | None:
    """Return a serialized google.rpc.Status with RetryInfo, or None if the error has no ``Retry-After``.

    OpenTelemetry exporters retry ``resource_exhausted`` only if RetryInfo is present.
    """
    wait = error.headers.get("Retry-After", "")
    if not (wait.isascii() and wait.isdigit()):
        return None
    retry = rpc_status_pb2.RetryInfo(retry_delay=rpc_status_pb2.Duration(seconds=int(wait)))
    status = rpc_status_pb2.Status(code=GRPC_STATUS[error.code], message=message_of(error))
    status.details.add(type_url=_RETRY_INFO, value=retry.SerializeToString())
    encoded: bytes = status.SerializeToString()
    return encoded


def timeout_seconds(text: str) -> float | None:
    """Parse a ``grpc-timeout`` header into seconds.

    Returns None if the header is empty. Raises an ``invalid_argument`` error if the header is malformed.
    """
    if not text:
        return None
    match = _TIMEOUT.fullmatch(text)
    if match is None:
        raise invalid(
            f"grpc-timeout must be 1 to 8 digits followed by a unit (H, M, S, m, u or n), but is {text[:20]!r}."
        )
    return int(match[1]) * _UNIT_SECONDS[match[2]]


def _clean(value: str) -> str:
    return "".join(char if " " <= char <= "~" else "?" for char in value[:_MAX_VALUE_CHARS]).strip()
