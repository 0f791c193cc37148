"""Hides UTF-8 label names from clients that do not support them.

A label name can be any UTF-8 string, such as ``otel.scope.name``. Older clients would offer such names but could not
use them in a selector, so these names are listed only for clients that opt in.
"""

import re
from collections.abc import Iterable

_CLASSIC = re.compile(r"[a-zA-Z_][a-zA-Z0-9_]*", re.ASCII)
_TOKEN = r"[!#$%&'*+\-.^_`|~0-9A-Za-z]+"
#: Java's own client sends ``*`` for ``*/*``.
_MEDIA_RANGE = re.compile(rf"\s*{_TOKEN}(?:/{_TOKEN})?\s*")
_PARAMETER = re.compile(rf'\s*({_TOKEN})\s*=\s*("(?:[^"\\]|\\.)*"|{_TOKEN})\s*')

#: The media type parameter with which a client opts in.
_PARAMETER_NAME = "allow-utf8-labelnames"

#: Longer Accept headers are treated as malformed.
_MAX_ACCEPT_CHARS = 4096


def wants_utf8(accept: str) -> bool | None:
    """Return whether an ``Accept`` header opts in to UTF-8 label names, or None if the header is malformed."""
    if len(accept) > _MAX_ACCEPT_CHARS:
        return None
    wanted = False
    for media_range in accept.split(","):
        if not media_range.strip():
            continue
        kind, *parameters = media_range.split(";")
        if _MEDIA_RANGE.fullmatch(kind) is None:
            return None
        for parameter in parameters:
            match = _PARAMETER.fullmatch(parameter)
            if match is None:
                return None
            name, value = match.group(1).lower(), match.group(2).strip('"').lower()
            wanted |= name == _PARAMETER_NAME and value == "true"
    return wanted


def shown_label_names(names: Iterable[str], utf8: bool) -> list[str]:
    """Return the names that the client supports, in their original order."""
    return [name for name in names if utf8 or _CLASSIC.fullmatch(name)]
