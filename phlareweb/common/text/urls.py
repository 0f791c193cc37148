"""Parses user-supplied server URLs of the form ``https://user:password@host:port/path``.

The credentials are removed from the URL and put into an Authorization header. This is needed because HTTP libraries
silently ignore credentials in a URL, yet include them in error messages.
"""

from __future__ import annotations

import base64
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final
from urllib.parse import SplitResult, unquote, unquote_to_bytes, urlsplit

#: A hint for the usual cause of an invalid URL: an unescaped password, part of which is parsed as the port.
ESCAPES: Final = (
    "Percent-encode special characters in a password: write %40 for @, %3A for :, %2F for /, %3F for ?, %23 for "
    "# and %2C for a comma."
)
_SCHEMES: Final = ("http", "https")
#: Shorter strings are too common to treat as secrets, and so are plain words in a path, such as ``services``.
_MIN_SECRET: Final = 4
_LONGEST_WORD: Final = 12


class InvalidUrlError(ValueError):
    """The URL is invalid. The message says why but never quotes the URL, which may contain a password anywhere."""


@dataclass(frozen=True, slots=True)
class ServerUrl:
    """A server's URL, with the credentials moved to ``headers``."""

    #: Without user and password. The rest may still be secret, as in chat webhook URLs.
    url: str = field(repr=False)
    origin: str  #: scheme, host and port, which are always safe to display
    host: str
    headers: Mapping[str, str] = field(default_factory=dict, repr=False)
    secrets: tuple[str, ...] = field(default=(), repr=False)
    credentials: tuple[str, str] = field(default=("", ""), repr=False)  #: user and password

    def hidden_in(self, text: str) -> str:
        """Redact this URL's secrets from ``text``, which may be a server response that echoes the secrets."""
        for secret in self.secrets:
            text = text.replace(secret, "(hidden)")
        return text


def parse_address(text: str, schemes: tuple[str, str] = _SCHEMES) -> ServerUrl:
    """Parse a URL, by default of HTTP or HTTPS. Raises InvalidUrlError."""
    if any(character.isspace() or not character.isprintable() for character in text):
        raise InvalidUrlError("the URL contains a space")
    try:
        parts = urlsplit(text)
        host, port = parts.hostname, parts.port
    except ValueError as error:
        raise InvalidUrlError("the URL has an invalid host or port") from error
    if parts.scheme not in schemes:
        raise InvalidUrlError(f"the URL does not begin with {schemes[0]}:// or {schemes[1]}://")
    if not host:
        raise InvalidUrlError("the URL has no host")
    shown_host = f"[{host}]" if ":" in host else host
    netloc = shown_host if port is None else f"{shown_host}:{port}"
    url = parts._replace(netloc=netloc, fragment="").geturl()
    credentials = unquote(parts.username or ""), unquote(parts.password or "")
    return ServerUrl(url, f"{parts.scheme}://{netloc}", host, _sign_in(parts), _secrets(parts), credentials)


def _sign_in(parts: SplitResult) -> Mapping[str, str]:
    """Return the Basic authentication header, or no header if the URL has neither user nor password."""
    if not parts.username and not parts.password:
        return {}
    credentials = b":".join(unquote_to_bytes(part or "") for part in (parts.username, parts.password))
    return {"Authorization": f"Basic {base64.b64encode(credentials).decode()}"}


def _secrets(parts: SplitResult) -> tuple[str, ...]:
    """Return the strings to redact, longest first, because one secret may contain another secret."""
    words = [*parts.path.split("/"), *parts.query.replace("=", "&").split("&")]
    candidates = [word for word in words if not (word.isalpha() and len(word) <= _LONGEST_WORD)]
    candidates += [parts.username or "", parts.password or ""]
    found = {form for part in candidates for form in (part, unquote(part)) if len(form) >= _MIN_SECRET}
    return tuple(sorted(found, key=len, reverse=True))
