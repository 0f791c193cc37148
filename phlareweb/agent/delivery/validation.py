"""Checks the URL and the labels, for both the options of ``phlare run`` and the ``PHLARE_AGENT_*`` variables."""

from __future__ import annotations

import re
from collections.abc import Mapping
from urllib.parse import quote, unquote, urlsplit

#: The profiler sets these labels itself.
_RESERVED = ("service_name", "process")


def is_server_url(url: str) -> bool:
    """Return whether ``url`` is an HTTP or HTTPS URL with a host and a valid port."""
    try:
        parts = urlsplit(url)
        _ = parts.port
    except ValueError:
        return False
    # An unescaped slash in a password moves the @ into the path, and the password would be printed as a part of it.
    has_misplaced_password = "@" in parts.path + parts.query + parts.fragment
    return parts.scheme in ("http", "https") and bool(parts.hostname) and not has_misplaced_password


def parse_label(text: str) -> tuple[str, str]:
    """Return the name and the value of ``name=value``. Raises ValueError."""
    name, equals, value = text.partition("=")
    if not equals or not re.fullmatch(r"[A-Za-z_][A-Za-z0-9_.]*", name):
        raise ValueError(f"{text!r} is not a label. Write name=value, with letters, digits and _ in the name.")
    if name in _RESERVED or name.startswith("__"):
        raise ValueError(f"The label name {name!r} is reserved.")
    return name, value


def parse_labels(text: str) -> dict[str, str]:
    """Parse comma-separated labels with percent-encoded values, like OTEL_RESOURCE_ATTRIBUTES. Raises ValueError."""
    pairs = (parse_label(part.strip()) for part in text.split(",") if part.strip())
    return {name: unquote(value) for name, value in pairs}


def format_labels(labels: Mapping[str, str]) -> str:
    """Return the text that :func:`parse_labels` reads."""
    return ",".join(f"{name}={quote(value, errors='backslashreplace')}" for name, value in labels.items())
