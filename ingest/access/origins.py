"""Recognises requests that a foreign web page has made a browser send.

Such a request comes from the browser's user, and may have their cookies, but they did not ask for it. There are two
kinds. A cross-origin request cannot read its response, but it can change data. With DNS rebinding, the page's own name
resolves to this server, so the page can also read; only the ``Host`` header shows that.
"""

import ipaddress
from collections.abc import Collection, Mapping
from typing import Any, Final
from urllib.parse import urlsplit

_SAFE_METHODS: Final = frozenset({"GET", "HEAD", "OPTIONS"})
#: Values of ``Sec-Fetch-Site`` for our own pages, and for a URL that the user has typed.
_OWN_SITES: Final = frozenset({"same-origin", "none"})


def is_cross_origin_write(headers: Mapping[str, Any], trusted_origins: Collection[str]) -> bool:
    """Return whether a page of an untrusted origin has sent a request with an unsafe method.

    ``headers`` is a WSGI environment. Browsers send ``Origin`` with each unsafe request, and programs send none.
    ``Sec-Fetch-Site`` has priority, because it stays right if a proxy changes the host. But browsers send it only
    over TLS and to loopback addresses.
    """
    origin, site = headers.get("HTTP_ORIGIN"), headers.get("HTTP_SEC_FETCH_SITE")
    if (origin is None and site is None) or headers.get("REQUEST_METHOD") in _SAFE_METHODS:
        return False
    if origin is not None and any(_origin_matches(origin, trusted) for trusted in trusted_origins):
        return False
    if site is not None:
        return site not in _OWN_SITES
    return bool(str(origin).partition("://")[2] != headers.get("HTTP_HOST"))


def is_foreign_host(host_header: str, own_names: Collection[str]) -> bool:
    """Return whether a ``Host`` header has a name that a stranger's DNS server may have resolved.

    ``own_names`` has the syntax of Django's ``ALLOWED_HOSTS``. IP addresses and ``localhost`` need no DNS, and a
    request without the header is not from a browser.
    """
    try:
        name = (urlsplit(f"//{host_header}").hostname or "").removesuffix(".")
    except ValueError:
        return True
    if not host_header or _is_ip_address(name):
        return False
    return not any(_name_matches(name, pattern.lower()) for pattern in (".localhost", *own_names))


def is_loopback(address: str) -> bool:
    """Return whether only this machine can reach a listen address. Another host name may resolve to any address."""
    try:
        return address == "localhost" or ipaddress.ip_address(address.strip("[]")).is_loopback
    except ValueError:
        return False


def _origin_matches(origin: str, trusted: str) -> bool:
    """As in Django's ``CSRF_TRUSTED_ORIGINS``, ``https://*.example.com`` stands for all subdomains."""
    scheme, star, domain = trusted.partition("*")
    return origin.startswith(scheme) and origin.endswith(domain) if star else origin == trusted


def _name_matches(name: str, pattern: str) -> bool:
    return pattern in ("*", name, f".{name}") or (pattern.startswith(".") and name.endswith(pattern))


def _is_ip_address(name: str) -> bool:
    try:
        ipaddress.ip_address(name)
    except ValueError:
        return False
    return True
