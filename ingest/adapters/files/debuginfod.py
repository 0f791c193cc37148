"""Downloads debug information for distribution packages from the configured debuginfod server."""

from http import HTTPStatus
from typing import IO, Final

import urllib3

from ingest.profiles.reasons import Reason, Rejection
from phlareweb.common.text.urls import parse_address

_CONNECT_SECONDS: Final = 10.0
#: Read timeout. It is long because a server may have to fetch and unpack a package before it sends the first byte.
_READ_SECONDS: Final = 90.0
_CHUNK_BYTES: Final = 1 << 20
#: Servers redirect to mirrors and object storage. urllib3 does not forward credentials to another host.
_REDIRECTS: Final = urllib3.Retry(
    total=None,
    connect=False,
    read=False,
    other=0,
    redirect=3,
    raise_on_redirect=False,
    respect_retry_after_header=False,
    retry_after_max=0,  # urllib3 would wait for the Retry-After of a redirect, despite the option above
)
_NOT_THERE: Final = (HTTPStatus.NOT_FOUND, HTTPStatus.GONE)


def download(url: str, build_id: str, sink: IO[bytes], max_bytes: int) -> Rejection | None:
    """Download a binary's debug information to ``sink``. Return None on success, otherwise a Rejection.

    The rejection's reason is NOT_FOUND only if the server reports that it has no such file. The reason is NO_ANSWER if
    a retry may succeed.
    """
    timeout = urllib3.Timeout(connect=_CONNECT_SECONDS, read=_READ_SECONDS)
    server = parse_address(url)
    address = f"{server.url.rstrip('/')}/buildid/{build_id}/debuginfo"
    copied = 0
    try:
        with urllib3.PoolManager(timeout=timeout) as pool:
            response = pool.request("GET", address, headers=server.headers, retries=_REDIRECTS, preload_content=False)
            if response.status in _NOT_THERE:
                return Rejection(
                    Reason.NOT_FOUND,
                    f"The debuginfod server has no debug information for this build ID (status {response.status}).",
                )
            if response.status != HTTPStatus.OK:
                return Rejection(Reason.NO_ANSWER, f"The debuginfod server responded with status {response.status}.")
            for part in response.stream(_CHUNK_BYTES):
                copied += len(part)
                if copied > max_bytes:
                    return Rejection(Reason.BODY_TOO_LARGE, f"The debug information is larger than {max_bytes} bytes.")
                sink.write(part)
    except urllib3.exceptions.HTTPError as error:
        return Rejection(Reason.NO_ANSWER, f"The debuginfod server does not respond: {type(error).__name__}.")
    return None
