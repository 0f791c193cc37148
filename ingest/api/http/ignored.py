"""The response header that names the ignored fields or parameters of a request."""

from collections.abc import Iterable
from urllib.parse import quote

_MAX_NAMES, _MAX_NAME_CHARS = 16, 64


def ignored_header(names: Iterable[str]) -> tuple[tuple[str, str], ...]:
    """Return the header for the first few names, or nothing without names. Names are percent-encoded client input."""
    shown = [quote(name[:_MAX_NAME_CHARS])[:_MAX_NAME_CHARS] for name in list(dict.fromkeys(names))[:_MAX_NAMES]]
    return (("Phlare-Ignored", ", ".join(shown)),) if shown else ()
