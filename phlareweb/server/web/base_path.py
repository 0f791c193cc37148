"""Support for serving the site under a URL prefix."""

from collections.abc import Callable, Iterable
from typing import Any

Application = Callable[[dict[str, Any], Callable[..., object]], Iterable[bytes]]


class BasePath:
    """WSGI middleware that strips the URL prefix from the request path.

    A path without the prefix is passed on unchanged, because some proxies strip the prefix themselves and agents may
    push to this server directly. If the prefix is ``/pyroscope`` or ``/api``, it may also be the start of a real route.
    A path is therefore left unchanged if stripping the prefix would turn a valid route into an invalid one.
    """

    def __init__(self, application: Application, path: str, is_address: Callable[[str], bool]) -> None:
        """``is_address`` returns whether a path matches a route of the site."""
        self._application = application
        self._path = path
        self._is_address = is_address

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., object]) -> Iterable[bytes]:
        """Strip the prefix if necessary, and call the wrapped application."""
        request_path = environ.get("PATH_INFO", "")
        if request_path == self._path or request_path.startswith(f"{self._path}/"):
            rest = request_path[len(self._path) :] or "/"
            if self._is_address(rest) or not self._is_address(request_path):
                environ["PATH_INFO"] = rest
        return self._application(environ, start_response)
