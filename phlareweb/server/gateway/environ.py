"""The WSGI environment of a request."""

import sys
from functools import lru_cache
from typing import Any, Final

from granian.rsgi import Scope

_CONSTANTS: Final = {
    "SCRIPT_NAME": "",
    "wsgi.errors": sys.stderr,
    "wsgi.input_terminated": True,
    "wsgi.multiprocess": True,
    "wsgi.multithread": True,
    "wsgi.run_once": False,
    "wsgi.version": (1, 0),
}


def build_environ(scope: Scope) -> dict[str, Any]:
    """Return the WSGI environment of a request, without ``wsgi.input``.

    Like nginx and gunicorn, this drops headers whose name contains an underscore. WSGI cannot distinguish underscores
    from hyphens, so a client could use such a header to forge a header that a proxy sets.
    """
    host, _, port = scope.server.rpartition(":")
    client_host, _, client_port = scope.client.rpartition(":")
    environ: dict[str, Any] = {
        **_CONSTANTS,
        "REQUEST_METHOD": scope.method,
        "PATH_INFO": scope.path.encode().decode("latin-1"),
        "QUERY_STRING": scope.query_string.encode().decode("latin-1"),
        "SERVER_PROTOCOL": "HTTP/" + scope.http_version,
        "SERVER_NAME": host.strip("[]"),
        "SERVER_PORT": port,
        "REMOTE_ADDR": client_host.strip("[]"),
        "REMOTE_PORT": client_port,
        "wsgi.url_scheme": scope.scheme,
    }
    for name, value in scope.headers.items():
        if "_" in name:
            continue
        key = _key(name)
        if key not in environ:
            environ[key] = value
        elif key.startswith("HTTP_"):
            environ[key] += (";" if name == "cookie" else ",") + value
    if "HTTP_HOST" not in environ:
        environ["HTTP_HOST"] = scope.authority or ""
    return environ


@lru_cache(maxsize=128)
def _key(name: str) -> str:
    key = name.upper().replace("-", "_")
    return key if key in ("CONTENT_TYPE", "CONTENT_LENGTH") else "HTTP_" + key
