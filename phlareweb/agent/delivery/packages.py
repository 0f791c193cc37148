"""Tells an application that is installed in ``site-packages`` from its dependencies.

The server takes every installed file for a library, unless its locations are in the pprof mapping
``APPLICATION_MAPPING``. Paths stay as they are, so other tools are unaffected.
"""

from __future__ import annotations

import re
from functools import lru_cache

APPLICATION_MAPPING = "[application]"

_INSTALLED = re.compile(r"(?:.*/)?(?:site|dist)-packages/([^/.]+)")


@lru_cache(maxsize=4096)
def installed_package(path: str) -> str | None:
    """Return the top-level package or module that a file belongs to, or None if the file is not installed."""
    return found[1] if (found := _INSTALLED.match(path)) else None
