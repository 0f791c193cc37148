"""Access to the standard library below gevent and eventlet."""

from __future__ import annotations

import sys
from typing import Any


def unpatched(module: str, name: str) -> Any:
    """Return the original version of a module's function, even if gevent or eventlet has monkey-patched it."""
    if (monkey := sys.modules.get("gevent.monkey")) is not None:
        return monkey.get_original(module, name)
    if (patcher := sys.modules.get("eventlet.patcher")) is not None:
        return getattr(patcher.original(module), name)
    return getattr(sys.modules[module], name)
