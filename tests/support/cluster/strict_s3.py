"""An in-process S3 and STS server over HTTPS, as strict as S3-compatible stores other than Amazon's.

It rejects trailing checksums and keys without their session token. For a missing object it returns 403 to clients that
may not list the bucket.
"""

from __future__ import annotations

import re
import ssl
import threading
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qs, unquote, urlsplit

from tests.support.cluster.certificates import write_certificate

BUCKET = "profiles"
KEY_ID, SECRET, TOKEN = "temporary-key", "temporary-secret", "temporary-token"
_CREDENTIAL = re.compile(r"Credential=([^/]+)/")
#: Checksum headers that only Amazon S3 is certain to support.
_AMAZON_ONLY = ("x-amz-trailer", "x-amz-sdk-checksum-algorithm", "x-amz-checksum-mode")


@dataclass
class StrictS3:
    """One bucket, accessible with one temporary key."""

    folder: Path  #: for the certificate
    may_list: bool = True
    may_read: bool = True
    objects: dict[str, bytes] = field(default_factory=dict)
    assumed: list[dict[str, str]] = field(default_factory=list)  #: requests for a role's credentials
    refused: list[str] = field(default_factory=list)
    parts: dict[str, dict[int, bytes]] = field(default_factory=dict)  #: parts of incomplete multipart uploads

    def __post_init__(self) -> None:
        certificate, key = write_certificate(self.folder)
        self._server = ThreadingHTTPServer(("127.0.0.1", 0), _Handler)
        self._server.daemon_threads = True
        self._server.store = self  # type: ignore[attr-defined]
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificate, key)
        self._server.socket = context.wrap_socket(self._server.socket, server_side=True, do_handshake_on_connect=False)
        self.endpoint = f"https://127.0.0.1:{self._server.server_port}"
        self.ca_file = certificate

    def start(self) -> None:
        """Start serving."""
        threading.Thread(target=self._server.serve_forever, args=(0.05,), daemon=True).start()

    def stop(self) -> None:
        """Close the port."""
        self._server.shutdown()
        self._server.server_close()

    def environment(self) -> dict[str, str]:
        """Return the environment of a process that uses this server, without credentials."""
        return {
            "PHLARE_S3_BUCKET": BUCKET,
            "PHLARE_S3_ENDPOINT_URL": self.endpoint,
            "PHLARE_S3_REGION": "us-east-1",
            "PHLARE_S3_ADDRESSING_STYLE": "path",
            "AWS_CA_BUNDLE": str(self.ca_file),
            "AWS_ENDPOINT_URL_STS": self.endpoint,
        }


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    @property
    def _store(self) -> StrictS3:
        return self.server.store  # type: ignore[attr-defined, no-any-return]

    def log_message(self, format: str, *args: object) -> None:
        """Suppress the request log."""

    def do_HEAD(self) -> None:
        self._serve()

    def do_GET(self) -> None:
        self._serve()

    def do_PUT(self) -> None:
        self._serve()

    def do_POST(self) -> None:
        self._serve()

    def do_DELETE(self) -> None:
        self._serve()

    def _serve(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
        parts = urlsplit(self.path)
        query = {name: values[0] for name, values in parse_qs(parts.query, keep_blank_values=True).items()}
        if parts.path == "/":
            self._assume({name: values[0] for name, values in parse_qs(body.decode()).items()})
        elif rejection := self._rejection():
            self._store.refused.append(rejection[1])
            self._error(*rejection)
        else:
            key = unquote(parts.path).removeprefix(f"/{BUCKET}").removeprefix("/")
            self._object(key, query, body) if key else self._list(query)

    def _rejection(self) -> tuple[int, str] | None:
        if any(name in self.headers for name in _AMAZON_ONLY) or "aws-chunked" in self.headers.get(
            "Content-Encoding", ""
        ):
            return 501, "NotImplemented"
        signed_by = _CREDENTIAL.search(self.headers.get("Authorization", ""))
        if signed_by is None or signed_by[1] != KEY_ID:
            return 403, "InvalidAccessKeyId"
        return None if self.headers.get("X-Amz-Security-Token") == TOKEN else (403, "InvalidToken")

    def _object(self, key: str, query: dict[str, str], body: bytes) -> None:
        store, upload = self._store, store_parts(self._store, key)
        if self.command == "POST" and "uploads" in query:
            upload.clear()
            self._xml(f"<InitiateMultipartUploadResult><UploadId>{key}</UploadId></InitiateMultipartUploadResult>")
        elif self.command == "POST":
            store.objects[key] = b"".join(upload[number] for number in sorted(upload))
            self._xml("<CompleteMultipartUploadResult/>")
        elif self.command == "PUT" and "partNumber" in query:
            upload[int(query["partNumber"])] = body
            self._respond(200, b"", ETag='"part"')
        elif self.command == "PUT":
            store.objects[key] = body
            self._respond(200, b"", ETag='"whole"')
        elif self.command == "DELETE":
            store.objects.pop(key, None)
            self._respond(204, b"")
        elif not store.may_read or (key not in store.objects and not store.may_list):
            self._error(403, "AccessDenied")
        elif key not in store.objects:
            self._error(404, "NoSuchKey")
        else:
            self._content(store.objects[key])

    def _content(self, content: bytes) -> None:
        wanted = re.fullmatch(r"bytes=(\d+)-(\d*)", self.headers.get("Range", ""))
        if wanted is None:
            self._respond(200, content, ETag='"whole"')
            return
        first, last = int(wanted[1]), min(int(wanted[2] or len(content)), len(content) - 1)
        shown = f"bytes {first}-{last}/{len(content)}"
        self._respond(206, content[first : last + 1], **{"ETag": '"whole"', "Content-Range": shown})

    def _list(self, query: dict[str, str]) -> None:
        if not self._store.may_list:
            self._error(403, "AccessDenied")
            return
        prefix = query.get("prefix", "")
        found = [key for key in sorted(self._store.objects) if key.startswith(prefix)]
        shown = "".join(f"<Contents><Key>{key}</Key></Contents>" for key in found if key > query.get("marker", ""))
        self._xml(f"<ListBucketResult><IsTruncated>false</IsTruncated>{shown}</ListBucketResult>")

    def _assume(self, form: dict[str, str]) -> None:
        self._store.assumed.append(form)
        action = form["Action"]
        self._xml(
            f"<{action}Response><{action}Result><Credentials><AccessKeyId>{KEY_ID}</AccessKeyId>"
            f"<SecretAccessKey>{SECRET}</SecretAccessKey><SessionToken>{TOKEN}</SessionToken>"
            f"<Expiration>2999-01-01T00:00:00Z</Expiration></Credentials></{action}Result></{action}Response>"
        )

    def _error(self, status: int, code: str) -> None:
        self._respond(status, f"<Error><Code>{code}</Code><Message>refused</Message></Error>".encode())

    def _xml(self, text: str) -> None:
        self._respond(200, text.encode())

    def _respond(self, status: int, body: bytes, **headers: str) -> None:
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)


def store_parts(store: StrictS3, key: str) -> dict[int, bytes]:
    """Return the parts of a key's upload that have arrived."""
    return store.parts.setdefault(key, {})
