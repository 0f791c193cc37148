"""Addresses of other servers, as people write them: ``https://user:password@host:port/path``.

Whoever talks to such a server asks here for the address without its secrets and for the header that signs in. HTTP
libraries drop user and password without a word, and their errors repeat them.
"""

from __future__ import annotations

import base64
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final
from urllib.parse import SplitResult, unquote, unquote_to_bytes, urlsplit

#: The usual cause of an address that cannot be read: what follows a colon in a password is taken for the port.
ESCAPES: Final = "In a password write %40 for @, %3A for :, %2F for /, %3F for ?, %23 for # and %2C for a comma."
_SCHEMES: Final = ("http", "https")
#: What is shorter is too common to be a secret; so are plain words in a path, such as ``services``.
_LEAST_SECRET: Final = 4
_LONGEST_WORD: Final = 12


class InvalidUrlError(ValueError):
    """Nobody can be reached at an address. Says why, and nothing of the address: it may have a password anywhere."""


@dataclass(frozen=True, slots=True)
class ServerUrl:
    """Address of a server, with user and password."""

    #: Without user and password. What remains may be a secret still: those of chats are.
    url: str = field(repr=False)
    origin: str  #: scheme, host and port: what may be shown of any address
    host: str
    headers: Mapping[str, str] = field(default_factory=dict, repr=False)
    secrets: tuple[str, ...] = field(default=(), repr=False)

    def hidden_in(self, text: str) -> str:
        """Return the answer of a server without the parts of the address that it repeats."""
        for secret in self.secrets:
            text = text.replace(secret, "(hidden)")
        return text


def parse_address(text: str) -> ServerUrl:
    """Take an address apart. Raises InvalidUrlError."""
    if any(one.isspace() or not one.isprintable() for one in text):
        raise InvalidUrlError("the URL contains a space")
    try:
        parts = urlsplit(text)
        host, port = parts.hostname, parts.port
    except ValueError as error:
        raise InvalidUrlError("the URL has an invalid host or port") from error
    if parts.scheme not in _SCHEMES:
        raise InvalidUrlError("the URL does not begin with http:// or https://")
    if not host:
        raise InvalidUrlError("the URL has no host")
    shown_host = f"[{host}]" if ":" in host else host
    netloc = shown_host if port is None else f"{shown_host}:{port}"
    url = parts._replace(netloc=netloc, fragment="").geturl()
    return ServerUrl(url, f"{parts.scheme}://{netloc}", host, _sign_in(parts), _secrets(parts))


def _sign_in(parts: SplitResult) -> Mapping[str, str]:
    """Return the header of Basic authentication, if the address has a user or a password."""
    if not parts.username and not parts.password:
        return {}
    credentials = b":".join(unquote_to_bytes(part or "") for part in (parts.username, parts.password))
    return {"Authorization": f"Basic {base64.b64encode(credentials).decode()}"}


def _secrets(parts: SplitResult) -> tuple[str, ...]:
    """Return the texts to hide, the longest first: one may be a part of another."""
    words = [*parts.path.split("/"), *parts.query.replace("=", "&").split("&")]
    told = [one for one in words if not (one.isalpha() and len(one) <= _LONGEST_WORD)]
    told += [parts.username or "", parts.password or ""]
    found = {form for part in told for form in (part, unquote(part)) if len(form) >= _LEAST_SECRET}
    return tuple(sorted(found, key=len, reverse=True))
