"""Derives from the settings under which names the server is known, and whether other machines can reach it."""

from collections.abc import Collection, Sequence
from urllib.parse import urlsplit

from ingest.access.origins import is_loopback


def own_origins(site_url: str, trusted_origins: Sequence[str]) -> list[str]:
    """Return the origins whose pages may change data, in addition to the origin that a request is sent to."""
    site = urlsplit(site_url)
    return [*trusted_origins, *([f"{site.scheme}://{site.netloc}".lower()] if site_url else [])]


def own_host_names(origins: Sequence[str], allowed_hosts: Sequence[str]) -> list[str]:
    """Return the host names that the operator has given to the server, in the syntax of ``ALLOWED_HOSTS``."""
    return [*allowed_hosts, *((urlsplit(origin).hostname or "").removeprefix("*") for origin in origins)]


def exposure_of(binds: Collection[str], is_behind_proxy: bool) -> str:
    """Say how other machines can reach a server that listens on ``binds``. Returns an empty string if they cannot."""
    if public := sorted({bind for bind in binds if not is_loopback(bind)}):
        return f"listens on {' and '.join(public)}"
    return "is behind a proxy (PHLARE_BEHIND_TLS_PROXY)" if is_behind_proxy else ""
