"""Debug information of distributions' packages, from a debuginfod server that the operator named."""

from __future__ import annotations

from http import HTTPStatus
from typing import IO, Final

import urllib3

from ingest.profiles.reasons import Reason, Rejection
from ingest.text.urls import parse_address

_CONNECT_SECONDS: Final = 10.0
#: A server may fetch and unpack a package before the first byte.
_READ_SECONDS: Final = 90.0
_CHUNK_BYTES: Final = 1 << 20
#: Servers redirect to mirrors and object storage. urllib3 does not send credentials on to another host.
_REDIRECTS: Final = urllib3.Retry(
    total=None,
    connect=False,
    read=False,
    other=0,
    redirect=3,
    raise_on_redirect=False,
    respect_retry_after_header=False,
)
_NOT_THERE: Final = (HTTPStatus.NOT_FOUND, HTTPStatus.GONE)


def download(url: str, build_id: str, sink: IO[bytes], max_bytes: int) -> Rejection | None:
    """Write the debug information of a binary to ``sink``, or return why not.

    The reason is NOT_FOUND only if the server says that it has none, and NO_ANSWER if a later attempt may succeed.
    """
    timeout = urllib3.Timeout(connect=_CONNECT_SECONDS, read=_READ_SECONDS)
    server = parse_address(url)
    address = f"{server.url.rstrip('/')}/buildid/{build_id}/debuginfo"
    copied = 0
    try:
        with urllib3.PoolManager(timeout=timeout) as pool:
            answer = pool.request("GET", address, headers=server.headers, retries=_REDIRECTS, preload_content=False)
            if answer.status in _NOT_THERE:
                return Rejection(
                    Reason.NOT_FOUND,
                    f"The debuginfod server has no debug information for this build ID (status {answer.status}).",
                )
            if answer.status != HTTPStatus.OK:
                return Rejection(Reason.NO_ANSWER, f"The debuginfod server responded with status {answer.status}.")
            for part in answer.stream(_CHUNK_BYTES):
                copied += len(part)
                if copied > max_bytes:
                    return Rejection(Reason.BODY_TOO_LARGE, f"The debug information is larger than {max_bytes} bytes.")
                sink.write(part)
    except urllib3.exceptions.HTTPError as error:
        return Rejection(Reason.NO_ANSWER, f"The debuginfod server does not respond: {type(error).__name__}.")
    return None
